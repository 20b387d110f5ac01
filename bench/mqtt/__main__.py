"""``python -m bench.mqtt``: measures MQTT 3.1.1 with payloads of 128 bytes."""

from __future__ import annotations

import argparse
import dataclasses
import shutil
import sys
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from bench.mqtt.brokers import build_generator, mosquitto_server, running_broker
from bench.rounds import Benchmark, Plan, Rounds, add_round_options, plan_for
from bench.servers import Server, add_server_options, chosen_servers

__all__ = ["BENCHMARK", "ROWS", "main"]

_TITLE = "MQTT"


class _Row(NamedTuple):
    title: str
    #: arguments of the generator; ``{}`` is the size, as in the title
    load: str
    size: int = 0
    #: a run before the measured one
    before: str = ""


_SESSIONS = "connect -c 64 -P -S -q1 -n {}"
ROWS = {
    "qos0": _Row("QoS 0, 1 to 1", "flow"),
    "qos1": _Row("QoS 1, clean session", "flow -q1"),
    "stored": _Row("QoS 1, persistent session", "flow -q1 -P"),
    "fleet": _Row(
        "QoS 1, persistent, {} publishers with one in flight", "flow -q1 -P -w1 -c {}", 1000
    ),
    "fan-out": _Row("QoS 0, 1 to {}", "flow -e 256 -s {}", 100),
    "fan-in": _Row("QoS 0, {} to 1", "flow -c {}", 1000),
    "stored-fan-out": _Row("QoS 1, 1 to {} persistent sessions", "flow -q1 -P -e 32 -s {}", 100),
    "one": _Row("QoS 1, persistent, one in flight", "flow -q1 -P -w1"),
    "qos2": _Row("QoS 2, persistent session", "flow -q2 -P"),
    "beside": _Row("QoS 1, persistent, beside {} offline sessions", "flow -q1 -P", 2000, _SESSIONS),
    "backlog": _Row("{} messages for an offline session", "backlog -n {}", 50_000),
    "connect": _Row("{} clean connections", "connect -c 64 -n {}", 5000),
    "sessions": _Row("{} new persistent sessions", _SESSIONS, 2000),
    "resume": _Row("{} resumed sessions", _SESSIONS, 2000, _SESSIONS),
    "idle": _Row("{} connected clients with one filter", "idle -c 64 -S -n {}", 5000),
    "retained": _Row("{} retained messages", "retained -n {}", 100_000),
}
#: Five rounds of these, on three brokers, take less than three minutes.
_USUAL = ["qos0", "qos1", "stored", "fleet"]
#: the title and format of each metric: a line of the generator, and one of its figures
_METRICS = {
    "flow per_s": ("deliveries per second", "{:,.0f}"),
    "flow cpu_us": ("µs of CPU time for each", "{:,.2f}"),
    "backlog_store per_s": ("stored per second", "{:,.0f}"),
    "backlog_drain per_s": ("delivered per second", "{:,.0f}"),
    "connect per_s": ("per second", "{:,.0f}"),
    "connect cpu_us": ("µs of CPU time for each", "{:,.0f}"),
    "idle bytes_each": ("bytes of memory for each", "{:,.0f}"),
    "retained_store per_s": ("stored per second", "{:,.0f}"),
    "retained_store bytes_each": ("bytes of memory for each", "{:,.0f}"),
    "retained_all per_s": ("sent to a new subscriber per second", "{:,.0f}"),
}


def _arguments(argv: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m bench.mqtt", description="Measure MQTT beside nats-server and mosquitto."
    )
    add_server_options(parser)
    add_round_options(parser)
    add = parser.add_argument
    add("--mosquitto", metavar="CMD", default=shutil.which("mosquitto"), help="(default: if found)")
    add(
        "--rows",
        metavar="NAME",
        nargs="+",
        choices=[*ROWS, "all"],
        default=_USUAL,
        help="%(choices)s",
    )
    add("--seconds", type=float, default=2.0, help="of a flow of messages (default: %(default)s)")
    add("--scale", type=int, metavar="N", default=1, help="use one N-th of clients and messages")
    options = parser.parse_args(argv)
    if options.scale < 1 or options.seconds <= 0:
        parser.error("--scale must be at least 1, and --seconds above 0")
    return options


def _plan(options: argparse.Namespace) -> Plan:
    chosen = (row for name, row in ROWS.items() if {name, "all"} & {*options.rows})
    scaled = (row._replace(size=max(2, row.size // options.scale)) for row in chosen)
    rows = {row.title.format(f"{row.size:,}"): row for row in scaled}
    servers = chosen_servers(options)
    if options.mosquitto:
        servers.append(mosquitto_server(options.mosquitto))
    directory = tempfile.TemporaryDirectory(prefix="pubsub-mqtt-")
    generator = build_generator(Path(directory.name))

    def run(title: str, server: Server) -> Mapping[str, float]:
        row = rows[title]
        limits = f" -t {options.seconds} -T {options.seconds + 60}"
        with running_broker(server) as broker:
            if row.before:
                broker.load(generator, row.before.format(row.size))
            lines = broker.load(generator, row.load.format(row.size) + limits)
        figures = {f"{name} {key}": line[key] for name, line in lines.items() for key in line}
        return {metric: figures[metric] for metric in _METRICS if metric in figures}

    plan = plan_for(list(rows), servers, run, options.seconds)
    return dataclasses.replace(plan, close=directory.cleanup)


def _tables(found: Rounds) -> dict[str, str]:
    return {_TITLE: found.comparison(_METRICS)}


BENCHMARK = Benchmark("mqtt", _plan, _tables, {"mqtt": _TITLE})


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command line, and return its exit status: 1 if a run failed, 2 for wrong usage."""
    return BENCHMARK.run(_arguments(argv), argv)


if __name__ == "__main__":
    sys.exit(main())
