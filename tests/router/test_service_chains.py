"""Imported services that use imported services, import cycles, and latency observers."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import Any

import pytest
from zope.interface import implementer

from pubsub.interfaces import ILink, IServiceObserver, PeerKind, ResponseType, ServiceRoute
from pubsub.steps import complete
from tests.router.importing import Observer, Prefix
from tests.router.recording import QUIET, World

SEND_REQUEST = b"PUB help _INBOX.1 3\r\nwhy\r\n"
REPLY = re.compile(rb"_R_\.\w{6}\.\w{8}")


@pytest.fixture
def chain(world: World) -> World:
    """A imports ``help`` from B as ``b.help``, and B imports that from C, where ``c`` serves it."""
    for name in "abc":
        world.attach(name, account=name.upper())
    world.feed("a", b"SUB _INBOX.* 1\r\n")
    world.feed("c", b"SUB c.b.help 1\r\n")
    one = ServiceRoute(b"help", "B", mapper=Prefix(b"b."), export="B's")
    two = ServiceRoute(b"b.help", "C", mapper=Prefix(b"c."), export="C's")
    world.router.set_service_imports("A", [one])
    world.router.set_service_imports("B", [two])
    return world


def set_routes(world: World, account: str, *routes: ServiceRoute) -> None:
    world.router.set_service_imports(account, routes)


def replies(world: World, name: str) -> list[bytes]:
    return REPLY.findall(world.output(name))


def requester_infos(world: World, name: str) -> list[bytes]:
    """The descriptions of requesters that ``name`` has received."""
    return re.findall(rb"Nats-Request-Info: (.*)\r\n", world.output(name))


# --- chains -----------------------------------------------------------------------------


def test_request_and_answer_cross_two_imports(chain: World) -> None:
    chain.feed("b", b"SUB b.help 9\r\n")
    chain.feed("a", SEND_REQUEST)
    (first,), (second,) = replies(chain, "b"), replies(chain, "c")
    assert first[:11] != second[:11], "each account on the way gave a reply of its own"
    chain.feed("c", b"PUB %b 2\r\nok\r\n" % second)
    assert chain.output("a") == b"MSG _INBOX.1 1 2\r\nok\r\n"
    assert complete(chain.router.expire_responses()) == 0


def test_first_import_limits_the_shared_information(chain: World) -> None:
    """A shares no details with B, so C does not receive any either, although B shares them."""
    set_routes(chain, "B", ServiceRoute(b"b.help", "C", mapper=Prefix(b"c."), share=True))
    chain.feed("a", b"PUB help 0\r\n\r\n" * 2)
    assert requester_infos(chain, "c") == [b'{"who":"a","svc":"B","server":"here"}'] * 2
    calls = [("a", "request_info", False), ("a", "request_info", True)]
    assert [call for call in chain.calls() if call[2]] == calls[1:], "the description is cached"
    set_routes(chain, "A", ServiceRoute(b"help", "B", mapper=Prefix(b"b."), share=True))
    set_routes(chain, "B", ServiceRoute(b"b.help", "C", mapper=Prefix(b"c.")))
    chain.feed("a", b"PUB help 0\r\n\r\n")
    assert requester_infos(chain, "c") == [b'{"who":"a","more":true,"server":"here","svc":"B"}']


def test_requester_info_names_the_account_that_forwarded_the_request(chain: World) -> None:
    """The original requester is the same for all services."""
    set_routes(chain, "C", ServiceRoute(b"c.b.help", "D", mapper=Prefix(b"d.")))
    chain.attach("d", account="D")
    chain.feed("b", b"SUB b.help 1\r\n")
    chain.feed("d", b"SUB d.c.b.help 1\r\n")
    chain.feed("a", b"PUB help 0\r\n\r\n")
    received = [requester_infos(chain, name) for name in "bcd"]
    assert received == [[b'{"who":"a"}'], [b'{"who":"a","svc":"B"}'], [b'{"who":"a","svc":"C"}']]


def test_location_is_passed_to_all_later_services(chain: World) -> None:
    """Here C acts as the system account."""
    set_routes(chain, "B", ServiceRoute(b"b.help", "C", mapper=Prefix(b"c."), located=True))
    set_routes(chain, "C", ServiceRoute(b"c.b.help", "D", mapper=Prefix(b"d.")))
    chain.attach("d", account="D")
    chain.feed("d", b"SUB d.c.b.help 1\r\n")
    chain.feed("a", b"PUB help 0\r\n\r\n")
    assert requester_infos(chain, "c") == [b'{"who":"a","svc":"B","server":"here"}']
    assert requester_infos(chain, "d") == [b'{"who":"a","svc":"C","server":"here"}']


def test_information_for_the_second_service_is_updated(chain: World) -> None:
    chain.feed("a", b"PUB help 0\r\n\r\n" * 2)
    calls = [("a", "request_info", False)] * 2
    assert chain.calls() == calls, "once for each service"
    chain.peers["a"].link.forget_request_info()
    chain.feed("a", b"PUB help 0\r\n\r\n")
    assert chain.calls() == calls


def test_answer_that_becomes_a_request_shares_the_least(chain: World) -> None:
    """The responder does not share information with the requester or with later services."""
    set_routes(chain, "A", ServiceRoute(b"help", "C", mapper=Prefix(b"c.b."), share=True),
               ServiceRoute(b"onwards", "B", export="B's", share=True))  # fmt: skip
    chain.feed("b", b"SUB onwards 1\r\n")
    chain.feed("a", b"PUB help onwards 0\r\n\r\n")
    chain.feed("c", b"PUB %b 2\r\nok\r\n" % replies(chain, "c")[0])
    assert requester_infos(chain, "b") == [b'{"who":"c","svc":"A","server":"here"}']


def test_chain_without_a_responder_gets_status_503(chain: World) -> None:
    chain.peers["c"].link.close()
    output = chain.feed("a", SEND_REQUEST)
    assert output == (b"HMSG _INBOX.1 1 36 36\r\nNATS/1.0 503\r\nNats-Subject: help\r\n\r\n\r\n")
    assert complete(chain.router.expire_responses()) == 0


def test_every_request_of_a_chain_expires(chain: World) -> None:
    routes = [
        ServiceRoute(b"help", "B", mapper=Prefix(b"b."), threshold=-1.0),
        ServiceRoute(b"b.help", "C", mapper=Prefix(b"c."), threshold=-1.0),
    ]
    for account, route in zip("AB", routes, strict=True):
        set_routes(chain, account, route)
    chain.feed("a", SEND_REQUEST)
    assert complete(chain.router.expire_responses()) == 2


def test_every_request_of_a_chain_ends_with_the_requester(chain: World) -> None:
    observer = Observer(chain.log)
    two = ServiceRoute(b"b.help", "C", mapper=Prefix(b"c."), observer=observer)
    set_routes(chain, "B", two)
    chain.feed("a", SEND_REQUEST)
    (reply,) = replies(chain, "c")
    chain.calls()
    chain.peers["a"].link.close()
    assert [call for call in chain.calls() if call[0] == "unanswered"] == [
        ("unanswered", 1, "interest lost")
    ]
    chain.attach("late", account="A")
    chain.feed("late", b"SUB _INBOX.* 1\r\n")
    chain.feed("c", b"PUB %b 2\r\nok\r\n" % reply)
    assert chain.output("late") == b""
    assert complete(chain.router.expire_responses()) == 0


def test_chain_may_return_a_stream_of_answers(chain: World) -> None:
    routes = [
        ServiceRoute(b"help", "B", mapper=Prefix(b"b."), response=ResponseType.STREAM),
        ServiceRoute(b"b.help", "C", mapper=Prefix(b"c."), response=ResponseType.STREAM),
    ]
    for account, route in zip("AB", routes, strict=True):
        set_routes(chain, account, route)
    chain.feed("a", SEND_REQUEST)
    (reply,) = replies(chain, "c")
    for text in (b"1", b"2", b"", b"3"):
        chain.feed("c", b"PUB %b %d\r\n%b\r\n" % (reply, len(text), text))
    assert chain.output("a") == b"".join(
        b"MSG _INBOX.1 1 %d\r\n%b\r\n" % (len(text), text) for text in (b"1", b"2", b"")
    )
    assert complete(chain.router.expire_responses()) == 0


def test_one_single_response_import_limits_the_chain(chain: World) -> None:
    many = ServiceRoute(b"help", "B", mapper=Prefix(b"b."), response=ResponseType.STREAM)
    set_routes(chain, "A", many)
    chain.feed("a", SEND_REQUEST)
    (reply,) = replies(chain, "c")
    for _ in range(2):
        chain.feed("c", b"PUB %b 2\r\nok\r\n" % reply)
    assert chain.output("a") == b"MSG _INBOX.1 1 2\r\nok\r\n"


# --- import cycles ----------------------------------------------------------------------


def circle(world: World, *exports: object) -> None:
    """A imports ``help`` from B, B from C, and C from A; each account has a subscriber."""
    for name in "abc":
        world.attach(name, account=name.upper())
        world.feed(name, b"SUB _INBOX.* 1\r\nSUB help 2\r\n")
    for importer, exporter, export in zip("ABC", "BCA", exports, strict=True):
        set_routes(world, importer, ServiceRoute(b"help", exporter, export=export))


def test_request_passes_each_export_once(world: World) -> None:
    circle(world, object(), object(), object())
    assert world.peers["a"].link.publish(b"help", b"", b"", b"why") == 4
    received = [world.output(name).count(b"why\r\n") for name in "abc"]
    assert received == [2, 1, 1], "it returned to A through the third export, and ended there"


def test_equal_exports_are_not_identical(world: World) -> None:
    circle(world, [1], [1], [1])
    assert world.peers["a"].link.publish(b"help", b"", b"", b"why") == 4


def test_export_may_be_imported_by_several_accounts(world: World) -> None:
    """A and B both import from C: a request that B received from C does not return to C."""
    shared = object()
    circle(world, shared, shared, object())
    assert world.peers["a"].link.publish(b"help", b"", b"", b"why") == 2
    assert world.peers["b"].link.publish(b"help", b"", b"", b"why") == 3


def test_cycle_without_exports_ends_after_a_number_of_imports(world: World) -> None:
    circle(world, None, None, None)
    deliveries = world.peers["a"].link.publish(b"help", b"", b"", b"why")
    assert 3 < deliveries < 1000
    assert world.output("b").count(b"why\r\n") > 1


def test_answer_on_the_subject_of_an_import_is_no_request(world: World) -> None:
    world.attach("a", account="A")
    world.attach("b", account="B")
    world.feed("a", b"SUB help 1\r\n")
    world.feed("b", b"SUB help 1\r\n")
    set_routes(world, "A", ServiceRoute(b"help", "B", export=object()))
    world.feed("a", b"PUB help help 3\r\nwhy\r\n")
    (reply,) = replies(world, "b")
    world.output("a")
    world.feed("b", b"PUB %b 2\r\nok\r\n" % reply)
    assert world.output("a") == b"MSG help 1 2\r\nok\r\n"
    assert world.output("b") == b""


# --- latency observers ------------------------------------------------------------------


@pytest.fixture
def measured(world: World) -> World:
    """A sends requests, B serves, and an observer records in the log."""
    world.attach("a", account="A")
    world.attach("b", account="B")
    world.feed("a", b"SUB _INBOX.* 1\r\n")
    world.feed("b", b"SUB help 1\r\n")
    measure(world)
    return world


def measure(world: World, measures: bool = True, **changes: Any) -> None:
    observer = Observer(world.log, measures)
    set_routes(world, "A", replace(ServiceRoute(b"help", "B", observer=observer), **changes))


def observer_calls(world: World) -> list[tuple[Any, ...]]:
    """The calls of the observer."""
    return [call for call in world.calls() if "request_info" not in call]


def test_request_and_first_answer_are_observed(measured: World) -> None:
    measure(measured, response=ResponseType.STREAM)
    block = b"NATS/1.0\r\nA: b\r\n\r\n"
    measured.feed("a", b"HPUB help _INBOX.1 18 21\r\n%bwhy\r\n" % block + SEND_REQUEST)
    assert observer_calls(measured) == [
        ("requested", 1, b"_INBOX.1", block),
        ("requested", 1, b"_INBOX.1", b""),
    ]
    first, second = replies(measured, "b")
    for reply in (second, first, second):
        measured.feed("b", b"PUB %b 2\r\nok\r\n" % reply)
    assert observer_calls(measured) == [("answered", 2, 2), ("answered", 1, 2)]
    measured.feed("a", b"UNSUB 1\r\n")
    assert complete(measured.router.expire_responses()) == 0
    assert observer_calls(measured) == [], "there was an answer"


def test_request_without_a_reply_is_only_observed(measured: World) -> None:
    measured.feed("a", b"PUB help 0\r\n\r\n")
    assert observer_calls(measured) == [("requested", 1, b"", b"")]
    measured.router.publish("A", b"help", b"$JS.ACK.x", b"", b"")
    assert observer_calls(measured) == [("requested", None, b"$JS.ACK.x", b"")]


def test_unmeasured_request_is_not_observed_further(measured: World) -> None:
    measure(measured, measures=False)
    measured.feed("a", SEND_REQUEST)
    measured.feed("b", b"PUB %b 2\r\nok\r\n" % replies(measured, "b")[0])
    measured.feed("a", SEND_REQUEST + b"UNSUB 1\r\n")
    complete(measured.router.expire_responses())
    assert observer_calls(measured) == [("requested", 1, b"_INBOX.1", b"")] * 2


def test_missing_answer_is_reported_with_a_reason(measured: World) -> None:
    measure(measured, threshold=-1.0)
    measured.feed("a", SEND_REQUEST)
    complete(measured.router.expire_responses())
    measure(measured)
    measured.feed("a", SEND_REQUEST + b"UNSUB 1\r\n")
    measured.feed("b", b"UNSUB 1\r\n")
    measured.feed("a", SEND_REQUEST)
    assert [call for call in observer_calls(measured) if call[0] == "unanswered"] == [
        ("unanswered", 1, "timeout"),
        ("unanswered", 1, "interest lost"),
        ("unanswered", 2, "no responders"),
    ]


def test_requests_of_the_server_itself_are_observed(measured: World) -> None:
    measured.router.publish("A", b"help", b"_INBOX.1", b"", b"")
    measured.router.publish("B", replies(measured, "b")[0], b"", b"", b"ok")
    assert observer_calls(measured) == [
        ("requested", None, b"_INBOX.1", b""),
        ("answered", 1, None),
    ]
    assert measured.output("a") == b"MSG _INBOX.1 1 2\r\nok\r\n"


def test_request_in_a_cycle_is_observed_once(measured: World) -> None:
    export = object()
    measure(measured, export=export)
    back = ServiceRoute(b"help", "A", export=object())
    set_routes(measured, "B", back)
    measured.feed("a", b"PUB help 0\r\n\r\n")
    assert len(observer_calls(measured)) == 1


@implementer(IServiceObserver)
class Broken:
    """An observer that raises an error in one of its methods."""

    def __init__(self, method: str) -> None:
        self.method = method

    def requested(self, link: ILink | None, reply: bytes, headers: bytes) -> Any:
        self._fail("requested")
        return 1

    def answered(self, token: Any, link: ILink | None, reply: bytes) -> None:
        self._fail("answered")

    def unanswered(self, token: Any, reason: str) -> None:
        self._fail("unanswered")

    def _fail(self, method: str) -> None:
        if method == self.method:
            raise RuntimeError(f"{method} failed")


@pytest.mark.parametrize("method", ["requested", "answered", "unanswered"])
def test_exception_in_an_observer_loses_no_message(
    measured: World, method: str, logged_failures: Any
) -> None:
    set_routes(measured, "A", ServiceRoute(b"help", "B", observer=Broken(method)))
    measured.feed("a", SEND_REQUEST)
    measured.feed("b", b"PUB %b 2\r\nok\r\n" % replies(measured, "b")[0])
    assert measured.output("a") == b"MSG _INBOX.1 1 2\r\nok\r\n"
    measured.feed("b", b"UNSUB 1\r\n")
    assert b" 503\r\n" in measured.feed("a", SEND_REQUEST)
    assert len(logged_failures.flush(RuntimeError)) == (2 if method == "requested" else 1)


def test_exception_in_request_info_loses_no_request(measured: World, logged_failures: Any) -> None:
    def broken(detailed: bool) -> bytes:
        raise RuntimeError("who am I?")

    measured.peers["a"].request_info = broken  # type: ignore[method-assign]
    measured.feed("a", b"PUB help 3\r\nwhy\r\n" * 2)
    assert measured.output("b") == b"MSG help 1 3\r\nwhy\r\n" * 2
    assert len(logged_failures.flush(RuntimeError)) == 1, "the failed call is not repeated"


def test_requester_may_close_during_request_info(measured: World) -> None:
    link = measured.peers["a"].link
    measured.peers["a"].on["request_info"] = lambda detailed: link.close()
    measured.feed("a", SEND_REQUEST)
    assert len(replies(measured, "b")) == 1
    assert complete(measured.router.expire_responses()) == 0


def test_import_may_be_removed_during_a_request(measured: World) -> None:
    service = measured.attach("s", account="B", kind=PeerKind.INTERNAL)
    service.options = QUIET
    service.subscribe(b"help", b"", b"1")
    measured.peers["s"].on["message_received"] = lambda *message: set_routes(measured, "A")
    measured.feed("a", SEND_REQUEST)
    assert len(replies(measured, "b")) == 1
    assert b" 503\r\n" in measured.feed("a", SEND_REQUEST)
