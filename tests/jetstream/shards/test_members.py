"""Requests between the servers with the shards of a database."""

from __future__ import annotations

import json

from pubsub.jetstream.lifecycle.members import PATIENCE
from tests.jetstream.shards.database import Database, ShardedWorld


def test_servers_of_other_databases_do_not_answer() -> None:
    one = ShardedWorld(Database(), "one", 0, 1)
    one.stream()
    request = {"accounts": ["A", "none"], "database": "test"}
    (answer,) = one.send("$JS.SHARDS", json.dumps(request).encode(), account="SYS")
    numbers, totals = answer.payload.split(b"\n")
    assert numbers == b"0 1"
    assert json.loads(totals)["streams"] == 1
    other = json.dumps({**request, "database": "other"}).encode()
    assert one.send("$JS.SHARDS", other, account="SYS") == []


def test_server_that_stops_waits_for_no_answers() -> None:
    database = Database()
    one = ShardedWorld(database, "one", 0)
    answers = one.send("$JS.API.INFO")
    assert answers == []
    one.close()
    assert answers[0].json["error"]["err_code"] == 10008
    assert not one.clock.getDelayedCalls()


def test_late_answers_are_ignored() -> None:
    database = Database()
    one = ShardedWorld(database, "one", 0)
    requests = one.listen("$JS.SHARDS", account="SYS")
    answers = one.send("$JS.API.INFO")
    one.advance(PATIENCE)
    assert answers[0].json["streams"] == 0
    one.client("SYS").publish(requests[0].reply.encode(), b"1\n{}")
    one.advance()
    assert len(answers) == 1
