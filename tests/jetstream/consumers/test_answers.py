"""A request about a consumer has its effect after its answer, and none if it is refused."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from pubsub.jetstream.fields import render_moment
from pubsub.store_interfaces import StoreFailed
from tests.jetstream.consumers.hindered import Slow
from tests.jetstream.consumers.servers import HOUR, SECOND, exists, fetch, sequences, standing
from tests.jetstream.world import START, World, loader


@pytest.fixture
def server(tmp_path: Path) -> Iterator[Slow]:
    found = Slow(tmp_path)
    found.world.stream()
    found.world.publish("S.a")
    yield found
    found.recover(fails=False)
    found.world.close()


def _config(**config: Any) -> dict[str, Any]:
    fields = {"durable_name": "c", "ack_policy": "explicit", **config}
    return {"stream_name": "S", "config": fields}


@pytest.mark.parametrize(
    ("before", "api", "body"),
    [
        (None, "CREATE", _config(deliver_subject="d")),
        (None, "CREATE", _config(deliver_subject="d", mem_storage=True)),
        ({"filter_subject": "S.b"}, "CREATE", _config(deliver_subject="d")),
        ({"pause_until": render_moment(START + HOUR)}, "PAUSE", {}),
        ({}, "RESET", {"seq": 1}),
    ],
)
def test_answer_comes_before_the_messages(
    server: Slow, before: dict[str, Any] | None, api: str, body: dict[str, Any]
) -> None:
    world = server.world
    got = world.listen("d")
    if before is not None:
        world.consumer(deliver_subject="d", **before)
    got.clear()
    server.is_slow = True
    world.client().publish(f"$JS.API.CONSUMER.{api}.S.c".encode(), json.dumps(body).encode(), b"d")
    world.advance()
    server.recover(fails=False)
    assert [each.subject for each in got] == ["d", "S.a"]
    assert got[0].json.get("num_ack_pending", 0) == 0


def _refused(server: Slow, api: str, body: object = None) -> None:
    server.is_slow = True
    answers = server.world.send(f"$JS.API.{api}", json.dumps(body or {}).encode())
    server.recover(fails=True)
    assert "error" in answers[0].json


def test_update_that_was_not_stored_has_no_effect_and_can_be_repeated(server: Slow) -> None:
    server.world.consumer()
    _refused(server, "CONSUMER.CREATE.S.c", _config(filter_subject="S.b"))
    assert standing(server.world)["num_pending"] == 1
    server.world.consumer(filter_subject="S.b")
    server.world.close()
    server.world = server.start()
    assert standing(server.world)["num_pending"] == 0


def test_pause_that_was_not_stored_has_no_effect(server: Slow) -> None:
    server.world.consumer()
    _refused(server, "CONSUMER.PAUSE.S.c", {"pause_until": render_moment(START + HOUR)})
    assert sequences(fetch(server.world)) == [1]


def test_consumer_whose_deletion_was_not_stored_goes_on(server: Slow) -> None:
    server.world.consumer()
    fetch(server.world)
    server.world.advance(1)
    before = standing(server.world)
    _refused(server, "CONSUMER.DELETE.S.c")
    assert standing(server.world) == before
    assert server.world.request("CONSUMER.DELETE.S.c")["success"]


def test_consumer_that_was_not_stored_delivers_nothing(server: Slow) -> None:
    got = server.world.listen("d")
    _refused(server, "CONSUMER.CREATE.S.c", _config(deliver_subject="d"))
    assert (got, exists(server.world)) == ([], False)


def test_consumer_in_memory_outlasts_a_failed_commit(server: Slow) -> None:
    server.world.consumer(mem_storage=True)
    _refused(server, "STREAM.PURGE.S")
    assert sequences(fetch(server.world)) == [1]


@pytest.mark.parametrize("dead_letters", [False, True])
def test_message_that_cannot_be_read_at_present_is_not_skipped(
    server: Slow, monkeypatch: pytest.MonkeyPatch, dead_letters: bool
) -> None:
    world: World = server.world
    world.stream("FAILED")
    world.consumer(
        ack_wait=SECOND, max_deliver=1, metadata={"pubsub.dead_letter_subject": "FAILED.a"}
    )
    if dead_letters:
        fetch(world)

    def fail(store: object, seq: int) -> None:
        raise StoreFailed("cannot read: Input/output error")

    with monkeypatch.context() as patch:
        kind = type(world.jetstream.accounts["A"].streams["S"].stream.store)
        patch.setattr(kind, loader(kind), fail)
        got = world.pull()
        world.advance(2)
    assert got == []
    world.advance(30)
    if dead_letters:
        assert world.request("STREAM.INFO.FAILED")["state"]["messages"] == 1
    else:
        assert sequences(got) == [1]
