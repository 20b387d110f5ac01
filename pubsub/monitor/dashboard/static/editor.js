// The forms that create and edit streams, buckets and consumers. Each has the whole configuration
// as JSON, which is what it sends, and fields that change the usual parts of it.

import { form } from "./actions.js";
import { api, place } from "./api.js";
import { area, choice, confirmLoss, field, input } from "./dialog.js";
import { h } from "./dom.js";
import { bytes, moment, several } from "./format.js";
import { parse, stringify } from "./json.js";

export const DEAD_LETTERS = "pubsub.dead_letter_subject";
const MOST_REVISIONS = 64;
const BAD_HISTORY = `A key has at least 1 and at most ${MOST_REVISIONS} revisions`;
// Clients refuse a bucket without a limit for its history, or with a higher one.
const isHistory = (revisions) => revisions > 0 && revisions <= MOST_REVISIONS;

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
const TIME = { type: "datetime-local", show: (value) => (value ? moment(value).replace(" ", "T") : ""), read: (text) => new Date(text).toISOString() };
// A subject may contain a comma. One that the configuration has stays whole.
const listOf = ({ show, read }, hint) => ({
  hint,
  show: (values) => values?.map(show).join(" ") ?? "",
  read: (text, old) => text.split(/\s+/).flatMap((word) => (old?.includes(word) ? word : word.split(","))).filter(Boolean).map(read),
});
const LIST = listOf(TEXT, "separated by spaces or commas");
const oneOf = (...options) => ({ ...TEXT, options });

// [key, label, kind, { fixed: cannot be edited later, within: the object that has the key,
//   policy: the only deliver_policy that has the field }]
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
  ["duplicate_window", "Duplicate window, at most the age", DURATION],
  ["max_msgs_per_subject", "Maximum messages per subject", NUMBER],
];
const BUCKET = [
  ...STREAM.filter(([key]) => ["name", "storage", "num_replicas", "max_bytes", "max_age"].includes(key)),
  ["max_msgs_per_subject", "Revisions per key", { ...NUMBER, hint: "1" }],
];
const CONSUMER = [
  ["durable_name", "Name", TEXT, { fixed: true }],
  ["filter_subjects", "Filter subjects", LIST],
  ["deliver_policy", "Deliver", oneOf("all", "new", "last", "last_per_subject", "by_start_sequence", "by_start_time"), { fixed: true }],
  ["opt_start_seq", "Start sequence", NUMBER, { fixed: true, policy: "by_start_sequence" }],
  ["opt_start_time", "Start time", TIME, { fixed: true, policy: "by_start_time" }],
  ["ack_policy", "Acknowledgements", oneOf("explicit", "all", "none"), { fixed: true }],
  ["ack_wait", "Wait for an acknowledgement", DURATION],
  ["backoff", "Backoff: the wait for each delivery", listOf(DURATION, "such as 30s 5m")],
  ["max_deliver", "Maximum deliveries", NUMBER],
  ["max_ack_pending", "Maximum unacknowledged", NUMBER],
  ["pubsub.retry_delays", "Retry delays", { ...TEXT, hint: "such as 1s,30s,10m" }, { within: "metadata" }],
  [DEAD_LETTERS, "Subject for dead letters", TEXT, { within: "metadata" }],
];

const same = (one, other) => stringify([one]) === stringify([other]);
const changedKeys = (old, config) => Object.keys({ ...old, ...config }).filter((key) => !same(old[key], config[key]));

// `theirs` with the changes from `base` to `mine`.
function rebased(base, mine, theirs) {
  const pairs = changedKeys(base, mine).map((key) => [key, key === "metadata" ? rebased(base[key] ?? {}, mine[key] ?? {}, theirs[key] ?? {}) : mine[key]]);
  return { ...theirs, ...Object.fromEntries(pairs) };
}

// save: gets the configuration, and a function that shows another one
function edit(title, rows, config, verb, save) {
  const json = area("json", 14);
  const fields = rows.map(([key, label, kind, { fixed, within, policy } = {}]) => {
    const control = kind.options ? choice(key, kind.options) : input(key, { placeholder: kind.hint, type: kind.type, step: kind.type && 1 });
    const holder = (all) => (within ? (all[within] ??= {}) : all);
    control.disabled = Boolean(fixed) && verb === "Save";
    control.addEventListener("input", () => withConfig((all) => {
      const text = control.value.trim();
      try {
        holder(all)[key] = text ? kind.read(text, config[key]) : undefined;
        control.setCustomValidity("");
      } catch (error) {
        control.setCustomValidity(error.message);
      }
      for (const each of fields) if (each.policy && each.policy !== all.deliver_policy) all[each.key] = undefined;
      show(all, (each) => each.policy && each.control !== control);
    }));
    return { key, policy, control, element: field(label, control), text: (all) => kind.show(within ? all[within]?.[key] : all[key]) };
  });

  function withConfig(work) {
    try {
      work(parse(json.value));
    } catch {
      // invalid JSON, or a value of the wrong type, is reported when the form is sent
    }
  }

  function fill(all, selected = () => true) {
    for (const { policy, control, element, text } of fields.filter(selected)) {
      element.hidden = Boolean(policy) && policy !== all.deliver_policy;
      control.required = Boolean(policy) && !element.hidden;
      control.setCustomValidity("");
      control.value = text(all);
    }
  }

  function show(all, selected) {
    json.value = stringify(all, 2);
    fill(all, selected);
  }

  json.addEventListener("input", () => withConfig(fill));
  show(config);
  return form(title, [h("div", { class: "pairs" }, ...fields.map((each) => each.element)), h("details", {}, h("summary", {}, "All settings"), field("JSON", json))],
    { verb, run: () => save(parse(json.value), show) });
}

// The server replaces some values without an error.
function result(text, old, wanted, { config }) {
  const isNumber = (value) => ["number", "bigint"].includes(typeof value) && value > 0;
  const replaced = changedKeys(old, wanted).filter((key) => isNumber(wanted[key]) && !same(wanted[key], config[key]));
  return [text, ...replaced.map((key) => `the server has set ${key} to ${config[key] ?? 0}`)].join("; ");
}

// The API replaces the whole configuration, and would undo a change since the form was opened.
// So the check comes last, after the question.
// read: returns the info; loss: the question for an info and a configuration, if it needs one
async function editExisting(name, rows, read, loss, save) {
  let old = await read();
  return edit(`Edit ${name}`, rows, old.config, "Save", async (config, show) => {
    async function unchanged() {
      const [before, info] = [old, await read()];
      const changed = changedKeys(before.config, info.config);
      if (info.created !== before.created) throw new Error(`${name} was deleted and created again since this form was opened. Nothing was saved.`);
      if (!changed.length) return info;
      old = info;
      show(rebased(before.config, config, info.config));
      throw new Error(`${name} has changed since this form was opened: ${changed.join(", ")}. Nothing was saved. The form now has your changes on top of that; check it, and save again.`);
    }
    const question = await loss(await unchanged(), config);
    if (question) {
      if (!await confirmLoss(`Change ${name}?`, question, "Save")) return false;
      await unchanged();
    }
    return result(`Saved ${name}`, old.config, config, await save(config, old.config));
  });
}

// Creating what exists with the same settings succeeds, and leaves it as it is, with its contents.
// A user who may not look can still create.
async function checkIsNew(name, kind, names) {
  if (await api(`${kind}.INFO`, names).catch(() => null)) throw new Error(`${name} exists already. Nothing was created.`);
}

export const createStream = () => edit("New stream", STREAM,
  { retention: "limits", storage: "file", discard: "old", num_replicas: 1 }, "Create", async (config) => {
    await checkIsNew(config.name, "STREAM", [config.name]);
    const info = await api("STREAM.CREATE", [config.name], config);
    location.hash = place("stream", { stream: config.name });
    return result(`Created ${config.name}`, {}, config, info);
  });

export const createBucket = () => edit("New bucket", BUCKET, {
  storage: "file", num_replicas: 1, max_msgs_per_subject: 5, discard: "new", allow_rollup_hdrs: true, deny_delete: true, allow_direct: true,
}, "Create", async ({ name: bucket = "", ...config }) => {
  if (!/^[\w-]+$/.test(bucket)) throw new Error("The name of a bucket consists of letters, digits, _ and -");
  const revisions = config.max_msgs_per_subject > 0 ? config.max_msgs_per_subject : 1;
  if (!isHistory(revisions)) throw new Error(BAD_HISTORY);
  await checkIsNew(bucket, "STREAM", [`KV_${bucket}`]);
  await api("STREAM.CREATE", [`KV_${bucket}`], { ...config, max_msgs_per_subject: revisions, name: `KV_${bucket}`, subjects: [`$KV.${bucket}.>`] });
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

export const editStream = (stream) => editExisting(stream, STREAM, () => api("STREAM.INFO", [stream]), ({ config: old, state }, config) => {
  if (stream.startsWith("KV_") && isHistory(old.max_msgs_per_subject) && !isHistory(config.max_msgs_per_subject)) {
    throw new Error(`${BAD_HISTORY}: in a bucket, those are the maximum messages per subject`);
  }
  const lost = losses(old, config).join("; ");
  return lost && `${stream} has ${several(state.messages, "message")}. This removes ${lost}.`;
}, (config, old) => {
  // The server refuses a longer window, also the default that it has chosen itself.
  const isTooLong = config.max_age > 0 && config.duplicate_window > config.max_age && same(config.duplicate_window, old.duplicate_window);
  return api("STREAM.UPDATE", [stream], isTooLong ? { ...config, duplicate_window: config.max_age } : config);
});

// A single filter is part of the request's subject, where permissions can restrict it.
function saveConsumer(stream, name, edited, old, action) {
  const { filter_subjects: filters, ...others } = edited;
  const config = filters?.length === 1 ? { ...others, filter_subject: filters[0] } : edited;
  const { backoff, ack_wait: wait } = config;
  if (backoff?.length && wait && !same(wait, old.ack_wait) && !same(wait, backoff[0])) {
    throw new Error(`With a backoff, the wait for an acknowledgement is its first value, ${DURATION.show(backoff[0])}. Change the backoff, or remove it.`);
  }
  return api("CONSUMER.CREATE", [stream, name], { stream_name: stream, config, action }, config.filter_subject);
}

export const filtersOf = (config) => (config.filter_subject ? [config.filter_subject] : config.filter_subjects);

export const createConsumer = (stream) => edit(`New consumer of ${stream}`, CONSUMER,
  { deliver_policy: "all", ack_policy: "explicit" }, "Create", async (config) => {
    const name = config.durable_name ?? config.name;
    await checkIsNew(name, "CONSUMER", [stream, name]);
    const info = await saveConsumer(stream, name, config, {}, "create");
    location.hash = place("consumer", { stream, consumer: info.name });
    return result(`Created ${info.name}`, {}, config, info);
  });

export const editConsumer = (stream, name) => editExisting(name, CONSUMER, async () => {
  const { created, config } = await api("CONSUMER.INFO", [stream, name]);
  return { created, config: { ...config, filter_subject: undefined, filter_subjects: filtersOf(config) } };
}, async ({ config: old }, config) => {
  const isRefiltered = filtersOf(config) && !same(filtersOf(config), filtersOf(old));
  return isRefiltered && await hasInterestRetention(stream)
    && `With interest retention in ${stream}, this removes the messages outside the new filter that only ${name} waits for.`;
}, (config, old) => saveConsumer(stream, name, config, old, "update"));

// A user may have permissions only for a consumer, and is warned then, too.
export const hasInterestRetention = (stream) => api("STREAM.INFO", [stream]).then(({ config }) => config.retention === "interest", () => true);
