// The latest lines of the log.

import { h, setText } from "./dom.js";
import { clock } from "./format.js";
import { WITHHELD } from "./paged.js";

const KEPT = 500;
const SILENT = "The server has written nothing since the dashboard was opened.";

// The numbers begin again after a restart.
const keyOf = ({ time, number }) => `${time} ${number}`;

export class Log {
  static table = "log";
  static isLocal = true;

  constructor() {
    this.lines = h("ol", { class: "log" });
    this.empty = h("p", { class: "empty" }, SILENT);
    this.element = h("section", { class: "panel" },
      h("header", {}, h("h2", {}, "Log")), this.lines, this.empty);
  }

  table({ lines, is_withheld: isWithheld }) {
    setText(this.empty, isWithheld ? WITHHELD : SILENT);
    const end = this.lines.scrollHeight - this.lines.scrollTop - this.lines.clientHeight < 40;
    // after a lost connection, the server sends all that it has
    const shown = new Set([...this.lines.children].map((item) => item.dataset.key));
    this.lines.append(...lines.filter((line) => !shown.has(keyOf(line))).map((line) =>
      h("li", { class: line.level.toLowerCase(), "data-key": keyOf(line) },
        h("time", {}, clock(line.time)), h("b", {}, line.level), h("span", {}, line.text))));
    while (this.lines.children.length > KEPT) this.lines.firstChild.remove();
    this.empty.hidden = this.lines.children.length > 0;
    if (end) this.lines.scrollTop = this.lines.scrollHeight;
  }
}
