"""The Python calls for one message, and for many pending ones."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator

import pytest

import pubsub
from pubsub.interfaces import RouterSettings
from tests.jetstream.consumers.servers import HOUR, standing
from tests.jetstream.native.client import Client
from tests.jetstream.world import World, file_store
from tests.support.disk import SmallDisk
from tests.support.needs.router import native_backend

_PENDING = 3000


@pytest.fixture
def world() -> Iterator[World]:
    made = World(files=file_store, router=native_backend().create(RouterSettings(seed=1)))
    made.stream()
    made.consumer(ack_policy="explicit", ack_wait=HOUR, max_ack_pending=-1)
    yield made
    made.close()


@pytest.fixture
def client(world: World) -> Client:
    """It has many pending messages."""
    made = Client(world)
    made.subscribe("in")
    made.link.feed(b"PUB S.a 0\r\n\r\n" * _PENDING)
    made.pull("in", batch=_PENDING)
    world.advance(1)
    assert len(made.replies()) == _PENDING
    return made


def calls_for_each(world: World, work: Callable[[], object]) -> float:
    events: list[str] = []
    sys.setprofile(lambda frame, event, argument: events.append(event))
    try:
        work()
        world.advance()
    finally:
        sys.setprofile(None)
    return events.count("call") / _PENDING


@pytest.mark.parametrize(
    ("feature", "header", "most"),
    [
        ("allow_msg_ttl", "Nats-TTL: 1h", 8),
        ("allow_msg_counter", "Nats-Incr: +1", 1),
        ("allow_msg_schedules", "Nats-Schedule: @daily\r\nNats-Schedule-Target: T.due", 12),
    ],
)
def test_common_headers_take_few_calls(world: World, feature: str, header: str, most: int) -> None:
    world.stream("T", **{feature: True})
    block = f"NATS/1.0\r\n{header}\r\n\r\n"
    lines = (f"HPUB T.{n % 500} {len(block)} {len(block)}\r\n{block}\r\n" for n in range(_PENDING))
    data, client = "".join(lines).encode(), Client(world)
    assert calls_for_each(world, lambda: client.link.feed(data)) < most
    assert world.request("STREAM.INFO.T")["state"]["last_seq"] == _PENDING


@pytest.mark.parametrize(
    ("quota", "history", "kept"),
    [("max_msgs_per_prefix", -1, 1000), ("max_keys_per_prefix", 1, 500)],
)
def test_a_quota_takes_no_call_for_a_put(world: World, quota: str, history: int, kept: int) -> None:
    metadata = {f"pubsub.{quota}": str(kept // 500), "pubsub.prefix_tokens": "2"}
    world.stream("KV_T", "T.>", metadata=metadata, max_msgs_per_subject=history)
    client = Client(world)

    def put() -> None:
        for _ in range(_PENDING // 500):
            client.link.feed(data)
            world.advance()

    data = b"".join(b"PUB T.%d.k 0\r\n\r\n" % number for number in range(500))
    assert calls_for_each(world, put) < 1
    state = world.request("STREAM.INFO.KV_T")["state"]
    assert (state["last_seq"], state["messages"]) == (_PENDING, kept)


def test_a_commit_of_each_of_many_streams_takes_few_calls() -> None:
    """Only the journal is written. The clock and the disk of the test do not count."""
    disk, router = SmallDisk(2**30), native_backend().create(RouterSettings(seed=1))
    world = World(files=lambda clock: file_store(clock, disk), router=router)
    for number in range(30):
        world.stream(f"S{number}")
    client, called, writes = Client(world), [], []
    client.subscribe("in")

    def publish() -> None:
        for _ in range(20):
            client.link.feed(b"".join(b"PUB S%d.a in 0\r\n\r\n" % each for each in range(30)))
            world.advance()

    publish()
    disk.on_call = lambda name, path: writes.append(path) if name == "write" else None
    sys.setprofile(lambda frame, event, _: event == "call" and called.append(frame.f_code))
    try:
        publish()
    finally:
        sys.setprofile(None)
    calls = sum(each.co_filename.startswith(pubsub.__path__[0]) for each in called)
    assert 30 < calls / 600 <= 67
    assert writes == ["/store/journal/00000001.journal"] * 20
    world.close()


def answer_all(client: Client, *payloads: str) -> Callable[[], object]:
    lines = [
        f"PUB {reply} {len(each)}\r\n{each}\r\n" for reply in client.replies() for each in payloads
    ]
    return lambda: client.link.feed("".join(lines).encode())


@pytest.mark.parametrize("payload", ["-NAK", '-NAK {"delay": 1000}', "+WPI"])
def test_postponed_messages_are_handled_together(
    world: World, client: Client, payload: str
) -> None:
    assert calls_for_each(world, answer_all(client, payload)) < 4
    client.pull("in", batch=_PENDING)
    world.advance(1)
    assert standing(world)["num_redelivered"] == (0 if payload == "+WPI" else _PENDING)


def test_each_of_many_naks_has_its_advisory(world: World, client: Client) -> None:
    advisories = world.listen("$JS.EVENT.ADVISORY.CONSUMER.MSG_NAKED.S.c")
    answer_all(client, "-NAK")()
    world.advance()
    assert [each.json["stream_seq"] for each in advisories] == [*range(1, _PENDING + 1)]


@pytest.mark.parametrize("payloads", [("+WPI", "-NAK"), ("-NAK", "+WPI"), ("-NAK", "+ACK")])
def test_different_answers_keep_their_order(
    world: World, client: Client, payloads: tuple[str, str]
) -> None:
    answer_all(client, *payloads)()
    client.pull("in", batch=_PENDING)
    world.advance(1)
    assert len(client.replies()) == _PENDING * (2 if payloads[1] == "-NAK" else 1)


def test_nak_after_the_acknowledgement_has_no_effect(world: World, client: Client) -> None:
    advisories = world.listen("$JS.EVENT.ADVISORY.CONSUMER.MSG_NAKED.S.c")
    client.pull("in", batch=_PENDING)
    answer_all(client, "+ACK", "-NAK")()
    world.advance(1)
    assert (advisories, len(client.replies())) == ([], _PENDING)


def test_naks_between_acknowledgements_are_handled_together(world: World, client: Client) -> None:
    answers = zip(client.replies(), ["+ACK", "-NAK"] * (_PENDING // 2), strict=True)
    lines = "".join(f"PUB {reply} 4\r\n{payload}\r\n" for reply, payload in answers)
    assert calls_for_each(world, lambda: client.link.feed(lines.encode())) < 4
    assert standing(world)["num_ack_pending"] == _PENDING // 2


def test_overdue_messages_are_delivered_together(world: World, client: Client) -> None:
    client.pull("in", batch=_PENDING)
    assert calls_for_each(world, lambda: world.advance(3601)) < 4
    assert len(client.replies()) == 2 * _PENDING


def test_new_ack_wait_takes_no_call_for_a_message(world: World, client: Client) -> None:
    def update() -> None:
        world.consumer(ack_policy="explicit", ack_wait=HOUR // 2, max_ack_pending=-1)

    assert calls_for_each(world, update) < 0.5
    client.pull("in", batch=_PENDING)
    world.advance(1790)
    assert len(client.replies()) == _PENDING
    world.advance(20)
    assert len(client.replies()) == 2 * _PENDING


def test_single_deliveries_keep_their_timers(world: World, client: Client) -> None:
    """A new timer takes a comparison in Python for each level of the reactor's heap."""
    client.pull("in", batch=10)
    timers = []
    for _ in range(5):
        world.publish("S.a")
        world.advance(0.001)
        timers.append({*world.clock.getDelayedCalls()})
    assert timers[0] == timers[-1]
    assert len(client.replies()) == _PENDING + 5


def test_a_worker_that_acknowledges_each_message_needs_no_new_timers(world: World) -> None:
    """The timer of the first message stays, and does not make a later one due early."""
    client = Client(world)
    client.subscribe("in")
    client.link.feed(b"PUB S.a 0\r\n\r\n" * 4)
    timers = set()
    for _ in range(3):
        client.pull("in", batch=1)
        world.advance(100)
        timers |= {*world.clock.getDelayedCalls()}
        client.link.feed(f"PUB {client.replies()[-1]} 0\r\n\r\n".encode())
        world.advance()
    assert not any(each.cancelled for each in timers)
    client.pull("in", batch=2)
    world.advance()
    world.advance(3590)
    assert len(client.replies()) == 4
    world.advance(20)
    assert len(client.replies()) == 5
