"""The previous release recovers the acknowledged messages that a kill leaves only in a journal."""

from __future__ import annotations

import base64
import json
from collections.abc import Sequence
from pathlib import Path

import pytest

from pubsub.testing.child import ChildServer
from tests.mqtt.device import Nats
from tests.releases.earlier import RELEASES, previous  # noqa: F401

pytestmark = [pytest.mark.slow, pytest.mark.time_limit(900)]

NAMES = "ABCD"


def publish(client: Nats, number: int) -> None:
    """Store a message in each stream, all in one turn of the server."""
    client.socket.sendall(b"".join(b"PUB %c in 4\r\n%04d\r\n" % (ord(n), number) for n in NAMES))
    assert [json.loads(client.receive()[3])["seq"] for _ in NAMES] == [number] * len(NAMES)


def segments(directory: Path) -> list[bytes]:
    return [path.read_bytes() for path in sorted(directory.glob("**/streams/*/*/*.log"))]


def kill_with_delayed_writes(server: ChildServer) -> int:
    """Return the last sequence. A second may end before the kill, and then this is repeated."""
    number = 0
    for _ in range(20):
        with Nats(server.start().port) as client:
            client.subscribe("in")
            for name in NAMES:
                client.request(f"$JS.API.STREAM.CREATE.{name}", {"name": name})
            for _ in range(10):
                before, number = segments(server.directory), number + 1
                publish(client, number)
            server.kill()
        assert len(before) >= len(NAMES)
        if segments(server.directory) == before:
            return number
    raise AssertionError("no write was delayed")


@pytest.mark.parametrize("release", [RELEASES[-1][1]])
@pytest.mark.parametrize("option", ["", 'encryption_key: "a long secret for the store"'])
def test_previous_release_replays_delayed_writes(
    tmp_path: Path,
    option: str,
    previous: Sequence[str],  # noqa: F811
) -> None:
    config = f"jetstream {{ {option} }}"
    last = kill_with_delayed_writes(ChildServer(tmp_path, config))
    with ChildServer(tmp_path, config, command=previous) as old, Nats(old.port) as client:
        for name in NAMES:
            for seq in range(1, last + 1):
                found = client.request(f"$JS.API.STREAM.MSG.GET.{name}", {"seq": seq})
                assert base64.b64decode(found["message"]["data"]) == b"%04d" % seq
        client.subscribe("in")
        publish(client, last + 1)
