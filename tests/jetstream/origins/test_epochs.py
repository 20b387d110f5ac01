"""Epochs locate a restore without a clock, and nothing else passes for a restore."""

from __future__ import annotations

import json
from collections.abc import Iterator
from copy import deepcopy
from pathlib import Path
from random import Random
from typing import Any

import pytest

from pubsub.jetstream.consumers.push import PushSubject
from pubsub.jetstream.origins.reader import OriginReader
from pubsub.jetstream.store.server_records import OwnRecord
from pubsub.jetstream.store.sqlite.store import SqliteStore
from pubsub.jetstream.streams import epochs
from pubsub.jetstream.streams.epochs import Epoch, Epochs, StreamEpochs, agreement, read_epochs
from tests.jetstream.origins.copying import copying, load, payloads, save
from tests.jetstream.origins.pairs import Pair
from tests.jetstream.origins.worlds import Files, fill, wait
from tests.jetstream.store.stores import Threads
from tests.jetstream.world import World, example_store, file_store
from tests.simulation.cluster import Cluster
from tests.simulation.fleet.site import hosted
from tests.support.disk import TestDisk
from tests.support.needs.engine import needs_engine

_SITE = {"name": "O", "external": {"api": "$JS.site.API"}}
each_retention = pytest.mark.parametrize("retention", ["limits", "workqueue", "interest"])


@pytest.fixture
def pair() -> Iterator[Pair]:
    with Cluster(2, start=False) as cluster:
        yield Pair(cluster)


def _stream(world: World, name: str) -> Any:
    return world.jetstream.accounts["A"].streams[name].stream


def _firsts(store: Any) -> list[int]:
    """Where the stored epochs begin."""
    record = OwnRecord.EPOCHS.get(store)
    return [each.first for each in read_epochs(record and json.loads(record.data)["epochs"])]


def _position(store: Any) -> Any:
    (record,) = OwnRecord.SOURCE.each(store).values()
    return json.loads(record.data)


@pytest.mark.parametrize(
    ("one", "other", "agreed"),
    [
        ("a1", "a1", 8),
        ("a1", "a1 b9", 8),
        ("a1", "a1 b4", 3),
        ("a1 b6", "a1 c4 d7", 3),
        ("a1 b3 c5", "b3 d7", 4),
        ("a1 b3 c3", "a1 c3", 8),
        ("a1", "b1", None),
        ("a1", "", None),
    ],
)
def test_histories_agree_to_the_lower_end_of_their_newest_common_epoch(
    one: str, other: str, agreed: int | None
) -> None:
    def parse(text: str) -> Epochs:
        return tuple(Epoch(each[0], int(each[1])) for each in text.split())

    assert agreement(parse(one), parse(other), 8) == agreed
    assert agreement(parse(other), parse(one), 8) == agreed


@pytest.mark.parametrize(
    "text", ["", "#", "#:0", "#:1,", "#:2,#:1", "#:" + "9" * 21, "#:1," * 64 + "#:1"]
)
def test_invalid_epochs_count_as_none(text: str) -> None:
    assert read_epochs(b"0123456789ab:7") == (Epoch("0123456789ab", 7),)
    assert read_epochs(text.replace("#", "0123456789ab").encode()) == ()


@each_retention
@pytest.mark.parametrize("is_upgraded", [True, False])
def test_site_without_a_clock_restarts_offline_after_a_restore(
    pair: Pair, retention: str, is_upgraded: bool
) -> None:
    """An image from before the upgrade has no epoch, so all that it has is copied again."""
    with pytest.MonkeyPatch.context() as patch:
        if not is_upgraded:
            patch.setattr(StreamEpochs, "_add_own", lambda _: None)
        pair.site.skew = -86400
        pair.start(retention)
        pair.copy()
        pair.advance(1)
        pair.store(3)
        image = pair.save()
    pair.site.skew = 0
    pair.store(9)
    pair.advance(5)
    pair.hub.crash()
    pair.site.crash()
    pair.site.disk = image
    for pair.site.skew in (-86400, 0):
        pair.site.restart()
        pair.advance(1)
        pair.store(2)
    pair.hub.start()
    pair.advance(8)
    again = pair.sent[:3] * (retention == "limits" and not is_upgraded)
    assert (pair.copies, pair.error) == (pair.sent[:12] + again + pair.sent[12:], "")
    assert pair.logged("was restored") == 1


@pytest.mark.parametrize("is_announced", [True, False])
@pytest.mark.parametrize("is_given", [True, False])
def test_restored_consumer_delivers_nothing_to_a_reader_that_has_noticed_nothing(
    pair: Pair, is_given: bool, is_announced: bool
) -> None:
    """The image has the subject to which the hub still subscribes."""
    pair.cluster.patch.setattr(OriginReader, "interest_changed", lambda *_: None)
    if not is_announced:
        pair.cluster.patch.setattr(PushSubject, "_has_new_epoch", lambda _: False)
    pair.start("workqueue")
    given = {"name": "c", "deliver_subject": "given"}
    if is_given:
        client = pair.cluster.client(pair.site)
        client.consumer(stream="O", ack_policy="flow_control", deliver_subject="given")
    pair.copy(sources=[_SITE | {"consumer": given} if is_given else _SITE])
    pair.store(3)
    pair.advance(3)
    image = deepcopy(pair.site.disk)
    image.kill()
    pair.store(2)
    pair.advance(3)
    pair.site.crash()
    pair.cluster.partition(pair.site)
    pair.site.disk = image
    pair.site.start()
    pair.store(4)
    pair.cluster.heal()
    pair.advance(8)
    # the reader also notices that a consumer of the user repeats its sequences
    assert (pair.copies == pair.sent) == (is_announced or is_given)


@pytest.mark.parametrize("retention", ["limits", "workqueue"])
@pytest.mark.parametrize("config", [{}, {"mirror": _SITE}], ids=["source", "mirror"])
def test_restarts_repeat_nothing_and_keep_few_epochs(
    pair: Pair, retention: str, config: Any
) -> None:
    pair.cluster.patch.setattr(epochs, "_LATEST", 2)
    pair.start(retention)
    pair.copy(**config)
    for count in (1, 0, 0, 1, 1, 1):
        pair.store(count)
        pair.save()
    kept = [1, 2, 3, 4] if retention == "limits" else [3, 4]
    assert _firsts(hosted(pair.site, "O").stream.store) == kept
    # meanwhile, a work queue forgets all epochs that the hub knows
    pair.hub.crash()
    for _ in range(3):
        pair.save()
        pair.store(1)
    pair.hub.start()
    pair.advance(8)
    assert (pair.copies, pair.error, pair.logged("was restored")) == (pair.sent, "", 0)


@pytest.mark.parametrize("count", [1, 3])
def test_restores_below_the_configured_start_are_detected(pair: Pair, count: int) -> None:
    pair.start()
    pair.store(1)
    image = pair.save()
    pair.store(4)
    pair.copy(sources=[_SITE | {"opt_start_seq": 5}])
    for _ in range(2):
        pair.restore(deepcopy(image), count)
    assert (pair.copies, pair.logged("was restored")) == (pair.sent[4:], 2)


def test_sequences_that_a_purge_skips_are_no_restore(pair: Pair) -> None:
    pair.start()
    pair.copy(mirror=_SITE)
    pair.store(1)
    pair.save()
    pair.ask(pair.site, "PURGE.O", seq=10)
    pair.hub.restart()
    pair.advance(5)
    pair.save()
    assert (pair.ask(pair.hub, "INFO.M")["state"]["last_seq"], pair.error) == (9, "")


def test_message_of_another_time_reveals_an_epoch_that_was_continued(pair: Pair) -> None:
    """As an earlier release does."""
    pair.start("workqueue")
    pair.copy()
    pair.store(1)
    pair.cluster.patch.setattr(StreamEpochs, "_add_own", lambda _: None)
    image = pair.save()
    pair.store(2)
    pair.restore(image, 3)
    assert pair.copies == pair.sent


@pytest.mark.parametrize("is_local", [True, False])
def test_restored_mirror_has_the_history_of_its_origin(pair: Pair, is_local: bool) -> None:
    """A local origin is restored with it. One at the hub sends it the same messages again."""
    pair.start()
    home = pair.site if is_local else pair.hub
    pair.ask(home, "CREATE.P", name="P", subjects=["p"])
    external = {} if is_local else {"external": {"api": "$JS.hub.API"}}
    pair.ask(pair.site, "CREATE.N", name="N", mirror={"name": "P", **external})
    pair.copy(sources=[_SITE | {"name": "N"}])
    pair.cluster.client(home).publish("p", b"1")
    image = pair.save()
    pair.hub.restart()
    pair.advance(5)
    pair.cluster.client(home).publish("p", b"2")
    with pytest.MonkeyPatch.context() as patch:
        # the hub asks the mirror before that has asked its origin
        request = OriginReader._request
        patch.setattr(
            OriginReader,
            "_request",
            lambda it: it._wait() if it._stream.config.mirror else request(it),
        )
        pair.restore(image, 0)
    pair.cluster.client(home).publish("p", b"3")
    pair.advance(15)
    assert (pair.copies, pair.error) == ([b"1", b"2", b"3"], "")
    assert pair.logged("was restored") == is_local
    assert is_local or pair.logged("the mirror is behind, and waits for its origin")


def test_backup_of_a_restored_image_is_of_another_history() -> None:
    disk = TestDisk()
    world = World(files=lambda clock: file_store(clock, disk))
    copying(world, "source")
    fill(world, 1)
    image = deepcopy(disk)
    image.crash(Random(1))
    world.publish("O.a", b"old")
    wait(world, 2)
    other = World(files=lambda clock: file_store(clock, image))
    other.publish("O.a", b"new")
    world.request("STREAM.DELETE.O")
    load(world, save(other, "O"))
    wait(world, 20)
    assert payloads(world) == [b"0", b"old", b"new"]


@pytest.mark.parametrize("kind", ["file", "sqlite", "plugin"])
def test_only_a_start_with_messages_stores_an_epoch(
    kind: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(epochs, "_MOST", 3)
    disk, found = TestDisk(), []
    stores = {
        "file": lambda clock: file_store(clock, disk),
        "sqlite": lambda clock: SqliteStore(str(tmp_path), clock, Threads(clock)),
        "plugin": lambda clock: example_store(clock, tmp_path),
    }
    for count in (0, 2, 0, 1, 1, 1):
        world = World(files=stores[kind])
        world.stream("O")
        fill(world, count)
        found.append(_firsts(_stream(world, "O").store))
        world.close()
    assert found == [[], [1], [1], [1, 3], [1, 3, 4], [3, 4, 5]]


def test_epoch_is_stored_again_after_a_failed_commit(pair: Pair) -> None:
    pair.start()
    pair.store(1)
    pair.save()
    pair.site.disk.is_full = True
    assert "error" in pair.cluster.client(pair.site).publish("o", bytes(100_000))
    pair.site.disk.is_full = False
    pair.advance(3)
    pair.store(1)
    pair.save()
    assert _firsts(hosted(pair.site, "O").stream.store) == [1, 2]


@needs_engine
def test_copies_keep_their_consumers_and_learn_the_epoch_of_each_leader() -> None:
    with Cluster() as cluster:

        def at_leader(name: str) -> Any:
            return hosted(cluster.leader_of(name), name)

        client, consumers = cluster.client(), set()
        client.stream("O", num_replicas=3)
        for name, config in ("M", {"mirror": {"name": "O"}}), ("N", {"sources": [{"name": "O"}]}):
            client.request(f"STREAM.CREATE.{name}", {"name": name, "num_replicas": 3, **config})
        for count in (1, 0, 0, 1, 1):
            client.request("STREAM.LEADER.STEPDOWN.O")
            cluster.advance(1)
            for _ in range(count):
                client.publish("O.a")
            cluster.advance(1)
            consumers.add(frozenset(at_leader("O").consumers))
        assert len(consumers) == 1
        for _ in range(2):
            (failed := cluster.leader_of("O")).power_cut()
            cluster.advance(5)
            cluster.client(cluster.leader_of("O")).publish("O.a")
            failed.start()
            cluster.advance(15)
        for name in "MN":
            cluster.client().request(f"STREAM.LEADER.STEPDOWN.{name}")
            cluster.advance(3)
            store = at_leader(name).stream.store
            assert store.last_seq == 5
            assert "epochs" in _position(store)
            assert _firsts(store)
        assert not [line for line in cluster.log if "was restored" in line]


#: what each release has written besides ``source`` and ``identity``
_FORMS: dict[str, dict[str, Any]] = {
    "09fdc4bc": {},
    "7773f4eb, bde7eefa": {"since": 0},
    "0.3.0, local": {"since": 0, "qualifiers": ["", None]},
    "0.3.0, external": {"since": 0, "landmark": [2, 0], "qualifiers": ["", None]},
}


@pytest.mark.parametrize("release", _FORMS)
def test_position_of_each_release_opens(release: str, tmp_path: Path) -> None:
    world = Files(tmp_path).start()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(StreamEpochs, "_add_own", lambda _: None)
        copying(world, "source")
        fill(world, 2)
        wait(world, 2)
    # no copy tells the position
    world.request("STREAM.PURGE.M")
    store = _stream(world, "M").store
    fields = {"source": "O > >", "identity": _position(store)["identity"], **_FORMS[release]}
    if "landmark" in fields:
        fields["landmark"] = [2, _stream(world, "O").store.last_time]
    OwnRecord.SOURCE.put(store, json.dumps(fields).encode(), *OwnRecord.SOURCE.each(store))
    for payload in (b"a", b"b"):
        world.close()
        world = Files(tmp_path).start()
        world.publish("O.a", payload)
        wait(world, 2)
    assert (payloads(world), _position(_stream(world, "M").store)["version"]) == ([b"a", b"b"], 2)
    world.close()


@pytest.mark.parametrize("kind", [OwnRecord.SOURCE, OwnRecord.PREDECESSORS, OwnRecord.EPOCHS])
def test_newer_record_is_refused_and_left_untouched(kind: OwnRecord, tmp_path: Path) -> None:
    def files() -> dict[Path, bytes]:
        return {
            each: each.read_bytes() for each in tmp_path.glob("**/streams/**/*") if each.is_file()
        }

    world = Files(tmp_path).start()
    copying(world, "source")
    fill(world, 2)
    wait(world, 2)
    store = _stream(world, "M").store
    keys = OwnRecord.SOURCE.each(store) if kind is OwnRecord.PREDECESSORS else kind.each(store)
    kind.put(store, b'{"version":%d}' % (kind.version + 1), *keys)
    saved = save(world, "M")
    world.close()
    before = files()
    world = Files(tmp_path).start()
    wait(world, 3)
    text = f"needs a newer version: record {kind.prefix}"
    assert text in world.request("STREAM.INFO.M")["error"]["description"]
    assert text in str(world.jetstream.problems())
    world.close()
    assert files() == before != {}
    with pytest.raises(AssertionError, match=text):
        load(World(), saved)


def _skip_a_gap(pair: Pair) -> Any:
    """The hub copies 1 and 2, and skips 3 to 6. Return an image of the site that has 3 and 4."""
    pair.start()
    pair.copy()
    pair.store(2)
    pair.advance(3)
    pair.hub.stop()
    pair.advance(3)
    pair.store(2)
    image = pair.save()
    pair.store(2)
    pair.ask(pair.site, "PURGE.O")
    pair.hub.start()
    pair.advance(8)
    assert pair.logged("no longer delivers sequences 3 to 6") == 1
    return image


@pytest.mark.parametrize("hub_restarts", [True, False])
def test_source_copies_skipped_messages_that_a_restore_brings_back(
    pair: Pair, hub_restarts: bool
) -> None:
    image = _skip_a_gap(pair)
    if hub_restarts:
        pair.restore(image, 1)
    else:
        pair.site.crash()
        pair.site.disk = image
        pair.site.start()
        pair.store(1)
        pair.advance(8)
    assert (pair.copies, pair.error) == (pair.sent[:4] + pair.sent[6:], "")


def test_new_consumer_does_not_report_a_gap_again(pair: Pair) -> None:
    _skip_a_gap(pair)
    pair.save()
    assert pair.ask(pair.hub, "INFO.M")["sources"][0]["seq"] == 6
    pair.store(1)
    pair.advance(3)
    assert pair.copies == pair.sent[:2] + pair.sent[6:]
    assert (pair.logged("no longer delivers"), pair.logged("has removed")) == (1, 0)


def test_gap_after_a_restore_is_reported_although_its_sequences_were_skipped(pair: Pair) -> None:
    image = _skip_a_gap(pair)
    pair.site.crash()
    pair.cluster.partition(pair.site)
    pair.site.disk = image
    pair.site.start()
    pair.store(2)
    pair.ask(pair.site, "PURGE.O")
    pair.cluster.heal()
    pair.advance(15)
    assert pair.logged("no longer delivers sequences 5 to 6") == 1
