// The latest lines of the log.

import { h, setText } from "./dom.js";
import { clock } from "./format.js";
import { WITHHELD } from "./paged.js";

const KEPT = 500;
const SILENT = "The server has written nothing since the dashboard was opened.";

export class Log {
  static table = "log";

  constructor() {
    this.lines = h("ol", { class: "log" });
    this.empty = h("p", { class: "empty" }, SILENT);
    this.element = h("section", { class: "panel" },
      h("header", {}, h("h2", {}, "Log")), this.lines, this.empty);
  }

  table({ lines, is_withheld: isWithheld }) {
    setText(this.empty, isWithheld ? WITHHELD : SILENT);
    const end = this.lines.scrollHeight - this.lines.scrollTop - this.lines.clientHeight < 40;
    this.lines.append(...lines.map((line) =>
      h("li", { class: line.level.toLowerCase() },
        h("time", {}, clock(line.time)), h("b", {}, line.level), h("span", {}, line.text))));
    while (this.lines.children.length > KEPT) this.lines.firstChild.remove();
    this.empty.hidden = this.lines.children.length > 0;
    if (end) this.lines.scrollTop = this.lines.scrollHeight;
  }
}
