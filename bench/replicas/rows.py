"""What is measured on three servers. Messages have 128 bytes, and clients use the leader."""

from __future__ import annotations

import contextlib
import json
import os
import signal
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

from bench.generator import Failure, build, converse
from bench.replicas.cluster import Cluster, acknowledged
from bench.replicas.restart import publish_through_restart
from bench.requester import Requester

__all__ = ["ROWS", "Row", "Work"]

_STREAM = "BENCH"
_BUCKET = {"max_msgs_per_subject": 1, "discard": "new", "allow_rollup_hdrs": True}
#: The number of messages that a consumer reads.
_BACKLOG = 300_000
#: Maximum seconds for one run of the load generator.
_DEADLINE = 300.0
#: Seconds that streams have to come to rest, which includes the last sync of their replicas; and
#: for which their CPU time is measured then.
_REST, _IDLE = 12.0, 3.0


@dataclass(frozen=True)
class Work:
    """The size of a run."""

    seconds: float
    #: the divisor of all numbers of messages and streams
    scale: int

    def part_of(self, count: int) -> int:
        """Return the number to use in place of a row's own."""
        return max(count // self.scale, 1)


@dataclass(frozen=True)
class Row:
    """One measurement."""

    name: str
    #: may contain ``{}`` for ``count``
    title: str
    measure: Callable[[Cluster, Work, int], Mapping[str, float]]
    count: int = 0
    #: whether a peer is also measured with ``sync_interval: always``
    synced: bool = False
    #: whether it is measured unless ``--rows`` selects others
    usual: bool = True


def _config(replicas: int, name: str = _STREAM, **more: object) -> dict[str, Any]:
    subjects = [f"{name.lower()}.>"]
    return {"name": name, "subjects": subjects, "storage": "file", "num_replicas": replicas, **more}


def _load(
    cluster: Cluster, arguments: Sequence[object], replicas: int = 3, **more: object
) -> tuple[Mapping[str, float], float]:
    """Run the generator; return its results, and the CPU time of all servers."""
    cluster.request(f"STREAM.CREATE.{_STREAM}", **_config(replicas, **more))
    port = cluster.leader(_STREAM, replicas).port
    limits = "," + json.dumps({"num_replicas": replicas, **more})[1:-1]
    command = [build(), *arguments, "--port", port, "--limits", limits]
    done, before, after = converse([*map(str, command)], _DEADLINE, cluster.sample)
    return done, after.cpu_seconds - before.cpu_seconds


def _store(
    in_flight: int, subjects: int, more: Mapping[str, Any], cluster: Cluster, work: Work, _: int
) -> dict[str, float]:
    arguments = ["--in-flight", in_flight, "--subjects", subjects, "--seconds", work.seconds]
    done, cpu = _load(cluster, ["storing", *arguments], **more)
    return {"rate": done["store_rate"], "cpu": 1e6 * cpu / done["stored"]}


def _pull(retention: str, cluster: Cluster, work: Work, _: int) -> dict[str, float]:
    arguments = ["consuming", "--pull", "--count", work.part_of(_BACKLOG)]
    done, _cpu = _load(cluster, arguments, retention=retention)
    return {"rate": done["consume_rate"]}


def _take_over(ending: signal.Signals, cluster: Cluster, work: Work, _: int) -> dict[str, float]:
    """End the leader of a busy stream. A stopped process is silent, but keeps its connections."""
    _load(cluster, ["storing", "--in-flight", 1, "--seconds", min(work.seconds, 0.5)])
    leader = cluster.leader(_STREAM, 3)
    follower = next(member for member in cluster.members if member is not leader)
    os.kill(leader.pid, ending)
    began = time.monotonic()
    acknowledged(follower, "bench.next", bytes(128), every=0.01)
    return {"seconds": time.monotonic() - began}


def _catch_up(cluster: Cluster, work: Work, count: int) -> dict[str, float]:
    _load(cluster, ["filling", "--count", count], replicas=1)
    began = time.monotonic()
    cluster.request(f"STREAM.UPDATE.{_STREAM}", **_config(2))
    old = cluster.leader(_STREAM, 2)
    seconds = time.monotonic() - began
    # the new replica has to show that it has the messages
    while cluster.leader(_STREAM, 2) is old:
        cluster.request(f"STREAM.LEADER.STEPDOWN.{_STREAM}")
    if cluster.request(f"STREAM.INFO.{_STREAM}")["state"]["messages"] != count:
        raise Failure("the new replica lacks messages")
    return {"seconds": seconds}


def _create_streams(cluster: Cluster, count: int) -> list[str]:
    """Create streams with one message each; return their names."""
    cluster.request(f"STREAM.CREATE.{_STREAM}", **_config(3))
    names = [f"S{number}" for number in range(count)]
    with contextlib.closing(Requester(cluster.members[0])) as requester:
        for start in range(0, count, 50):
            some = names[start : start + 50]
            requester.request_all((f"STREAM.CREATE.{name}", _config(3, name)) for name in some)
    for name in names:
        # nats-server may answer a creation before the other servers know the subjects
        acknowledged(cluster.members[0], f"{name.lower()}.a", bytes(128), every=0.25)
    return names


def _restart(cluster: Cluster, work: Work, count: int) -> dict[str, float]:
    names = _create_streams(cluster, count)
    for name in names:
        config = {"durable_name": "C", "ack_policy": "explicit"}
        cluster.request(f"CONSUMER.CREATE.{name}.C", stream_name=name, config=config)
    time.sleep(_REST / work.scale)
    return publish_through_restart(cluster, [f"{name.lower()}.a" for name in names])


def _rest(cluster: Cluster, work: Work, count: int) -> dict[str, float]:
    _create_streams(cluster, count)
    time.sleep(_REST / work.scale)
    before, began = cluster.sample(), time.monotonic()
    time.sleep(_IDLE / work.scale)
    after, seconds = cluster.sample(), time.monotonic() - began
    return {
        "load": 100 * (after.cpu_seconds - before.cpu_seconds) / seconds,
        "memory": after.rss / 2**20,
    }


ROWS = (
    Row("many", "stored, 4,096 in flight", partial(_store, 4096, 1, {}), synced=True),
    Row("one", "stored, one in flight", partial(_store, 1, 1, {}), synced=True),
    Row("bucket", "put into 10,000 keys, 4,096 in flight", partial(_store, 4096, 10_000, _BUCKET)),
    Row("pull", "pulled and acknowledged", partial(_pull, "limits")),
    Row("queue", "a work queue emptied", partial(_pull, "workqueue")),
    Row("kill", "next acknowledgement after kill -9", partial(_take_over, signal.SIGKILL)),
    Row(
        "silence",
        "next acknowledgement after the leader falls silent",
        partial(_take_over, signal.SIGSTOP),
    ),
    Row("catch-up", "a new replica gets {} messages", _catch_up, 5_000_000),
    Row("restart", "a server with {} streams restarts", _restart, 1000),
    Row("idle", "{} idle streams", _rest, 1000),
    Row("fleet", "{} idle streams", _rest, 10_000, usual=False),
)
