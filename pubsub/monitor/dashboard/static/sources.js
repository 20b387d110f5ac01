// The sources of a stream, or the origin of a mirror, worst first.

import { h, setText } from "./dom.js";
import { duration, exact, several } from "./format.js";
import { PagedTable, ROWS } from "./paged.js";
import { twoLines } from "./table.js";

// Sites have streams of the same name, so the domain tells them apart.
function sourceRow({ name, external, filter_subject: filter, subject_transforms: transforms = [], lag, active, error }) {
  const site = external?.api?.replace(/^\$JS\.(.+)\.API$/, "$1");
  return {
    name: site ? `${site} › ${name}` : name, filter: filter ?? transforms.map((each) => each.src).join(", "),
    lag: Number(lag), silence: active < 0 ? Infinity : Number(active) / 1e9, error: error?.description ?? "", alarm: Boolean(error) || active < 0,
  };
}

// Silence counts in minutes, or each heartbeat would shuffle the rows.
const names = new Intl.Collator("en", { numeric: true });
const worstFirst = (a, b) => Boolean(b.error) - Boolean(a.error) || b.alarm - a.alarm || b.lag - a.lag
  || Math.floor(b.silence / 60) - Math.floor(a.silence / 60) || names.compare(a.name, b.name);

const COLUMNS = [
  { title: "Source", class: "name", tip: (row) => row.name, show: twoLines((row) => row.name, (row) => row.filter) },
  { title: "Lag", text: (row) => (row.lag || row.silence < Infinity ? exact(row.lag) : "–"), sort: "lag", numeric: true, tip: () => "Messages that were left to copy at the last contact" },
  { title: "Last contact", text: (row) => (row.silence === Infinity ? "none yet" : `${duration(row.silence)} ago`), sort: "silence", numeric: true },
  { title: "Error", text: (row) => row.error, sort: "alarm", class: "error" },
];

export const sourcesOf = ({ mirror, sources = [] }) => (mirror ? [mirror] : sources).map(sourceRow);

export function summary(rows) {
  const lag = rows.reduce((sum, row) => sum + row.lag, 0);
  return `${exact(rows.filter((row) => row.alarm).length)} of ${exact(rows.length)} failing, ${several(lag, "message")} behind`;
}

export class SourceTable extends PagedTable {
  constructor(change, before = []) {
    const note = h("span", { class: "note" });
    super(COLUMNS, { change, order: "alarm", search: "Site, stream, error", empty: "This stream has no sources", before, after: [note] });
    this.note = note;
  }

  // info: that of the stream; absent: why there is none
  fill(info, absent = "") {
    const { sort, ascending, search = "" } = this.parameters;
    const all = sourcesOf(info);
    const rows = all.filter((row) => `${row.name}\n${row.filter}\n${row.error}`.toLowerCase().includes(search.trim().toLowerCase()))
      .sort((a, b) => b[sort] - a[sort] || worstFirst(a, b));
    if (ascending) rows.reverse();
    const offset = Number(this.parameters.offset) || 0;
    this.update({ total: rows.length, offset, rows: rows.slice(offset, offset + ROWS) }, absent);
    setText(this.note, all.length ? summary(all) : "");
  }
}
