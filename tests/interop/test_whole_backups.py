"""The nats command and nats-server take a backup that goes beyond its announced end."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from pubsub.jetstream.backups import scan
from pubsub.jetstream.backups.packing import FILES, MESSAGES
from pubsub.testing.child import ChildServer
from tests.interop.nats_cli import Commands
from tests.jetstream.backups.busy_bucket import archived, bucket, rewrite, small_parts, transfer  # noqa: F401
from tests.jetstream.processes.clients import Client
from tests.jetstream.world import World

pytestmark = pytest.mark.interop


@pytest.mark.parametrize(
    ("backup_format", "kind"),
    [(MESSAGES, "followed_server"), (FILES, "followed_server"), (FILES, "older_server")],
)
def test_nats_server_restores_every_key_once(
    backup_format: str,
    kind: str,
    request: pytest.FixtureRequest,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(scan, "_ROOM", 3000)
    world = bucket(World())
    info = world.request("STREAM.INFO.S")
    archive, _ = transfer(world, rewrite(world), backup_format)
    count, found = info["state"]["messages"], archived(archive)
    assert len(found) > count
    (backup := tmp_path / "backup").mkdir()
    (backup / "backup.json").write_text(json.dumps({key: info[key] for key in ("config", "state")}))
    (backup / "stream.arc.s2").write_bytes(archive)
    command = [request.getfixturevalue(kind)]
    with ChildServer(tmp_path, args=["-js", "-sd", str(tmp_path)], command=command) as server:
        commands = Commands(server, tmp_path)
        if backup_format == MESSAGES:
            commands.run("backup", "validate", str(backup))
        commands.run("backup", "restore", "stream", str(backup))
        client = Client(server.port)
        state = client.api("STREAM.INFO.S")["state"]
        assert (state["num_subjects"], state["messages"]) == (count, count)
        assert client.request("S.0", "next")["seq"] == found[-1].seq + 1
        client.close()
