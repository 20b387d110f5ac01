// The forms that send a message.

import { form } from "./actions.js";
import { api, client, describeAck, store } from "./api.js";
import { checkSubject } from "./client.js";
import { area, field, input } from "./dialog.js";
import { h } from "./dom.js";
import { milliseconds } from "./format.js";
import { headerBlock } from "./headers.js";
import { messageItem, payloadFields, readPayload } from "./payload.js";

const fields = (subject = "") => [
  field("Subject", input("subject", { required: true, value: subject })),
  field("Headers, a line for each: Name: value", area("headers", 2)), ...payloadFields("Payload"),
];

const read = (values) => [
  checkSubject(values.subject.trim()), readPayload(values),
  headerBlock(values.headers.split("\n").filter((line) => line.trim())),
];

const send = (message) => client().publish(...message).then(() => `Published to ${message[0]}`);

export const publish = () => form("Publish", fields(), { verb: "Publish", run: (values) => send(read(values)) });

function matches(subject, pattern) {
  const [tokens, wanted] = [subject.split("."), pattern.split(".")];
  const fits = wanted.at(-1) === ">" ? tokens.length >= wanted.length : tokens.length === wanted.length;
  return fits && wanted.every((token, index) => [tokens[index], "*", ">"].includes(token));
}

export function publishToStream({ name, subjects = [] }) {
  const subject = subjects[0]?.replace(/[*>].*/, "");
  return form(`Publish to ${name}`, fields(subject), {
    verb: "Publish",
    async run(values) {
      const message = read(values);
      const { config } = await api("STREAM.INFO", [name]);
      if (!config.subjects?.some((pattern) => matches(message[0], pattern))) throw new Error(`${name} does not store ${message[0]}`);
      return config.no_ack ? send(message) : describeAck(await store(...message));
    },
  });
}

export function sendRequest() {
  const answers = h("ol", { class: "messages" });
  return form("Request", [...fields(), answers], {
    verb: "Send",
    async run(values) {
      answers.replaceChildren();
      const start = performance.now();
      const answer = await client().request(...read(values));
      answers.append(messageItem(answer, { title: `Answer after ${milliseconds(performance.now() - start)}` }));
      return false;
    },
  });
}
