// Shows one section at a time. The part of the address behind # has its name and its parameters:
// #connections?sort=pending&search=edge

import { Accounts, Subjects } from "./accounts.js";
import { Catalog } from "./catalog.js";
import { ClosedConnections, Connections } from "./connections.js";
import { ConnectionView } from "./connectionview.js";
import { ConsumerView } from "./consumerview.js";
import { action, closeDialogs, notify } from "./dialog.js";
import { h, setText } from "./dom.js";
import { clock, duration } from "./format.js";
import { Keys } from "./keys.js";
import { Log } from "./log.js";
import { LoginNeeded, logIn, logOut, session } from "./login.js";
import { Messages } from "./messages.js";
import { accountName } from "./names.js";
import { Objects } from "./objects.js";
import { operator } from "./operator.js";
import { MqttSessions } from "./mqtt.js";
import { Overview } from "./overview.js";
import { SearchView } from "./search.js";
import { health, isSystemUser, servers, verdict, watchServers } from "./servers.js";
import { Shares, merged, shareOf } from "./shares.js";
import { Stream } from "./stream.js";
import { Consumers, Sources, Streams } from "./streams.js";
import { StreamView } from "./streamview.js";
import { Topology } from "./topology.js";

const SECTIONS = {
  overview: Overview, connections: Connections, closed: ClosedConnections, streams: Streams,
  consumers: Consumers, sources: Sources, accounts: Accounts, subjects: Subjects, topology: Topology, log: Log, mqtt: MqttSessions,
  messages: Messages, data: Catalog, stream: StreamView, consumer: ConsumerView, keys: Keys, objects: Objects,
  connection: ConnectionView, search: SearchView, "search-keys": SearchView,
};
const MENU = [["overview", "Overview"], ["connections", "Connections"], ["streams", "Streams"],
  ["accounts", "Accounts"], ...(document.documentElement.dataset.mqtt ? [["mqtt", "MQTT"]] : []),
  ["topology", "Topology"], ["log", "Log"], ["messages", "Messages"], ["data", "Buckets", "?kind=buckets"]];
// sections that belong to another one of the menu
const PARTS = {
  closed: "connections", consumers: "streams", sources: "streams", subjects: "accounts", stream: "streams", consumer: "streams", keys: "data", objects: "data",
  connection: "connections", search: "streams", "search-keys": "data",
};

const main = document.getElementById("main");
const state = document.getElementById("state");
const uptime = document.getElementById("uptime");
const scope = document.getElementById("scope");
let shown = null;
let shares = null;
let name = "";
let shownHash = "";

const stream = new Stream({
  samples: (samples) => {
    if (!samples.length) return;
    setText(uptime, `up ${duration(samples.at(-1).uptime)}`);
    shown?.samples?.(samples);
  },
  table: (data) => shares || shown?.table?.(data),
  health: (own) => {
    Object.assign(health, { own, isLost: false, reason: "" });
    document.getElementById("withheld").hidden = !own.is_public;
    showHealth();
  },
  lost: (reason) => {
    Object.assign(health, { own: null, isLost: true, reason });
    setText(uptime, "");
    showHealth();
  },
});

function showHealth() {
  const { level, title } = verdict();
  state.className = `dot ${health.own ? `live ${level}` : "lost"}`;
  state.setAttribute("aria-label", state.title = title);
  main.classList.toggle("stale", health.isLost);
  shown?.health?.();
  showScope();
}

// Whose rows a table has, since it must not look complete if it is not.
function showScope() {
  if (health.isLost) {
    const last = stream.samples.at(-1);
    setText(scope, `${health.reason && `${health.reason}. `}Disconnected${last ? `: the figures are from ${clock(last.time)}` : ""}. Retrying…`);
    scope.classList.add("alarm");
    return;
  }
  const all = servers();
  const silent = shares && all.filter((row) => row.isMissing || !shares.answers.has(row.name)).map((row) => row.name).join(", ");
  const { isShared, isLocal } = SECTIONS[name];
  const text = isLocal ? "Only this server" : !shares ? "Only this server. A user of the system account sees all." : shares.error || (silent ? `All servers but ${silent}` : "All servers");
  setText(scope, (isShared || isLocal) && (all.length > 1 || shares?.error) ? text : "");
  scope.classList.toggle("alarm", Boolean(shares?.error || silent));
}

function share(table, parameters) {
  shares = new Shares(session.client, shareOf(table, parameters), (answers) => {
    if (answers.size) shown.table((SECTIONS[name].merged ?? merged)(answers, session.client.info.server_name, parameters));
    showScope();
  });
}

function change(parameters) {
  const present = Object.entries(parameters).filter(([, value]) => value !== "" && value !== undefined);
  const query = new URLSearchParams(present).toString();
  location.replace(`#${name}${query && `?${query}`}`);
}

function show() {
  shownHash = location.hash;
  const [wanted, query] = location.hash.slice(1).split("?", 2);
  const next = Object.hasOwn(SECTIONS, wanted) ? wanted : "overview";
  const parameters = Object.fromEntries(new URLSearchParams(query));
  // A link from a chat may end with the full stop of its sentence.
  for (const key of ["offset", "ascending"]) parameters[key] &&= parameters[key].match(/^\d{1,9}/)?.[0] ?? "0";
  const { needsLogin, isShared, table } = SECTIONS[next];
  if (next !== name || needsLogin) {
    name = next;
    shown?.close?.();
    const isUser = session.client && (parameters.account ?? session.account) === session.account;
    shown = new (needsLogin && !isUser ? LoginNeeded : SECTIONS[name])(change, parameters);
    main.replaceChildren(shown.element);
    if (stream.samples.length) shown.samples?.(stream.samples);
    const part = name === "data" && Catalog.showsStreams(parameters) ? "streams" : PARTS[name] ?? name;
    for (const link of menu.children) {
      const current = link.hash.split("?")[0] === `#${part}`;
      if (current) {
        link.setAttribute("aria-current", "page");
        // on a phone, the menu is wider than the page
        link.scrollIntoView({ block: "nearest", inline: "nearest" });
      }
      else link.removeAttribute("aria-current");
    }
  }
  shown.show?.(parameters);
  shares?.close();
  shares = null;
  if (isShared && isSystemUser()) share(table, parameters);
  if (health.own || health.isLost) showHealth();
  if (table && !shares) stream.show(table, parameters);
  // the header needs the stream, which sends little with this table
  else if (stream.query?.table !== "log") stream.show("log", {});
}

function navigated() {
  const before = shown;
  show();
  // a form belongs to the view that has opened it
  if (shown !== before) closeDialogs();
}

// Builds the page again, so that nothing of an earlier user remains. Only an open form outlives a
// lost connection.
function showUser() {
  const { client, user, account, ended, isOpen } = session;
  const isOffered = ([hash]) => client || isOpen || !SECTIONS[hash].needsLogin || (operator && hash === "messages");
  menu.replaceChildren(...MENU.filter(isOffered).map(([hash, title, query = ""], index) =>
    h("a", { href: `#${hash}${query}`, "aria-keyshortcuts": index + 1 }, title)));
  const label = [user, accountName(account)].filter(Boolean).join(" · ");
  if (document.documentElement.dataset.login && !isOpen) {
    document.getElementById("user").replaceChildren(h("p", { title: label }, label), client ? action("Log out", logOut) : action("Log in", logIn));
  }
  notify(ended);
  name = "";
  watchServers();
  show();
}

function pressed(event) {
  if (document.querySelector("dialog")) return;
  const typing = event.target instanceof HTMLInputElement;
  if (event.ctrlKey || event.metaKey || event.altKey || typing) {
    if (typing && event.key === "Escape") {
      // the browser would empty a search field, but not its filter
      event.preventDefault();
      event.target.blur();
    }
    return;
  }
  const link = menu.children[Number(event.key) - 1];
  if (event.key === "/") main.querySelector("input[type=search]")?.focus();
  else if (link) link.click();
  else return;
  event.preventDefault();
}

const menu = document.getElementById("sections");
session.changed = showUser;
health.changed = () => health.own && showHealth();
addEventListener("hashchange", navigated);
// With a password in the address, Firefox sends only this event when a script first changes the hash.
addEventListener("popstate", () => setTimeout(() => location.hash !== shownHash && navigated(), 100), { once: true });
addEventListener("keydown", pressed);
addEventListener("pagehide", logOut);
showUser();
