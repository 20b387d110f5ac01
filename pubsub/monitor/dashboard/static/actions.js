// The two ways in which the page changes something as its user: a form, and a question.

import { dialog } from "./dialog.js";
import { h } from "./dom.js";
import { connectOpenly, logIn, session } from "./login.js";

// A dialog that outlives its login. Sending it logs in again, which has to lead to the same account:
// another one may have a stream of the same name.
export function form(title, content, { run, ...options }) {
  const { account } = session;
  async function send(values) {
    try {
      if (session.isOpen) await connectOpenly();
      if (!session.client) await logIn(account);
    } catch (error) {
      throw new Error(`${error.message}. Nothing was sent; try again when the server is back.`);
    }
    if (!session.client) return false;
    return run(values);
  }
  return dialog(title, content, { ...options, run: send });
}

// Asks, checks at the confirmation that the question is still true, and sends.
// name: what the question is about; look: reads its state, and returns
//   text: the question, or its elements; basis: all that must not change meanwhile; send: the action,
//   which gets the values of the fields among those elements
export async function ask(verb, name, look, { title = `${verb} ${name}?`, danger = true } = {}) {
  const { text, basis, send } = await look();
  async function run(values) {
    if (String((await look()).basis) === String(basis)) return send(values);
    throw new Error(`${name} was changed or replaced after this question was asked. Nothing was done.`);
  }
  return form(title, Array.isArray(text) ? text : [h("p", {}, text)], { verb, run, danger });
}
