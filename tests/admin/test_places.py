"""Which directory and key a command uses."""

from __future__ import annotations

import os
from pathlib import Path
from unittest import mock

import pytest

from pubsub.admin.places import check_owner, find_place
from pubsub.errors import ConfigError, UsageError
from tests.admin.stores import fill


def test_both_the_store_and_its_parent_can_be_given(tmp_path: Path) -> None:
    fill(tmp_path)
    for directory in (tmp_path, tmp_path / "pubsub"):
        place = find_place("", str(directory))
        assert place.directory == tmp_path / "pubsub"
        place.check_existing()


def test_the_configuration_file_has_the_directory_and_the_key(tmp_path: Path) -> None:
    config = tmp_path / "server.conf"
    config.write_text(f'jetstream {{ store_dir: "{tmp_path}/one", key: sesame }}')
    place = find_place(str(config), "")
    assert place.directory == tmp_path / "one/pubsub"
    assert place.options.encryption_key == "sesame"
    other = find_place(str(config), str(tmp_path / "two"))
    assert other.directory == tmp_path / "two/pubsub"
    assert other.options.encryption_key == "sesame"


def test_root_does_not_write_for_another_user(tmp_path: Path) -> None:
    """The server could not change such files."""
    new = tmp_path / "new/pubsub"
    check_owner(new)
    owner = mock.Mock(st_uid=1000)
    with (
        mock.patch.object(os, "geteuid", return_value=0),
        mock.patch.object(Path, "exists", lambda path: path == tmp_path),
        mock.patch.object(Path, "stat", return_value=owner),
        pytest.raises(UsageError, match="does not belong to root: run this with sudo -u '#1000'"),
    ):
        check_owner(new)


def test_other_places_are_refused(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="there are no streams of pubsub in"):
        find_place("", str(tmp_path)).check_existing()
    config = tmp_path / "server.conf"
    config.write_text(f'jetstream {{ store_dir: "{tmp_path}", backend: sqlite }}')
    with pytest.raises(ConfigError, match="only the store 'file' is supported, not 'sqlite'"):
        find_place(str(config), "").check_existing()
