"""The archive in a directory."""

from __future__ import annotations

from pathlib import Path

import pytest
from zope.interface.verify import verifyObject

from pubsub.errors import ConfigError
from pubsub.jetstream.store.archive_interfaces import IListedArchive
from pubsub.jetstream.store.directory_archive import DirectoryArchive, DirectoryArchivePlugin
from pubsub.store_interfaces import ISegmentArchivePlugin
from tests.jetstream.store.archives import check_archive


def test_copies_are_read_and_removed(tmp_path: Path) -> None:
    (tmp_path / "archive").mkdir()
    archive = DirectoryArchivePlugin().open({"path": str(tmp_path / "archive")})
    verifyObject(IListedArchive, archive)
    check_archive(archive, tmp_path)
    assert [*(tmp_path / "archive").iterdir()] == []


def test_incomplete_copy_of_a_crash_is_replaced(tmp_path: Path) -> None:
    (tmp_path / "segment").write_bytes(b"0123456789")
    (tmp_path / "archive").mkdir()
    (tmp_path / "archive/name.new").touch(0o600)
    (tmp_path / "archive/name.new").write_bytes(b"x" * 20)
    archive = DirectoryArchive(str(tmp_path / "archive"))
    archive.add("name", str(tmp_path / "segment"))
    assert archive.read("name", 30, 0) == b"0123456789"
    assert [path.name for path in (tmp_path / "archive").iterdir()] == ["name"]
    assert (tmp_path / "archive/name").stat().st_mode & 0o077 == 0


@pytest.mark.parametrize("options", [{}, {"path": 5}, {"path": "/", "size": 1}])
def test_wrong_options_are_refused(options: dict[str, object]) -> None:
    verifyObject(ISegmentArchivePlugin, DirectoryArchivePlugin())
    with pytest.raises(ConfigError, match="needs the option path"):
        DirectoryArchivePlugin().open(options)


def test_missing_directory_is_not_created(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="not a writable directory"):
        DirectoryArchivePlugin().open({"path": str(tmp_path / "not-mounted")})
    assert isinstance(DirectoryArchivePlugin().open({"path": str(tmp_path)}), DirectoryArchive)


def test_unfinished_copy_is_listed_and_removed_by_its_name(tmp_path: Path) -> None:
    (tmp_path / "name.new").write_bytes(b"part")
    archive = DirectoryArchive(str(tmp_path))
    assert archive.sizes() == {"name": 4}
    archive.remove("name")
    assert archive.sizes() == {}
