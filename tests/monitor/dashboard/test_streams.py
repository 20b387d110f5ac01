"""Streams and consumers with their growth and lag."""

from __future__ import annotations

import pytest

from pubsub.monitor.dashboard.incidents import stuck_consumers
from pubsub.monitor.dashboard.streams import ConsumerTable, StreamRates, StreamTable
from pubsub.monitor.query import Query
from tests.jetstream.world import World
from tests.monitor.dashboard.fakes import row_names
from tests.monitor.fakes import FakeServer
from tests.support.finished import finished


@pytest.fixture
def world(server: FakeServer) -> World:
    """Account A has a stream with two consumers, account B one without."""
    server.clock.advance(1)
    world = World(accounts=("A", "B"))
    world.stream()
    world.consumer()
    world.consumer("d", deliver_subject="to", durable_name="", ack_policy="none")
    server.jetstream = world.jetstream
    return world


def test_growth_and_lag_of_a_stream(server: FakeServer, world: World) -> None:
    view = StreamTable(server, StreamRates(server, server.clock), Query())
    finished(view.update())
    server.clock.advance(2)
    for _ in range(6):
        world.publish("S.a", b"123456")
    page = finished(view.update())
    (row,) = page["rows"]
    assert (row["account"], row["name"], row["subjects"], row["storage"]) == (
        "A", "S", ["S.>"], "file",
    )  # fmt: skip
    assert (row["rate"], row["messages"], row["consumers"], row["lag"]) == (3.0, 6, 2, 6)
    assert row["growth"] == row["size"] / 2
    assert page["storage"]["file"] + page["storage"]["memory"] >= row["size"]


@pytest.mark.parametrize(("search", "found"), [(b"s.%3E", ["S"]), (b"a", ["S"]), (b"x", [])])
def test_streams_are_searched(
    server: FakeServer, world: World, search: bytes, found: list[str]
) -> None:
    view = StreamTable(server, StreamRates(server, server.clock), Query(b"search=" + search))
    assert row_names(finished(view.update())) == found


def test_deleted_stream_is_left_out(server: FakeServer, world: World) -> None:
    rates = StreamRates(server, server.clock)
    finished(rates.update())
    world.jetstream.accounts["A"].streams.clear()
    assert finished(StreamTable(server, rates, Query()).update())["rows"] == []


def test_consumers_of_a_stream(server: FakeServer, world: World) -> None:
    world.publish("S.a", b"1")
    view = ConsumerTable(server, server.clock, Query(b"account=A&stream=S"))
    rows = {row["name"]: row for row in finished(view.update())["rows"]}
    assert rows.keys() == {"c", "d"}
    assert (rows["c"]["lag"], rows["c"]["push"], rows["c"]["durable"]) == (1, False, True)
    assert (rows["d"]["push"], rows["d"]["durable"]) == (True, False)
    server.clock.advance(1)
    world.jetstream.accounts["A"].streams["S"].remove_consumer("c")
    assert row_names(finished(view.update())) == ["d"]


@pytest.mark.parametrize("query", [b"", b"account=A", b"account=X&stream=S"])
def test_unknown_stream_has_no_consumers(server: FakeServer, world: World, query: bytes) -> None:
    assert finished(ConsumerTable(server, server.clock, Query(query)).update())["rows"] == []


def test_server_without_jetstream_has_no_streams(server: FakeServer) -> None:
    server.clock.advance(1)
    page = finished(StreamTable(server, StreamRates(server, server.clock), Query()).update())
    assert (page["rows"], page["storage"]) == ([], None)


def test_lag_includes_unacknowledged_messages(server: FakeServer, world: World) -> None:
    world.request("CONSUMER.DELETE.S.d")
    world.publish("S.a")
    assert len(world.pull()) == 1
    streams = StreamTable(server, StreamRates(server, server.clock), Query())
    consumers = ConsumerTable(server, server.clock, Query(b"account=A&stream=S"))
    assert [finished(each.update())["rows"][0]["lag"] for each in (streams, consumers)] == [1, 1]


def test_a_consumer_is_stuck_if_it_has_work_and_makes_no_progress(world: World) -> None:
    def stuck() -> set[str]:
        return {row["name"] for row in finished(stuck_consumers(world.jetstream))}

    world.consumer("failing")
    world.consumer("working")
    world.consumer("slow", ack_wait=600 * 10**9)
    world.consumer("idle", filter_subject="S.other")
    world.consumer("paused", pause_until="2200-01-01T00:00:00Z")
    for _ in range(3):
        world.publish("S.a")
    for name in ("failing", "working", "slow"):
        world.pull(name=name)
    assert stuck() == set()
    world.advance(40)
    world.pull(name="failing")
    world.send(world.pull(name="working")[0].reply)
    assert stuck() == {"c", "failing"}


def test_streams_are_sorted_by_lag(server: FakeServer, world: World) -> None:
    world.stream("T")
    world.consumer("c", "T")
    for subject in ("T.a", "T.b", "S.a"):
        world.publish(subject, b"1")
    rates = StreamRates(server, server.clock, lags=True)
    rows = finished(StreamTable(server, rates, Query(b"sort=lag")).update())["rows"]
    assert [(row["name"], row["lag"]) for row in rows] == [("T", 2), ("S", 1)]
