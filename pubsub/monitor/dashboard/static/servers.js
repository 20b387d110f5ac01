// Whether all is well, and if not, why; and the table of servers.

import { h, setText } from "./dom.js";
import { bytes, duration, exact, milliseconds, several } from "./format.js";
import { mayRead, session } from "./login.js";
import { accountName, consumerPage } from "./names.js";
import { Shares } from "./shares.js";
import { Table, twoLines } from "./table.js";

// The row of this page's server, with the names of the others; null before the first, and without a connection.
export const health = { own: null, isLost: false, others: new Map(), error: "", changed() {} };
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

const sum = (rows, name) => rows.reduce((total, row) => total + (row[name] ?? 0), 0);
const are = (number) => (number === 1 ? "is" : "are");

// Each server names only its first few. An item is a text, and maybe a link before it.
const group = (title, items, total = items.length) => ({ title, total, items: total > items.length ? [...items, [`and ${exact(total - items.length)} more`]] : items });

// A text that several servers report stands once, behind their names.
function texts(title, rows, name) {
  const reports = rows.flatMap((row) => (row[name] ?? []).map((text) => [text, row.name]));
  const items = [...new Set(reports.map(([text]) => text))].map((text) =>
    [rows.length > 1 ? `${reports.filter(([each]) => each === text).map(([, server]) => server).join(", ")}: ${text}` : text]);
  return group(title, items, sum(rows, `total_${name}`) - reports.length + items.length);
}

function offlineStreams(rows) {
  // the servers of a cluster report the same streams
  const found = new Map(rows.toReversed().flatMap((row) => row.offline ?? []).map(([account, stream, reason]) => [`${accountName(account)} › ${stream}`, reason]));
  return group("Offline streams", [...found].map(([name, reason]) => [`${name}: ${reason}`]), Math.max(found.size, ...rows.map((row) => row.total_offline ?? 0)));
}

// Without the right login, a link leads to the consumer's row of figures, which links further.
const consumerLink = ({ account, stream, name }, tab) => [`${accountName(account)} › ${stream} › ${name}`,
  mayRead(account) ? consumerPage({ account, stream, name }, tab) : `#consumers?${new URLSearchParams({ account, stream, search: name })}`];

function stuckConsumers(rows) {
  const items = rows.flatMap((row) => row.stuck ?? []).sort((a, b) => b.lag - a.lag).map(({ account, stream, name, lag, unacknowledged, idle }) => [
    `: lag ${exact(lag)}, nothing ${unacknowledged ? "acknowledged" : "delivered"} for ${duration(idle - idle % (idle < 60 ? 30 : 60))} or more`,
    ...consumerLink({ account, stream, name }, unacknowledged ? "delivered" : "pending")]);
  const isLocal = rows.length > 1 && rows.filter((row) => row.stuck).length === 1;
  return group(`Stuck consumers${isLocal ? " on this server" : ""}`, items, sum(rows, "total_stuck"));
}

function failingJobs(rows) {
  const items = rows.flatMap((row) => row.failing ?? []).map(({ account, stream, name, retrying, has_dead_letters: hasLetters, given_up: givenUp }) => [
    `: ${[hasLetters && "new dead letters in the last 10 minutes", givenUp && `${several(givenUp, "job")} given up at max_deliver`,
      retrying && `${several(retrying, "job")} waiting for a retry`].filter(Boolean).join(", ")}`,
    ...consumerLink({ account, stream, name }, hasLetters ? "dead" : "delivered")]);
  const isLocal = rows.length > 1 && rows.filter((row) => row.failing).length === 1;
  return group(`Failing jobs${isLocal ? " on this server" : ""}`, items, sum(rows, "total_failing"));
}

// The title is the cause, and the groups are what follows from it. The level is "", "unwell" if this server
// fails /healthz or has no quorum, or "degraded" for all other trouble.
export function verdict() {
  const { own } = health;
  if (!own) return { level: "unwell", title: health.reason || "This server does not answer", groups: [] };
  const rows = servers().sort((a, b) => Boolean(b.isOwn) - Boolean(a.isOwn));
  const missing = rows.filter((row) => row.isMissing).map((row) => row.name);
  const [offline, stuck, warnings] = [offlineStreams(rows), stuckConsumers(rows), texts("Warnings", rows, "warnings")];
  const groups = [group("Missing servers", missing.length ? [[missing.join(", ")]] : []), offline, stuck, failingJobs(rows), texts("Errors", rows, "problems"), warnings];
  const [leaving, failing, warning] = ["is_leaving", "total_problems", "total_warnings"].map((name) => rows.find((row) => row[name]));
  const who = (row) => (row.isOwn ? "This server" : row.name);
  const cause = [
    missing.length && `${own.no_quorum ? "No quorum: " : ""}${missing.length} of ${Object.keys(own.others).length + 1} servers ${are(missing.length)} missing`,
    leaving && `${who(leaving)} is in lame duck mode`,
    failing && `${who(failing)} is not healthy: ${failing.cause ?? failing.problems[0]}`,
    offline.total && `${several(offline.total, "stream")} ${are(offline.total)} offline`,
    stuck.total && `${several(stuck.total, "consumer")} ${are(stuck.total)} stuck`,
    // A healthy queue has some retries at any time.
    rows.some((row) => row.failing?.some((each) => each.has_dead_letters || each.given_up)) && "Jobs are failing",
    warning && `${who(warning)} is healthy, but there are warnings`,
  ].find(Boolean);
  const isComplete = rows.length > 1 && rows.every((row) => row.version);
  return {
    level: own.total_problems || own.no_quorum ? "unwell" : cause ? "degraded" : "",
    title: cause ?? (isComplete ? `All ${rows.length} servers are healthy` : "This server is healthy"),
    groups: groups.filter((each) => each.total),
  };
}

// The sums of the servers that answer a user of the system account, with rates for the counters of traffic;
// null unless there are several. A server of 0.2.0 sends too few figures.
export function totals() {
  const rows = servers().filter((row) => !row.isMissing).map((row) => health.others.get(row.name)).filter((row) => row?.uptime !== undefined);
  if (rows.length < 2) return null;
  const rate = (name) => rows.filter((row) => row.uptime > row.before.uptime)
    .reduce((total, row) => total + Math.max(0, row[name] - row.before[name]) / (row.uptime - row.before.uptime), 0);
  return { servers: rows.length, rate, value: (name) => sum(rows, name) };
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
    this.reasons = h("dl", { class: "reasons" });
    this.table = new Table(COLUMNS);
    this.element = h("section", { class: "panel", id: "health", hidden: true }, h("header", {}, this.title, this.note), this.reasons, this.table.element);
  }

  update() {
    const [rows, { level, title, groups }] = [servers(), verdict()];
    this.element.hidden = false;
    this.element.className = `panel ${level}`;
    setText(this.title, title);
    if (this.shown !== JSON.stringify(groups)) {
      this.shown = JSON.stringify(groups);
      const item = ([text, name, href]) => h("li", {}, name && h("a", { href }, name), text);
      this.reasons.replaceChildren(...groups.flatMap((each) => [h("dt", {}, each.title), h("dd", {}, h("ul", {}, ...each.items.map(item)))]));
    }
    const mayLogIn = rows.length > 1 && !isSystemUser() && document.documentElement.dataset.login;
    setText(this.note, health.error || (mayLogIn ? "A user of the system account sees all servers" : ""));
    this.table.element.hidden = rows.length < 2;
    this.table.update(rows.length < 2 ? [] : rows);
  }
}
