// A message of a stream with its actions. A dead letter also has its reason, and can be sent again.

import { api, describeAck, store } from "./api.js";
import { checkSubject } from "./client.js";
import { confirmLoss, dialog } from "./dialog.js";
import { h } from "./dom.js";
import { bytes } from "./format.js";
import { header, headerBlock } from "./headers.js";
import { messageItem } from "./payload.js";

export const deadLetter = (message, name) => header(message, `Dead-Letter-${name}`);

function matches(filter, subject) {
  const [wanted, tokens] = [filter.split("."), subject.split(".")];
  const fits = wanted.at(-1) === ">" ? tokens.length >= wanted.length : tokens.length === wanted.length;
  return fits && wanted.every((token, index) => token === ">" || token === "*" || token === tokens[index]);
}

// Any publisher can write these headers. They must not make this user send a request to the API,
// or an instruction such as Nats-Rollup.
async function sendAgain(holder, message) {
  const [stream, subject] = [deadLetter(message, "Stream"), checkSubject(deadLetter(message, "Subject") ?? "")];
  const { config } = await api("STREAM.INFO", [stream]);
  if (config.no_ack || /^\$(JS|SYS)\./.test(subject) || !config.subjects?.some((filter) => matches(filter, subject))) {
    throw new Error(`The stream ${stream} does not acknowledge messages on ${subject}, so this one cannot be sent again`);
  }
  // with this id, the stream ignores a second click
  const headers = headerBlock([`Nats-Msg-Id: again.${holder}.${message.seq}.${message.time}`], message.headers, /^(Dead-Letter|Nats)-/i);
  const text = `This publishes the message to ${subject}, for all subscribers and all consumers of ${stream}. The dead letter stays in ${holder}.`;
  return dialog("Send again?", [h("p", {}, text)], { verb: "Send again", run: async () => describeAck(await store(subject, message.payload, headers)) });
}

const deleteMessage = (stream, { seq, subject, payload }) => confirmLoss(`Delete message ${seq}?`,
  `This removes the message ${seq} on ${subject} (${bytes(payload.length)}) from ${stream}.`, "Delete", async () => {
    await api("STREAM.MSG.DELETE", [stream], { seq });
    return `Deleted message ${seq}`;
  });

export function storedItem(view, stream, message) {
  const [reason, origin, consumer, deliveries] = ["Reason", "Stream", "Consumer", "Deliveries"].map((name) => deadLetter(message, name));
  const isDead = reason !== undefined;
  return messageItem(message, {
    remark: isDead ? `Dead letter of ${origin} › ${consumer} at delivery ${deliveries}: ${reason}` : null,
    actions: [
      isDead ? view.action("Send again", () => sendAgain(stream, message)) : null,
      view.action("Delete", () => deleteMessage(stream, message), "danger"),
    ],
  });
}
