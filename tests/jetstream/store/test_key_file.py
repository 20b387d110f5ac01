"""Encryption keys in files."""

from __future__ import annotations

from pathlib import Path

import pytest
from zope.interface.verify import verifyObject

from pubsub.errors import ConfigError
from pubsub.jetstream.store.files.keys import load_secret
from pubsub.jetstream.store.key_file import KeyFilePlugin
from pubsub.store_interfaces import EncryptionKeys, IEncryptionKeyPlugin, StoreFailed
from tests.support.disk import TestDisk


def test_keys_are_read_without_the_end_of_the_line(tmp_path: Path) -> None:
    (tmp_path / "new").write_text("the new key\n")
    (tmp_path / "old").write_text("the old key")
    plugin = KeyFilePlugin()
    verifyObject(IEncryptionKeyPlugin, plugin)
    options = {"path": str(tmp_path / "new")}
    assert plugin.keys(options) == ("the new key", "")
    options["previous_path"] = str(tmp_path / "old")
    assert plugin.keys(options) == ("the new key", "the old key")


def test_missing_and_empty_files_are_refused(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="cannot read the encryption key"):
        KeyFilePlugin().keys({"path": str(tmp_path / "none")})
    (tmp_path / "empty").write_text("\n")
    with pytest.raises(ConfigError, match="there is no encryption key"):
        KeyFilePlugin().keys({"path": str(tmp_path / "empty")})


@pytest.mark.parametrize("options", [{}, {"path": "x", "key": "y"}])
def test_wrong_options_are_refused(options: dict[str, object]) -> None:
    with pytest.raises(ConfigError, match="needs path and also accepts"):
        KeyFilePlugin().keys(options)


@pytest.mark.parametrize("first", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("later", ["utf-8", "utf-8-sig", "utf-16"])
def test_store_opens_after_its_key_was_saved_in_another_encoding(tmp_path, first, later) -> None:
    def keys(encoding, text="the key"):
        (tmp_path / "key").write_text(f"{text}\n", encoding=encoding, newline="\r\n")
        return EncryptionKeys(*KeyFilePlugin().keys({"path": str(tmp_path / "key")}))

    disk = TestDisk()
    secret = load_secret(disk, "/store", keys(first), create=True)
    assert load_secret(disk, "/store", keys(later), create=False) == secret
    with pytest.raises(StoreFailed, match="is not the key"):
        load_secret(disk, "/store", keys(later, "another key"), create=False)
