"""Dead letters: messages that were delivered too often, or that a client has terminated."""

from __future__ import annotations

from functools import partial
from typing import Any

import pytest
from twisted.internet.defer import Deferred
from twisted.logger import capturedLogs, formatEvent

from pubsub.health.conditions import DEAD_LETTERS_BLOCKED, classified
from pubsub.jetstream.consumers import dead_letters, progress
from pubsub.jetstream.consumers.dead_letter_headers import dead_letter_headers
from pubsub.jetstream.consumers.dead_letter_target import DeadLetterTarget
from pubsub.jetstream.store.server_records import OwnRecord
from pubsub.jetstream.streams.headers import MAX_HEADERS, read_headers
from pubsub.store_interfaces import StoredMessage
from tests.jetstream.consumers.dead_letters import MOVE, MOVING, SUBJECT
from tests.jetstream.world import START, World, file_store
from tests.support.disk import TestDisk


@pytest.fixture
def orders(world: World) -> World:
    """A world with a work queue of one message, and a consumer that delivers at most twice."""
    world.stream("ORDERS", retention="workqueue")
    world.publish("ORDERS.new", b"5 apples", "Nats-Msg-Id: 7", "Colour: red")
    world.consumer(
        stream="ORDERS", max_deliver=2, ack_wait=10**9, metadata={SUBJECT: "dead.orders"}
    )
    return world


def fail_twice(world: World) -> None:
    """Receive the message twice without an acknowledgement."""
    for _ in range(2):
        assert [m.payload for m in world.pull(stream="ORDERS")] == [b"5 apples"]
        world.advance(1.1)


def stored(world: World, stream: str = "DEAD") -> Any:
    return world.request(f"STREAM.INFO.{stream}")["state"]["messages"]


def pending(world: World) -> Any:
    return world.request("CONSUMER.INFO.ORDERS.c")["num_ack_pending"]


def test_message_that_was_delivered_too_often_is_moved_with_the_reason(orders: World) -> None:
    orders.stream("DEAD", "dead.>")
    letters = orders.listen("dead.>")
    fail_twice(orders)
    (letter,) = letters
    assert (letter.subject, letter.payload) == ("dead.orders", b"5 apples")
    assert letter.headers == [
        "NATS/1.0",
        "Dead-Letter-Original-Msg-Id: 7",
        "Colour: red",
        f"Nats-Msg-Id: ORDERS.c.1.{START}",
        "Dead-Letter-Reason: max_deliver",
        "Dead-Letter-Subject: ORDERS.new",
        "Dead-Letter-Stream: ORDERS",
        "Dead-Letter-Consumer: c",
        "Dead-Letter-Sequence: 1",
        "Dead-Letter-Deliveries: 2",
        "Dead-Letter-Move: true",
    ]
    assert (stored(orders), stored(orders, "ORDERS"), pending(orders)) == (1, 0, 0)
    orders.advance(100)
    assert stored(orders) == 1


def test_terminated_message_is_confirmed_when_its_dead_letter_is_stored(orders: World) -> None:
    orders.stream("DEAD", "dead.>")
    letters = orders.listen("dead.>")
    (message,) = orders.pull(stream="ORDERS")
    assert len(orders.send(message.reply, b"+TERM too many apples")) == 1
    assert "Dead-Letter-Reason: too many apples" in letters[0].headers
    assert (stored(orders), stored(orders, "ORDERS"), pending(orders)) == (1, 0, 0)


def test_reason_of_a_client_is_one_header(orders: World) -> None:
    """Otherwise, a client could write instructions for the stream of the dead letters."""
    letters = orders.listen("dead.>")
    (message,) = orders.pull(stream="ORDERS")
    orders.send(message.reply, b"+TERM no\r\nNats-Rollup: all")
    assert "Dead-Letter-Reason: no  Nats-Rollup: all" in letters[0].headers


def test_message_that_fails_again_and_again_does_not_grow(world: World) -> None:
    """Dead letters of each stream go to the other."""
    for name, other in (("A", "B"), ("B", "A")):
        world.stream(name, f"{name}.>", retention="workqueue")
        world.consumer(stream=name, metadata={SUBJECT: f"{other}.back"})
    world.publish("A.new", b"5 apples", "Colour: red")
    seen = []
    for name in "ABAB":
        (message,) = world.pull(stream=name)
        world.send(message.reply, b"+TERM no")
        seen.append(message.headers)
    assert [len(headers) for headers in seen[1:]] == [10, 10, 10]
    assert seen[3][4:6] == ["Dead-Letter-Subject: A.back", "Dead-Letter-Stream: A"]


def test_message_is_kept_until_a_stream_stores_its_dead_letter(orders: World) -> None:
    orders.stream("DEAD", "dead.>", max_msg_size=1)
    fail_twice(orders)
    assert (stored(orders), pending(orders)) == (0, 1)
    config = orders.request("STREAM.INFO.DEAD")["config"]
    orders.request("STREAM.UPDATE.DEAD", {**config, "max_msg_size": -1})
    orders.advance(31)
    assert (stored(orders), pending(orders)) == (1, 0)


def test_long_answer_to_a_dead_letter_is_not_an_error(orders: World) -> None:
    client = orders.client()
    client.subscribe(
        b"dead.>", lambda letter: client.publish(letter.reply, b'{"error":"%b"}' % (b"x" * 5000))
    )
    fail_twice(orders)
    orders.advance()
    assert pending(orders) == 0


def test_same_dead_letter_is_stored_once(orders: World) -> None:
    """A crash between the commits of the two streams repeats the transfer."""
    orders.stream("DEAD", "dead.>")
    (message,) = orders.pull(stream="ORDERS")
    again = ["Nats-Msg-Id: ORDERS.c.1." + str(START)]
    orders.send("dead.orders", b"5 apples", again)
    orders.send(message.reply, b"+TERM")
    assert (stored(orders), pending(orders)) == (1, 0)


def test_dead_letter_without_a_receiver_does_not_hold_up_the_consumer(orders: World) -> None:
    fail_twice(orders)
    assert pending(orders) == 0


def test_plain_subscriber_need_not_answer(orders: World) -> None:
    letters = orders.listen("dead.>")
    fail_twice(orders)
    assert (len(letters), pending(orders)) == (1, 1)
    orders.advance(6)
    assert (len(letters), pending(orders)) == (1, 0)


@pytest.mark.parametrize(
    "subject", ["dead.*", "a..b", "a b", "", "ORDERS.dead", "$JS.API.STREAM.DELETE.ORDERS", "_R_.x"]
)
def test_unusable_subjects_are_refused(orders: World, subject: str) -> None:
    config = {"durable_name": "d", "ack_policy": "explicit", "metadata": {SUBJECT: subject}}
    body = {"stream_name": "ORDERS", "config": config}
    assert orders.refused("CONSUMER.CREATE.ORDERS.d", body) == 10052
    before = orders.request("CONSUMER.INFO.ORDERS.c")["config"]
    body = {"stream_name": "ORDERS", "config": {**before, "metadata": {SUBJECT: subject}}}
    assert orders.refused("CONSUMER.CREATE.ORDERS.c", body) == 10052


def warnings(world: World) -> list[str]:
    problems = [*map(classified, world.jetstream.problems())]
    assert all(each.condition is DEAD_LETTERS_BLOCKED for each in problems)
    return [each.text for each in problems]


def counts(world: World) -> Any:
    found = world.request("CONSUMER.INFO.ORDERS.c")["dead_letters"]
    return found["sent"], found["blocked"], found["lost"]


def test_refused_dead_letter_is_a_warning_and_its_terminated_job_stays_away(orders: World) -> None:
    config = orders.stream("DEAD", "dead.>", max_msg_size=1)["config"]
    orders.consumer(stream="ORDERS", ack_wait=10**12, metadata={SUBJECT: "dead.orders"})
    got = orders.pull({"batch": 5}, stream="ORDERS")
    confirmations = orders.send(got[0].reply, b"+TERM")
    orders.advance(31)
    reason = "cannot be stored on dead.orders: message size exceeds maximum allowed"
    assert warnings(orders) == [f"consumer c: dead letters {reason}"]
    assert (counts(orders), confirmations) == ((0, 1, 0), [])
    orders.request("STREAM.UPDATE.DEAD", {**config, "max_msg_size": -1})
    orders.advance(31)
    assert (warnings(orders), counts(orders), stored(orders)) == ([], (1, 0, 0), 1)
    assert (len(got), len(confirmations)) == (1, 1)


@pytest.mark.parametrize(
    "api", ["STREAM.PURGE.ORDERS", "CONSUMER.DELETE.ORDERS.c", "CONSUMER.RESET.ORDERS.c"]
)
def test_warning_ends_with_its_job(orders: World, api: str) -> None:
    orders.stream("DEAD", "dead.>", max_msg_size=1)
    fail_twice(orders)
    assert len(warnings(orders)) == 1
    orders.request(api)
    assert warnings(orders) == []


@pytest.mark.parametrize(("retention", "policy"), [("limits", "explicit"), ("interest", "all")])
def test_lost_dead_letter_is_a_warning_until_its_subject_has_a_receiver(
    world: World, retention: str, policy: str
) -> None:
    world.stream("ORDERS", retention=retention)
    world.consumer(stream="ORDERS", ack_policy=policy, metadata={SUBJECT: "dead.orders"})
    world.publish("ORDERS.new")
    assert "is lost" in terminate(world)
    assert warnings(world) == ["consumer c: dead letters are lost: nothing receives dead.orders"]
    world.stream("DEAD", "dead.>")
    assert (warnings(world), counts(world), pending(world)) == ([], (0, 0, 1), 0)


@pytest.mark.parametrize(("answer", "reason"), [(b"-NAK", "max_deliver"), (b"+TERM no", "no")])
@pytest.mark.parametrize("receiver", ["stream", "subscriber"])
def test_job_waits_in_its_queue_until_the_subject_has_a_receiver(
    orders: World, answer: bytes, reason: str, receiver: str
) -> None:
    orders.consumer(stream="ORDERS", max_deliver=1, metadata={SUBJECT: "dead.a"})
    (job,) = orders.pull(stream="ORDERS")
    for each in answer, b"+TERM":
        assert len(orders.send(job.reply, each)) == 1
        orders.advance(31)
        assert (stored(orders, "ORDERS"), pending(orders), counts(orders)) == (1, 0, (0, 1, 0))
    assert "such as 1, wait for their dead letters: nothing receives" in warnings(orders)[0]
    letters = orders.listen("dead.a")
    if receiver == "stream":
        orders.stream("DEAD", "dead.>")
    for seconds in 31, 6, 31:
        orders.advance(seconds)
    assert [f"Dead-Letter-Reason: {reason}" in each.headers for each in letters] == [True]
    stays = (receiver, answer) == ("subscriber", b"-NAK")
    assert (stored(orders, "ORDERS"), counts(orders), warnings(orders)) == (stays, (1, 0, 0), [])


@pytest.mark.parametrize(
    ("retention", "move", "left"),
    [("workqueue", {}, 0), ("workqueue", {MOVE: "false"}, 1), ("interest", {}, 1)],
)
def test_only_a_work_queue_moves_by_default(
    world: World, retention: str, move: dict[str, str], left: int
) -> None:
    world.stream("DEAD", "dead.>")
    world.stream("ORDERS", retention=retention)
    world.consumer(stream="ORDERS", max_deliver=1, metadata={SUBJECT: "dead.a", **move})
    world.publish("ORDERS.new")
    world.send(world.pull(stream="ORDERS")[0].reply, b"-NAK")
    world.advance(1)
    assert (stored(world), stored(world, "ORDERS"), warnings(world)) == (1, left, [])


def test_answer_of_a_subscriber_does_not_stand_for_that_of_a_stream(orders: World) -> None:
    client = orders.client()
    client.subscribe(b"dead.>", lambda letter: client.publish(letter.reply, b"ok"))
    config = orders.stream("DEAD", "dead.>", max_msg_size=1)["config"]
    terminate(orders)
    orders.advance(31)
    assert (stored(orders), stored(orders, "ORDERS")) == (0, 2)
    orders.request("STREAM.UPDATE.DEAD", {**config, "max_msg_size": -1})
    orders.advance(31)
    assert terminate(orders) == ""
    assert (stored(orders), stored(orders, "ORDERS"), warnings(orders)) == (2, 1, [])


def test_job_is_lost_if_the_faster_answer_of_a_subscriber_counts(
    orders: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(DeadLetterTarget, "_examine", lambda target, outcome: outcome)
    client = orders.client()
    client.subscribe(b"dead.>", lambda letter: client.publish(letter.reply, b"ok"))
    orders.stream("DEAD", "dead.>", max_msg_size=1)
    terminate(orders)
    orders.advance(31)
    # only the job that was added afterwards
    assert (stored(orders), stored(orders, "ORDERS")) == (0, 1)


@pytest.mark.parametrize("answer", [b"-NAK", b"+TERM"])
@pytest.mark.parametrize("receiver", ["none", "silent", "answering"])
def test_only_a_stream_lets_a_job_move(orders: World, receiver: str, answer: bytes) -> None:
    orders.consumer(stream="ORDERS", max_deliver=1, metadata={SUBJECT: "dead.a", MOVE: "true"})
    client, replies = orders.client(), [b"{}"] * (receiver == "answering")
    if receiver != "none":
        client.subscribe(b"dead.a", lambda it: replies and client.publish(it.reply, replies.pop()))
    orders.send(orders.pull(stream="ORDERS")[0].reply, answer)
    orders.advance(6)
    assert (stored(orders, "ORDERS"), len(warnings(orders))) == (1, 1)
    orders.stream("DEAD", "dead.>")
    orders.advance(30)
    assert (stored(orders, "ORDERS"), stored(orders), warnings(orders)) == (0, 1, [])


def terminate(world: World) -> str:
    """Let the next job fail, and add another; return the log."""
    with capturedLogs() as events:
        world.send(world.pull(stream="ORDERS")[0].reply, b"+TERM")
        world.advance(6)
    world.publish("ORDERS.new")
    return "".join(map(formatEvent, events))


@pytest.mark.parametrize("moves", [False, True])
def test_interest_stream_discards_no_dead_letter_silently(orders: World, moves: bool) -> None:
    orders.stream("DEAD", "dead.>", retention="interest")
    orders.consumer("other", "DEAD", filter_subject="dead.b")
    orders.consumer(stream="ORDERS", metadata={SUBJECT: "dead.a", MOVE: str(moves).lower()})
    assert "interest retention" in terminate(orders)
    assert "interest retention" in warnings(orders)[0]
    assert (counts(orders), stored(orders, "ORDERS")) == ((0, 1, 0), 2)
    # the message of a client is acknowledged, as by nats-server
    assert orders.publish("dead.a", b"", "Nats-Msg-Id: 7", "Dead-Letter-Stream: ORDERS")["seq"] == 1
    orders.consumer(stream="DEAD")
    orders.advance(30)
    assert (terminate(orders), warnings(orders), stored(orders)) == ("", [], 2)


@pytest.mark.parametrize("answer", [b"", b'{"stream":"FAR","seq":1}'])
def test_silence_is_logged_and_is_a_warning_if_a_stream_has_answered_before(
    world: World, answer: bytes
) -> None:
    """A stream of another account or domain is only a subscription here. With the ack policy
    ``all``, no message waits for it."""
    (orders := world).stream("ORDERS")
    orders.publish("ORDERS.new")
    orders.consumer(stream="ORDERS", ack_policy="all", metadata={SUBJECT: "dead.orders"})
    client, replies = orders.client(), [answer]
    client.subscribe(b"dead.*", lambda it: replies and client.publish(it.reply, replies.pop()))
    assert terminate(orders) == ""
    assert "may be lost: no answer on dead.orders" in terminate(orders)
    assert len(warnings(orders)) == bool(answer)
    replies.append(answer)
    assert (terminate(orders), warnings(orders), counts(orders)) == ("", [], (3, 0, 0))


def _answer_once(world: World) -> None:
    """Stand in for a stream of another domain, whose outage begins after one dead letter."""
    client, replies = world.client(), [b'{"stream":"FAR","seq":1}']
    client.subscribe(b"dead.*", lambda it: replies and client.publish(it.reply, replies.pop()))
    terminate(world)


def test_job_stays_if_its_subject_changes_during_the_silence_of_a_stream(orders: World) -> None:
    _answer_once(orders)
    orders.send(orders.pull(stream="ORDERS")[0].reply, b"+TERM")
    orders.listen("other")
    orders.consumer(stream="ORDERS", metadata={SUBJECT: "other"})
    orders.advance(6)
    assert (stored(orders, "ORDERS"), pending(orders)) == (1, 0)


@pytest.mark.parametrize("is_recorded", [True, False], ids=["", "control"])
def test_stream_is_still_awaited_after_a_restart(is_recorded: bool) -> None:
    world = World(files=(files := partial(file_store, disk=TestDisk())))
    queue(world, 1, 1, metadata={SUBJECT: "dead.a"})
    _answer_once(world)
    if not is_recorded:
        store = world.jetstream.accounts["A"].streams["ORDERS"].stream.store
        OwnRecord.DEAD_LETTER_STREAM.delete(store, "c")
    world.close()
    (world := World(files=files)).listen("dead.a")
    terminate(world)
    assert (stored(world, "ORDERS"), pending(world)) == (1 + is_recorded, is_recorded)


@pytest.mark.parametrize("no_ack", [False, True])
def test_silence_of_a_stream_keeps_the_job_and_blocks_unless_it_never_answers(
    orders: World, no_ack: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    orders.stream("DEAD", "dead.>", no_ack=no_ack)
    intake = orders.jetstream.accounts["A"].streams["DEAD"].stream._intake
    monkeypatch.setattr(intake, "starting", Deferred())
    orders.send(orders.pull(stream="ORDERS")[0].reply, b"+TERM")
    orders.advance(6)
    assert (stored(orders, "ORDERS"), len(warnings(orders)), pending(orders)) == (1, 1, not no_ack)


@pytest.mark.parametrize(
    ("subject", "block", "omitted"),
    [
        (b"a", b"NATS/1.0\r\nNats-Rollup: all", 0),
        (b"a", b"Nats-TTL: 1\r\n\r\nNats-TTL: 2\r\n", 0),
        (b"a", b"NATS/1.0 %b\r\n\r\n" % (b"x" * 65_500), 1),
        (b"a", b"NATS/1.0\r\n%b\r\n" % (b"Nats-TTL:\r\n" * 5900), 3489),
        (b"a" * 65_535, b"", 1),
    ],
    ids=["unterminated", "malformed", "long status", "many instructions", "long subject"],
)
def test_any_headers_fit_into_a_stream(subject: bytes, block: bytes, omitted: int) -> None:
    message = StoredMessage(seq=1, time=2, subject=subject, headers=block, payload=b"")
    headers, count = dead_letter_headers(message, b"S", b"c", b"no", 1)
    assert (read_headers(headers), count) == ({b"Nats-Msg-Id": b"S.c.1.2"}, omitted)
    assert headers.startswith(b"NATS/1.0\r\n")
    assert headers.index(b"\r\n\r\n") + 4 == len(headers) <= MAX_HEADERS


def queue(world: World, jobs: int, size: int, **consumer: Any) -> None:
    world.stream("ORDERS", retention="workqueue")
    for _ in range(jobs):
        world.publish("ORDERS.new", b"x" * size)
    world.consumer(stream="ORDERS", max_deliver=1, **consumer)


@pytest.mark.parametrize("answer", [b"-NAK", b"+TERM"])
def test_blocked_dead_letters_leave_room_for_other_jobs(world: World, answer: bytes) -> None:
    config = world.stream("DEAD", "dead.>", max_msg_size=1)["config"]
    queue(world, 5, 1, max_ack_pending=1, ack_wait=10**12, metadata=MOVING)
    got = world.pull({"batch": 9}, stream="ORDERS")
    for at in range(3):
        world.send(got[at].reply, answer)
        world.advance(31)
        assert (len(got), counts(world)) == (at + 2, (0, at + 1, 0))
    world.request("STREAM.UPDATE.DEAD", {**config, "max_msg_size": -1})
    world.send(got[3].reply, answer)
    world.advance(1)
    assert (len(got), counts(world), stored(world, "ORDERS")) == (5, (4, 0, 0), 1)


@pytest.mark.parametrize(
    ("size", "moves", "moved"), [(9000, "true", 10), (9000, "false", 0), (9, "true", 1)]
)
def test_only_a_move_exceeds_the_storage_limit_and_only_a_little(
    world: World, size: int, moves: str, moved: int
) -> None:
    world.stream("DEAD", "dead.>")
    queue(world, 10, size, metadata=MOVING | {MOVE: moves})
    usage = world.jetstream.usage
    usage.most["file"] = usage.stored["file"]
    forged = "Dead-Letter-Move: true", f"Nats-Msg-Id: ORDERS.c.1.{START}"
    assert "error" in world.publish("dead.orders", b"", *forged)
    for job in world.pull({"batch": 10}, stream="ORDERS"):
        world.client().publish(job.reply.encode(), b"-NAK")
    world.advance(1)
    assert (stored(world), stored(world, "ORDERS")) == (moved, 10 - moved)


def test_dead_letters_in_flight_are_limited_by_their_bytes(world: World, monkeypatch: Any) -> None:
    monkeypatch.setattr(dead_letters, "_WINDOW_BYTES", 2000)
    letters = world.listen("dead.>")
    queue(world, 20, 1000, metadata={SUBJECT: "dead.orders"})
    world.consumer(stream="ORDERS", metadata={SUBJECT: "dead.orders"})
    got = world.pull({"batch": 99}, stream="ORDERS")
    for job in got:
        world.send(job.reply, b"+TERM")
    for sent in range(2, 22, 2):
        assert len(letters) == sent
        world.advance(5.1)
    assert (len(got), len(letters), pending(world)) == (20, 20, 0)


@pytest.mark.parametrize("shift", range(4))
def test_long_reason_is_cut_between_characters(orders: World, shift: int) -> None:
    letters, reason = orders.listen("dead.>"), "x" * shift + "\N{GRINNING FACE}" * 2000
    orders.send(orders.pull(stream="ORDERS")[0].reply, f"+TERM {reason}".encode())
    assert f"Dead-Letter-Reason: {reason[: shift + 1023]}" in letters[0].headers


@pytest.mark.parametrize("moves", ["true", "false"])
def test_jobs_that_were_exhausted_earlier_get_dead_letters(world: World, moves: str) -> None:
    config = world.stream("DEAD", "dead.>", max_msg_size=1)["config"]
    queue(world, 4, 1)
    for job in world.pull({"batch": 3}, stream="ORDERS"):
        world.send(job.reply, b"-NAK")
    world.consumer(stream="ORDERS", max_deliver=1, metadata=MOVING | {MOVE: moves})
    assert "wait for their dead letters" in warnings(world)[0]
    world.request("STREAM.UPDATE.DEAD", {**config, "max_msg_size": -1})
    world.advance(31)
    left = 1 if moves == "true" else 4
    assert (stored(world), stored(world, "ORDERS"), warnings(world)) == (3, left, [])
    world.consumer(stream="ORDERS", max_deliver=1, metadata=MOVING)
    assert ("such as 1, were not moved" in str(warnings(world))) == (moves == "false")
    world.request("STREAM.PURGE.ORDERS")
    assert (stored(world), warnings(world)) == (3, [])


def has_record(world: World) -> bool:
    store = world.jetstream.accounts["A"].streams["ORDERS"].stream.store
    return bool(OwnRecord.EXHAUSTED.each(store))


@pytest.mark.parametrize("moves", ["true", "false"])
@pytest.mark.parametrize("is_recorded", [True, False], ids=["", "control"])
def test_earlier_jobs_get_one_dead_letter_each_across_a_restart(
    moves: str, is_recorded: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    world = World(files=(files := partial(file_store, disk=TestDisk())))
    config = world.stream("DEAD", "dead.>", max_msgs=2, discard="new", duplicate_window=10**9)
    queue(world, 5, 1)
    if not is_recorded:
        monkeypatch.setattr(dead_letters.DeadLetters, "_lasts", False)
    for job in reversed(world.pull({"batch": 5}, stream="ORDERS")):
        world.send(job.reply, b"-NAK")
    world.consumer(stream="ORDERS", max_deliver=1, metadata=MOVING | {MOVE: moves})
    world.advance(2)
    world.request("STREAM.UPDATE.DEAD", {**config["config"], "max_msgs": -1})
    assert stored(world) == 2
    total = 5 if is_recorded else 2
    for before in 2, total:
        world.close()
        world = World(files=files)
        letters = world.listen("dead.>")
        world.advance(31)
        assert stored(world) == before + len(letters) == total
        assert not has_record(world)


@pytest.mark.parametrize("verb", ["CONSUMER.DELETE.ORDERS.c", "STREAM.PURGE.ORDERS", ""])
def test_record_of_earlier_jobs_ends_with_its_purpose(world: World, verb: str) -> None:
    queue(world, 1, 1)
    world.send(world.pull(stream="ORDERS")[0].reply, b"-NAK")
    world.consumer(stream="ORDERS", max_deliver=1, metadata=MOVING)
    world.advance(31)
    assert has_record(world)
    world.request(verb) if verb else world.consumer(stream="ORDERS", max_deliver=1)
    world.advance(31)
    assert not has_record(world)


def test_queue_with_too_many_blocked_letters_says_so_and_recovers(
    world: World, monkeypatch: Any
) -> None:
    for module in dead_letters, progress:
        monkeypatch.setattr(module, "MAX_UNCOUNTED", 2)
    world.stream("DEAD", "dead.>")
    queue(world, 10, 9, max_ack_pending=1, metadata=MOVING)
    usage = world.jetstream.usage
    usage.most["file"] = usage.stored["file"]
    got = world.pull({"batch": 10}, stream="ORDERS")
    for job in got:
        assert "no new messages" not in str(world.request("CONSUMER.INFO.ORDERS.c"))
        world.send(job.reply, b"-NAK")
    error = world.request("CONSUMER.INFO.ORDERS.c")["dead_letters"]["error"]
    assert (len(got), "no new messages" in error) == (4, True)
    usage.most["file"] *= 100
    world.advance(31)
    assert (len(got), stored(world), counts(world)) == (5, 4, (4, 0, 0))
