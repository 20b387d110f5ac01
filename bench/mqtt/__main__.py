"""``python -m bench.mqtt``: measures MQTT with payloads of 128 bytes."""

from __future__ import annotations

import argparse
import dataclasses
import shutil
import sys
import tempfile
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path

from bench.mqtt.brokers import build_generator, mosquitto_server
from bench.mqtt.rows import METRICS, ROWS, Runs
from bench.rounds import Benchmark, Plan, Rounds, add_round_options, plan_for
from bench.servers import Server, add_server_options, chosen_servers

__all__ = ["BENCHMARK", "ROWS", "main"]

_TITLE = "MQTT"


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
        default=["all"],
        help="%(choices)s (default: all)",
    )
    add("--seconds", type=float, default=2.0, help="of a flow of messages (default: %(default)s)")
    add("--scale", type=int, metavar="N", default=1, help="use one N-th of clients and messages")
    options = parser.parse_args(argv)
    if options.scale < 1 or options.seconds <= 0:
        parser.error("--scale must be at least 1, and --seconds above 0")
    return options


def _plan(options: argparse.Namespace) -> Plan:
    chosen = (row for name, row in ROWS.items() if {name, "all"} & {*options.rows})
    rows = {}
    for row in chosen:
        size, rounds = max(options.rounds, row.size // options.scale), row.rounds or options.rounds
        fewer = f" ({rounds} round{'s' * (rounds > 1)})" if rounds < options.rounds else ""
        rows[row.title.format(f"{size:,}") + fewer] = row._replace(size=size, rounds=rounds)
    servers = chosen_servers(options)
    synced = [
        dataclasses.replace(peer, key="always", label=f"{peer.label}, sync always")
        for peer in servers[1:2]
    ]
    if options.mosquitto:
        servers.append(mosquitto_server(options.mosquitto))
    stack = ExitStack()
    directory = stack.enter_context(tempfile.TemporaryDirectory(prefix="pubsub-mqtt-"))
    runs = Runs(build_generator(Path(directory)), options.seconds, stack)

    def run(title: str, server: Server) -> Mapping[str, float]:
        row = rows[title]
        is_left_out = not server.ours and row.without == (
            "mosquitto" if server.key == "mosquitto" else "nats-server"
        )
        if server in synced:
            figures = runs.plain(row, server, synced=True) if row.synced else {}
        else:
            figures = {} if is_left_out else row.measure(runs, row, server)
        return {metric: figures[metric] for metric in METRICS if metric in figures}

    plan = plan_for(list(rows), [*servers, *synced], run, options.seconds)
    most_rounds = {title: row.rounds for title, row in rows.items()}
    versions = plan.versions[: len(servers)]
    return dataclasses.replace(plan, versions=versions, most_rounds=most_rounds, close=stack.close)


def _tables(found: Rounds) -> dict[str, str]:
    return {_TITLE: found.comparison(METRICS)}


BENCHMARK = Benchmark("mqtt", _plan, _tables)


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command line, and return its exit status: 1 if a run failed, 2 for wrong usage."""
    return BENCHMARK.run(_arguments(argv), argv)


if __name__ == "__main__":
    sys.exit(main())
