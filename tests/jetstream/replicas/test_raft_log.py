"""The Raft log in the directory of a file store."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
import pytest_twisted
from twisted.internet import reactor
from twisted.internet.threads import deferToThread

from pubsub.admin.main import main
from pubsub.admin.offline import OfflineClock
from pubsub.consensus.interfaces import LogFailed, LoggedEntry
from pubsub.consensus.log import LogSizes, RaftLog
from pubsub.jetstream.replicas.raft_log import open_raft_log
from pubsub.jetstream.store.files.store import FileStore
from pubsub.store_interfaces import EncryptionKeys, StoreExtras

SIZES = LogSizes(4096, 32768)


@contextmanager
def opened(directory: Path, keys: EncryptionKeys | None = None) -> Iterator[RaftLog]:
    clock = OfflineClock()
    store = FileStore(str(directory), clock, clock.in_thread, extras=StoreExtras(keys=keys))
    assert store.recover() == []
    assert store.faults == []
    log = open_raft_log(str(directory), clock, clock.in_thread, keys=keys, sizes=SIZES)
    yield log
    clock.finish(log.close())
    clock.finish(store.close())


def write(log: RaftLog) -> None:
    log.add(1, 7, 0, 0)
    for index in range(1, 21):
        log.append(1, LoggedEntry(index, 1, 0, b""), b"secret" * 100)
    log.release(1, 18, 1)


def is_readable(directory: Path) -> bool:
    return any(b"secret" in path.read_bytes() for path in directory.rglob("*") if path.is_file())


def test_bodies_are_encrypted_and_survive_a_new_key_and_cipher(tmp_path: Path) -> None:
    with opened(tmp_path, EncryptionKeys("first")) as log:
        write(log)
    assert not is_readable(tmp_path)
    for keys in (EncryptionKeys("second", "first", "aes"), EncryptionKeys("second")):
        with opened(tmp_path, keys) as again:
            assert (again.identity, again.body(1, 20, 1)) == (log.identity, b"secret" * 100)
    clock = OfflineClock()
    for wrong, text in ((None, "set encryption_key"), (EncryptionKeys("first"), "is not the key")):
        with pytest.raises(LogFailed, match=text):
            open_raft_log(str(tmp_path), clock, clock.in_thread, keys=wrong, sizes=SIZES)


def test_first_key_encrypts_the_bodies_that_the_log_has(tmp_path: Path) -> None:
    with opened(tmp_path) as log:
        write(log)
    assert is_readable(tmp_path)
    for _ in range(2):
        with opened(tmp_path, EncryptionKeys("first")) as again:
            assert (again.identity, again.body(1, 20, 1)) == (log.identity, b"secret" * 100)
        assert not is_readable(tmp_path)


def test_verify_accepts_the_log_and_leaves_it_alone(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    directory = tmp_path / "pubsub"
    directory.mkdir()
    with opened(directory) as log:
        write(log)
    before = {path: path.read_bytes() for path in directory.rglob("*") if path.is_file()}
    assert main(["verify", str(tmp_path)]) == 0
    assert "raft" not in "".join(capsys.readouterr()).replace(str(tmp_path), "")
    assert before == {path: path.read_bytes() for path in before}


@pytest_twisted.ensureDeferred
async def test_log_works_with_real_threads(tmp_path: Path) -> None:
    log = open_raft_log(str(tmp_path), reactor, deferToThread, sizes=SIZES)
    write(log)
    await log.sync()
    await log.erase(1)
    await log.close()
    log = open_raft_log(str(tmp_path), reactor, deferToThread, sizes=SIZES)
    assert [entry.index for entry in log.recovered[1].entries] == [19, 20]
    await log.close()
