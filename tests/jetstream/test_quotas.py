"""Quotas for subject prefixes, on one server."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from random import Random
from typing import Any, NamedTuple
from unittest.mock import Mock

import pytest
from twisted.internet.task import Clock
from twisted.logger import capturedLogs, formatEvent

from pubsub.jetstream.store.sqlite.store import SqliteStore
from pubsub.jetstream.streams import prefix_index, stored_headers
from pubsub.jetstream.streams.context import StreamContext
from pubsub.jetstream.streams.prefixes import PlainPrefixTable
from pubsub.jetstream.streams.quota_rule import MAX_KEYS, MAX_MSGS, PREFIX_TOKENS
from pubsub.store_interfaces import IStore
from tests.jetstream.store.stores import Threads
from tests.jetstream.streams.limiting import limit
from tests.jetstream.world import World, example_store, file_store
from tests.support.disk import TestDisk
from tests.support.needs.router import native_backend
from tests.support.thorough import THOROUGH

DELETE, ROLLUP = "KV-Operation: DEL", "Nats-Rollup: sub"
NAME = "KV_B"


def quota(most: int, tokens: int = 2) -> dict[str, str]:
    return {MAX_MSGS: str(most), PREFIX_TOKENS: str(tokens)}


def context(world: World, name: str = "S") -> StreamContext:
    return world.jetstream.accounts["A"].streams[name].stream.context


def stored(world: World, name: str = "S") -> list[int]:
    store = context(world, name).store
    return [*filter(store.subject_of, range(1, store.last_seq + 1))]


def update(world: World, name: str = "S", **changes: Any) -> Any:
    config = world.request(f"STREAM.INFO.{name}")["config"]
    return world.request(f"STREAM.UPDATE.{name}", config | changes)


def bucket(world: World, most: int, **config: Any) -> None:
    config = {"max_msgs_per_subject": 1, "discard": "new", "allow_rollup_hdrs": True} | config
    world.stream(NAME, "$KV.B.>", metadata={MAX_KEYS: str(most)}, **config)


class Message(NamedTuple):
    subject: str
    headers: tuple[str, ...]


class Model:
    """A stream with a quota of 3, which searches all its messages for each decision."""

    def __init__(self, config: dict[str, Any]) -> None:
        self.config, self.has_keys = config, MAX_KEYS in config["metadata"]
        self.messages: dict[int, Message] = {}
        self.last = 0

    def of(self, start: str) -> list[int]:
        return [seq for seq, each in self.messages.items() if each.subject.startswith(start)]

    def keys(self, prefix: str, deleted: bool) -> list[int]:
        lasts = {self.messages[seq].subject: seq for seq in self.of(prefix)}.values()
        return sorted(seq for seq in lasts if (DELETE in self.messages[seq].headers) == deleted)

    def remove(self, seqs: list[int]) -> None:
        self.messages = {seq: each for seq, each in self.messages.items() if seq not in seqs}

    def store(self, *batch: Message) -> bool:
        before = dict(self.messages), self.last
        for each in batch:
            self.last += 1
            self.messages[self.last] = each
            kept = 1 if ROLLUP in each.headers else self.config.get("max_msgs_per_subject", 999)
            self.remove(self.of(each.subject)[:-kept])
            prefix = each.subject[:-1]
            used = self.keys(prefix, False) if self.has_keys else self.of(prefix)
            if len(used) > 3 and self.config.get("discard") == "new":
                self.messages, self.last = before
                return False
            self.remove(used[:-3])
            for seq in self.keys(prefix, True)[:-3] if self.has_keys else ():
                self.remove(self.of(self.messages[seq].subject))
            self.remove(self.of("")[: -self.config.get("max_msgs", 999)])
        return True


class Server:
    """A world that can be restarted with the same store."""

    def __init__(self, kind: str, directory: Path) -> None:
        self.kind, self.directory, self.disk = kind, directory, TestDisk()
        self.disk.has_cache = kind != "cold"
        self.world = World(files=self.open)

    def open(self, clock: Clock) -> IStore:
        if self.kind == "sqlite":
            return SqliteStore(str(self.directory), clock, Threads(clock))
        if self.kind == "plugin":
            return example_store(clock, self.directory)
        return file_store(clock, self.disk)

    def restart(self) -> World:
        if self.kind != "memory":
            self.world.close()
            self.world = World(files=self.open)
        return self.world


@pytest.fixture(params=["python", "files", "cold", "memory", "sqlite", "plugin"])
def server(
    request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> Iterator[Server]:
    monkeypatch.setattr("os.fsync", lambda descriptor: None)
    monkeypatch.setattr(prefix_index, "_PART", 4)
    if request.param == "python":
        monkeypatch.setattr(prefix_index, "PrefixTable", PlainPrefixTable)
    elif request.param in ("files", "memory"):
        monkeypatch.setattr(World, "backend", native_backend())
    made = Server(request.param, tmp_path)
    yield made
    made.world.close()


CONFIGS: dict[str, dict[str, Any]] = {
    "old": {},
    "old with limits": {"max_msgs_per_subject": 2, "max_msgs": 8},
    "new": {"discard": "new"},
    "new per subject": {"discard": "new", "max_msgs_per_subject": 1},
    "keys": {"discard": "new", "max_msgs_per_subject": 1, "metadata": {MAX_KEYS: "3"}},
    "history": {"discard": "new", "max_msgs_per_subject": 3, "metadata": {MAX_KEYS: "3"}},
}


def run_history(server: Server, model: Model, config: dict[str, Any]) -> None:
    world, chance = server.world, Random(1)
    storage = "memory" if server.kind == "memory" else "file"
    flags = {"allow_rollup_hdrs": True, "allow_atomic": True}
    world.stream(NAME, "$KV.B.>", storage=storage, **flags, **config)

    def message(*more: tuple[str, ...]) -> Message:
        subject = f"$KV.B.{chance.choice(['a', 'ab', 'long' * 10])}.{chance.randrange(8)}"
        return Message(subject, chance.choice([(), (), (), (), (DELETE,), *more]))

    for step in range(1500 if THOROUGH else 80):
        action = chance.randrange(12)
        if action == 0:
            world = server.restart()
        elif action == 1:
            subject, before = message().subject, max(model.last - 6, 2)
            request = chance.choice([{"filter": subject}, {"seq": before}]) if model.last else {}
            assert world.request(f"STREAM.PURGE.{NAME}", request)["success"]
            model.remove([*range(before)] if "seq" in request else model.of(subject))
        elif action < 5:
            batch = [message() for _ in range(3)]
            for number, each in enumerate(batch, 1):
                headers = [
                    *each.headers,
                    f"Nats-Batch-Id: {step}",
                    f"Nats-Batch-Sequence: {number}",
                ]
                headers += ["Nats-Batch-Commit: 1"] * (number == 3)
                got = world.send(each.subject, b"x", headers)
            assert ("error" not in got[0].json) == model.store(*batch), step
        sent = []
        for each in [message((DELETE, ROLLUP)) for _ in range(chance.randrange(1, 14))]:
            last = max(model.of(each.subject), default=0)
            condition = [f"Nats-Expected-Last-Subject-Sequence: {last}"] * (chance.random() < 0.2)
            answers = world.begin(each.subject, b"x", [*each.headers, *condition])
            sent.append((answers, model.store(each)))
        world.advance()
        assert ["error" not in got[0].json for got, _ in sent] == [ok for _, ok in sent], step
        assert stored(world, NAME) == [*model.messages], step


@pytest.mark.parametrize("name", CONFIGS)
def test_each_store_agrees_with_a_model_through_batches_purges_and_restarts(
    server: Server, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    resets, reset = [], prefix_index.PrefixIndex.reset

    def note(index: prefix_index.PrefixIndex) -> None:
        resets.extend(() if index.is_closed else [index])
        reset(index)

    monkeypatch.setattr(prefix_index.PrefixIndex, "reset", note)
    config = {"metadata": quota(3, 3)} | CONFIGS[name]
    run_history(server, Model(config), config)
    # Counting again would hide a mistake in following the stream.
    assert len(resets) == len({*resets})


@pytest.mark.parametrize("server", ["python"], indirect=True)
@pytest.mark.parametrize("name", CONFIGS)
def test_the_model_notices_a_missing_quota(server: Server, name: str) -> None:
    config = {"metadata": quota(3, 3)} | CONFIGS[name]
    with pytest.raises(AssertionError):
        run_history(server, Model(config), config | {"metadata": {}})


def test_a_flood_evicts_only_its_own_messages_from_a_full_stream(world: World) -> None:
    world.stream(metadata=quota(2), max_msgs=3)
    world.publish("S.ann")
    for number in range(50):
        world.begin(f"S.bob.{number}")
    world.advance()
    assert stored(world) == [1, 50, 51]


def test_a_rejection_names_the_quota_and_is_logged_and_counted(world: World) -> None:
    with capturedLogs() as events:
        world.stream(metadata=quota(1), discard="new")
        answers = [world.publish(f"S.bob.{number}") for number in range(4)]
    text = (
        "maximum messages per prefix exceeded: 'S.bob' has reached its quota of 1 "
        "(pubsub.max_msgs_per_prefix)"
    )
    assert answers[1]["error"] == {"code": 503, "err_code": 10077, "description": text}
    (line,) = [formatEvent(each) for each in events if each["log_level"].name == "warn"]
    assert line == f"Stream A > S: max_msgs_per_prefix has rejected a message: {text}"
    assert world.jetstream.rejections.counts == {"max_msgs_per_prefix": 3}
    assert not world.jetstream.problems()


@pytest.mark.parametrize("name", ["S", NAME])
@pytest.mark.parametrize(
    ("field", "value"),
    [("max_msgs", 1), ("max_bytes", 100), ("max_msg_size", 100), ("max_msgs_per_subject", 1)],
)
def test_each_limit_is_counted_and_a_full_bucket_is_a_warning(
    world: World, name: str, field: str, value: int
) -> None:
    each = field == "max_msgs_per_subject"
    world.stream(name, "a", discard="new", discard_new_per_subject=each, **{field: value})
    assert ["error" in world.publish("a", bytes(size)) for size in (1, 200)] == [False, True]
    assert world.jetstream.rejections.counts == {field: 1}
    warns = name == NAME and field in ("max_msgs", "max_bytes")
    assert [each.stream for each in world.jetstream.problems()] == [NAME] * warns


def test_a_full_stream_with_quotas_is_a_warning(world: World) -> None:
    quota = {"pubsub.max_msgs_per_prefix": "1", "pubsub.prefix_tokens": "2"}
    world.stream(discard="new", max_msgs=1, metadata=quota)
    assert ["error" in world.publish(f"S.{user}") for user in "ab"] == [False, True]
    assert [each.stream for each in world.jetstream.problems()] == ["S"]


def test_acknowledged_and_expired_messages_free_their_places(world: World) -> None:
    world.stream(metadata=quota(1), discard="new", retention="workqueue", max_age=10**10)
    world.consumer()
    for free in (lambda: world.send(world.pull()[0].reply, b"+ACK"), lambda: world.advance(11)):
        assert ["error" in world.publish("S.a.1") for _ in range(2)] == [False, True]
        free()
    assert world.publish("S.a.1")["seq"] == 3


def test_an_expired_key_frees_its_place_although_it_leaves_a_marker(server: Server) -> None:
    world = server.world
    bucket(world, 1, max_age=10**10, allow_msg_ttl=True, subject_delete_marker_ttl=10**11)
    world.publish("$KV.B.a.1", b"x")
    world.advance(11)
    assert stored(world, NAME) == [2]
    world = server.restart()
    assert ["error" in world.publish(f"$KV.B.a.{key}") for key in (2, 1)] == [False, True]


def test_a_key_counts_again_when_its_marker_is_removed(world: World) -> None:
    bucket(world, 1, max_msgs_per_subject=5)
    world.publish("$KV.B.a.1", b"x")
    world.publish("$KV.B.a.1", b"", DELETE)
    assert world.request(f"STREAM.MSG.DELETE.{NAME}", {"seq": 2, "no_erase": True})["success"]
    assert MAX_KEYS in world.publish("$KV.B.a.2")["error"]["description"]
    assert world.publish("$KV.B.a.1")["seq"] == 3


@pytest.mark.parametrize("server", ["python", "files"], indirect=True)
def test_messages_can_be_removed_while_keys_are_counted(server: Server) -> None:
    world = server.world
    bucket(world, 9, max_msgs_per_subject=2)
    for key in range(9):
        world.publish(f"$KV.B.a.{key}")
    marker = world.publish("$KV.B.a.0", b"", DELETE)["seq"]
    stream = context(world, NAME)
    stream.quota.index.reset()
    next(stream.quota.index.build())
    assert not stream.quota.is_ready
    for seq in (2, 8, marker):
        stream.remove(seq)
    assert ["error" in world.publish(f"$KV.B.a.{key}") for key in "xyz"] == [False, False, True]


@pytest.mark.parametrize("seconds", [0, 2])
def test_counting_loads_each_message_once_and_is_logged_if_slow(
    seconds: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    world = World()
    bucket(world, 100, storage="memory")
    for key in range(100):
        world.publish(f"$KV.B.a.{key}", b"", *[DELETE] * (key % 2))
    monkeypatch.setattr(stored_headers, "load_now", load := Mock(wraps=stored_headers.load_now))
    index = context(world, NAME).quota.index
    index.reset()
    with capturedLogs() as events:
        for _ in index.build():
            world.clock.advance(seconds)
    assert (load.call_count, index.table().count(b"$KV.B.a")) == (100, 50)
    assert sum("100 messages were counted" in formatEvent(e) for e in events) == bool(seconds)


def test_keys_above_a_lowered_quota_stay_and_can_be_changed(world: World) -> None:
    bucket(world, 5)
    for key in range(3):
        world.publish(f"$KV.B.a.{key}")
    assert update(world, NAME, metadata={MAX_KEYS: "1"})["state"]["messages"] == 3
    assert ["error" in world.publish(f"$KV.B.a.{key}") for key in (0, 3)] == [False, True]


@pytest.mark.parametrize(("discard", "kept"), [("old", [2, 3]), ("new", [1, 2])])
def test_the_quota_holds_in_a_fast_batch(world: World, discard: str, kept: list[int]) -> None:
    world.stream(metadata=quota(2), discard=discard, allow_batched=True)
    got = world.listen("_INBOX.f.>")
    for number in (1, 2, 3):
        reply = f"_INBOX.f.10.fail.{number}.{int(number > 1)}.$FI"
        world.client().publish(b"S.a.%d" % number, b"", reply.encode())
    world.advance()
    assert stored(world) == kept
    assert any(b"per prefix" in each.payload for each in got) == (discard == "new")


@pytest.mark.parametrize("origin", [{"sources": [{"name": "S"}]}, {"mirror": {"name": "S"}}])
def test_the_quota_applies_to_copies(world: World, origin: dict[str, Any]) -> None:
    world.stream()
    world.request("STREAM.CREATE.C", {"name": "C", "metadata": quota(2), **origin})
    world.advance(1)
    for subject in ["S.ann.1", *(f"S.bob.{number}" for number in range(9))]:
        world.begin(subject)
    world.advance(1)
    assert stored(world, "C") == [1, 9, 10]


def test_a_source_waits_at_a_rejecting_quota_and_loses_nothing(world: World) -> None:
    world.stream()
    world.stream("C", metadata=quota(1), discard="new", sources=[{"name": "S"}])
    for subject in ("S.a.1", "S.a.2"):
        world.publish(subject)
    for _ in range(30):
        world.advance(1)
    (problem,) = world.jetstream.problems()
    assert MAX_MSGS in problem.text
    world.request("STREAM.PURGE.C")
    for _ in range(90):
        world.advance(1)
    assert stored(world, "C") == [2]


def test_the_quota_applies_to_transformed_and_scheduled_subjects(world: World) -> None:
    transform = {"src": "S.*.*", "dest": "S.{{wildcard(2)}}.{{wildcard(1)}}"}
    world.stream(metadata=quota(1), subject_transform=transform, allow_msg_schedules=True)
    world.publish("S.1.ann")
    world.publish("S.timer", b"", "Nats-Schedule: @every 5s", "Nats-Schedule-Target: S.2.ann")
    context(world).quota.index.reset()
    for _ in range(8):
        world.advance(1)
    assert stored(world) == [2, 3]


def test_an_update_applies_the_quota_in_steps_and_can_end_it(world: World) -> None:
    world.stream("S", "S.>", "T.>")
    for number in range(3000):
        world.client().publish(b"S.%d.x" % (number % 2), b"")
    world.advance()
    steps: list[int] = []
    context(world).watchers[lambda seqs, _: steps.append(len(seqs))] = None
    assert update(world, metadata=quota(2), discard="new")["state"]["messages"] == 3000
    assert update(world, discard="old")["state"]["messages"] == 4
    assert max(steps) <= 1024
    update(world, metadata=quota(2, tokens=1))
    update(world, metadata={})
    world.publish("S.0.x")
    assert stored(world) == [2999, 3000, 3001]


def test_a_prefix_replaces_its_messages_at_the_storage_limit(world: World) -> None:
    world.stream(metadata=quota(1))
    world.publish("S.a.1", bytes(100))
    limit(world, context(world).store.size, False)
    assert ["error" in world.publish(f"S.{user}.2", bytes(100)) for user in "ab"] == [False, True]


@pytest.mark.parametrize("server", ["python", "files"], indirect=True)
def test_a_failed_write_does_not_confuse_the_quota(server: Server) -> None:
    world = server.world
    world.stream(metadata=quota(1))
    world.publish("S.a.1")
    free, server.disk.free = server.disk.free, 0
    assert "error" in world.publish("S.a.2", bytes(100_000))
    server.disk.free = free
    for _ in range(10):
        world.advance(1)
    seqs = [world.publish(subject)["seq"] for subject in ("S.b.1", "S.a.3")]
    assert stored(world) == seqs


def test_a_message_that_the_store_drops_frees_its_place(world: World) -> None:
    world.stream(metadata=quota(1), discard="new")
    world.publish("S.a.1")
    world.publish("S.b.1")
    context(world).store.remove(1)
    assert ["error" in world.publish(f"S.{user}.2") for user in "ab"] == [False, True]


@pytest.mark.parametrize(
    ("metadata", "reason"),
    [
        *(
            (quota(1) | {MAX_MSGS: text}, "from 1 to 1000000000")
            for text in ("", "0", "-1", "1.5", "1k", "٣", "1000000001", "9" * 5000)
        ),
        (quota(1, 0), "prefix_tokens must be a whole number from 1 to 255"),
        ({MAX_MSGS: "1"}, "needs pubsub.prefix_tokens"),
        ({PREFIX_TOKENS: "1"}, "needs pubsub.max_msgs_per_prefix"),
        ({MAX_KEYS: "1"}, "needs a bucket"),
        (quota(1) | {MAX_KEYS: "1"}, "cannot be combined"),
    ],
)
def test_an_invalid_quota_is_rejected_with_the_reason(metadata: Any, reason: str) -> None:
    world = World()
    world.stream()
    created = world.request("STREAM.CREATE.N", {"name": "N", "metadata": metadata})
    for answer in (created, update(world, metadata=metadata)):
        assert answer["error"]["err_code"] == 10052
        assert reason in answer["error"]["description"]


@pytest.mark.parametrize(
    ("subjects", "tokens", "dest", "is_shared"),
    [
        ("a.>", 1, "", True),
        ("a.b.*", 2, "", True),
        ("a.eu.> a.us.>", 1, "", True),
        ("a.b a.c", 1, "", True),
        ("a.*", 2, "b.c.{{wildcard(1)}}", True),
        ("a.>", 2, "", False),
        ("a.eu.> a.us.>", 2, "", False),
        ("a.*.b", 2, "", False),
        ("a", 1, "", False),
        ("a.*", 1, "{{wildcard(1)}}.a", False),
        ("a.*", 1, "$1.a", False),
    ],
)
def test_a_new_prefix_that_all_messages_share_is_rejected(
    subjects: str, tokens: int, dest: str, is_shared: bool
) -> None:
    config: Any = {"name": "S", "subjects": subjects.split(), "metadata": quota(1, tokens)}
    config |= {"subject_transform": {"src": subjects, "dest": dest}} if dest else {}
    world = World()
    world.stream()
    for answer in (World().request("STREAM.CREATE.S", config), update(world, **config)):
        assert "all messages share" in answer["error"]["description"] if is_shared else answer["ts"]


def test_a_stored_prefix_that_all_messages_share_stays_valid_with_a_warning(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    server = Server("files", tmp_path)
    with monkeypatch.context() as patch:
        patch.setattr("pubsub.jetstream.lifecycle.operations.check_prefix", lambda *_: None)
        server.world.stream(metadata=quota(5, 1))
    with capturedLogs() as events:
        world = server.restart()
    assert sum("all messages share" in formatEvent(each) for each in events) == 1
    config = world.stream(metadata=quota(5, 1))["config"]
    assert "error" not in update(world, metadata=quota(6, 1))
    assert "deliver_subject" in World().request("STREAM.RESTORE.S", {"config": config, "state": {}})


@pytest.mark.parametrize(
    ("old", "new", "discards", "harm"),
    [
        ({}, quota(5), "old old", MAX_MSGS),
        (quota(5), quota(4), "old old", MAX_MSGS),
        (quota(5), quota(5, 1), "old old", PREFIX_TOKENS),
        (quota(5), quota(5), "new old", "discard"),
        ({}, {MAX_KEYS: "5"}, "new new", MAX_KEYS),
        (quota(5), quota(6, 3), "old old", ""),
        (quota(5), {}, "old old", ""),
        ({}, quota(5), "new new", ""),
    ],
)
def test_protection_rejects_a_quota_that_removes_more(
    old: Any, new: Any, discards: str, harm: str
) -> None:
    world, (before, after) = World(), discards.split()
    metadata = old | {"pubsub.protected": "true"}
    world.stream(NAME, "a.>", "b.>", metadata=metadata, discard=before, max_msgs_per_subject=2)
    error = update(world, NAME, metadata=new, discard=after).get("error")
    assert f"this change of {harm}" in error["description"] if harm else error is None
