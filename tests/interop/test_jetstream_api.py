"""Requests to JetStream have the answers of nats-server: fields, types, codes and texts."""

from __future__ import annotations

from fnmatch import fnmatchcase
from pathlib import Path

import pytest

from pubsub.testing.child import OWN_COMMAND
from tests.interop.jetstream_requests import PLAYS
from tests.interop.requester import VARIABLE, play
from tests.support.json_differences import MISSING, Allowed, assert_alike, differences
from tests.support.needs.programs import program

pytestmark = pytest.mark.interop


_DURABLE = Allowed(
    "*CONSUMER.*", "*.inactive_threshold", "an update without a name leaves a consumer durable"
)
#: the allowed differences by play
_ALLOWED = {"consumer updates": [_DURABLE], "places of consumers": [_DURABLE]}


@pytest.mark.parametrize("name", PLAYS)
def test_requests_are_answered_as_by_nats_server(
    followed_server: str, tmp_path: Path, name: str
) -> None:
    ours = play(OWN_COMMAND, tmp_path / "ours", PLAYS[name])
    theirs = play([followed_server], tmp_path / "theirs", PLAYS[name])
    assert_alike(ours, theirs, [VARIABLE], _ALLOWED.get(name, []))


def test_members_in_answers_of_older_servers_are_unchanged(tmp_path: Path) -> None:
    """Debian has 2.9: answers have more members since then, but the old ones have stayed."""
    command = program("NATS_SERVER", "nats-server")
    ours = play(OWN_COMMAND, tmp_path / "ours", PLAYS["basics"])
    theirs = play([command], tmp_path / "theirs", PLAYS["basics"])
    variable = VARIABLE.split()
    changed = [
        f"{step}: {difference}"
        for step, answer in theirs.items()
        for difference in differences(ours[step], answer)
        if difference.theirs is not MISSING
        and not any(fnmatchcase(difference.path, pattern) for pattern in variable)
    ]
    assert not changed, "\n".join(changed)
