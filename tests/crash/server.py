"""A server for crash tests.

``python -m tests.crash.server FAULT FLAGS...`` starts it. A fault intentionally breaks one promise,
to show that its test detects this: see ``FAULTS``. ``-`` means no fault.

With the environment variable ``PUBSUB_DISK``, the disk loses unsynced data at ``kill -9``, as in a
power failure. The variable names a directory with files that control the disk: while a file named
``full`` exists, all writes fail, and with ``broken`` all syncs and uncached reads. Without the
variable, :mod:`tests.crash.recording` simulates the disk, and the files are small, so that the
server often replaces them.
"""

from __future__ import annotations

import ctypes
import errno
import json
import os
import sys
import threading
import time
from collections.abc import Callable
from importlib import import_module
from pathlib import Path
from typing import Any
from zlib import crc32

from pubsub.jetstream.consumers import key_progress, progress
from pubsub.jetstream.origins import liveness, positions, retries
from pubsub.jetstream.origins import stream as origins
from pubsub.jetstream.store.files import (
    checkpoint,
    commit,
    directories,
    erase,
    hints,
    journal,
    log,
    reclaim,
    records,
    recovery,
    rollover,
    startup,
    store,
    stream,
)
from pubsub.jetstream.store.files.disk import Disk
from pubsub.testing import forkserver
from tests.support import blocking


class _Unsynced:
    """The data that was written to a file since its last sync."""

    def __init__(self, size: int) -> None:
        self.size = size
        self.writes: list[tuple[int, bytes]] = []


class ForgetfulDisk(Disk):
    """Keeps unsynced data in memory.

    :cvar delay: seconds that a sync takes.
    """

    delay = 0.002

    def __init__(self) -> None:
        self._files: dict[int, _Unsynced] = {}
        self._lock = threading.Lock()
        self._full = Path(os.environ["PUBSUB_DISK"], "full")

    def _check(self) -> None:
        if self._full.with_name("broken").exists():
            raise OSError(errno.EIO, "Input/output error")

    def write(self, descriptor: int, data: bytes | bytearray, offset: int) -> None:
        full = self._full.exists()
        with self._lock:
            number = os.fstat(descriptor).st_ino
            file = self._files.get(number)
            if file is None:
                file = self._files[number] = _Unsynced(os.fstat(descriptor).st_size)
            written = bytes(data[: len(data) // 2]) if full else bytes(data)
            file.writes.append((offset, written))
            file.size = max(file.size, offset + len(written))
        if full:
            raise OSError(errno.ENOSPC, "No space left on device")

    def read_cached(self, descriptor: int, size: int, offset: int) -> bytes:
        return self._read(descriptor, size, offset)

    def read(self, descriptor: int, size: int, offset: int) -> bytes:
        self._check()
        return self._read(descriptor, size, offset)

    def _read(self, descriptor: int, size: int, offset: int) -> bytes:
        with self._lock:
            data = super().read(descriptor, size, offset)
            file = self._files.get(os.fstat(descriptor).st_ino)
            if file is None:
                return data
            whole = bytearray(data.ljust(max(0, min(size, file.size - offset)), b"\0"))
            for start, written in file.writes:
                first, last = max(start, offset), min(start + len(written), offset + len(whole))
                if first < last:
                    whole[first - offset : last - offset] = written[first - start : last - start]
            return bytes(whole)

    def map(self, path: str) -> memoryview:
        descriptor = self.open(path)
        try:
            return memoryview(self.read(descriptor, self.size(descriptor), 0))
        finally:
            self.close(descriptor)

    def size(self, descriptor: int) -> int:
        file = self._files.get(os.fstat(descriptor).st_ino)
        return super().size(descriptor) if file is None else file.size

    def truncate(self, descriptor: int, size: int) -> None:
        self.sync(descriptor)
        super().truncate(descriptor, size)

    def sync(self, descriptor: int) -> None:
        self._check()
        time.sleep(self.delay)
        with self._lock:
            file = self._files.pop(os.fstat(descriptor).st_ino, None)
            for offset, data in file.writes if file is not None else ():
                super().write(descriptor, data, offset)


def _acknowledge_early() -> None:
    """Let commits succeed before the slow sync of the disk."""
    ForgetfulDisk.delay = 1.0

    def early(self: commit.GroupCommit, stream: commit.Committed, number: int) -> None:
        self.sync(stream)
        stream.commit_queue.durable(number)

    commit.GroupCommit.commit = early  # type: ignore[method-assign]


def _acknowledge_unwritten() -> None:
    """Let the commits of async streams succeed while they are only in the process."""
    usual = commit.GroupCommit.commit

    def early(self: commit.GroupCommit, stream: commit.Committed, number: int) -> None:
        if stream.log.held.is_deferring:
            stream.commit_queue.durable(number)
        else:
            usual(self, stream, number)

    commit.GroupCommit.commit = early  # type: ignore[method-assign]


def _defer_all_syncs() -> None:
    """Treat every stream as an async one."""
    store.FileStore.compress = (  # type: ignore[method-assign]
        lambda self, stream, enabled: self.defer_syncs(stream)
    )


def _skip_journal_syncs() -> None:
    """Leave out the syncs of a journal that exists."""
    begin = journal.Journal.begin_write

    def only_write(self: journal.Journal, *arguments: Any) -> list[Any]:
        steps = begin(self, *arguments)
        return steps[:1] if len(steps) == 2 else steps

    journal.Journal.begin_write = only_write  # type: ignore[method-assign, assignment]


class _Any(int):
    """A checksum that equals all others."""

    def __eq__(self, other: object) -> bool:
        return True

    def __ne__(self, other: object) -> bool:
        return False

    __hash__ = int.__hash__


def _trust_all_bytes() -> None:
    """Disable the comparison of checksums."""
    for module in (records, recovery):
        module.crc32 = lambda data, start=0: _Any(crc32(data, start))  # type: ignore[attr-defined]


def _trust_indexes() -> None:
    """Use the indexes of segments without a comparison with the segments."""
    hints.crc32 = lambda data, start=0: 0  # type: ignore[assignment]
    hints._fingerprint = lambda disk, descriptor, size: b""


def _delete_by_name() -> None:
    """Delete all streams with the name of a deleted one, even newer ones."""

    def remove(self: Any, directory: str) -> None:
        time.sleep(0.2)
        disk = self._framed
        parent, _, old = directory.rpartition("/")
        for name in disk.list(parent):
            if name.rpartition(".")[0] == old.rpartition(".")[0]:
                directories._remove_directory(disk, f"{parent}/{name}")

    directories.StreamDirectories.remove = remove


def _remove_what_is_unknown() -> None:
    """Remove segments that have no header."""
    read = startup.Startup._read

    def remove(self: Any, directory: str, *arguments: Any, **options: Any) -> Any:
        for path in Path(directory).glob("*.log"):
            if not path.read_bytes().startswith(records.MAGIC):
                path.unlink()
        return read(self, directory, *arguments, **options)

    startup.Startup._read = remove  # type: ignore[method-assign]


def _ignore_full_disks() -> None:
    """Ignore errors of writes."""
    write = ForgetfulDisk.write

    def write_some(self: Any, descriptor: int, data: bytes | bytearray, offset: int) -> None:
        try:
            write(self, descriptor, data, offset)
        except OSError:
            return

    ForgetfulDisk.write = write_some  # type: ignore[method-assign]


def _lose_one_at_each_start() -> None:
    """Let the recovery remove a valid message."""
    open_stream = store.FileStore._open_stream

    def cut(self: Any, directory: str, contents: Any) -> Any:
        found = open_stream(self, directory, contents)
        found.remove(found.last_message(None).seq)
        found.commit()
        return found

    store.FileStore._open_stream = cut  # type: ignore[method-assign]


def _remember_everything() -> None:
    """Use more memory for each new consumer, and never free it."""
    kept: list[bytes] = []
    add_consumer = stream.FileStream.add_consumer

    def remember(self: Any, *arguments: Any) -> Any:
        kept.append(os.urandom(500_000))
        return add_consumer(self, *arguments)

    stream.FileStream.add_consumer = remember  # type: ignore[method-assign]


def _confirm_copies_early() -> None:
    """Let an origin remove its messages although their copies are not on disk."""

    def store(self: positions.StoredPosition, last: int) -> bool:
        if self.seq:
            ForgetfulDisk.sync = lambda disk, descriptor: None  # type: ignore[method-assign]
        return later(self, last)

    later = positions.StoredPosition.store
    positions.StoredPosition.store = store  # type: ignore[method-assign]


def _forget_positions() -> None:
    """Keep the positions in sources in memory only."""
    positions.StoredPosition.store = (  # type: ignore[method-assign]
        lambda self, last: False
    )
    origins.recall_positions = lambda store, found: iter(())  # type: ignore[assignment, misc]


def _forget_marks() -> None:
    """Keep in memory only which messages wait for their keys."""
    progress.Progress.store_mark = lambda self, seq: None  # type: ignore[method-assign]


def _release_keys_early() -> None:
    """Deliver the next message of a key before the last acknowledgement is on disk."""

    def release(self: Any, keys: list[bytes]) -> None:
        key_progress.release(self.held, keys)
        self._stream.clock.callLater(0, self.released, keys)

    key_progress.KeyProgress._release_later = release  # type: ignore[method-assign]


def _separate_batches() -> None:
    """Do not record which messages belong together."""
    log.StreamLog.end_group = lambda self, place: None  # type: ignore[method-assign]


def erase_unowned(replace: Callable[[Any, str, Any], None] = setattr) -> None:
    """Erase at the offset that a message had in a file, even if that was replaced by a joined one.

    :param replace: sets an attribute.
    """
    drop, choose = log.StreamLog.drop, erase.Eraser.choose

    def remember(self: Any, segment: log.Segment) -> None:
        vars(self).setdefault("dropped", {})[segment.key] = segment.path
        drop(self, segment)

    def choose_by_path(self: Any) -> Any:
        keys = {each.path: each.key for each in self._log.segments.values()}
        for seq, place in self._places.items():
            if key := keys.get(vars(self._log).get("dropped", {}).get(place >> 32)):
                self._places[seq] = key << 32 | place & 0xFFFFFFFF
        return choose(self)

    def trust(disk: Disk, descriptor: int, message: erase.Erased, salt: int) -> bytes:
        offset = message.place & 0xFFFFFFFF
        start = disk.read(descriptor, records.FIXED, offset)
        if len(start) < records.FIXED:
            return b""
        # any bytes are taken for a length, but the test must not fill the disk
        length = min(records.record_size(start, 0), disk.size(descriptor) - offset)
        return max(length, records.FIXED).to_bytes(4, "little") + start[4:]

    forget_copies(replace)
    replace(log.StreamLog, "drop", remember)
    replace(erase.Eraser, "choose", choose_by_path)
    replace(erase, "_read_start", trust)


def forget_copies(replace: Callable[[Any, str, Any], None] = setattr) -> None:
    """Do not erase a message that was copied to a joined segment meanwhile."""
    replace(erase.Eraser, "copied", lambda self, messages: None)


#: Deliberate faults that break the guarantees of a store, by name.
FAULTS: dict[str, Callable[[], None]] = {
    "-": lambda: None,
    "acknowledges early": _acknowledge_early,
    "acknowledges before writing": _acknowledge_unwritten,
    "defers all syncs": _defer_all_syncs,
    "skips syncs of the journal": _skip_journal_syncs,
    "trusts all bytes": _trust_all_bytes,
    "trusts indexes": _trust_indexes,
    "deletes by name": _delete_by_name,
    # the disk does this
    "ignores syncs": lambda: None,
    "removes what is unknown": _remove_what_is_unknown,
    "ignores full disks": _ignore_full_disks,
    "loses one at each start": _lose_one_at_each_start,
    "remembers everything": _remember_everything,
    "separates batches": _separate_batches,
    "confirms copies early": _confirm_copies_early,
    "forgets positions": _forget_positions,
    "forgets marks": _forget_marks,
    "releases keys early": _release_keys_early,
    "erases in replaced files": erase_unowned,
}


def main() -> int:
    from pubsub.__main__ import main as serve

    if sys.argv[1] == "-":
        blocking.guard_process()
    FAULTS[sys.argv.pop(1)]()
    # mirrors and sources continue soon after a crash
    liveness._SILENCE, retries._PAUSE, retries._ANSWER, retries._MORE = 2.0, 0.2, 5.0, 1.0
    if "PUBSUB_DISK" in os.environ:
        store.Disk = ForgetfulDisk  # type: ignore[misc]
    else:
        rollover.SMALLEST_SEGMENT = 16 * 1024
        rollover._QUEUE, rollover._YOUNG_SEGMENT = 1, 32 * 1024
        stream.RECLAIM_AFTER, reclaim._COOLING = 8 * 1024, 0.001
        if "PUBSUB_CROWDED" in os.environ:
            # joining, packing and archiving never rest
            rollover.SMALLEST_SEGMENT, rollover.LARGEST_SEGMENT = 8 * 1024, 32 * 1024
            stream.RECLAIM_AFTER, reclaim._LITTLE, reclaim._SLICE = 1024, 512, 50
        # the checkpoint of two consumers takes several steps
        checkpoint.STEP = 3 * checkpoint._ENTRY
        commit.FULL = 64 * 1024
    return serve()


def serve_forks() -> None:
    """Start servers for :mod:`tests.crash.child`, whose first argument has their variables."""

    def forked() -> int:
        variables = json.loads(sys.argv.pop(1))
        os.environ.update(variables)
        if "LD_PRELOAD" in variables:
            ctypes.CDLL(os.environ.pop("LD_PRELOAD")).start_recorder()
        return main()

    forkserver._load()
    # Each restart would import these again.
    for name in ("mqtt.store.choose", "parts.mqtt", "router.python.backend"):
        import_module(f"pubsub.{name}")
    forkserver._serve(forked)


if __name__ == "__main__":
    sys.exit(main())
