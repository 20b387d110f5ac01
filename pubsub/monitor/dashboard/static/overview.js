// The first page: health, figures, plots, and the busiest streams and connections.

import { columns, mark } from "./connections.js";
import { h, setText } from "./dom.js";
import { bytes, count, exact, milliseconds, perSecond } from "./format.js";
import { Plot } from "./plot.js";
import { ServerPanel } from "./servers.js";
import { columns as streamColumns, mark as markStreams } from "./streams.js";
import { Table } from "./table.js";

const rate = (name) => (sample, previous, seconds) => Math.max(0, sample[name] - previous[name]) / seconds;
const value = (name) => (sample) => sample[name];

// the seconds of which the figures are averages
const RECENT = 5;

class Figure {
  constructor(title, read, { tip, href } = {}) {
    this.read = read;
    this.value = h("strong", {}, "–");
    this.note = h("small");
    this.element = h(href ? "a" : "div", { class: "panel figure", title: tip, href },
      h("span", {}, title), this.value, this.note);
  }

  update(samples) {
    const [text, note, alarm] = this.read(samples);
    setText(this.value, text);
    setText(this.note, note);
    this.element.classList.toggle("alarm", Boolean(alarm));
  }
}

function recent(samples, name) {
  const last = samples.at(-1);
  const first = samples.at(-1 - RECENT) ?? samples[0];
  const seconds = (last.time - first.time) / 1000;
  return seconds ? Math.max(0, last[name] - first[name]) / seconds : 0;
}

const figures = () => [
  new Figure("Received", (all) => [perSecond(recent(all, "in_msgs")), `msg/s · ${bytes(recent(all, "in_bytes"))}/s`]),
  new Figure("Sent", (all) => [perSecond(recent(all, "out_msgs")), `msg/s · ${bytes(recent(all, "out_bytes"))}/s`]),
  new Figure("Connections", (all) => [exact(all.at(-1).connections), `${count(all.at(-1).subscriptions)} subscriptions`],
    { href: "#connections" }),
  new Figure("Loop latency", (all) => {
    const lags = all.slice(-60).map((sample) => sample.lag);
    return [milliseconds(lags.at(-1)), `longest ${milliseconds(Math.max(...lags))}`, lags.at(-1) > 50];
  }, { tip: "How long a client may have to wait because the server is busy: the longest time in the last second, and in the last minute" }),
  new Figure("Slow consumers", (all) => {
    const { slow_consumers: total } = all.at(-1);
    const lately = total - all[0].slow_consumers;
    return [exact(total), lately ? `${exact(lately)} in the last minutes` : "since the start", lately > 0];
  }, { tip: "Connections that were closed because they read too slowly", href: "#connections?sort=pending" }),
  new Figure("CPU", (all) => [`${all.at(-1).cpu.toFixed(0)} %`, `${bytes(all.at(-1).mem)} of memory`]),
];

const plots = () => [
  new Plot("Messages", [
    { label: "in", color: "in", value: rate("in_msgs") },
    { label: "out", color: "out", value: rate("out_msgs") },
  ], (messages) => `${perSecond(messages)}/s`),
  new Plot("Traffic", [
    { label: "in", color: "in", value: rate("in_bytes") },
    { label: "out", color: "out", value: rate("out_bytes") },
  ], (size) => `${bytes(size)}/s`),
  new Plot("Loop latency", [{ label: "longest", color: "lag", value: value("lag"), most: 5 }], milliseconds),
  new Plot("CPU", [{ label: "of one core", color: "cpu", value: value("cpu"), most: 10 }],
    (percent) => `${percent.toFixed(0)} %`),
];

export class Overview {
  static table = "overview";

  constructor() {
    this.servers = new ServerPanel();
    this.figures = figures();
    this.plots = plots();
    this.busiest = new Table(columns, { empty: "No client is connected" });
    this.streams = new Table(streamColumns);
    this.streamPanel = h("section", { class: "panel", hidden: true },
      h("header", {}, h("h2", {}, "Busiest streams"), h("a", { class: "all", href: "#streams" }, "all")),
      this.streams.element);
    this.element = h("div", { class: "overview" }, this.servers.element,
      h("div", { class: "figures" }, ...this.figures.map((each) => each.element)),
      this.streamPanel,
      h("div", { class: "plots" }, ...this.plots.map((each) => each.element)),
      h("section", { class: "panel" },
        h("header", {}, h("h2", {}, "Busiest connections"), h("a", { class: "all", href: "#connections" }, "all")),
        this.busiest.element));
  }

  health() {
    this.servers.update();
  }

  samples(samples) {
    for (const each of [...this.figures, ...this.plots]) each.update(samples);
  }

  table(data) {
    this.busiest.update(mark(data.connections));
    this.streamPanel.hidden = !data.streams.length;
    this.streams.update(markStreams(data.streams));
    this.streams.element.classList.toggle("clustered", data.streams.some((row) => row.replicas));
  }

  close() {
    for (const plot of this.plots) plot.close();
  }
}
