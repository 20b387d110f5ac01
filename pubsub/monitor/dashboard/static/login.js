// The NATS user of this page. The login is a connection, and ends with it or with the page.

import { randomToken } from "./bytes.js";
import { Client } from "./client.js";
import { readCredentials } from "./credentials.js";
import { action, choice, closeDialogs, dialog, field, input } from "./dialog.js";
import { h, setText } from "./dom.js";
import { DEFAULT_ACCOUNT, describeAccount } from "./names.js";
import { request, socketAddress } from "./operator.js";

// ended: why the last login is over; changed: called after each login and its end;
// isOpen: the server has no users, so the page connects without asking when it needs to
export const session = { client: null, user: "", account: "", ended: "", isOpen: Boolean(document.documentElement.dataset.open), changed() {} };

const METHODS = {
  Password: {
    fields: () => [field("User", input("user", { required: true, autofocus: true })), field("Password", input("pass", { type: "password" }))],
    read: ({ user, pass }) => () => ({ user, pass }),
  },
  Token: {
    fields: () => [field("Token", input("token", { type: "password", required: true }))],
    read: ({ token }) => () => ({ auth_token: token }),
  },
  "Credentials file": {
    fields: () => [field("A .creds file or an NKey seed; the seed stays in this browser", input("file", { type: "file", required: true }))],
    read: ({ file }) => readCredentials(file),
  },
  "No credentials": {
    fields: () => [h("p", { class: "note" }, "For a server without users, with a no_auth_user, or with users for certificates.")],
    read: () => () => ({}),
  },
};

function newClient(inboxPrefix) {
  const client = new Client(socketAddress("login", { page: randomToken() }), inboxPrefix, (ended) => {
    if (session.client !== client) return;
    Object.assign(session, { client: null, user: "", account: "", ended });
    session.changed();
  });
  return client;
}

// account: the only one that is accepted
async function connect(values, account) {
  const credentials = await METHODS[values.method].read(values);
  const client = newClient(values.inbox || "_INBOX");
  try {
    await client.connect(credentials);
    if (account !== undefined && (client.info.remote_account ?? "") !== account) throw new Error(`The open form needs a user of the ${describeAccount(account)}`);
  } catch (error) {
    client.close(error.message);
    throw client.info ? error : new Error("The WebSocket to the server could not be opened");
  }
  Object.assign(session, { client, user: values.user ?? values.file?.name ?? "", account: client.info.remote_account ?? "", ended: "" });
  session.changed();
}

const needsCredentials = async () => JSON.parse(await request("login")).auth_required;

async function connectIfOpen() {
  if (!await needsCredentials()) return connect({ method: "No credentials" });
  // a reload has added users
  session.isOpen = false;
  return session.changed();
}

let connecting = null;

// Connects to a server without users, once however many callers wait.
export async function connectOpenly() {
  if (!session.client) await (connecting ??= connectIfOpen().finally(() => { connecting = null; }));
}

export async function logIn(account) {
  // before the user types a secret
  const first = await needsCredentials() ? "Password" : "No credentials";
  const method = choice("method", Object.keys(METHODS), first);
  const fields = h("div", { class: "stack" }, ...METHODS[first].fields());
  method.addEventListener("change", () => fields.replaceChildren(...METHODS[method.value].fields()));
  await dialog("Log in as a NATS user", [
    isSecureContext ? null : h("p", { class: "problem" }, "This connection is not encrypted."),
    field("With", method), fields,
    h("details", {}, h("summary", {}, "Inbox prefix"), field("For a user who may not subscribe to _INBOX.>", input("inbox", { placeholder: "_INBOX" }))),
  ], { verb: "Log in", run: (values) => connect(values, account) });
}

// Whether the page can read the contents of an account without another login.
export const mayRead = (account) => (session.client ? session.account === account : session.isOpen && account === DEFAULT_ACCOUNT);

export function logOut() {
  closeDialogs();
  session.client?.close("You have logged out");
}

// Takes the place of a section that needs a login, or one to another account.
export class LoginNeeded {
  constructor(_, { account, stream }) {
    const status = h("p", { role: "status" }, session.ended);
    this.element = h("section", { class: "panel empty" }, status);
    if (session.isOpen && !session.client) {
      // A browser on another machine is refused, but may see the figures.
      this.connect(status, stream && h("a", { href: `#consumers?${new URLSearchParams({ account, stream })}` }, `The consumers of ${stream}`));
      return;
    }
    this.element.append(h("p", {}, `Contents and actions need a NATS user${account ? ` of the ${describeAccount(account)}` : ""}.`));
    if (!session.isOpen) this.element.append(session.client ? action("Log out", logOut) : action("Log in", logIn, "main"));
  }

  async connect(status, instead) {
    // An operator, or a limit, may have closed the connection, and would have to do so again.
    if (!session.ended) {
      this.element.setAttribute("aria-busy", "true");
      await connectOpenly().catch((error) => setText(status, error.message));
      this.element.removeAttribute("aria-busy");
    }
    this.element.append(h("p", {}, instead), action("Connect", connectOpenly, "main"));
  }
}
