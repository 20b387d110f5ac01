"""The entry that ends a log at a regular stop is not on disk yet when the next start appends."""

from __future__ import annotations

import pytest

from tests.jetstream.store.stores import EncryptedFiles, Files

#: as many streams as make the store use its journal
NAMES = "ABCD"


def store_one(files: Files) -> None:
    for stream in files.streams.values():
        stream.append(1, b"a", b"", b"acknowledged")
    for done in [stream.commit() for stream in files.streams.values()]:
        assert files.settle(done) is None


@pytest.mark.parametrize("make", [Files, EncryptedFiles])
def test_power_failure_after_a_restart_loses_no_message_in_the_journal(make: type[Files]) -> None:
    for seed in range(10):
        files = make()
        for name in NAMES:
            files.create(name)
        store_one(files)
        files.reopen()
        store_one(files)
        files.crash(seed)
        assert [files.streams[name].messages for name in NAMES] == [2] * len(NAMES)
