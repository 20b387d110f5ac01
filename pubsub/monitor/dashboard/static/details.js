// The details of a stream or a consumer: state, lag over time, replicas and configuration.

import { ask } from "./actions.js";
import { api } from "./api.js";
import { h, setText } from "./dom.js";
import { count, exact, milliseconds } from "./format.js";
import { stringify } from "./json.js";
import { Plot } from "./plot.js";
import { Table } from "./table.js";
import { panel } from "./view.js";

const KEPT = 600;

const FACTS = [{ title: "Name", text: ([name]) => name }, { title: "Value", text: ([, value]) => String(value) }];
const REPLICAS = [
  { title: "Server", text: (row) => row.name, class: "name" },
  { title: "State", text: (row) => (row.leads ? "★ leader" : row.offline ? "offline" : row.current ? "current" : "catching up") },
  { title: "Lag", text: (row) => exact(row.lag ?? 0), numeric: true, tip: () => "Entries of the Raft log" },
  { title: "Last heard", text: (row) => (row.active ? `${milliseconds(Number(row.active) / 1e6)} ago` : "–"), numeric: true, minor: true },
];

const stepDown = (kind, names) => ask("Step down", `The leader of ${names[0]}`, async () => {
  const { leader } = (await api(`${kind}.INFO`, names)).cluster;
  return {
    text: `${leader} hands ${names[0]} and all its consumers to another replica. Clients wait meanwhile.`,
    basis: leader,
    send: () => api(`${kind}.LEADER.STEPDOWN`, names).then(() => `${leader} has stepped down`),
  };
}, { title: "Elect another leader?", danger: false });

export class Details {
  // kind: "STREAM" or "CONSUMER"; names: as in its requests; series: { label: color } of the plot
  constructor(view, kind, names, series) {
    this.samples = [];
    this.facts = new Table(FACTS);
    this.facts.element.classList.add("facts");
    this.replicas = new Table(REPLICAS, { empty: "Not replicated" });
    this.replicas.element.classList.add("peers");
    this.config = h("pre", { class: "config" });
    this.plot = new Plot("Lag over time",
      Object.entries(series).map(([label, color], index) => ({ label, color, most: 5, value: ({ values }) => values[index] })), count);
    this.stepDown = view.action("Step down", () => stepDown(kind, names));
    this.stepDown.hidden = true;
    const replicas = panel("Replicas", this.replicas.element);
    replicas.firstChild.append(h("span", { class: "buttons" }, this.stepDown));
    this.element = h("div", { class: "columns", hidden: true },
      h("div", { class: "stack" }, panel("State", this.facts.element), replicas),
      h("div", { class: "stack" }, this.plot.element, panel("Configuration", this.config)));
  }

  // facts: [[name, value]]
  update({ config, cluster: { leader, replicas = [] } = {} }, facts) {
    this.element.hidden = false;
    this.facts.update(facts.filter(Boolean));
    const followers = replicas.map((each) => ({ ...each, alarm: each.offline }));
    this.replicas.update(leader ? [{ name: leader, leads: true }, ...followers] : followers);
    this.stepDown.hidden = !leader || !replicas.length;
    setText(this.config, stringify(config, 2));
  }

  sample(...values) {
    this.samples = [...this.samples, { time: Date.now(), values }].slice(-KEPT);
    // a plot uses its first sample only for rates
    this.plot.update([this.samples[0], ...this.samples]);
  }

  close() {
    this.plot.close();
  }
}
