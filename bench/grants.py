"""``python -m bench.grants``: measures what grants cost their users, and other users."""

from __future__ import annotations

import argparse
import contextlib
import dataclasses
import json
import re
import socket
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from functools import cache, partial
from pathlib import Path

from bench.procfs import cpu_time, sample
from bench.report import table
from bench.rounds import Benchmark, Plan, Rounds, add_round_options, plan_for
from bench.servers import (
    RunningServer,
    Server,
    ServerFailed,
    add_server_options,
    chosen_servers,
    raise_file_limit,
)

__all__ = ["BENCHMARK", "main"]

#: the key of this server with a restricted user
_RESTRICTED = "restricted"
_GRANTS = """default_permissions {
  buckets { B { write: "{{name()}}.>" } }
  streams { JOBS { consume: shared, read: "job" } }
  publish: [job, core], subscribe: core
}"""
#: Requests in flight. With fewer, system calls would hide the cost of the checks.
_WINDOW = 100
_VALUE = b"x" * 127 + b"~"
_ACK = re.compile(rb" (\$JS\.ACK\.\S+) ")


class _Client:
    def __init__(self, port: int, user: str) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=30)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        login = json.dumps({"user": user, "pass": "p", "verbose": False, "pedantic": False})
        lines = f'CONNECT {login[:-1]},"headers":true}}\r\nSUB _INBOX.{user}.* 1\r\nPING\r\n'
        self.reply = f"_INBOX.{user}.r"
        self.exchange(lines.encode(), b"PONG", 1)

    def exchange(self, data: bytes, mark: bytes, count: int) -> bytes:
        """Send data, and read until the mark of a success has arrived so often."""
        self.socket.sendall(data)
        received = b""
        while received.count(mark) < count:
            received += (piece := self.socket.recv(1 << 20))
            if not piece or b'"error"' in piece or b"-ERR" in piece:
                raise ServerFailed(f"unexpected answer: {piece[:300]!r}")
        return received

    def line(self, subject: str, body: object) -> bytes:
        data = body if isinstance(body, bytes) else json.dumps(body).encode()
        return f"PUB {subject} {self.reply} {len(data)}\r\n".encode() + data + b"\r\n"

    def create(self, request: str, body: object) -> None:
        self.exchange(self.line(f"$JS.API.{request}", body), b'"created"', 1)


#: Makes some operations, and returns their number.
_Step = Callable[[], int]


def _requests(subject: str, body: object, mark: bytes, client: _Client) -> _Step:
    data = b"".join(client.line(subject.format(key), body) for key in range(_WINDOW))
    return lambda: client.exchange(data, mark, _WINDOW).count(mark)


def _core(client: _Client) -> _Step:
    client.socket.sendall(b"SUB core 2\r\n")
    data = b"PUB core 1\r\n~\r\n" * 10_000
    return lambda: client.exchange(data, b"~", 10_000).count(b"~")


def _jobs(name: str, client: _Client) -> _Step:
    config = {"durable_name": name, "ack_policy": "explicit", "filter_subject": "job"}
    client.create(f"CONSUMER.CREATE.JOBS.{name}", {"stream_name": "JOBS", "config": config})
    pull = client.line(f"$JS.API.CONSUMER.MSG.NEXT.JOBS.{name}", {"batch": _WINDOW})

    def step() -> int:
        acks = _ACK.findall(client.exchange(pull, b"~", _WINDOW))
        client.socket.sendall(b"".join(b"PUB %b 4\r\n+ACK\r\n" % each for each in acks))
        return len(acks)

    return step


_ROWS: dict[str, Callable[[_Client], _Step]] = {
    "core": _core,
    "put": partial(_requests, "$KV.B.u0.{}", _VALUE, b'"seq"'),
    "direct-get": partial(_requests, "$JS.API.DIRECT.GET.KV_B.$KV.B.u0.{}", b"", b"~"),
    "shared-pull": partial(_jobs, "shared"),
    "own-pull": partial(_jobs, "own"),
    "get-by-sequence": partial(_requests, "$JS.API.DIRECT.GET.JOBS", {"seq": 1}, b"~"),
    "api-get": partial(
        _requests, "$JS.API.STREAM.MSG.GET.KV_B", {"last_by_subj": "$KV.B.u0.1"}, b'"data"'
    ),
    "stream-info": partial(_requests, "$JS.API.STREAM.INFO.KV_B", b"", b'"created"'),
}
#: The stored jobs, which limit a run of pulls.
_JOBS = 100_000


def _start(stack: contextlib.ExitStack, users: int, server: Server) -> RunningServer:
    directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="pubsub-bench-")))
    listed = "".join(f"{{user: u{each}, password: p}}\n" for each in range(users))
    config = f"""jetstream {{ store_dir: "{directory}" }}
        authorization {{ {_GRANTS if server.key == _RESTRICTED else ""}
          users: [{listed} {{user: admin, password: p, permissions {{ publish: ">" }} }}] }}"""
    running = RunningServer(server, directory, more=config)
    stack.callback(running.kill)
    running.wait_ready()
    admin, usual = _Client(running.port, "admin"), {"storage": "memory", "allow_direct": True}
    with admin.socket:
        bucket = {"name": "KV_B", "subjects": ["$KV.B.>"], "max_msgs_per_subject": 1}
        bucket["max_consumers"] = users
        for stream in bucket, {"name": "JOBS", "subjects": ["job"]}:
            admin.create(f"STREAM.CREATE.{stream['name']}", {**stream, **usual})
        _ROWS["put"](admin)()
        store = _requests("job", _VALUE, b'"seq"', admin)
        for _ in range(_JOBS // _WINDOW if users == 1 else 0):
            store()
    return running


def _cost(row: str, running: RunningServer, seconds: float) -> dict[str, float]:
    client, admin = _Client(running.port, "u0"), _Client(running.port, "admin")
    with client.socket, admin.socket:
        step, is_pull = _ROWS[row](client), row.endswith("-pull")
        before, end, count = cpu_time(running.pid), time.monotonic() + seconds, step()
        while time.monotonic() < end and not (is_pull and count >= _JOBS):
            count += step()
        client.exchange(b"PING\r\n", b"PONG", 1)
        used = cpu_time(running.pid) - before
        if is_pull:
            subject = f"$JS.API.CONSUMER.DELETE.JOBS.{row.removesuffix('-pull')}"
            admin.exchange(admin.line(subject, b""), b'"success"', 1)
    return {"cpu": used * 1e6 / count}


def _watches(server: Server, users: int) -> dict[str, float]:
    with contextlib.ExitStack() as stack:
        running = _start(stack, users, server)
        for user in map("u{}".format, range(users)):
            client = _Client(running.port, user)
            stack.enter_context(client.socket)
            client.socket.sendall(f"SUB _INBOX.{user} 2\r\n".encode())
            # as the clients' libraries watch a bucket
            config = {
                "deliver_subject": f"_INBOX.{user}",
                "filter_subject": f"$KV.B.{user}.>",
                "deliver_policy": "last_per_subject",
                "ack_policy": "none",
                "flow_control": True,
                "idle_heartbeat": 5 * 10**9,
                "mem_storage": True,
            }
            client.create("CONSUMER.CREATE.KV_B", {"stream_name": "KV_B", "config": config})
            client.exchange(client.line(f"$KV.B.{user}.new", b"!"), b"!", 1)
        return {"memory": sample(running.pid).rss / 1e6}


def _plan(options: argparse.Namespace) -> Plan:
    raise_file_limit()
    ours, *peers = chosen_servers(options)
    restricted = dataclasses.replace(ours, key=_RESTRICTED, label=f"{ours.label}, with grants")
    stack = contextlib.ExitStack()
    started = cache(partial(_start, stack, 1))

    def run(row: str, server: Server) -> dict[str, float]:
        if row in _ROWS:
            return _cost(row, started(server), options.seconds)
        return _watches(server, options.users) if server is restricted else {}

    plan = plan_for(options.rows, [ours, restricted, *peers], run, options.seconds)
    return dataclasses.replace(plan, most_rounds={"watches": 1}, close=stack.close)


def _tables(found: Rounds) -> dict[str, str]:
    rows = found.medians({"cpu": "{:.3f}", "memory": "{:.0f}"})
    return {"Grants": table(["", "server", "µs of CPU per operation", "MB"], rows)}


BENCHMARK = Benchmark("grants", _plan, _tables)


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command line, and return its exit status: 1 if a run failed, 2 for wrong usage."""
    parser = argparse.ArgumentParser(
        prog="python -m bench.grants", description="Measure the same user with and without grants."
    )
    add_server_options(parser)
    add_round_options(parser)
    add, rows = parser.add_argument, [*_ROWS, "watches"]
    add("--rows", metavar="NAME", nargs="+", choices=rows, default=rows, help="%(choices)s")
    add("--seconds", type=float, default=0.3, help="of a run (default: %(default)s)")
    add("--users", type=int, default=10_000, help="with a watch each (default: %(default)s)")
    options = parser.parse_args(argv)
    if options.seconds <= 0 or options.users < 2:
        parser.error("--seconds must be above 0, and --users above 1")
    return BENCHMARK.run(options, argv)


if __name__ == "__main__":
    sys.exit(main())
