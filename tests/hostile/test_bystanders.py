"""No action of one client delays the answers to another.

The actions are those of ``python -m bench.bystanders``, which compares servers. During the action,
another client sends PING. It must not wait for more than :data:`MOST` of the server's processor
time, in addition to its longest wait on an idle server.
"""

from __future__ import annotations

import os
import threading
from collections.abc import Callable
from pathlib import Path

import pytest

from bench.bystanders.action import STORE, Action
from bench.bystanders.actions import ACTIONS
from bench.bystanders.bystander import Bystander
from tests.hostile.servers import Server, Starter, eventually
from tests.thorough import rounds

#: Milliseconds; the server's goal is 5.
MOST = 20.0

pytestmark = [
    pytest.mark.slow,
    # Other tests on the same processor would affect the measurement.
    pytest.mark.skipif(
        "PUBSUB_MEASURE" not in os.environ,
        reason="measures processor time: run tox -e hostile, or set PUBSUB_MEASURE=1",
    ),
    pytest.mark.skipif(
        not Path("/proc/self/schedstat").exists(),
        reason="processor time is read from Linux's /proc",
    ),
]


def quiet(server: Server) -> None:
    """Wait until the server is idle, that is, until it uses no more processor time than for a
    PING."""
    schedule = Path(f"/proc/{server.child.pid}/schedstat")

    def idle() -> bool:
        before = int(schedule.read_text().split()[0])
        threading.Event().wait(0.25)
        return int(schedule.read_text().split()[0]) - before < 100_000_000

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


@pytest.mark.parametrize("action", ACTIONS, ids=lambda action: action.name)
@pytest.mark.thorough
def test_hostile_client_does_not_delay_a_bystander(
    start: Starter, action: Action, tmp_path: Path
) -> None:
    server = start(action.config.replace(STORE, str(tmp_path)))
    python = server.flavour.router == "python"
    # The router in Python is about ten times slower, also in the preparations.
    scale = 10 if python else 1
    if STORE in action.config:
        # it takes most of the time to fill the streams
        scale *= rounds(10, 1)
    act = action.prepare(server, scale)
    assert additional_wait(server, action, act) <= MOST
