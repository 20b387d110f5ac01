// A table of the server with a search field and pages.

import { h, setText } from "./dom.js";
import { exact } from "./format.js";
import { Table } from "./table.js";

export const ROWS = 50;
export const WITHHELD = "Shown only on the server's machine: open this page through a tunnel.";
// so that not every letter is a request
const TYPING = 300;

export class PagedTable {
  // change: called with the new parameters { sort, ascending, search, offset } for the address;
  // order: what the server sorts by if they have no `sort`
  constructor(columns, { change, order, search, empty, before = [], after = [] }) {
    this.parameters = {};
    this.lastPage = 0;
    this.change = (changes) => change({ ...this.parameters, offset: "", ...changes });
    this.standard = order;
    this.emptyText = empty;
    const choose = (sort, ascending) => this.change({ sort, ascending: ascending ? "1" : "" });
    this.table = new Table(columns, { choose, empty });
    this.total = h("span", { class: "total" });
    this.back = this.step("‹", "Previous page", -1);
    this.forth = this.step("›", "Next page", 1);
    this.field = search ? this.searchField(search) : null;
    this.element = h("section", { class: "panel" },
      h("header", { class: "tools" }, ...before, this.field, ...after,
        h("span", { class: "pages" }, this.total, this.back, this.forth)),
      this.table.element);
  }

  // The parameters in the address have changed.
  show(parameters) {
    this.parameters = parameters;
    this.table.order(parameters.sort || this.standard, parameters.ascending === "1");
    if (this.field && document.activeElement !== this.field) this.field.value = parameters.search ?? "";
  }

  searchField(label) {
    let timer = 0;
    const typed = () => {
      clearTimeout(timer);
      const { hash } = location;
      // a click may lead elsewhere meanwhile
      timer = setTimeout(() => location.hash === hash && this.change({ search: this.field.value }), TYPING);
    };
    return h("input", {
      type: "search", placeholder: label, "aria-label": label, oninput: typed, spellcheck: "false",
    });
  }

  step(text, label, direction) {
    const click = () => {
      const offset = Math.max(0, Math.min(Number(this.parameters.offset ?? 0) + direction * ROWS, this.lastPage));
      this.change({ offset: offset || "" });
    };
    return h("button", { type: "button", class: "step", "aria-label": label, onclick: click }, text);
  }

  // Why the page has no rows. absent: the reason, if they cannot be read at all
  whyEmpty({ total, is_withheld: isWithheld }, absent) {
    const search = this.field && this.parameters.search?.trim();
    if (isWithheld) return WITHHELD;
    if (total) return `This page is past the end: there ${total === 1 ? "is" : "are"} only ${exact(total)} now`;
    return absent || (search ? `Nothing matches “${search}”` : this.emptyText);
  }

  update(page, absent = "") {
    const { total, offset, rows } = page;
    setText(this.table.empty, this.whyEmpty(page, absent));
    this.table.update(rows);
    const last = offset + rows.length;
    this.lastPage = Math.floor(Math.max(total - 1, 0) / ROWS) * ROWS;
    setText(this.total, rows.length ? `${exact(offset + 1)}–${exact(last)} of ${exact(total)}` : total ? `none of ${exact(total)}` : "none");
    this.back.disabled = offset === 0;
    this.forth.disabled = last >= total;
  }
}
