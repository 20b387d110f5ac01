// The streams, buckets and object stores of the user's account, on all servers.

import { api, place } from "./api.js";
import { h } from "./dom.js";
import { createBucket, createStream } from "./editor.js";
import { count, exact } from "./format.js";
import { session } from "./login.js";
import { contentsOf } from "./names.js";
import { PagedTable, ROWS } from "./paged.js";
import { listSwitch } from "./streamlists.js";
import { LAG, columns as streamColumns } from "./streams.js";
import { lagOf } from "./streamview.js";
import { linked, twoLines } from "./table.js";
import { View, tabs } from "./view.js";

const KINDS = {
  streams: { title: "Streams", prefix: "", create: ["New stream", createStream] },
  buckets: { title: "Key-value buckets", prefix: "KV_", create: ["New bucket", createBucket] },
  stores: { title: "Object stores", prefix: "OBJ_" },
};

async function streamNames() {
  const names = [];
  for (;;) {
    const { streams, total } = await api("STREAM.NAMES", [], { offset: names.length });
    names.push(...streams ?? []);
    if (!streams?.length || names.length >= total) return names;
  }
}

const kindOf = ({ kind }) => (Object.hasOwn(KINDS, kind) ? KINDS[kind] : KINDS.streams);

// The info of a stream in the form of the server's own table.
function figures({ config, state, cluster }) {
  const follower = ({ name, offline, current, lag }) => ({ name, lag, state: offline ? "offline" : current ? "current" : "behind" });
  return {
    messages: state.messages, size: state.bytes, consumers: state.consumer_count, storage: config.storage, most: Math.max(config.max_bytes, 0),
    lag: state.consumer_count ? null : 0,
    replicas: cluster?.name ? { leader: cluster.leader, followers: (cluster.replicas ?? []).map(follower) } : null,
  };
}

// The columns of the section Streams that the API can fill. It cannot sort.
const shared = (...titles) => streamColumns.filter(({ title }) => titles.includes(title)).map(({ sort, ...column }) => column);

const showConsumers = linked((row) => (row.state ? exact(row.consumers) : "–"), (row) => place("stream", { stream: row.name, tab: "consumers" }));

export class Catalog extends View {
  static showsStreams = (parameters) => kindOf(parameters) === KINDS.streams;

  constructor(_, parameters) {
    const kind = kindOf(parameters);
    const isStreams = kind === KINDS.streams;
    super(parameters, [isStreams ? listSwitch("#data")
      : tabs(["buckets", "stores"].map((key) => [KINDS[key].title, place("data", { kind: key }), KINDS[key] === kind]))]);
    this.kind = kind;
    this.query = {};
    const about = (row) => row.error ?? [isStreams && contentsOf(row.name).about, row.config?.description ?? (isStreams && row.config?.subjects?.join(", "))]
      .filter(Boolean).join(" · ");
    const open = ({ name }) => {
      const contents = contentsOf(kind.prefix + name);
      return place(contents.section, contents.parameters);
    };
    this.list = new PagedTable([
      { title: isStreams ? "Stream" : "Name", class: "name", tip: about, show: twoLines((row) => row.name, about, open) },
      ...shared("Replicas"),
      ...(kind === KINDS.buckets ? [{ title: "Keys and markers", tip: () => "A deleted key leaves a marker", text: (row) => (row.state ? count(row.state.num_subjects ?? 0) : "–"), numeric: true }] : []),
      ...shared("Messages", "Size", "On"),
      ...(isStreams ? [{ ...shared("Consumers")[0], show: showConsumers }, { ...shared("Lag")[0], tip: (row) => row.lagError ?? LAG }] : []),
    ], {
      search: "Name", empty: `There are no ${kind.title.toLowerCase()}`,
      change: (query) => {
        this.list.show(this.query = query);
        this.refresh();
      },
    });
    this.hint = h("p", { class: "note", hidden: true }, "Without the list, search for the exact name.");
    if (kind.create) this.buttons.append(this.action(...kind.create, "main"));
    this.element.append(this.hint, this.list.element);
  }

  async names(search) {
    const { prefix } = this.kind;
    try {
      return (await streamNames()).filter((name) => name.startsWith(prefix)).map((name) => name.slice(prefix.length))
        .filter((name) => name.toLowerCase().includes(search.toLowerCase()));
    } catch (error) {
      // a user may have permissions for single streams
      this.hint.hidden = !error.message.startsWith("Permissions Violation for Publish");
      if (this.hint.hidden || !search) throw error;
      return [search];
    }
  }

  async load() {
    const offset = Number(this.query.offset ?? 0);
    const names = await this.names(this.query.search?.trim() ?? "");
    const rows = names.slice(offset, offset + ROWS).map((name) => ({ name, account: session.account, lag: null }));
    this.page = { total: names.length, offset, rows };
    this.list.update(this.page);
    // not awaited: a stream without a leader must not hold up the others
    for (const row of rows) {
      api("STREAM.INFO", [this.kind.prefix + row.name]).catch((error) => ({ error: error.message, alarm: true })).then(async (info) => {
        Object.assign(row, info, info.state && figures(info));
        if (row.replicas) this.list.element.classList.add("clustered");
        this.list.update(this.page);
        if (!row.consumers || this.kind !== KINDS.streams) return;
        row.lag = await lagOf(info.config.name, info.state.consumer_count, this).catch((error) => {
          row.lagError = error.message;
          return null;
        });
        this.list.update(this.page);
      });
    }
  }
}
