// Requests to JetStream, as the user who has logged in.

import { decode, encode } from "./bytes.js";
import { checkSubject } from "./client.js";
import { status } from "./headers.js";
import { parse, stringify } from "./json.js";
import { session } from "./login.js";

// the milliseconds before each retry of a request that an overloaded server has refused
const BACKOFF = [100, 250, 500, 1000, 2000, 4000];
const TOO_MANY_REQUESTS = 10167;

export function client() {
  if (!session.client) throw new Error(session.ended);
  return session.client;
}

// Names also come from links and messages. A dot or a wildcard would change what a request means.
export function checkName(name) {
  if (!name || /[\0- .*>]/.test(name)) throw new Error(`"${name ?? ""}" is not a valid name: it must not be empty, or contain a space, ".", "*" or ">"`);
  return name;
}

function read({ payload }) {
  const answer = parse(decode(payload));
  const { error } = answer;
  if (error) throw Object.assign(new Error(`${error.description} (${error.err_code ?? error.code})`), { code: error.err_code });
  return answer;
}

// A refused request has had no effect, so even a change can be repeated.
async function retrying(attempt) {
  const first = client();
  for (const pause of BACKOFF) {
    try {
      return await attempt(first);
    } catch (error) {
      if (error.code !== TOO_MANY_REQUESTS) throw error;
      await new Promise((resolve) => setTimeout(resolve, pause));
      // another user may have logged in meanwhile
      if (client() !== first) throw error;
    }
  }
  return attempt(first);
}

export const directGet = (stream, body) => retrying(async (connection) => {
  const answer = await connection.request(`$JS.API.DIRECT.GET.${checkName(stream)}`, encode(stringify(body)));
  if (status(answer).startsWith("429")) throw Object.assign(new Error(status(answer)), { code: TOO_MANY_REQUESTS });
  return answer;
});

// api("CONSUMER.INFO", [stream, consumer]); filter: further tokens of the subject
export async function api(operation, names = [], body = null, filter = "", headers = undefined) {
  const subject = ["$JS.API", operation, ...names.map(checkName), filter].filter(Boolean).join(".");
  return retrying(async (connection) => read(await connection.request(subject, encode(body ? stringify(body) : ""), headers)));
}

// Publishes a message, and returns the acknowledgement of its stream.
export async function store(subject, payload, headers) {
  const answer = await client().request(checkSubject(subject), payload, headers);
  if (!/^\{.*"(stream|error)":/s.test(decode(answer.payload))) throw new Error(`The message was sent, but the answer on ${subject} is not from a stream`);
  return read(answer);
}

export const describeAck = ({ stream, seq, duplicate }) => `${duplicate ? "Already stored" : "Stored"} in ${stream} as sequence ${seq}${duplicate ? "; nothing was added" : ""}`;

// The address of a section. It names the account, since others may have a stream of the same name.
export const place = (section, parameters = {}) => `#${section}?${new URLSearchParams({ account: session.account, ...parameters })}`;
