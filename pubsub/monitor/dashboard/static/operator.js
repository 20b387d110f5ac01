// What operators may do. The server refuses it to others, whose page does not show it.

import { confirmLoss } from "./dialog.js";

// milliseconds for an answer
const PATIENCE = 10000;
// Other sites cannot send this header.
export const HEADERS = { "X-Requested-With": "dashboard" };

// the name of the operator, "" for everybody else
export const { operator } = document.body.dataset;

// The address of a resource beside this file. A password in the address of the page is left out,
// since browsers refuse such requests; they send the password anyway.
export function address(name, parameters = {}) {
  const url = new URL(name, import.meta.url);
  url.username = "";
  url.password = "";
  url.search = new URLSearchParams(parameters);
  return url;
}

export const socketAddress = (name, parameters) => address(name, parameters).href.replace("http", "ws");

// The reason for an answer that is not ok. That of a proxy is a whole page.
export async function refusal(answer) {
  if (answer.status === 401) return "The server no longer accepts your credentials; reload the page";
  const isOwn = answer.headers.get("Content-Type")?.startsWith("text/plain");
  return (isOwn && (await answer.text()).trim()) || `A proxy answers ${answer.status} ${answer.statusText}`.trim();
}

// Returns the text of the answer. A request that waits for a connection must not act minutes later.
export async function request(name, parameters) {
  const options = { method: "POST", headers: HEADERS, signal: AbortSignal.timeout(PATIENCE) };
  const answer = await fetch(address(name, parameters), options).catch((error) => {
    throw new Error(error.name === "TimeoutError" ? `The server has not answered in ${PATIENCE / 1000} s` : "The server cannot be reached");
  });
  if (!answer.ok) throw new Error(await refusal(answer));
  return answer.text();
}

// Asks, and sends. The parameters identify the target, and the server refuses if that is gone.
export const operate = (name, parameters, { title, loss, verb, result }) =>
  confirmLoss(title, loss, verb, () => request(name, parameters).then(() => result));
