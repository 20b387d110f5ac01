"""The store's own files do not fill a tight disk, and a lack of space is reported as that."""

import errno

import pytest

from pubsub.health.conditions import DISK_FULL, STORE_FAULT, classified
from pubsub.jetstream.store.files import commit as group_commit
from tests.jetstream.store.files.small_disk import MEGABYTE, commit, rest, small
from tests.jetstream.store.stores import EncryptedFiles, Files


def overwrite(make, capacity, megabytes):
    """Let four streams replace their only message; return the least free space."""
    files = small(make, capacity)
    streams, least = [files.create(name) for name in "ABCD"], capacity
    for _ in range(megabytes * MEGABYTE // 32_000):
        for stream in streams:
            stream.remove_before(stream.append(1, b"a", b"", bytes(8000)))
            stream.commit().addErrback(lambda _: None)
        for _ in range(8):
            files.clock.advance(0.001)
        least = min(least, files.disk.free_bytes("/store"))
    return least


@pytest.mark.parametrize("make", [Files, EncryptedFiles])
def test_the_journal_leaves_room_for_the_streams(make):
    assert overwrite(make, 8 * MEGABYTE, 12) > 2 * MEGABYTE


def test_a_journal_of_the_usual_size_would_fill_that_disk(monkeypatch):
    monkeypatch.setattr(group_commit, "_FREE", 0)
    assert overwrite(Files, 8 * MEGABYTE, 12) < MEGABYTE


@pytest.mark.parametrize(
    ("code", "condition"), [(errno.ENOSPC, DISK_FULL), (errno.EIO, STORE_FAULT)]
)
def test_a_compression_without_space_is_no_fault_of_the_store(code, condition):
    def fail(name, path):
        if name == "write" and not path.endswith((".log", ".journal")):
            raise OSError(code, "It has failed")

    files = small(Files, 100 * MEGABYTE)
    stream = files.create("S")
    for _ in range(8):
        stream.append(1, b"a", b"", bytes(100_000))
        commit(files, stream)
    rest(files)
    files.disk.on_call = fail
    stream.compress(True)
    rest(files)
    (problem,) = [e for e in files.store.problems() if "cannot encrypt or compress" in e.text]
    assert classified(problem).condition is condition
