// JSON without the rounding of JavaScript's numbers, which have 53 bits.

const TOKENS = /"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:"]+/g;
// Deeper levels are not indented further: the text would grow with the square of their number.
const DEEPEST = 20;
// marks a long integer while it is a string; no sender can guess it
const MARK = `integer${Math.random().toString(36).slice(2)}:`;

export function isJson(text) {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

// Changes only the white space of valid JSON: numbers, escapes, and repeated keys stay as they are.
export function indent(text) {
  let depth = 0;
  const line = (step) => `\n${"  ".repeat(Math.min(depth += step, DEEPEST))}`;
  return text.match(TOKENS).map((token) => {
    if (token === "{" || token === "[") return token + line(1);
    if (token === "}" || token === "]") return line(-1) + token;
    if (token === ",") return token + line(0);
    return token === ":" ? ": " : token;
  }).join("");
}

// Integers that a number cannot hold become BigInt.
export function parse(text) {
  const plain = JSON.parse(text);
  if (!/\d{16}/.test(text)) return plain;
  const isLong = (token) => /^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token));
  return JSON.parse(text.replace(TOKENS, (token) => (isLong(token) ? `"${MARK}${token}"` : token)),
    (_, value) => (typeof value === "string" && value.startsWith(MARK) ? BigInt(value.slice(MARK.length)) : value));
}

export const stringify = (object, spaces) =>
  JSON.stringify(object, (_, value) => (typeof value === "bigint" ? MARK + value : value), spaces)
    .replace(new RegExp(`"${MARK}(-?\\d+)"`, "g"), "$1");
