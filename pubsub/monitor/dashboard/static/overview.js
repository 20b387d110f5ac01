// The first page: health, figures, plots, and the busiest streams and connections.

import { columns, mark } from "./connections.js";
import { h, setText } from "./dom.js";
import { bytes, count, exact, milliseconds, perSecond } from "./format.js";
import { session } from "./login.js";
import { Plot } from "./plot.js";
import { ServerPanel, health, isSystemUser, servers, totals } from "./servers.js";
import { Shares, merged } from "./shares.js";
import { columns as streamColumns, mark as markStreams } from "./streams.js";
import { Table } from "./table.js";

const rate = (name) => (sample, previous, seconds) => Math.max(0, sample[name] - previous[name]) / seconds;
const value = (name) => (sample) => sample[name];

// the seconds of which the figures are averages
const RECENT = 5;
const BUSIEST = 5;

class Figure {
  constructor(title, read, { tip, href, hidden = false } = {}) {
    this.read = read;
    this.value = h("strong", {}, "–");
    this.note = h("small");
    this.element = h(href ? "a" : "div", { class: "panel figure", title: tip, href },
      h("span", {}, title), this.value, this.note);
    this.element.hidden = hidden;
  }

  update(sums, samples) {
    const [text, note, alarm] = this.read(sums, samples);
    this.element.hidden = text === "";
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

// The figures of this server, in the form of the totals.
const local = (samples) => ({ rate: (name) => recent(samples, name), value: (name) => samples.at(-1)[name] });

const traffic = (title, way) => new Figure(title, (sums) => [perSecond(sums.rate(`${way}_msgs`)), `msg/s · ${bytes(sums.rate(`${way}_bytes`))}/s`],
  { tip: "The traffic of clients, without that of routes, gateways and leaf nodes" });

const figures = () => [
  traffic("Received", "in"),
  traffic("Sent", "out"),
  // each server also counts the subscriptions of the others
  new Figure("Connections", (sums, all) => [exact(sums.value("connections")),
    sums.servers ? `${exact(all.at(-1).connections)} on this server` : `${count(sums.value("subscriptions"))} subscriptions`], { href: "#connections" }),
  new Figure("Loop latency", (sums, all) => {
    const lags = all.slice(-60).map((sample) => sample.lag);
    return [milliseconds(lags.at(-1)), sums.servers ? "this server only" : `longest ${milliseconds(Math.max(...lags))}`, lags.at(-1) > 50];
  }, { tip: "How long a client may have to wait because the server is busy: the longest time in the last second, and in the last minute" }),
  new Figure("Slow consumers", (sums, all) => {
    const lately = all.at(-1).slow_consumers - all[0].slow_consumers;
    const note = `${exact(lately)} ${sums.servers ? "lately on this server" : "in the last minutes"}`;
    return [exact(sums.value("slow_consumers")), lately ? note : "since the start", lately > 0];
  }, { tip: "Connections that were closed because they read too slowly", href: "#closed?search=slow+consumer" }),
  new Figure("API wait", (sums, all) => {
    const begun = recent(all, "api_begun");
    const refused = all.at(-1).api_refused - (all.at(-61) ?? all[0]).api_refused;
    const note = `${count(all.at(-1).api_waiting)} waiting · ${count(Math.max(0, refused))} refused${sums.servers ? " on this server" : ""}`;
    return [milliseconds(begun && 1000 * recent(all, "api_waited") / begun), note, refused > 0];
  }, { tip: "The mean time that JetStream API requests wait for admission, the number that wait now, and the refusals in the last minute" }),
  new Figure("Paused publishers", (sums, all) => {
    const paused = recent(all, "publisher_pause_seconds");
    return [paused.toFixed(paused ? 1 : 0), `${count(all.at(-1).publisher_pauses)} pauses ${sums.servers ? "on this server" : "since the start"}`, paused >= 0.5];
  }, { tip: "The mean number of clients that are paused for the full queue of a reader, a link or a stream" }),
  new Figure("CPU", (sums) => [`${sums.value("cpu").toFixed(0)} %`, `${bytes(sums.value("mem"))} of memory`]),
  // Most servers never fill a queue, so this one appears with the first refusal.
  new Figure("Queue refusals", (sums, all) => {
    const total = all.at(-1).queue_refusals;
    const lately = Math.max(0, total - (all.at(-61) ?? all[0]).queue_refusals);
    return [total ? count(total) : "", `${count(lately)} ${sums.servers ? "lately on this server" : "in the last minute"}`, lately > 0];
  }, { tip: "The publishes, pulls, direct gets and other requests that this server's full queues have refused since its start", hidden: true }),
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
    // whose figures each part has
    this.scopes = Object.fromEntries(["figures", "plots", "streams", "connections"].map((name) => [name, h("span", { class: "note scope" })]));
    this.shares = {};
    for (const table of isSystemUser() ? ["streams", "connections"] : []) {
      this.shares[table] = new Shares(session.client, { table, rows: BUSIEST }, () => this.showTables());
    }
    this.figures = figures();
    this.plots = plots();
    this.busiest = new Table(columns, { empty: "No client is connected" });
    this.streams = new Table(streamColumns);
    this.streamPanel = h("section", { class: "panel", hidden: true },
      h("header", {}, h("h2", {}, "Busiest streams"), this.scopes.streams, h("a", { class: "all", href: "#streams" }, "all")),
      this.streams.element);
    this.element = h("div", { class: "overview" }, this.servers.element,
      this.scopes.figures, h("div", { class: "figures" }, ...this.figures.map((each) => each.element)),
      this.streamPanel,
      this.scopes.plots, h("div", { class: "plots" }, ...this.plots.map((each) => each.element)),
      h("section", { class: "panel" },
        h("header", {}, h("h2", {}, "Busiest connections"), this.scopes.connections, h("a", { class: "all", href: "#connections" }, "all")),
        this.busiest.element));
  }

  health() {
    this.servers.update();
    this.showFigures();
    this.showTables();
  }

  samples(samples) {
    this.latest = samples;
    for (const plot of this.plots) plot.update(samples);
    this.showFigures();
  }

  table(data) {
    this.own = data;
    this.showTables();
  }

  // included: the number of servers in a part, or none for this one alone
  showScope(part, included) {
    const known = Math.max(servers().length, included ?? 0);
    const text = !included ? "This server only" : included < known ? `${included} of ${known} servers` : `All ${known} servers`;
    setText(this.scopes[part], known > 1 || health.isLost || health.own?.has_links ? text : "");
  }

  showFigures() {
    if (!this.latest) return;
    const sums = totals() ?? local(this.latest);
    for (const figure of this.figures) figure.update(sums, this.latest);
    this.showScope("figures", sums.servers);
    this.showScope("plots");
  }

  rows(table) {
    const answers = new Map(this.shares[table]?.answers);
    for (const row of servers()) if (row.isMissing) answers.delete(row.name);
    const isMerged = health.own && answers.size > 1;
    this.showScope(table, isMerged ? answers.size : 0);
    return isMerged ? merged(answers, health.own.name, {}).rows.slice(0, BUSIEST) : this.own[table];
  }

  showTables() {
    if (!this.own) return;
    const streams = this.rows("streams");
    this.busiest.update(mark(this.rows("connections")));
    this.streamPanel.hidden = !streams.length;
    this.streams.update(markStreams(streams));
    this.streams.element.classList.toggle("clustered", streams.some((row) => row.replicas));
  }

  close() {
    for (const each of Object.values(this.shares)) each.close();
    for (const plot of this.plots) plot.close();
  }
}
