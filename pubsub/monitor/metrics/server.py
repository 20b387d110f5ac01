"""The metrics of the whole server, and of its accounts.

Most have the names and labels of prometheus-nats-exporter, which makes them from ``/varz``,
``/healthz`` and ``/accstatz``, so that its dashboards also work with this server.
"""

from __future__ import annotations

import platform
from collections import Counter
from itertools import islice
from typing import TYPE_CHECKING

from pubsub._release import VERSION
from pubsub.connection.limit_rejections import LIMIT_NAMES
from pubsub.health.conditions import ALERT, CONDITIONS, HealthCheck
from pubsub.health.overloads import QUEUE_NAMES
from pubsub.monitor.metrics.table import (
    COUNTER,
    SERVER,
    Labelled,
    Metric,
    MetricGroup,
    field_of,
)

if TYPE_CHECKING:
    from pubsub.monitor.metrics.table import Rows, Scrape
    from pubsub.state.interfaces import IServerState

__all__ = ["ACCOUNTS", "CHECKS", "GENERAL", "HEALTH", "LEFT_OUT", "LIMITS", "QUEUES", "VERSIONS"]

#: The number of accounts whose statistics are read at once.
_ACCOUNTS = 16


def _varz(path: str, description: str) -> Metric:
    """A number of ``/varz`` with the exporter's name."""
    return Metric(f"gnatsd_varz_{path.replace('.', '_')}", description, field_of(path))


def _general(scrape: Scrape) -> Rows:
    state = scrape.state
    values = {
        **scrape.varz,
        # milliseconds, as the exporter has them
        "start": round(state.start * 1000),
        "config_load_time": round(state.config_time * 1000),
        "uptime": state.now() - state.start,
        "unhealthy": _fails(scrape, ALERT),
    }
    yield Labelled((), values)


GENERAL = MetricGroup(
    "server",
    "The server",
    (SERVER,),
    (
        _varz("connections", "Connected clients."),
        _varz("total_connections", "Clients that have connected since the start."),
        _varz("subscriptions", "Subscriptions of all accounts."),
        _varz("in_msgs", "Messages received from clients, other servers and leaf nodes."),
        _varz("out_msgs", "Messages sent to clients, other servers and leaf nodes."),
        _varz("in_bytes", "Bytes of the received messages."),
        _varz("out_bytes", "Bytes of the sent messages."),
        _varz("in_client_msgs", "Messages received from clients."),
        _varz("out_client_msgs", "Messages sent to clients."),
        _varz("in_client_bytes", "Bytes of the messages received from clients."),
        _varz("out_client_bytes", "Bytes of the messages sent to clients."),
        _varz("slow_consumers", "Connections closed because the peer read too slowly."),
        _varz("slow_consumer_stats.clients", "Clients closed because they read too slowly."),
        _varz("slow_consumer_stats.routes", "Routes closed because the peer read too slowly."),
        _varz("slow_consumer_stats.gateways", "Gateways closed because the peer read too slowly."),
        _varz("slow_consumer_stats.leafs", "Leaf nodes closed because they read too slowly."),
        _varz("stale_connections", "Connections closed because the peer did not answer PINGs."),
        _varz("stalled_clients", "Times that a publisher had to wait for a slow subscriber."),
        _varz("routes", "Open routes to other servers of the cluster."),
        _varz("remotes", "Other servers of the cluster with a route."),
        _varz("leafnodes", "Connections to leaf nodes and hubs."),
        _varz("cpu", "CPU time in percent of one core since the last page that shows it."),
        _varz("mem", "Resident memory in bytes."),
        _varz("cores", "Cores of the machine."),
        _varz("max_connections", "The option max_connections."),
        _varz("max_payload", "The option max_payload in bytes."),
        _varz("start", "Start of the server in milliseconds since 1970."),
        _varz("config_load_time", "Last start or reload in milliseconds since 1970."),
        _varz("jetstream.config.max_memory", "Memory limit for streams in bytes."),
        _varz("jetstream.config.max_storage", "Disk limit for streams in bytes."),
        _varz("jetstream.stats.memory", "Bytes of the streams in memory."),
        _varz("jetstream.stats.storage", "Bytes of the streams on disk."),
        _varz("jetstream.stats.reserved_memory", "Bytes in memory reserved by max_bytes."),
        _varz("jetstream.stats.reserved_storage", "Bytes on disk reserved by max_bytes."),
        _varz("jetstream.stats.ha_assets", "Raft groups, with the meta group."),
        _varz("jetstream.stats.api.total", "Requests to the JetStream API."),
        _varz("jetstream.stats.api.errors", "Requests to the JetStream API that were refused."),
        Metric("gnatsd_healthz_status", "0 if /healthz answers ok, else 1.", field_of("unhealthy")),
        Metric("pubsub_uptime_seconds", "Seconds since the start.", field_of("uptime")),
        Metric(
            "pubsub_waiting_connections",
            "New connections that wait, since the server cannot finish more at once.",
            lambda values: values.get("waiting_connections", 0),
        ),
        Metric(
            "pubsub_shed_connections_total",
            "Waiting connections that were closed: their peers had gone, or 30 s had passed.",
            lambda values: values.get("shed_connections", 0),
            COUNTER,
        ),
        Metric(
            "pubsub_publisher_pauses_total",
            "Times that a client was paused for the full queue of a reader, a link or a stream.",
            lambda values: values.get("publisher_pauses", 0),
            COUNTER,
        ),
        Metric(
            "pubsub_publisher_pause_seconds_total",
            "Seconds of those pauses. The rate is the mean number of paused clients.",
            lambda values: values.get("publisher_pause_seconds", 0),
            COUNTER,
        ),
        Metric(
            "pubsub_refused_mqtt_messages_total",
            "MQTT messages that were acknowledged although a stream refuses them for good.",
            lambda values: values.get("mqtt_refused_msgs", 0),
            COUNTER,
        ),
        Metric(
            "pubsub_fenced_messages_total",
            "Late messages and API requests that a new leader dropped, as they may be repeats.",
            lambda values: values.get("fenced_msgs", 0),
            COUNTER,
        ),
        Metric(
            "pubsub_grant_denials_total",
            "Messages and requests that this server has denied by grants or rules for streams.",
            lambda values: values.get("grant_denials", 0),
            COUNTER,
        ),
        Metric(
            "pubsub_grant_withheld_messages_total",
            "Deliveries and answers of JetStream that grants kept from permitted subscriptions.",
            lambda values: values.get("grant_withheld_msgs", 0),
            COUNTER,
        ),
    ),
    _general,
)


def _versions(scrape: Scrape) -> Rows:
    state, reactor = scrape.state, scrape.pauses.reactor
    python = f"{platform.python_implementation()} {platform.python_version()}"
    yield Labelled((VERSION, state.info.version, python, state.router_backend, reactor), 1)


VERSIONS = MetricGroup(
    "versions",
    "Versions",
    (SERVER, "version", "nats_version", "python", "router", "reactor"),
    (
        Metric(
            "pubsub_info",
            "Always 1. The labels have the versions, the router backend and the reactor.",
            lambda one: one,
        ),
    ),
    _versions,
)


def _accounts(scrape: Scrape) -> Rows:
    state = scrape.state
    names = iter(list(state.accounts.names()))
    while some := list(islice(names, _ACCOUNTS)):
        for each in (yield from state.account_statz(some, True)):
            yield Labelled((each["acc"], each["acc"], each["name"]), each)


def _statz(name: str, description: str, path: str) -> Metric:
    return Metric(f"gnatsd_accstatz_{name}", description, field_of(path))


def _count_accounts(state: IServerState) -> int:
    return len(state.accounts.names())


ACCOUNTS = MetricGroup(
    "accounts",
    "Accounts",
    (SERVER, "account", "account_id", "account_name"),
    (
        _statz("current_connections", "Connected clients.", "conns"),
        _statz("leaf_nodes", "Connections to leaf nodes and hubs.", "leafnodes"),
        _statz("total_connections", "Both together.", "total_conns"),
        _statz("subscriptions", "Subscriptions, including those for imports.", "num_subscriptions"),
        _statz("sent_messages", "Messages sent.", "sent.msgs"),
        _statz("sent_bytes", "Bytes of the messages sent.", "sent.bytes"),
        _statz("received_messages", "Messages received.", "received.msgs"),
        _statz("received_bytes", "Bytes of the messages received.", "received.bytes"),
        _statz("slow_consumers", "Clients closed because they read too slowly.", "slow_consumers"),
    ),
    _accounts,
    _count_accounts,
)


def _left_out(scrape: Scrape) -> Rows:
    for key, number in scrape.left_out.items():
        yield Labelled((key,), number)


LEFT_OUT = MetricGroup(
    "left_out",
    "Series that were left out",
    (SERVER, "kind"),
    (
        Metric(
            "pubsub_metrics_left_out",
            "Series that are not on this page because of max_metric_series.",
            lambda number: number,
        ),
    ),
    _left_out,
)


def _fails(scrape: Scrape, check: HealthCheck) -> int:
    return int(any(check in each.condition.fails for each in scrape.findings))


def _checks(scrape: Scrape) -> Rows:
    for check in HealthCheck:
        yield Labelled((check.name.lower(),), _fails(scrape, check))


CHECKS = MetricGroup(
    "checks",
    "Health checks",
    (SERVER, "check"),
    (Metric("pubsub_health_check_failed", "1 if /healthz fails this check, else 0.", int),),
    _checks,
)


def _conditions(scrape: Scrape) -> Rows:
    counts = Counter(each.condition.name for each in scrape.findings)
    # Those of plugins are known only while they last.
    present = {each.condition.name: each.condition for each in scrape.findings}
    for each in ({each.name: each for each in CONDITIONS} | present).values():
        yield Labelled((each.name, "error" if each.fails else "warning"), counts[each.name])


HEALTH = MetricGroup(
    "conditions",
    "Health conditions",
    (SERVER, "condition", "level"),
    (
        Metric(
            "pubsub_health_conditions", "Errors or warnings of /healthz with this condition.", int
        ),
    ),
    _conditions,
)


def _rejections(scrape: Scrape) -> Rows:
    counts = scrape.varz.get("limit_rejections", {})
    for name in LIMIT_NAMES:
        yield Labelled((name,), counts.get(name, 0))


LIMITS = MetricGroup(
    "limits",
    "Rejections at limits",
    (SERVER, "limit"),
    (
        Metric(
            "pubsub_limit_rejections_total",
            "Messages, consumers or connections that this limit has rejected.",
            int,
            COUNTER,
        ),
    ),
    _rejections,
)


def _refusals(scrape: Scrape) -> Rows:
    counts = scrape.varz.get("queue_refusals", {})
    for name in QUEUE_NAMES:
        yield Labelled((name,), counts.get(name, 0))


QUEUES = MetricGroup(
    "queues",
    "Refusals at full queues",
    (SERVER, "queue"),
    (
        Metric(
            "pubsub_queue_refusals_total",
            "Requests, messages or connections that this queue has refused or dropped.",
            int,
            COUNTER,
        ),
    ),
    _refusals,
)
