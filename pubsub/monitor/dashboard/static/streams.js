// The tables of streams, and of the consumers and sources of one stream.

import { action } from "./dialog.js";
import { h, setText } from "./dom.js";
import { createStream } from "./editor.js";
import { bytes, count, exact, perSecond, several } from "./format.js";
import { connectOpenly, mayRead, session } from "./login.js";
import { accountName, consumerPage, contentsOf } from "./names.js";
import { PagedTable } from "./paged.js";
import { isSystemUser, servers } from "./servers.js";
import { SourceTable } from "./sources.js";
import { listSwitch } from "./streamlists.js";
import { linked, twoLines } from "./table.js";
import { tabs } from "./view.js";

// A consumer that has so many messages left is behind.
const BEHIND = 10000;
export const LAG = "Messages that the slowest consumer has yet to receive or acknowledge";

const place = (row) => new URLSearchParams({ account: row.account, stream: row.name });

export const mark = (rows) => rows.map((row) => ({ ...row, alarm: row.lag > BEHIND || Boolean(row.is_stuck || row.replicas?.problem || row.sources?.failing || row.full || row.dead_letters?.error) }));

const STATES = {
  current: "follows, and could take over",
  behind: "is catching up",
  offline: "is offline",
  unknown: "follows; only the leader knows its lag",
};

// The leader, and each follower with the entries that it lacks.
function showReplicas(cell, { replicas, server, storage }) {
  const shown = JSON.stringify(replicas ?? [server, storage]);
  if (cell.dataset.shown === shown) return;
  cell.dataset.shown = shown;
  if (!replicas) {
    cell.replaceChildren(h("span", { class: "note" }, storage ? `only ${server ? `on ${server}` : "here"}` : "–"));
    return;
  }
  const { leader, followers, problem } = replicas;
  const follower = ({ name, state, lag }) => h("span", { class: `replica ${state}`, title: `${name} ${STATES[state]}` },
    name, state === "offline" ? " offline" : null, lag ? ` −${count(lag)}` : null);
  cell.replaceChildren(
    leader ? h("span", { class: "replica leader", title: `${leader} is the leader` }, `★ ${leader}`)
      : h("span", { class: "replica offline" }, "no leader"),
    ...followers.map(follower),
    problem && leader ? h("span", { class: "second", title: problem }, problem) : "");
}

function showSources(cell, row) {
  const { total, failing } = row.sources ?? {};
  if (!total) cell.replaceChildren();
  else twoLines(() => exact(total), () => (failing ? `${exact(failing)} failing` : ""), () => `#sources?${place(row)}`)(cell, row);
}

// Nobody knows the figures of a stream whose servers are missing.
const figure = (format, name, unit = "") => (row) => (row[name] === undefined ? "–" : format(row[name]) + unit);

const about = (row) => [row.full && `Full (${row.full}), rejects publishes`, contentsOf(row.name).about, accountName(row.account), row.subjects?.join(", ")]
  .filter(Boolean).join(" · ");

// A user of the stream's account gets its contents, and anybody else the figures of its consumers.
function address({ account, name }) {
  if (!mayRead(account)) return `#consumers?${place({ account, name })}`;
  const { section, parameters } = contentsOf(name);
  return `#${section}?${new URLSearchParams({ account, ...parameters })}`;
}

const showConsumers = linked(figure(exact, "consumers"), (row) => `#consumers?${place(row)}`);

export const columns = [
  { title: "Stream", class: "name", tip: about, show: twoLines((row) => row.name, about, address) },
  { title: "Replicas", class: "replicas", show: showReplicas },
  { title: "Sources", class: "sources", show: showSources },
  { title: "New/s", text: figure(perSecond, "rate"), sort: "rate", numeric: true, tip: () => "New messages per second" },
  { title: "Growth", text: figure(bytes, "growth", "/s"), sort: "growth", numeric: true, minor: true },
  { title: "Messages", text: figure(count, "messages"), sort: "messages", numeric: true, tip: figure(exact, "messages") },
  { title: "Size", text: figure(bytes, "size"), sort: "size", numeric: true, minor: true,
    tip: (row) => (row.most ? `of ${bytes(row.most)}` : "no limit") },
  { title: "On", text: (row) => (row.storage === "file" ? "disk" : row.storage ?? "–"), minor: true },
  { title: "Consumers", show: showConsumers, sort: "consumers", numeric: true, minor: true },
  { title: "Lag", text: (row) => (row.lag === null ? "–" : count(row.lag)), sort: "lag", numeric: true, class: "waiting",
    tip: (row) => (row.lag === null ? "Only the leader knows this" : LAG) },
];

const longestWaiting = ({ num_pending, longest = [] }) => [
  `Messages that wait for their keys: ${exact(num_pending)}`,
  ...longest.map((each) => `${each.key}: ${exact(each.num_pending)} from sequence ${each.next_seq}`),
].join("\n");

export const deadLetterCounts = ({ sent, blocked, lost }) =>
  [count(sent), blocked && `${count(blocked)} blocked`, lost && `${count(lost)} lost`].filter(Boolean).join(" · ");

const aboutConsumer = (row) => [row.is_stuck && "stuck", row.given_up && `${several(row.given_up, "job")} given up`, row.push ? "push" : "pull", row.durable ? "durable" : "ephemeral"]
  .filter(Boolean).join(" · ");

const consumerColumns = [
  { title: "Consumer", class: "name", tip: (row) => row.name,
    show: twoLines((row) => row.name, aboutConsumer, document.documentElement.dataset.login && ((row) => consumerPage(row, row.is_stuck ? "delivered" : "details"))) },
  { title: "Lag", text: (row) => count(row.lag), sort: "lag", numeric: true, class: "waiting",
    tip: () => "Messages that it has yet to receive or acknowledge" },
  { title: "Delivered/s", text: (row) => perSecond(row.rate), sort: "rate", numeric: true },
  { title: "Unacknowledged", text: (row) => count(row.unacknowledged), sort: "unacknowledged", numeric: true, minor: true },
  { title: "Redelivered", text: (row) => count(row.redelivered), sort: "redelivered", numeric: true, minor: true },
  { title: "Waiting requests", text: (row) => exact(row.waiting), numeric: true, minor: true },
  { title: "Waiting keys", text: (row) => (row.waiting_keys ? count(row.waiting_keys.num_keys) : "–"), numeric: true, minor: true,
    tip: (row) => (row.waiting_keys ? longestWaiting(row.waiting_keys) : "It has neither turns nor a limit for each key") },
  { title: "Retries", text: (row) => (Number.isInteger(row.retrying) ? count(row.retrying) : "–"), sort: "retrying", numeric: true, minor: true,
    tip: (row) => (Number.isInteger(row.retrying) ? "Messages that wait for a retry" : "It has no retry delays") },
  { title: "Dead letters", text: (row) => (row.dead_letters ? deadLetterCounts(row.dead_letters) : "–"), numeric: true, minor: true,
    tip: (row) => (row.dead_letters ? row.dead_letters.error ?? "Since the last restart or leader change" : "It has no subject for dead letters") },
];

const used = (name, size, most) => `${name} ${bytes(size)}${most ? ` of ${bytes(most)}` : ""}`;

const members = ({ leader, servers, offline }) => [
  leader ? `Meta leader ${leader}` : "No meta leader",
  offline.length ? `${offline.join(", ")} offline` : `${servers} servers`,
].join(" · ");

export class Streams {
  static table = "streams";
  static isShared = true;

  constructor(change) {
    this.space = h("span", { class: "note" });
    this.members = h("span", { class: "note" });
    this.lists = listSwitch("#streams");
    this.create = action("New stream", async () => {
      await connectOpenly();
      if (session.client) await createStream();
    }, "main");
    this.lists.hidden = this.create.hidden = true;
    this.view = new PagedTable(columns, {
      change, order: "rate", search: "Name, account, subject", empty: "There are no streams",
      before: [this.lists], after: [this.space, this.members, this.create],
    });
    this.element = this.view.element;
  }

  show(parameters) {
    this.view.show(parameters);
  }

  table(data) {
    this.view.update({ ...data, rows: mark(data.rows) });
    const { storage, cluster } = data;
    const isUser = (session.client || session.isOpen) && !isSystemUser();
    this.create.hidden = !isUser || !storage;
    // A single server has all streams of the account, so a second list would repeat this one.
    this.lists.hidden = !isUser || Boolean(storage && !cluster && servers().length < 2);
    this.element.classList.toggle("clustered", Boolean(cluster || data.rows.some((row) => row.isOwn === false)));
    setText(this.members, cluster ? members(cluster) : "");
    this.members.classList.toggle("alarm", Boolean(cluster && (!cluster.leader || cluster.offline.length)));
    setText(this.space, cluster && isSystemUser() ? "" : storage === null ? "JetStream is off"
      : [used("Disk", storage.file, storage.most_file), storage.memory && used("Memory", storage.memory, storage.most_memory)]
        .filter(Boolean).join(" · "));
  }
}

// The name of a stream, and the tabs for its tables.
function showHeading(element, { account = "", stream = "" }, current) {
  const tab = (title, table) => [title, `#${table}?${place({ account, name: stream })}`, table === current];
  element.replaceChildren(h("span", { class: "path" }, h("a", { href: "#streams" }, "Streams"), " › ", h("b", {}, stream)),
    tabs([tab("Consumers", "consumers"), tab("Sources", "sources")]));
}

export class Sources {
  static table = "sources";
  static isShared = true;
  // only the leader has them
  static merged = (answers) => Object.assign({}, ...answers.values());

  constructor(change) {
    this.title = h("span", { class: "title" });
    this.view = new SourceTable(change, [this.title]);
    this.element = this.view.element;
  }

  show(parameters) {
    this.view.show(parameters);
    showHeading(this.title, parameters, "sources");
  }

  table(data) {
    const elsewhere = data.leader ? `The sources are read by the leader, ${data.leader}` : "The stream is offline, or on another server";
    this.view.fill(data, data.sources ? "" : elsewhere);
  }
}

export class Consumers {
  static table = "consumers";
  static isShared = true;

  constructor(change) {
    this.title = h("span", { class: "title" });
    this.contents = h("a", { hidden: !document.documentElement.dataset.login }, "Messages and details");
    this.view = new PagedTable(consumerColumns, {
      change, order: "lag", search: "Name", empty: "This stream has no consumers", after: [this.contents],
      before: [this.title],
    });
    this.element = this.view.element;
  }

  show(parameters) {
    this.view.show(parameters);
    showHeading(this.title, parameters, "consumers");
    this.contents.href = `#stream?${place({ account: parameters.account, name: parameters.stream })}`;
  }

  table(data) {
    const { account, stream } = this.view.parameters;
    this.view.update({ ...data, rows: mark(data.rows.map((row) => ({ ...row, account, stream }))) },
      data.is_absent && !isSystemUser() ? "The stream is offline, or on another server"
      : data.leader === undefined || (data.leader && isSystemUser()) ? ""
      : data.leader ? `The consumers run on the leader, ${data.leader}` : "The stream has no leader");
  }
}
