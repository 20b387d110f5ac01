"""A copy that its server cannot open, and that the cluster does not need any more."""

from __future__ import annotations

import errno

import pytest

from tests.jetstream.clustered.looking import directories, holders, kept_aside, problems
from tests.simulation.cluster import Cluster


@pytest.mark.parametrize("change", ["STREAM.DELETE.S", "STREAM.PEER.REMOVE.S"])
def test_its_files_are_put_aside_and_the_server_is_healthy(change: str) -> None:
    def refuse(name: str, path: str) -> None:
        if name == "read" and "/streams/" in path:
            raise OSError(errno.EIO, "Input/output error")

    with Cluster(4) as cluster:
        cluster.client().stream()
        cluster.client().publish("S.a")
        leader = cluster.leader_of()
        away = next(each for each in holders(cluster) if each is not leader)
        away.crash()
        cluster.advance(3)
        body = {"peer": away.name} if "PEER" in change else None
        assert cluster.client(leader).request(change, body)["success"]
        cluster.advance(3)
        away.disk.on_call = refuse
        away.start()
        assert any("Input/output error" in text for text in problems(away))
        cluster.advance(10)
        assert (problems(away), directories(away), len(kept_aside(away))) == ([], [], 1)
