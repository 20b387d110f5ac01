// The connections of the user's account, on all servers. The permission for this subject decides
// whether the user sees them.

import { client } from "./api.js";
import { decode, encode, randomToken } from "./bytes.js";

export const CONNZ = "$SYS.REQ.ACCOUNT.PING.CONNZ";
// the value of `state` for open and closed connections
export const ALL = 2;

// Sends a request, and calls `receive` with the answer of each server: { server, data } or { server, error }.
// Returns a function that ends this.
export async function askServers(options, receive) {
  const connection = client();
  const inbox = `${connection.inbox}.connz.${randomToken()}`;
  const unsubscribe = await connection.subscribe(inbox, ({ payload }) =>
    receive(payload.length ? JSON.parse(decode(payload)) : { error: { description: "No server answers requests about connections" } }));
  try {
    await connection.publish(CONNZ, encode(JSON.stringify(options)), undefined, inbox);
  } catch (error) {
    unsubscribe();
    throw error;
  }
  return unsubscribe;
}

export const isLeaf = (connection) => connection.kind === "Leafnode";
export const connectionName = ({ name, mqtt_client: device, cid }) => name || device || `Connection ${cid}`;
// without server_name, the name is the id of 56 letters
export const serverName = ({ name, id }) => (name === id ? `Server ${id.slice(0, 6)}` : name);
export const library = ({ lang, version }) => [lang, version].filter(Boolean).join(" ");
export const addressOf = ({ ip, port }) => (port ? `${ip}:${port}` : ip);
// seconds from a time of a server until another one
export const between = (time, now) => (Date.parse(now) - Date.parse(time)) / 1000;
