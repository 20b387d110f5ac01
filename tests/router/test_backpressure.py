"""The router reports who fills a long queue, once for each 64 KiB."""

from __future__ import annotations

from typing import Any

import pytest
from twisted.internet.task import deferLater

from pubsub.interfaces import IRouterBackend, PeerKind, RouterSettings, ServerPeer
from pubsub.router.subjects import is_watcher
from tests.router.devices import Fleet
from tests.router.recording import World
from tests.router.slow_stream import Slow

STEP = 65536
BURST = b"PUB a.b 1000\r\n%b\r\n" % bytes(1000) * 130
ACK = b"$JS.ACK.S.c.1.1.1.1.0"


def reader(fleet: Fleet, kind: str, *patterns: bytes, pending: int = 12 * STEP) -> Any:
    """A peer with pending output, which collects its reports."""
    peer: Any
    if kind == "MQTT":
        peer = fleet.device()
        peer.subscribe(patterns[0].replace(b".", b"/").replace(b"*", b"+").replace(b">", b"#"), 0)
    else:
        link, peer = fleet.attach("reader", kind=PeerKind[kind]), fleet.peers["reader"]
        for pattern in patterns:
            if kind == "CLIENT":
                link.subscribe(pattern, b"", pattern)
            else:
                link.peer = ServerPeer(account="$G")
                link.add_interest("$G", pattern, b"", 1, b"")
    peer.growth, peer.holds = [], []
    peer.queue_grew = lambda *report: peer.growth.append(report[:4])
    peer.delivery_congested = lambda *report: peer.holds.append(report)
    peer.link.pause_output()
    peer.link.write(bytes(pending))
    return peer


@pytest.fixture
def fleet(backend: IRouterBackend) -> Fleet:
    fleet = Fleet(backend, RouterSettings(max_pending=16 * STEP))
    fleet.attach("writer")
    return fleet


@pytest.mark.parametrize(
    ("kind", "patterns", "is_reported"),
    [
        *((kind, [b"a.*"], True) for kind in ("CLIENT", "MQTT", "LEAF", "ROUTE")),
        *((kind, [b">"], False) for kind in ("CLIENT", "MQTT", "LEAF", "ROUTE")),
        ("LEAF", [b">", b"*.*", b"a.*"], True),
        ("ROUTE", [b">", b"a.*"], True),
    ],
)
def test_publishers_and_consumers_are_reported_except_for_watchers(
    fleet: Fleet, kind: str, patterns: list[bytes], is_reported: bool
) -> None:
    peer = reader(fleet, kind, *patterns)
    fleet.feed("writer", BURST + BURST[:1016])
    assert peer.growth == [(fleet.peers["writer"], STEP, "$G", patterns[-1])] * 2 * is_reported
    fleet.router.publish("$G", b"a.b", ACK, b"", bytes(STEP))
    assert len(peer.holds) == is_reported


@pytest.mark.parametrize(("pending", "is_signalled"), [(33 * STEP, False), (1, True)])
def test_a_watcher_counts_before_its_route_closes_and_during_a_signal(
    fleet: Fleet, pending: int, is_signalled: bool
) -> None:
    peer = reader(fleet, "ROUTE", b">", pending=pending)
    peer.link.report_all_output(is_signalled)
    fleet.feed("writer", BURST)
    assert len(peer.growth) == 2


@pytest.mark.parametrize("kind", ["ROUTE", "LEAF"])
@pytest.mark.parametrize(
    ("subject", "pattern", "count"),
    [
        (b"$JS.API.DIRECT.GET.S", b"", 2),
        (b"$JS.hub.API.CONSUMER.MSG.NEXT.S.c", b"", 2),
        (b"$JS.API.DIRECT.GET.S", b">", 0),
        (b"$JS.API.STREAM.INFO.S", b"", 0),
    ],
)
def test_pulls_and_gets_are_reported_among_other_messages(
    fleet: Fleet, kind: str, subject: bytes, pattern: bytes, count: int
) -> None:
    peer, reads = reader(fleet, kind, pattern or subject, ACK, pending=1), []
    peer.reads_sent = lambda *report: reads.append(report)
    fleet.feed("writer", b"PUB %b in 0\r\n\r\nPUB %b 0\r\n\r\n" % (subject, ACK) * 254)
    assert reads == [(fleet.peers["writer"], "$G")] * count


def test_no_publisher_is_reported_with_no_fast_producer_stall(fleet: Fleet) -> None:
    fleet.router.settings = RouterSettings(max_pending=16 * STEP, no_fast_producer_stall=True)
    peer = reader(fleet, "LEAF", b"a.b")
    fleet.feed("writer", BURST)
    assert peer.growth == []


def test_a_link_with_little_output_reports_only_on_request(fleet: Fleet) -> None:
    fleet.router.settings = RouterSettings()
    peer = reader(fleet, "ROUTE", b"a.b", pending=1)
    for on, total in (False, 0), (True, 2), (False, 2):
        peer.link.report_all_output(on)
        fleet.feed("writer", BURST)
        assert len(peer.growth) == total


def test_the_queue_of_a_stream_counts_until_it_makes_no_progress(world: World) -> None:
    slow, fills = Slow(world), []
    slow.sink.max_bytes = lambda: 4 * STEP
    slow.work = (each for each in [deferLater(slow.clock, 10)])
    slow.publish(b"first")
    world.attach("writer")
    world.peers["writer"].slow_down = lambda queue, *_: fills.append(queue.fill)
    for share in 0.25, 0.5, 0.75:
        assert not slow.sink.collect(4 * STEP)
        world.feed("writer", b"PUB s %d\r\n%b\r\n" % (STEP, bytes(STEP)))
        assert fills[-1]() == pytest.approx(share, abs=0.01)
    slow.clock.advance(6)
    assert fills[-1]() == 0
    slow.clock.advance(4)
    assert (len(slow.stored), fills[-1]()) == (4, 0)


def test_only_the_widest_subscriptions_are_watchers() -> None:
    assert all(map(is_watcher, b"> * *.> _INBOX.> _INBOX_eu.*.* $JS.>".split()))
    assert not any(map(is_watcher, b"a a.> *.a _INBOX _INBOX.a.* $KV.a.>".split()))
