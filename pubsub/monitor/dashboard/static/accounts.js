// The table of accounts, and the tree of subjects of one account.

import { h } from "./dom.js";
import { bytes, count, exact, perSecond, several } from "./format.js";
import { DEFAULT_ACCOUNT, accountName } from "./names.js";
import { PagedTable } from "./paged.js";
import { twoLines } from "./table.js";

const subjects = (account, prefix = "") =>
  `#subjects?${new URLSearchParams(prefix ? { account, prefix } : { account })}`;

const about = (row) => [row.account === DEFAULT_ACCOUNT ? `${DEFAULT_ACCOUNT}, for clients without another account` : row.name !== row.account && row.account,
  row.system && "system account",
  row.streams && `${several(row.streams, "stream")}, ${bytes(row.stored)}`].filter(Boolean).join(" · ") || "no streams";

const columns = [
  { title: "Account", class: "name", tip: (row) => row.account,
    show: twoLines((row) => accountName(row.name), about, (row) => subjects(row.account)) },
  { title: "In/s", text: (row) => perSecond(row.in), sort: "in", numeric: true, tip: () => "Messages per second from clients" },
  { title: "Out/s", text: (row) => perSecond(row.out), sort: "out", numeric: true, tip: () => "Messages per second to clients" },
  { title: "Traffic", text: (row) => `${bytes(row.bytes)}/s`, sort: "bytes", numeric: true, minor: true },
  { title: "Connections", text: (row) => exact(row.connections), sort: "connections", numeric: true, minor: true },
  { title: "Subscriptions", text: (row) => exact(row.subscriptions), sort: "subscriptions", numeric: true, minor: true,
    tip: () => "Also those that other servers have announced" },
  { title: "Slow consumers", text: (row) => exact(row.slow_consumers), numeric: true, minor: true, class: "waiting" },
];

export class Accounts {
  static table = "accounts";
  static isLocal = true;

  constructor(change) {
    this.view = new PagedTable(columns, { change, order: "rate", search: "Name", empty: "No account" });
    this.element = this.view.element;
  }

  show(parameters) {
    this.view.show(parameters);
  }

  table(data) {
    this.view.update({ ...data, rows: data.rows.map((row) => ({ ...row, warning: row.slow_consumers > 0 })) });
  }
}

export class Subjects {
  static table = "subjects";
  static isLocal = true;

  constructor(change) {
    this.path = h("span", { class: "path" });
    this.view = new PagedTable([
      { title: "Subject", class: "name", show: (cell, row) => this.token(cell, row) },
      { title: "Delivered/s", text: (row) => perSecond(row.rate), sort: "rate", numeric: true,
        tip: () => "Messages per second to these subscriptions" },
      { title: "Delivered", text: (row) => count(row.delivered), numeric: true, minor: true },
      { title: "Subscriptions", text: (row) => exact(row.subscriptions), sort: "subscriptions", numeric: true },
    ], { change, order: "rate", search: "Part of the subject", empty: "No subscriptions here", before: [this.path] });
    this.element = this.view.element;
  }

  show(parameters) {
    this.view.show(parameters);
    const { account = "", prefix = "" } = parameters;
    const tokens = prefix ? prefix.split(".") : [];
    const steps = tokens.map((token, index) => h("a", { href: subjects(account, tokens.slice(0, index + 1).join(".")) }, token));
    const all = [h("a", { href: "#accounts" }, "Accounts"), h("a", { href: subjects(account) }, accountName(account)), ...steps];
    this.path.replaceChildren(...all.flatMap((each, index) => (index ? [" › ", each] : [each])));
    this.deeper = (token) => subjects(account, [...tokens, token].join("."));
  }

  // A token with others behind it is a link to these.
  token(cell, row) {
    const element = row.deeper
      ? h("a", { class: "first", href: this.deeper(row.token) }, `${row.token}.…`)
      : h("span", { class: "first" }, row.token);
    if (cell.firstChild?.textContent !== element.textContent || cell.firstChild.href !== element.href) cell.replaceChildren(element);
  }

  table(data) {
    this.view.update(data);
  }
}
