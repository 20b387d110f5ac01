"""``python -m bench.turns``: measures what turns and priorities gain, and what they cost."""

from __future__ import annotations

import argparse
import contextlib
import json
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from random import Random
from typing import Any

from bench import go_programs
from bench.clients import Client, wait_for
from bench.everyday.rows import SETUPS, build_load, running
from bench.generator import Failure
from bench.procfs import cpu_time
from bench.rounds import Benchmark, Plan, Rounds, add_round_options, plan_for
from bench.servers import Server, add_server_options, chosen_servers

__all__ = ["BENCHMARK", "main"]

#: The subjects are ``S.TENANT.PRIORITY``.
_ORDERS: dict[str, dict[str, str]] = {
    "plain": {},
    "turns": {"pubsub.key_order": "turns", "pubsub.key_tokens": "2"},
    "priorities": {"pubsub.priorities": "urgent,normal,bulk", "pubsub.priority_token": "3"},
}
_ORDERS["both"] = _ORDERS["turns"] | _ORDERS["priorities"]
_ROWS = ["flood-turns", "flood-priorities", "jobs", "backlog"]
_KEYS, _SMALL, _PATIENCE = 100, 10, 60.0
_PAYLOAD = b"x" * 128


class _Worker:
    """The only client of a work queue ``S`` with the consumer ``w``."""

    def __init__(self, client: Client) -> None:
        self._client = client
        client.send(b"SUB in 1\r\n")
        self.ask("STREAM.CREATE.S", name="S", subjects=["S.>"], retention="workqueue")

    def _exchange(self, data: bytes, count: int) -> list[Any]:
        client = self._client
        client.messages.clear()
        client.send(data)
        wait_for([client], lambda: len(client.messages) >= count, _PATIENCE, "no answer")
        return client.messages

    def ask(self, api: str, **fields: object) -> Any:
        body = json.dumps(fields).encode() if fields else b""
        line = b"PUB $JS.API.%b in %d\r\n%b\r\n" % (api.encode(), len(body), body)
        if "error" in (answer := json.loads(self._exchange(line, 1)[0].payload)):
            raise Failure(f"{api}: {answer['error']}")
        return answer

    def publish(self, subjects: Sequence[str]) -> None:
        for start in range(0, len(subjects), 1000):
            part = subjects[start : start + 1000]
            lines = (b"PUB S.%b in 128\r\n%b\r\n" % (each.encode(), _PAYLOAD) for each in part)
            self._exchange(b"".join(lines), len(part))

    def add_consumer(self, metadata: Mapping[str, str]) -> None:
        """Create it, and wait until it has sorted its backlog."""
        config = {"durable_name": "w", "ack_policy": "explicit", "metadata": metadata}
        self.ask("CONSUMER.CREATE.S.w", stream_name="S", config=config)
        while self.ask("CONSUMER.INFO.S.w").get("sorting", {}).get("num_unsorted"):
            time.sleep(0.01)

    def work(self, batch: int) -> list[str]:
        """Fetch and acknowledge jobs; return their subjects."""
        body = b'{"batch":%d}' % batch
        pull = b"PUB $JS.API.CONSUMER.MSG.NEXT.S.w in %d\r\n%b\r\n" % (len(body), body)
        jobs = self._exchange(pull, batch)
        self._client.send("".join(f"PUB {job.reply} 0\r\n\r\n" for job in jobs).encode())
        return [job.subject for job in jobs]


@contextlib.contextmanager
def _queue(server: Server) -> Iterator[tuple[_Worker, int]]:
    """Yield the worker of a new server, and that server's process id."""
    with (
        running(build_load(), SETUPS["one"], server) as ((member,), _),
        contextlib.closing(Client(member.port, server.label)) as client,
    ):
        yield _Worker(client), member.pid


def _flood(server: Server, metadata: Mapping[str, str], jobs: int) -> dict[str, float]:
    with _queue(server) as (worker, _):
        worker.add_consumer(metadata)
        worker.publish(["flood.bulk"] * jobs + ["small.urgent"] * _SMALL)
        start, seen, deliveries = time.monotonic(), 0, 0
        while seen < _SMALL:
            seen += worker.work(_SMALL).count("S.small.urgent")
            deliveries += _SMALL
        return {"wait": 1000 * (time.monotonic() - start), "deliveries": deliveries}


def _backlog(server: Server, metadata: Mapping[str, str], jobs: int) -> dict[str, float]:
    chance, ranks = Random(1), ("urgent", "normal", "bulk")
    with _queue(server) as (worker, pid):
        worker.publish([f"{chance.randrange(_KEYS)}.{chance.choice(ranks)}" for _ in range(jobs)])
        before = cpu_time(pid)
        worker.add_consumer(metadata)
        for _ in range(jobs // 100):
            worker.work(100)
        worker.ask("CONSUMER.INFO.S.w")
        return {"cpu": 1e6 * (cpu_time(pid) - before) / jobs}


def _jobs(server: Server, metadata: Mapping[str, str], seconds: float) -> dict[str, float]:
    """The row ``jobs`` of ``bench.everyday``, whose subjects have no priority that is listed."""
    program, flags = build_load(), [f"-t={seconds}", f"-keys={_KEYS}"]
    flags.append(f"-metadata={json.dumps(metadata)}")
    with running(program, SETUPS["one"], server) as (_, access):
        found = json.loads(go_programs.output(program, *access, *flags, "jobs"))
    if found["error"]:
        raise Failure(found["error"][0])
    return {"rate": found["rate"], "cpu": found["cpu"]}


def _plan(options: argparse.Namespace) -> Plan:
    def run(row: str, server: Server) -> dict[str, float]:
        if row.startswith("flood-"):
            return _flood(server, _ORDERS[row.removeprefix("flood-")], options.jobs)
        measure, size = (_jobs, options.seconds) if row == "jobs" else (_backlog, options.jobs)
        return {
            f"{order} {name}": value
            for order in (_ORDERS if server.ours else ["plain"])
            for name, value in measure(server, _ORDERS[order], size).items()
        }

    return plan_for(options.rows, chosen_servers(options), run, options.seconds)


def _tables(found: Rounds) -> dict[str, str]:
    metrics = {
        "deliveries": ("deliveries", "{:,.0f}"),
        "wait": ("wait, ms", "{:,.1f}"),
        **{f"{order} rate": (f"{order}, jobs a second", "{:,.0f}") for order in _ORDERS},
        **{f"{order} cpu": (f"{order}, µs of CPU for a job", "{:.1f}") for order in _ORDERS},
    }
    return {"Turns and priorities": found.comparison(metrics)}


BENCHMARK = Benchmark("turns", _plan, _tables)


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command line, and return its exit status: 1 if a run failed, 2 for wrong usage."""
    parser = argparse.ArgumentParser(
        prog="python -m bench.turns", description="Measure work queues with turns and priorities."
    )
    add_server_options(parser)
    add_round_options(parser)
    add = parser.add_argument
    add("--rows", metavar="NAME", nargs="+", choices=_ROWS, default=_ROWS, help="%(choices)s")
    add("--seconds", type=float, default=1.5, help="of a run of jobs (default: %(default)s)")
    add("--jobs", type=int, default=100_000, help="of a flood or a backlog (default: %(default)s)")
    options = parser.parse_args(argv)
    if options.seconds <= 0 or options.jobs < 1 or options.jobs % 100:
        parser.error("--seconds must be above 0, and --jobs a multiple of 100")
    return BENCHMARK.run(options, argv)


if __name__ == "__main__":
    sys.exit(main())
