// The stream of events from the server: figures of the whole server, and the table on display.
//
// It uses a WebSocket, since all tabs share six connections of HTTP/1.1. A browser hides why a
// WebSocket has failed, so an ordinary request follows. It gets the reason, or else the same events:
// then a proxy does not pass WebSockets on.

import { HEADERS, address, refusal, socketAddress } from "./operator.js";

const KEPT = 300;
// milliseconds before the first retry, which double up to the second number
const RETRY = [500, 5000];
const SILENCE = 10000;

export class Stream {
  // handlers: samples(all), table(data), health(row), lost(the server's reason, or "")
  constructor(handlers) {
    Object.assign(this, { handlers, samples: [], pause: 0, isPlain: false, attempt: new AbortController() });
    document.addEventListener("visibilitychange", () => this.isPlain && this.open());
    // A page that the browser keeps for Back would stay connected, and count as a viewer.
    addEventListener("pagehide", () => this.close());
    addEventListener("pageshow", ({ persisted }) => persisted && this.open());
  }

  // Shows another table, or another part of it.
  show(table, parameters) {
    this.query = { table, ...parameters };
    this.open();
  }

  close() {
    clearTimeout(this.timer);
    this.attempt.abort();
  }

  async open() {
    this.close();
    // a hidden tab leaves the connections to the others
    if (this.isPlain && document.hidden) return;
    const { signal } = this.attempt = new AbortController();
    const parameters = { ...this.query, since: this.samples.at(-1)?.time ?? 0 };
    this.input = "";
    this.expect();
    let reason = "";
    try {
      // After failed WebSockets, Firefox delays the next ones by up to a minute, also that of a login.
      const isRetry = this.pause > 0;
      if (this.isPlain || isRetry || !await this.readSocket(socketAddress("events", parameters), signal)) {
        const answer = await fetch(address("events", parameters), { signal, headers: HEADERS, cache: "no-store" });
        if (!answer.ok) reason = await refusal(answer);
        else if (isRetry) {
          this.pause = 0;
          this.open();
        } else await this.readBody(answer.body.getReader());
      }
    } catch {
      // the server cannot be reached
    }
    if (!signal.aborted) this.lose(reason);
  }

  async readBody(reader) {
    this.isPlain = true;
    if (document.hidden) this.close();
    for (let part; !(part = await reader.read()).done;) this.receive(part.value);
  }

  // Resolves at the end of the socket, to whether it was open.
  readSocket(url, signal) {
    signal.throwIfAborted();
    const socket = Object.assign(new WebSocket(url), { binaryType: "arraybuffer" });
    let wasOpen = false;
    // closing it earlier counts as a failure
    signal.onabort = () => wasOpen && socket.close();
    socket.onopen = () => {
      wasOpen = true;
      if (signal.aborted) socket.close();
    };
    socket.onmessage = ({ data }) => signal.aborted || this.receive(data);
    return new Promise((resolve) => { socket.onclose = () => resolve(wasOpen); });
  }

  // The format is that of server-sent events, in ASCII.
  receive(data) {
    const events = (this.input + new TextDecoder().decode(data)).split("\n\n");
    this.input = events.pop();
    this.expect();
    for (const event of events) {
      const [name, json] = event.split("\n").map((line) => line.slice(line.indexOf(" ") + 1));
      // an error in a handler is no lost connection
      queueMicrotask(() => (name === "samples" ? this.add(JSON.parse(json)) : this.handlers[name](JSON.parse(json))));
    }
  }

  lose(reason) {
    this.close();
    this.isPlain = false;
    this.pause = Math.min(2 * this.pause || RETRY[0], RETRY[1]);
    this.timer = setTimeout(() => this.open(), this.pause);
    this.handlers.lost(reason);
  }

  // A frozen server, or one behind a broken network, closes nothing.
  expect() {
    clearTimeout(this.timer);
    this.timer = setTimeout(() => this.lose(""), SILENCE);
  }

  add(samples) {
    const latest = this.samples.at(-1);
    // after a restart the counters begin again
    if (latest && samples.length && samples[0].in_msgs < latest.in_msgs) this.samples = [];
    this.samples = [...this.samples, ...samples].slice(-KEPT);
    this.handlers.samples(this.samples);
  }
}
