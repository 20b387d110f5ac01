// The keys of a bucket, the last changed first; with the parameter `key`, the history of one.
// A list in the order of the alphabet would make the server sort all keys for each page.

import { api } from "./api.js";
import { h, setText } from "./dom.js";
import { bytes, several } from "./format.js";
import { deleteKey, editKey, purgeKey, putKey, removal } from "./keyactions.js";
import { MessagePages, bounds } from "./pages.js";
import { messageItem } from "./payload.js";
import { Reader } from "./reader.js";
import { deleteStream } from "./streamview.js";
import { View, link } from "./view.js";

const keyOf = ({ subject }) => subject.split(".").slice(2).join(".");

export class Keys extends View {
  constructor(_, parameters) {
    const { bucket, key } = parameters;
    super(parameters, [link("Buckets", "data", { kind: "buckets" }), ...(key ? [link(bucket, "keys", { bucket })] : []), h("b", {}, key || bucket)]);
    this.stream = `KV_${bucket}`;
    this.note = h("span", { class: "note" });
    this.heading.after(this.note);
    if (key) {
      this.buttons.append(this.action("Edit", () => editKey(bucket, key)), this.action("Delete key", () => deleteKey(bucket, key), "danger"),
        this.action("Purge key", () => purgeKey(bucket, key), "danger"));
      this.pages = new MessagePages(this, { item: (message) => messageItem(message, { title: key, remark: removal(message) }), empty: "No revisions" });
    } else {
      this.buttons.append(link("Search text", "search-keys", { bucket }), link("Details", "stream", { stream: this.stream, tab: "details" }), this.action("Put a key", () => putKey(bucket)),
        this.action("Delete bucket", () => deleteStream(this.stream, "buckets"), "danger"));
      const item = (message) => messageItem(message, {
        title: link(keyOf(message), "keys", { bucket, key: keyOf(message) }), remark: removal(message),
        actions: [this.action("Edit", () => editKey(bucket, keyOf(message)))],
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
}
