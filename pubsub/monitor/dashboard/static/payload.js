// Shows a message exactly as it was sent, and reads one from a form.

import { decode, encode, fromHex, readable, toBinary, toHex } from "./bytes.js";
import { action, area, choice, field, input } from "./dialog.js";
import { h, setText } from "./dom.js";
import { bytes, exact, moment } from "./format.js";
import { headerLines } from "./headers.js";
import { indent, isJson } from "./json.js";

// characters or bytes that are shown at first; the layout of megabytes takes seconds
const SHOWN = 4096;
// milliseconds for the browser to begin a download
const SAVING = 60000;

function dump(data) {
  const lines = [];
  for (let at = 0; at < data.length; at += 16) {
    const row = data.subarray(at, at + 16);
    lines.push(`${at.toString(16).padStart(6, "0")}  ${toHex(row).padEnd(47)}  ${toBinary(row).replace(/[^ -~]/g, ".")}`);
  }
  return lines.join("\n");
}

// The type keeps a browser from rendering the contents, which would run in the origin of this page.
export function download(name, parts) {
  const href = URL.createObjectURL(new Blob(parts, { type: "application/octet-stream" }));
  h("a", { href, download: name || "download" }).click();
  setTimeout(() => URL.revokeObjectURL(href), SAVING);
}

// Returns the buttons for the formats, and the element with the payload.
function payloadView(data) {
  const text = readable(data);
  const formats = text !== null && isJson(text) ? ["JSON", "Text", "Hex"] : ["Text", "Hex"];
  const buttons = formats.map((name) => h("button", { type: "button", onclick: () => show(name) }, name));
  const body = h("pre");
  let [format, most] = ["", SHOWN];
  const more = action(`Show more of ${exact(data.length)} bytes`, () => {
    most *= 16;
    show(format);
  });

  function show(name) {
    format = name;
    const all = name === "Hex" ? data : name === "JSON" ? indent(text) : decode(data);
    setText(body, name === "Hex" ? dump(all.subarray(0, most)) : all.slice(0, most));
    body.className = `payload ${name.toLowerCase()}`;
    more.hidden = all.length <= most;
    buttons.forEach((button, index) => button.setAttribute("aria-pressed", formats[index] === name));
  }

  show(text === null ? "Hex" : formats[0]);
  return [h("span", { class: "formats" }, ...buttons), h("div", {}, body, more)];
}

// An item of a list of messages. The payload is bytes or text.
export function messageItem(message, { title = message.subject, remark = null, actions = [] } = {}) {
  const { seq, time, reply, payload } = message;
  const data = typeof payload === "string" ? encode(payload) : payload;
  const [formats, body] = data.length ? payloadView(data) : [];
  const headers = headerLines(message.headers).join("\n");
  const save = data.length ? action("Save", () => download(`${message.subject}${seq ? `-${seq}` : ""}.bin`, [data])) : null;
  return h("li", {},
    h("header", {}, seq ? h("span", { class: "seq" }, `#${seq}`) : null, h("b", {}, title),
      h("time", { title: time }, moment(time ?? Date.now())), h("span", {}, bytes(data.length)),
      reply ? h("span", {}, `reply to ${reply}`) : null, h("span", { class: "buttons" }, formats, save, ...actions)),
    remark && h("p", { class: "remark" }, remark), headers ? h("pre", { class: "headers" }, headers) : null, body);
}

// The fields for a payload. Another format shows the same bytes.
export function payloadFields(label, data = new Uint8Array()) {
  const [payload, format, ending] = [area("payload", 6), choice("format", ["Text", "Hex"]), input("ending", { type: "hidden" })];
  const note = h("p", { class: "note", role: "status" });
  let shown = "";

  function show(all, wanted) {
    // A text area has only line feeds, so the other line ends are kept beside it.
    ending.value = all.includes(13) ? "CRLF" : "";
    const text = readable(all)?.replace(/\r\n?/g, "\n");
    const isText = text !== undefined && String(readPayload({ payload: text, ending: ending.value })) === String(all);
    shown = format.value = isText ? wanted : "Hex";
    payload.value = shown === "Hex" ? toHex(all) : text;
    setText(note, shown !== wanted ? "These bytes cannot be edited as text" : shown === "Text" && ending.value ? "Lines end with CRLF" : "");
  }

  format.addEventListener("change", () => {
    try {
      show(readPayload({ payload: payload.value, format: shown, ending: ending.value }), format.value);
    } catch (error) {
      format.value = shown;
      setText(note, error.message);
    }
  });
  show(data, "Text");
  payload.autofocus = data.length > 0;
  return [field("Written as", format), field(label, payload), ending, note];
}

export const readPayload = ({ payload, format, ending }) =>
  (format === "Hex" ? fromHex(payload) : encode(ending ? payload.replaceAll("\n", "\r\n") : payload));
