// What waits in a consumer with priorities, turns or order per key.

import { h, setText } from "./dom.js";
import { exact, several } from "./format.js";
import { Table } from "./table.js";
import { panel } from "./view.js";

const waiting = { title: "Waiting", text: (row) => exact(row.num_pending), numeric: true };
const PRIORITIES = [{ title: "Priority", text: (row) => row.name || "(not listed)", class: "name" }, waiting];
const KEYS = [
  { title: "Key", text: (row) => row.key || "(empty)", class: "name" }, waiting,
  { title: "Unacknowledged", text: (row) => exact(row.num_ack_pending), numeric: true, minor: true },
  { title: "Next sequence", text: (row) => String(row.next_seq), numeric: true, minor: true },
];

function unsorted({ num_unsorted: count, at_limit: isFull } = {}) {
  if (!count) return "";
  const text = `Not sorted yet, and not counted here: ${several(count, "message")}.`;
  return isFull ? `${text} Too many keys wait, so these get their places in the order of their arrival.` : text;
}

export class BacklogPanels {
  constructor() {
    this.priorities = new Table(PRIORITIES);
    this.keys = new Table(KEYS, { empty: "No key waits" });
    this.priorities.element.classList.add("priorities");
    this.keys.element.classList.add("waiting-keys");
    this.note = h("p", { class: "note unsorted" });
    this.panels = [panel("Backlog by priority", this.priorities.element), panel("Keys that wait longest", this.keys.element)];
    this.element = h("div", { class: "stack backlog", hidden: true }, ...this.panels, this.note);
  }

  update({ priorities, waiting_keys: keys, sorting }) {
    this.element.hidden = !priorities && !keys;
    this.panels[0].hidden = !priorities;
    this.panels[1].hidden = !keys;
    this.priorities.update(priorities ?? []);
    this.keys.update(keys?.longest ?? []);
    setText(this.note, unsorted(sorting));
    this.note.hidden = !this.note.textContent;
  }
}
