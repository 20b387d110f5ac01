"""A route that is slow, or accepts nothing, beside fast ones."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from pubsub.testing.child import ChildServer
from tests.faults.ears import Ear, Ears
from tests.hostile.peers import Peer
from tests.support.patience import wait_for
from tests.support.relay import Relay
from tests.support.servers import Cluster, needs_proc

pytestmark = needs_proc

MEBIBYTE = 1 << 20
PAYLOAD = b"PUB load 65536\r\n" + b"x" * 65536 + b"\r\n"
#: maximum number of messages in transit, so that fast subscribers never fall behind
BATCH = 8
#: The normal growth of a server's memory under load: pools of output blocks, the read buffer.
WORK = 28 * MEBIBYTE


def load(publisher: Peer, batches: int, *fast: Ear) -> None:
    """Publish ``batches`` times 512 KiB; before each batch, all of ``fast`` must have received the
    previous one."""
    counts = [len(ear.received) for ear in fast]
    for batch in range(1, batches + 1):
        publisher.send(PAYLOAD * BATCH)
        for ear, before in zip(fast, counts, strict=True):
            wanted = before + batch * BATCH
            wait_for(
                lambda ear=ear, wanted=wanted: len(ear.received) == wanted, "who is fast hears"
            )


def knows(cluster: Cluster, name: str, other: str, *subjects: str) -> bool:
    """Whether ``name`` has the interest of ``other`` in these subjects."""
    return set(cluster.remote_interest(name).get(other, ())) >= {
        (subject, "") for subject in subjects
    }


def slow_beside_fast(
    cluster: Cluster, relay_to: Callable[..., Relay], router: str, window: int
) -> tuple[ChildServer, ChildServer, ChildServer, Relay]:
    """Start three members: ``a`` has a slow link to ``c`` and a fast one to ``b``."""
    c = cluster.join("c", router)
    relay = relay_to(cluster.port("c"), window)
    extra = 'pool_size: 1, ping_interval: "29s", write_deadline: "60s"'
    a = cluster.join("a", router, relay.port, extra=extra, top="max_pending: 2MB")
    wait_for(lambda: cluster.meshed("a", "c"))
    b = cluster.join("b", router, "a")
    wait_for(cluster.meshed)
    return a, b, c, relay


@pytest.mark.parametrize("router", ["native", "python"])
def test_slow_route_has_a_bounded_queue_and_delays_no_other(
    cluster: Cluster, relay_to: Callable[..., Relay], ears: Ears, router: str
) -> None:
    """Of 160 MiB, at most 8 MiB wait for a link that carries 64 KiB a second."""
    a, b, c, relay = slow_beside_fast(cluster, relay_to, router, 4096)
    fast = [ears.listen(a, "load"), ears.listen(b, "load")]
    slow = ears.listen(c, "load", "after")
    wait_for(lambda: knows(cluster, "a", "b", "load") and knows(cluster, "a", "c", "after"))
    publisher = ears.publisher(a)
    load(publisher, 4, *fast)
    before = a.resident()
    relay.forth.rate, relay.forth.delay = 65536, 0.02
    load(publisher, 320, *fast)
    grown = a.resident() - before
    assert grown < 4 * 2 * MEBIBYTE + WORK
    assert "Slow Consumer Detected: " in a.log
    assert cluster.page("a", "varz")["slow_consumer_stats"]["routes"] > 0
    # the fast member was not treated as a slow one
    assert f"{cluster.peers('a') & {'b'}}" == "{'b'}"
    relay.forth.rate, relay.forth.delay = 0.0, 0.0
    wait_for(cluster.meshed, "the slow one is back")
    wait_for(lambda: knows(cluster, "a", "c", "load", "after"))
    publisher.send(b"PUB after 3\r\nend\r\n")
    wait_for(lambda: slow.payloads("after") == [b"end"])


def test_slow_route_delivers_everything_in_order(
    cluster: Cluster, relay_to: Callable[..., Relay], ears: Ears, kind: str
) -> None:
    """With high latency and small windows; other connections are not delayed."""
    a, b, c, relay = slow_beside_fast(cluster, relay_to, kind, 4096)
    for direction in (relay.forth, relay.back):
        direction.delay = 0.05
    far, near = ears.listen(c, "x"), [ears.listen(a, "x"), ears.listen(b, "x")]
    wait_for(lambda: knows(cluster, "a", "b", "x") and knows(cluster, "a", "c", "x"))
    publisher = ears.publisher(a)
    numbers = [b"%d" % number for number in range(2000)]
    publisher.send(b"".join(b"PUB x %d\r\n%b\r\n" % (len(each), each) for each in numbers))
    for ear in near:
        wait_for(lambda ear=ear: ear.payloads("x") == numbers, "near by")
    wait_for(lambda: far.payloads("x") == numbers, "far away")
    assert cluster.meshed()


@pytest.mark.parametrize("router", ["native", "python"])
def test_blocked_route_is_closed_after_write_deadline(
    cluster: Cluster, relay_to: Callable[..., Relay], ears: Ears, router: str
) -> None:
    """Not only with the next PING, half a minute later; then it reconnects."""
    b = cluster.join("b", router)
    relay = relay_to(cluster.port("b"), 4096)
    extra = 'ping_interval: "29s", write_deadline: "400ms"'
    a = cluster.join("a", router, relay.port, extra=extra)
    here, there = ears.listen(a, "load"), ears.listen(b, "load", "after")
    wait_for(lambda: knows(cluster, "a", "b", "load", "after"))
    relay.hold(relay.forth, relay.back)
    publisher = ears.publisher(a)
    load(publisher, 40, here)
    text = "Slow Consumer Detected: WriteDeadline of 0.4s exceeded with "
    wait_for(lambda: text in a.log, "it is closed")
    wait_for(lambda: "Slow Consumer (Write Deadline)" in a.log)
    assert "Stale Connection" not in a.log
    relay.release(relay.forth, relay.back)
    wait_for(lambda: knows(cluster, "a", "b", "load", "after"), "it is back")
    publisher.send(b"PUB after 3\r\nend\r\n")
    wait_for(lambda: there.payloads("after") == [b"end"])
