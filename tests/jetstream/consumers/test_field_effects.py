"""Each field of a consumer or of a pull request, and each kind of acknowledgement, has an effect.

One scenario runs with and without the field, and the row says what the client sees in both.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import fields
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from pubsub.jetstream.api import consumers as api
from pubsub.jetstream.consumers.acks import AckKind, read_ack
from pubsub.jetstream.consumers.config import ConsumerConfig
from pubsub.jetstream.consumers.pull import PullBody
from pubsub.jetstream.fields import render_moment
from tests.jetstream.consumers.servers import (
    HOUR,
    SECOND,
    Restartable,
    exists,
    fetch,
    sequences,
    standing,
)
from tests.jetstream.world import START, Received, World

Observe = Callable[[Restartable], object]


@pytest.fixture
def start(tmp_path: Path) -> Callable[[], Restartable]:
    """Starts a server with the messages 1 to 3 on a, b and c, which are 10 seconds apart."""

    def start() -> Restartable:
        server = Restartable("file-restart", tmp_path / str(len([*tmp_path.iterdir()])))
        for key in "abc":
            server.world.publish(f"S.{key}", b"data")
            server.world.advance(10)
        return server

    return start


def _names(kind: Any) -> set[str]:
    return {each.metadata["json"].name for each in fields(kind)}


def _seen(messages: list[Received]) -> list[int | str]:
    """The sequences of messages, and the texts of status messages."""
    return [(sequences([each]) or [each.headers[0][13:]])[0] for each in messages]


def _pulled(*bodies: dict[str, Any], wait: float = 0.0) -> Observe:
    """What the last of these requests gets."""

    def observe(server: Restartable) -> object:
        got = [server.world.pull(body) for body in bodies][-1]
        server.world.advance(wait)
        return _seen(got)

    return observe


def _pushed(wait: float = 0.0, queue: str = "") -> Observe:
    def observe(server: Restartable) -> object:
        got = server.world.listen("d", queue=queue)
        server.world.advance(wait)
        return _seen(got)

    return observe


def _shown(*path: str) -> Observe:
    def observe(server: Restartable) -> object:
        found = server.world.request("CONSUMER.INFO.S.c")["config"]
        for name in path:
            found = found.get(name)
        return found

    return observe


def _deliveries(server: Restartable) -> object:
    """How often the first message is delivered in a minute."""
    got = server.world.pull({"batch": 1000})
    for _ in range(60):
        server.world.advance(1)
    return sequences(got).count(1)


def _pending_after_last_ack(server: Restartable) -> object:
    server.world.send(fetch(server.world)[-1].reply)
    return standing(server.world)["num_ack_pending"]


def _samples(server: Restartable) -> object:
    samples = server.world.listen("$JS.EVENT.METRIC.>")
    _pending_after_last_ack(server)
    return len(samples)


def _exists_later(server: Restartable) -> object:
    server.world.advance(60)
    return exists(server.world)


def _window(server: Restartable) -> object:
    """Whether a client that answers nothing gets all of many large messages."""
    for _ in range(4):
        server.world.publish("S.a", bytes(900_000))
    return len(sequences(server.world.listen("d"))) == 7


def _room(server: Restartable) -> object:
    """Whether the stream can have one more consumer, with a limit of one."""
    server.world.request("STREAM.UPDATE.S", {"name": "S", "subjects": ["S.>"], "max_consumers": 1})
    return "error" not in server.world.request("CONSUMER.CREATE.S", {"stream_name": "S"})


def _second_client(server: Restartable) -> object:
    server.world.pull({"group": "g"})
    got = server.world.pull({"group": "g"})
    server.world.advance(10)
    return _seen(got)


class Row(NamedTuple):
    value: object
    observe: Observe
    without: object
    with_it: object
    #: the other fields of the consumer
    config: dict[str, Any] = {}


_ALL = _pulled({"batch": 3})
_PUSH = {"deliver_subject": "d"}
_PINNED = {"priority_policy": "pinned_client", "priority_groups": ["g"]}
_OVERFLOW = {"priority_policy": "overflow", "priority_groups": ["g"]}
_EPHEMERAL = {"durable_name": ""}
#: the error codes that a row expects instead of an observation
_NO_START, _NO_GROUP, _REPLICAS = 10094, 10159, 10074

CONSUMER: dict[str, Row] = {
    "durable_name": Row("c", _exists_later, False, True, _EPHEMERAL),
    "name": Row("c", lambda server: exists(server.world), False, True, _EPHEMERAL),
    "description": Row("text", _shown("description"), None, "text"),
    "deliver_policy": Row("last", _ALL, [1, 2, 3], [3]),
    "opt_start_seq": Row(2, _ALL, _NO_START, [2, 3], {"deliver_policy": "by_start_sequence"}),
    "opt_start_time": Row(
        render_moment(START + 15 * SECOND),
        _ALL,
        _NO_START,
        [3],
        {"deliver_policy": "by_start_time"},
    ),
    "ack_policy": Row("all", _pending_after_last_ack, 2, 0),
    "ack_wait": Row(20 * SECOND, _deliveries, 3, 4),
    "max_deliver": Row(2, _deliveries, 3, 2),
    "backoff": Row([SECOND, 2 * SECOND, 0, HOUR], _deliveries, 3, 4),
    "filter_subject": Row("S.b", _ALL, [1, 2, 3], [2]),
    "filter_subjects": Row(["S.a", "S.c"], _ALL, [1, 2, 3], [1, 3]),
    "replay_policy": Row("original", _pulled({"batch": 3}, wait=10), [1, 2, 3], [1, 2]),
    "rate_limit_bps": Row(8, _pushed(), [1, 2, 3], [1], _PUSH),
    "sample_freq": Row("100%", _samples, 0, 1),
    "max_waiting": Row(1, _pulled({"batch": 9}, {}), [], ["Exceeded MaxWaiting"]),
    "max_ack_pending": Row(2, _ALL, [1, 2, 3], [1, 2]),
    "flow_control": Row(True, _window, True, False, {**_PUSH, "idle_heartbeat": HOUR}),
    "headers_only": Row(True, lambda server: server.world.pull()[0].payload, b"data", b""),
    "max_batch": Row(2, _ALL, [1, 2, 3], ["Exceeded MaxRequestBatch of 2"]),
    "max_expires": Row(
        SECOND, _pulled({"expires": HOUR}), [1], ["Exceeded MaxRequestExpires of 1s"]
    ),
    "max_bytes": Row(
        9,
        _pulled({"batch": 1, "max_bytes": 99}),
        [1, "Batch Completed"],
        ["Exceeded MaxRequestMaxBytes of 9"],
    ),
    "deliver_subject": Row("d", _pushed(), [], [1, 2, 3]),
    "deliver_group": Row("workers", _pushed(queue="others"), [1, 2, 3], [], _PUSH),
    "idle_heartbeat": Row(SECOND, _pushed(1), [1, 2, 3], [1, 2, 3, "Idle Heartbeat"], _PUSH),
    "inactive_threshold": Row(SECOND, _exists_later, True, False),
    "num_replicas": Row(3, _ALL, [1, 2, 3], _REPLICAS),
    "mem_storage": Row(True, lambda server: exists(server.interrupt()), True, False),
    "direct": Row(
        True,
        lambda server: server.world.request("CONSUMER.NAMES.S")["total"],
        1,
        0,
        {**_PUSH, **_EPHEMERAL},
    ),
    "sourcing": Row(True, _room, False, True),
    "metadata": Row({"a": "b"}, _shown("metadata", "a"), None, "b"),
    "pause_until": Row(render_moment(START + HOUR), _ALL, [1, 2, 3], []),
    "priority_groups": Row(
        ["g"],
        _pulled({"group": "other"}),
        _NO_GROUP,
        ["Bad Request - Invalid Priority Group"],
        {"priority_policy": "overflow"},
    ),
    "priority_policy": Row("pinned_client", _second_client, [2], [], _OVERFLOW),
    "priority_timeout": Row(SECOND, _second_client, [], [2], _PINNED),
}


def _create(world: World, config: dict[str, Any], **more: Any) -> int:
    """Create a consumer; return the code of the error, 0 for none."""
    config = {"durable_name": "c", "ack_policy": "explicit", **config}
    subject = "CONSUMER.CREATE.S.c" if config["durable_name"] else "CONSUMER.CREATE.S"
    answer = world.request(subject, {"stream_name": "S", "config": config, **more})
    return int(answer.get("error", {}).get("err_code", 0))


@pytest.mark.parametrize("name", CONSUMER)
def test_field_of_a_consumer_has_its_effect(start: Callable[[], Restartable], name: str) -> None:
    row = CONSUMER[name]
    for given, expected in (({}, row.without), ({name: row.value}, row.with_it)):
        server = start()
        assert (_create(server.world, {**row.config, **given}) or row.observe(server)) == expected


def test_members_of_the_deliver_group_get_the_messages(start: Callable[[], Restartable]) -> None:
    server = start()
    server.world.consumer(**_PUSH, deliver_group="workers")
    assert _pushed(queue="workers")(server) == [1, 2, 3]


class PullRow(NamedTuple):
    value: object
    without: list[int | str]
    with_it: list[int | str]
    #: the other fields of the request, and those of the consumer
    body: dict[str, Any] = {}
    config: dict[str, Any] = {}


_NONE = {"deliver_policy": "new"}
_GROUP = {"group": "g"}

PULL: dict[str, PullRow] = {
    "batch": PullRow(2, [1], [1, 2]),
    "expires": PullRow(SECOND, [], ["Request Timeout"], {}, _NONE),
    "max_bytes": PullRow(60, [1, 2, 3], [1, "Message Size Exceeds MaxBytes"], {"batch": 3}),
    "no_wait": PullRow(True, [], ["No Messages"], {}, _NONE),
    "idle_heartbeat": PullRow(SECOND, [], ["Idle Heartbeat"], {"expires": HOUR}, _NONE),
    "group": PullRow("g", ["Bad Request - Priority Group missing"], [1], {}, _OVERFLOW),
    "min_pending": PullRow(3, [1, 2, 3], [1], {**_GROUP, "batch": 3}, _OVERFLOW),
    "min_ack_pending": PullRow(1, [1], [], _GROUP, _OVERFLOW),
    "id": PullRow("old", [1], ["Nats-Wrong-Pin-Id"], _GROUP, _PINNED),
    "priority": PullRow(
        5,
        [1, 2, 3],
        [2, 3],
        {**_GROUP, "batch": 3},
        {**_OVERFLOW, "priority_policy": "prioritized"},
    ),
}


@pytest.mark.parametrize("name", PULL)
def test_field_of_a_pull_request_has_its_effect(
    start: Callable[[], Restartable], name: str
) -> None:
    row = PULL[name]
    for given, expected in (({}, row.without), ({name: row.value}, row.with_it)):
        world, subject = start().world, "$JS.API.CONSUMER.MSG.NEXT.S.c"
        world.consumer(**row.config)
        got = world.begin(subject, json.dumps({**row.body, **given}).encode())
        if name == "priority":
            world.begin(subject, json.dumps({**_GROUP, "priority": 1}).encode())
        world.advance()
        world.advance(1)
        assert _seen(got) == expected


#: The answers to an acknowledgement at second 5, and when the message is due again.
ACKS: dict[bytes, tuple[list[int], int | None]] = {
    b"": ([], None),
    b"+ACK": ([], None),
    b"+OK": ([], None),
    b"+TERM": ([], None),
    b"+TERM a reason": ([], None),
    b"+NXT": ([2], None),
    b"+NXT +2": ([2, 3], None),
    b'+NXT {"BATCH": 2}': ([2, 3], None),
    b"+WPI": ([], 15),
    b"-NAK": ([], 5),
    b"-NAK 0": ([], 5),
    b"-NAK -1s": ([], 5),
    b"-NAK 2s": ([], 7),
    b'-NAK {"Delay": 12000000000}': ([], 17),
    b"-WITHHELD": ([], 10),
    # nats-server knows only capital letters
    b"+ack": ([], 10),
}


@pytest.mark.parametrize("payload", ACKS)
def test_acknowledgement_has_its_effect(start: Callable[[], Restartable], payload: bytes) -> None:
    world = start().world
    world.consumer(ack_wait=10 * SECOND)
    (message,) = world.pull()
    world.advance(5)
    answers, due = world.send(message.reply, payload), None
    for second in range(5, 20):
        due = due or (second if 1 in sequences(fetch(world)) else None)
        world.advance(1)
    assert (sequences(answers), due) == ACKS[payload]


#: the fields of the request that creates a consumer, besides ``config``: a value, and its error
REQUEST = {"stream_name": ("other", 10056), "action": ("update", 10149), "pedantic": (True, 10157)}


@pytest.mark.parametrize("name", REQUEST)
def test_field_of_the_request_has_its_effect(world: World, name: str) -> None:
    world.stream()
    value, code = REQUEST[name]
    assert _create(world, {"max_deliver": -2}, **{name: value}) == code
    assert _create(world, {"max_deliver": -2}) == 0


def test_every_field_and_acknowledgement_has_a_row() -> None:
    assert CONSUMER.keys() == _names(ConsumerConfig)
    assert PULL.keys() == _names(PullBody)
    assert {*REQUEST, "config"} == _names(api._CreateRequest)
    assert {read_ack(payload).kind for payload in ACKS} == set(AckKind)


_BY_TIME = {"deliver_policy": "by_start_time"}
_LARGEST = 2**63 - 1


@pytest.mark.parametrize("kind", ["file-crash", "sqlite-restart"])
@pytest.mark.parametrize(
    ("config", "expected"),
    [
        ({**_BY_TIME, "opt_start_time": "1970-01-01T00:00:00Z"}, [1, 2]),
        ({**_BY_TIME, "opt_start_time": "0001-01-01T00:00:00Z"}, [1, 2]),
        ({**_BY_TIME, "opt_start_time": "9999-12-31T23:59:59Z"}, [2]),
        ({"pause_until": "1970-01-01T00:00:00Z"}, [1, 2]),
        ({"pause_until": "9999-12-31T23:59:59Z"}, []),
        ({"deliver_policy": "by_start_sequence", "opt_start_seq": 2**64 - 1}, []),
        (
            {
                "deliver_policy": "by_start_sequence",
                "opt_start_seq": 2**64 - 1,
                "filter_subject": "S.*",
            },
            [],
        ),
        (
            dict.fromkeys(
                ("ack_wait", "max_deliver", "max_waiting", "max_ack_pending", "max_batch"), _LARGEST
            ),
            [1, 2],
        ),
        (dict.fromkeys(("inactive_threshold", "max_expires", "max_bytes"), _LARGEST), [1, 2]),
    ],
)
def test_values_at_the_edges_are_kept_and_applied(
    tmp_path: Path, kind: str, config: dict[str, Any], expected: list[int]
) -> None:
    server = Restartable(kind, tmp_path)
    server.world.publish("S.a")
    server.world.consumer(**config)
    world = server.interrupt()
    world.publish("S.a")
    assert world.request("CONSUMER.INFO.S.c")["config"].items() >= config.items()
    assert sequences(world.pull({"batch": _LARGEST, "expires": _LARGEST})) == expected
    world.close()


def test_reset_to_the_highest_sequence_leaves_nothing(start: Callable[[], Restartable]) -> None:
    server = start()
    server.world.consumer()
    assert server.world.request("CONSUMER.RESET.S.c", {"seq": 2**64 - 1})["num_pending"] == 0
    assert standing(server.interrupt())["delivered"] == (0, 2**64 - 2)


def test_undefined_deliver_policy_delivers_all(start: Callable[[], Restartable]) -> None:
    assert start().world.consumer(deliver_policy="undefined")["num_pending"] == 3


def test_request_without_a_priority_is_served_last(world: World) -> None:
    world.stream()
    world.consumer(priority_policy="prioritized", priority_groups=["g"])
    plain, lowest = world.pull(), world.pull({"group": "g", "priority": 9})
    world.publish("S.a")
    assert (sequences(plain), sequences(lowest)) == ([], [1])


def test_pull_request_can_require_an_api_level(start: Callable[[], Restartable]) -> None:
    world, subject = start().world, "$JS.API.CONSUMER.MSG.NEXT.S.c"
    world.consumer()
    refused = world.send(subject, b"", ["Nats-Required-Api-Level: 999"])
    served = world.send(subject, b"", ["Nats-Required-Api-Level: 1"])
    assert _seen(refused + served) == ["Required Api Level", 1]


def test_pull_request_without_a_reply_subject_is_ignored(world: World) -> None:
    world.stream()
    world.consumer(max_waiting=1)
    everything = world.listen(">")
    world.client().publish(b"$JS.API.CONSUMER.MSG.NEXT.S.c", b"")
    world.advance()
    assert len(everything) == 1
    assert len(world.jetstream.accounts["A"].streams["S"].consumers["c"].sender.pulls) == 0
