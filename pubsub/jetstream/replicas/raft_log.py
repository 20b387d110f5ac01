"""Opens the Raft log beside the streams in files, with their disk and their key."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import lru_cache
from random import Random, SystemRandom
from typing import TYPE_CHECKING, Any

from pubsub.consensus.interfaces import LogFailed
from pubsub.consensus.log import LogSizes, RaftLog
from pubsub.jetstream.store.files.disk import Disk
from pubsub.jetstream.store.files.io import DiskThreads
from pubsub.jetstream.store.files.keys import encrypted_framing, load_secret
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred
    from twisted.internet.interfaces import IReactorTime

    from pubsub.store_interfaces import EncryptionKeys

__all__ = ["log_sizes", "open_raft_log", "open_raft_log_in_thread"]

#: So many writes share a key: its random nonces must stay far fewer than 2**32.
_WRITES_PER_KEY = 4096


class _FrameCipher:
    """Makes each body one frame. The store's secret outlasts a change of ``encryption_key``."""

    def __init__(self, secret: bytes, cipher: str) -> None:
        framing = encrypted_framing(secret, cipher)
        self._framing = lru_cache(64)(lambda number: framing(f"raft/{number}"))
        self.overhead = len(self.seal(0, b""))

    def seal(self, write: int, body: bytes | memoryview) -> bytes:
        number, offset = divmod(write, _WRITES_PER_KEY)
        return self._framing(number).encode(body, offset)

    def unseal(self, write: int, data: bytes) -> bytes | None:
        number, offset = divmod(write, _WRITES_PER_KEY)
        return self._framing(number).decode(data, offset)


def log_sizes(disk_space: int) -> LogSizes:
    """Sizes with which the log fits beside the default limit for streams: it takes at most half of
    the quarter that this leaves. It always has a few files.

    :param disk_space: see :func:`pubsub.jetstream.usage.disk_space`; 0 if the limit is configured.
    """
    usual = LogSizes()
    total = min(max(disk_space // 8, 4 * usual.file), usual.total)
    return usual._replace(total=total) if disk_space else usual


def open_raft_log(
    directory: str,
    clock: IReactorTime,
    in_thread: Callable[..., Deferred[Any]],
    *,
    disk: Disk | None = None,
    keys: EncryptionKeys | None = None,
    random: Random | None = None,
    sizes: LogSizes | None = None,
) -> RaftLog:
    """Open or create the log in the directory of an open file store, whose lock covers it.

    :raises LogFailed: the log has a newer format, needs a key, or the disk fails.
    """
    disk = disk or Disk()
    with _threads(disk, clock, in_thread) as threads:
        cipher = _cipher(disk, directory, keys)
        random, sizes = random or SystemRandom(), sizes or LogSizes()
        log = RaftLog(disk, directory, clock, in_thread, threads, random, sizes, cipher)
    log.start()
    return log


async def open_raft_log_in_thread(
    directory: str,
    clock: IReactorTime,
    in_thread: Callable[..., Deferred[Any]],
    keys: EncryptionKeys | None,
    sizes: LogSizes,
) -> RaftLog:
    """Like :func:`open_raft_log`, for a server that has clients."""
    disk = Disk()
    with _threads(disk, clock, in_thread) as threads:
        cipher = keys and await in_thread(_cipher, disk, directory, keys)
        log: RaftLog = await in_thread(
            RaftLog, disk, directory, clock, in_thread, threads, SystemRandom(), sizes, cipher
        )
    log.start()
    return log


@contextmanager
def _threads(
    disk: Disk, clock: IReactorTime, in_thread: Callable[..., Deferred[Any]]
) -> Iterator[DiskThreads]:
    threads = DiskThreads(disk, clock, in_thread)
    try:
        yield threads
    except LogFailed:
        threads.stop()
        raise


def _cipher(disk: Disk, directory: str, keys: EncryptionKeys | None) -> _FrameCipher | None:
    if keys is None:
        return None
    try:
        return _FrameCipher(load_secret(disk, directory, keys, create=False), keys.cipher)
    except (OSError, StoreFailed) as error:
        raise LogFailed(f"cannot open the Raft log in {directory}: {error}") from error
