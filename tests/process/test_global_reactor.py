"""The server's reactor stays the global one. tests/test_launchers.py runs real processes."""

from __future__ import annotations

import sys

import pytest
import twisted.internet
from twisted.internet.testing import MemoryReactorClock
from twisted.logger import capturedLogs, formatEvent

from pubsub.config.options import Options
from pubsub.process.global_reactor import GlobalReactor
from pubsub.server import TICK, PubSubServer
from tests.support.finished import finished

NAME = "twisted.internet.reactor"


def install(patch, reactor):
    patch.setitem(sys.modules, NAME, reactor)
    patch.setattr(twisted.internet, "reactor", reactor, raising=False)


@pytest.mark.parametrize("is_global", [True, False], ids=["global", "embedded"])
def test_running_server_restores_only_its_own_reactor(is_global):
    own, other = MemoryReactorClock(), object()
    with pytest.MonkeyPatch.context() as patch, capturedLogs() as events:
        install(patch, own if is_global else object())
        server = PubSubServer(Options(dont_listen=True, router="python"), own)
        install(patch, other)
        finished(server.open())
        expected = own if is_global else other
        assert sys.modules[NAME] is twisted.internet.reactor is expected
        install(patch, other)
        own.pump([TICK] * 3)
        assert sys.modules[NAME] is twisted.internet.reactor is expected
        server.close()
    warnings = [each for each in map(formatEvent, events) if "twistd --reactor asyncio" in each]
    assert len(warnings) == (2 if is_global else 0)


def test_installation_in_another_thread_is_not_disturbed():
    own = object()
    with pytest.MonkeyPatch.context() as patch:
        install(patch, own)
        place = GlobalReactor(own)
        del sys.modules[NAME]
        place.keep()
        assert NAME not in sys.modules
