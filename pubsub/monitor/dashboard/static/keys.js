// The keys of a bucket, the last changed first; with the parameter `key`, the history of one.
// A list in the order of the alphabet would make the server sort all keys for each page.

import { api, checkName, store } from "./api.js";
import { confirmLoss, dialog, field, input } from "./dialog.js";
import { h, setText } from "./dom.js";
import { bytes, several } from "./format.js";
import { header, headerBlock } from "./headers.js";
import { MessagePages, bounds } from "./pages.js";
import { messageItem, payloadFields, readPayload } from "./payload.js";
import { Reader } from "./reader.js";
import { deleteStream } from "./streamview.js";
import { View, link } from "./view.js";

const keyOf = ({ subject }) => subject.split(".").slice(2).join(".");

// Why a revision has no value; null if it has one.
function removal(message) {
  const [operation, marker] = [header(message, "KV-Operation"), header(message, "Nats-Marker-Reason")];
  return operation === "DEL" ? "Deleted" : operation === "PURGE" ? "Purged" : marker ? `Removed: ${marker}` : null;
}

export class Keys extends View {
  constructor(_, parameters) {
    const { bucket, key } = parameters;
    super(parameters, [link("Buckets", "data", { kind: "buckets" }), ...(key ? [link(bucket, "keys", { bucket })] : []), h("b", {}, key || bucket)]);
    this.stream = `KV_${bucket}`;
    this.note = h("span", { class: "note" });
    this.heading.after(this.note);
    if (key) {
      this.buttons.append(this.action("Edit", () => this.edit(key)), this.action("Delete key", () => this.remove(key), "danger"),
        this.action("Purge key", () => this.purge(key), "danger"));
      this.pages = new MessagePages(this, { item: (message) => messageItem(message, { title: key, remark: removal(message) }), empty: "No revisions" });
    } else {
      this.buttons.append(link("Search text", "search-keys", { bucket }), link("Details", "stream", { stream: this.stream, tab: "details" }), this.action("Put a key", () => this.put()),
        this.action("Delete bucket", () => deleteStream(this.stream, "buckets"), "danger"));
      const item = (message) => messageItem(message, {
        title: link(keyOf(message), "keys", { bucket, key: keyOf(message) }), remark: removal(message),
        actions: [this.action("Edit", () => this.edit(keyOf(message)))],
      });
      this.pages = new MessagePages(this, { item, keep: (message) => this.isLatest(message), replacing: true, empty: "No keys", search: "Key, or a pattern such as users.>" });
    }
    this.element.append(this.pages.element);
  }

  async load() {
    const { bucket, key, search } = this.parameters;
    const { config, state } = await api("STREAM.INFO", [this.stream]);
    // a mirror has the subjects of its origin
    this.reader ??= new Reader(config, [key || search ? `$KV.${config.mirror ? "*" : bucket}.${key || search}` : ">"]);
    this.latest = new Map();
    this.end = state.last_seq;
    await this.pages.load(this.reader, ...bounds(state));
    setText(this.note, key ? "History" : `${this.countKeys(state.num_subjects ?? 0)} · ${bytes(state.bytes)}`);
  }

  // A deleted key leaves a marker, which the server counts. Only a page with all keys can tell them apart.
  countKeys(subjects) {
    if (this.pages.rows.length !== subjects) return `${several(subjects, "key")}, including deleted ones`;
    const deleted = this.pages.list.querySelectorAll(".remark").length;
    return `${several(subjects - deleted, "key")}${deleted ? `, ${deleted} deleted` : ""}`;
  }

  async isLatest({ subject, seq }) {
    if (this.reader.config.max_msgs_per_subject === 1) return true;
    if (!this.latest.has(subject)) {
      let last = await this.reader.last(subject);
      // A key that has changed since the page began would be on no page.
      if (last?.seq > this.end) last = (await this.reader.of([subject]).backward(seq, BigInt(this.end)).next()).value;
      this.latest.set(subject, last?.seq ?? seq);
    }
    return this.latest.get(subject) === seq;
  }

  subject(key) {
    if (!/^[-/=\w]+(\.[-/=\w]+)*$/.test(key)) throw new Error("A key consists of letters, digits and - / _ =, with single dots in between");
    return `$KV.${checkName(this.parameters.bucket)}.${key}`;
  }

  // The last revision, the number of revisions, and whether a new one removes the oldest.
  async current(key) {
    const subject = this.subject(key);
    const { config, state } = await api("STREAM.INFO", [this.stream], { subjects_filter: subject });
    const revisions = state.subjects?.[subject] ?? 0;
    return { last: await new Reader(config).last(subject), revisions, isFull: revisions === config.max_msgs_per_subject };
  }

  // The server refuses the change if the key is no longer as the user has seen it.
  async write(key, last, payload, ...headers) {
    const { seq } = await store(this.subject(key), payload, headerBlock([...headers, `Nats-Expected-Last-Subject-Sequence: ${last?.seq ?? 0}`]));
    return `${key} has revision ${seq}`;
  }

  put() {
    return dialog("Put a key", [field("Key", input("key", { required: true })), ...payloadFields("Value")], {
      verb: "Put",
      run: async (values) => {
        const [key, payload] = [values.key.trim(), readPayload(values)];
        const { last } = await this.current(key);
        const write = () => this.write(key, last, payload);
        if (!last || removal(last)) return write();
        return await confirmLoss(`Replace ${key}?`, `This replaces the value of revision ${last.seq} (${bytes(last.payload.length)}).`, "Replace", write) && "";
      },
    });
  }

  async edit(key) {
    const { last } = await this.current(key);
    return dialog(`Edit ${key}`, payloadFields("Value", last?.payload), { verb: "Put", run: (values) => this.write(key, last, readPayload(values)) });
  }

  async remove(key) {
    const { last, revisions, isFull } = await this.current(key);
    return confirmLoss(`Delete ${key}?`, `This removes the value of ${key}. Its history keeps ${revisions - isFull} of ${several(revisions, "revision")}.`,
      "Delete", () => this.write(key, last, undefined, "KV-Operation: DEL"));
  }

  async purge(key) {
    const { last, revisions } = await this.current(key);
    return confirmLoss(`Purge ${key}?`, `This removes ${key} with its history of ${several(revisions, "revision")}.`,
      "Purge", () => this.write(key, last, undefined, "KV-Operation: PURGE", "Nats-Rollup: sub"));
  }
}
