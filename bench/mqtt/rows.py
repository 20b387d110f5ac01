"""The rows of the MQTT benchmark, and how each is measured."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

from bench.generator import Failure
from bench.mqtt.brokers import Broker, running_broker
from bench.servers import Server

__all__ = ["METRICS", "ROWS", "Row", "Runs"]

Figures = dict[str, float]

_STORED = "flow -q1 -P"
_SESSIONS = "connect -c64 -PS -q1 -n{}"
#: the messages for each offline session before a restart
_QUEUED = 10
#: Two brokers take so many turns within a run, since the speed of a machine drifts.
_TURNS = 4
#: Seconds for a broker to stop or to serve again, and to get all its sessions or their messages.
_PATIENCE, _FILLING = 60, 600


class _Fleet:
    """A broker with offline sessions. They take long to create, so several rows use them."""

    def __init__(self, broker: Broker, server: Server, size: int) -> None:
        self.broker = broker
        #: For an expiry. nats-server has no MQTT 5, mosquitto takes quadratic time for expiries.
        self.version = "-5" if server.ours else ""
        print(f"{server.label} gets {size:,} sessions", file=sys.stderr)
        self.created = broker.load(f"{_SESSIONS.format(size)} -M {self.version} -T{_FILLING}")
        self.restarts = 0


class Runs:
    """Makes the runs. ``stack`` ends the brokers that outlive one."""

    def __init__(self, generator: Path, seconds: float, stack: ExitStack) -> None:
        self._generator, self._seconds, self._stack = generator, seconds, stack
        self._fleets: dict[tuple[str, int], _Fleet] = {}

    def plain(self, row: Row, server: Server, *, synced: bool = False) -> Figures:
        """Run the generator on a new broker."""
        limits = f" -t{self._seconds} -T{self._seconds + _PATIENCE}"
        with running_broker(server, self._generator, synced=synced) as broker:
            figures = broker.load(row.load.format(row.size) + limits)
        if "retained_all resident_mb" in figures:
            added = figures["retained_all resident_mb"] - figures["retained_store resident_mb"]
            figures["retained_all added_mb"] = added
        return figures

    def sessions(self, row: Row, server: Server) -> Figures:
        """Create sessions, and resume them."""
        with running_broker(server, self._generator) as broker:
            return {
                name.replace("connect", step): value
                for step in ("create", "resume")
                for name, value in broker.load(row.load.format(row.size)).items()
            }

    def _fleet(self, row: Row, server: Server) -> _Fleet:
        if (key := (server.key, row.size)) not in self._fleets:
            broker = self._stack.enter_context(running_broker(server, self._generator))
            self._fleets[key] = _Fleet(broker, server, row.size)
        return self._fleets[key]

    def offline(self, row: Row, server: Server) -> Figures:
        """The memory of a fleet."""
        created = self._fleet(row, server).created
        return {name.replace("connect", "offline"): value for name, value in created.items()}

    def beside(self, row: Row, server: Server) -> Figures:
        """Compare a flow beside a fleet with the same on a new broker."""
        full, load = self._fleet(row, server).broker, f"{row.load} -t{self._seconds / _TURNS}"
        with running_broker(server, self._generator) as empty:
            rates = {full: 0.0, empty: 0.0}
            for broker in (full, empty, empty, full) * (_TURNS // 2):
                rates[broker] += broker.load(load)["flow per_s"] / _TURNS
        return {"flow per_s": rates[full], "beside share": rates[full] / rates[empty]}

    def restart(self, row: Row, server: Server) -> Figures:
        """The time from the start of the process until a device of a fleet has its messages."""
        fleet = self._fleet(row, server)
        broker, device = fleet.broker, row.size - fleet.restarts
        if not fleet.restarts:
            broker.load(f"queue -q1 -w1024 -s{row.size} -n{row.size * _QUEUED} -T{_FILLING}")
        fleet.restarts += 1
        broker.stop(_PATIENCE)
        start = time.monotonic()
        broker.start()
        while True:
            try:
                figures = broker.load(f"collect {fleet.version} -s{device} -n{_QUEUED}")
            except Failure as error:
                # a device tries again while the sessions are unavailable
                if "connection refused" not in str(error) or time.monotonic() > start + _PATIENCE:
                    raise
                time.sleep(0.05)
            else:
                return {**figures, "restart seconds": time.monotonic() - start}


class Row(NamedTuple):
    """A row of the table."""

    title: str
    #: arguments of the generator; ``{}`` is the size, as in the title
    load: str
    size: int = 0
    measure: Callable[[Runs, Row, Server], Figures] = Runs.plain
    #: the peer that lacks the feature, would take minutes, or has a row with another size
    without: str = ""
    #: the most rounds, so that all rows take about ten minutes; 0 for no limit
    rounds: int = 3
    #: whether nats-server is also measured with ``sync_interval: always``
    synced: bool = False


def _of_size(suffix: str, retained: int, sessions: int, without: str) -> dict[str, Row]:
    rows = {
        "retained": Row("{} retained messages", "retained -n{}", retained),
        "offline": Row("{} offline sessions", "", sessions, Runs.offline, rounds=1),
        "beside": Row(
            "QoS 1 beside {} offline sessions", _STORED + " -e1024", sessions, Runs.beside
        ),
        "restart": Row("Restart, {} sessions with 10 messages each", "", sessions, Runs.restart),
    }
    return {name + suffix: row._replace(without=without) for name, row in rows.items()}


ROWS = {
    "qos0": Row("QoS 0, 1 to 1", "flow"),
    "fan-out": Row("QoS 0, 1 to {}", "flow -e256 -s{}", 100),
    "fan-in": Row("QoS 0, {} to 1", "flow -c{}", 1000),
    "qos1": Row("QoS 1, clean session", "flow -q1"),
    "stored": Row("QoS 1, persistent session", _STORED, synced=True),
    "stored-fan-out": Row("QoS 1, 1 to {} persistent sessions", _STORED + " -e32 -s{}", 100),
    "fleet": Row("QoS 1, {} publishers with one in flight", _STORED + " -w1 -c{}", 1000, rounds=0),
    "one": Row("QoS 1, one publisher with one in flight", _STORED + " -w1", synced=True),
    "shared": Row(
        "QoS 1, shared by 4 sessions", _STORED + " -G -s4", without="nats-server", rounds=1
    ),
    "options": Row(
        "QoS 1, subscription id, No Local", _STORED + " -5O", without="nats-server", rounds=1
    ),
    "qos2": Row("QoS 2, between persistent sessions", "flow -q2 -PR"),
    "backlog": Row("{} messages for an offline session", "backlog -n{}", 50_000),
    "connect": Row("{} clean connections", "connect -c64 -n{}", 5000),
    "sessions": Row("{} persistent sessions", _SESSIONS, 1000, Runs.sessions),
    "idle": Row("{} connected clients with one filter", "idle -c64 -S -n{}", 5000, rounds=1),
    **_of_size("-few", 10_000, 500, without="mosquitto"),
    **_of_size("", 100_000, 100_000, without="nats-server"),
}
ROWS["beside-few"] = ROWS["beside-few"]._replace(rounds=1)

#: the title and format of each metric
METRICS = {
    "flow per_s": ("deliveries per second", "{:,.0f}"),
    "flow cpu_us": ("µs of CPU time for each", "{:,.2f}"),
    "beside share": ("share of the rate without them", "{:.2f}"),
    "backlog_store per_s": ("stored per second", "{:,.0f}"),
    "backlog_drain per_s": ("delivered per second", "{:,.0f}"),
    "connect per_s": ("per second", "{:,.0f}"),
    "connect cpu_us": ("µs of CPU time for each", "{:,.0f}"),
    "create per_s": ("created per second", "{:,.0f}"),
    "resume per_s": ("resumed per second", "{:,.0f}"),
    "idle bytes_each": ("bytes of memory for each", "{:,.0f}"),
    "offline resident_mb": ("MiB of the process", "{:,.0f}"),
    "offline bytes_each": ("bytes of memory for each", "{:,.0f}"),
    "restart seconds": ("seconds until a device has its messages", "{:.2f}"),
    "collect resident_mb": ("MiB of the process", "{:,.0f}"),
    "retained_store per_s": ("stored per second", "{:,.0f}"),
    "retained_store bytes_each": ("bytes of memory for each", "{:,.0f}"),
    "retained_all per_s": ("sent to a new subscriber per second", "{:,.0f}"),
    "retained_all added_mb": ("MiB more after sending", "{:.1f}"),
}
