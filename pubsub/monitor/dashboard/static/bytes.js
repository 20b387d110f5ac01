// Bytes as text, base64 and hex.

export const encode = (text) => new TextEncoder().encode(text);
// a byte order mark is part of a payload
export const decode = (data) => new TextDecoder("utf-8", { ignoreBOM: true }).decode(data);

// The text, or null if the bytes are not UTF-8 or have characters that hide or reorder others.
export function readable(data) {
  const text = decode(data);
  return /[\0-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069\ufffd]/.test(text) ? null : text;
}

export function concat(parts) {
  const all = new Uint8Array(parts.reduce((size, part) => size + part.length, 0));
  let at = 0;
  for (const part of parts) {
    all.set(part, at);
    at += part.length;
  }
  return all;
}

// One character for each byte, to edit what may not be UTF-8.
export const toBinary = (data) => Array.from(data, (byte) => String.fromCharCode(byte)).join("");

export function fromBinary(text) {
  const data = new Uint8Array(text.length);
  for (let at = 0; at < text.length; at += 1) data[at] = text.charCodeAt(at);
  return data;
}

export const fromBase64 = (text = "") => fromBinary(atob(text));
export const toBase64Url = (data) => btoa(toBinary(data)).replaceAll("+", "-").replaceAll("/", "_");
export const toHex = (data, gap = " ") => Array.from(data, (byte) => byte.toString(16).padStart(2, "0")).join(gap);

export function fromHex(text) {
  const digits = text.replace(/\s/g, "");
  if (digits.length % 2 || /[^0-9a-f]/i.test(digits)) throw new Error("Hex needs two digits for each byte, such as 00 ff");
  return Uint8Array.from(digits.match(/../g) ?? [], (pair) => parseInt(pair, 16));
}

export const randomToken = () => toHex(crypto.getRandomValues(new Uint8Array(12)), "");
