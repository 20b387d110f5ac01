"""A source with new filters copies each message once."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from pubsub.jetstream.origins.positions import StoredPosition
from pubsub.jetstream.origins.predecessors import Predecessor
from pubsub.jetstream.store.server_records import OwnRecord
from tests.jetstream.backups.copies import back_up, restore
from tests.jetstream.origins.worlds import Files, add, messages, wait
from tests.jetstream.world import World
from tests.simulation.cluster import Cluster
from tests.support.needs.engine import needs_engine


def _source(letters: str, **fields: Any) -> dict[str, Any]:
    transforms = [{"src": f"O.{each}"} for each in letters]
    return {"name": "O", "subject_transforms": transforms, **fields}


def _update(world: Any, *sources: dict[str, Any], **config: Any) -> None:
    answer = world.request("STREAM.UPDATE.M", {"name": "M", "sources": sources, **config})
    assert "error" not in answer, answer


def _publish(world: Any, words: str) -> None:
    for word in words.split():
        world.publish(f"O.{word[0]}", word.encode())


def _copies(world: Any) -> str:
    return " ".join(each.payload.decode() for each in messages(world))


@pytest.mark.parametrize("retention", ["limits", "workqueue"])
@pytest.mark.parametrize("is_purged", [False, True])
@pytest.mark.parametrize("filters", ["a ab", "ab a", "ab bc", "a b *", "* a *", "ab bc ab c *"])
def test_each_selected_message_is_copied_once(
    tmp_path: Path, backend: None, filters: str, is_purged: bool, retention: str
) -> None:
    """The stream is full during each update, so its source is behind; a restart follows."""
    files, steps = Files(tmp_path), filters.split()
    (world := files.start()).stream("O", retention=retention)
    add(world, subjects=["m"], sources=[_source(steps[0])])
    published: list[str] = []
    found: list[str] = []
    for number, letters in enumerate(steps):
        world.publish("m", b"own")
        full = {"max_msgs": len(messages(world)), "discard": "new"}
        _update(world, _source(steps[max(number - 1, 0)]), **full)
        _publish(world, words := f"a{number} b{number} c{number}")
        published += words.split()
        _update(world, _source(letters), **full)
        world.close()
        _update(world := files.start(), _source(letters), subjects=["m"])
        wait(world, 4)
        found = (found if is_purged else []) + _copies(world).replace("own", "").split()
        assert len(found) == len({*found})
        # a work queue keeps the older jobs that its consumer has passed
        kept = [each.payload.decode() for each in messages(world, "O")]
        passed = {each for each in kept if retention == "workqueue" and each not in words}
        selected = {each for each in published if letters == "*" or each[0] in letters}
        assert selected - passed <= {*found}
        if is_purged:
            world.request("STREAM.PURGE.M")
    world.close()


def _copy_a(world: World, **fields: Any) -> None:
    world.stream("O")
    _publish(world, "a1 b2 a3 b4")
    add(world, sources=[_source("a", **fields)])
    wait(world, 2)


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [(0, 0, "a1 a3 b2 b4"), (2, 2, "a3 b2 b4"), (0, 3, "a1 a3 a3 b4"), (0, 4, "a1 a3 b4")],
)
def test_only_a_new_start_copies_again(
    world: World, before: int, after: int, expected: str
) -> None:
    _copy_a(world, opt_start_seq=before)
    _update(world, _source("ab", opt_start_seq=after))
    wait(world, 2)
    assert _copies(world) == expected


def test_without_its_predecessor_a_source_copies_twice(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(StoredPosition, "replace", lambda *_: None)
    _copy_a(world)
    _update(world, _source("ab"))
    wait(world, 2)
    assert _copies(world) == "a1 a3 a1 b2 a3 b4"


def test_positions_keep_the_format_that_the_last_release_reads(world: World) -> None:
    _copy_a(world)
    _update(world, _source("ab"))
    wait(world, 2)
    store = world.jetstream.accounts["A"].streams["M"].stream.store
    for position in OwnRecord.SOURCE.each(store).values():
        fields = json.loads(position.data)
        assert fields.pop("version") == 2
        assert {*fields} <= {"source", "identity", "since", "landmark", "qualifiers", "epochs"}
    (record,) = OwnRecord.PREDECESSORS.each(store).values()
    assert json.loads(record.data) == {"last": {"O O.a >": 3}}


@pytest.mark.parametrize("is_deleted_alone", [False, True])
def test_predecessors_end_with_their_position(world: World, is_deleted_alone: bool) -> None:
    """0.6.0 deletes a position alone."""
    _copy_a(world)
    _update(world, _source("ab"))
    wait(world, 2)
    _update(world)
    world.request("STREAM.PURGE.M")
    store = world.jetstream.accounts["A"].streams["M"].stream.store
    for key in OwnRecord.PREDECESSORS.each(store) if is_deleted_alone else ():
        OwnRecord.SOURCE.delete(store, key)
    _update(world, _source("ab", opt_start_seq=3))
    wait(world, 2)
    assert (_copies(world), OwnRecord.PREDECESSORS.each(store)) == ("a3 b4", {})


@pytest.mark.parametrize("adopts", [True, False], ids=["", "control"])
def test_new_transforms_for_a_given_consumer_copy_nothing_twice(
    world: World, adopts: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each update comes before the acknowledgement of the last copies."""
    if not adopts:
        monkeypatch.setattr(StoredPosition, "adopt", lambda *_: None)
    world.stream("O", retention="workqueue")
    world.consumer(stream="O", ack_policy="flow_control", deliver_subject="given")
    given = {"name": "c", "deliver_subject": "given"}
    add(world, sources=[_source("a", consumer=given)])
    for number, letters in enumerate(["ab", "a"]):
        wait(world, 3)
        _publish(world, f"a{number} b{number}")
        _update(world, _source(letters, consumer=given))
    wait(world, 3)
    assert _copies(world) == ("a0 b0 a1 b1" if adopts else "a0 b0 a0 b0 a1 b1 a1 b1")


def test_a_narrower_filter_does_not_read_the_origin_again(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    _copy_a(world)
    _update(world, _source("*"))
    wait(world, 2)
    monkeypatch.delattr(Predecessor, "selects")
    _update(world, _source("b"))
    _publish(world, "a5 b6")
    wait(world, 2)
    assert _copies(world) == "a1 a3 b2 b4 b6"


@pytest.mark.parametrize("letters", ["ab", "a"])
def test_the_sequences_of_a_new_origin_are_not_passed_over(world: World, letters: str) -> None:
    _copy_a(world)
    _update(world, _source("ac"))
    wait(world, 2)
    world.request("STREAM.DELETE.O")
    _update(world, _source(letters))
    world.stream("O")
    _publish(world, "a7 a8")
    wait(world, 30)
    assert _copies(world) == "a1 a3 a7 a8"


def test_only_the_shared_sequences_of_a_restored_origin_are_passed_over(world: World) -> None:
    _copy_a(world)
    archive, _ = back_up(world, "O")
    config = world.request("STREAM.INFO.O")["config"]
    _publish(world, "a5")
    wait(world, 2)
    world.request("STREAM.DELETE.O")
    _update(world, _source("ab"))
    restore(world, archive, config)
    _publish(world, "a6")
    wait(world, 30)
    assert _copies(world) == "a1 a3 a5 b2 b4 a6"


@needs_engine
def test_the_next_leader_knows_the_predecessors() -> None:
    with Cluster(3) as cluster:
        client = cluster.client()
        client.stream("O")
        _publish(client, "a1 b2 a3 b4")
        config = {"num_replicas": 3, "discard": "new"}
        add_to = {"name": "M", "sources": [_source("a")], "max_msgs": 2, **config}
        assert "error" not in client.request("STREAM.CREATE.M", add_to)
        cluster.advance(3)
        _update(client, _source("ab"), max_msgs=2, **config)
        assert "error" not in client.request("STREAM.LEADER.STEPDOWN.M")
        cluster.advance(3)
        _update(client, _source("ab"), **config)
        cluster.advance(5)
        assert client.request("STREAM.INFO.M")["state"]["last_seq"] == 4
