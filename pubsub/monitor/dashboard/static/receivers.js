// The connections that pull from a consumer or receive it. The consumer's info has digests of their
// subscriptions, and each server answers which of its connections have those.

import { api, client } from "./api.js";
import { isDenied } from "./client.js";
import { ALL, CONNZ, addressOf, askServers, between, connectionName, isLeaf, library, serverName } from "./connz.js";
import { h, setText } from "./dom.js";
import { duration, exact, several } from "./format.js";
import { headerBlock } from "./headers.js";
import { isAimedAt } from "./pointer.js";
import { link } from "./view.js";

// milliseconds between two updates, and after which a server counts as silent
const INTERVAL = 3000;
const PATIENCE = 2000;
// A server reads all its subscriptions for an answer, and is then left alone so many times longer,
// up to so many milliseconds.
const RESTING = 20;
const LONGEST = 30000;
// connections in the answer of one server, and sequences in a row
const LIMIT = 256;
const SEQUENCES = 8;

const sleep = (milliseconds) => new Promise((resolve) => setTimeout(resolve, milliseconds));

const REASONS = {
  imported: "The requests come from another account, through an import.",
  dropped: "The inbox of the request has no subscription any more. nats.go drops it after each Fetch or Next, and keeps it with Consume and Messages.",
  looking: "Asking the servers…",
  hidden: "This login may not list connections.",
  absent: "No server that has answered has the subscription in this account.",
};

// Leaf node connections have the subscriptions of the clients beyond them, in both directions. One
// stands for a client only if that is not found, and if it leads away from the page's cluster.
function nearest(owners) {
  const { server_id: id, cluster } = client().info;
  const clients = owners.filter(({ connection }) => !isLeaf(connection));
  return clients.length ? clients : owners.filter(({ server }) => server.id === id || (cluster && server.cluster === cluster));
}

// Joins the receivers of one connection, or with one reason, in a row.
function rowsOf({ list }, answers, isPush, otherwise) {
  const owners = new Map();
  for (const { server, data } of answers) {
    for (const connection of data?.connections ?? []) {
      for (const digest of connection.subscription_digests ?? []) owners.set(digest, [...owners.get(digest) ?? [], { server, connection, now: data.now }]);
    }
  }
  const rows = new Map();
  for (const receiver of list) {
    // A client that has connected again has the same subscription on its closed connection.
    const all = [...new Set(receiver.subscriptions.flatMap((digest) => owners.get(digest) ?? []))];
    const closed = all.filter(({ connection }) => connection.stop).sort((a, b) => between(a.connection.stop, b.connection.stop));
    const found = receiver.subscribed ? nearest(all.filter(({ connection }) => !connection.stop)) : nearest(closed).slice(0, 1);
    const reason = receiver.imported ? "imported" : receiver.subscribed || otherwise === "looking" ? otherwise : "dropped";
    const keyed = new Map(found.map((owner) => [`${owner.server.id} ${owner.connection.cid}`, owner]));
    if (!keyed.size && !(isPush && !receiver.subscribed)) keyed.set(reason, { reason });
    for (const [key, owner] of keyed) {
      const row = rows.get(key) ?? rows.set(key, { ...owner, key, held: 0, waiting: 0, seqs: [], delivered: "" }).get(key);
      row.held += receiver.num_ack_pending;
      row.waiting += receiver.num_waiting;
      row.seqs.push(...receiver.stream_seqs ?? []);
      if (receiver.last_delivery && !(between(receiver.last_delivery, row.delivered) > 0)) row.delivered = receiver.last_delivery;
    }
  }
  return [...rows.values()];
}

function work({ held, waiting, seqs, delivered }, now) {
  const first = seqs.toSorted((a, b) => (a < b ? -1 : 1)).slice(0, SEQUENCES).map((seq) => `#${seq}`).join(", ");
  return [
    held ? `${exact(held)} unacknowledged: ${first}${held > SEQUENCES ? ", …" : ""}` : "Nothing unacknowledged",
    waiting ? several(waiting, "waiting request") : "no waiting request", delivered && `last delivery ${duration(between(delivered, now))} ago`,
  ].filter(Boolean).join(" · ");
}

function activity({ connection, now }) {
  if (connection.stop) return `Closed ${duration(between(connection.stop, now))} ago: ${connection.reason}`;
  const last = `Last activity ${duration(between(connection.last_activity, now))} ago`;
  return isLeaf(connection) ? `The client is behind this leaf node connection, and no server there has named it. ${last}` : last;
}

export class ReceiverPanel {
  constructor(view, [stream, consumer]) {
    Object.assign(this, { view, names: [stream, consumer], answers: new Map(), items: new Map(), next: 0, isLooking: true });
    this.list = h("ul", { class: "messages" });
    this.note = h("p", { class: "empty" });
    this.element = h("section", { class: "panel receivers", hidden: true }, h("header", {}, h("h2", {}, "Who gets the messages")), this.list, this.note);
  }

  // Keeps the panel current until the view is closed, also beside a list that holds still.
  async run() {
    if (this.isRunning) return;
    this.isRunning = true;
    for (; !this.view.closed; await sleep(INTERVAL - PATIENCE)) {
      try {
        if (!document.hidden && performance.now() >= this.next) await this.update();
      } catch (error) {
        this.info = null;
        this.items.clear();
        this.list.replaceChildren();
        setText(this.note, error.message);
        this.element.hidden = this.note.hidden = false;
        // each attempt is a line in the server's log
        if (isDenied(error)) return;
      }
    }
  }

  async update() {
    const info = await api("CONSUMER.INFO", this.names, null, "", headerBlock(["Pubsub-Receivers: true"]));
    const digests = info.receivers?.list.flatMap((each) => each.subscriptions) ?? [];
    const start = this.start = performance.now();
    const receive = (answer) => {
      const rest = Math.min(Math.max(RESTING * (performance.now() - start), INTERVAL), LONGEST);
      this.next = Math.max(this.next, start + rest);
      this.answers.set(answer.server?.id, { ...answer, start, rest });
      // The rows stay as they are until the servers that have answered before have done so again.
      if (start === this.start && [...this.answers.values()].every((each) => each.start === start)) this.info = info;
      this.show();
    };
    if (digests.length && !this.isHidden) await this.ask(digests, receive);
    if (!digests.length || this.isHidden) this.info = info;
    this.show();
    await sleep(PATIENCE);
    for (const [id, each] of this.answers) if (each.start + 2 * each.rest < start) this.answers.delete(id);
    this.isLooking = !digests.length;
    this.info = info;
    this.show();
  }

  async ask(digests, receive) {
    try {
      setTimeout(await askServers({ subscription_digests: digests, state: ALL, auth: true, limit: LIMIT }, receive), LONGEST);
    } catch (error) {
      if (!isDenied(error)) throw error;
      this.isHidden = true;
    }
  }

  show() {
    const { info, answers } = this;
    if (this.view.closed || !info) return;
    this.element.hidden = false;
    const isPush = Boolean(info.config.deliver_subject);
    const otherwise = this.isHidden ? "hidden" : this.isLooking ? "looking" : "absent";
    const rows = info.receivers ? rowsOf(info.receivers, answers.values(), isPush, otherwise) : [];
    // Under the pointer, new rows go to the end, and the others hold still.
    const isHeld = isAimedAt(this.list);
    for (const [key, item] of this.items) {
      if (rows.some((row) => row.key === key)) continue;
      if (isHeld) setText(item.children[1], "This row no longer applies");
      else if (this.items.delete(key)) item.remove();
    }
    for (const [index, row] of rows.entries()) {
      if (!this.items.has(row.key)) this.items.set(row.key, this.list.appendChild(this.item(row)));
      const item = this.items.get(row.key);
      if (!isHeld && this.list.children[index] !== item) this.list.children[index].before(item);
      const [, first, second] = item.children;
      setText(first, isPush ? "" : work(row, info.ts));
      setText(second, row.reason ? REASONS[row.reason] : activity(row));
    }
    setText(this.note, this.remarks(info, rows).filter(Boolean).join(" "));
    this.note.hidden = !this.note.textContent;
  }

  item({ server, connection }) {
    const [stream, consumer] = this.names;
    const title = connection ? link(connectionName(connection), "connection", { server: server.name, id: server.id, cid: connection.cid, stream, consumer }) : "Cannot be named";
    const facts = connection ? [`on ${serverName(server)}`, connection.authorized_user && `user ${connection.authorized_user}`, addressOf(connection), isLeaf(connection) ? "leaf node" : library(connection)] : [];
    return h("li", {}, h("header", {}, h("b", {}, title), ...facts.filter(Boolean).map((each) => h("span", {}, each))), h("p", { class: "attempt" }), h("p", { class: "activity" }));
  }

  remarks({ receivers, config }, rows) {
    if (!receivers) return ["The server that leads this consumer does not record its receivers. It is an earlier release, or nats-server."];
    const answers = [...this.answers.values()];
    const isUnable = ({ data }) => data?.connections?.some((each) => !each.subscription_digests);
    const names = (some) => some.map(({ server }) => serverName(server)).sort().join(", ");
    const [unable, able] = [answers.filter(isUnable), answers.filter((each) => each.data && !isUnable(each))];
    const isAbsent = rows.some((row) => row.reason === "absent");
    const { list, total, num_unknown: unknown } = receivers;
    return [
      !rows.length && (config.deliver_subject ? "No connection subscribes to the deliver subject." : "No connection has pulled lately."),
      rows.length > 1 && config.deliver_subject && "The server does not record which of these has got a message.",
      unknown && `The receiver of ${several(unknown, "unacknowledged message")} is not known. A consumer remembers those of its oldest 1,024, until its server restarts or its leader changes.`,
      total > list.length && `${several(total - list.length, "further inbox subscription")} left out.`,
      this.isHidden && `To see names, the user has to be allowed to publish to ${CONNZ}.`,
      isAbsent && able.length && `Answers came from ${names(able)}.`,
      isAbsent && unable.length && `An earlier release or nats-server cannot look it up: ${names(unable)}.`,
      ...(this.isHidden ? [] : answers).map(({ server, data, error }) => (error ? `${server ? `${serverName(server)}: ` : ""}${error.description}.`
        : data.total > LIMIT && !isUnable({ data }) && `${serverName(server)} has ${exact(data.total - LIMIT)} more.`)),
    ];
  }
}
