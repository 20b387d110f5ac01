"""A cluster has the lowest level of its members, and that never falls."""

from __future__ import annotations

from typing import Any

import pytest

from pubsub.jetstream.catalog import founding, snapshot
from pubsub.values.levels import LEVEL, OLDEST
from tests.jetstream.catalog.kit import formed, health, logged, meta_of, stored
from tests.simulation.cluster import Cluster
from tests.simulation.machine import Machine
from tests.support.needs.engine import needs_engine

pytestmark = needs_engine

NEXT = LEVEL + 1


def start_with(cluster: Cluster, machine: Machine, level: int) -> None:
    """Start a server, or restart it, so that it announces a level."""
    machine.crash()
    cluster.patch.setattr(founding, "LEVEL", level)
    cluster.patch.setattr(snapshot, "_VERSION", level + 1)
    machine.start()
    cluster.until(lambda: machine.is_ready)


def levels(cluster: Cluster) -> set[int]:
    """The levels that the parts of all running servers go by."""
    services: list[Any] = [each.server.jetstream for each in cluster if each.is_up]
    parts = [(it.cluster.meta, it.accounts["A"]) for it in services]
    return {part.level for each in parts for part in each}


def test_the_level_rises_when_all_members_are_online_with_a_later_release() -> None:
    with Cluster(3, start=False) as cluster:
        for machine, level in zip(cluster, (NEXT, NEXT, LEVEL), strict=True):
            start_with(cluster, machine, level)
        formed(cluster)
        cluster.advance(2)
        assert levels(cluster) == {LEVEL}
        cluster["n1"].crash()
        start_with(cluster, cluster["n3"], NEXT)
        formed(cluster)
        cluster.advance(2)
        assert levels(cluster) == {LEVEL}, "n1 may return with its earlier release"
        start_with(cluster, cluster["n1"], NEXT)
        formed(cluster)
        cluster.advance(1)
        assert levels(cluster) == {NEXT}
        assert logged(cluster, f"has level {NEXT} now") == ["n1", "n2", "n3"]
        for machine in cluster:
            machine.power_cut()
        start_with(cluster, cluster["n2"], NEXT)
        assert levels(cluster) == {NEXT}


@pytest.mark.parametrize("is_member", [True, False])
def test_an_earlier_release_takes_no_part_until_it_is_upgraded(is_member: bool) -> None:
    with Cluster(3) as cluster:
        assert levels(cluster) == {LEVEL}
        cluster.client().stream()
        late = cluster["n3"] if is_member else cluster.add()
        late.crash()
        late.wipe()
        start_with(cluster, late, OLDEST - 1)
        cluster.advance(6)
        assert f"its cluster has level {LEVEL}, and this release has level {OLDEST - 1}" in health(
            late
        )
        others = [each.name for each in cluster.others(late)]
        assert logged(cluster, f"server {late.name} cannot take part") == others
        assert not meta_of(late).is_known
        assert not meta_of(cluster["n1"]).is_online(meta_of(late).server)
        assert cluster.client(late).publish("S.a")["seq"] == 1
        start_with(cluster, late, LEVEL)
        formed(cluster)
        assert (levels(cluster), stored(cluster, late)) == ({LEVEL}, 1)


def test_an_outdated_server_keeps_no_empty_member_out() -> None:
    """That member does not know the level of its cluster yet."""
    with Cluster(3) as cluster:
        cluster.client().stream()
        start_with(cluster, cluster.add(), OLDEST - 1)
        cluster["n3"].crash()
        cluster["n3"].wipe()
        start_with(cluster, cluster["n3"], LEVEL)
        cluster.until(lambda: cluster["n3"].meta and cluster["n3"].meta.is_current)
        cluster.until(lambda: not health(cluster["n3"]))
