// The streams are listed from the figures of this server, or, where other servers may have more,
// through the API for the account of the page's user.

import { h } from "./dom.js";
import { tabs } from "./view.js";

const LISTS = [["This server", "#streams"], ["My account, all servers", "#data"]];
let last = "#streams";

// The switch between the lists, for the one with this address, which is being shown.
export function listSwitch(current) {
  last = current;
  return tabs(LISTS.map(([title, href]) => [title, href, href === current]));
}

// The list that the user came from.
export const lastList = () => last;
export const linkToList = () => h("a", { href: last }, "Streams");
