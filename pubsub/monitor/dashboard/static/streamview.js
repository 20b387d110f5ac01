// One stream: its messages, its consumers and its details.

import { ask } from "./actions.js";
import { api, place } from "./api.js";
import { checkSubject, isDenied } from "./client.js";
import { ReasonPanel } from "./deadletters.js";
import { Details } from "./details.js";
import { h } from "./dom.js";
import { createConsumer, editStream, filtersOf } from "./editor.js";
import { bytes, exact, moment, several } from "./format.js";
import { PagedTable, ROWS } from "./paged.js";
import { MessagePages, bounds } from "./pages.js";
import { publishToStream } from "./publish.js";
import { Reader } from "./reader.js";
import { SourceTable, sourcesOf, summary } from "./sources.js";
import { deadLetter, storedItem } from "./stored.js";
import { lastList, linkToList } from "./streamlists.js";
import { twoLines } from "./table.js";
import { View, link, tabs } from "./view.js";

const TABS = { messages: "Messages", consumers: "Consumers", sources: "Sources", details: "Details" };
// The messages of a wildcard are counted only among so many subjects, since the answer names each.
const COUNTED = 10000;

const purge = (stream, filter) => ask("Purge", stream, async () => {
  let { state, config, created } = await api("STREAM.INFO", [stream]);
  if (!state.messages) throw new Error(`${stream} has no messages`);
  let loss = `${several(state.messages, "message")} (${bytes(state.bytes)})`;
  if (filter && /[*>]/.test(checkSubject(filter, { wildcards: true })) && state.num_subjects > COUNTED) {
    loss = `all messages on ${filter}, at most ${exact(state.messages)},`;
  } else if (filter) {
    ({ state } = await api("STREAM.INFO", [stream], { subjects_filter: filter }));
    loss = `${several(Object.values(state.subjects ?? {}).reduce((sum, each) => sum + each, 0), "message")} on ${filter}`;
  }
  // One new message would turn this into a partial purge, which a protected stream accepts.
  const isProtected = config.metadata?.["pubsub.protected"] === "true" && (!filter || filter === ">" || config.subjects?.every((each) => each === filter));
  return {
    text: `This removes ${loss} from ${stream}. Messages after sequence ${state.last_seq} stay.`,
    basis: [created, isProtected],
    async send() {
      if (isProtected) throw new Error(`${stream} is protected: first set its metadata pubsub.protected to "false"`);
      const { purged } = await api("STREAM.PURGE", [stream], { filter, seq: BigInt(state.last_seq) + 1n });
      return `Purged ${several(purged, "message")}`;
    },
  };
});

export const deleteStream = (stream, kind = "streams") => ask("Delete", stream, async () => {
  const { state, created } = await api("STREAM.INFO", [stream]);
  return {
    text: `This removes the stream ${stream} with ${several(state.messages, "message")} (${bytes(state.bytes)}) and ${several(state.consumer_count, "consumer")}, and all that is added meanwhile.`,
    basis: created,
    async send() {
      await api("STREAM.DELETE", [stream]);
      location.hash = kind === "streams" ? lastList() : place("data", { kind });
      return `Deleted ${stream}`;
    },
  };
});

const consumerColumns = (stream) => [
  { title: "Consumer", class: "name", show: twoLines((row) => row.name,
    (row) => [row.paused && "paused", row.config.deliver_subject ? "push" : "pull", filtersOf(row.config)?.join(", ")].filter(Boolean).join(" · "),
    (row) => place("consumer", { stream, consumer: row.name })) },
  { title: "Pending", text: (row) => exact(row.num_pending), numeric: true },
  { title: "Unacknowledged", text: (row) => exact(row.num_ack_pending), numeric: true, minor: true },
  { title: "Redelivered", text: (row) => exact(row.num_redelivered), numeric: true },
  { title: "Floor", text: (row) => String(row.ack_floor.stream_seq), numeric: true, minor: true },
];

function facts({ state, created, mirror, sources = [] }) {
  const at = (seq, time) => (state.messages ? `${seq} at ${moment(time)}` : seq);
  const origin = (kind, { name, lag, error }) => [`${kind} ${name}`, error?.description ?? `${several(lag, "message")} behind`];
  return [
    ["Messages", exact(state.messages)], ["Size", bytes(state.bytes)],
    ["First sequence", at(state.first_seq, state.first_ts)], ["Last sequence", at(state.last_seq, state.last_ts)],
    ["Deleted in between", exact(state.num_deleted ?? 0)], state.lost && ["Lost", several(state.lost.msgs?.length ?? 0, "message")],
    ["Subjects", exact(state.num_subjects ?? 0)], ["Consumers", exact(state.consumer_count)], ["Created", moment(created)],
    mirror && origin("Mirror of", mirror), sources.length && ["Sources", summary(sourcesOf({ sources }))],
  ];
}

// The most messages that one of the consumers has yet to receive or acknowledge.
export async function lagOf(stream, total, view) {
  let most = 0;
  for (let offset = 0; offset < total && !view.closed;) {
    const { consumers, limit } = await api("CONSUMER.LIST", [stream], { offset });
    most = Math.max(most, ...consumers.map((each) => each.num_pending + each.num_ack_pending));
    offset += limit || total;
  }
  return most;
}

export class StreamView extends View {
  constructor(_, parameters) {
    const { stream, tab = "messages", search } = parameters;
    super(parameters, [linkToList(), h("b", {}, stream)]);
    this.heading.after(tabs(Object.entries(TABS).map(([key, title]) => [title, place("stream", { stream, tab: key }), key === tab])));
    this.buttons.append(link("Search text", "search", search ? { stream, filter: search } : { stream }),
      this.action("Publish", async () => publishToStream((await api("STREAM.INFO", [stream])).config)),
      this.action("New consumer", () => createConsumer(stream)), this.action("Edit", () => editStream(stream)),
      this.action(search ? "Purge subject" : "Purge", () => purge(stream, search), "danger"),
      this.action("Delete stream", () => deleteStream(stream), "danger"));
    this.live = true;
    if (tab === "details") this.details = new Details(this, "STREAM", [stream], { "slowest consumer": "lag" });
    else if (tab === "consumers") {
      this.list = new PagedTable(consumerColumns(stream), { change: (changes) => this.go(changes), empty: "This stream has no consumers" });
      this.list.show(parameters);
    } else if (tab === "sources") {
      this.sources = new SourceTable((query) => {
        this.sources.show(query);
        this.refresh();
      });
      this.sources.show({});
    } else {
      this.reasons = new ReasonPanel(this);
      this.pages = new MessagePages(this, {
        item: (message) => this.item(message), empty: "No messages", search: "Subject, such as orders.*", positions: true,
      });
    }
    if (this.reasons) this.element.append(this.reasons.element);
    this.element.append((this.details ?? this.list ?? this.sources ?? this.pages).element);
  }

  // A stream shows that it has dead letters only by its messages. Further pages do not count them again.
  item(message) {
    const { stream, from, to, time } = this.parameters;
    this.hasLetters ||= !(from || to || time) && deadLetter(message, "Reason") !== undefined;
    return storedItem(this, stream, message);
  }

  async load() {
    const { stream, search } = this.parameters;
    if (this.list) {
      const { total, offset, consumers, missing } = await api("CONSUMER.LIST", [stream], { offset: Number(this.parameters.offset ?? 0) });
      this.list.update({ total, offset, rows: consumers.slice(0, ROWS) });
      if (missing?.length) throw new Error(`These consumers do not answer: ${missing.join(", ")}`);
      return;
    }
    const info = await api("STREAM.INFO", [stream]);
    if (this.pages) await this.pages.load(this.reader ??= new Reader(info.config, [search || ">"]), ...bounds(info.state));
    else if (this.sources) this.sources.fill(info);
    else {
      this.details.update(info, facts(info));
      if (!this.isLagDenied) await this.sampleLag(info.state.consumer_count);
    }
    if (this.hasLetters && !this.closed) this.reasons.load({ holder: stream, filter: search || ">", selection: {} });
  }

  // The other details go on for a user who may not list consumers.
  async sampleLag(total) {
    try {
      this.details.sample(await lagOf(this.parameters.stream, total, this));
    } catch (error) {
      if (!isDenied(error)) throw error;
      this.isLagDenied = true;
      this.details.plot.canvas.replaceWith(h("p", { class: "problem" }, error.message));
    }
  }
}
