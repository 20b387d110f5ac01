"""A work queue's consumer gets the earlier jobs of a new filter, and repeats none of its own."""

from __future__ import annotations

from pathlib import Path
from random import Random
from typing import Any

import pytest

from pubsub.jetstream.backups.packing import PACKERS
from pubsub.jetstream.consumers.delivery import Sender
from pubsub.jetstream.consumers.key_rule import LIMIT, TOKENS
from pubsub.jetstream.consumers.keys import KeyOrder
from tests.jetstream.consumers.keyed import drain
from tests.jetstream.consumers.servers import HOUR, fetch, sequences, standing
from tests.jetstream.origins.copying import restored
from tests.jetstream.origins.worlds import wait
from tests.jetstream.streams.restarting import Server
from tests.jetstream.world import Received, World
from tests.simulation.cluster import Cluster
from tests.support.needs.engine import needs_engine

_RULES = [{}, {LIMIT: "100"}, {LIMIT: "100", TOKENS: "3"}]


def _widen(world: World, metadata: dict[str, str]) -> Received:
    """Job 2 runs, 4 waits, 6 is exhausted and 8 is done; return the running one."""
    world.stream(retention="workqueue")
    for letter in "babababab":
        world.publish(f"S.{letter}.key")
    config: dict[str, Any] = {"ack_wait": HOUR, "max_deliver": 2, "metadata": metadata}
    world.consumer(filter_subject="S.a.*", **config)
    running, waiting, exhausted, done = fetch(world)
    world.send(waiting.reply, b'-NAK {"delay": %d}' % HOUR)
    world.send(done.reply)
    world.send(exhausted.reply, b"-NAK")
    world.send(fetch(world)[0].reply, b"-NAK")
    world.consumer(filter_subject="S.*.*", **config)
    return running


@pytest.mark.parametrize("then", ["time", "crash", "sqlite", *PACKERS])
@pytest.mark.parametrize("metadata", _RULES)
def test_only_the_passed_jobs_are_delivered(
    metadata: dict[str, str], then: str, tmp_path: Path
) -> None:
    server = Server(tmp_path if then == "sqlite" else None, crashes=then == "crash")
    running = _widen(world := server.world, metadata)
    if then in ("crash", "sqlite"):
        world = server.restart()
    elif then != "time":
        world = restored(world, then)
    wait(world, 12)
    info = standing(world)
    assert (info["num_pending"], info["num_ack_pending"]) == (5, 2)
    first = fetch(world, 1)
    world.send(running.reply)
    assert sorted(sequences(first) + drain(world, first)) == [1, 3, 5, 7, 9]
    info = world.request("CONSUMER.INFO.S.c")
    assert (info["num_pending"], info["num_ack_pending"]) == (0, 1)
    assert world.request("STREAM.INFO.S")["state"]["messages"] == 2
    world.close()


@pytest.mark.parametrize(
    ("owner", "method", "expected"),
    [(Sender, "return_to", [9]), (KeyOrder, "_was_delivered", [1, 2, 3, 4, 5, 6, 7, 9])],
)
def test_without_either_rule_jobs_are_stranded_or_repeated(
    world: World, monkeypatch: pytest.MonkeyPatch, owner: type, method: str, expected: list[int]
) -> None:
    monkeypatch.setattr(owner, method, lambda *_: None)
    _widen(world, {})
    assert sequences(fetch(world)) == expected


@pytest.mark.parametrize("seed", range(12))
def test_each_job_runs_once_whatever_the_filters(seed: int) -> None:
    random, server = Random(seed), Server(None)
    (world := server.world).stream(retention="workqueue")
    config: dict[str, Any] = {"ack_wait": HOUR, "metadata": _RULES[seed % 3]}
    world.consumer(filter_subject="S.a.*", **config)
    running: list[Received] = []
    delivered: list[int] = []
    last = 0
    for action in random.choices(["publish", "fetch", "ack", "filter", "restart"], k=80):
        if action == "publish":
            for _ in range(random.choice([1, 3, 40])):
                last = world.publish(f"S.{random.choice('abc')}.{random.choice('xy')}")["seq"]
        elif action == "fetch":
            running += (got := fetch(world, random.choice([1, 5, 50])))
            delivered += sequences(got)
        elif action == "ack":
            random.shuffle(running)
            for _ in range(len(running) // 2):
                world.send(running.pop().reply)
        elif action == "filter":
            world.consumer(filter_subject=f"S.{random.choice('abc*')}.*", **config)
        else:
            world = server.restart()
    world.consumer(filter_subject="S.>", **config)
    assert standing(world)["num_pending"] == last - len(delivered)
    running += (got := fetch(world, 1))
    assert sorted(delivered + sequences(got) + drain(world, running)) == [*range(1, last + 1)]
    assert world.request("STREAM.INFO.S")["state"]["messages"] == 0
    assert ("waiting_keys" in world.request("CONSUMER.INFO.S.c")) == bool(config["metadata"])
    world.close()


@needs_engine
def test_the_next_leader_delivers_the_passed_jobs() -> None:
    with Cluster(3) as cluster:
        (client := cluster.client()).stream(retention="workqueue")
        for subject in "S.b", "S.a", "S.b":
            client.publish(subject)
        client.consumer(filter_subject="S.a")
        assert client.pull()
        client.consumer(filter_subject="S.*")
        assert "error" not in client.request("STREAM.LEADER.STEPDOWN.S")
        cluster.advance(3)
        info = client.request("CONSUMER.INFO.S.c")
        assert (info["num_pending"], info["num_ack_pending"]) == (2, 1)
        assert sequences([*client.pull(), *client.pull()]) == [1, 3]
