// The forms that create and edit streams, buckets and consumers. Each has the whole configuration
// as JSON, which is what it sends, and fields that change the usual parts of it.

import { api, place } from "./api.js";
import { area, choice, confirmLoss, dialog, field, input } from "./dialog.js";
import { h } from "./dom.js";
import { bytes, several } from "./format.js";
import { parse, stringify } from "./json.js";

export const DEAD_LETTERS = "pubsub.dead_letter_subject";

// A whole number with one of these units, the largest first. No text means no limit, or the default.
const measured = (units, hint) => ({
  hint,
  show(value) {
    if (!(value > 0)) return "";
    const [unit, size] = Object.entries(units).find(([, each]) => BigInt(value) % BigInt(each) === 0n);
    return `${BigInt(value) / BigInt(size)}${unit}`;
  },
  read(text) {
    const [, digits, unit] = text.match(/^(\d+) *(\w*)$/) ?? [];
    if (!Object.hasOwn(units, unit)) throw new Error(`Write a whole number${hint ? `, ${hint}` : ""}`);
    return BigInt(digits) * BigInt(units[unit]);
  },
});

export const DURATION = measured({ d: 864e11, h: 36e11, m: 6e10, s: 1e9, ms: 1e6, ns: 1 }, "such as 30s, 5m, 12h or 7d");
const SIZE = measured({ GiB: 2 ** 30, GB: 1e9, MiB: 2 ** 20, MB: 1e6, KiB: 1024, KB: 1e3, "": 1 }, "such as 500MB or 2GiB");
const NUMBER = measured({ "": 1 });
const TEXT = { show: (value) => value ?? "", read: (text) => text };
const LIST = { show: (value) => value?.join(" ") ?? "", read: (text) => text.split(/,? +/), hint: "separated by spaces" };
const oneOf = (...options) => ({ ...TEXT, options });

// [key, label, kind, { fixed: cannot be edited later, within: the object that has the key }]
const STREAM = [
  ["name", "Name", TEXT, { fixed: true }],
  ["subjects", "Subjects", LIST],
  ["retention", "Retention", oneOf("limits", "interest", "workqueue")],
  ["storage", "Storage", oneOf("file", "memory"), { fixed: true }],
  ["num_replicas", "Replicas", NUMBER],
  ["discard", "When full, discard", oneOf("old", "new")],
  ["max_msgs", "Maximum messages", NUMBER],
  ["max_bytes", "Maximum size", SIZE],
  ["max_age", "Maximum age", DURATION],
  ["max_msgs_per_subject", "Maximum messages per subject", NUMBER],
];
const BUCKET = [
  ...STREAM.filter(([key]) => ["name", "storage", "num_replicas", "max_bytes", "max_age"].includes(key)),
  ["max_msgs_per_subject", "Revisions per key", NUMBER],
];
const CONSUMER = [
  ["durable_name", "Name", TEXT, { fixed: true }],
  ["filter_subjects", "Filter subjects", LIST],
  ["deliver_policy", "Deliver", oneOf("all", "new", "last", "last_per_subject", "by_start_sequence", "by_start_time"), { fixed: true }],
  ["ack_policy", "Acknowledgements", oneOf("explicit", "all", "none"), { fixed: true }],
  ["ack_wait", "Wait for an acknowledgement", DURATION],
  ["max_deliver", "Maximum deliveries", NUMBER],
  ["max_ack_pending", "Maximum unacknowledged", NUMBER],
  ["pubsub.retry_delays", "Retry delays", { ...TEXT, hint: "such as 1s,30s,10m" }, { within: "metadata" }],
  [DEAD_LETTERS, "Subject for dead letters", TEXT, { within: "metadata" }],
];

function edit(title, rows, config, verb, save) {
  const json = area("json", 14, stringify(config, 2));
  const fields = rows.map(([key, label, kind, { fixed, within } = {}]) => {
    const control = kind.options ? choice(key, kind.options) : input(key, { placeholder: kind.hint });
    const holder = (all) => (within ? (all[within] ??= {}) : all);
    const checked = (work) => () => {
      try {
        work(parse(json.value));
        control.setCustomValidity("");
      } catch (error) {
        // invalid JSON is reported when the form is sent
        if (!(error instanceof SyntaxError)) control.setCustomValidity(error.message);
      }
    };
    const show = checked((all) => { control.value = kind.show(holder(all)[key]); });
    control.disabled = Boolean(fixed) && verb === "Save";
    control.addEventListener("input", checked((all) => {
      const text = control.value.trim();
      holder(all)[key] = text ? kind.read(text) : undefined;
      json.value = stringify(all, 2);
    }));
    json.addEventListener("input", show);
    show();
    return field(label, control);
  });
  return dialog(title, [h("div", { class: "pairs" }, ...fields), h("details", {}, h("summary", {}, "All settings"), field("JSON", json))],
    { verb, run: () => save(parse(json.value)) });
}

// The API replaces the whole configuration, and would undo a change since the form was opened.
async function unchanged(operation, names, config) {
  const info = await api(operation, names);
  if (stringify(info.config) !== stringify(config)) throw new Error("The configuration has changed since this form was opened. Open it again.");
  return info;
}

export const createStream = () => edit("New stream", STREAM,
  { retention: "limits", storage: "file", discard: "old", num_replicas: 1 }, "Create", async (config) => {
    await api("STREAM.CREATE", [config.name], config);
    location.hash = place("stream", { stream: config.name });
    return `Created ${config.name}`;
  });

export const createBucket = () => edit("New bucket", BUCKET, {
  storage: "file", num_replicas: 1, max_msgs_per_subject: 5, discard: "new", allow_rollup_hdrs: true, deny_delete: true, allow_direct: true,
}, "Create", async ({ name: bucket = "", ...config }) => {
  if (!/^[\w-]+$/.test(bucket)) throw new Error("The name of a bucket consists of letters, digits, _ and -");
  await api("STREAM.CREATE", [`KV_${bucket}`], { ...config, name: `KV_${bucket}`, subjects: [`$KV.${bucket}.>`] });
  location.hash = place("keys", { bucket });
  return `Created ${bucket}`;
});

// What a new configuration takes away from a stream.
function losses(old, config) {
  const lower = (key) => config[key] > 0 && !(old[key] > 0 && old[key] <= config[key]);
  return [
    lower("max_msgs") && `all but the newest ${several(config.max_msgs, "message")}`,
    lower("max_bytes") && `all but the newest ${bytes(Number(config.max_bytes))}`,
    lower("max_age") && `messages older than ${DURATION.show(config.max_age)}`,
    lower("max_msgs_per_subject") && `all but the newest ${several(config.max_msgs_per_subject, "message")} of each subject`,
    config.retention !== old.retention && config.retention === "interest" && "messages that no consumer waits for",
    (config.num_replicas || 1) < old.num_replicas && several(old.num_replicas - (config.num_replicas || 1), "replica"),
    config.sealed && !old.sealed && "the ability to change it, for good",
    config.deny_delete && !old.deny_delete && "the ability to delete messages, for good",
    config.deny_purge && !old.deny_purge && "the ability to purge it, for good",
  ].filter(Boolean);
}

export async function editStream(stream) {
  const { config: old } = await api("STREAM.INFO", [stream]);
  return edit(`Edit ${stream}`, STREAM, old, "Save", async (config) => {
    const { state } = await unchanged("STREAM.INFO", [stream], old);
    const save = () => api("STREAM.UPDATE", [stream], config).then(() => `Saved ${stream}`);
    const lost = losses(old, config).join("; ");
    if (!lost) return save();
    return await confirmLoss(`Change ${stream}?`, `${stream} has ${several(state.messages, "message")}. This removes ${lost}.`, "Save", save) && "";
  });
}

// A single filter is part of the request's subject, where permissions can restrict it.
function saveConsumer(stream, name, edited, action) {
  const { filter_subjects: filters, ...others } = edited;
  const config = filters?.length === 1 ? { ...others, filter_subject: filters[0] } : edited;
  return api("CONSUMER.CREATE", [stream, name], { stream_name: stream, config, action }, config.filter_subject);
}

export const filtersOf = (config) => (config.filter_subject ? [config.filter_subject] : config.filter_subjects);

export const createConsumer = (stream) => edit(`New consumer of ${stream}`, CONSUMER,
  { deliver_policy: "all", ack_policy: "explicit" }, "Create", async (config) => {
    const { name } = await saveConsumer(stream, config.durable_name ?? config.name, config, "create");
    location.hash = place("consumer", { stream, consumer: name });
    return `Created ${name}`;
  });

export async function editConsumer(stream, name) {
  const { config: old } = await api("CONSUMER.INFO", [stream, name]);
  return edit(`Edit ${name}`, CONSUMER, { ...old, filter_subject: undefined, filter_subjects: filtersOf(old) }, "Save", async (config) => {
    await unchanged("CONSUMER.INFO", [stream, name], old);
    const save = () => saveConsumer(stream, name, config, "update").then(() => `Saved ${name}`);
    const isRefiltered = filtersOf(config) && String(filtersOf(config)) !== String(filtersOf(old));
    if (!isRefiltered || (await api("STREAM.INFO", [stream])).config.retention !== "interest") return save();
    const loss = `${stream} has interest retention. This removes the messages outside the new filter that only ${name} waits for.`;
    return await confirmLoss(`Change ${name}?`, loss, "Save", save) && "";
  });
}
