// The tables of open and closed connections.

import { action } from "./dialog.js";
import { h } from "./dom.js";
import { bytes, count, duration, exact, milliseconds, perSecond } from "./format.js";
import { accountName } from "./names.js";
import { operate, operator } from "./operator.js";
import { PagedTable } from "./paged.js";
import { twoLines } from "./table.js";

// A connection with more waiting output than this reads slowly.
const SLOW = 64 * 1024;

const name = (row) => row.name || `#${row.cid}`;
const details = (row) => [row.server, row.name && `#${row.cid}`, row.library, row.type !== "nats" && row.type, row.tls && `TLS ${row.tls}`]
  .filter(Boolean).join(" · ");
const rtt = (row) => (row.rtt ? milliseconds(row.rtt * 1000) : "–");
const account = (row) => (row.user ? `${accountName(row.account)} / ${row.user}` : accountName(row.account));

export const mark = (rows) => rows.map((row) => ({ ...row, alarm: row.pending > SLOW }));

const client = { title: "Client", show: twoLines(name, details), tip: name, class: "name" };
const address = { title: "Address", text: (row) => row.address, minor: true };
const owner = { title: "Account / user", text: account, minor: true };

const act = { title: "", class: "act", show: (cell, row) => {
  cell.row = row;
  cell.firstChild ?? cell.append(action("Close", () => close(cell.row), "danger"));
  // an operator of this server has no say on others
  cell.firstChild.hidden = row.isOwn === false;
} };

function close(row) {
  const which = [row.name, `#${row.cid}`].filter(Boolean).join(" ");
  return operate("kick", { cid: row.cid, start: row.start }, {
    title: `Close ${which}?`, verb: "Disconnect", result: `Closed ${which}`,
    loss: `This closes the connection of ${account(row)} from ${row.address}, which has been open for ${duration(row.age)}. The client may connect again.`,
  });
}

export const columns = [
  client,
  address,
  owner,
  { title: "In/s", tip: () => "Messages per second from the client", text: (row) => perSecond(row.in), sort: "in", numeric: true },
  { title: "Out/s", tip: () => "Messages per second to the client", text: (row) => perSecond(row.out), sort: "out", numeric: true },
  { title: "Traffic", text: (row) => `${bytes(row.bytes)}/s`, sort: "bytes", numeric: true, minor: true },
  { title: "Waiting", text: (row) => (row.pending ? bytes(row.pending) : "–"), sort: "pending", numeric: true,
    class: "waiting", tip: () => "Output that the client has not read yet" },
  { title: "Subs", text: (row) => exact(row.subscriptions), sort: "subscriptions", numeric: true, minor: true },
  { title: "RTT", text: rtt, numeric: true, minor: true },
  { title: "Age", text: (row) => duration(row.age), sort: "age", numeric: true, minor: true },
  ...(operator ? [act] : []),
];

const closedColumns = [
  client,
  address,
  owner,
  { title: "Reason", text: (row) => row.reason },
  { title: "Closed", text: (row) => `${duration(row.closed)} ago`, numeric: true },
  { title: "Was open", text: (row) => duration(row.age), numeric: true, minor: true },
  { title: "Messages", text: (row) => count(row.total), numeric: true, minor: true },
];

const switcher = (current) => h("span", { class: "switch" },
  ...[["connections", "Open"], ["closed", "Closed"]].map(([hash, title]) =>
    h("a", { href: `#${hash}`, "aria-current": hash === current && "page" }, title)));

export class Connections {
  static table = "connections";
  static isShared = true;

  constructor(change) {
    this.view = new PagedTable(columns, {
      change, order: "rate", search: "Name, address, account, user",
      empty: "No connection", before: [switcher("connections")],
    });
    this.element = this.view.element;
  }

  show(parameters) {
    this.view.show(parameters);
  }

  table(data) {
    this.view.update({ ...data, rows: mark(data.rows) });
  }
}

export class ClosedConnections {
  static table = "closed";
  static isShared = true;

  constructor(change) {
    this.view = new PagedTable(closedColumns, {
      change, search: "Name, address, account, user",
      empty: "No connection was closed", before: [switcher("closed")],
    });
    this.element = this.view.element;
  }

  show(parameters) {
    this.view.show(parameters);
  }

  table(data) {
    this.view.update(data);
  }
}
