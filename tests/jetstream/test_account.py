"""The streams of an account after a restart, and the isolation of accounts."""

from __future__ import annotations

from pubsub.jetstream.consumers.config import ConsumerConfig
from pubsub.jetstream.streams.config import StreamConfig
from tests.jetstream.world import World

_SECOND = 10**9


def test_consumers_without_a_client_end(world: World) -> None:
    world.stream()
    body = {"stream_name": "S", "config": {}}
    name = world.request("CONSUMER.CREATE.S", body)["name"]
    world.advance(4)
    assert world.request("CONSUMER.NAMES.S")["consumers"] == [name]
    world.advance(2)
    assert world.request("CONSUMER.NAMES.S")["consumers"] == []


def test_number_of_entries_in_metadata_is_limited(world: World) -> None:
    """The entries that the server adds do not count, so it accepts its own configurations."""
    most = dict.fromkeys(map(str, range(10_000)), "")
    stream = world.stream(metadata=most)["config"]
    consumer = world.consumer(metadata=most)["config"]
    # as after a restart
    assert len(StreamConfig.from_json(stream).metadata) > len(most)
    assert len(ConsumerConfig.from_json(consumer).metadata) > len(most)
    for api, config, wrap in (
        ("STREAM.UPDATE.S", stream, dict),
        ("CONSUMER.CREATE.S.c", consumer, lambda config: {"stream_name": "S", "config": config}),
    ):
        assert "error" not in world.request(api, wrap(config))
        answer = world.request(api, wrap({**config, "metadata": {**most, "a": ""}}))
        assert answer["error"]["description"] == "metadata has more than 10000 entries"


def test_limits_that_consumers_pass_already_are_refused(world: World) -> None:
    world.stream()
    world.consumer(max_ack_pending=10)
    update = {"name": "S", "subjects": ["S.>"], "consumer_limits": {"max_ack_pending": 5}}
    answer = world.request("STREAM.UPDATE.S", update)
    assert answer["error"]["description"] == "change to limits violates consumers: c"


def test_equal_streams_of_two_accounts() -> None:
    world = World(accounts=("A", "B"))
    for account in ("A", "B"):
        body = {"name": "S", "subjects": ["x"]}
        assert "error" not in world.request("STREAM.CREATE.S", body, account=account)
    world.publish("x", b"1", account="A")
    assert world.request("STREAM.INFO.S", account="A")["state"]["messages"] == 1
    assert world.request("STREAM.INFO.S", account="B")["state"]["messages"] == 0
