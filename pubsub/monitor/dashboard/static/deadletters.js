// Dead letters grouped by their reason, and the questions before they are replayed or deleted.

import { ask } from "./actions.js";
import { api, describeAck } from "./api.js";
import { action } from "./dialog.js";
import { h, setText } from "./dom.js";
import { exact, several } from "./format.js";
import { Replay } from "./replay.js";
import { Table, twoLines } from "./table.js";

const retrying = ({ obstacle }) => (obstacle ? ` Retrying after: ${obstacle}` : "");

function effect({ holder, sends, removes }, { selected, streams, originals }) {
  const kept = originals ? ` This also removes ${several(originals, "original job")} from the work queue.` : "";
  if (!sends) return `This removes ${several(selected, "dead letter")} from ${holder}, so they cannot be replayed.${kept}`;
  const jobs = streams.map(([stream, number]) => `${several(number, "job")} to ${stream}`).join(", ");
  return `This publishes ${jobs}. ${removes ? `Each letter is removed from ${holder} when its job is stored.` : `The dead letter stays in ${holder}.`}${kept}`;
}

function outcome({ sends }, { done = 0, selected, duplicates, isLost }, isStopping) {
  const verb = sends ? "Replayed" : "Deleted";
  if (isLost) return `${verb} at least ${exact(done)} of ${several(selected, "dead letter")}`;
  return [`${verb} ${several(done, "dead letter")}`, duplicates && `an earlier run had sent ${exact(duplicates)} of the jobs`,
    isStopping && done < selected && `stopped with ${exact(selected - done)} left`].filter(Boolean).join("; ");
}

// Surveys the letters, asks, and acts. Resolves to whether anything may have changed.
// surveying: called with the reports before the question
export async function actOnLetters(view, verb, order, { label = "", surveying = () => {} } = {}) {
  const progress = h("span", { class: "note", role: "status" });
  const replay = new Replay(order, (report) => {
    if (report.stage === "running") setText(progress, `${exact(report.done)} of ${exact(report.selected)}.${retrying(report)}`);
    else if (view.closed) replay.close();
    else surveying(report);
  });
  const stop = action("Stop", () => { replay.isStopping = true; });
  const status = h("p", { hidden: true }, stop, " ", progress);
  let hasRun = false;

  async function run() {
    hasRun = true;
    status.hidden = false;
    const report = await replay.run();
    const { ack, error, skipped = [] } = report;
    const result = outcome(order, report, replay.isStopping);
    status.hidden = true;
    if (!error && !skipped.length) return ack && !order.removes ? describeAck(ack) : result;
    // Another attempt needs another survey.
    status.closest("form").querySelector(".main").hidden = true;
    throw new Error([result, error, ...skipped].filter(Boolean).join("; "));
  }

  try {
    const survey = await replay.surveyed;
    if (view.closed) return false;
    if (survey.error || !survey.streams.length) throw new Error(survey.error || survey.skipped.join("; ") || "These dead letters have been removed");
    const notes = [...survey.warnings.map((text) => `Warning: ${text}`), ...survey.skipped].map((text) => h("p", { class: "remark" }, text));
    const text = [label ? h("p", {}, h("b", {}, label)) : null, h("p", {}, effect(order, survey)), ...notes, status];
    const look = async () => ({ text, basis: (await api("STREAM.INFO", [order.holder])).created, send: run });
    await ask(verb, order.holder, look, { title: `${verb}?`, danger: !order.sends || survey.warnings.length > 0 });
    return hasRun;
  } finally {
    // Escape or Back can close the dialog, and with it the button that stops the run.
    replay.isStopping = true;
    if (hasRun) await replay.ended;
    replay.close();
  }
}

const title = ({ reason, example }) => (example ? `${reason} …` : reason || "(no reason)");

export class ReasonPanel {
  constructor(view) {
    this.view = view;
    this.note = h("span", { class: "note", role: "status" });
    this.table = new Table([
      { title: "Reason", class: "reason", show: twoLines(title, ({ example }) => example && `such as ${example}`) },
      { title: "Letters", text: (row) => exact(row.letters), numeric: true },
      { title: "", class: "act", show: (cell, row) => this.showActions(cell, row) },
    ], { empty: "No dead letters" });
    this.all = this.action("Replay all", "Replay", () => ({}));
    this.all.hidden = true;
    const recount = view.action("Count again", () => true);
    this.element = h("section", { class: "panel", id: "reasons", hidden: true },
      h("header", { class: "tools" }, h("h2", {}, "By reason"), this.note, h("span", { class: "buttons" }, recount, this.all)), this.table.element);
  }

  showActions(cell, row) {
    cell.group = { label: title(row), selection: row.example ? { reason_prefix: row.reason } : { reason: row.reason } };
    if (!cell.firstChild) cell.append(this.action("Replay", "Replay", () => cell.group), " ", this.action("Delete", "Delete", () => cell.group, "danger"));
    // A message without a reason may be anything but a dead letter.
    for (const button of cell.children) button.hidden = !row.reason;
  }

  action(text, verb, group, kind) {
    return this.view.action(text, () => {
      const { label, selection } = group();
      const order = { ...this.order, selection: { ...this.order.selection, ...selection }, sends: verb === "Replay", removes: true };
      const surveying = (report) => setText(this.note, `Checking: ${exact(report.selected)} so far.${retrying(report)}`);
      return actOnLetters(this.view, verb, order, { label, surveying }).finally(() => setText(this.note, this.summary));
    }, kind);
  }

  // Counts in the background. That reads each letter, so it is repeated only after forget().
  load(order) {
    if (this.count) return;
    this.order = order;
    this.element.hidden = false;
    setText(this.note, "Counting");
    const count = this.count = new Replay(order, (report) => this.show(report));
    count.surveyed.then((report) => {
      count.close();
      if (count === this.count) this.show(report);
    });
  }

  show(report) {
    const { stage, selected, groups, others, error } = report;
    this.summary = error || (stage === "surveying" ? `Counting: ${exact(selected)} so far.${retrying(report)}`
      : `${several(selected, "letter")}${others ? `, of which ${exact(others)} have other reasons` : ""}`);
    setText(this.note, this.summary);
    this.note.classList.toggle("alarm", Boolean(error));
    this.table.element.hidden = Boolean(error);
    this.all.hidden = Boolean(error) || !selected;
    this.table.update(error ? [] : groups);
  }

  forget() {
    this.count?.close();
    this.count = null;
  }
}
