// A page of stored messages, newest first. Its cost does not depend on the size of the stream.
// The address has the position: `from` or `to` a sequence, from a `time`, or `follow`.

import { action, input } from "./dialog.js";
import { h, setText } from "./dom.js";

const ROWS = 25;
// A page ends after so many messages, even if few of them are shown.
const SEARCHED = 500;
const NOWHERE = { from: "", to: "", time: "", follow: "" };

function sequence(text) {
  // as the list shows it, or without the sign
  const digits = text.match(/^\s*#?(\d{1,20})\s*$/)?.[1];
  if (!digits) throw new Error(`"${text}" is not a sequence`);
  return BigInt(digits);
}

// The first and the last sequence, and the number of messages that were removed so far.
export const bounds = ({ first_seq: first, last_seq: last, messages }) => [BigInt(first || 1), BigInt(last), BigInt(last) - BigInt(messages)];

export class MessagePages {
  // item: makes the element for a message; keep: whether a message is shown; search: the label of
  // that field; positions: has fields for sequence and time; oldest: begins with the oldest page;
  // replacing: a message replaces the older ones of its subject; spaces: they count in a search
  constructor(view, { item, empty, keep = () => true, search = "", positions = false, oldest = false, replacing = false, spaces = false }) {
    Object.assign(this, { view, item, keep, oldest, replacing, emptyText: empty });
    const { parameters } = view;
    view.live = Boolean(parameters.follow);
    this.forget();
    const go = (position) => view.go({ ...NOWHERE, ...position });
    const entry = (name, label, type) => input(name, { type, placeholder: label, title: label, "aria-label": label, value: parameters[name], step: 1 });
    const form = search ? h("form", {}, entry("search", search, "search"),
      ...(positions ? [entry("from", "From sequence"), entry("time", "From time", "datetime-local")] : []), h("button", { class: "button" }, "Show")) : null;
    form?.addEventListener("submit", (event) => {
      event.preventDefault();
      const values = Object.fromEntries(new FormData(form));
      go(spaces ? values : { ...values, search: values.search.trim() });
    });
    form?.addEventListener("input", ({ target }) => {
      const other = { from: "time", time: "from" }[target.name];
      if (other) form.elements[other].value = "";
    });
    const follow = action("Follow", () => go({ follow: parameters.follow ? "" : "1" }));
    follow.setAttribute("aria-pressed", view.live);
    this.newer = action("‹ Newer", () => go({ from: String(this.high + 1n) }));
    this.older = action("Older ›", () => go({ to: String(this.low - 1n) }));
    this.newer.disabled = this.older.disabled = true;
    this.note = h("span", { class: "note", role: "status" });
    this.list = h("ol", { class: "messages" });
    this.empty = h("p", { class: "empty", hidden: true });
    this.element = h("section", { class: "panel" },
      h("header", { class: "tools" }, form, this.note, h("span", { class: "buttons" }, follow,
        action("Newest", () => go(oldest ? { to: "last" } : {})), this.newer, this.older, action("Oldest", () => go({ from: "1" })))),
      this.list, this.empty);
  }

  // The next load reads the whole page again.
  forget() {
    this.isStale = true;
  }

  // Returns a page of messages, and the first one that was left for the next page.
  async take(messages) {
    const found = [];
    this.searched = [];
    for await (const message of messages) {
      if (found.length === ROWS || this.searched.length === SEARCHED || this.view.closed) return [found, message];
      this.searched.push(message.subject);
      if (await this.keep(message)) found.push(message);
    }
    return [found, null];
  }

  // The sequence from which the page reads forward; null if it reads backward.
  async start(reader, first, last) {
    const { from, to, time, follow } = this.view.parameters;
    if (from) return sequence(from);
    if (time) return (await reader.next({ start_time: new Date(time).toISOString() }))?.seq ?? last + 1n;
    return this.oldest && !to && !follow ? first : null;
  }

  // Shows the page among the sequences from `first` to `last`. It covers those from `low` to `high`.
  async load(reader, first, last, removed) {
    const { to, follow } = this.view.parameters;
    const seen = follow && !this.isStale ? this.high : last;
    // After a removal, only reading again shows which messages are left.
    const adding = follow && !this.isStale && last >= this.high && removed === this.removed;
    const start = await this.start(reader, first, last);
    let found, rest;
    if (start !== null) {
      this.low = start > first ? start : first;
      [found, rest] = await this.take(reader.forward(this.low, last));
      found.reverse();
      this.high = rest ? rest.seq - 1n : last;
    } else {
      const high = to && to !== "last" && sequence(to) < last ? sequence(to) : last;
      [found, rest] = await this.take(reader.backward(adding && this.high >= first ? this.high + 1n : first, high));
      this.high = high;
      if (rest || !adding) this.low = rest ? rest.seq + 1n : first;
    }
    const isCurrent = (row) => row.seq >= first && !(this.replacing && this.searched.includes(row.subject));
    this.display(found, adding && start === null && !rest ? this.rows.filter(isCurrent) : []);
    Object.assign(this, { isStale: false, removed });
    this.newer.disabled = this.high >= last;
    this.older.disabled = this.low <= first;
    setText(this.note, rest && rest.seq > seen ? "Too many to show each: Older has the others" : "");
    setText(this.empty, rest ? `Nothing among these ${SEARCHED} messages; the next page searches on` : this.emptyText);
  }

  // The elements of messages that were shown before stay in place, with their formats and selections.
  display(found, kept) {
    const rowOf = (message) => this.rows?.find((row) => row.seq === message.seq && row.time === message.time)
      ?? { seq: message.seq, time: message.time, subject: message.subject, element: this.item(message) };
    const added = found.map(rowOf);
    const rows = [...added, ...kept].slice(0, ROWS);
    if (added.length + kept.length > ROWS) this.low = rows.at(-1).seq;
    for (const row of this.rows ?? []) if (!rows.includes(row)) row.element.remove();
    rows.forEach(({ element }, index) => {
      if (this.list.children[index] !== element) this.list.insertBefore(element, this.list.children[index] ?? null);
    });
    this.rows = rows;
    this.empty.hidden = rows.length > 0;
  }
}
