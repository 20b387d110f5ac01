"""The work on many consumers, and on one with many unacknowledged messages."""

from __future__ import annotations

import contextlib
import itertools
from collections.abc import Iterator

from bench.clients import wait_for
from bench.growth.site import HOUR, Site, expect

__all__ = [
    "acknowledge",
    "add_waiting",
    "churn",
    "leave_unacknowledged",
    "restart_unacknowledged",
    "temporary",
    "wake_one",
]

#: as clients configure the consumers of watches and ordered reading
_TEMPORARY = {"ack_policy": "none", "mem_storage": True, "inactive_threshold": HOUR}
_DURABLE = {"ack_policy": "explicit", "ack_wait": HOUR, "max_ack_pending": -1}
#: The number of consumers that exist at a time while they are created and dropped.
_AT_ONCE = 100
#: A prime, so that its multiples visit all consumers or messages in a scattered order.
_STRIDE = 7919


def _creation(stream: str, name: str, config: dict[str, object]) -> tuple[str, dict[str, object]]:
    body: dict[str, object] = {"stream_name": stream, "config": {"name": name, **config}}
    return f"CONSUMER.CREATE.{stream}.{name}", body


@contextlib.contextmanager
def temporary(site: Site, stream: str, name: str, pending: int, **config: object) -> Iterator[None]:
    """A context manager with a consumer in memory, which has to begin with so many messages."""
    (info,) = site.api.request_all([_creation(stream, name, {**_TEMPORARY, **config})])
    expect(info["num_pending"] + info["delivered"]["consumer_seq"], pending, "pending messages")
    yield
    site.api.request(f"CONSUMER.DELETE.{stream}.{name}")


def add_waiting(site: Site) -> float:
    """Create durable consumers, each with its own filter and a pull request that waits."""
    site.add_stream("S", max_consumers=site.size)
    names = [f"c{number}" for number in range(site.size)]
    requests = (
        _creation("S", name, {**_DURABLE, "durable_name": name, "filter_subject": f"S.{name}.>"})
        for name in names
    )
    cost = site.cost(lambda: site.request_all(requests))
    expect(site.state("S")["consumer_count"], site.size, "consumers")
    for name in names:
        site.ask("S", name, 1_000_000)
    site.reader.sync()
    return cost


def wake_one(site: Site) -> float:
    """Store one message, and wait until its consumer has delivered it."""

    def publish(turn: int) -> None:
        subject = f"S.c{turn * _STRIDE % site.size}.a"
        site.api.store([subject.encode()])
        expect(site.receive(1), subject, "delivered")

    return site.cost_of_each(publish)


def churn(site: Site) -> float:
    """Create and delete consumers in memory."""
    site.add_stream("S")
    site.api.store([b"S.a"])

    def work() -> None:
        for start in range(0, site.size, _AT_ONCE):
            names = [f"c{number}" for number in range(start, min(start + _AT_ONCE, site.size))]
            site.request_all(
                _creation("S", name, {**_TEMPORARY, "filter_subject": f"S.{name}"})
                for name in names
            )
            site.request_all((f"CONSUMER.DELETE.S.{name}", None) for name in names)

    cost = site.cost(work)
    expect(site.state("S")["consumer_count"], 0, "consumers")
    return cost


def _expect_unacknowledged(site: Site) -> None:
    info = site.api.request("CONSUMER.INFO.S.c")
    expect(info["num_ack_pending"], site.size, "unacknowledged messages")


def leave_unacknowledged(site: Site) -> float:
    """Deliver messages that are not acknowledged."""
    site.add_stream("S")
    site.api.store(itertools.repeat(b"S.a", site.size))
    site.request_all([_creation("S", "c", {**_DURABLE, "durable_name": "c"})])
    cost = site.cost(lambda: site.pull("S", "c", site.size))
    _expect_unacknowledged(site)
    return cost


def acknowledge(site: Site) -> float:
    """Acknowledge the oldest message, and store and deliver a new one."""

    def replace(turn: int) -> None:
        # both sequences of a message are the same here
        subject = f"$JS.ACK.S.c.1.{turn + 1}.{turn + 1}.0.0"
        site.api.publish(b"", subject, b"+ACK")
        answers = site.api.client.messages
        wait_for([site.api.client], lambda: bool(answers), 60, "no answer to an acknowledgement")
        answers.clear()
        site.api.store([b"S.a"])
        site.pull("S", "c", 1)

    cost = site.cost_of_each(replace)
    _expect_unacknowledged(site)
    return cost


def restart_unacknowledged(site: Site) -> float:
    """Restart, and count the unacknowledged messages."""
    return site.restart(lambda: _expect_unacknowledged(site))
