// The stream of events from the server: figures of the whole server, and the table on display.

import { address } from "./operator.js";

const KEPT = 300;
const RETRY = 5000;
const SILENCE = 10000;

export class Stream {
  // handlers: samples(all), table(data), health(row), state("live" | "lost")
  constructor(handlers) {
    this.handlers = handlers;
    this.samples = [];
    this.source = null;
    this.retry = 0;
  }

  // Shows another table, or another part of it.
  show(table, parameters) {
    this.query = { table, ...parameters };
    this.open();
  }

  open() {
    clearTimeout(this.retry);
    this.source?.close();
    const latest = this.samples.at(-1)?.time ?? 0;
    const source = new EventSource(address("events", { ...this.query, since: latest }));
    this.source = source;
    source.addEventListener("samples", (event) => this.add(JSON.parse(event.data)));
    source.addEventListener("table", (event) => this.handlers.table(JSON.parse(event.data)));
    source.addEventListener("health", (event) => this.handlers.health(JSON.parse(event.data)));
    source.onopen = () => this.handlers.state("live");
    source.onerror = () => this.lose();
    this.expect();
  }

  lose() {
    this.handlers.state("lost");
    // The browser's own attempts would repeat samples that are here already.
    this.source.close();
    clearTimeout(this.retry);
    this.retry = setTimeout(() => this.open(), RETRY);
  }

  // A frozen server, or one behind a broken network, closes nothing.
  expect() {
    clearTimeout(this.retry);
    this.retry = setTimeout(() => this.lose(), SILENCE);
  }

  add(samples) {
    this.expect();
    const latest = this.samples.at(-1);
    // after a restart the counters begin again
    if (latest && samples.length && samples[0].in_msgs < latest.in_msgs) this.samples = [];
    this.samples = [...this.samples, ...samples].slice(-KEPT);
    this.handlers.samples(this.samples);
  }
}
