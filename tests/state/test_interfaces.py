"""The state of the server that monitoring pages read."""

from __future__ import annotations

from zope.interface.verify import verifyObject

from pubsub.state.interfaces import IServerState
from tests.monitor.fakes import FakeServer


def test_fake_server_provides_i_server_state() -> None:
    assert verifyObject(IServerState, FakeServer())
