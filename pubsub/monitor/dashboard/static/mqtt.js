// The table of persistent MQTT sessions.

import { duration, exact } from "./format.js";
import { accountName } from "./names.js";
import { PagedTable } from "./paged.js";
import { health, isSystemUser, servers } from "./servers.js";
import { twoLines } from "./table.js";

const about = (row) => `${accountName(row.account)} · ${exact(row.filters)} ${row.filters === 1 ? "filter" : "filters"}`;

const columns = [
  { title: "Session", class: "name", tip: (row) => row.client_id, show: twoLines((row) => row.client_id, about) },
  { title: "Offline", text: (row) => (row.offline === null ? "connected" : duration(row.offline)), sort: "offline", numeric: true },
  { title: "Queued", text: (row) => exact(row.queued), sort: "queued", numeric: true },
  { title: "Growth/s", text: (row) => exact(Math.round(row.growth) || 0), sort: "growth", numeric: true, minor: true },
  { title: "In flight", text: (row) => exact(row.in_flight), sort: "in_flight", numeric: true, minor: true },
  { title: "Dropped", text: (row) => exact(row.dropped), sort: "dropped", numeric: true, minor: true, class: "waiting",
    tip: () => "Messages lost because of max_queued" },
];

function whyAbsent() {
  const [, , reason] = health.own?.offline.find(([, stream]) => stream === "$MQTT_state") ?? [];
  if (reason) return `The sessions are unavailable: their stream ${reason.startsWith("waits") ? reason : "is offline"}`;
  if (health.own?.no_quorum) return "The sessions are unavailable: the cluster has no quorum";
  return servers().length > 1 && !isSystemUser() ? "None on this server. The sessions of an account are on the leader of their stream." : "";
}

export class MqttSessions {
  static table = "mqtt";
  static isShared = true;

  constructor(change) {
    this.view = new PagedTable(columns,
      { change, order: "queued", search: "Client id or account", empty: "There are no persistent sessions" });
    this.element = this.view.element;
  }

  show(parameters) {
    this.view.show(parameters);
  }

  table(data) {
    this.view.update({ ...data, rows: data.rows.map((row) => ({ ...row, warning: row.dropped > 0 })) }, whyAbsent());
  }
}
