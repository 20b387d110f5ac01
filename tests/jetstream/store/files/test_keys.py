"""The secret of an encrypted store."""

from __future__ import annotations

import sys
from functools import partial

import pytest

from pubsub.jetstream.store.files.keys import encrypted_framing, load_secret, plain_framing
from pubsub.store_interfaces import EncryptionKeys, StoreFailed
from tests.support.disk import TestDisk

ONE, TWO = EncryptionKeys("one"), EncryptionKeys("two")


@pytest.fixture
def disk() -> TestDisk:
    return TestDisk()


def test_each_store_has_a_secret_of_its_own(disk: TestDisk) -> None:
    secret = load_secret(disk, "/store", ONE, create=True)
    assert load_secret(disk, "/store", ONE, create=False) == secret
    assert load_secret(TestDisk(), "/store", ONE, create=True) != secret
    assert disk.open_files == 0


def test_wrong_key_is_refused_and_changes_nothing(disk: TestDisk) -> None:
    load_secret(disk, "/store", ONE, create=True)
    before = disk.copy_of("/store/keys")
    with pytest.raises(StoreFailed, match=r"^encryption_key is not the key"):
        load_secret(disk, "/store", TWO, create=False)
    with pytest.raises(StoreFailed, match=r"^neither encryption_key nor prev_encryption_key"):
        load_secret(disk, "/store", EncryptionKeys("two", "three"), create=False)
    assert disk.copy_of("/store/keys") == before


def test_previous_key_is_needed_once(disk: TestDisk) -> None:
    secret = load_secret(disk, "/store", ONE, create=True)
    assert load_secret(disk, "/store", EncryptionKeys("two", "one", "aes"), create=False) == secret
    assert load_secret(disk, "/store", TWO, create=False) == secret
    with pytest.raises(StoreFailed):
        load_secret(disk, "/store", ONE, create=False)


def test_crash_during_a_change_of_keys_leaves_one_of_them() -> None:
    for call in range(1, 9):
        disk = TestDisk()
        secret = load_secret(disk, "/store", ONE, create=True)
        change = partial(load_secret, disk, "/store", EncryptionKeys("two", "one"), create=False)
        disk.crash_at(call, change)
        found = load_secret(disk, "/store", EncryptionKeys("two", "one"), create=False)
        assert found == secret


def test_missing_file_is_never_replaced(disk: TestDisk) -> None:
    with pytest.raises(StoreFailed, match="keys is missing"):
        load_secret(disk, "/store", ONE, create=False)
    assert disk.list("/store") == []


@pytest.mark.parametrize("at", [0, 20, 4100])
def test_damaged_copy_is_replaced(disk: TestDisk, at: int) -> None:
    secret = load_secret(disk, "/store", ONE, create=True)
    whole = disk.copy_of("/store/keys")
    disk.file("/store/keys").data[at] ^= 1
    assert load_secret(disk, "/store", ONE, create=False) == secret
    assert len(disk.copy_of("/store/keys")) == len(whole)
    assert disk.copy_of("/store/keys")[:91] == disk.copy_of("/store/keys")[4096:]


def test_unknown_file_is_no_wrong_key(disk: TestDisk) -> None:
    disk.replace("/store/keys", b"pubsub keys 3\n")
    with pytest.raises(StoreFailed, match="written by a newer version"):
        load_secret(disk, "/store", ONE, create=False)


def test_missing_library_is_named(disk: TestDisk, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "cryptography", None)
    with pytest.raises(StoreFailed, match="needs the package cryptography"):
        load_secret(disk, "/store", ONE, create=True)


def test_files_have_different_keys() -> None:
    make = encrypted_framing(bytes(32), "aes")
    frame = make("a/1").encode(b"data", 0)
    assert make("a/1").decode(frame, 0) == b"data"
    assert make("a/2").decode(frame, 0) is None
    assert plain_framing("a").decode(plain_framing("a").encode(b"data", 0), 0) == b"data"
