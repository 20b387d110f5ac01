// One consumer: its details, the messages that it is not done with, and its dead letters.

import { ask } from "./actions.js";
import { api, place } from "./api.js";
import { BacklogPanels } from "./backlog.js";
import { ReasonPanel } from "./deadletters.js";
import { Details } from "./details.js";
import { field, input, notify } from "./dialog.js";
import { h, setText } from "./dom.js";
import { DEAD_LETTERS, DURATION, editConsumer, filtersOf, hasInterestRetention } from "./editor.js";
import { duration, exact, moment, several } from "./format.js";
import { headerBlock } from "./headers.js";
import { MessagePages, bounds } from "./pages.js";
import { Reader } from "./reader.js";
import { ReceiverPanel } from "./receivers.js";
import { deadLetter, storedItem } from "./stored.js";
import { linkToList } from "./streamlists.js";
import { deadLetterCounts } from "./streams.js";
import { View, link, tabs } from "./view.js";

const TABS = { details: "Details", delivered: "In flight", pending: "Pending", dead: "Dead letters" };

const pause = ([stream, name]) => ask("Pause", name, async () => {
  const { created } = await api("CONSUMER.INFO", [stream, name]);
  return {
    text: [field(`For how long, ${DURATION.hint}`, input("duration", { value: "1h", required: true }))],
    basis: created,
    async send({ duration }) {
      // by the server's clock
      const { ts } = await api("CONSUMER.INFO", [stream, name]);
      const until = new Date(Date.parse(ts) + Number(DURATION.read(duration.trim())) / 1e6);
      const { paused } = await api("CONSUMER.PAUSE", [stream, name], { pause_until: until.toISOString() });
      return paused ? `Paused until ${moment(until)}` : `${name} is not paused: that time has passed`;
    },
  };
}, { danger: false });

async function resume(names) {
  await api("CONSUMER.PAUSE", names);
  notify(`Resumed ${names[1]}`);
  return true;
}

const deleteConsumer = ([stream, name]) => ask("Delete", name, async () => {
  const [info, isInterest] = [await api("CONSUMER.INFO", [stream, name]), await hasInterestRetention(stream)];
  return {
    text: `This removes the consumer ${name} and its position, with ${exact(info.num_pending)} pending and ${exact(info.num_ack_pending)} unacknowledged messages. ${
      isInterest ? `With interest retention, ${stream} removes those that no other consumer waits for.` : `They stay in ${stream}.`}`,
    basis: [info.created, isInterest],
    async send() {
      await api("CONSUMER.DELETE", [stream, name]);
      location.hash = place("stream", { stream, tab: "consumers" });
      return `Deleted ${name}`;
    },
  };
});

const position = ({ stream_seq: seq, consumer_seq: delivery }) => `sequence ${seq}, delivery ${delivery}`;

const facts = (info) => [
  info.paused && ["Paused until", moment(info.config.pause_until)],
  ["Last delivered", position(info.delivered)], ["Acknowledgement floor", position(info.ack_floor)],
  ["Pending", exact(info.num_pending)], ["Unacknowledged", exact(info.num_ack_pending)], ["Redelivered", exact(info.num_redelivered)],
  info.config.deliver_subject ? ["Has a subscriber", info.push_bound ? "yes" : "no"] : ["Waiting requests", exact(info.num_waiting)],
  info.num_waiting_retry !== undefined && ["Waiting for a retry", exact(info.num_waiting_retry)],
  info.dead_letters && ["Dead letters sent", deadLetterCounts(info.dead_letters)], info.dead_letters?.error && ["Warning", info.dead_letters.error],
  info.waiting_keys && ["Waiting keys", exact(info.waiting_keys.num_keys)], ["Created", moment(info.created)],
];

// now: by the server's clock
function attempt(delivery, config, now) {
  if (!delivery) return "Not in flight";
  const number = `Attempt ${delivery.num_delivered}${config.max_deliver > 0 ? ` of ${config.max_deliver}` : ""}`;
  const left = (Date.parse(delivery.due) - Date.parse(now)) / 1000;
  const due = left > 0 ? `at ${moment(delivery.due)}, in ${duration(left)}` : `since ${moment(delivery.due)}`;
  return delivery.waiting_retry ? `${number} has failed · retry due ${due}` : `${number} · ${left > 0 ? "times out" : "overdue"} ${due}`;
}

export class ConsumerView extends View {
  constructor(_, parameters) {
    const { stream, consumer, tab = "details" } = parameters;
    super(parameters, [linkToList(), link(stream, "stream", { stream, tab: "consumers" }), h("b", {}, consumer)]);
    const names = [stream, consumer];
    this.heading.after(tabs(Object.entries(TABS).map(([key, title]) => [title, place("consumer", { stream, consumer, tab: key }), key === tab])));
    this.resume = this.action("Resume", () => resume(names));
    this.resume.hidden = true;
    this.buttons.append(this.resume, this.action("Pause", () => pause(names)), this.action("Edit", () => editConsumer(...names)),
      this.action("Delete consumer", () => deleteConsumer(names), "danger"));
    this.live = true;
    this.note = h("p", { class: "note" });
    const item = (message) => storedItem(this, this.reader.config.name, message);
    // consumers can share a subject for dead letters
    const keep = (message) => deadLetter(message, "Stream") === stream && deadLetter(message, "Consumer") === consumer;
    if (tab === "details") this.details = new Details(this, "CONSUMER", names, { pending: "lag", unacknowledged: "in", redelivered: "cpu" });
    else this.pages = new MessagePages(this, tab === "dead" ? { item, keep, empty: "No dead letters" } : { item, oldest: true, empty: "No messages" });
    this.details?.element.firstChild.firstChild.after((this.backlog = new BacklogPanels()).element);
    if (tab === "dead") this.reasons = new ReasonPanel(this);
    if (tab === "details" || tab === "delivered") this.receivers = new ReceiverPanel(this, names);
    this.element.append(this.receivers?.element ?? "", this.note, this.reasons?.element ?? "", (this.details ?? this.pages).element);
  }

  async load() {
    const { stream, consumer, tab } = this.parameters;
    const info = await api("CONSUMER.INFO", [stream, consumer]);
    this.resume.hidden = !info.paused;
    this.receivers?.run();
    const [floor, delivered] = [info.ack_floor, info.delivered].map((each) => BigInt(each.stream_seq));
    if (this.details) {
      this.details.update(info, facts(info));
      this.backlog.update(info);
      this.details.sample(info.num_pending, info.num_ack_pending, info.num_redelivered);
    } else if (tab === "dead") await this.deadLetters(info.config.metadata?.[DEAD_LETTERS]);
    else if (tab === "pending") {
      // with these orders, messages before the last delivery can wait, too
      const after = info.num_pending && (info.sorting || info.waiting_keys?.num_pending) ? floor : delivered;
      const mixed = after < delivered ? ` Up to sequence ${delivered}, the list also has delivered ones.` : "";
      setText(this.note, `${several(info.num_pending, "message")} to deliver after sequence ${after}.${mixed}`);
      await this.list(stream, filtersOf(info.config), after + 1n);
    } else {
      setText(this.note, `The messages between the floor and the last delivery. Of these, ${exact(info.num_ack_pending)} are unacknowledged, and ${exact(info.num_redelivered)} were redelivered.`);
      await this.list(stream, filtersOf(info.config), floor + 1n, info.num_ack_pending ? delivered : floor);
      await this.showAttempts([stream, consumer]);
    }
  }

  async showAttempts(names) {
    const { rows } = this.pages;
    if (!rows.length) return;
    const { deliveries, config, ts } = await api("CONSUMER.INFO", names, null, "", headerBlock([`Pubsub-Deliveries: ${rows.map((row) => row.seq)}`]));
    // An earlier release, or nats-server, ignores the header.
    for (const row of deliveries ? rows : []) {
      row.attempt ??= row.element.firstChild.insertAdjacentElement("afterend", h("p", { class: "attempt" }));
      setText(row.attempt, attempt(deliveries.find((each) => BigInt(each.stream_seq) === row.seq), config, ts));
    }
  }

  async deadLetters(subject) {
    const holder = subject && (await api("STREAM.NAMES", [], { subject })).streams?.[0];
    this.pages.element.hidden = !holder;
    setText(this.note, holder ? `Dead letters go to ${subject}, in the stream ${holder}.`
      : subject ? `No stream stores ${subject}, so dead letters are not kept.` : "This consumer has no subject for dead letters. Edit sets one.");
    if (!holder) return;
    await this.list(holder, [subject]);
    const { stream, consumer, from, to } = this.parameters;
    if (!from && !to && !this.closed) this.reasons.load({ holder, filter: subject, selection: { stream, consumer } });
  }

  async list(stream, filters, low, high) {
    const { config, state } = await api("STREAM.INFO", [stream]);
    const [first, last, removed] = bounds(state);
    this.reader = this.reader?.config.name === stream ? this.reader.of(filters) : new Reader(config, filters);
    await this.pages.load(this.reader, low ?? first, high ?? last, removed);
  }
}
