// One connection with its subscriptions, on any server.

import { client } from "./api.js";
import { decode, encode } from "./bytes.js";
import { ALL, CONNZ, addressOf, between, connectionName, isLeaf, library, serverName } from "./connz.js";
import { h, setText } from "./dom.js";
import { bytes, duration, exact, moment, several } from "./format.js";
import { Table } from "./table.js";
import { View, link, panel } from "./view.js";

// The server sends all subscriptions in one message, and the page shows the first ones.
const REQUESTED = 10000;
const SHOWN = 200;

const FACTS = [{ title: "Name", text: ([name]) => name }, { title: "Value", text: ([, value]) => String(value) }];
const SUBSCRIPTIONS = [
  { title: "Subject", text: (row) => row.subject, class: "wrapped" },
  { title: "Queue group", text: (row) => row.qgroup ?? "–", class: "wrapped" },
  { title: "Messages", text: (row) => exact(row.msgs), numeric: true },
];

function facts(it, server, now) {
  const ago = (time) => `${moment(time)}, ${duration(between(time, now))} ago`;
  return [
    ["State", it.stop ? `Closed at ${ago(it.stop)}: ${it.reason}` : "Open"], ["Server", server], ["Id", it.cid],
    isLeaf(it) && ["Kind", "Leaf node"], ["Address", addressOf(it)], it.authorized_user && ["User", it.authorized_user],
    library(it) && ["Library", library(it)], it.tls_version && ["TLS", it.tls_version],
    ["Connected", ago(it.start)], ["Last activity", ago(it.last_activity)], it.rtt && ["Round-trip time", it.rtt],
    ["Has sent", `${several(it.in_msgs, "message")}, ${bytes(it.in_bytes)}`],
    ["Has received", `${several(it.out_msgs, "message")}, ${bytes(it.out_bytes)}`], ["Unread output", bytes(it.pending_bytes)],
  ].filter(Boolean);
}

export class ConnectionView extends View {
  // parameters: the name and the id of the server, and the cid; maybe the consumer that has led here
  constructor(_, parameters) {
    const { stream, consumer, cid } = parameters;
    const name = h("b", {}, connectionName({ cid }));
    super(parameters, [stream && consumer ? link(consumer, "consumer", { stream, consumer }) : h("a", { href: "#connections" }, "Connections"), name]);
    this.name = name;
    this.live = true;
    this.facts = new Table(FACTS);
    this.facts.element.classList.add("facts");
    this.subscriptions = new Table(SUBSCRIPTIONS, { empty: "No subscriptions are listed" });
    this.note = h("span", { class: "note all" });
    const subscriptions = panel("Subscriptions", this.subscriptions.element);
    subscriptions.firstChild.append(this.note);
    this.columns = h("div", { class: "columns", hidden: true }, h("div", { class: "stack" }, panel("Connection", this.facts.element)), h("div", { class: "stack" }, subscriptions));
    this.element.append(this.columns);
  }

  async read(withSubscriptions) {
    const { server: name, id, cid } = this.parameters;
    if (!name || !/^[1-9]\d{0,14}$/.test(cid)) throw new Error("This address names no connection");
    const options = { server_name: name, exact_match: true, cid: Number(cid), state: ALL, auth: true, subscriptions_detail: withSubscriptions };
    const answer = await client().request(CONNZ, encode(JSON.stringify(options))).catch((error) => {
      throw error.isUnanswered ? new Error(`The server ${name} does not answer`) : error;
    });
    const { server, data, error } = JSON.parse(decode(answer.payload));
    if (error) throw new Error(error.description);
    // A restarted server gives the same cids to other connections.
    if (id && server.id !== id) throw new Error(`The server ${name} has restarted, which has closed this connection`);
    if (!data.connections?.length) throw new Error(`The server ${name} knows no connection #${cid} in this account`);
    return [data.connections[0], data.now];
  }

  async load() {
    let [found, now] = await this.read(false);
    if (found.subscriptions <= REQUESTED) [found, now] = await this.read(true);
    const listed = (found.subscriptions_list_detail ?? []).slice(0, SHOWN);
    setText(this.name, connectionName(found));
    setText(this.note, found.subscriptions > listed.length ? `${exact(listed.length)} of ${exact(found.subscriptions)}` : "");
    this.facts.update(facts(found, serverName({ name: this.parameters.server, id: this.parameters.id }), now));
    this.subscriptions.update(listed);
    this.columns.hidden = false;
  }
}
