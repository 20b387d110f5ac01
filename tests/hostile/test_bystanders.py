"""No action of one client delays the answers to another.

The actions are those of ``python -m bench.bystanders``, which compares servers. During the action,
another client sends PING. It must not wait for more than :data:`MOST` of the server's processor
time, in addition to its longest wait on an idle server. Only the compiled router is measured.
"""

from __future__ import annotations

from typing import get_protocol_members
from unittest.mock import Mock

import pytest

from bench.bystanders.action import Action, Client, Server
from bench.bystanders.actions import ACTIONS
from tests.hostile.bystanders import Target, check_delay
from tests.hostile.servers import Starter


@pytest.mark.slow
@pytest.mark.usefixtures("measured")
@pytest.mark.parametrize("action", ACTIONS, ids=lambda action: action.name)
def test_hostile_client_does_not_delay_a_bystander(start: Starter, action: Action) -> None:
    def prepare(server, scale):
        return action.prepare(Target(server), scale)

    check_delay(start, action._replace(prepare=prepare))


def test_a_target_has_all_that_actions_use(start):
    """Only the release gate runs the actions themselves."""
    server = start("max_payload: 1000")
    target = Target(server)
    assert get_protocol_members(Server) <= {*dir(target)}
    client = target.client()
    assert get_protocol_members(Client) <= {*dir(client)}
    target.reload("max_payload: 1000", "max_payload: 2000")
    target.download("connz")
    client.ping()
    client.hang_up()
    assert server.varz("max_payload") == 2000


def test_the_best_of_three_attempts_counts(monkeypatch: pytest.MonkeyPatch) -> None:
    waits = [50, 51, 51, 50, 51, 51, 51, 0]
    monkeypatch.setattr("tests.hostile.bystanders.additional_wait", lambda *_: waits.pop(0))
    start, action = Mock(), Action("", Mock())
    check_delay(start, action)
    check_delay(start, action)
    with pytest.raises(AssertionError):
        check_delay(start, action)
    assert (waits, start.call_count) == ([0], 7)
