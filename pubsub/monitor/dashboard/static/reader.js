// Reads stored messages one by one. A consumer would count against limits, keep messages in a
// stream with interest retention, and be refused by a work queue. Sequences are BigInt.

import { api, directGet } from "./api.js";
import { fromBase64 } from "./bytes.js";
import { checkSubject, isDenied } from "./client.js";
import { header, headerBlock, status } from "./headers.js";

export const NO_MESSAGE = 10037;
// so many sequences are read in order, without dividing them further
const SHORT = 26n;
const DIRECT_HEADERS = /^Nats-(Stream|Subject|Sequence|Time-Stamp):/;

export class Reader {
  // config: that of the stream; filters: the subjects to read
  constructor(config, filters = [">"]) {
    this.config = config;
    this.filters = filters;
    this.direct = false;
  }

  // A reader for other subjects of the stream.
  of(filters) {
    return Object.assign(new Reader(this.config, filters), { direct: this.direct });
  }

  // The message that a request selects, or null.
  async get(request) {
    if (this.direct) return this.getDirectly(request);
    try {
      const { message } = await api("STREAM.MSG.GET", [this.config.name], request);
      const { subject, seq, time, hdrs, data } = message;
      return { subject, seq: BigInt(seq), time, headers: fromBase64(hdrs), payload: fromBase64(data) };
    } catch (error) {
      if (error.code === NO_MESSAGE) return null;
      if (!this.config.allow_direct || !isDenied(error)) throw error;
      // Users of buckets often have only this permission. A follower may answer, so it is second.
      this.direct = true;
      return this.getDirectly(request);
    }
  }

  async getDirectly(request) {
    const answer = await directGet(this.config.name, request);
    if (status(answer).startsWith("404")) return null;
    if (status(answer)) throw new Error(status(answer));
    return {
      subject: header(answer, "Nats-Subject"), seq: BigInt(header(answer, "Nats-Sequence")), time: header(answer, "Nats-Time-Stamp"),
      headers: headerBlock([], answer.headers, DIRECT_HEADERS), payload: answer.payload,
    };
  }

  // Fails unless the stream still has this message: a new stream uses the sequences again.
  async checkStored({ seq, time }, name = `Message ${seq}`) {
    if (Date.parse((await this.get({ seq }))?.time) !== Date.parse(time)) throw new Error(`${name} was removed or replaced meanwhile. Nothing was done.`);
  }

  last(subject) {
    return this.get({ last_by_subj: subject });
  }

  // The first message at or after { seq } or { start_time }.
  async next(start) {
    let first = null;
    for (const filter of this.filters) {
      const found = await this.get({ ...start, next_by_subj: checkSubject(filter, { wildcards: true }) });
      if (found && (!first || found.seq < first.seq)) first = found;
    }
    return first;
  }

  // The messages from `low` to `high`, oldest first.
  async* forward(low, high = Infinity) {
    for (let seq = low; seq <= high;) {
      const message = await this.next({ seq });
      if (!message || message.seq > high) return;
      yield message;
      seq = message.seq + 1n;
    }
  }

  // The same, newest first. The API only searches forward, so this tries ever longer ranges and
  // halves those with a message: about two requests for a message, however far apart they are.
  async* backward(low, high) {
    for (let end = high, length = SHORT; end >= low; end -= length, length *= 4n) {
      yield* this.halves(end - length < low ? low : end - length + 1n, end);
    }
  }

  async* halves(low, high) {
    if (high - low < SHORT) {
      const all = [];
      for await (const message of this.forward(low, high)) all.unshift(message);
      yield* all;
      return;
    }
    const first = await this.next({ seq: low });
    if (!first || first.seq > high) return;
    const middle = (first.seq + high) / 2n;
    yield* this.halves(middle + 1n, high);
    yield* this.halves(first.seq + 1n, middle);
    yield first;
  }
}
