"""The internal client of the server: publish, subscribe, request, answer."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest
from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.task import Clock, deferLater
from zope.interface.verify import verifyObject

from pubsub.errors import InvalidSubject, RequestTimeout
from pubsub.interfaces import IInternalClient, ILinkHandler, InternalMessage, PeerKind, ServiceRoute
from pubsub.router.internal import BacklogPace, InternalClient
from pubsub.router_interfaces import Batch
from pubsub.steps import Slices, Steps
from tests.router.recording import World
from tests.router.slow_stream import Slow


class Server:
    """A router, a clock, and the server's client in an account."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.clock = Clock()
        self.client = InternalClient(world.router, "$SYS", self.clock, cid=77)
        self.received: list[InternalMessage] = []

    def outcome(self, answer: Deferred[InternalMessage]) -> list[Any]:
        """A list with the result of a request, empty while there is none."""
        came: list[Any] = []
        answer.addCallbacks(came.append, lambda failure: came.append(failure.value))
        return came


@pytest.fixture
def server(world: World) -> Server:
    return Server(world)


@pytest.fixture
def client(server: Server) -> InternalClient:
    return server.client


def test_client_provides_i_link_handler(client: InternalClient) -> None:
    verifyObject(ILinkHandler, client)
    verifyObject(IInternalClient, client)
    assert client.link.kind == PeerKind.INTERNAL
    assert client.link.account == "$SYS"
    assert client.link.cid == 77


# --- publishing -------------------------------------------------------------------------


def test_published_message_is_written_at_the_end_of_the_turn(server: Server) -> None:
    server.world.attach("a", account="$SYS")
    server.world.feed("a", b"SUB events 1\r\n")
    block = b"NATS/1.0\r\nA: b\r\n\r\n"
    assert server.client.publish(b"events", b"one") == 1
    assert server.client.publish(b"events", b"two", reply=b"r", headers=block) == 1
    peer = server.world.peers["a"]
    assert peer.output == b""
    server.clock.advance(0)
    assert peer.output == b"MSG events 1 3\r\none\r\nHMSG events 1 r 18 21\r\n%btwo\r\n" % block
    assert len(peer.writes) == 1
    assert server.clock.getDelayedCalls() == []


def test_passive_subscription_plans_no_flush(server: Server) -> None:
    world, client, got = server.world, server.client, []
    world.attach("a", account="$SYS")
    world.feed("a", b"SUB out 1\r\n")
    client.subscribe_passively(b"in", lambda *message: got.append(message))
    client.link.publish(b"in", b"", b"", b"frame")
    assert (got, server.clock.getDelayedCalls()) == ([(b"in", b"frame")], [])
    client.link.publish(b"out", b"", b"", b"in")
    assert world.peers["a"].output == b""
    client.flush()
    assert world.peers["a"].output == b"MSG out 1 2\r\nin\r\n"


def test_message_without_a_subscription_writes_nothing(server: Server) -> None:
    assert server.client.publish(b"events", b"x" * 10_000_000) == 0
    assert server.clock.getDelayedCalls() == []


def test_client_is_limited_to_its_account(server: Server) -> None:
    server.world.attach("a", account="A")
    server.world.feed("a", b"SUB > 1\r\n")
    assert server.client.publish(b"events", b"") == 0


# --- subscribing ------------------------------------------------------------------------


def test_client_receives_subscribed_messages(server: Server) -> None:
    server.world.attach("a", account="$SYS")
    sid = server.client.subscribe(b"ask.*", server.received.append)
    server.world.feed("a", b"HPUB ask.me r 12 14\r\nNATS/1.0\r\n\r\nhi\r\nPUB other 0\r\n\r\n")
    assert server.received == [InternalMessage(b"ask.me", b"r", b"NATS/1.0\r\n\r\n", b"hi")]
    server.client.unsubscribe(sid)
    server.client.unsubscribe(sid)
    server.world.feed("a", b"PUB ask.me 0\r\n\r\n")
    assert len(server.received) == 1


def test_each_subscription_has_its_callback(server: Server) -> None:
    others: list[InternalMessage] = []
    server.client.subscribe(b"a", server.received.append)
    server.client.subscribe(b"b", others.append)
    server.client.publish(b"a", b"1")
    server.client.publish(b"b", b"2")
    assert [message.payload for message in server.received] == [b"1"]
    assert [message.payload for message in others] == [b"2"]


def test_queue_group_members_share_messages(server: Server) -> None:
    for _ in range(2):
        server.client.subscribe(b"work", server.received.append, queue=b"q")
    for _ in range(10):
        assert server.client.publish(b"work", b"") == 1
    assert len(server.received) == 10


@pytest.mark.parametrize("subject", [b"", b"a..b", b"a.", b">.a"])
def test_invalid_subject_is_refused(server: Server, subject: bytes) -> None:
    with pytest.raises(ValueError, match="cannot subscribe"):
        server.client.subscribe(subject, server.received.append)
    assert server.client.link.counters().subscriptions == 0


def test_message_published_in_a_callback_is_written(server: Server) -> None:
    client = server.client
    server.world.attach("a", account="$SYS")
    server.world.feed("a", b"SUB r 1\r\n")

    def answer(message: InternalMessage) -> None:
        client.link.publish(message.reply, b"", b"", b"ok")

    client.subscribe(b"ask", answer)
    server.world.peers["a"].link.feed(b"PUB ask r 0\r\n\r\n")
    server.clock.advance(0)
    assert server.world.peers["a"].output == b"MSG r 1 2\r\nok\r\n"


def test_exception_in_a_callback_is_logged(server: Server, logged_failures: Any) -> None:
    def fail(message: InternalMessage) -> None:
        raise RuntimeError("no")

    server.client.subscribe(b"a", fail)
    server.client.subscribe(b"a", server.received.append)
    assert server.client.publish(b"a", b"") == 2
    assert len(server.received) == 1
    assert len(logged_failures.flush(RuntimeError)) == 1


# --- requests ---------------------------------------------------------------------------


def test_request_returns_the_first_answer(server: Server) -> None:
    server.world.attach("a", account="$SYS")
    server.world.feed("a", b"SUB ask 1\r\n")
    came = server.outcome(server.client.request(b"ask", b"why", 2.0, b"NATS/1.0\r\n\r\n"))
    server.clock.advance(0)
    head, _, rest = server.world.output("a").partition(b"\r\n")
    verb, subject, sid, reply, *sizes = head.split(b" ")
    assert (verb, subject, sid, sizes) == (b"HMSG", b"ask", b"1", [b"12", b"15"])
    assert rest == b"NATS/1.0\r\n\r\nwhy\r\n"
    assert reply.startswith(b"_INBOX.")
    assert came == []
    server.world.feed("a", b"PUB %b 2\r\nok\r\n" % reply * 2)
    assert came == [InternalMessage(reply, b"", b"", b"ok")]
    assert server.client.link.counters().subscriptions == 0
    server.clock.advance(0)
    assert server.clock.getDelayedCalls() == [], "the timeout has been cancelled"


def answering(client: InternalClient, text: bytes) -> Callable[[InternalMessage], None]:
    def answer(message: InternalMessage) -> None:
        client.publish(message.reply, text)

    return answer


def test_answer_may_arrive_during_the_request(server: Server) -> None:
    client = server.client
    client.subscribe(b"ask", answering(client, b"1"))
    client.subscribe(b"ask", answering(client, b"2"))
    came = server.outcome(client.request(b"ask", b"", 2.0))
    assert [message.payload for message in came] == [b"1"]
    assert client.link.counters().subscriptions == 2
    server.clock.advance(0)
    assert server.clock.getDelayedCalls() == []


def test_concurrent_requests_get_their_own_answers(server: Server) -> None:
    client = server.client
    waiting: list[InternalMessage] = []
    client.subscribe(b"ask", waiting.append)
    first, second = (server.outcome(client.request(b"ask", b"", 2.0)) for _ in range(2))
    client.publish(waiting[1].reply, b"2")
    client.publish(waiting[0].reply, b"1")
    assert [m.payload for m in first] == [b"1"]
    assert [m.payload for m in second] == [b"2"]


def test_clients_of_different_processes_have_different_inboxes(
    server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Forked processes have their objects at the same addresses, and may share an account."""
    monkeypatch.setattr("pubsub.router.internal.id", lambda _: 1, raising=False)
    inboxes: list[bytes] = []
    server.client.subscribe(b"s", lambda message: inboxes.append(message.reply))
    for _ in range(2):
        InternalClient(server.world.router, "$SYS", server.clock).request(b"s", b"", 1)
    assert len(set(inboxes)) == 2


def test_request_without_a_subscriber_fails_at_once(server: Server) -> None:
    (failure,) = server.outcome(server.client.request(b"ask.\xff", b"", 2.0))
    assert isinstance(failure, RequestTimeout)
    assert "no subscribers on ask." in str(failure)
    assert server.client.link.counters().subscriptions == 0
    assert server.clock.getDelayedCalls() == []


def test_request_without_an_answer_times_out(server: Server) -> None:
    server.client.subscribe(b"ask", server.received.append)
    came = server.outcome(server.client.request(b"ask", b"", 2.5))
    server.clock.advance(2.4)
    assert came == []
    server.clock.advance(0.2)
    (failure,) = came
    assert isinstance(failure, RequestTimeout)
    assert str(failure) == "no answer on ask within 2.5 seconds"
    server.client.publish(server.received[0].reply, b"late")
    assert len(came) == 1
    assert server.client.link.counters().subscriptions == 1


def test_request_may_be_cancelled(server: Server) -> None:
    server.client.subscribe(b"ask", server.received.append)
    answer = server.client.request(b"ask", b"", 2.0)
    came = server.outcome(answer)
    answer.cancel()
    (failure,) = came
    assert isinstance(failure, CancelledError)
    assert server.client.link.counters().subscriptions == 1
    server.client.publish(server.received[0].reply, b"late")
    server.clock.advance(3)
    assert len(came) == 1


def test_client_may_request_services_of_other_accounts(server: Server) -> None:
    """These requests contain no information about the requester."""
    server.world.router.set_service_imports("$SYS", [ServiceRoute(b"ask", "A")])
    server.world.attach("a", account="A")
    server.world.feed("a", b"SUB ask 1\r\n")
    came = server.outcome(server.client.request(b"ask", b"", 2.0))
    verb, _, _, reply, size = server.world.output("a").split()
    assert (verb, size) == (b"MSG", b"0")
    server.world.feed("a", b"PUB %b 2\r\nok\r\n" % reply)
    assert [message.payload for message in came] == [b"ok"]


# --- closing, and calls without effect --------------------------------------------------


def test_closed_client_receives_and_publishes_nothing(server: Server) -> None:
    server.world.attach("a", account="$SYS")
    server.world.feed("a", b"SUB events 1\r\n")
    server.client.subscribe(b"ask", server.received.append)
    server.client.publish(b"events", b"last")
    server.client.close()
    server.client.close()
    assert server.world.peers["a"].output == b"MSG events 1 4\r\nlast\r\n", "that was written"
    assert server.clock.getDelayedCalls() == []
    assert server.client.publish(b"events", b"") == 0
    server.world.feed("a", b"PUB ask 0\r\n\r\n")
    assert server.received == []


def test_pending_request_of_a_closed_client_times_out(server: Server) -> None:
    server.client.subscribe(b"ask", server.received.append)
    came = server.outcome(server.client.request(b"ask", b"", 2.0))
    server.client.close()
    server.clock.advance(2.1)
    assert [type(failure) for failure in came] == [RequestTimeout]


def test_message_after_unsubscribe_is_ignored(server: Server) -> None:
    """The message can arrive if the router is in the middle of a delivery."""
    server.client.message_received(b"99", b"a", b"", b"", b"")
    assert server.clock.getDelayedCalls() == []


def test_callbacks_for_connections_have_no_effect(client: InternalClient) -> None:
    assert client.request_info(True) == b""
    assert client.operation_before_connect()
    client.connect_received(b"{}")
    client.info_received(b"{}")
    client.error_received(b"'x'")
    client.first_ping_received()
    client.pong_received()
    client.transmit(b"x")
    client.stall(0.1)
    client.traced("in", "PING", b"")
    client.batch_received([])
    assert client.link.closed is False


def test_refused_message_is_logged(client: InternalClient) -> None:
    client.fault(InvalidSubject())
    assert client.link.closed is False


# --- batches ----------------------------------------------------------------------------


@pytest.fixture
def slow(world: World) -> Slow:
    return Slow(world)


def test_messages_that_take_too_long_wait_for_later_turns(slow: Slow) -> None:
    slow.publish(b"1", b"2", b"3")
    assert slow.stored == [b"1"]
    slow.publish(b"4")
    assert slow.stored == [b"1"]
    slow.clock.advance(0)
    assert slow.stored == [b"1", b"2", b"3", b"4"]
    slow.publish(b"5")
    assert slow.stored[-1] == b"5"


def test_sink_that_has_caught_up_keeps_no_batch(slow: Slow) -> None:
    slow.publish(b"1", b"2")
    batch = slow.sink._rest
    assert batch
    slow.clock.advance(0)
    assert slow.stored == [b"1", b"2"]
    assert slow.sink._rest is not batch


def test_messages_wait_for_the_work_that_the_first_one_needs(slow: Slow) -> None:
    def work() -> Steps[None]:
        slow.stored.append(b"ready")
        yield

    slow.work = work()
    slow.publish(b"1", b"2")
    assert slow.stored == []
    slow.clock.advance(0)
    assert slow.stored == [b"ready", b"1", b"2"]


def test_draining_ends_although_messages_keep_arriving(slow: Slow) -> None:
    def congestion() -> Steps[None]:
        yield deferLater(slow.clock, 1)
        slow.publish(b"later")
        assert not slow.sink.collect(1000)

    def store(batch: Batch, end: float) -> Steps[None]:
        slow.stored.append(batch.popleft()[4])
        return congestion()

    slow.sink._received, seen = store, []
    slow.publish(b"1", b"2", b"3")
    slow.publish(b"4")
    Slices(slow.clock).run(slow.sink.drained()).addCallback(lambda _: seen.extend(slow.stored))
    slow.clock.pump([1] * 20)
    assert slow.sink.has_backlog
    assert seen[:4] == [b"1", b"2", b"3", b"4"]


def test_a_message_that_fails_does_not_stop_the_later_ones(
    slow: Slow, logged_failures: Any
) -> None:
    slow.publish(b"bad", b"1", b"bad", b"2")
    slow.clock.advance(0)
    assert slow.stored == [b"1", b"2"]
    assert len(logged_failures.flush(ValueError)) == 2


def test_waiting_messages_can_be_processed_at_once(slow: Slow) -> None:
    slow.publish(b"1", b"2", b"3")
    slow.work = one_step()
    slow.sink.process_all()
    assert slow.stored == [b"1", b"2", b"3"]


class Outlet:
    """Shows the numbers of waiting messages that a test sets."""

    waiting = range(0)

    def waiting_messages(self) -> range:
        return self.waiting


def test_source_waits_only_for_the_messages_that_waited_when_it_first_asked() -> None:
    outlet: Any = Outlet()
    pace, answers = BacklogPace(outlet), []
    for outlet.waiting in (range(0), range(3, 6), range(5, 9), range(6, 9), range(6, 9), range(0)):
        answers.append(pace.must_wait())
    assert answers == [False, True, True, False, True, False]


def test_subject_with_many_subscriptions_has_interest(server: Server) -> None:
    assert not server.client.has_interest(b"a")
    for _ in range(100):
        server.client.subscribe(b"a", server.received.append)
        assert server.client.has_interest(b"a")


def one_step() -> Steps[None]:
    """Work with one step."""
    yield
