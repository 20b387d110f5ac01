"""Requests about mirrors and sources have the answers of nats-server."""

from __future__ import annotations

from pathlib import Path

import pytest

from pubsub.testing.child import OWN_COMMAND
from tests.interop.origin_requests import PLAYS
from tests.interop.requester import VARIABLE, play
from tests.support.json_differences import Allowed, assert_alike

pytestmark = pytest.mark.interop

#: the state of an origin that was just configured
_BEGINNING = "*.active *.lag"
_ALLOWED = {
    "mirrors": [
        Allowed("*", "*.mirror.filter_subject", "nats-server adds it after the first request")
    ]
}


@pytest.mark.parametrize("name", PLAYS)
def test_requests_are_answered_as_by_nats_server(
    followed_server: str, tmp_path: Path, name: str
) -> None:
    ours = play(OWN_COMMAND, tmp_path / "ours", PLAYS[name])
    theirs = play([followed_server], tmp_path / "theirs", PLAYS[name])
    assert_alike(ours, theirs, [VARIABLE, _BEGINNING], _ALLOWED.get(name, ()))
