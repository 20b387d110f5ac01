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
    this.stop = action("Stop", () => this.close());
    this.stop.hidden = true;
    this.note = h("span", { class: "note", role: "status" });
    this.problem = h("p", { class: "problem", role: "alert" });
    this.list = h("ol", { class: "messages" });
    this.element = h("section", { class: "panel" },
      h("header", { class: "tools" }, h("form", { onsubmit: (event) => this.subscribe(event) }, this.subject, h("button", { class: "button main" }, "Subscribe"), this.stop), this.note,
        h("span", { class: "buttons" }, action("Publish", publish), action("Request", sendRequest))),
      this.problem, this.list);
  }

  // It replaces the current subscription, whose last messages may still be on their way.
  subscribe(event) {
    event.preventDefault();
    this.number = 0;
    this.close();
    this.list.replaceChildren();
    this.stop.hidden = false;
    setText(this.problem, "");
    const running = this.running = client().subscribe(this.subject.value.trim(), (message) => running === this.running && this.message(message), MOST).then((unsubscribe) => {
      if (running === this.running && !this.number) setText(this.note, `Waiting for messages, ${exact(MOST)} at most`);
      return unsubscribe;
    }, (error) => {
      if (running !== this.running) return;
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
    this.stop.hidden = true;
    setText(this.note, this.number ? `Stopped after ${several(this.number, "message")}` : "");
  }
}
