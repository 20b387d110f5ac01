"""``python -m bench.fleet``: measures how fast a fleet connects, and what overload does to that."""

from __future__ import annotations

import argparse
import contextlib
import dataclasses
import json
import os
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from bench import certificates, go_programs, publishing
from bench.procfs import cpu_time
from bench.replicas.cluster import acknowledged
from bench.rounds import Benchmark, Plan, Rounds, add_round_options, plan_for
from bench.servers import (
    RunningServer,
    Server,
    ServerFailed,
    add_server_options,
    chosen_servers,
    free_ports,
    raise_file_limit,
)

__all__ = ["BENCHMARK", "ROWS", "main"]

_TITLE = "A fleet connects"
#: The storm offers so many times the rate that the servers have just reached.
_OVERLOAD = 5
#: Servers are at rest when they use less than this share of a core.
_AT_REST = 0.15
_NICENESS = 15
_METRICS = {
    "new rate": ("new ones per second", "{:,.0f}"),
    "back rate": ("resumed per second", "{:,.0f}"),
    "storm share": ("share of that rate in the storm", "{:.2f}"),
    "storm in": ("clients that get in", "{:,.0f}"),
    "storm seconds": ("seconds for that", "{:.1f}"),
    "storm cpu": ("seconds of CPU time", "{:.1f}"),
}


class Row(NamedTuple):
    """The servers, and their clients."""

    title: str
    servers: int
    tls: bool = False
    #: NATS clients that each create a consumer, in place of MQTT devices
    watches: bool = False
    clients: int = 10_000


ROWS = {
    "one": Row("One server", 1),
    "one-tls": Row("One server, TLS", 1, tls=True),
    "three": Row("Three servers", 3),
    "three-tls": Row("Three servers, TLS", 3, tls=True),
    "watches": Row("Three servers, 2,000 NATS watches", 3, watches=True, clients=2000),
}


def _lower_priority(pid: int) -> None:
    """Each real device has its own processor. If the load had to wait for one, its handshakes would
    time out, whatever a server does."""
    # Linux first shares the processors among sessions, if it has this file
    with contextlib.suppress(OSError):
        Path(f"/proc/{pid}/autogroup").write_text(str(_NICENESS), encoding="ascii")
    for thread in Path(f"/proc/{pid}/task").iterdir():
        with contextlib.suppress(ProcessLookupError):
            os.setpriority(os.PRIO_PROCESS, int(thread.name), _NICENESS)


@contextlib.contextmanager
def _running(row: Row, server: Server) -> Iterator[tuple[list[RunningServer], list[str]]]:
    """New servers, and the flags with which the load finds them."""
    raise_file_limit()
    ports, tls, flags = free_ports(3 * row.servers), "", []
    nats, mqtt, routes = ports[::3], ports[1::3], ports[2::3]
    with contextlib.ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="pubsub-bench-")))
        if row.tls:
            files = certificates.make(directory)
            tls = 'tls {{ cert_file: "{}", key_file: "{}" }}'.format(*files.pairs["ecdsa"])
            flags.append(f"-ca={files.authority}")
        members = []
        for number in range(row.servers):
            (own := directory / f"n{number}").mkdir()
            config = f"""server_name: n{number}, no_auth_user: bench
                authorization {{ users: [{{user: fleet, password: secret}}, {{user: bench}}] }}
                jetstream {{ store_dir: "{own}" }}
                mqtt {{ listen: "127.0.0.1:{mqtt[number]}", {tls} }}
            """
            if row.servers > 1:
                urls = json.dumps([f"nats://127.0.0.1:{port}" for port in routes])
                config += (
                    f'cluster {{ name: c, listen: "127.0.0.1:{routes[number]}", routes: {urls} }}'
                )
            members.append(RunningServer(server, own, more=config, port=nats[number]))
            stack.callback(members[-1].kill)
        for member in members:
            member.wait_ready()
            _lower_priority(member.pid)
        stream = {
            "name": "S",
            "subjects": ["S.*"],
            "num_replicas": row.servers,
            "max_consumers": 2 * row.clients,
        }
        acknowledged(members[0], "$JS.API.STREAM.CREATE.S", json.dumps(stream).encode(), every=0.5)
        addresses = (f"127.0.0.1:{port}" for port in (nats if row.watches else mqtt))
        flags += ["-s=" + ",".join(addresses), "-pids=" + ",".join(str(m.pid) for m in members)]
        yield members, flags + ["-watch"] * row.watches


def _wait_for_rest(members: Sequence[RunningServer]) -> None:
    """Wait for the end of the work that the last clients have left, such as their wills."""
    used = -1.0
    for _ in range(120):
        before, used = used, sum(cpu_time(each.pid) for each in members)
        if used - before < _AT_REST / 2:
            return
        time.sleep(0.5)


def _measure(program: Path, row: Row, server: Server, clients: int) -> dict[str, float]:
    figures: dict[str, float] = {}

    def connect(step: str, *flags: str) -> None:
        _wait_for_rest(members)
        found = json.loads(go_programs.output(program, *common, f"-n={clients}", *flags))
        # The storm's rate and result are relative to the earlier steps.
        if step != "storm" and not found["in"]:
            raise ServerFailed(f"no client has connected within {found['seconds']:.0f} s")
        figures.update({f"{step} {name}": value for name, value in found.items()})

    with _running(row, server) as (members, common):
        # The first client on each server finds or creates the streams.
        go_programs.output(program, *common, f"-n={row.servers}")
        connect("new")
        if not row.watches:
            connect("back")
            connect("storm", f"-rate={_OVERLOAD * figures['back rate']}")
    if row.watches:
        # The consumers of the first run would end during the second.
        with _running(row, server) as (members, common):
            connect("storm", f"-rate={_OVERLOAD * figures['new rate']}")
    figures["storm share"] = figures["storm rate"] / figures.get("back rate", figures["new rate"])
    return figures


def _arguments(argv: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m bench.fleet", description="Connect 10,000 MQTT devices at once."
    )
    add_server_options(parser)
    add_round_options(parser)
    add = parser.add_argument
    add("--rows", metavar="NAME", nargs="+", choices=ROWS, default=ROWS, help="%(choices)s")
    add("--scale", type=int, metavar="N", default=1, help="use one N-th of the clients")
    add("--most-rounds", type=int, metavar="N", default=0, help="fewer, named in each title")
    options = parser.parse_args(argv)
    if not 1 <= options.scale <= 1000 or options.most_rounds < 0:
        parser.error("--scale must be from 1 to 1000, and --most-rounds not negative")
    return options


def _plan(options: argparse.Namespace) -> Plan:
    source = Path(__file__).with_name("load")
    program = go_programs.build(source, publishing.path("bench/build/fleet"))
    rounds = min(options.most_rounds or options.rounds, options.rounds)
    fewer = f" ({rounds} round{'s' * (rounds > 1)})" if rounds < options.rounds else ""
    rows = {ROWS[name].title + fewer: ROWS[name] for name in options.rows}

    def run(title: str, server: Server) -> Mapping[str, float]:
        return _measure(program, rows[title], server, rows[title].clients // options.scale)

    plan = plan_for(list(rows), chosen_servers(options), run)
    return dataclasses.replace(plan, most_rounds=dict.fromkeys(rows, rounds))


def _tables(found: Rounds) -> dict[str, str]:
    return {_TITLE: found.comparison(_METRICS)}


BENCHMARK = Benchmark("fleet", _plan, _tables)


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command line, and return its exit status: 1 if a run failed, 2 for wrong usage."""
    return BENCHMARK.run(_arguments(argv), argv)


if __name__ == "__main__":
    sys.exit(main())
