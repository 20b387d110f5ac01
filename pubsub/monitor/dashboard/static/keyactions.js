// Puts, edits, deletes and purges a key. The server refuses a change if the key is no longer as the
// user has seen it.

import { ask, form } from "./actions.js";
import { api, checkName, store } from "./api.js";
import { confirmLoss, field, input } from "./dialog.js";
import { h } from "./dom.js";
import { bytes, several } from "./format.js";
import { header, headerBlock } from "./headers.js";
import { messageItem, payloadFields, readPayload } from "./payload.js";
import { Reader } from "./reader.js";

const WRONG_LAST_SEQUENCE = [10071, 10164];
// what describes one write, and not the value
const OWN_HEADERS = /^(Nats|KV|Pubsub)-/i;

// Why a revision has no value; null if it has one.
export function removal(message) {
  const [operation, marker] = [header(message, "KV-Operation"), header(message, "Nats-Marker-Reason")];
  return operation === "DEL" ? "Deleted" : operation === "PURGE" ? "Purged" : marker ? `Removed: ${marker}` : null;
}

const ttlOf = (value) => (value && header(value, "Nats-TTL")) ?? "";

// A mirror takes no messages, so clients write to its origin, whose revisions it has.
function writtenBucket(bucket, { mirror }) {
  if (!mirror) return { prefix: `$KV.${checkName(bucket)}`, note: "" };
  if (!mirror.name.startsWith("KV_")) throw new Error(`${bucket} mirrors the stream ${mirror.name}, and can only be read`);
  const origin = mirror.name.slice("KV_".length);
  return { prefix: [mirror.external?.api, "$KV", origin].filter(Boolean).join("."), note: `${bucket} is a mirror, so this changes its origin, ${origin}.` };
}

// The state of a key: its last revision, the same if it has a value, and how to write the next one.
async function current(bucket, key) {
  if (!/^[-/=\w]+(\.[-/=\w]+)*$/.test(key)) throw new Error("A key consists of letters, digits and - / _ =, with single dots in between");
  const { config } = await api("STREAM.INFO", [`KV_${bucket}`]);
  const { prefix, note } = writtenBucket(bucket, config);
  const stored = `$KV.${config.mirror ? "*" : bucket}.${key}`;
  const last = await new Reader(config).last(stored);
  async function write(payload, lines, kept) {
    try {
      const { seq } = await store(`${prefix}.${key}`, payload, headerBlock([...lines, `Nats-Expected-Last-Subject-Sequence: ${last?.seq ?? 0}`], kept, OWN_HEADERS));
      return `${key} has revision ${seq}`;
    } catch (error) {
      throw WRONG_LAST_SEQUENCE.includes(error.code) ? new Error(`${key} has just been changed${note && " in the origin"}. Nothing was written; try again.`) : error;
    }
  }
  return { config, stored, note, last, value: last && !removal(last) ? last : null, basis: String([last?.seq, last?.time]), write };
}

const mirrorNote = (note) => (note ? h("p", { class: "remark" }, note) : null);
const ttlField = (control, config) => (config.allow_msg_ttl ? field("Expires after this time from now; empty for no expiry of its own", control) : null);
const ttlInput = (value) => input("ttl", { value: ttlOf(value), placeholder: "such as 90s or 12h" });
const ttlLines = ({ ttl = "" }) => (ttl.trim() ? [`Nats-TTL: ${ttl.trim()}`] : []);

export async function putKey(bucket) {
  const { config } = await api("STREAM.INFO", [`KV_${bucket}`]);
  const fields = [field("Key", input("key", { required: true })), ...payloadFields("Value"), ttlField(ttlInput(), config)];
  return form("Put a key", [mirrorNote(writtenBucket(bucket, config).note), ...fields], {
    verb: "Put",
    async run(values) {
      const [key, payload] = [values.key.trim(), readPayload(values)];
      const { value, write } = await current(bucket, key);
      const loss = value && `This replaces the value of revision ${value.seq} (${bytes(value.payload.length)})${ttlOf(value) && `, and its expiry after ${ttlOf(value)}`}.`;
      if (loss && !await confirmLoss(`Replace ${key}?`, loss, "Replace")) return false;
      return write(payload, ttlLines(values));
    },
  });
}

export async function editKey(bucket, key) {
  let seen = await current(bucket, key);
  const [ttl, theirs] = [ttlInput(seen.value), h("ol", { class: "messages" })];
  return form(`Edit ${key}`, [mirrorNote(seen.note), ...payloadFields("Value", seen.value?.payload), ttlField(ttl, seen.config), theirs], {
    verb: "Put",
    async run(values) {
      const [before, now] = [seen, await current(bucket, key)];
      if (now.basis === before.basis) return now.write(readPayload(values), ttlLines(values), now.value?.headers);
      seen = now;
      if (now.value && ttl.value === ttlOf(before.value)) ttl.value = ttlOf(now.value);
      theirs.replaceChildren(now.last ? messageItem(now.last, { title: "The latest revision", remark: removal(now.last) }) : "");
      throw new Error(`${key} was ${now.value ? "changed" : "removed"} since this form was opened. Nothing was written. Put again to write your value anyway.`);
    },
  });
}

async function history(bucket, key) {
  const found = await current(bucket, key);
  const { state } = await api("STREAM.INFO", [`KV_${bucket}`], { subjects_filter: found.stored });
  return { ...found, revisions: Object.values(state.subjects ?? {})[0] ?? 0 };
}

export const deleteKey = (bucket, key) => ask("Delete", key, async () => {
  const { config, note, value, basis, revisions, write } = await history(bucket, key);
  // another marker would push a value out of the history
  if (!value) throw new Error(`${key} has no value: it is deleted already`);
  const kept = Math.min(revisions, config.max_msgs_per_subject > 0 ? config.max_msgs_per_subject - 1 : Infinity);
  return {
    text: `This removes the value of ${key}. Its history keeps ${kept} of ${several(revisions, "revision")}. ${note}`,
    basis, send: () => write(undefined, ["KV-Operation: DEL"]).then(() => `Deleted ${key}`),
  };
});

export const purgeKey = (bucket, key) => ask("Purge", key, async () => {
  const { note, last, basis, revisions, write } = await history(bucket, key);
  if (!last) throw new Error(`${key} has no revisions`);
  return {
    text: `This removes ${key} with its history of ${several(revisions, "revision")}. ${note}`,
    basis, send: () => write(undefined, ["KV-Operation: PURGE", "Nats-Rollup: sub"]).then(() => `Purged ${key}`),
  };
});
