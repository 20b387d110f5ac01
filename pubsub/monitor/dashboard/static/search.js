// Searches a stream or a bucket for a text, the newest message first. The address has the search.

import { api } from "./api.js";
import { decode, encode } from "./bytes.js";
import { checkSubject, isDenied } from "./client.js";
import { field, input } from "./dialog.js";
import { h, setText } from "./dom.js";
import { exact, moment, several } from "./format.js";
import { headerBlock, headerLines } from "./headers.js";
import { messageItem } from "./payload.js";
import { NO_MESSAGE, Reader } from "./reader.js";
import { linkToList } from "./streamlists.js";
import { View, link } from "./view.js";

// A search pauses after so many further matches, and the page keeps so many: each has its payload.
const MATCHES = 25;
const KEPT = 200;
// matches that are requested at once; large ones must not make the page a slow consumer
const TOGETHER = 5;
// bytes of the text, as in text_search.py
const LONGEST = 256;
// characters before and after a match
const CONTEXT = 60;
// the messages of a part that the page reads itself
const READ = 50;

// as the server does
const fold = (text) => text.replace(/[A-Z]+/g, (letters) => letters.toLowerCase());

// The first match with the text around it; null if there is none.
function excerpt({ subject, headers, payload }, text) {
  for (const [part, whole] of [["Payload", decode(payload)], ["Headers", headerLines(headers).join("\n")], ["Subject", subject]]) {
    const at = fold(whole).indexOf(fold(text));
    if (at < 0) continue;
    const end = at + text.length;
    return h("p", { class: "excerpt" }, `${part}: ${at > CONTEXT ? "…" : ""}${whole.slice(Math.max(at - CONTEXT, 0), at)}`,
      h("mark", {}, whole.slice(at, end)), `${whole.slice(end, end + CONTEXT)}${whole.length > end + CONTEXT ? "…" : ""}`);
  }
  return null;
}

// One search. Each call of `part` goes further back, until `high` is 0.
class Search {
  // since, until: ISO times, or undefined
  constructor(reader, last, text, since, until) {
    Object.assign(this, { reader, high: last, text, since, until, searched: 0, damaged: 0, time: "", isSlow: false });
  }

  // Returns the sequences of the matches.
  async part() {
    if (this.isSlow) return this.readPart();
    const { config, filters } = this.reader;
    const body = { next_by_subj: filters[0], up_to_seq: this.until ? undefined : this.high, up_to_time: this.until, start_time: this.since };
    const header = headerBlock([`Pubsub-Search: ${encodeURIComponent(this.text)}`]);
    const { search } = await api("STREAM.MSG.GET", [config.name], body, "", header).catch((error) => {
      if (error.code === NO_MESSAGE || (isDenied(error) && config.allow_direct)) return {};
      throw error;
    });
    // Other servers ignore the header, and users of buckets often may only get directly.
    if (!search) return this.readPart();
    Object.assign(this, { high: BigInt(search.next_seq), until: undefined, time: search.time ?? this.time });
    this.searched += search.searched;
    this.damaged += search.damaged ?? 0;
    return search.matches.map(BigInt);
  }

  async readPart() {
    const at = async (time) => (await this.reader.next({ start_time: time }))?.seq ?? this.high + 1n;
    this.low ??= this.since ? await at(this.since) : 1n;
    if (this.until) this.high = await at(this.until) - 1n;
    Object.assign(this, { until: undefined, isSlow: true });
    const messages = [];
    for await (const message of this.reader.backward(this.low, this.high)) if (messages.push(message) === READ) break;
    this.high = messages.length === READ ? messages.at(-1).seq - 1n : 0n;
    this.searched += messages.length;
    this.time = messages.at(-1)?.time ?? this.time;
    return messages.filter((each) => excerpt(each, this.text)).map((each) => each.seq);
  }
}

export class SearchView extends View {
  constructor(_, parameters) {
    const { bucket, stream = `KV_${bucket}` } = parameters;
    const path = bucket ? [link("Buckets", "data", { kind: "buckets" }), link(bucket, "keys", { bucket })] : [linkToList(), link(stream, "stream", { stream })];
    super(parameters, [...path, h("b", {}, "Search")]);
    this.stream = stream;
    const entry = (label, name, more) => field(label, input(name, { value: parameters[name], ...more }));
    const form = h("form", { class: "search", onsubmit: (event) => {
      event.preventDefault();
      this.go(Object.fromEntries(new FormData(form)));
    } }, entry("Text", "text", { type: "search", required: true }),
    entry(bucket ? "Keys" : "Subject", "filter", { placeholder: bucket ? "All, or such as users.>" : "All, or such as orders.*" }),
    entry("From", "since", { type: "datetime-local", step: 1 }), entry("Before", "until", { type: "datetime-local", step: 1 }),
    h("button", { class: "button main" }, "Search"));
    this.progress = h("progress", { "aria-label": "Progress", hidden: true });
    this.note = h("span", { role: "status" });
    this.button = h("button", { type: "button", class: "button", hidden: true, onclick: () => this.toggle() });
    this.failure = h("p", { class: "problem", role: "alert" });
    this.list = h("ol", { class: "messages" });
    this.element.append(h("section", { class: "panel" }, form, h("div", { class: "searched" }, this.button, this.progress, this.note), this.failure, this.list));
  }

  async load() {
    const { bucket, filter, since, until } = this.parameters;
    // a pasted text often has a space that the message lacks
    const text = this.parameters.text?.trim();
    if (!text) return;
    if (encode(text).length > LONGEST) throw new Error(`The text is longer than ${LONGEST} bytes`);
    if (since && until && new Date(since) >= new Date(until)) throw new Error('"From" has to be earlier than "Before"');
    const { config, state } = await api("STREAM.INFO", [this.stream]);
    // a mirror has the subjects of its origin
    const subject = !filter ? ">" : bucket ? `$KV.${config.mirror ? "*" : bucket}.${filter.trim()}` : filter.trim();
    const reader = new Reader(config, [checkSubject(subject, { wildcards: true })]);
    this.search = new Search(reader, BigInt(state.last_seq), text, ...[since, until].map((time) => (time ? new Date(time).toISOString() : undefined)));
    Object.assign(this, { total: filter || since || until ? 0 : state.messages, found: 0, unread: [], running: null });
    this.list.replaceChildren();
    this.toggle();
  }

  get isDone() {
    return !this.search.high && !this.unread.length;
  }

  // A run that was stopped ends with its current request, before the next one begins.
  toggle() {
    const run = this.running = this.running ? null : { search: this.search, unread: this.unread, goal: this.found + MATCHES };
    setText(this.failure, "");
    this.report();
    if (run) this.ended = Promise.resolve(this.ended).then(() => this.run(run));
  }

  async run(run) {
    const { search, unread, goal } = run;
    try {
      while (this.running === run && !this.closed && !this.isDone && this.found < goal) {
        if (!unread.length) unread.push(...await search.part());
        else {
          const items = await Promise.all(unread.slice(0, TOGETHER).map((seq) => this.item(seq, search)));
          unread.splice(0, items.length);
          if (search === this.search) items.filter(Boolean).forEach((item) => this.add(item));
        }
        this.report();
      }
    } catch (error) {
      if (search === this.search) setText(this.failure, error.message);
    }
    if (this.running === run) this.running = null;
    this.report();
  }

  add(item) {
    this.found += 1;
    this.list.append(item);
    if (this.list.children.length > KEPT) this.list.firstChild.remove();
  }

  // null if the message was removed meanwhile
  async item(seq, { reader, text }) {
    const message = await reader.get({ seq });
    if (!message) return null;
    const { bucket } = this.parameters;
    const key = message.subject.split(".").slice(2).join(".");
    const isOld = bucket && (await reader.last(message.subject))?.seq > message.seq;
    const item = messageItem(message, {
      title: bucket ? link(key, "keys", { bucket, key }) : link(message.subject, "stream", { stream: this.stream, to: message.seq }),
      remark: isOld ? "An earlier revision of this key" : null,
    });
    item.firstChild.after(excerpt(message, text) ?? "");
    return item;
  }

  report() {
    const { searched, damaged, time, isSlow } = this.search;
    const state = this.isDone ? "Done" : this.running ? "Searching" : "Stopped";
    const matches = this.found === 1 ? "1 match" : `${exact(this.found)} matches`;
    setText(this.note, [
      `${state}: ${matches} in ${several(searched, "message")}${time && !this.isDone ? `, back to ${moment(time)}` : ""}.`,
      this.found > KEPT && `The oldest ${KEPT} are shown.`, damaged && `${several(damaged, "damaged message")} could not be read.`,
      isSlow && "The page reads each message itself, which is slow: the server is an earlier release, or this user may only get directly.",
    ].filter(Boolean).join(" "));
    setText(this.button, this.running ? "Stop" : "Continue");
    this.button.hidden = this.isDone;
    this.progress.hidden = !this.running;
    if (this.total) this.progress.value = searched / this.total;
  }
}
