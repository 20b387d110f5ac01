// Subscribes to a subject, publishes, and sends requests.

import { client } from "./api.js";
import { action, input } from "./dialog.js";
import { h, setText } from "./dom.js";
import { exact, several } from "./format.js";
import { messageItem } from "./payload.js";
import { publish, sendRequest } from "./publish.js";

const KEPT = 200;
// A browser is a slow consumer, which would stall the publishers of a busy subject.
const MOST = 500;

export class Messages {
  static needsLogin = true;

  constructor() {
    this.number = 0;
    this.subject = input("subject", { placeholder: "Subject, such as orders.>", "aria-label": "Subject", required: true });
    this.button = h("button", { class: "button main" }, "Subscribe");
    this.note = h("span", { class: "note", role: "status" });
    this.problem = h("p", { class: "problem", role: "alert" });
    this.list = h("ol", { class: "messages" });
    this.element = h("section", { class: "panel" },
      h("header", { class: "tools" }, h("form", { onsubmit: (event) => this.submit(event) }, this.subject, this.button), this.note,
        h("span", { class: "buttons" }, action("Publish", publish), action("Request", sendRequest))),
      this.problem, this.list);
  }

  submit(event) {
    event.preventDefault();
    if (this.running) this.close();
    else this.subscribe();
  }

  subscribe() {
    this.list.replaceChildren();
    this.number = 0;
    setText(this.button, "Stop");
    setText(this.problem, "");
    this.running = client().subscribe(this.subject.value.trim(), (message) => this.message(message), MOST).then((unsubscribe) => {
      if (this.running && !this.number) setText(this.note, `Waiting for messages, ${exact(MOST)} at most`);
      return unsubscribe;
    }, (error) => {
      setText(this.problem, error.message);
      this.close();
    });
  }

  message(message) {
    this.number += 1;
    setText(this.note, several(this.number, "message"));
    this.list.prepend(messageItem(message));
    while (this.list.children.length > KEPT) this.list.lastChild.remove();
    if (this.number === MOST) this.close();
  }

  close() {
    this.running?.then((unsubscribe) => unsubscribe?.());
    this.running = null;
    setText(this.button, "Subscribe");
    setText(this.note, this.number ? `Stopped after ${several(this.number, "message")}` : "");
  }
}
