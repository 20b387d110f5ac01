// A drawing of this server and its neighbours: the members of its cluster on the left, other
// clusters, hubs and leaf nodes on the right.

import { action } from "./dialog.js";
import { h, setText, svg } from "./dom.js";
import { bytes, exact, milliseconds, perSecond } from "./format.js";
import { operate, operator } from "./operator.js";
import { health, servers } from "./servers.js";

const WIDTH = 1160;
const BOX = { width: 200, height: 54 };
const STEP = 70;
const TOP = 44;
const GAP = 34;
const INDENT = 56;
// as in style.css
const PHONE = matchMedia("(max-width: 720px)");
const COLUMNS = { members: 24, own: 440, others: WIDTH - BOX.width - 24 };

function leave() {
  if (!health.own) throw new Error("The server cannot be reached");
  const name = document.querySelector("h1").textContent;
  return operate("lame-duck", { server: health.own.id }, {
    title: `Stop ${name}?`, loss: `This moves all clients to other servers, and then stops ${name}.`, verb: "Stop", result: `${name} is in lame duck mode`,
  });
}

export class Topology {
  static table = "topology";

  constructor() {
    this.drawing = svg("svg", { class: "topology", role: "img", "aria-label": "This server and its neighbours" });
    this.note = h("span", { class: "note" });
    const actions = operator ? h("span", { class: "buttons" }, action("Lame duck mode", leave, "danger")) : null;
    this.element = h("section", { class: "panel" },
      h("header", {}, h("h2", {}, "Topology"), this.note, actions), h("div", { class: "rows" }, this.drawing));
  }

  health() {
    if (this.data) this.table(this.data);
  }

  table(data) {
    this.data = data;
    const missing = servers().filter((row) => row.isMissing).map(({ name }) => ({ name, missing: true }));
    const members = [...data.members.rows.filter((row) => !missing.some(({ name }) => name === row.name)), ...missing];
    const groups = [["Other clusters", data.clusters.rows, "cluster"],
      ["Hubs", [...data.hubs.rows, ...data.missing.map((name) => ({ name, missing: true }))], "hub"], ["Leaf nodes", data.leafs.rows, "leaf"]];
    const { size, parts } = (PHONE.matches ? narrow : wide)({ name: data.server, kind: "own" }, data.cluster, members, groups);
    this.drawing.setAttribute("viewBox", `0 0 ${size.join(" ")}`);
    this.drawing.replaceChildren(...parts);
    this.describe(data);
  }

  describe(data) {
    const counts = [["members", "more server", " in the cluster"], ["clusters", "other cluster"], ["leafs", "leaf node"], ["hubs", "hub"]];
    const texts = counts.filter(([kind]) => data[kind].total).map(([kind, noun, where = ""]) => {
      const { total, rows } = data[kind];
      return `${exact(total)} ${noun}${total === 1 ? "" : "s"}${where}${rows.length < total ? ` (the ${rows.length} busiest are shown)` : ""}`;
    });
    setText(this.note, texts.join(" · ") || "This server is not connected to others");
  }
}

const column = (x, top, rows, kind) => rows.map((row, index) => ({ ...row, kind, x, y: top + index * STEP }));

// Groups of boxes below each other, with their headings.
function stack(x, start, groups) {
  const [headings, nodes] = [[], []];
  let top = start;
  for (const [title, rows, kind] of groups.filter(([, each]) => each.length)) {
    headings.push(svg("text", { class: "heading", x, y: top - 12 }, title));
    nodes.push(...column(x, top, rows, kind));
    top += rows.length * STEP + GAP;
  }
  return { headings, nodes, end: top - GAP };
}

function wide(server, cluster, members, groups) {
  const { headings, nodes, end } = stack(COLUMNS.others, TOP, groups);
  const height = Math.max(members.length * STEP, end - TOP, 2 * STEP);
  const centered = (number) => TOP + (height - number * STEP) / 2;
  const own = { ...server, x: COLUMNS.own, y: centered(1) };
  const neighbours = [...column(COLUMNS.members, centered(members.length), members, "member"), ...nodes];
  return {
    size: [WIDTH, TOP + height + 8],
    parts: [frame(cluster, height), ...headings, ...neighbours.map((each) => line(curve(own, each), each)), ...[own, ...neighbours].map(box)],
  };
}

// One column: the links branch off a trunk below this server.
function narrow(server, cluster, members, groups) {
  const own = { ...server, x: 4, y: 4 };
  const { headings, nodes, end } = stack(INDENT, STEP + GAP, [[`Cluster ${cluster}`, members, "member"], ...groups]);
  const branch = ({ x, y }) => `M${INDENT / 2} ${own.y + BOX.height}V${y + BOX.height / 2}H${x}`;
  return { size: [BOX.width + 2 * INDENT, end], parts: [...headings, ...nodes.map((each) => line(branch(each), each)), ...[own, ...nodes].map(box)] };
}

function frame(name, height) {
  if (!name) return svg("g");
  const width = COLUMNS.own + BOX.width + 24 - 4;
  return svg("g", { class: "frame" },
    svg("rect", { x: 2, y: 8, width, height: height + TOP - 8, rx: 12 }),
    svg("text", { class: "heading", x: COLUMNS.members, y: TOP - 12 }, `Cluster ${name}`));
}

function curve(own, other) {
  const left = other.x < own.x;
  const [x1, y1] = [left ? own.x : own.x + BOX.width, own.y + BOX.height / 2];
  const [x2, y2] = [left ? other.x + BOX.width : other.x, other.y + BOX.height / 2];
  const half = (x1 + x2) / 2;
  return `M${x1} ${y1}C${half} ${y1} ${half} ${y2} ${x2} ${y2}`;
}

function line(path, other) {
  const rate = (other.in ?? 0) + (other.out ?? 0);
  const kind = other.missing ? "broken" : rate >= 1 ? "busy" : "";
  return svg("path", {
    class: `link ${kind}`, d: path,
    "stroke-width": (1.5 + Math.min(3, Math.log10(1 + rate) / 1.5)).toFixed(1),
  });
}

function box(node) {
  const traffic = node.kind === "own" ? "this server" : node.missing ? "no connection"
    : `↓ ${perSecond(node.in)}/s   ↑ ${perSecond(node.out)}/s`;
  const details = node.address && [node.address, node.rtt && milliseconds(node.rtt * 1000), `${bytes(node.bytes)}/s`]
    .filter(Boolean).join(" · ");
  const name = node.name || "unnamed";
  return svg("g", { class: `node ${node.missing ? "missing" : node.kind}`, transform: `translate(${node.x} ${node.y})` },
    svg("title", {}, [name, details].filter(Boolean).join("\n")),
    svg("rect", { width: BOX.width, height: BOX.height, rx: 9 }),
    svg("text", { class: "first", x: BOX.width / 2, y: 23 }, name.length > 24 ? `${name.slice(0, 23)}…` : name),
    svg("text", { class: "second", x: BOX.width / 2, y: 42 }, traffic));
}
