"""The fence of a server that begins to serve, with its negative control."""

import pytest

from pubsub.values.levels import OLDEST
from tests.jetstream.clustered.looking import clustered, messages
from tests.jetstream.clustered.takers import catch_up, create_at, fenced, is_reported, no_fence
from tests.jetstream.clustered.ways_in import WAYS
from tests.simulation.controls import remove_takers


@fenced
def test_server_that_begins_to_serve_when_the_level_rises(monkeypatch, is_fenced):
    """Servers of 0.6.0 at level 5 have run the change without a taker. Its copy arrives later."""
    for name in ("founding.LEVEL", "founding.OLDEST", "upgrade.OLDEST"):
        monkeypatch.setattr(f"pubsub.jetstream.catalog.{name}", OLDEST - 1)
    with WAYS["hub"]() as remote:
        cluster, leader = remote.cluster, remote.members[1]
        create_at(remote, leader, 3)
        remote.stall(leader)
        with pytest.MonkeyPatch.context() as patch:
            remove_takers(patch)
            assert remote.ask("STREAM.PURGE.S") == 0
        remote.near.publish("S.a")
        for each in remote.members:
            each.server.part("jetstream").replication.founding._level = OLDEST
        cluster.until(lambda: leader.meta.level == OLDEST)
        if not is_fenced:
            clustered(leader).takers._start_fence = no_fence(cluster)
        catch_up(remote)
        assert (messages(remote.near), is_reported(remote)) == (is_fenced, is_fenced)
