"""Direct gets: unchanged messages, with stream and sequence as headers."""

from __future__ import annotations

import json
from types import SimpleNamespace
from typing import Any

import pytest

from pubsub.jetstream.streams.direct import DirectGet, GetRequest
from pubsub.store_interfaces import StoreFailed
from tests.jetstream.world import Received, World, loader


@pytest.fixture
def filled(world: World) -> World:
    """A world with a stream that contains the messages 1 to 4 on S.a, S.b, S.a, S.c."""
    world.stream(allow_direct=True)
    for number, subject in enumerate(("S.a", "S.b", "S.a", "S.c"), 1):
        world.publish(subject, b"%d" % number)
    return world


def _get(world: World, body: Any = None, subject: str = "") -> list[Received]:
    payload = b"" if body is None else json.dumps(body).encode()
    return world.send(f"$JS.API.DIRECT.GET.S{subject}", payload)


def test_direct_get_answers_with_the_sequence_of_the_message(filled: World) -> None:
    (message,) = _get(filled, {"seq": 2})
    assert message.payload == b"2"
    assert message.headers == [
        "NATS/1.0",
        "Nats-Stream: S",
        "Nats-Subject: S.b",
        "Nats-Sequence: 2",
        "Nats-Time-Stamp: 2026-01-02T03:04:05Z",
    ]


@pytest.mark.parametrize(
    ("body", "subject", "payload"),
    [
        ({"last_by_subj": "S.a"}, "", b"3"),
        ({"next_by_subj": "S.a", "seq": 2}, "", b"3"),
        ({"next_by_subj": "S.*"}, "", b"1"),
        (None, ".S.a", b"3"),
        ({"start_time": "2020-01-01T00:00:00Z"}, "", b"1"),
    ],
)
def test_messages_are_found_by_subject_and_time(
    filled: World, body: Any, subject: str, payload: bytes
) -> None:
    (message,) = _get(filled, body, subject)
    assert message.payload == payload


def test_direct_get_can_omit_headers(filled: World) -> None:
    (message,) = _get(filled, {"seq": 1, "no_hdr": True})
    assert (message.payload, message.headers) == (b"1", [])


@pytest.mark.parametrize("selected", ["", "S.a", "S.*"])
def test_a_negative_number_of_messages_gets_only_the_final_status(
    filled: World, selected: str
) -> None:
    filled.request("STREAM.MSG.DELETE.S", {"seq": 2})
    (message,) = _get(filled, {"seq": 1, "next_by_subj": selected, "batch": -1})
    assert message.headers[0] == "NATS/1.0 204 EOB"


@pytest.mark.parametrize(
    ("body", "subject", "status"),
    [
        (None, "", "408 Empty Request"),
        ({}, "", "408 Empty Request"),
        ({"seq": "x"}, "", "408 Malformed Request"),
        ({"seq": 1, "last_by_subj": "S.a"}, "", "408 Bad Request"),
        ({"seq": 1}, ".S.a", "408 Bad Request"),
        ({"seq": 9}, "", "404 Message Not Found"),
        (None, ".S.x", "404 Message Not Found"),
        (None, ".*" * 300, "408 Malformed Request"),
        ({"multi_last": ["S.x"]}, "", "404 No Results"),
    ],
)
def test_a_request_that_finds_nothing_gets_a_status(
    filled: World, body: Any, subject: str, status: str
) -> None:
    (answer,) = _get(filled, body, subject)
    assert answer.headers == [f"NATS/1.0 {status}"]
    assert answer.payload == b""


def test_a_long_request_is_read(filled: World) -> None:
    subjects = [f"S.{number}" for number in range(5000)]
    for wanted in (["S.a"], ["S.*"], ["", ">"]):
        message, end = _get(filled, {"multi_last": [*subjects, *wanted], "up_to_seq": 1})
        assert (message.payload, end.headers[0]) == (b"1", "NATS/1.0 204 EOB")
    (answer,) = _get(filled, {"multi_last": [*subjects, 1]})
    assert answer.headers == ["NATS/1.0 408 Malformed Request"]


def test_batch_is_in_order_with_the_number_of_remaining_messages(filled: World) -> None:
    *messages, end = _get(filled, {"next_by_subj": "S.a", "batch": 5})
    assert [m.payload for m in messages] == [b"1", b"3"]
    assert messages[0].headers[-2:] == ["Nats-Num-Pending: 1", "Nats-Last-Sequence: 0"]
    assert messages[1].headers[-2:] == ["Nats-Num-Pending: 0", "Nats-Last-Sequence: 1"]
    assert end.headers == ["NATS/1.0 204 EOB", "Nats-Num-Pending: 0", "Nats-Last-Sequence: 3"]


@pytest.mark.parametrize("body", [{"seq": 1, "batch": 3}, {"multi_last": ["S.*"]}])
def test_a_negative_number_of_bytes_allows_one_message(
    filled: World, body: dict[str, object]
) -> None:
    (message, end) = _get(filled, {**body, "max_bytes": -1})
    assert message.payload
    assert end.headers[0] == "NATS/1.0 204 EOB"


@pytest.mark.parametrize(
    "body", [{"next_by_subj": "S.*.rare", "batch": 9}, {"multi_last": ["S.>"]}]
)
def test_other_clients_are_served_while_messages_are_searched(
    world: World, body: dict[str, object], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Neither a search without a result nor a long list is done in one step."""
    world.stream(allow_direct=True)
    count = 20_000 if "batch" in body else 500
    for number in range(count):
        rare = b".rare" if number in (0, count - 1) else b""
        world.client().publish(b"S.%d%b" % (number % 500, rare), b"")
    world.advance()
    stream = world.jetstream.accounts["A"].streams["S"].stream.context
    work, store = 0, stream.store
    search, load = store.search, getattr(store, loader(store))

    def note(function: Any, units: int) -> Any:
        def call(*arguments: Any) -> Any:
            nonlocal work
            work += units
            return function(*arguments)

        return call

    monkeypatch.setattr(type(store), "search", lambda self, *some: note(search, 32)(*some))
    monkeypatch.setattr(type(store), loader(store), lambda self, *some: note(load, 1)(*some))
    most = answers = 0
    direct = DirectGet(stream)
    reader = direct._reader

    def add_all(page: Any, seqs: list[int]) -> Any:
        nonlocal answers
        # compiled code takes a tenth of the time
        packed = note(reader.add_all, len(seqs) // 10)(page, seqs)
        answers += len(packed)
        return packed

    if reader is not None:
        monkeypatch.setattr(direct, "_reader", SimpleNamespace(add_all=add_all))
    for found in direct._find(GetRequest.from_json(body)):
        if isinstance(found, tuple):
            answers += 1
        if found is None or answers % 32 == 0:
            most, work = max(most, work), 0
    assert answers == (3 if "batch" in body else 501)
    assert 0 < max(most, work) <= 100


def test_a_damaged_message_is_only_left_out_of_a_sequence(
    filled: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Without the last message of a subject, a client would take its key for deleted."""
    stream = filled.jetstream.accounts["A"].streams["S"].stream.context
    kind, load = type(stream.store), getattr(stream.store, loader(stream.store))

    def fail_for_third(_: object, seq: int) -> Any:
        if seq == 3:
            raise StoreFailed("message 3 is damaged")
        return load(seq)

    monkeypatch.setattr(kind, loader(kind), fail_for_third)
    monkeypatch.setattr(kind, "lost", {3})
    direct = DirectGet(stream)
    monkeypatch.setattr(direct, "_reader", None)
    found = direct._find(GetRequest.from_json({"seq": 1, "batch": 9}))
    payloads = [each[0] for each in found if isinstance(each, tuple)]
    assert payloads == [b"1", b"2", b"4", b""]
    with pytest.raises(StoreFailed):
        list(direct._find(GetRequest.from_json({"multi_last": ["S.*"]})))


def test_the_last_message_of_each_subject(filled: World) -> None:
    *messages, end = _get(filled, {"multi_last": ["S.*"]})
    assert [m.payload for m in messages] == [b"2", b"3", b"4"]
    assert end.headers[-1] == "Nats-UpTo-Sequence: 4"
    *messages, end = _get(filled, {"multi_last": ["S.*"], "up_to_seq": 2})
    assert [m.payload for m in messages] == [b"1", b"2"]


def test_stream_without_allow_direct_does_not_answer_direct_gets(world: World) -> None:
    world.stream()
    world.publish("S.a")
    assert _get(world, {"seq": 1}) == []
