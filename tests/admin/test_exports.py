"""Exporting streams to files of nats-server."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from pubsub.admin.exports import export_streams
from pubsub.admin.places import find_place
from pubsub.admin.transferred import Transferred
from pubsub.errors import ConfigError
from pubsub.jetstream.natsfiles.directory import find_streams
from tests.admin.stores import damage, fill


def _export(directory: Path) -> list[Transferred]:
    place = find_place("", str(directory))
    return list(export_streams(place, directory, lambda name, size: None))


def test_streams_are_exported_once(tmp_path: Path) -> None:
    fill(tmp_path)
    assert _export(tmp_path) == [Transferred("A", "S", 10, 1)]
    (found,) = find_streams(tmp_path / "jetstream")
    assert (found.account, found.name) == ("A", "S")
    (again,) = _export(tmp_path)
    assert again.error == f"{tmp_path}/jetstream/A/streams/S exists already"


def test_damaged_messages_are_left_out(tmp_path: Path) -> None:
    damage(fill(tmp_path), b"payload 4")
    (exported,) = _export(tmp_path)
    assert (exported.messages, exported.faults) == (9, ("damaged messages left out: 1",))


def test_an_unfinished_export_is_replaced(tmp_path: Path) -> None:
    fill(tmp_path)
    # nats-server ignores names that begin with a dot
    unfinished = tmp_path / "jetstream/A/streams/.S"
    unfinished.mkdir(parents=True)
    assert _export(tmp_path)[0].messages == 10
    assert not unfinished.exists()


@pytest.mark.skipif(not Path("/proc/self/fd").exists(), reason="only Linux has this information")
def test_a_running_server_is_noticed(tmp_path: Path) -> None:
    fill(tmp_path)
    _export(tmp_path)
    path = tmp_path / "jetstream/A/streams/S/msgs/1.blk"
    with path.open("rb"), pytest.raises(ConfigError, match="is in use by process"):
        _export(tmp_path)


@pytest.mark.skipif(sys.platform == "win32", reason="Windows has no modes")
@pytest.mark.parametrize("is_shared", [False, True])
def test_only_the_owner_can_read_an_export(tmp_path: Path, is_shared: bool) -> None:
    fill(tmp_path)
    directory = tmp_path / "jetstream/A/streams/S"
    if is_shared:
        directory.parent.mkdir(parents=True)
    _export(tmp_path)
    for path in (directory,) if is_shared else (directory, *directory.parents[:3]):
        assert path.stat().st_mode & 0o777 == 0o700
