// What the sections with a login share. Each address has a new view.

import { place } from "./api.js";
import { isDenied } from "./client.js";
import { action } from "./dialog.js";
import { h, setText } from "./dom.js";
import { isAimedAt } from "./pointer.js";

// milliseconds between two updates
const INTERVAL = 1000;
// An update that takes long is repeated less often: the pause is so many times longer.
const RESTING = 4;

let current = null;

export const link = (text, section, parameters) => h("a", { href: place(section, parameters) }, text);

// entries: [[title, address, is current]]
export const tabs = (entries) => h("span", { class: "switch" },
  ...entries.map(([title, href, isCurrent]) => h("a", { href, "aria-current": isCurrent && "page" }, title)));

export const panel = (title, ...content) => h("section", { class: "panel" }, h("header", {}, h("h2", {}, title)), ...content);

// A subclass has load(), which reads from the server and fills the page. It is repeated while `live`.
export class View {
  static needsLogin = true;

  constructor(parameters, path) {
    current = this;
    this.parameters = parameters;
    this.live = false;
    this.closed = false;
    this.loading = Promise.resolve();
    this.buttons = h("span", { class: "buttons" });
    this.heading = h("span", { class: "path" }, ...path.flatMap((part, index) => (index ? [" › ", part] : [part])));
    this.problem = h("p", { class: "problem", role: "alert" });
    this.paused = h("p", { class: "paused", hidden: true }, "Updates wait while a message is under the pointer, or has the focus");
    this.element = h("div", { class: "stack view", "aria-busy": "true" }, h("div", { class: "title" }, this.heading, this.buttons), this.problem, this.paused);
  }

  show() {
    this.refresh();
  }

  // One load at a time, so that an older answer cannot replace a newer one.
  refresh() {
    this.loading = this.loading.then(async () => {
      clearTimeout(this.timer);
      this.paused.hidden = true;
      if (this.closed) return;
      const start = performance.now();
      try {
        await this.load();
        setText(this.problem, "");
      } catch (error) {
        setText(this.problem, error.message);
        // each attempt is a line in the server's log
        if (isDenied(error)) this.live = false;
      }
      this.element.removeAttribute("aria-busy");
      if (this.live) this.later(Math.min(Math.max(INTERVAL, RESTING * (performance.now() - start)), 10 * INTERVAL));
    });
  }

  later(pause) {
    if (this.closed) return;
    this.timer = setTimeout(() => {
      // a new message would move the buttons of the others
      this.paused.hidden = ![...this.element.querySelectorAll("ol.messages header")].some(isAimedAt);
      if (document.hidden || !this.paused.hidden) this.later(pause);
      else this.refresh();
    }, pause);
  }

  // A button for an action that resolves to whether it has changed something.
  action(text, run, kind) {
    return action(text, async () => {
      if (!await run()) return;
      // after another login, another view shows the same address
      current.pages?.forget();
      current.reasons?.forget();
      current.refresh();
    }, kind);
  }

  // Shows this section with other parameters.
  go(changes) {
    const present = Object.entries({ ...this.parameters, ...changes }).filter(([, value]) => value);
    const before = location.hash;
    location.hash = `${before.split("?")[0]}?${new URLSearchParams(present)}`;
    if (location.hash === before) this.refresh();
  }

  close() {
    this.closed = true;
    clearTimeout(this.timer);
    this.details?.close();
    this.reasons?.forget();
  }
}
