"""What is beside the plots."""

from __future__ import annotations

from pubsub.monitor.dashboard.connections import ConnectionTables
from pubsub.monitor.dashboard.overview import Overview
from pubsub.monitor.dashboard.streams import StreamRates, StreamTable
from pubsub.monitor.query import Query
from tests.jetstream.world import World
from tests.monitor.fakes import FakeServer
from tests.support.finished import finished


def test_overview_has_the_busiest_connections_and_streams(server: FakeServer) -> None:
    server.clock.advance(1)
    for cid in range(1, 9):
        server.connect(cid)
    world = World(accounts=("A",))
    world.stream()
    server.jetstream = world.jetstream
    connections = ConnectionTables(server, server.clock).view("connections", Query())
    streams = StreamTable(server, StreamRates(server, server.clock), Query())
    overview = finished(Overview(connections, streams).update())
    assert [row["cid"] for row in overview["connections"]] == [1, 2, 3, 4, 5]
    assert [row["name"] for row in overview["streams"]] == ["S"]
    assert overview["storage"] == dict.fromkeys(("file", "most_file", "memory", "most_memory"), 0)
