// A table of all servers, for a user of the system account. Each server answers with its share, and
// each answer is shown when it arrives: a silent server delays nothing.

import { decode, encode, randomToken } from "./bytes.js";
import { isDenied } from "./client.js";
import { ROWS } from "./paged.js";

// milliseconds between two requests, and for which an answer counts
const INTERVAL = 2000;
const FRESH = 7000;
// A server that needs long for its share is left alone so many times longer.
const RESTING = 10;

export class Shares {
  // changed: gets a Map of the answers by the names of their servers, and the text of an error
  constructor(client, query, changed) {
    Object.assign(this, { client, changed, answers: new Map(), error: "", pause: INTERVAL });
    this.payload = encode(JSON.stringify({ query: String(new URLSearchParams(query)) }));
    this.inbox = `${client.inbox}.shares.${randomToken()}`;
    this.subscribed = client.subscribe(`${this.inbox}.*`, (message) => this.receive(message));
    this.subscribed.then(() => this.request(), (error) => this.fail(error));
  }

  request() {
    if (this.closed) return;
    const now = Date.now();
    for (const [name, { time }] of this.answers) if (now - time > FRESH + this.pause) this.answers.delete(name);
    this.timer = setTimeout(() => this.request(), this.pause);
    if (document.hidden) return;
    this.client.publish("$SYS.REQ.SERVER.PING.DASHBOARD", this.payload, undefined, `${this.inbox}.${now}`).catch((error) => this.fail(error));
  }

  receive({ subject, payload }) {
    if (this.closed) return;
    const { server, data, error } = JSON.parse(decode(payload) || '{"error":{"description":"No server answers"}}');
    const time = Date.now();
    // the nearest server stands for the work; others may only be far away
    if (server?.id === this.client.info.server_id) this.pause = Math.min(Math.max(INTERVAL, RESTING * (time - subject.split(".").at(-1))), 20000);
    this.error = error?.description ?? "";
    if (data) this.answers.set(server.name, { ...data, time, before: { ...this.answers.get(server.name), before: null } });
    this.changed(this.answers, this.error);
  }

  fail(error) {
    // each attempt is a line in the server's log
    if (isDenied(error)) clearTimeout(this.timer);
    if (!this.closed) this.changed(this.answers, this.error = error.message);
  }

  close() {
    this.closed = true;
    clearTimeout(this.timer);
    this.subscribed.then((unsubscribe) => unsubscribe(), () => {});
  }
}

// What each server needs to know for a page: any of them may have all rows up to its end.
export const shareOf = (table, { offset, ...parameters }) => ({ ...parameters, table, rows: (Number(offset) || 0) + ROWS });

// One page of all rows. What is not in rows is that of `own`, the server of this page.
export function merged(answers, own, { offset }) {
  const shares = [...answers].sort(([a], [b]) => a.localeCompare(b));
  const rows = shares.flatMap(([server, share]) => share.rows.map((row) => ({ ...row, server, isOwn: server === own })));
  const first = Number(offset) || 0;
  return {
    ...answers.get(own) ?? shares[0]?.[1], offset: first,
    total: shares.reduce((sum, [, share]) => sum + share.total, 0),
    rows: rows.sort((a, b) => a.order - b.order).slice(first, first + ROWS),
  };
}
