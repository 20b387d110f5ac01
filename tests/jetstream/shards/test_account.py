"""Several servers answer the requests of an account like one."""

from __future__ import annotations

import itertools
from dataclasses import replace
from typing import Any

import pytest
from twisted.internet.defer import Deferred
from zope.interface.verify import verifyObject

from pubsub.jetstream.lifecycle.interfaces import IStreamHomes
from pubsub.values.jetstream import NO_LIMITS
from tests.jetstream.shards.database import Database, ShardedWorld

NAMES = ["A", "B", "C", "D", "E"]


def pair(**options: Any) -> tuple[ShardedWorld, ShardedWorld]:
    database = Database()
    return ShardedWorld(database, "one", 0, **options), ShardedWorld(database, "two", 1, **options)


def test_each_stream_is_on_one_server_and_all_are_listed() -> None:
    one, two = pair()
    verifyObject(IStreamHomes, one.jetstream.accounts["A"].homes)
    for name in NAMES:
        one.stream(name)
        two.publish(f"{name}.x", b"1")
    own = [[*world.jetstream.accounts["A"].streams] for world in (one, two)]
    assert all(own)
    assert sorted(own[0] + own[1]) == NAMES
    for world in (one, two):
        assert world.request("STREAM.NAMES")["streams"] == NAMES
        assert world.request("STREAM.NAMES", {"subject": "B.1"})["streams"] == ["B"]
        listed = world.request("STREAM.LIST")
        assert [each["config"]["name"] for each in listed["streams"]] == NAMES
        assert "missing" not in listed
        for name in NAMES:
            leader = world.request(f"STREAM.INFO.{name}")["cluster"]["leader"]
            assert leader == ("one" if name in own[0] else "two")
        assert world.refused("STREAM.INFO.none") == 10059
        info = world.request("INFO")
        assert (info["streams"], info["consumers"]) == (5, 0)
        assert info["storage"] == sum(each["state"]["bytes"] for each in listed["streams"])
    for name in NAMES:
        two.request(f"STREAM.DELETE.{name}")
    assert one.request("STREAM.NAMES")["streams"] is None


def test_streams_of_different_servers_exclude_each_other() -> None:
    one, _ = pair()
    for name in NAMES:
        one.stream(name)
    for name in NAMES:
        subjects = {"name": f"{name}{name}", "subjects": [f"{other}.1" for other in NAMES]}
        assert one.refused(f"STREAM.CREATE.{name}{name}", subjects) == 10065
        others = [f"{other}.1" for other in NAMES if other != name]
        config = {"name": name, "subjects": [f"{name}.>", *others]}
        assert one.refused(f"STREAM.UPDATE.{name}", config) == 10065
        # what was refused is not in the catalog
        one.request(f"STREAM.UPDATE.{name}", {"name": name, "subjects": [f"{name}.>", "free"]})
        one.request(f"STREAM.UPDATE.{name}", {"name": name, "subjects": [f"{name}.>"]})
    assert one.request("STREAM.NAMES")["streams"] == NAMES


def test_cycles_through_other_servers_are_found() -> None:
    one, _ = pair()
    one.stream("A")
    for before, name in itertools.pairwise(NAMES):
        one.stream(name, sources=[{"name": before}])
    config = {"name": "A", "subjects": ["A.>"], "sources": [{"name": "E"}]}
    assert one.refused("STREAM.UPDATE.A", config) == 10052


def test_limits_of_an_account_apply_to_all_servers() -> None:
    one, _ = pair(limits=replace(NO_LIMITS, max_streams=3, max_storage=1000))
    for name in "ABC":
        one.stream(name, max_bytes=300)
    assert one.refused("STREAM.CREATE.D", {"name": "D", "max_bytes": 50}) == 10027
    one.request("STREAM.DELETE.C")
    one.advance(3)
    assert one.refused("STREAM.CREATE.D", {"name": "D", "max_bytes": 500}) == 10047
    one.stream("D", max_bytes=400)


def test_stored_bytes_on_other_servers_count() -> None:
    one, _ = pair(limits=replace(NO_LIMITS, max_storage=3000))
    for name in NAMES:
        one.stream(name)
    one.publish("A.x", b"x" * 2000)
    one.advance(3)
    errors = [one.publish(f"{name}.x", b"x" * 2000).get("error") for name in NAMES]
    assert [error["err_code"] for error in errors] == [10002] * 5


def test_requests_without_a_server_are_refused_at_once() -> None:
    database = Database()
    one = ShardedWorld(database, "one", 0, 1)
    for name in NAMES:
        one.stream(name)
    one.leave(1)
    kept = one.jetstream.accounts["A"].streams
    assert 0 < len(kept) < 5
    for name in NAMES:
        answer = one.request(f"STREAM.INFO.{name}")
        assert answer.get("error", {}).get("err_code") == (None if name in kept else 10008)
    one.leave(0)
    assert one.refused("STREAM.NAMES") == 10008


def test_another_server_goes_on_with_the_streams() -> None:
    database = Database()
    one, two = ShardedWorld(database, "one", 0, 1), ShardedWorld(database, "two")
    for name in NAMES:
        one.stream(name, max_bytes=1000)
        one.consumer("c", name, deliver_subject=f"to.{name}")
        one.publish(f"{name}.x", b"1")
    one.leave(1)
    two.take(1)
    usage = one.jetstream.usage
    own = one.jetstream.accounts["A"].streams
    assert usage.reserved["file"] == 1000 * len(own)
    assert usage.stored["file"] == sum(each.stream.store.size for each in own.values())
    for name in NAMES:
        assert two.publish(f"{name}.x", b"2") == {"stream": name, "seq": 2}
        assert two.request(f"CONSUMER.INFO.{name}.c")["num_pending"] == 2
    assert len(two.request("STREAM.LIST")["streams"]) == 5


def test_waiting_clients_learn_that_a_consumer_moves() -> None:
    database = Database()
    one = ShardedWorld(database, "one", 0, 1)
    one.stream("A")
    one.consumer("c", "A")
    got = one.pull({"batch": 1, "expires": 10**10}, "c", "A")
    assert got == []
    one.leave(one.shards.shard_of("A", "A"))
    assert got[0].headers == ["NATS/1.0 409 Leadership Change"]


def test_server_that_does_not_answer_is_missing_in_the_list() -> None:
    one, two = pair()
    for name in NAMES:
        one.stream(name)
    gone = sorted(two.jetstream.accounts["A"].streams)
    two.close()
    answers = one.send("$JS.API.STREAM.LIST")
    assert not answers
    one.advance(3)
    (answer,) = answers
    assert answer.json["missing"] == gone
    assert answer.json["total"] == 5


def test_unreachable_database_refuses_new_streams_only() -> None:
    database = Database()
    one = ShardedWorld(database, "one", 0, 1)
    one.stream("A")
    database.unreachable = True
    assert one.refused("STREAM.CREATE.B", {"name": "B"}) == 10008
    assert one.publish("A.x") == {"stream": "A", "seq": 1}
    assert "error" not in one.request("STREAM.INFO.A")
    database.unreachable = False
    one.stream("B")


@pytest.mark.parametrize("shards", [(0, 1), (0,)])
def test_purge_of_an_account_is_answered_once(shards: tuple[int, ...]) -> None:
    database = Database()
    one = ShardedWorld(database, "one", *shards)
    ShardedWorld(database, "two", *{0, 1}.difference(shards))
    for name in NAMES:
        one.stream(name)
    (answer,) = one.send("$JS.API.ACCOUNT.PURGE.A", account="SYS")
    assert answer.json["initiated"]
    assert one.request("STREAM.NAMES")["streams"] is None


def test_requests_that_wait_while_a_shard_moves_do_not_miss_the_stream() -> None:
    one = ShardedWorld(Database(1), "one", 0)
    one.stream("A")
    update = b'{"name":"A","subjects":["A.>","more"]}'
    waiting = [one.begin("$JS.API.STREAM.UPDATE.A", update)]
    waiting += [one.begin(f"$JS.API.{api}.A") for api in ("STREAM.INFO", "CONSUMER.NAMES")]
    one.leave(0)
    assert [answer.json["error"]["err_code"] for (answer,) in waiting] == [10008] * 3


def test_stream_stays_listed_when_its_predecessor_is_removed_late(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    one = ShardedWorld(Database(1), "one", 0)
    one.stream("A")
    stream, removed = one.jetstream.accounts["A"].streams["A"].stream, Deferred[None]()
    monkeypatch.setattr(stream, "destroy", lambda: removed)
    answers = one.send("$JS.API.STREAM.DELETE.A")
    assert not answers
    one.stream("A")
    removed.callback(None)
    one.advance()
    assert answers[0].json["success"]
    assert one.request("STREAM.NAMES")["streams"] == ["A"]


def test_other_requests_do_not_wait_for_a_silent_server() -> None:
    one, two = pair()
    for name in NAMES:
        one.stream(name)
    own = next(iter(one.jetstream.accounts["A"].streams))
    one.request(f"STREAM.DELETE.{own}")
    two.close()
    waiting = [one.send(f"$JS.API.{api}") for api in ("INFO", "STREAM.LIST")]
    one.stream(own)
    assert waiting == [[], []]
    one.advance(2)
    assert [len(answers) for answers in waiting] == [1, 1]


def test_requests_are_refused_while_the_streams_are_closed(monkeypatch: pytest.MonkeyPatch) -> None:
    one, closed = ShardedWorld(Database(1), "one", 0), Deferred[None]()
    one.stream("A")
    monkeypatch.setattr(one.jetstream.accounts["A"].streams["A"].stream, "close", lambda: closed)
    del one.shards.store.parts[0]
    one.database.servers[0] = ""
    one.jetstream.close()
    assert one.refused("STREAM.INFO.A") == 10008
    closed.callback(None)
    assert one.send("$JS.API.STREAM.INFO.A") == []


def test_refused_update_keeps_the_reserved_space_after_a_lower_limit() -> None:
    one, two = pair()
    for name in NAMES:
        one.stream(name, max_bytes=1000)
    account = one.jetstream.accounts["A"]
    name, other = next(iter(account.streams)), next(iter(two.jetstream.accounts["A"].streams))
    reserved = account.usage.reserved["file"]
    account.change_limits(replace(NO_LIMITS, max_storage=500))
    config = {"name": name, "subjects": [f"{other}.x"], "max_bytes": 900}
    assert one.refused(f"STREAM.UPDATE.{name}", config) == 10065
    assert account.usage.reserved["file"] == reserved
