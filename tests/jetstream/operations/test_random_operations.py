"""Whatever an operator asks for, and whichever server fails meanwhile: a stream comes to rest on as
many servers as it is configured for, with all acknowledged messages."""

from __future__ import annotations

import json
from base64 import b64decode
from random import Random
from typing import Any

import pytest

from tests.jetstream.operations.kit import at_rest, filled, running, tagged
from tests.jetstream.world import Received
from tests.simulation.cluster import Cluster
from tests.support.needs.engine import needs_engine
from tests.support.thorough import rounds

pytestmark = [needs_engine, pytest.mark.slow]

SEEDS = range(rounds(4, 12))


def operation(chance: Random, config: Any) -> tuple[str, Any]:
    name = f"n{chance.randint(1, 5)}"
    return chance.choice(
        [
            ("STREAM.LEADER.STEPDOWN.S", {}),
            ("STREAM.PEER.REMOVE.S", {"peer": name}),
            ("STREAM.PEER.EVACUATE.S", {"peer": name}),
            ("ACCOUNT.STREAM.MOVE.A.S", {"tags": [name]}),
            ("STREAM.CANCEL_MOVE.S", {}),
            ("STREAM.UPDATE.S", {**config, "placement": {"tags": [f"!{name}"]}}),
            ("STREAM.UPDATE.S", {**config, "num_replicas": chance.choice([1, 2, 3, 4])}),
            ("STREAM.UPDATE.S", {**config, "num_replicas": chance.choice([1, 3])}),
        ]
    )


def crash_or_start(cluster: Cluster, chance: Random) -> None:
    down = [each for each in cluster if not each.is_up]
    if down:
        down[0].start()
    else:
        chance.choice(cluster.machines).crash()


@pytest.mark.parametrize("crashes", [False, True])
@pytest.mark.parametrize("seed", SEEDS)
def test_a_stream_comes_to_rest(seed: int, crashes: bool) -> None:
    chance = Random(seed)
    with tagged(5, seed) as cluster:
        config = filled(cluster)
        requests: list[tuple[str, list[Received]]] = []
        published: list[list[Received]] = []
        for _ in range(30):
            if crashes and chance.random() < 0.25:
                crash_or_start(cluster, chance)
            client = cluster.client(chance.choice([each for each in cluster if each.is_up]))
            api, body = operation(chance, config)
            requests.append((api, client.begin(f"$JS.API.{api}", json.dumps(body).encode())))
            for _ in range(chance.choice([1, 2, 4])):
                published.append(client.begin("S.a", b"%d" % len(published)))
                cluster.advance(chance.choice([0.002, 0.02, 0.2]))
            for answer in requests[-1][1]:
                config = answer.json.get("config", config)
        for machine in cluster:
            if not machine.is_up:
                machine.start()
        cluster.settle()
        cluster.advance(6)

        client = running(cluster)
        info = client.request("STREAM.INFO.S")
        assert len(at_rest(cluster, info["state"]["messages"])) == info["config"]["num_replicas"]
        for number, answers in enumerate(published):
            if answers and answers[0].payload:
                stored = client.request("STREAM.MSG.GET.S", {"seq": answers[0].json["seq"]})
                assert b64decode(stored["message"]["data"]) == b"%d" % number
        allowed = (0, 1) if crashes else (1,)
        assert [api for api, answers in requests if len(answers) not in allowed] == []
        assert any("error" not in answer.json for _, answers in requests for answer in answers)
