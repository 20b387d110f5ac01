// A table whose cells are updated in place, with a page of rows from the server.

import { h, setText } from "./dom.js";
import { isAimedAt } from "./pointer.js";

// what tells the rows of a table apart
const identity = (row) => JSON.stringify([row.server, row.account, row.stream, row.cid, row.name, row.token, row.reason]);

export class Table {
  // columns: [{ title, text: (row) => string, sort, numeric, minor, tip, class }]
  //   sort: the server's name for this order; minor: left out on a phone;
  // choose: called with a new order
  constructor(columns, { choose, empty = "Nothing here" } = {}) {
    this.columns = columns;
    this.rows = [];
    this.sorted = {};
    this.empty = h("p", { class: "empty", hidden: "" }, empty);
    this.titles = columns.map((column) => this.title(column, choose));
    this.body = h("tbody");
    this.shown = [];
    this.paused = h("p", { class: "paused", hidden: true }, "The rows keep their order while you point at them");
    this.body.addEventListener("pointerleave", () => this.paused.hidden || this.update(this.latest));
    this.element = h("div", { class: "rows" },
      h("table", {}, h("thead", {}, h("tr", {}, ...this.titles)), this.body), this.empty, this.paused);
  }

  title(column, choose) {
    const cell = h("th", { class: this.classes(column), scope: "col" });
    if (!column.sort || !choose) {
      cell.append(column.title);
      return cell;
    }
    const click = () => choose(column.sort, this.sorted.sort === column.sort && !this.sorted.ascending);
    cell.append(h("button", { type: "button", onclick: click }, column.title));
    return cell;
  }

  // Marks the column that the server has sorted by. The user has asked for other rows, so none is held.
  order(sort, ascending) {
    this.shown = [];
    this.sorted = { sort, ascending };
    this.columns.forEach((column, index) => {
      const order = column.sort && column.sort === sort ? (ascending ? "ascending" : "descending") : "none";
      this.titles[index].setAttribute("aria-sort", order);
    });
  }

  classes(column) {
    return [column.numeric && "number", column.minor && "minor", column.class].filter(Boolean).join(" ");
  }

  // The rows on display in their places, with their new figures; then as many others as fit.
  held(latest) {
    const others = new Map(latest.map((row) => [identity(row), row]));
    const kept = this.shown.map((row) => {
      const now = others.get(identity(row));
      others.delete(identity(row));
      return now ?? { ...row, isGone: true };
    });
    return [...kept, ...others.values()].slice(0, Math.max(kept.length, latest.length));
  }

  update(latest) {
    const rows = isAimedAt(this.body) && this.body.querySelector("a, button") ? this.held(latest) : latest;
    Object.assign(this, { latest, shown: rows });
    this.paused.hidden = rows.every((row, index) => row === latest[index]);
    while (this.rows.length > rows.length) this.rows.pop().element.remove();
    while (this.rows.length < rows.length) {
      const cells = this.columns.map((column) => h("td", { class: this.classes(column) }));
      const element = h("tr", {}, ...cells);
      this.rows.push({ element, cells });
      this.body.append(element);
    }
    rows.forEach((row, index) => this.fill(this.rows[index], row));
    this.empty.hidden = rows.length > 0;
  }

  fill({ element, cells }, row) {
    element.className = row.isGone ? "gone" : row.alarm ? "alarm" : row.warning ? "warning" : "";
    this.columns.forEach((column, index) => {
      const cell = cells[index];
      if (column.show) column.show(cell, row);
      else {
        const text = column.text(row);
        setText(cell, text);
        if (column.numeric) cell.classList.toggle("none", /^(0|–)( |$)/.test(text));
      }
      if (column.tip) cell.title = column.tip(row);
    });
  }
}

// A figure that links to what it counts.
export function linked(text, href) {
  return (cell, row) => {
    const link = cell.firstChild ?? cell.appendChild(h("a"));
    link.href = href(row);
    setText(link, text(row));
  };
}

// Two lines in one cell: a name, which may be a link, and what is less important.
export function twoLines(first, second, href) {
  return (cell, row) => {
    if (!cell.firstChild) cell.append(h(href ? "a" : "span", { class: "first" }), h("span", { class: "second" }));
    if (href) cell.firstChild.href = href(row);
    setText(cell.firstChild, first(row));
    setText(cell.lastChild, second(row));
  };
}
