// What operators may do. The server refuses it to others, whose page does not show it.

import { h } from "./dom.js";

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

// Other sites cannot send this header.
export const request = (name, parameters) =>
  fetch(address(name, parameters), { method: "POST", headers: { "X-Requested-With": "dashboard" } });

export async function operate(name, parameters) {
  const answer = await request(name, parameters);
  if (!answer.ok) alert(`The server refused: ${await answer.text()}`);
}

export const button = (text, click) => h("button", { type: "button", class: "button danger", onclick: click }, text);
