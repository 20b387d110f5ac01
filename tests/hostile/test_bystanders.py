"""No action of one client delays the answers to another.

The actions are those of ``python -m bench.bystanders``, which compares servers. During the action,
another client sends PING. It must not wait for more than :data:`MOST` of the server's processor
time, in addition to its longest wait on an idle server. Only the compiled router is measured.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from tempfile import TemporaryDirectory
from unittest.mock import Mock

import pytest

from bench.bystanders.action import STORE, Action
from bench.bystanders.actions import ACTIONS
from bench.bystanders.bystander import Bystander
from bench.bystanders.ping import processor_time
from tests.hostile.servers import Server, Starter, eventually

#: Milliseconds. The aim is 20, but on a shared machine the same work takes from 5 to 22.
MOST = 50.0
#: Noise only lengthens a wait, so the best attempt counts.
ATTEMPTS = 3


def quiet(server: Server) -> None:
    """Wait until the server is idle, that is, until it uses no more processor time than for a
    PING."""

    def idle() -> bool:
        before = processor_time(server.child.pid)
        threading.Event().wait(0.25)
        return processor_time(server.child.pid) - before < 0.1

    eventually(lambda: idle() and idle(), "the server has nothing left to do")


def bystander(server: Server, action: Action) -> Bystander:
    """Return a bystander that measures its waits in processor time of the server."""
    return Bystander(server.child.port, dict(action.identity), server.child.pid)


def additional_wait(server: Server, action: Action, act: Callable[[], object]) -> float:
    """Return by how many milliseconds an action lengthens the longest wait of a bystander."""
    quiet(server)
    control = bystander(server, action)
    quiet(server)
    usual = control.waits()[-1]
    witness = bystander(server, action)
    act()
    quiet(server)
    return witness.waits()[-1] - usual


def check_delay(start: Starter, action: Action) -> None:
    """Fail if the action delays a bystander too long in each attempt, each with a new server."""
    waits = []
    for _ in range(ATTEMPTS):
        with TemporaryDirectory() as store:
            server = start(action.config.replace(STORE, store))
            try:
                waits.append(additional_wait(server, action, action.prepare(server, 1)))
            finally:
                server.child.stop()
        if waits[-1] <= MOST:
            break
    assert min(waits) <= MOST


@pytest.mark.slow
@pytest.mark.usefixtures("measured")
@pytest.mark.parametrize("action", ACTIONS, ids=lambda action: action.name)
def test_hostile_client_does_not_delay_a_bystander(start: Starter, action: Action) -> None:
    check_delay(start, action)


def test_the_best_of_three_attempts_counts(monkeypatch: pytest.MonkeyPatch) -> None:
    waits = [50, 51, 51, 50, 51, 51, 51, 0]
    monkeypatch.setitem(globals(), "additional_wait", lambda *_: waits.pop(0))
    start, action = Mock(), Action("", Mock())
    check_delay(start, action)
    check_delay(start, action)
    with pytest.raises(AssertionError):
        check_delay(start, action)
    assert (waits, start.call_count) == ([0], 7)
