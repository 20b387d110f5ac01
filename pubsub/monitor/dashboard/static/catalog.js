// The streams, buckets and object stores of the user's account, on all servers.

import { api, place } from "./api.js";
import { h } from "./dom.js";
import { createBucket, createStream } from "./editor.js";
import { bytes, exact } from "./format.js";
import { PagedTable, ROWS } from "./paged.js";
import { lagOf } from "./streamview.js";
import { twoLines } from "./table.js";
import { View, tabs } from "./view.js";

const KINDS = {
  streams: { title: "Streams", prefix: "", open: (stream) => place("stream", { stream }), create: ["New stream", createStream] },
  buckets: { title: "Buckets", prefix: "KV_", open: (bucket) => place("keys", { bucket }), create: ["New bucket", createBucket] },
  stores: { title: "Object stores", prefix: "OBJ_", open: (bucket) => place("objects", { bucket }) },
};

async function streamNames() {
  const names = [];
  for (;;) {
    const { streams, total } = await api("STREAM.NAMES", [], { offset: names.length });
    names.push(...streams ?? []);
    if (!streams?.length || names.length >= total) return names;
  }
}

export class Catalog extends View {
  constructor(_, parameters) {
    const kind = Object.hasOwn(KINDS, parameters.kind) ? KINDS[parameters.kind] : KINDS.streams;
    super(parameters, [tabs(Object.entries(KINDS).map(([key, each]) => [each.title, place("data", { kind: key }), each === kind]))]);
    this.kind = kind;
    this.query = {};
    const figure = (title, text, minor) => ({ title, text: (row) => (row.state ? text(row.state) : "–"), numeric: true, minor });
    const about = (row) => row.error ?? row.config?.description ?? row.config?.subjects?.join(", ") ?? "";
    this.list = new PagedTable([
      { title: "Name", class: "name", tip: about, show: twoLines((row) => row.name, about, (row) => kind.open(row.name)) },
      { title: "Leader", text: (row) => (row.cluster?.name ? row.cluster.leader ?? "none" : "–"), minor: true },
      figure("Messages", (state) => exact(state.messages)),
      figure(kind === KINDS.buckets ? "Keys" : "Subjects", (state) => exact(state.num_subjects ?? 0), true),
      figure("Size", (state) => bytes(state.bytes)),
      figure("Consumers", (state) => exact(state.consumer_count), true),
      { title: "Lag", text: (row) => (row.lag === undefined ? "–" : exact(row.lag)), numeric: true,
        tip: (row) => row.lagError ?? "Messages that the slowest consumer has yet to receive or acknowledge" },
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
    const names = await this.names(this.query.search ?? "");
    const rows = names.slice(offset, offset + ROWS).map((name) => ({ name }));
    this.page = { total: names.length, offset, rows };
    this.list.update(this.page);
    // not awaited: a stream without a leader must not hold up the others
    for (const row of rows) {
      api("STREAM.INFO", [this.kind.prefix + row.name]).catch((error) => ({ error: error.message, alarm: true })).then(async (info) => {
        Object.assign(row, info);
        this.list.update(this.page);
        if (!info.state?.consumer_count) return;
        row.lag = await lagOf(info.config.name, info.state.consumer_count, this).catch((error) => { row.lagError = error.message; });
        this.list.update(this.page);
      });
    }
  }
}
