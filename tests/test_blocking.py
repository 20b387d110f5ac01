"""The negative controls of the check that the reactor never waits for a disk."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest
from twisted.internet.defer import maybeDeferred

from tests.jetstream.store.stores import Threads
from tests.jetstream.world import World, file_store
from tests.support import blocking


def test_a_sync_in_the_reactor_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    world = World(files=file_store)
    world.stream()
    assert not blocking.take()
    monkeypatch.setattr(Threads, "__call__", lambda self, *call: maybeDeferred(*call))
    assert world.publish("S.a")["seq"] == 1
    assert "sync in" in blocking.take()


_PROCESS = """
from twisted.internet.task import Clock
from pubsub.config.options import Options
from pubsub.jetstream.catalog.snapshot import has_been_member
from pubsub.jetstream.store.files.disk import Disk
from pubsub.server import PubSubServer
from tests.support.blocking import guard_process
guard_process()
PubSubServer(Options(dont_listen=True), Clock()).open()
has_been_member(Disk(), ".")
"""


def test_another_process_reports_its_calls() -> None:
    subprocess.run([sys.executable, "-c", _PROCESS], cwd=Path(__file__).parents[1], check=True)
    assert "list in catalog/snapshot.py:has_been_member" in blocking.take()
