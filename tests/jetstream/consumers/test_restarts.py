"""A restart, a crash and a restore change nothing about a consumer."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path
from random import Random
from typing import Any

import pytest

from pubsub.jetstream.consumers.config import ConsumerConfig
from pubsub.jetstream.fields import render_moment
from pubsub.wire.gojson import go_json
from tests.jetstream.consumers.servers import (
    BREAKS,
    HOUR,
    SECOND,
    Restartable,
    exists,
    fetch,
    sequences,
    standing,
)
from tests.jetstream.world import START, Received, World
from tests.support.thorough import THOROUGH

Start = Callable[..., Restartable]


@pytest.fixture(params=BREAKS)
def start(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Start]:
    """Starts a server whose stream has a configuration."""
    servers: list[Restartable] = []

    def start(**config: Any) -> Restartable:
        servers.append(Restartable(request.param, tmp_path / str(len(servers)), **config))
        return servers[-1]

    yield start
    for server in servers:
        server.world.close()


def test_count_of_deliveries_stops_at_its_maximum(start: Start) -> None:
    server = start()
    world = server.world
    world.consumer(ack_wait=HOUR)
    for _ in range(2):
        world.publish("S.a")
    poison, other = fetch(world)
    world.send(other.reply, b"+ACK")
    world.jetstream.accounts["A"].streams["S"].consumers["c"]._progress.counts[1] = 2**32 - 3
    counts = []
    for number in range(5):
        world.send(poison.reply, b"-NAK")
        if number == 3:
            world = server.interrupt(HOUR / SECOND)
        (poison,) = fetch(world)
        counts.append(int(poison.reply.split(".")[4]))
    assert counts == [2**32 - 2, *[2**32 - 1] * 4]
    assert standing(world)["num_ack_pending"] == 1


def _is_due_after(world: World, seconds: float) -> bool:
    world.advance(seconds - 0.5)
    early = fetch(world)
    world.advance(1)
    return not early and len(fetch(world)) == 1


@pytest.mark.parametrize(
    ("config", "ack", "due"),
    [
        ({"ack_wait": 100 * SECOND}, b"no acknowledgement", 90),
        ({"ack_wait": 100 * SECOND}, b"+WPI", 100),
        ({"ack_wait": 20 * SECOND}, b"-NAK 1h", 3600),
        ({"ack_wait": HOUR}, b"-NAK 30s", 30),
        ({"ack_wait": 2**63 - 1}, b"-NAK 30s", 30),
        ({"backoff": [HOUR, 2 * HOUR]}, b'-NAK {"delay": 30000000000}', 30),
        ({"backoff": [0]}, b"-NAK 30s", 30),
    ],
)
def test_redelivery_keeps_its_time(
    start: Start, config: dict[str, Any], ack: bytes, due: int
) -> None:
    server = start()
    world = server.world
    world.publish("S.a")
    world.consumer(**config)
    (message,) = fetch(world)
    world.advance(10)
    assert world.send(message.reply, ack)
    assert _is_due_after(server.interrupt(5), due - 5)


def test_step_of_the_backoff_is_kept(start: Start) -> None:
    server = start()
    world = server.world
    world.publish("S.a")
    world.consumer(backoff=[SECOND, 50 * SECOND, HOUR])
    for _ in range(2):
        assert fetch(world)
        world.advance(2)
    assert _is_due_after(server.interrupt(8), 40)


@pytest.mark.parametrize("ack", [b"-NAK", b"-NAK 1s", b"no acknowledgement"])
def test_message_that_is_due_does_not_wait_again(start: Start, ack: bytes) -> None:
    server = start()
    world = server.world
    world.publish("S.a")
    world.consumer(ack_wait=HOUR)
    world.send(fetch(world)[0].reply, ack)
    world.advance(0.1)
    assert sequences(fetch(server.interrupt(2 if b"NAK" in ack else 3601))) == [1]


def test_longest_delay_is_not_taken_for_none(start: Start) -> None:
    server = start()
    server.world.publish("S.a")
    server.world.consumer(ack_wait=SECOND)
    server.world.send(fetch(server.world)[0].reply, b'-NAK {"delay": %d}' % (2**63 - 1))
    assert not fetch(server.interrupt(10 * 365 * 86400))


def test_floor_follows_a_message_that_was_redelivered_before(start: Start) -> None:
    server = start()
    world = server.world
    for _ in range(3):
        world.publish("S.a")
    world.consumer()
    first, second, _third = fetch(world)
    world.send(first.reply, b"-NAK")
    (first,) = fetch(world)
    world.advance(0.1)
    world = server.interrupt()
    world.send(first.reply)
    assert standing(world)["ack_floor"] == (1, 1)
    world.send(second.reply, b"-NAK")
    assert fetch(world)[0].reply.startswith("$JS.ACK.S.c.2.2.5.")


def test_older_values_of_keys_stay_left_out(start: Start) -> None:
    server = start()
    world = server.world
    for key in "abbcbc":
        world.publish(f"S.{key}")
    world.consumer(deliver_policy="last_per_subject", filter_subject="S.*")
    world.send(fetch(world, 1)[0].reply)
    for key in "cc":
        world.publish(f"S.{key}")
    assert sequences(fetch(server.interrupt())) == [5, 6, 7, 8]


def test_pause_ends_at_its_time(start: Start) -> None:
    server = start()
    server.world.publish("S.a")
    server.world.consumer()
    server.world.request("CONSUMER.PAUSE.S.c", {"pause_until": render_moment(START + HOUR)})
    assert _is_due_after(server.interrupt(600), 3000)


@pytest.mark.parametrize("max_deliver", [1, 2])
def test_work_queue_keeps_a_job_that_was_given_up_until_it_is_acknowledged(
    start: Start, max_deliver: int
) -> None:
    server = start(retention="workqueue")
    world = server.world
    world.publish("S.a")
    world.consumer(max_deliver=max_deliver)
    for _ in range(max_deliver):
        (job,) = fetch(world)
        world.send(job.reply, b"-NAK")
    world = server.interrupt()
    world.advance(60)
    assert (fetch(world), world.request("STREAM.INFO.S")["state"]["messages"]) == ([], 1)
    world.send(job.reply)
    assert world.request("STREAM.INFO.S")["state"]["messages"] == 0
    assert standing(server.interrupt())["num_redelivered"] == 0


def test_pending_message_that_is_gone_is_forgotten(start: Start) -> None:
    server = start()
    server.world.publish("S.a")
    server.world.consumer(ack_wait=HOUR)
    fetch(server.world)
    # as if the server ended before it has notified the consumer
    server.world.jetstream.accounts["A"].streams["S"].stream.store.remove(1)
    server.world.publish("S.a")
    assert standing(server.interrupt())["num_ack_pending"] == 0


@pytest.mark.parametrize("first_seq", [2**48 - 1, 2**59])
def test_acknowledgements_of_huge_sequences_are_kept(start: Start, first_seq: int) -> None:
    server = start(first_seq=first_seq)
    world = server.world
    for _ in range(3):
        world.publish("S.a")
    world.consumer()
    messages = fetch(world)
    world.advance(0.1)
    for message in messages[1:]:
        world.send(message.reply)
    assert sequences(fetch(server.interrupt(60))) == [first_seq]


@pytest.mark.parametrize("kind", ["file-restart", "file-crash", "sqlite-restart"])
@pytest.mark.parametrize("config", [{"mem_storage": True}, {"direct": True, "durable_name": ""}])
def test_consumer_in_memory_ends_with_the_server(
    kind: str, config: dict[str, Any], tmp_path: Path
) -> None:
    server = Restartable(kind, tmp_path)
    server.world.publish("S.a")
    got = server.world.listen("d")
    server.world.consumer(deliver_subject="d", **config)
    server.world.consumer("stored")
    assert sequences(got) == [1]
    world = server.interrupt()
    assert (exists(world), exists(world, "stored")) == (False, True)
    world.close()


def test_stored_consumer_with_mem_storage_is_there_until_the_next_restart(tmp_path: Path) -> None:
    """Earlier releases have stored such consumers."""
    server = Restartable("file-restart", tmp_path)
    for _ in range(2):
        server.world.publish("S.a")
    config = ConsumerConfig(name="c", mem_storage=True, max_waiting=1).to_json()
    store = server.world.jetstream.accounts["A"].streams["S"].stream.store
    store.add_consumer("c", go_json({"created": 1, "config": config})).passed(1, 1)
    server.world.publish("S.a")
    assert sequences(fetch(server.interrupt())) == [2, 3]
    assert not exists(server.interrupt())


_STARTS: list[dict[str, Any]] = [
    {},
    {"deliver_policy": "new"},
    {"deliver_policy": "last"},
    {"deliver_policy": "last_per_subject"},
    {"deliver_policy": "by_start_sequence", "opt_start_seq": 12},
    {"deliver_policy": "by_start_time", "opt_start_time": render_moment(START + 3 * SECOND)},
]
_ACKS = [b"+ACK", b"+ACK", b"+TERM", b"+WPI", b"-NAK", b"-NAK 4500ms", b"-NAK 40500ms"]


def _history(server: Restartable, seed: int, *, interrupted: bool) -> list[object]:
    """Use a consumer at random, and return all that its client sees."""
    chance, world = Random(seed), server.world
    for _ in range(8):
        world.publish(f"S.{chance.choice('abc')}")
        world.advance(1)
    fixed = {"ack_policy": chance.choice(["explicit", "all"]), **_STARTS[seed % len(_STARTS)]}

    def configure() -> None:
        waits = [{"ack_wait": 5_500_000_000}, {"backoff": [2_500_000_000, 20_500_000_000]}]
        filters = chance.choice([["S.*"], ["S.a", "S.b"], ["S.c"]])
        most = chance.choice([2, 3, -1])
        world.consumer(**fixed, **chance.choice(waits), filter_subjects=filters, max_deliver=most)

    configure()
    seen: list[object] = []
    got: list[Received] = []
    for _ in range(40):
        action = chance.random()
        if action < 0.2:
            world.publish(f"S.{chance.choice('abc')}")
        elif action < 0.45:
            # all that are due, as their order is not kept
            new = fetch(world, 100 if standing(world)["num_ack_pending"] else 2)
            got += sorted(new, key=lambda each: sequences([each]))
            seen.append(sorted(each.reply.split(".")[4:6] for each in new))
        elif action < 0.8 and got:
            world.send(chance.choice(got[-6:]).reply, chance.choice(_ACKS))
        elif action < 0.88:
            configure()
        elif action < 0.92:
            world.request("CONSUMER.RESET.S.c")
            got.clear()
        elif action < 0.96:
            world.request("STREAM.PURGE.S", chance.choice([{"keep": 2}, {"filter": "S.c"}]))
        # all deadlines are in the middle of a second, and restoring takes a moment
        second = int(world.clock.seconds()) + 1
        world.advance(0.1)
        if chance.random() < 0.2 and interrupted:
            world = server.interrupt()
        world.advance(second - world.clock.seconds())
        seen.append(standing(world))
    return seen


@pytest.mark.parametrize("seed", range(120 if THOROUGH else 6))
def test_client_cannot_tell_that_the_server_was_interrupted(tmp_path: Path, seed: int) -> None:
    steady = Restartable("file-restart", tmp_path / "steady")
    server = Restartable(BREAKS[seed % len(BREAKS)], tmp_path / "interrupted")
    assert _history(server, seed, interrupted=True) == _history(steady, seed, interrupted=False)
    server.world.close()
