"""One server restarts while a client of another one publishes at a steady rate."""

from __future__ import annotations

import contextlib
import json
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from random import Random

from bench.clients import Client, wait_for
from bench.generator import Failure
from bench.replicas.cluster import Cluster

__all__ = ["publish_through_restart"]

#: Messages per second.
_RATE = 200
#: Seconds after which a publish has failed, as in the client libraries.
_TIMEOUT = 5.0
#: More seconds than :meth:`Cluster.restart` can take.
_DEADLINE = 900.0


def publish_through_restart(cluster: Cluster, subjects: Sequence[str]) -> dict[str, float]:
    """Publish to random subjects, without retries, until the last server is healthy again."""
    first, chance = cluster.members[0], Random(1)
    sent: list[float] = []
    answered: set[int] = set()
    latencies: dict[int, float] = {}

    def publish() -> None:
        subject = chance.choice(subjects).encode()
        client.send(b"PUB %s _INBOX.restart.%d 128\r\n%s\r\n" % (subject, len(sent), bytes(128)))
        sent.append(time.monotonic())

    def is_answered() -> bool:
        for message in client.messages:
            number = int(message.subject.rpartition(".")[2])
            answered.add(number)
            if message.payload and "error" not in json.loads(message.payload):
                latencies.setdefault(number, time.monotonic() - sent[number])
        client.messages.clear()
        return len(answered) == len(sent)

    def has_restarted() -> bool:
        is_answered()
        return restart.done()

    client = Client(first.port, first.server.label)
    with contextlib.closing(client), ThreadPoolExecutor(1) as thread:
        client.send(b"SUB _INBOX.restart.* 1\r\n")
        restart = thread.submit(cluster.restart, len(cluster.members) - 1)
        wait_for([client], has_restarted, _DEADLINE, "no restart", publish, 1 / _RATE)
        seconds = restart.result()
        # missing answers count as errors
        with contextlib.suppress(Failure):
            wait_for([client], is_answered, _TIMEOUT, "no answer")
    timely = [each for each in latencies.values() if each <= _TIMEOUT]
    if not timely:
        raise Failure("no publish succeeded during the restart")
    return {"seconds": seconds, "errors": len(sent) - len(timely), "worst": 1000 * max(timely)}
