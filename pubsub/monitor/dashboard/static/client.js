// The client protocol of NATS on a WebSocket.
//
// -ERR does not say which command has failed. So a PING follows each command, and an error before
// its PONG belongs to that command. The client never connects again, and so keeps no secret.

import { concat, decode, encode, randomToken } from "./bytes.js";
import { status } from "./headers.js";

// milliseconds for an answer; the election of a leader fits into them
const PATIENCE = 20000;
// bytes of a frame; logins.py has the server's limit
export const FRAME = 65536;
const NOTHING = new Uint8Array();

// White space would end the subject, and begin another argument or command.
export function checkSubject(subject, { wildcards = false } = {}) {
  const tokens = subject.split(".");
  if (/[\0- ]/.test(subject) || tokens.includes("") || tokens.slice(0, -1).includes(">")) throw new Error(`"${subject}" is not a valid subject`);
  if (!wildcards && (tokens.includes("*") || tokens.includes(">"))) throw new Error(`"${subject}" must not have wildcards`);
  return subject;
}

export const isDenied = (error) => /^(Permissions Violation|permission denied)/.test(error.message);

const unanswered = (text) => Object.assign(new Error(text), { isUnanswered: true });

// A frozen server, or one behind a broken network, closes nothing.
function inTime(subject, begin) {
  let timer = 0;
  return new Promise((resolve, reject) => {
    const text = subject ? `No answer on ${subject} in ${PATIENCE / 1000} s. The request may still take effect.` : `The server has not answered in ${PATIENCE / 1000} s`;
    timer = setTimeout(() => reject(unanswered(text)), PATIENCE);
    begin({ resolve, reject, subject });
  }).finally(() => clearTimeout(timer));
}

export class Client {
  // closed: called with the reason
  constructor(url, inboxPrefix, closed) {
    this.inbox = `${checkSubject(inboxPrefix)}.${randomToken()}`;
    this.closed = closed;
    this.info = null;
    this.input = NOTHING;
    this.number = 0;
    this.error = "";
    this.reason = "";
    // the commands without a PONG, oldest first
    this.commands = [];
    this.requests = new Map();
    this.subscriptions = new Map();
    this.greeted = inTime("", (greeting) => { this.greeting = greeting; });
    this.socket = new WebSocket(url);
    this.socket.binaryType = "arraybuffer";
    this.socket.onmessage = ({ data }) => this.receive(new Uint8Array(data));
    this.socket.onclose = () => this.close(this.error || "The connection to the server was lost");
  }

  // credentials: returns the fields of CONNECT for a nonce
  async connect(credentials) {
    await this.greeted;
    const { headers, nonce } = this.info;
    const fields = { name: "dashboard", lang: "javascript", protocol: 1, verbose: false, pedantic: false, headers, no_responders: headers };
    await this.command("", encode(`CONNECT ${JSON.stringify({ ...fields, ...await credentials(nonce ?? "") })}\r\n`));
    // INFO with the account follows the first PONG
    await this.command("");
  }

  close(reason) {
    if (this.reason) return;
    this.reason = reason;
    this.socket.close();
    for (const { reject, subject } of [this.greeting, ...this.commands, ...this.requests.values()]) {
      reject(new Error(subject ? `${reason}. The request on ${subject} may have taken effect.` : reason));
    }
    this.closed(reason);
  }

  // subject: that of a message, "" for other commands
  command(subject, ...parts) {
    return inTime(subject, (waiting) => {
      if (this.reason) throw new Error(this.reason);
      this.commands.push(waiting);
      const data = concat([...parts, encode("PING\r\n")]);
      for (let at = 0; at < data.length; at += FRAME) this.socket.send(data.subarray(at, at + FRAME));
    });
  }

  async publish(subject, payload = NOTHING, headers = NOTHING, reply = "") {
    const size = headers.length + payload.length;
    const most = this.info.max_payload;
    // the server would close the connection
    if (most >= 0 && size > most) throw new Error(`Maximum Payload Violation: ${size} bytes are more than ${most}`);
    const line = [headers.length ? "HPUB" : "PUB", checkSubject(subject, { wildcards: true }), reply, headers.length, `${size}\r\n`];
    await this.command(subject, encode(line.filter(Boolean).join(" ")), headers, payload, encode("\r\n"));
  }

  // Returns a function that unsubscribes. most: the server ends the subscription after so many messages.
  async subscribe(subject, receive, most = 0) {
    const sid = String(this.number += 1);
    const line = `SUB ${checkSubject(subject, { wildcards: true })} ${sid}\r\n`;
    this.subscriptions.set(sid, receive);
    try {
      await this.command("", encode(most ? `${line}UNSUB ${sid} ${most}\r\n` : line));
    } catch (error) {
      this.subscriptions.delete(sid);
      throw error;
    }
    return () => {
      if (this.subscriptions.delete(sid) && !this.reason) this.socket.send(encode(`UNSUB ${sid}\r\n`));
    };
  }

  async request(subject, payload, headers) {
    // first, so that a user who may not receive the answer changes nothing
    await (this.listening ??= this.subscribe(`${this.inbox}.*`, (message) => this.requests.get(message.subject)?.resolve(message))
      .catch((error) => {
        this.listening = null;
        throw error;
      }));
    const reply = `${this.inbox}.${this.number += 1}`;
    try {
      const answer = await inTime(subject, (waiting) => {
        this.requests.set(reply, waiting);
        this.publish(subject, payload, headers, reply).catch(waiting.reject);
      });
      if (status(answer).startsWith("503")) throw unanswered(`No responders on ${subject}`);
      return answer;
    } finally {
      this.requests.delete(reply);
    }
  }

  receive(data) {
    this.input = this.input.length ? concat([this.input, data]) : data;
    for (let end; (end = this.input.indexOf(10) + 1);) {
      const [verb, ...words] = decode(this.input.subarray(0, end - 2)).split(" ");
      if (verb === "MSG" || verb === "HMSG") {
        const last = end + Number(words.pop());
        if (this.input.length < last + 2) return;
        const middle = end + (verb === "HMSG" ? Number(words.pop()) : 0);
        const [subject, sid, reply] = words;
        const message = { subject, reply, headers: this.input.slice(end, middle), payload: this.input.slice(middle, last) };
        this.input = this.input.subarray(last + 2);
        this.subscriptions.get(sid)?.(message);
      } else {
        this.input = this.input.subarray(end);
        this.control(verb, words.join(" "));
      }
    }
  }

  control(verb, argument) {
    if (verb === "INFO") {
      this.info = { ...this.info, ...JSON.parse(argument) };
      this.greeting.resolve();
    } else if (verb === "PING") this.socket.send(encode("PONG\r\n"));
    else if (verb === "-ERR") {
      this.error = argument.slice(1, -1);
      // A reload has removed a subscription, perhaps the one for answers.
      if (/\(sid "\d+"\)$/.test(this.error)) this.close(this.error);
    } else if (verb === "PONG") {
      const { resolve, reject } = this.commands.shift();
      if (this.error) reject(new Error(this.error));
      else resolve();
      this.error = "";
    }
  }
}
