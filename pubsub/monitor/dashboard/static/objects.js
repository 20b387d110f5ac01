// The objects of a store, the last changed first. Each is a description and a subject with chunks.

import { ask } from "./actions.js";
import { api, checkName, store } from "./api.js";
import { decode, encode, randomToken, toBase64Url } from "./bytes.js";
import { action, notify } from "./dialog.js";
import { h } from "./dom.js";
import { bytes, moment } from "./format.js";
import { headerBlock } from "./headers.js";
import { isJson, parse, stringify } from "./json.js";
import { MessagePages, bounds } from "./pages.js";
import { download, messageItem } from "./payload.js";
import { Reader } from "./reader.js";
import { deleteStream } from "./streamview.js";
import { View, link } from "./view.js";

// The browser has an object in memory to check its digest.
const LARGEST = 1e9;

const descriptionSubject = (bucket, name) => `$O.${bucket}.M.${toBase64Url(encode(name))}`;
const chunkSubject = (bucket, nuid) => `$O.${bucket}.C.${checkName(nuid)}`;

// Clients write the descriptions, so one may be anything; null then.
function description(message) {
  const text = decode(message?.payload);
  const object = isJson(text) ? parse(text) : null;
  const isValid = typeof object?.name === "string" && typeof (object.size ?? 0) === "number" && typeof (object.description ?? "") === "string";
  return isValid ? { ...object, size: object.size ?? 0 } : null;
}

async function linkTarget({ bucket, name }) {
  if (!name) throw new Error(`This is a link to the whole store ${bucket}`);
  const { config } = await api("STREAM.INFO", [`OBJ_${bucket}`]);
  const object = description(await new Reader(config).last(descriptionSubject(bucket, name)));
  if (!object || object.deleted || object.options?.link) throw new Error(`This is a link to ${name} in ${bucket}, which is not an object`);
  return [config, object];
}

async function hasDigest(blob, digest) {
  // browsers have no SHA-256 on plain HTTP to another machine
  if (!digest || !crypto.subtle) return true;
  const found = toBase64Url(new Uint8Array(await crypto.subtle.digest("SHA-256", await blob.arrayBuffer())));
  return `SHA-256=${found}`.replace(/=+$/, "") === digest.replace(/=+$/, "");
}

async function save(ownConfig, listed) {
  const [config, object] = listed.options?.link ? await linkTarget(listed.options.link) : [ownConfig, listed];
  if (object.size > LARGEST) throw new Error(`The dashboard downloads up to ${bytes(LARGEST)}. Use: nats object get`);
  const parts = [];
  let size = 0;
  for await (const { payload } of new Reader(config, [chunkSubject(config.name.slice("OBJ_".length), object.nuid)]).forward(1n)) {
    parts.push(payload);
    size += payload.length;
    if (size > object.size) break;
    notify(`Reading ${listed.name}: ${bytes(size)} of ${bytes(object.size)}`);
  }
  notify("");
  const blob = new Blob(parts.splice(0));
  if (size !== object.size || !await hasDigest(blob, object.digest)) throw new Error(`${listed.name} is damaged or was replaced: its size or digest is wrong`);
  download(listed.name, [blob]);
}

async function remove(bucket, message, object) {
  const purge = (filter) => api("STREAM.PURGE", [`OBJ_${bucket}`], { filter });
  const chunks = chunkSubject(bucket, object.nuid);
  // This removes nothing. If purges are refused, the deletion fails here and not halfway.
  await purge(chunkSubject(bucket, randomToken()));
  await store(message.subject, encode(stringify({ ...object, deleted: true, size: 0, chunks: 0, digest: "" })),
    headerBlock(["Nats-Rollup: sub", `Nats-Expected-Last-Subject-Sequence: ${message.seq}`]));
  await purge(chunks);
  return `Deleted ${object.name}`;
}

export class Objects extends View {
  constructor(_, parameters) {
    const { bucket } = parameters;
    super(parameters, [link("Object stores", "data", { kind: "stores" }), h("b", {}, bucket)]);
    this.stream = `OBJ_${bucket}`;
    this.buttons.append(link("Details", "stream", { stream: this.stream, tab: "details" }),
      this.action("Delete store", () => deleteStream(this.stream, "stores"), "danger"));
    this.pages = new MessagePages(this, {
      item: (message) => this.item(message), keep: (message) => !description(message)?.deleted, replacing: true, spaces: true, empty: "No objects", search: "Exact name",
    });
    this.element.append(this.pages.element);
  }

  async load() {
    const { bucket, search } = this.parameters;
    const { config, state } = await api("STREAM.INFO", [this.stream]);
    this.reader ??= new Reader(config, [search ? descriptionSubject(bucket, search) : `$O.${bucket}.M.>`]);
    await this.pages.load(this.reader, ...bounds(state));
  }

  item(message) {
    const object = description(message);
    if (!object) return messageItem(message, { remark: "This is not the description of an object" });
    return h("li", {}, h("header", {}, h("b", {}, object.name), h("time", { title: message.time }, moment(message.time)),
      h("span", {}, object.options?.link ? "link" : bytes(object.size)), h("span", {}, object.description),
      h("span", { class: "buttons" }, action("Download", () => save(this.reader.config, object)),
        this.action("Delete", () => this.remove(message, object), "danger"))));
  }

  remove(message, object) {
    const { bucket } = this.parameters;
    return ask("Delete", object.name, async () => {
      await this.reader.checkStored(message, object.name);
      return { text: `This removes the object ${object.name} (${bytes(object.size)}) from ${bucket}.`, send: () => remove(bucket, message, object) };
    });
  }
}
