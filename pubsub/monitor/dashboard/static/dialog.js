// Buttons for actions, the forms and questions that they open, and their results.

import { h, setText } from "./dom.js";

// milliseconds for which a success is shown
const NOTICE = 6000;
let timer = 0;

export function notify(text) {
  const notice = document.getElementById("notice");
  setText(notice, text);
  clearTimeout(timer);
  timer = setTimeout(() => setText(notice, ""), NOTICE);
}

export const input = (name, properties = {}) => h("input", { name, autocomplete: "off", spellcheck: "false", ...properties });
export const area = (name, rows, text = "") => h("textarea", { name, rows, autocomplete: "off", spellcheck: "false" }, text);
export const field = (label, control) => h("label", { class: "field" }, h("span", {}, label), control);
export const choice = (name, options, chosen) =>
  h("select", { name }, ...options.map((option) => h("option", { selected: option === chosen }, option)));

// Opens a form, and resolves to whether its action was done. After an error, the form stays open.
// run: gets the values; returns a text for the user, or false to keep the form open
export function dialog(title, content, { verb, run, danger = false } = {}) {
  const problem = h("p", { class: "problem", role: "alert" });
  const accept = run && h("button", { class: `button main${danger ? " danger" : ""}` }, verb);
  const cancel = h("button", { type: "button", class: "button", autofocus: danger, onclick: () => element.close() }, run ? "Cancel" : "Close");
  const form = h("form", { onsubmit: submit }, h("h2", {}, title), ...content, problem, h("div", { class: "buttons" }, cancel, accept));
  // A request that was sent cannot be cancelled.
  const element = h("dialog", { "aria-label": title, oncancel: (event) => cancel.disabled && event.preventDefault() }, form);

  async function submit(event) {
    event.preventDefault();
    accept.disabled = cancel.disabled = true;
    setText(problem, "");
    try {
      const result = await run(Object.fromEntries(new FormData(form)));
      if (result) notify(result);
      if (result !== false) element.close("done");
    } catch (error) {
      if (element.open) setText(problem, error.message);
      else failed(title, error);
    }
    accept.disabled = cancel.disabled = false;
  }

  document.body.append(element);
  element.showModal();
  return new Promise((resolve) => element.addEventListener("close", () => {
    // the fields may contain secrets
    form.reset();
    element.remove();
    resolve(element.returnValue === "done");
  }));
}

const failed = (title, error) => dialog(title, [h("p", { class: "problem", role: "alert" }, error.message)]);

// Resolves to whether the user agrees. run: the action, if it does not follow in a form below
export const confirmLoss = (title, loss, verb, run = () => "") => dialog(title, [h("p", {}, loss)], { verb, run, danger: true });

export function closeDialogs() {
  for (const open of document.querySelectorAll("dialog")) open.close();
}

// A button that runs an action, one at a time, and shows its failure.
export function action(text, run, kind = "") {
  let running = false;
  async function click() {
    if (running) return;
    running = true;
    try {
      await run();
    } catch (error) {
      failed(text, error);
    }
    running = false;
  }
  return h("button", { type: "button", class: `button ${kind}`, onclick: click }, text);
}
