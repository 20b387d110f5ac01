"""/jsz: the streams of a server."""

from __future__ import annotations

from typing import Any

import pytest

from pubsub.errors import BadMonitorQuery
from pubsub.monitor.jsz import JszOptions, jsz, jsz_account
from pubsub.monitor.query import Query
from tests.jetstream.world import World
from tests.monitor.fakes import FakeAccounts, FakeServer
from tests.support.finished import finished


def test_jsz_says_that_jetstream_is_disabled(server: FakeServer) -> None:
    page = finished(jsz(server, JszOptions.from_query(Query(b"streams=1&acc=A&limit=5"))))
    assert list(page) == [
        "memory", "storage", "reserved_memory", "reserved_storage", "accounts", "ha_assets", "api",
        "server_id", "now", "disabled", "config", "streams", "consumers", "messages", "bytes",
        "total",
    ]  # fmt: skip
    assert page["disabled"] is True
    assert page["server_id"] == "NAB"


def test_jsz_refuses_leader_only(server: FakeServer) -> None:
    with pytest.raises(BadMonitorQuery, match="filtered response: not leader"):
        finished(jsz(server, JszOptions.from_query(Query(b"leader-only=1"))))


@pytest.fixture
def busy(server: FakeServer) -> FakeServer:
    """A server with a stream in account A, and none in account B."""
    world = World(accounts=("A", "B"), domain="hub")
    world.stream()
    world.consumer()
    world.consumer("d", deliver_subject="to", durable_name="", direct=True, ack_policy="none")
    world.publish("S.a", b"1")
    server.accounts = FakeAccounts("A", "B", "C")
    server.jetstream = world.jetstream
    return server


def _ask(server: FakeServer, query: bytes) -> dict[str, Any]:
    return finished(jsz(server, JszOptions.from_query(Query(query))))


def test_totals(busy: FakeServer) -> None:
    page = _ask(busy, b"leader-only=1")
    assert "account_details" not in page
    assert (page["accounts"], page["streams"], page["consumers"], page["messages"]) == (2, 1, 1, 1)
    assert page["api"] == {"level": 5, "total": 3, "errors": 0}
    assert page["config"]["domain"] == "hub"
    assert page["limits"] == {"default_max_consumers": 1000}
    assert "streams_leader" not in page
    assert _ask(busy, b"raft=1")["streams_leader"] == 1


@pytest.mark.parametrize(
    ("query", "names"),
    [
        (b"accounts=1", ["A", "B"]),
        (b"accounts=1&offset=1", ["B"]),
        (b"accounts=1&limit=1", ["A"]),
        (b"accounts=1&limit=-1", ["A", "B"]),
        (b"streams=1", ["A", "B"]),
        (b"acc=B", ["B"]),
        (b"acc=C&accounts=1", ["A", "B"]),
        (b"acc=C&streams=1", []),
    ],
)
def test_accounts_are_selected_by_parameters(
    busy: FakeServer, query: bytes, names: list[str]
) -> None:
    assert [each["id"] for each in _ask(busy, query).get("account_details", [])] == names


def test_stream_details_depend_on_the_parameters(busy: FakeServer) -> None:
    (account,) = _ask(busy, b"acc=A")["account_details"]
    assert "stream_detail" not in account
    (account,) = _ask(busy, b"acc=A&streams=1")["account_details"]
    assert account["stream_detail"][0].keys() == {"name", "created", "cluster", "state"}
    (account,) = _ask(busy, b"acc=A&consumers=1")["account_details"]
    (consumer,) = account["stream_detail"][0]["consumer_detail"]
    assert (consumer["name"], "config" in consumer) == ("c", False)
    (account,) = _ask(busy, b"acc=A&consumers=1&direct-consumers=1&config=1")["account_details"]
    stream = account["stream_detail"][0]
    assert stream["config"]["subjects"] == ["S.>"]
    assert [each["config"]["direct"] for each in stream["direct_consumer_detail"]] == [True]


def test_one_account(busy: FakeServer) -> None:
    detail = finished(jsz_account(busy, JszOptions("A", streams=True)))
    assert [each["name"] for each in detail["stream_detail"]] == ["S"]
    with pytest.raises(BadMonitorQuery, match='account "C" not jetstream enabled'):
        finished(jsz_account(busy, JszOptions("C")))
    with pytest.raises(BadMonitorQuery, match='account "Z" not found'):
        finished(jsz_account(busy, JszOptions("Z")))
    busy.jetstream = None
    with pytest.raises(BadMonitorQuery, match="jetstream not enabled"):
        finished(jsz_account(busy, JszOptions("A")))
