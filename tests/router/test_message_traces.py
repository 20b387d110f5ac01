"""Messages whose headers request a report about their deliveries."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
from twisted.internet.task import Clock
from zope.interface.verify import verifyObject

from pubsub.interfaces import ILink, IMessageTrace, IMessageTracer, IRouterBackend, PeerKind
from pubsub.values.services import ServiceRoute
from pubsub.wire.traces import NO_ECHO, SUBSCRIPTION_DENIED, disable_trace
from tests.router.importing import Prefix, Streams
from tests.router.recording import QUIET, World
from tests.router.serving import add_interest, gateway, leaf, route, use
from tests.router.tracing import Trace, Tracer

CLIENT, ROUTE, GATEWAY, LEAF = PeerKind.CLIENT, PeerKind.ROUTE, PeerKind.GATEWAY, PeerKind.LEAF
TRACED = b"NATS/1.0\r\nNats-Trace-Dest: t\r\n\r\n"
ONLY = b"NATS/1.0\r\nNats-Trace-Dest: t\r\nNats-Trace-Only: true\r\n\r\n"


def written(headers: bytes, subject: bytes = b"x", kind: PeerKind = CLIENT) -> bytes:
    """A message in the protocol of that kind of peer."""
    verb = {CLIENT: b"HPUB", LEAF: b"HMSG"}.get(kind, b"HMSG $G")
    return b"%b %b %d %d\r\n%bhi\r\n" % (verb, subject, len(headers), len(headers) + 2, headers)


@pytest.fixture
def world(backend: IRouterBackend) -> World:
    """A router with a tracer, and the client ``a``."""
    world = World(backend)
    world.router.set_message_tracer(Tracer(world.log))
    world.attach("a")
    return world


def steps(world: World, data: bytes, name: str = "a") -> list[tuple[Any, ...]]:
    """Feed input, and return what was recorded, without the beginning and the end."""
    world.calls()
    world.feed(name, data)
    first, *calls = world.calls()
    assert first[0] == "begin"
    return calls[: calls.index(("finish", 0))]


def test_interfaces_are_provided() -> None:
    assert verifyObject(IMessageTracer, Tracer([]))
    assert verifyObject(IMessageTrace, Trace([], b"t", False))


def test_traced_answer_reaches_the_tickets_of_mqtt(world: World) -> None:
    tickets = world.router.mqtt_tickets("$G", b"tickets")
    assert steps(world, written(TRACED, b"tickets.1")) == []
    assert world.output("a") == b""
    tickets.close()


@pytest.mark.parametrize("headers", [TRACED, ONLY])
def test_deliveries_and_reasons_against_them_are_reported(world: World, headers: bytes) -> None:
    world.attach("b").set_permissions(None, None, lambda subject, queue: not queue)
    world.attach("c")
    world.attach("quiet", replace(QUIET, echo=False))
    world.feed("b", b"SUB x 1\r\nSUB x denied 2\r\n")
    world.feed("c", b"SUB * 3\r\nSUB x g 4\r\nUNSUB 3 1\r\n")
    world.feed("quiet", b"SUB x 5\r\n")
    world.output("b")
    assert steps(world, written(headers), "quiet") == [
        ("delivered", "b", b"x", b"", ""),
        ("delivered", "c", b"*", b"", ""),
        ("delivered", "quiet", b"x", b"", NO_ECHO),
        ("delivered", "b", b"x", b"denied", SUBSCRIPTION_DENIED),
        ("delivered", "c", b"x", b"g", ""),
    ]
    received = b"" if headers is ONLY else written(headers).replace(b"HPUB x", b"HMSG x 1")
    assert world.output("b") == received


@pytest.mark.parametrize("step", [0, 1], ids=["whole", "bytes"])
@pytest.mark.parametrize("kind", [CLIENT, ROUTE, GATEWAY, LEAF])
def test_trace_only_messages_reach_only_servers_that_continue_the_trace(
    backend: IRouterBackend, kind: PeerKind, step: int
) -> None:
    world = World(backend)
    world.router.set_message_tracer(Tracer(world.log))
    world.attach("c")
    world.feed("c", b"SUB x 1\r\n")
    new = [make(world, f"new {make.__name__}", tracing=True) for make in (route, leaf, gateway)]
    old = [make(world, f"old {make.__name__}") for make in (route, leaf, gateway)]
    for link in (*new, *old):
        add_interest(link, b"x")
    use(world, "new gateway", "old gateway")
    sender: ILink = (
        world.attach("a")
        if kind is CLIENT
        else {ROUTE: route, GATEWAY: gateway, LEAF: leaf}[kind](world, "a")
    )
    ordinary = ONLY.replace(b"Only", b"Lone")
    data = b"".join(written(headers, kind=kind) for headers in (ordinary, ONLY, ordinary))
    for piece in [bytes((byte,)) for byte in data] if step else [data]:
        world.feed("a", piece)
    assert world.output("c").count(b"Nats-Trace-Only") == 0
    # messages from a route go only to leaf nodes, those from a gateway also to routes
    forwards = {CLIENT: 3, LEAF: 3, ROUTE: 1, GATEWAY: 2}[kind]
    outputs = [world.output(f"new {make.__name__}") for make in (route, leaf, gateway)]
    assert sum(output.count(b"Nats-Trace-Only: true") for output in outputs) == forwards
    assert sum(output.count(b"\r\nNats-Trace-Hop: ") for output in outputs) == 3 * forwards
    assert not any(
        b"Only" in world.output(f"old {make.__name__}") for make in (route, leaf, gateway)
    )
    assert sender.counters()[0] == 3


def test_mappings_are_reported(world: World) -> None:
    world.router.set_mapper("$G", Prefix(b"new."))
    world.feed("a", b"SUB new.x 1\r\n")
    assert steps(world, written(TRACED)) == [
        ("mapped", b"new.x"),
        ("delivered", "a", b"new.x", b"", ""),
    ]


@pytest.mark.parametrize("headers", [TRACED, ONLY])
def test_traces_end_where_another_account_begins(world: World, headers: bytes) -> None:
    world.router.set_stream_imports("B", Streams({b"imported": [("$G", b"x")]}))
    world.attach("b", account="B")
    world.feed("b", b"SUB imported 1\r\nSUB service 2\r\n")
    world.router.set_service_imports("$G", [ServiceRoute(b"x", "B", Prefix(b"ser"))])
    world.router.set_service_imports("$G", [ServiceRoute(b"vice", "B", Prefix(b"ser"))])
    assert steps(world, written(headers)) == [("exported", "B", b"x")]
    assert world.output("b").count(b"Trace-Dest: t") == (headers is TRACED)
    calls = steps(world, written(headers, b"vice"))
    assert [call for call in calls if call[0] != "a"] == [("imported", "B", b"vice", b"service")]
    assert world.output("b").count(b"Trace-Dest: trace disabled") == (headers is TRACED)


@pytest.mark.parametrize("headers", [TRACED, ONLY])
def test_traces_continue_in_accounts_that_allow_it(world: World, headers: bytes) -> None:
    streams = Streams({b"imported": [("$G", b"x", Prefix(b"in."))]}, allow_trace=True)
    world.router.set_stream_imports("B", streams)
    world.attach("b", account="B")
    world.feed("b", b"SUB imported 1\r\nSUB service 2\r\n")
    world.router.set_service_imports(
        "$G", [ServiceRoute(b"vice", "B", Prefix(b"ser"), allow_trace=True)]
    )
    assert steps(world, written(headers)) == [
        ("exported", "B", b"in.x"),
        ("delivered", "b", b"x", b"", ""),
    ]
    assert world.output("b").count(b"Trace-Dest: t") == (headers is TRACED)
    request = written(headers, b"vice").replace(b"vice ", b"vice answers ")
    assert [call for call in steps(world, request) if call[0] != "a"] == [
        ("imported", "B", b"vice", b"service"),
        ("continue_in", "B", headers),
        ("delivered", "b", b"service", b"", ""),
    ]
    assert world.output("b").count(b"Continued: B") == (headers is TRACED)
    # no answer is expected to a request that nobody has received
    assert len(world.router.pending_answers("B", 9)) == (headers is TRACED)


@pytest.mark.parametrize("headers", [TRACED, ONLY])
def test_traces_of_answers_end_in_the_account_of_the_service(world: World, headers: bytes) -> None:
    world.attach("b", account="B")
    world.feed("b", b"SUB service 2\r\n")
    route = ServiceRoute(b"service", "B", allow_trace=True)
    world.router.set_service_imports("$G", [route])
    world.feed("a", b"SUB answers 1\r\nPUB service answers 0\r\n\r\n")
    ((reply, *_),) = world.router.pending_answers("B", 9)
    assert steps(world, written(headers, reply), "b") == [("imported", "$G", reply, b"answers")]
    assert world.output("a").count(b"Trace-Dest: trace disabled") == (headers is TRACED)
    assert len(world.router.pending_answers("B", 9)) == (headers is ONLY)


@pytest.mark.parametrize("step", [0, 1], ids=["whole", "bytes"])
def test_traceparent_requests_traces_only_in_chosen_accounts(world: World, step: int) -> None:
    world.feed("a", b"SUB x 1\r\n")
    sampled = [
        written(b"NATS/1.0\r\nA: b\r\n%b: 00-a-b-0%b\r\n\r\n" % parent)
        for parent in ((b"traceparent", b"1"), (b"TraceParent", b"b \t"))
    ]
    others = [
        written(b"NATS/1.0\r\n%b\r\n\r\n" % line)
        for line in (
            b"traceparent: 00-a-b-02", b"traceparent:", b"traceparent:  ", b"parent: 00-a-b-01",
            b"my-traceparent: 00-a-b-01", b"traceparents: 00-a-b-01", b"traceparent: 00-a-01",
            b"traceparent",
        )
    ]  # fmt: skip
    world.calls()

    def begun(messages: list[bytes]) -> int:
        for data in messages:
            pieces = [bytes((byte,)) for byte in data] if step else [data]
            for piece in pieces:
                world.feed("a", piece)
        assert world.output("a").count(b"HMSG x 1 ") == len(messages)
        return [call[0] for call in world.calls()].count("begin")

    assert begun(sampled + others) == 0
    world.router.use_traceparent("$G", on=True)
    assert begun(sampled) == 2
    assert begun(others) == 0
    world.router.use_traceparent("$G", on=False)
    assert begun(sampled) == 0


def test_message_that_is_not_sampled_has_headers_for_the_other_servers(world: World) -> None:
    world.feed("a", b"SUB x 1\r\n")
    headers = disable_trace(TRACED)
    output = world.feed("a", written(TRACED.replace(b": t", b": disable")))
    assert output == written(headers).replace(b"HPUB x", b"HMSG x 1")
    assert [call[0] for call in world.calls()].count("delivered") == 0


def test_refused_messages_are_reported(world: World) -> None:
    world.peers["a"].link.set_permissions(lambda subject: subject == b"t", None, None)
    refused, fault = steps(world, written(TRACED))
    assert refused == ("refused", 'Permissions Violation for Publish to "x"')
    assert fault[1] == "fault"


def test_publisher_must_be_allowed_to_publish_the_report(world: World) -> None:
    world.feed("a", b"SUB x 1\r\n")
    world.peers["a"].link.set_permissions(lambda subject: subject == b"x", None, None)
    world.calls()
    output = world.feed("a", written(TRACED))
    assert output == b"-ERR 'Permissions Violation for Publish to \"t\"'\r\n"
    assert [call[0] for call in world.calls()] == ["begin", "a"]


def test_message_without_a_valid_destination_is_not_published(world: World) -> None:
    world.feed("a", b"SUB x 1\r\n")
    assert world.feed("a", written(TRACED.replace(b": t", b": nowhere"))) == b""


def test_streams_report_the_result_themselves(world: World) -> None:
    link = world.attach("s", kind=PeerKind.SINK)
    assert link.subscribe(b"x", b"", b"1")
    for headers in (TRACED, ONLY):
        world.calls()
        world.feed("a", written(headers))
        watched = headers[:-2] + b"Watched: s\r\n\r\n"
        assert world.calls()[1:] == [
            ("s", "trace_message", headers),
            ("finish", 0),
            ("s", "batch_received", b"1", b"x", b"", watched, b"hi"),
        ]


def test_internal_subscribers_publish_without_a_trace(world: World) -> None:
    inside = world.attach("inside", kind=PeerKind.INTERNAL)
    assert inside.subscribe(b"x", b"", b"1")
    world.peers["inside"].on["message_received"] = lambda *message: inside.publish(
        b"other", b"", message[3], b""
    )
    world.feed("a", b"SUB other 1\r\n")
    calls = [call for call in steps(world, written(TRACED)) if call[0] != "inside"]
    assert calls == [("delivered", "inside", b"x", b"", "")]


def test_subscribers_that_have_left_are_not_reported(world: World) -> None:
    """One subscriber closes the next one."""
    inside = world.attach("inside", kind=PeerKind.INTERNAL)
    assert inside.subscribe(b"x", b"", b"1")
    other = world.attach("b")
    world.feed("b", b"SUB x 1\r\n")
    world.peers["inside"].on["message_received"] = lambda *message: other.close()
    assert [call[:2] for call in steps(world, written(TRACED))] == [
        ("inside", "message_received"),
        ("delivered", "inside"),
    ]


def test_long_deliveries_are_traced_to_their_end(world: World) -> None:
    clock = Clock()
    for number in range(20):
        world.attach(f"c{number}")
        world.feed(f"c{number}", b"SUB x 1\r\n")
    world.router.share_turns(clock, turn=0, units=1)
    world.calls()
    world.feed("a", written(ONLY))
    while clock.getDelayedCalls():
        clock.advance(0)
        world.router.flush()
    calls = world.calls()
    assert [call[0] for call in calls].count("delivered") == 20
    assert calls[-1] == ("finish", 0)
    assert not any(world.output(f"c{number}") for number in range(20))


def test_trace_ends_after_later_turns_have_delivered_behind_an_import(world: World) -> None:
    clock, service = Clock(), world.attach("b", account="B")
    for sid in range(200):
        service.subscribe(b"x", b"", b"%d" % sid)
    world.router.set_service_imports("$G", [ServiceRoute(b"x", "B", allow_trace=True)])
    world.router.share_turns(clock, turn=0, units=1)
    world.feed("a", written(TRACED))
    clock.advance(0)
    calls = world.calls()
    assert [call[0] for call in calls].count("delivered") == 200
    assert calls[-1] == ("finish", 0)
    assert ("finish", 0) not in calls[:-1]
    assert world.output("b").count(b"HMSG x ") == 200


def test_without_a_tracer_messages_are_ordinary(backend: IRouterBackend) -> None:
    world = World(backend)
    world.attach("a")
    world.feed("a", b"SUB x 1\r\n")
    assert world.feed("a", written(ONLY)) == written(ONLY).replace(b"HPUB x", b"HMSG x 1")


def test_failing_tracer_does_not_stop_a_message(world: World, logged_failures: Any) -> None:
    world.router.set_message_tracer(object())  # type: ignore[arg-type]
    world.feed("a", b"SUB x 1\r\n")
    assert world.feed("a", written(TRACED)).endswith(b"hi\r\n")
    assert len(logged_failures.flush(AttributeError)) == 1


def test_header_in_a_payload_has_no_effect(world: World) -> None:
    headers = b"NATS/1.0\r\n\r\n"
    line = b"HPUB x %d %d\r\n" % (len(headers), len(headers + ONLY))
    world.feed("a", b"SUB x 1\r\n")
    world.calls()
    frame = line.replace(b"HPUB x", b"HMSG x 1") + headers + ONLY + b"\r\n"
    assert world.feed("a", 2 * (line + headers + ONLY + b"\r\n")) == 2 * frame
    plain = b"%d\r\n%b\r\n" % (len(ONLY), ONLY)
    assert world.feed("a", b"PUB x " + plain) == b"MSG x 1 " + plain
    assert world.calls() == []


def test_disabled_traces_are_not_continued(world: World) -> None:
    world.calls()
    world.feed("a", written(disable_trace(TRACED)))
    assert world.calls() == []


@pytest.mark.parametrize("tracing", [True, False])
def test_answer_for_another_server_of_the_cluster_is_a_hop(world: World, tracing: bool) -> None:
    use(world)
    gateway(world, "far")
    route(world, "that", hash=b"THATSV", tracing=tracing)
    world.feed("far", written(ONLY, b"_GR_.OURCLU.THATSV.inbox", GATEWAY))
    output = world.output("that")
    assert (b"\r\nNats-Trace-Hop: " in output, bool(output)) == (tracing, tracing)
