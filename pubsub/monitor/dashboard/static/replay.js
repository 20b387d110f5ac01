// Counts, replays or deletes dead letters. The server runs the code of `pubsub-admin replay`, and
// this page performs its requests as the user. replays.py describes the lines.

import { api, client, store } from "./api.js";
import { decode, encode, fromBase64, toBinary } from "./bytes.js";
import { FRAME, isDenied } from "./client.js";
import { parse, stringify } from "./json.js";
import { NO_MESSAGE, Reader } from "./reader.js";

const failure = (error) => ({
  error: { description: error.message, err_code: error.code, kind: isDenied(error) ? "denied" : error.isUnanswered ? "unanswered" : "" },
});

// It stands for a payload, which the server only compares with another: the length and FNV-1a.
function checksum(payload) {
  let sum = 0x811c9dc5;
  for (const byte of payload) sum = Math.imul(sum ^ byte, 0x01000193);
  return btoa(`${payload.length}.${sum}`);
}

export class Replay {
  // order: { holder, filter, selection, sends, removes }; changed: called with each report of progress
  constructor(order, changed = () => {}) {
    Object.assign(this, { changed, login: client(), order, readers: new Map(), done: 0, isStopping: false, input: "", output: Promise.resolve(), published: Promise.resolve() });
    const url = new URL(this.login.socket.url);
    url.searchParams.set("replay", "1");
    this.socket = Object.assign(new WebSocket(url), { binaryType: "arraybuffer" });
    this.socket.onopen = () => this.send({ filter: ">", sends: false, removes: false, max_payload: this.login.info.max_payload, ...order });
    this.socket.onmessage = ({ data }) => {
      const lines = (this.input + decode(data)).split("\n");
      this.input = lines.pop();
      for (const line of lines.map(parse)) this.send(line.stage ? this.report(line) : this.perform(line).catch(failure));
    };
    // Reports are rare, and the answers to the last requests may be lost.
    this.socket.onclose = () => this.report({
      ...this.last, stage: "ended", done: Math.max(this.done, this.last?.done ?? 0), isLost: true, error: "The connection for dead letters was lost or refused",
    });
    // Both resolve to a report, which has an `error` after a failure.
    this.ended = new Promise((resolve) => { this.onEnded = resolve; });
    this.surveyed = Promise.race([this.ended, new Promise((resolve) => { this.onSurveyed = resolve; })]);
  }

  // Continues after the survey.
  run() {
    this.decide({ stop: false });
    return this.ended;
  }

  close() {
    this.socket.close();
  }

  // The answers keep the order of their requests.
  send(answer) {
    this.output = this.output.then(async () => {
      const data = encode(`${stringify(await answer)}\n`);
      for (let at = 0; at < data.length && this.socket.readyState === WebSocket.OPEN; at += FRAME) this.socket.send(data.subarray(at, at + FRAME));
    });
  }

  report(report) {
    this.last = report;
    if (report.stage === "surveying" || report.stage === "running") {
      this.changed(report);
      return { stop: this.isStopping };
    }
    (report.stage === "ended" ? this.onEnded : this.onSurveyed)(report);
    return new Promise((resolve) => { this.decide = resolve; });
  }

  async perform({ verb, stream, body, delay, ...job }) {
    if (delay) await new Promise((resolve) => setTimeout(resolve, delay * 1000));
    if (client() !== this.login) throw new Error("Another user has logged in");
    if (!verb) return this.publish(job);
    if (verb === "STREAM.MSG.GET") {
      const { seq, subject, time, headers, payload } = await this.get(stream, body);
      return { message: { seq, subject, time, hdrs: btoa(toBinary(headers)), size: payload.length, data: checksum(payload) } };
    }
    const answer = await api(verb, [stream], body);
    // The info of a stream is requested before its messages.
    if (answer.config && !this.readers.has(stream)) this.readers.set(stream, new Reader(answer.config));
    if (body?.seq && stream === this.order.holder && !this.order.sends) this.done += 1;
    const brief = ({ name, config }) => ({ name, config: { filter_subject: config.filter_subject, filter_subjects: config.filter_subjects } });
    return { ...answer, consumers: answer.consumers?.map(brief) ?? [], sources: undefined };
  }

  async get(stream, request) {
    const message = await this.readers.get(stream).get(request);
    if (!message) throw Object.assign(new Error("the letter has been removed"), { code: NO_MESSAGE });
    return message;
  }

  // The payloads are read at the same time, but the jobs are published in their order.
  async publish({ seq, subject, hdrs }) {
    const letter = this.get(this.order.holder, { seq });
    await (this.published = Promise.allSettled([this.published, letter]).then(() => {}));
    const ack = await store(subject, (await letter).payload, fromBase64(hdrs));
    if (!ack.duplicate) this.done += 1;
    return ack;
  }
}
