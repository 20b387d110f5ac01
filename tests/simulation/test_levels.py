"""A cluster of level 1 writes nothing of level 2, which its oldest members would misread."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from pubsub.jetstream.catalog.records import StreamRecord
from pubsub.jetstream.catalog.state import Catalog
from pubsub.jetstream.consumers.record import ConsumerRecord
from pubsub.jetstream.store.server_records import OwnRecord
from pubsub.values.levels import LEVEL_1
from tests.consensus.kit import needs_engine
from tests.simulation.cluster import Cluster
from tests.simulation.routine import OPERATIONS
from tests.simulation.simulation import Simulation
from tests.thorough import rounds

pytestmark = needs_engine

#: each module that checks the level, and what it would write without the check
_GUARDS = {
    "replicas.creation": "founder",
    "replicas.reservations": "reserved",
    "lifecycle.consumers": "longest_delay",
    "consumers.consumer": "longest_delay",
    "consumers.activity": "ACTIVITY",
}


def _of_level_2(value: object) -> Iterator[str]:
    match value:
        case StreamRecord():
            fields = ("offered", "founder", "reserved", "chosen_term")
            yield from (name for name in fields if getattr(value, name))
        case ConsumerRecord(longest_delay=int()):
            yield "longest_delay"
        case OwnRecord.ACTIVITY | OwnRecord.SETBACKS:
            yield value.name


@pytest.fixture
def written(monkeypatch: pytest.MonkeyPatch) -> set[str]:
    """Give all servers level 1, and collect what they write of level 2."""
    found: set[str] = set()

    def watched(method: Any) -> Any:
        def call(*arguments: Any, **named: Any) -> Any:
            # the times of an unreplicated stream may go back: no other server reads them
            if arguments[0] is not OwnRecord.SETBACKS or arguments[1].group:
                found.update(*map(_of_level_2, arguments))
            return method(*arguments, **named)

        return call

    monkeypatch.setattr("pubsub.jetstream.catalog.founding.LEVEL", LEVEL_1)
    for owner, name in (Catalog, "apply"), (ConsumerRecord, "to_json"), (OwnRecord, "add"):
        monkeypatch.setattr(owner, name, watched(getattr(owner, name)))
    return found


@pytest.mark.parametrize("seed", range(3, rounds(5, 100)))
def test_a_random_history_stays_within_its_level(written: set[str], seed: int) -> None:
    simulation = Simulation(seed)
    # Below level 6, their changes can run twice.
    simulation.late.has_origins = False
    if simulation.trial in OPERATIONS:
        # these trials expect the handover of level 3
        simulation.trial = ""
    simulation.live()
    assert written == set()


@pytest.mark.parametrize("removed", [None, *_GUARDS])
def test_each_check_of_the_level_is_needed(written: set[str], removed: str | None) -> None:
    with Cluster(3) as cluster:
        if removed:
            cluster.patch.setattr(f"pubsub.jetstream.{removed}.LEVEL_2", LEVEL_1)
        cluster["n3"].crash()
        cluster.advance(6)
        client = cluster.client()
        client.stream()
        client.consumer()
        client.publish("S.a")
        (message,) = cluster.until(client.pull({"batch": 1}).copy)
        client.send(message.reply)
        cluster.advance(1)
    assert written == ({_GUARDS[removed]} if removed else set())
