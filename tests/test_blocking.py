"""The negative controls of the check that the reactor never waits for a disk."""

from __future__ import annotations

import pytest
from twisted.internet.defer import maybeDeferred

from tests import blocking
from tests.jetstream.store.stores import Threads
from tests.jetstream.world import World, file_store


def test_a_sync_in_the_reactor_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    world = World(files=file_store)
    world.stream()
    assert not blocking.take()
    monkeypatch.setattr(Threads, "__call__", lambda self, *call: maybeDeferred(*call))
    assert world.publish("S.a")["seq"] == 1
    assert "sync in" in blocking.take()
