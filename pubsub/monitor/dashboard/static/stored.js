// A message of a stream with its actions. A dead letter also has its reason, and can be sent again.

import { ask } from "./actions.js";
import { api } from "./api.js";
import { actOnLetters } from "./deadletters.js";
import { bytes } from "./format.js";
import { header } from "./headers.js";
import { messageItem } from "./payload.js";
import { Reader } from "./reader.js";

export const deadLetter = (message, name) => header(message, `Dead-Letter-${name}`);

const deleteMessage = (reader, message) => ask("Delete", `message ${message.seq}`, async () => {
  const [{ seq, subject, payload }, stream] = [message, reader.config.name];
  await reader.checkStored(message);
  return {
    text: `This removes the message ${seq} on ${subject} (${bytes(payload.length)}) from ${stream}.`,
    send: () => api("STREAM.MSG.DELETE", [stream], { seq }).then(() => `Deleted message ${seq}`),
  };
});

export function storedItem(view, stream, message) {
  const [reason, origin, consumer, deliveries] = ["Reason", "Stream", "Consumer", "Deliveries"].map((name) => deadLetter(message, name));
  const isDead = reason !== undefined;
  const reader = view.reader ?? new Reader({ name: stream });
  async function sendAgain() {
    await reader.checkStored(message);
    return actOnLetters(view, "Send again", { holder: stream, selection: { first: message.seq, last: message.seq }, sends: true });
  }
  return messageItem(message, {
    remark: isDead ? `Dead letter of ${origin} › ${consumer} at delivery ${deliveries}: ${reason}` : null,
    actions: [
      isDead ? view.action("Send again", sendAgain) : null,
      view.action("Delete", () => deleteMessage(reader, message), "danger"),
    ],
  });
}
