// Whether all is well, and if not, why; and the table of servers.

import { h, setText } from "./dom.js";
import { bytes, exact, milliseconds, several } from "./format.js";
import { session } from "./login.js";
import { Shares } from "./shares.js";
import { Table, twoLines } from "./table.js";

// The row of this page's server, with the names of the others; null before the first, and without a connection.
export const health = { own: null, others: new Map(), error: "", changed() {} };
export const isSystemUser = () => Boolean(session.client?.info.acc_is_sys);

let shares = null;

// Keeps the rows of the other servers while a user of the system account is logged in.
export function watchServers() {
  shares?.close();
  Object.assign(health, { others: new Map(), error: "" });
  shares = isSystemUser() ? new Shares(session.client, { table: "server" }, (others, error) => {
    Object.assign(health, { others, error });
    health.changed();
  }) : null;
}

export function servers() {
  const { own, others } = health;
  if (!own) return [];
  const all = new Map(Object.entries(own.others).map(([name, isOnline]) => [name, { name, isMissing: !isOnline }]));
  for (const [name, row] of others) if (!all.get(name)?.isMissing) all.set(name, row);
  all.set(own.name, { ...own, isOwn: true });
  return [...all.values()].sort((a, b) => a.name.localeCompare(b.name))
    .map((row) => ({ ...row, leads: row.name === own.meta_leader, alarm: row.isMissing || row.total_problems > 0 }));
}

// The level is "", "degraded" if there are only warnings or other servers have trouble, or "unwell".
export function verdict() {
  const rows = servers();
  const reasons = rows.toSorted((a, b) => Boolean(b.isOwn) - Boolean(a.isOwn)).flatMap(({ name, isMissing, problems = [], total_problems: total }) => [
    ...isMissing ? [`${name} is missing`] : problems.map((text) => `${name}: ${text}`),
    ...total > problems.length ? [`${name}: and ${several(total - problems.length, "other problem")}`] : [],
  ]);
  const hasTrouble = reasons.length > 0;
  reasons.push(...rows.flatMap(({ name, warnings = [], total_warnings: total }) => [
    ...warnings.map((text) => `${name}, warning: ${text}`),
    ...total > warnings.length ? [`${name}: and ${several(total - warnings.length, "other warning")}`] : [],
  ]));
  if (!health.own) return { level: "unwell", title: "This server does not answer", reasons };
  if (health.own.total_problems) return { level: "unwell", title: "This server is not healthy", reasons };
  if (reasons.length) return { level: "degraded", title: `This server is healthy, but ${hasTrouble ? "not its cluster" : "there are warnings"}`, reasons };
  const isComplete = rows.length > 1 && rows.every((row) => row.version);
  return { level: "", title: isComplete ? `All ${rows.length} servers are healthy` : "This server is healthy", reasons };
}

function state(row) {
  if (row.isMissing) return "missing";
  if (!row.version) return isSystemUser() ? "no answer" : "online";
  if (row.is_leaving) return "lame duck";
  return row.total_problems ? several(row.total_problems, "problem") : row.total_warnings ? several(row.total_warnings, "warning") : "healthy";
}

const known = (title, text, more) => ({ title, text: (row) => (row.version && text(row)) || "–", numeric: true, ...more });
const disk = ({ storage }) => storage && `${bytes(storage.file)}${storage.most_file ? ` of ${bytes(storage.most_file)}` : ""}`;

const COLUMNS = [
  { title: "Server", class: "name", tip: (row) => row.name,
    show: twoLines((row) => row.name, (row) => [row.isOwn && "this server", row.leads && "meta leader"].filter(Boolean).join(" · ")) },
  { title: "State", text: state, class: "waiting" },
  known("Version", (row) => row.version, { minor: true }),
  known("CPU", (row) => `${row.cpu.toFixed(0)} %`),
  known("Memory", (row) => bytes(row.mem), { minor: true }),
  known("Connections", (row) => exact(row.connections), { minor: true }),
  known("Disk", disk, { minor: true }),
  known("Sync", (row) => row.sync && milliseconds(row.sync * 1000), { minor: true, tip: () => "How long a sync of the Raft log has lately taken" }),
  known("Leaders", (row) => row.leaders !== null && exact(row.leaders), { minor: true, tip: () => "The replicated streams that it leads" }),
];

export class ServerPanel {
  constructor() {
    this.title = h("h2");
    this.note = h("span", { class: "note all" });
    this.reasons = h("ul", { class: "reasons" });
    this.table = new Table(COLUMNS);
    this.element = h("section", { class: "panel", id: "health", hidden: true }, h("header", {}, this.title, this.note), this.reasons, this.table.element);
  }

  update() {
    const [rows, { level, title, reasons }] = [servers(), verdict()];
    this.element.hidden = false;
    this.element.className = `panel ${level}`;
    setText(this.title, title);
    if (this.reasons.textContent !== reasons.join("")) this.reasons.replaceChildren(...reasons.map((text) => h("li", {}, text)));
    const mayLogIn = rows.length > 1 && !isSystemUser() && document.documentElement.dataset.login;
    setText(this.note, health.error || (mayLogIn ? "A user of the system account sees all servers" : ""));
    this.table.element.hidden = rows.length < 2;
    this.table.update(rows.length < 2 ? [] : rows);
  }
}
