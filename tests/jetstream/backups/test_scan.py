"""A backup has every key and object that exists throughout it."""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from typing import Any

import pytest
from twisted.internet.task import Clock

from pubsub.jetstream.backups import scan
from pubsub.jetstream.backups.packing import PACKERS
from pubsub.jetstream.backups.records import pack_removals, pack_start
from pubsub.jetstream.limits import ServerLimits
from pubsub.jetstream.store.keyvalue import stream as key_value_stream
from pubsub.jetstream.store.memory import MemoryStore
from pubsub.jetstream.store.sqlite.store import SqliteStore
from pubsub.store_interfaces import IStore
from pubsub.wire.s2 import frames
from tests.jetstream.backups.busy_bucket import (
    _BUCKET,
    _KEYS,
    archived,
    bucket,
    context,
    put,
    rewrite,
    small_parts,
    transfer,
    value,
)
from tests.jetstream.backups.copies import restore
from tests.jetstream.origins.copying import load, save
from tests.jetstream.origins.worlds import add, wait
from tests.jetstream.store.stores import DictBackend, Threads
from tests.jetstream.world import World, example_store, file_store
from tests.support.disk import TestDisk

__all__ = ["small_parts"]

_ROLLUP = "Nats-Rollup: sub"
_DONE = "NATS/1.0 204"
_TOO_FAST = "NATS/1.0 500 messages are replaced faster than the backup is transferred"

formats = pytest.mark.parametrize("backup_format", PACKERS)


@pytest.fixture(params=["copies", "rounds"])
def room(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    if request.param == "rounds":
        monkeypatch.setattr(scan, "_ROOM", 3000)


def once(work: Callable[[], object]) -> Callable[[int], object]:
    return lambda number: number == 1 and work()


def restored(world: World, result: tuple[bytes, str], seconds: int = 0) -> dict[str, list[str]]:
    """The values of each key after a restore."""
    assert result[1] == _DONE
    other, found = World(), dict[str, list[str]]()
    other.advance(world.clock.seconds())
    answer: Any = restore(other, result[0], context(world).config.to_json(), 50_000)[-1]
    assert "error" not in answer, answer
    wait(other, seconds)
    store = context(other).store
    for seq in store.search(None, 1)[0]:
        message = store.load(seq)
        assert message is not None
        found.setdefault(message.subject.decode()[2:], []).append(message.payload.decode().strip())
    return found


def assert_whole(found: dict[str, list[str]]) -> None:
    assert sorted(map(int, found)) == [*range(_KEYS)], "keys are missing"
    assert {*map(len, found.values())} == {1}


@formats
@pytest.mark.usefixtures("room")
def test_overwritten_keys_stay(world: World, backup_format: str) -> None:
    assert_whole(restored(world, transfer(bucket(world), rewrite(world), backup_format)))


@formats
def test_control_without_the_watcher_loses_keys(
    backup_format: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(scan.StreamScan, "_removing", lambda *arguments: None)
    world = bucket(World())
    with pytest.raises(AssertionError, match="keys are missing"):
        assert_whole(restored(world, transfer(world, rewrite(world), backup_format)))


@pytest.mark.parametrize("kind", ["memory", "files", "sqlite", "plugin", "cached", "distant"])
@pytest.mark.usefixtures("room")
def test_every_store(kind: str, tmp_path: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("os.fsync", lambda descriptor: None)
    if kind == "distant":
        # no message can be copied without a wait
        monkeypatch.setattr(key_value_stream, "GENERATION", 0)

    def open_store(clock: Clock) -> IStore:
        if kind in ("cached", "distant"):
            return DictBackend().open(str(tmp_path), clock, Threads(clock))
        if kind == "sqlite":
            return SqliteStore(str(tmp_path), clock, Threads(clock))
        if kind == "plugin":
            return example_store(clock, tmp_path)
        return file_store(clock) if kind == "files" else MemoryStore()

    world = bucket(World(files=open_store))
    assert_whole(restored(world, transfer(world, rewrite(world))))
    world.close()


def test_copies_keep_the_end_and_the_old_values(world: World) -> None:
    archive, _ = transfer(bucket(world), rewrite(world))
    assert [(each.seq, each.payload) for each in archived(archive)] == [
        (seq, value("old")) for seq in range(1, _KEYS + 1)
    ]


#: a configuration, the values that each key has, and what replaces those of the last 40 keys
_LATE = range(_KEYS - 40, _KEYS)
_REPLACEMENTS: dict[str, tuple[dict[str, Any], int, Callable[[World], object]]] = {
    "one by one": (_BUCKET, 1, lambda world: [put(world, [key], "new") for key in _LATE]),
    "history": ({"max_msgs_per_subject": 2}, 2, lambda w: put(w, [*_LATE] * 2, "new")),
    "rollup": ({}, 1, lambda world: put(world, _LATE, "new", _ROLLUP)),
    "rollup of a history": ({}, 2, lambda world: put(world, _LATE, "new", _ROLLUP)),
    "rollup of all": ({}, 1, lambda world: put(world, range(_KEYS), "new") or roll_up(world)),
    "purge": ({}, 1, lambda world: purge(world, {"seq": _KEYS + 1})),
    "purge of subjects": (
        {},
        1,
        lambda w: purge(w, *({"filter": f"S.{k}", "keep": 1} for k in _LATE)),
    ),
    "lower limit": ({}, 1, lambda world: put(world, _LATE, "new") or lower_limit(world)),
}


def roll_up(world: World) -> None:
    put(world, [0], "all", "Nats-Rollup: all")


def purge(world: World, *bodies: dict[str, Any]) -> None:
    put(world, range(_KEYS), "new")
    for body in bodies:
        assert world.request("STREAM.PURGE.S", body)["purged"]


def lower_limit(world: World) -> None:
    config = context(world).config.to_json() | {"max_msgs_per_subject": 1}
    assert "error" not in world.request("STREAM.UPDATE.S", config)


@pytest.mark.parametrize("way", _REPLACEMENTS)
def test_each_way_to_replace_a_message_keeps_a_copy(world: World, way: str) -> None:
    config, history, replace = _REPLACEMENTS[way]
    world.stream(**{"allow_rollup_hdrs": True} | config)
    put(world, [*range(_KEYS)] * history, "old")
    archive, _ = transfer(world, once(lambda: replace(world)))
    assert not context(world).store.subject_of(_KEYS * history)
    assert [each.seq for each in archived(archive)] == [*range(1, _KEYS * history + 1)]


@pytest.mark.parametrize(
    ("subjects", "body"),
    [
        ([f"x.{key}" for key in range(5)], {"filter": "S.x.*"}),
        ([f"x.{key}" for key in range(50)], {"filter": "S.x.*"}),
        (["x"] * 300, None),
    ],
    ids=["sparse purge", "dense purge", "limit"],
)
def test_removals_of_many_keep_copies(world: World, subjects: list[str], body: Any) -> None:
    world.stream()
    put(world, [*range(_KEYS), *subjects], "old")
    work = once(lambda: world.request("STREAM.PURGE.S", body) if body else lower_limit(world))
    archive, _ = transfer(world, work)
    assert context(world).store.messages <= _KEYS + 1
    assert len(archived(archive)) == _KEYS + len(subjects)


def test_a_schedule_that_fires_meanwhile_fires_after_the_restore(world: World) -> None:
    world.stream(allow_msg_schedules=True)
    put(world, range(_KEYS), "old")
    put(
        world,
        ["plan"],
        "job",
        "Nats-Schedule: @at 2026-01-02T03:04:07Z",
        "Nats-Schedule-Target: S.job",
    )
    result = transfer(world, once(lambda: wait(world, 3)))
    assert context(world).store.subject_state(b"S.plan") is None
    assert restored(world, result, 2)["job"] == ["job"]


@formats
@pytest.mark.usefixtures("room")
def test_replaced_objects_have_all_their_chunks(world: World, backup_format: str) -> None:
    def upload(name: int, version: int) -> None:
        """As clients do: the chunks, a rollup of the description, and a purge of the old chunks."""
        put(world, [f"C.{name}.{version}"] * 5, "chunk")
        put(world, [f"M.{name}"], str(version), _ROLLUP)
        world.request("STREAM.PURGE.S", {"filter": f"S.C.{name}.{version - 1}"})

    world.stream(allow_rollup_hdrs=True)
    for name in range(12):
        upload(name, 0)
    result = transfer(world, lambda n: n < 12 and upload(5 * n % 12, 1), backup_format)
    found = restored(world, result)
    for name in range(12):
        assert len(found[f"C.{name}.{found[f'M.{name}'][-1]}"]) == 5


def acknowledge(world: World) -> None:
    world.consumer()
    for message in world.pull({"batch": _KEYS}):
        world.send(message.reply, b"+ACK")


def erase(world: World) -> None:
    assert world.request("STREAM.MSG.DELETE.S", {"seq": _KEYS})["success"]


#: a configuration, and what discards the last message before its turn
_DISCARDS: dict[str, tuple[dict[str, Any], Callable[[World], object]]] = {
    "erasure": ({}, erase),
    "age": ({"max_age": 2 * 10**9}, lambda world: wait(world, 2)),
    "ring": ({"max_msgs": _KEYS}, lambda world: put(world, range(_KEYS, 2 * _KEYS), "new")),
    "acknowledgement": ({"retention": "workqueue"}, acknowledge),
}


@pytest.mark.parametrize("way", _DISCARDS)
def test_discarded_messages_are_not_copied_and_move_no_end(world: World, way: str) -> None:
    config, discard = _DISCARDS[way]
    world.stream(**config)
    put(world, range(_KEYS), "old")
    archive, status = transfer(world, once(lambda: discard(world)))
    assert status == _DONE
    assert archived(archive)[-1].seq < _KEYS


@formats
@pytest.mark.parametrize("way", ["erasure", "age"])
def test_a_key_outlives_its_discarded_value(world: World, way: str, backup_format: str) -> None:
    config, _ = _DISCARDS[way]

    def work() -> None:
        world.advance(1.5)
        put(world, [_KEYS - 1], "new")
        erase(world) if way == "erasure" else world.advance(1)

    bucket(world, max_msgs_per_subject=5, **config)
    assert restored(world, transfer(world, once(work), backup_format))[str(_KEYS - 1)] == ["new"]


@pytest.mark.parametrize("is_erased", [False, True])
def test_a_replacement_that_a_failed_commit_reverts(is_erased: bool) -> None:
    """The message exists again beside its copy."""

    def work() -> None:
        free, disk.free = disk.free, 0
        assert "error" in world.publish(f"S.{_KEYS - 1}", bytes(500_000))
        disk.free = free
        wait(world, 2)
        assert context(world).store.subject_of(_KEYS)
        if is_erased:
            erase(world)

    disk = TestDisk()
    world = bucket(World(files=lambda clock: file_store(clock, disk)))
    archive, status = transfer(world, once(work))
    assert status == _DONE
    assert [each.seq for each in archived(archive)] == [*range(1, _KEYS + 1 - is_erased)]


@formats
@pytest.mark.parametrize(("each_chunk", "status"), [(3, _DONE), (40, _TOO_FAST)])
def test_only_writers_that_stay_faster_make_it_fail(
    each_chunk: int, status: str, backup_format: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(scan, "_ROOM", 5000)
    world, chance = bucket(World()), Random(2)
    events = world.listen("$JS.EVENT.ADVISORY.STREAM.SNAPSHOT_COMPLETE.S")
    result = transfer(
        world, lambda _: put(world, chance.sample(range(_KEYS), each_chunk), "new"), backup_format
    )
    assert result[1] == status
    assert events[0].json.get("error", "") == status[len(_DONE) + 1 :]
    if status == _DONE:
        assert archived(result[0])[-1].seq > _KEYS
        assert_whole(restored(world, result))
    else:
        answer: Any = restore(World(), result[0], context(world).config.to_json(), 50_000)[-1]
        assert "not complete" in answer["error"]["description"]


@pytest.mark.parametrize(("spare", "is_copied"), [(10**7, True), (100_000, False)])
def test_copies_count_in_the_memory_budget_and_leave_room(
    spare: int, is_copied: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    def work() -> None:
        put(world, range(_KEYS), "new")
        counted.append(budget.used - context(world).memory.size)

    monkeypatch.setattr(scan, "_LEAST_ROOM", 0)
    world, counted = bucket(World(files=file_store)), list[int]()
    budget = world.jetstream.usage.memory
    budget.configure(2**28, 2**27)
    budget.configure(2**28, budget.used + spare)
    result = transfer(world, once(work))
    # without copies, only one range of removed messages is left
    assert 80_000 < counted[0] < 160_000 if is_copied else counted == [16]
    assert (archived(result[0])[-1].seq == _KEYS) == is_copied
    assert_whole(restored(world, result))
    assert (budget.used, len(budget.shares)) == (context(world).memory.size, 1)


def test_an_abandoned_backup_frees_its_copies() -> None:
    world = bucket(World())
    budget, watchers = world.jetstream.usage.memory, len(context(world).watchers)
    budget.configure(2**28, 2**27)
    got = world.listen("backup")
    world.request(
        "STREAM.SNAPSHOT.S", {"deliver_subject": "backup", "chunk_size": 1, "window_size": 1}
    )
    world.advance(0.1)
    put(world, range(_KEYS), "new")
    assert budget.used > context(world).memory.size
    world.advance(5)
    assert got[-1].headers == ["NATS/1.0 408 No Flow Response"]
    assert (budget.used, len(context(world).watchers)) == (context(world).memory.size, watchers)


def test_restore_of_several_rounds_needs_only_the_space_of_the_bucket(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(scan, "_ROOM", 0)
    world, other = bucket(World()), World()
    archive, _ = transfer(world, lambda n: n == 8 and put(world, range(_KEYS), "new"))
    assert len(archived(archive)) > 1.4 * _KEYS
    most = other.jetstream.usage.most | {"file": context(world).store.size * 11 // 10}
    other.jetstream.change_server_limits(ServerLimits(), most)
    load(other, (archive, context(world).config.to_json()))
    assert context(other).store.messages == _KEYS


def _delete_and_put(world: World) -> None:
    assert world.request("STREAM.MSG.DELETE.S", {"seq": 2})["success"]
    put(world, [0], "new")


#: limits, and what makes room for as many new messages as it stores
_FULL: dict[str, tuple[dict[str, Any], Callable[[World], object]]] = {
    "history": ({"max_msgs_per_subject": 3}, _delete_and_put),
    "deletion": ({"max_msgs": _KEYS + 3}, _delete_and_put),
    "rollups": (
        {"max_msgs": _KEYS + 3},
        lambda w: [put(w, [k], "new", _ROLLUP) for k in (3, 7, 5)],
    ),
    "purge": (
        {"max_bytes": 1028 * (_KEYS + 3)},
        lambda w: (w.request("STREAM.PURGE.S", {"filter": "S.4"}), put(w, [4], "new")),
    ),
}


@formats
@pytest.mark.parametrize("is_faulty", [False, True])
@pytest.mark.parametrize("way", _FULL)
def test_what_earlier_rounds_have_read_displaces_nothing(
    way: str, is_faulty: bool, backup_format: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def work(number: int) -> None:
        if number == 4:
            make_room(world)
            # one is copied and read, and then the others need another round
            put(world, [_KEYS - 40], "new", _ROLLUP)
        elif number == 12:
            for key in range(_KEYS - 5, _KEYS):
                put(world, [key], "new", _ROLLUP)

    monkeypatch.setattr(scan, "_ROOM", 3000)
    if is_faulty:
        monkeypatch.setattr(scan.StreamScan, "_note_outdated", lambda *arguments: None)
    (limits, make_room), world, other = _FULL[way], World(), World()
    world.stream(allow_rollup_hdrs=True, **limits)
    put(world, [0, 0, *range(_KEYS)], "old")
    archive, _ = transfer(world, work, backup_format)
    load(other, (archive, context(world).config.to_json()))
    original, copy = (context(each).store.search(None, 1)[0] for each in (world, other))
    assert original[0] == 1
    assert (copy[0] == 1, [*copy] == [*original]) == (not is_faulty, not is_faulty)


@pytest.mark.parametrize(("factor", "is_done"), [(0.9, True), (1, True), (2, False), (0, False)])
@pytest.mark.parametrize(
    ("name", "limit"), [("max_msgs", 200), ("max_bytes", 10**6), ("max_msgs_per_subject", 10)]
)
def test_no_round_follows_a_raised_limit(
    name: str, limit: int, factor: float, is_done: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    def work() -> None:
        config = context(world).config.to_json() | {name: int(limit * factor) or -1}
        assert "error" not in world.request("STREAM.UPDATE.S", config)
        put(world, _LATE, "new", _ROLLUP)

    monkeypatch.setattr(scan, "_ROOM", 0)
    world = bucket(World(), **{name: limit})
    refusal = "NATS/1.0 500 a limit of the stream was raised during the backup"
    assert transfer(world, once(work))[1] == (_DONE if is_done else refusal)


def test_no_removal_is_saved_that_a_failed_commit_may_have_reverted(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def work() -> None:
        free, disk.free = disk.free, 0
        assert "error" in world.publish("S.0", bytes(500_000))
        disk.free = free
        wait(world, 2)
        put(world, _LATE, "new")

    monkeypatch.setattr(scan, "_ROOM", 0)
    disk = TestDisk()
    world = bucket(World(files=lambda clock: file_store(clock, disk)))
    assert transfer(world, once(work))[1].startswith("NATS/1.0 500")
    assert context(world).store.subject_of(1)


@pytest.mark.parametrize("ends", [[0, 1], [1, 2**64 - 1], [1, 2, 3]])
def test_invalid_removals_are_refused(ends: list[int]) -> None:
    with pytest.raises(ValueError, match="list of removed messages"):
        archived(b"".join([frames(b"", first=True), pack_start(1), *pack_removals(ends)]))


@formats
@pytest.mark.parametrize("kind", ["mirror", "sources"])
def test_a_copy_continues_at_the_end_of_the_last_round(
    kind: str, backup_format: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(scan, "_ROOM", 0)
    world, other, origin = World(), World(), {"name": "S"}
    world.stream()
    put(world, range(_KEYS), "old")
    add(world, "M", max_msgs_per_subject=1, **{kind: origin if kind == "mirror" else [origin]})
    wait(world, 2)

    def work() -> None:
        put(world, _LATE, "new")
        # only the saved position says that this one was copied
        assert world.request("STREAM.MSG.DELETE.M", {"seq": _KEYS + len(_LATE)})["success"]

    archive, _ = transfer(world, once(work), backup_format, "M")
    assert archived(archive)[-1].seq == _KEYS + len(_LATE) - 1
    put(world, [0], "last")
    load(other, save(world, "S"))
    load(other, (archive, context(world, "M").config.to_json()))
    wait(other, 5)
    store = context(other, "M").store
    # a mirror continues at its last sequence, and an archive of several rounds ends at a message
    again = kind == "mirror"
    assert (store.messages, store.last_seq) == (_KEYS - 1 + again, _KEYS + len(_LATE) + again)
