// Reads a credentials file. The browser signs the server's nonce, so the seed is never sent.

import { concat, encode, fromBase64, fromHex, toBase64Url } from "./bytes.js";

// far more than a JWT with post-quantum keys
const LONGEST = 1 << 20;
const BASE32 = "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";
// what precedes the seed of an Ed25519 key in PKCS #8 (RFC 8410)
const PKCS8 = fromHex("302e020100300506032b657004220420");
// the first byte of a user's public key, which reads as U
const USER = 20 << 3;

// Cuts numbers of `from` bits into numbers of `to` bits.
const regroup = (numbers, from, to) => Array.from(numbers, (each) => each.toString(2).padStart(from, "0")).join("")
  .match(new RegExp(`.{${to}}`, "g")).map((bits) => parseInt(bits, 2));

// The text of an NKey ends with a CRC-16 (XMODEM).
function checksum(data) {
  let sum = 0;
  for (const byte of data) {
    sum ^= byte << 8;
    for (let bit = 0; bit < 8; bit += 1) sum = ((sum << 1) ^ (sum & 0x8000 ? 0x1021 : 0)) & 0xffff;
  }
  return [sum & 0xff, sum >> 8];
}

async function importSeed(seed) {
  if (seed.length !== 58) throw new Error("The dashboard can sign only with Ed25519 seeds, which have 58 letters");
  const data = regroup([...seed].map((letter) => BASE32.indexOf(letter)), 5, 8);
  if (String(checksum(data.slice(0, -2))) !== String(data.slice(-2))) throw new Error("The seed in this file is damaged");
  if (!crypto.subtle) throw new Error("Browsers sign with a seed only on HTTPS or localhost");
  return crypto.subtle.importKey("pkcs8", concat([PKCS8, data.slice(2, -2)]), "Ed25519", true, ["sign"]);
}

async function publicKey(key) {
  const { x } = await crypto.subtle.exportKey("jwk", key);
  const data = [USER, ...fromBase64(x.replaceAll("-", "+").replaceAll("_", "/"))];
  return regroup([...data, ...checksum(data)], 8, 5).map((index) => BASE32[index]).join("");
}

// Returns a function from a nonce to the fields of CONNECT. The file has a JWT, a seed, or both.
export async function readCredentials(file) {
  const lines = (await file.slice(0, LONGEST).text()).split("\n").map((line) => line.trim());
  const jwt = lines.find((line) => /^ey[\w-]+\.[\w-]+\.[\w-]+$/.test(line));
  const seed = lines.find((line) => /^SU[A-Z2-7]+$/.test(line));
  if (!jwt && !seed) throw new Error("This file has neither the JWT nor the seed of a user");
  if (!seed) return () => ({ jwt });
  const key = await importSeed(seed);
  const user = jwt ? { jwt } : { nkey: await publicKey(key) };
  return async (nonce) => {
    const signature = new Uint8Array(await crypto.subtle.sign("Ed25519", key, encode(nonce)));
    return { ...user, sig: toBase64Url(signature).replaceAll("=", "") };
  };
}
