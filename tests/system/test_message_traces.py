"""Reports about single messages."""

from __future__ import annotations

import gzip
import json
from collections.abc import Callable
from typing import Any, cast

import pytest

from pubsub.errors import PublishPermissionViolation
from pubsub.interfaces import ILink, InternalMessage, PeerKind, ServerPeer
from pubsub.system.bus import SystemBus
from pubsub.system.message_traces import MOST_DELIVERIES, MessageTrace, MessageTracer
from pubsub.values.accounts import AccountOptions, TraceOptions
from pubsub.wire.traces import UNSUPPORTED, UNSUPPORTED_ONLY, requested_trace


class Bus:
    """Records what is published."""

    def __init__(self) -> None:
        self.published: list[tuple[bytes, bytes, str, bytes]] = []
        self.fails = False
        self.server = self
        self.inboxes: dict[bytes, Callable[[InternalMessage], object]] = {}

    def internal_client(self, account: str) -> Bus:
        return self

    def subscribe(self, subject: bytes, callback: Callable[[InternalMessage], object]) -> None:
        self.inboxes[subject] = callback

    def now(self) -> float:
        return 0.0

    def stamp(self) -> dict[str, str]:
        return {"name": "here"}

    def publish_text(
        self, subject: bytes, text: bytes, account: str = "", headers: bytes = b""
    ) -> None:
        if self.fails:
            raise RuntimeError("no router")
        self.published.append((subject, text, account, headers))


class Link:
    """The parts of a link that a trace reads."""

    def __init__(self, kind: PeerKind, account: str = "A", tracing: bool = True) -> None:
        self.kind = kind
        self.cid = 5
        self.account = account
        self.peer = ServerPeer(tracing=tracing)


CLIENT = cast(ILink, Link(PeerKind.CLIENT))
TS = "1970-01-01T00:00:00Z"


@pytest.fixture
def bus() -> Bus:
    return Bus()


def begin(
    bus: Bus | None,
    *lines: str,
    link: ILink = CLIENT,
    chosen: TraceOptions | None = None,
    chance: float = 0.0,
) -> MessageTrace | bytes | None:
    """Begin a trace in an account that has ``chosen`` a destination."""
    headers = "\r\n".join(["NATS/1.0", *lines, "", ""]).encode()
    account = AccountOptions("A", trace=chosen)
    tracer = MessageTracer(cast(SystemBus, bus), {"A": account}.get, lambda: chance)
    return tracer.begin(link, "me", "A", b"x", headers, 40)


def started(bus: Bus, *lines: str, link: ILink = CLIENT) -> MessageTrace:
    trace = begin(bus, "Nats-Trace-Dest: t", *lines, link=link)
    assert isinstance(trace, MessageTrace)
    return trace


PARENT = "traceparent: 00-a-b-01"


def test_sampled_flag_requests_reports_to_the_destination_of_the_account(bus: Bus) -> None:
    assert begin(bus, PARENT) is None
    trace = begin(bus, PARENT, "Nats-Trace-Only: true", chosen=TraceOptions("t"))
    assert isinstance(trace, MessageTrace)
    assert not trace.only
    trace.finish()
    header = {"Nats-Trace-Only": ["true"], "traceparent": ["00-a-b-01"]}
    assert report(bus)["request"]["header"] == header


def test_only_the_first_server_takes_a_sample(bus: Bus) -> None:
    options = TraceOptions("t", 20)
    assert isinstance(begin(bus, PARENT, chosen=options, chance=0.19), MessageTrace)
    disabled = begin(bus, PARENT, chosen=options, chance=0.2)
    assert isinstance(disabled, bytes)
    assert b"\r\nNats-Trace-Dest: trace disabled\r\n" in disabled
    route = cast(ILink, Link(PeerKind.ROUTE))
    assert isinstance(begin(bus, PARENT, link=route, chosen=options, chance=0.9), MessageTrace)


def test_reports_of_a_service_return_to_the_account_of_the_requester(bus: Bus) -> None:
    headers = b"NATS/1.0\r\nNats-Trace-Dest: t\r\n\r\n"
    changed = started(bus).continue_in("E", headers)
    (inbox,) = bus.inboxes
    destination = requested_trace(changed)
    assert destination is not None
    subject = destination["Nats-Trace-Dest"][0].encode()
    assert subject.startswith(inbox.removesuffix(b">"))
    bus.inboxes[inbox](InternalMessage(subject, b"", b"", b"report"))
    assert bus.published == [(b"t", b"report", "A", b"")]


def report(bus: Bus) -> dict[str, Any]:
    ((subject, text, account, _),) = bus.published
    assert (subject, account) == (b"t", "A")
    found: dict[str, Any] = json.loads(text)
    return found


def test_report_has_the_request_and_the_steps_in_their_order(bus: Bus) -> None:
    trace = started(bus, "B: 1", "B: 2")
    trace.mapped(b"y")
    trace.imported("C", b"y", b"z")
    trace.exported("D", b"d")
    trace.delivered(cast(ILink, Link(PeerKind.CLIENT, "E")), "you", b"y.*", b"q", "")
    trace.delivered(CLIENT, "", b"y", b"", "too slow")
    trace.stored("S", b"y", True, "")
    trace.stored("S", b"y", False, "full")
    trace.finish()
    found = report(bus)
    assert found["server"] == {"name": "here"}
    assert found["request"] == {
        "header": {"B": ["1", "2"], "Nats-Trace-Dest": ["t"]},
        "msgsize": 40,
    }
    assert [{k: v for k, v in event.items() if k != "ts"} for event in found["events"]] == [
        {"type": "in", "kind": 0, "cid": 5, "name": "me", "acc": "A", "subj": "x"},
        {"type": "sm", "to": "y"},
        {"type": "si", "acc": "C", "from": "y", "to": "z"},
        {"type": "se", "acc": "D", "to": "d"},
        {"type": "eg", "kind": 0, "cid": 5, "name": "you", "acc": "E", "sub": "y.*", "queue": "q"},
        {"type": "eg", "kind": 0, "cid": 5, "sub": "y", "error": "too slow"},
        {"type": "js", "stream": "S", "subject": "y"},
        {"type": "js", "stream": "S", "subject": "y", "nointerest": True, "error": "full"},
    ]
    assert {event["ts"] for event in found["events"]} == {TS}


def test_hops_are_numbered_along_the_way(bus: Bus) -> None:
    route = cast(ILink, Link(PeerKind.ROUTE))
    trace = started(bus, "Nats-Trace-Hop: 2", link=route)
    for number in (1, 2):
        headers = trace.next_hop(route, "there", b"NATS/1.0\r\nNats-Trace-Hop: 2\r\n\r\n")
        assert headers == b"NATS/1.0\r\nNats-Trace-Hop: 2.%d\r\n\r\n" % number
        trace.delivered(route, "there", b"", b"", "")
    trace.finish()
    found = report(bus)
    assert found["hops"] == 2
    assert [event.get("hop") for event in found["events"]] == [None, "2.1", "2.2"]


def test_clients_cannot_choose_their_hop(bus: Bus) -> None:
    trace = started(bus, "Nats-Trace-Hop: 2")
    assert trace.next_hop(cast(ILink, Link(PeerKind.LEAF)), "", b"") == (
        b"Nats-Trace-Hop: 1\r\n\r\n"
    )


@pytest.mark.parametrize(("only", "reason"), [(False, UNSUPPORTED), (True, UNSUPPORTED_ONLY)])
def test_old_servers_are_listed_with_the_reason(bus: Bus, only: bool, reason: str) -> None:
    old = cast(ILink, Link(PeerKind.GATEWAY, tracing=False))
    trace = started(bus, f"Nats-Trace-Only: {only}")
    headers = trace.next_hop(old, "old", b"NATS/1.0\r\n\r\n")
    assert (headers is None) == only
    if not only:
        trace.delivered(old, "old", b"", b"", "")
    trace.finish()
    assert report(bus)["events"][1]["error"] == reason


def test_refused_messages_have_the_error(bus: Bus) -> None:
    trace = started(bus)
    trace.refused(PublishPermissionViolation(b"x"))
    trace.finish()
    assert report(bus)["events"][0]["error"] == 'Permissions Violation for Publish to "x"'


def test_report_waits_for_all_parts_of_the_server(bus: Bus) -> None:
    trace = started(bus)
    trace.hold()
    trace.finish()
    assert bus.published == []
    trace.finish()
    assert len(bus.published) == 1


def test_report_has_a_limited_size(bus: Bus) -> None:
    trace = started(bus)
    for _ in range(MOST_DELIVERIES + 5):
        trace.delivered(CLIENT, "", b"x", b"", "")
    trace.finish()
    assert len(report(bus)["events"]) == 1 + MOST_DELIVERIES


def test_server_itself_is_no_subscriber(bus: Bus) -> None:
    trace = started(bus)
    trace.delivered(cast(ILink, Link(PeerKind.INTERNAL)), "", b"x", b"", "")
    trace.finish()
    assert len(report(bus)["events"]) == 1


def test_report_is_compressed_on_request(bus: Bus) -> None:
    started(bus, "Accept-Encoding: gzip").finish()
    ((_, text, _, headers),) = bus.published
    assert headers == b"NATS/1.0\r\nContent-Encoding: gzip\r\n\r\n"
    assert json.loads(gzip.decompress(text))["server"] == {"name": "here"}


@pytest.mark.parametrize("dest", ["a..b", "a.*", "a b", "a\tb", "a\rb", "a\nb"])
def test_invalid_destinations_are_ignored_but_nothing_is_delivered_by_mistake(
    bus: Bus, dest: str
) -> None:
    assert begin(bus, f"Nats-Trace-Dest: {dest}") is None
    trace = begin(bus, f"Nats-Trace-Dest: {dest}", "Nats-Trace-Only: 1")
    assert isinstance(trace, MessageTrace)
    assert trace.destination == b""
    trace.finish()
    assert bus.published == []


def test_without_a_system_account_there_are_no_reports() -> None:
    trace = begin(None, "Nats-Trace-Dest: t", "Nats-Trace-Only: 1")
    assert isinstance(trace, MessageTrace)
    assert trace.only
    trace.finish()


def test_failing_report_is_logged(bus: Bus, logged_failures: Any) -> None:
    bus.fails = True
    started(bus).finish()
    assert len(logged_failures.flush(RuntimeError)) == 1
