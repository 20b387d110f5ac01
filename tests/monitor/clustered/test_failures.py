"""Failures inside the replication show in the log and in /healthz."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from pubsub.jetstream.catalog.meta import MetaGroup
from tests.jetstream.catalog.kit import formed, logged
from tests.monitor.clustered.pages import error

if TYPE_CHECKING:
    from tests.simulation.cluster import Cluster


def fail(*arguments: Any) -> None:
    raise ZeroDivisionError


@pytest.mark.parametrize("place", ["turn", "call"])
def test_an_exception_in_the_host_of_the_groups(
    cluster: Cluster, logged_failures: Any, place: str
) -> None:
    machine = cluster["n2"]
    with pytest.MonkeyPatch.context() as patch:
        if place == "turn":
            patch.setattr(machine.meta.host, "_turn", fail)
        with machine.process.entered():
            machine.meta.host.call_soon(fail if place == "call" else int)
            machine.meta.host.received(b"")
        cluster.advance(1)
    assert logged_failures.flush(ZeroDivisionError)
    assert "has failed with ZeroDivisionError(); restart this server" in error(machine)
    assert error(cluster["n1"]) == ""
    machine.restart()
    cluster.until(lambda: machine.is_ready and not error(machine))


def test_an_exception_in_an_entry_stops_the_catalog_instead_of_leaving_the_entry_out(
    cluster: Cluster, logged_failures: Any
) -> None:
    leader = formed(cluster)
    machine, catalog = cluster.others(leader)[0], leader.meta.catalog
    config = cluster.client(leader).request("STREAM.INFO.S")["config"]
    machine.meta.catalog.apply = fail
    for _ in range(2):
        with leader.process.entered():
            leader.meta.write(catalog.find("A", "S"))
        cluster.advance(0.5)
    assert len(logged_failures.flush(ZeroDivisionError)) == 1
    assert error(machine).startswith("JetStream meta layer apply error")
    machine.restart()
    formed(cluster)
    assert machine.meta.catalog.find("A", "S") == catalog.find("A", "S")
    assert cluster.client(machine).request("STREAM.INFO.S")["config"] == config


def test_a_catalog_that_cannot_be_fetched(cluster: Cluster) -> None:
    async def offer_nothing(*arguments: Any) -> bytes:
        return b""

    machine = cluster.others(formed(cluster))[0]
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(MetaGroup, "_offer", offer_nothing)
        machine.wipe()
        machine.start()
        cluster.advance(12)
        assert logged(cluster, "cannot fetch the catalog from the meta leader") == [machine.name]
        assert "waits for the catalog" in error(machine)
    formed(cluster)
