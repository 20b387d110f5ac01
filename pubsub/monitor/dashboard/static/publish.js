// The forms that send a message.

import { client, describeAck, store } from "./api.js";
import { checkSubject } from "./client.js";
import { area, dialog, field, input } from "./dialog.js";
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

export const publish = (subject) => dialog("Publish", fields(subject), {
  verb: "Publish",
  async run(values) {
    await client().publish(...read(values));
    return `Published to ${values.subject}`;
  },
});

export function publishToStream({ name, subjects = [], no_ack: silent }) {
  const subject = subjects[0]?.replace(/[*>].*/, "");
  if (silent) return publish(subject);
  return dialog(`Publish to ${name}`, fields(subject), { verb: "Publish", run: async (values) => describeAck(await store(...read(values))) });
}

export function sendRequest() {
  const answers = h("ol", { class: "messages" });
  return dialog("Request", [...fields(), answers], {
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
