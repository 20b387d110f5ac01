"""An update of a stream that the store loses has no effect, not even until the next restart."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.jetstream.consumers.hindered import Slow
from tests.jetstream.world import Received


@pytest.fixture
def server(tmp_path: Path) -> Iterator[Slow]:
    found = Slow(tmp_path)
    found.world.stream(max_bytes=1000)
    found.world.publish("S.a")
    found.world.publish("S.a")
    yield found
    found.world.close()


def begin_update(server: Slow, **changes: Any) -> list[Received]:
    server.is_slow = True
    config = {"name": "S", "subjects": ["S.>"], "max_bytes": 1000, **changes}
    return server.world.send("$JS.API.STREAM.UPDATE.S", json.dumps(config).encode())


def test_refused_limit_removes_no_messages(server: Slow) -> None:
    before = server.world.request("STREAM.INFO.S")["config"]
    answers = begin_update(server, max_msgs=1)
    server.recover(fails=True)
    assert "error" in answers[0].json
    server.world.publish("S.a")
    info = server.world.request("STREAM.INFO.S")
    assert (info["config"], info["state"]["messages"]) == (before, 3)


def test_refused_update_keeps_no_subjects_and_no_space(server: Slow) -> None:
    begin_update(server, subjects=["other"], max_bytes=5000)
    server.recover(fails=True)
    assert server.world.request("INFO")["reserved_storage"] == 1000
    server.world.stream("T", "other")
    assert server.world.publish("S.a") == {"stream": "S", "seq": 3}


def test_update_applies_when_it_is_stored_and_stays(server: Slow) -> None:
    answers = begin_update(server, max_msgs=1)
    server.recover(fails=False)
    assert answers[0].json["state"]["messages"] == 1
    server.world.close()
    server.world = server.start()
    info = server.world.request("STREAM.INFO.S")
    assert (info["config"]["max_msgs"], info["state"]["messages"]) == (1, 1)
