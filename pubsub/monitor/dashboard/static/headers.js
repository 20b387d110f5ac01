// The headers of a message. They stay bytes, so that a message is sent again as it was.

import { decode, encode, fromBinary, toBinary } from "./bytes.js";

const linesOf = (text) => text.split("\r\n").slice(1).filter(Boolean);

// ["Name: value", …]
export const headerLines = (block) => linesOf(decode(block));

// The last value: the server adds its headers after those of the publisher.
export const header = (message, name) =>
  headerLines(message.headers).findLast((line) => line.startsWith(`${name}:`))?.slice(name.length + 1).trim();

// "503" or "404 Message Not Found"; "" for an ordinary message
export const status = (message) => decode(message.headers).split("\r\n", 1)[0].slice("NATS/1.0".length).trim();

// A block with the lines of `old` that do not match `dropped`, and then `lines`.
export function headerBlock(lines, old = [], dropped = null) {
  const wrong = lines.find((line) => !/^[!-9;-~]+:[^\r\n]*$/.test(line));
  if (wrong !== undefined) throw new Error(`A header has the form "Name: value", unlike "${wrong}"`);
  const all = [...linesOf(toBinary(old)).filter((line) => !dropped?.test(line)), ...lines.map((line) => toBinary(encode(line)))];
  return fromBinary(all.length ? `NATS/1.0\r\n${all.join("\r\n")}\r\n\r\n` : "");
}
