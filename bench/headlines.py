"""The rows of the performance page and of the README: good ones and bad ones."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from bench.metrics import format_value

__all__ = ["README", "SECTIONS", "Line"]

_RATE, _BYTES, _SECONDS = (partial(format_value, name) for name in ("rate", "rss", "ready"))
_COLD = "1,000,000 messages of 1 KiB"
_MOVED = "250,000 messages of 4,000 B"


class Line(NamedTuple):
    """One figure of a saved benchmark."""

    title: str
    #: the stem of a file in ``results/``
    saved: str
    row: str
    metric: str = "rate"
    form: Callable[[float], str] = _RATE


_CORE = Line("Publish and subscribe, 128 B", "latest", "flow-1-1-128")
_PIPELINED = Line("Publish to a stream, 4,096 messages in flight", "latest", "store-4096")
_SINGLE = Line("Publish to a stream, one message at a time", "latest", "store-1")
_JOBS = Line("Work queue, 32 clients, 3 replicas, TLS", "everyday", "three-tls jobs")
_CROWD = Line("Work queue, 256 clients, 3 replicas, TLS", "everyday", "three-256 jobs")
_SURGE = Line("Overload: consumer info requests, 3 replicas", "surge", "three info", "served")
_CLOUD = Line("Publish to a stream, 32 clients, emulated cloud disk", "cloud", "one publish")
_OBJECTS = Line(
    "Object store, 1 MiB, 3 replicas, TLS, emulated cloud disk", "cloud", "three-tls objects"
)
_FAILOVER = Line(
    "Failover after the leader hangs (lower is better)",
    "replicas",
    "next acknowledgement after the leader falls silent",
    "seconds",
    _SECONDS,
)
_RESTART = _FAILOVER._replace(
    title="Restart 1 of 3 servers, 1,000 streams (lower is better)",
    row="a server with 1,000 streams restarts",
)
_MEMORY = Line("Memory of an empty server (lower is better)", "latest", "startup", "rss", _BYTES)

README = (
    *(_CORE, _PIPELINED, _SINGLE, _JOBS, _CROWD, _SURGE),
    *(_CLOUD, _OBJECTS, _FAILOVER, _RESTART, _MEMORY),
)

#: The tables of the performance page, by the name in their marks.
SECTIONS = {
    "everyday": (
        Line("Publish to a stream, 32 clients, one server", "everyday", "one publish"),
        Line("Publish to a stream, 32 clients, 3 replicas, TLS", "everyday", "three-tls publish"),
        _JOBS,
        _CROWD,
        Line("Object store, 1 MiB, 3 replicas, TLS", "everyday", "three-tls objects"),
    ),
    "surge": (
        Line("Overload: jobs enqueued, one server", "surge", "one jobs", "served"),
        Line("Overload: jobs enqueued, 3 replicas", "surge", "three jobs", "served"),
        Line("Overload: consumer info requests, one server", "surge", "one info", "served"),
        _SURGE,
        Line("Overload: declarations, one server", "surge", "one declare", "served"),
        Line("Overload: declarations, 3 replicas", "surge", "three declare", "served"),
    ),
    "cloud": (
        _CLOUD,
        _OBJECTS,
        Line("Cold cache: get random messages", "cold", _COLD, "get rate"),
        Line("Cold cache: replay one subject after another", "cold", _COLD, "replay rate"),
    ),
    "core": (
        _CORE,
        Line("Publish and subscribe, 128 B, TLS", "latest", "tls-1-1"),
        Line("Request and reply, 16 clients", "latest", "requests-16"),
        Line("New TLS connections, one at a time", "latest", "reconnect-tls"),
    ),
    "streams": (_PIPELINED, _SINGLE, Line("Consume and acknowledge", "latest", "consume-acked")),
    "replication": (
        Line("Publish, 4,096 messages in flight", "replicas", "stored, 4,096 in flight"),
        Line("Publish, one message at a time", "replicas", "stored, one in flight"),
        _FAILOVER,
        _FAILOVER._replace(
            title="Failover after the leader is killed (lower is better)",
            row="next acknowledgement after kill -9",
        ),
        _RESTART,
    ),
    "mqtt": (
        Line("QoS 1, 256 messages in flight", "mqtt", "QoS 1, persistent session", "flow per_s"),
        Line(
            "QoS 1, one message at a time",
            "mqtt",
            "QoS 1, one publisher with one in flight",
            "flow per_s",
        ),
    ),
    "hub": (
        Line(
            "Hub restart, CPU time (lower is better)", "hub", "100 isolated sites", "cpu", _SECONDS
        ),
    ),
    "move": (
        Line("First run: the whole stream", "move", _MOVED, "first", _SECONDS),
        Line("Last run: the downtime", "move", _MOVED, "last", _SECONDS),
    ),
    "memory": (
        _MEMORY,
        Line(
            "Memory per idle connection (lower is better)", "latest", "idle", "bytes_each", _BYTES
        ),
        Line("Startup time (lower is better)", "latest", "startup", "ready", _SECONDS),
    ),
    "python": tuple(line._replace(row=f"{line.row} python") for line in (_CORE, _PIPELINED)),
}
