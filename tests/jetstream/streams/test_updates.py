"""What an update of a stream changes for its ids, batches and sources."""

from __future__ import annotations

from typing import Any

import pytest

from tests.jetstream.origins.worlds import add, fill, messages, wait
from tests.jetstream.streams.restarting import Server
from tests.jetstream.world import World

SECOND = 10**9


def update(world: World, name: str = "S", **fields: Any) -> None:
    config = world.request(f"STREAM.INFO.{name}")["config"]
    assert "error" not in world.request(f"STREAM.UPDATE.{name}", {**config, **fields})


def test_longer_window_keeps_recent_ids_and_brings_no_expired_one_back(world: World) -> None:
    world.stream(duplicate_window=10 * SECOND)
    world.publish("S.a", b"", "Nats-Msg-Id: old")
    world.advance(8)
    world.publish("S.a", b"", "Nats-Msg-Id: recent")
    world.advance(3)
    update(world, duplicate_window=50 * SECOND)
    update(world, duplicate_window=100 * SECOND)
    world.advance(30)
    assert world.publish("S.a", b"", "Nats-Msg-Id: recent")["duplicate"]
    assert world.publish("S.a", b"", "Nats-Msg-Id: old") == {"stream": "S", "seq": 3}
    assert world.publish("S.a", b"", "Nats-Msg-Id: old")["duplicate"]


@pytest.mark.parametrize("purged", [False, True])
def test_longer_window_brings_no_id_from_before_a_restart_back(purged: bool) -> None:
    server = Server()
    server.world.stream(duplicate_window=10 * SECOND)
    server.world.publish("S.a", b"", "Nats-Msg-Id: old")
    server.world.advance(8)
    server.world.publish("S.a", b"", "Nats-Msg-Id: recent")
    if purged:
        server.world.request("STREAM.PURGE.S")
    world = server.restart()
    world.advance(3)
    update(world, duplicate_window=100 * SECOND)
    assert world.publish("S.a", b"", "Nats-Msg-Id: recent")["duplicate"]
    assert world.publish("S.a", b"", "Nats-Msg-Id: old") == {"stream": "S", "seq": 3}
    world.close()


@pytest.mark.parametrize("no_ack", [False, True])
def test_fast_batch_that_ends_with_its_first_message_is_answered_once(
    world: World, no_ack: bool
) -> None:
    world.stream(allow_batched=True, no_ack=no_ack)
    got = world.listen("inbox.>")
    headers = b"NATS/1.0\r\nNats-Expected-Last-Sequence: 5\r\n\r\n"
    world.client().publish(b"S.a", b"", b"inbox.id.10.fail.1.0.$FI", headers)
    world.advance()
    assert [each.json["error"]["err_code"] for each in got if "error" in each.json] == [10071]


def test_source_with_a_new_start_goes_on_with_its_consumer(world: World) -> None:
    world.stream("O")
    fill(world, 2)
    add(world, sources=[{"name": "O"}])
    wait(world, 1)
    requests = world.listen("$JS.API.CONSUMER.CREATE.>")
    update(world, "M", sources=[{"name": "O", "opt_start_seq": 5}])
    fill(world, 1)
    wait(world, 3)
    assert (len(messages(world)), requests) == (3, [])


def test_new_start_applies_to_a_source_that_has_not_found_its_origin(world: World) -> None:
    add(world, sources=[{"name": "O"}])
    wait(world, 1)
    update(world, "M", sources=[{"name": "O", "opt_start_seq": 3}])
    world.stream("O")
    fill(world, 3)
    wait(world, 15)
    assert [message.payload for message in messages(world)] == [b"2"]


def test_source_with_a_new_filter_loses_no_message_of_an_origin_with_interest(world: World) -> None:
    world.stream("O", retention="interest")
    add(world, sources=[{"name": "O"}])
    wait(world, 1)
    update(world, "M", sources=[{"name": "O", "filter_subject": "O.a"}])
    fill(world, 2)
    wait(world, 3)
    assert [message.payload for message in messages(world)] == [b"0", b"1"]
    update(world, "M", sources=[])
    assert world.request("STREAM.INFO.O")["state"]["consumer_count"] == 0
