"""A sync that does not end delays only the clients that wait for it, in an unmodified server."""

from __future__ import annotations

import json
import shutil
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.crash.recording import Control, Storage, build_recorder
from tests.jetstream.processes.clients import Client, Site, code
from tests.support.patience import wait_for

pytestmark = [
    pytest.mark.skipif(sys.platform != "linux", reason="uses LD_PRELOAD"),
    pytest.mark.skipif(
        shutil.which("cc") is None, reason="needs a C compiler: apt-get install gcc"
    ),
]

#: So many messages, each after the last acknowledgement, show the server that a publisher is alone.
HABIT = 50


@pytest.fixture
def started(tmp_path: Path) -> Iterator[tuple[Site, Control]]:
    storage = Storage(tmp_path / "disk", build_recorder())
    with Site(tmp_path) as site:
        config = f'jetstream {{ store_dir: "{storage.root}" }}'
        site.start("a", "native", config, variables=storage.environment)
        yield site, storage.control
        storage.control.stalled = 0


def stall(publisher: Client, control: Control) -> None:
    """Publish one message at a time, and then two for which the disk does not answer."""
    assert not publisher.create("S")
    for seq in range(1, HABIT + 1):
        assert publisher.request("S", "x")["seq"] == seq
    control.stalled = 1
    publisher.sync("SUB _INBOX.ack 1", "PUB S _INBOX.ack 1\r\nx")
    wait_for(lambda: control.stalled == 2, "a sync")
    publisher.sync("PUB S _INBOX.ack 1\r\nx")


def answers(publisher: Client) -> list[dict[str, int]]:
    publisher.wait_until(lambda: len(publisher.messages) >= 2)
    return [json.loads(each.payload) for each in publisher.messages]


def test_other_clients_are_served(started: tuple[Site, Control]) -> None:
    site, control = started
    publisher, other = site.client(), site.client()
    assert not other.create("M", storage="memory")
    stall(publisher, control)

    assert other.request("M", "x")["seq"] == 1
    other.sync("SUB news 1", "PUB news 2\r\nhi")
    assert [(each.subject, each.payload) for each in other.messages] == [("news", b"hi")]
    publisher.sync()
    assert not publisher.messages

    control.stalled = 0
    assert [answer["seq"] for answer in answers(publisher)] == [HABIT + 1, HABIT + 2]


def test_nothing_is_acknowledged_if_the_sync_fails_in_the_end(
    started: tuple[Site, Control],
) -> None:
    site, control = started
    publisher = site.client()
    stall(publisher, control)
    control.failing_syncs, control.stalled = 1, 0
    assert all(map(code, answers(publisher)))
    assert publisher.stored() == HABIT
