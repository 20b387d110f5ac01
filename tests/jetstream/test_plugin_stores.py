"""What a store plugin is handed, and what its failures lead to."""

from __future__ import annotations

import json
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from twisted.internet.defer import Deferred, fail
from zope.interface import implementer
from zope.interface.verify import verifyObject

from pubsub.jetstream.store.memory import MemoryStream
from pubsub.jetstream.store.server_records import OwnRecord, all_records, client_consumers
from pubsub.store_interfaces import IBinaryRecordStore, StoreFailed
from tests.jetstream.world import World, example_store


class Plugin(MemoryStream):
    pass


@implementer(IBinaryRecordStore)
class BinaryPlugin(MemoryStream):
    pass


@pytest.mark.parametrize("kind", [kind for kind in OwnRecord if kind is not OwnRecord.PULLS])
def test_plugin_gets_json_unless_it_asks_for_bytes(kind: OwnRecord) -> None:
    data = b'{"a":1}' if kind.is_json else b"\xff\x00"
    key = "1" if kind.prefix.endswith(".") else "" if kind.prefix else "later.kind"
    name = kind.prefix + key
    assert OwnRecord.of(name) is kind
    for store in (each("S", b"{}", 0, 1) for each in (Plugin, BinaryPlugin, MemoryStream)):
        kind.put(store, b"{}", key)
        kind.put(store, data, key)
        config = store.consumers()[name][0]
        assert isinstance(json.loads(config), dict) if type(store) is Plugin else config == data
        assert (all_records(store)[name].data, client_consumers(store)) == (data, {})
        kind.delete(store, key)
        assert kind.get(store, key) is None
    verifyObject(IBinaryRecordStore, BinaryPlugin("S", b"{}", 0, 1))


def test_bare_record_of_an_earlier_release_is_read_and_one_of_a_later_is_refused() -> None:
    store = Plugin("S", b"{}", 0, 1)
    kept = store.add_consumer("server.rollup.7", b"{a}.>")
    assert OwnRecord.ROLLUP.each(store) == {"7": (b"{a}.>", kept)}
    kept.update(b'{"version": 2, "data in base64": ""}')
    with pytest.raises(StoreFailed, match="newer version"):
        OwnRecord.ROLLUP.each(store)


def test_example_store_keeps_the_ids_of_removed_messages(tmp_path: Path) -> None:
    for is_known in (False, True):
        world = World(files=partial(example_store, directory=tmp_path))
        world.stream(max_msgs=1)
        acks = [world.publish("S.a", b"", f"Nats-Msg-Id: {n}") for n in (1, 2)]
        assert [(ack["seq"], "duplicate" in ack) for ack in acks] == [(1, is_known), (2, is_known)]
        world.close()


def opened(directory: Path) -> tuple[World, Any]:
    world = World(files=partial(example_store, directory=directory))
    world.stream(allow_direct=True)
    return world, world.jetstream.accounts["A"].streams["S"].stream


@pytest.mark.parametrize("commit", [lambda: 1 / 0, lambda: fail(OSError()), lambda: None])
def test_any_exception_of_a_commit_stops_the_stream_with_errors(
    commit: Any, tmp_path: Path, logged_failures: Any
) -> None:
    world, stream = opened(tmp_path)
    world.consumer()
    pulled = world.pull({"batch": 5})
    world.publish("S.a", b"kept")
    assert not world.jetstream.problems()
    stream.store.commit = commit
    assert world.publish("S.a", b"refused")["error"]["err_code"] == 10077
    del stream.store.commit
    assert len(logged_failures.flush(Exception)) == 1
    assert world.publish("S.a", b"refused")["error"]["err_code"] == 10077
    assert stream.store.last_seq == 2
    assert world.refused("STREAM.MSG.GET.S", {"seq": 2})
    assert [each.payload for each in world.send("$JS.API.DIRECT.GET.S.S.a")] == [b""]
    begun = stream.context.commits.begun
    world.advance()
    assert stream.context.commits.begun == begun
    assert [each.payload for each in pulled] == [b"kept"]
    assert [each.stream for each in world.jetstream.problems()] == ["S"]
    world.close()
    assert opened(tmp_path)[0].publish("S.a")["seq"] == 2


def test_commit_behind_a_broken_one_is_not_acknowledged(
    tmp_path: Path, logged_failures: Any
) -> None:
    world, stream = opened(tmp_path)
    commits: list[Deferred[None]] = [Deferred(), Deferred()]
    stream.store.commit = iter(commits).__next__
    answers = [world.send("S.a"), world.send("S.a")]
    commits[0].errback(OSError())
    commits[1].callback(None)
    world.advance()
    assert logged_failures.flush(OSError)
    assert ["error" in each[0].json for each in answers] == [True, True]
    assert world.request("STREAM.DELETE.S")["success"]
    assert not world.jetstream.problems()


def test_failed_commit_of_a_plugin_is_a_problem_until_one_succeeds(tmp_path: Path) -> None:
    world, stream = opened(tmp_path)

    def commit() -> None:
        stream.store.read()
        raise StoreFailed("the database is away")

    stream.store.commit = commit
    assert "error" in world.publish("S.a")
    assert "the database is away" in world.jetstream.problems()[0].text
    del stream.store.commit
    assert world.publish("S.a")["seq"] == 1
    assert not world.jetstream.problems()
