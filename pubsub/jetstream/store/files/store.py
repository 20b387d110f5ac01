"""The directory of all streams in files::

    pubsub-store                            the format, and a lock against a second server
    keys                                    only if the files are encrypted, see ``keys``
    streams/ACCOUNT/NAME.ID/00000001.log    the log of a stream, see ``log``
    journal/00000001.journal                recent writes of the streams, see ``journal``
    deleted/ID/                             a deleted stream, until its files are removed
    lost+found/                             directories that are not valid streams

Account and stream names are quoted to be valid file names; the log contains the original names. The
ID is random: a stream that is deleted and created again gets another directory.
"""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING, Any, cast
from urllib.parse import unquote

from twisted.internet.interfaces import IReactorFromThreads
from twisted.logger import Logger
from twisted.plugin import IPlugin
from zope.interface import implementer

from pubsub.jetstream.store.fetched_archive import FetchedArchive
from pubsub.jetstream.store.files import records
from pubsub.jetstream.store.files.commit import GroupCommit
from pubsub.jetstream.store.files.disk import Disk, OpenFiles, store_failed, sync_paths
from pubsub.jetstream.store.files.framed import FramedDisk
from pubsub.jetstream.store.files.journal import Journal, replay_journals
from pubsub.jetstream.store.files.keys import encrypted_framing, load_secret, plain_framing
from pubsub.jetstream.store.files.log import StreamLog
from pubsub.jetstream.store.files.marker import Marker
from pubsub.jetstream.store.files.placed import PlacedIndex
from pubsub.jetstream.store.files.recovery import Contents, read_log, unsynced, write_again
from pubsub.jetstream.store.files.stream import FileStream
from pubsub.jetstream.store.threads import PatientThreads
from pubsub.store_interfaces import (
    ICompressingStore,
    IDistantArchive,
    IExtendedStoreBackend,
    IMeasuredStore,
    IReportingStore,
    IStreamStore,
    StoreExtras,
    StoreFailed,
    StoreProblem,
)

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred
    from twisted.internet.interfaces import IReactorTime
    from twisted.python.failure import Failure

    from pubsub.store_interfaces import EncryptionKeys, ISegmentArchive


__all__ = ["FileBackend", "FileStore", "quote"]

#: File names may have 255 bytes, of which the ID needs 17.
_LONGEST_NAME = 200
#: The number of threads that read from a distant archive, and of those that write to it.
_PATIENT = 4
_STREAM_DIRECTORY = re.compile(r".*\.([0-9a-f]{16})")


def quote(name: str) -> str:
    """Encode a name as a file name without dots, slashes or other special characters."""
    quoted = re.sub(r"[^A-Za-z0-9_-]", lambda found: _quote_character(found[0]), name)
    return quoted[:_LONGEST_NAME]


def _quote_character(character: str) -> str:
    return "".join(f"%{byte:02x}" for byte in character.encode())


def _remove_stream(disk: Disk, directory: str, stream_id: bytes, trash: str) -> None:
    """Delete the directory of a stream if it still contains that stream. Runs in a thread."""
    first = next((name for name in disk.list(directory) if name.endswith(".log")), None)
    if first is not None:
        descriptor = disk.open(f"{directory}/{first}")
        try:
            header = records.parse_header(disk.read(descriptor, records.HEADER_SIZE, 0))
        finally:
            disk.close(descriptor)
        if header is not None and header.stream_id != stream_id:
            raise StoreFailed(f"{directory} was not removed: it now holds another stream")
    path = f"{trash}/{stream_id.hex()}"
    disk.rename(directory, path)
    disk.sync_directory(trash)
    disk.sync_directory(os.path.dirname(directory))
    _remove_directory(disk, path)


def _remove_directory(disk: Disk, path: str) -> None:
    for name in disk.list(path):
        each = f"{path}/{name}"
        with contextlib.suppress(FileNotFoundError):
            if name.endswith(".pack"):
                # it may refer to a copy in the archive, like a segment
                disk.rename(each, f"{each}.log")
                each += ".log"
            disk.remove(each)
    disk.remove_directory(path)
    disk.sync_directory(os.path.dirname(path))


@implementer(IMeasuredStore, ICompressingStore, IReportingStore)
class FileStore:
    """The store for all streams in a directory.

    :param sync_interval: seconds between syncs; 0.0 to sync before each acknowledgement.
    :param new_id: generates 8 random bytes.
    :param extras: encryption, and an archive.
    """

    _log = Logger()

    def __init__(
        self,
        directory: str,
        clock: IReactorTime,
        in_thread: Callable[..., Deferred[object]],
        sync_interval: float = 0.0,
        disk: Disk | None = None,
        new_id: Callable[[], bytes] = lambda: os.urandom(8),
        extras: StoreExtras | None = None,
    ) -> None:
        extras = extras or StoreExtras()
        archive = extras.archive
        self._directory = directory
        self._disk = disk = disk or Disk()
        self._in_thread = in_thread
        self._new_id = new_id
        self._kept = extras.kept
        #: the streams that were not opened, by directory
        self._unopened: dict[str, StoreProblem] = {}
        self._journals = f"{directory}/journal"
        journal = Journal(disk, self._journals) if disk.needs_journal else None
        self._group = GroupCommit(disk, clock, in_thread, sync_interval, journal)
        self.syncs = self._group.syncs
        #: groups of threads that wait for a distant archive
        self._patient: list[PatientThreads] = []
        if archive is not None and IDistantArchive.providedBy(archive):
            archive = FetchedArchive(archive, self._patient_threads(clock))
            # uploads must not delay clients that read
            self._group.in_patient_thread = self._patient_threads(clock)
        self._streams = f"{directory}/streams"
        self._trash = f"{directory}/deleted"
        self._lost = f"{directory}/lost+found"
        try:
            self._marker = Marker(disk, directory)
            try:
                self._framed = self._open_files(extras.keys, archive)
            except (OSError, StoreFailed):
                self._marker.release()
                raise
            self._files = OpenFiles(self._framed)
            self._marker.write()
            for path in (self._streams, self._journals, self._trash, self._lost):
                if not disk.is_directory(path):
                    disk.make_directory(path)
            disk.sync_directory(directory)
        except OSError as error:
            raise store_failed(f"open the store in {directory}", error) from error

    def _patient_threads(self, clock: IReactorTime) -> Callable[..., Deferred[Any]]:
        """Return a function that runs others in threads of their own."""
        if not IReactorFromThreads.providedBy(clock):
            return self._in_thread
        threads = PatientThreads(clock, _PATIENT)
        self._patient.append(threads)
        return threads.run

    def _open_files(
        self, keys: EncryptionKeys | None, archive: ISegmentArchive | None
    ) -> FramedDisk:
        """Prepare the access to the files of streams.

        :raises StoreFailed: they are encrypted with another key. Then nothing was changed.
        """
        marker = self._marker
        if keys is None:
            if marker.encrypted:
                raise StoreFailed("its streams are encrypted; set encryption_key")
            files = FramedDisk(
                self._disk, plain_framing, prepare=marker.use_frames, archive=archive
            )
            files.active = marker.framed
            return files
        secret = load_secret(self._disk, self._directory, keys, create=not marker.encrypted)
        if not marker.encrypted:
            marker.encrypted = True
            marker.use_frames()
        framing = encrypted_framing(secret, keys.cipher)
        return FramedDisk(self._disk, framing, encrypted=True, archive=archive)

    def recover(self) -> Iterable[tuple[str, IStreamStore]]:
        """Recover the existing streams."""
        disk = self._disk
        for name in disk.list(self._trash):
            _remove_directory(self._framed, f"{self._trash}/{name}")
        directories = [
            f"{self._streams}/{account}/{name}"
            for account in disk.list(self._streams)
            for name in disk.list(f"{self._streams}/{account}")
        ]
        names = [_STREAM_DIRECTORY.fullmatch(directory) for directory in directories]
        by_id = {bytes.fromhex(name[1]): name[0] for name in names if name}
        try:
            replay_journals(disk, self._journals, by_id)
        except OSError as error:
            raise store_failed(f"replay the journals in {self._journals}", error) from error
        found = {directory: self._read(directory) for directory in directories}
        if self._marker.crashed:
            # after a crash, readable data may be only in the system's cache, not on disk
            disk.sync_all()
            for directory, contents in found.items():
                if contents is not None and not self._sync(directory, contents):
                    found[directory] = None
        newest: dict[tuple[str, str], int] = {}
        for read in filter(None, found.values()):
            place = read.account, read.name
            newest[place] = max(newest.get(place, 0), read.created)
        streams = []
        for directory, contents in found.items():
            if contents is None:
                continue
            if contents.created < newest[contents.account, contents.name]:
                # the crash interrupted the deletion of this stream, which another one has replaced
                self._put_aside(directory)
            else:
                streams.append((contents.account, self._open_stream(directory, contents)))
        return streams

    def _read(self, directory: str) -> Contents | None:
        """Read the log of a stream; ``None`` if that is not possible."""
        name = _STREAM_DIRECTORY.fullmatch(directory)
        try:
            stream_id = bytes.fromhex(name[1]) if name else b""
            if self._framed.active:
                self._framed.redo(directory)
            contents = read_log(self._files, directory, stream_id) if name else None
            if contents is None or not contents.name:
                self._put_aside(directory)
                return None
            if self._marker.crashed:
                write_again(self._files, contents)
        except (OSError, StoreFailed) as error:
            self._keep_closed(directory, error)
            return None
        return contents

    def _sync(self, directory: str, contents: Contents) -> bool:
        """Sync the end of a log that was written again; return whether that succeeded."""
        try:
            sync_paths(self._disk, [segment.path for segment in unsynced(contents)])
        except OSError as error:
            self._keep_closed(directory, error)
            return False
        return True

    def _keep_closed(self, directory: str, error: Exception) -> None:
        self._log.error("cannot recover {path}: {error}", path=directory, error=error)
        account, name = (unquote(each) for each in directory[:-17].split("/")[-2:])
        text = f"cannot recover {directory}: {error}"
        self._unopened[directory] = StoreProblem(text, account, name, unopened=True)

    def problems(self) -> Sequence[StoreProblem]:
        """The streams that could not be opened."""
        return [*self._unopened.values()]

    def _open_stream(self, directory: str, contents: Contents) -> FileStream:
        log = StreamLog(self._files, directory, bytes.fromhex(directory[-16:]))
        log.resume(contents.segments, contents.entry)
        log.all_synced(contents.synced, contents.marked)
        if not contents.consumers.in_checkpoint:
            log.checkpoint = log.active.number
        stream = FileStream(log, self._group, contents, self._remove, self._kept)
        if self._framed.active and not self._framed.grows(log.active.path):
            stream.renew()
        return stream

    def _put_aside(self, directory: str) -> None:
        """Move an invalid stream directory to ``lost+found``, or delete it if it is empty."""
        if self._disk.is_directory(directory) and not self._disk.list(directory):
            self._disk.remove_directory(directory)
            return
        path = f"{self._lost}/{os.path.basename(directory)}"
        self._disk.rename(directory, path)
        self._log.error(
            "{directory} is not a valid stream; moved it to {path}", directory=directory, path=path
        )

    def create(
        self, account: str, name: str, config: bytes, created: int, first_seq: int
    ) -> FileStream:
        """Create a stream without messages."""
        stream_id = self._new_id()
        parent = f"{self._streams}/{quote(account)}"
        directory = f"{parent}/{quote(name)}.{stream_id.hex()}"
        for other, problem in self._unopened.items():
            if other[:-16] == directory[:-16]:
                raise StoreFailed(problem.text)
        log = StreamLog(self._files, directory, stream_id)
        try:
            if not self._disk.is_directory(parent):
                self._disk.make_directory(parent)
            self._disk.make_directory(directory)
        except OSError as error:
            raise store_failed(f"make {directory}", error) from error
        log.directory_made(self._streams)
        log.directory_made(parent)
        contents = Contents()
        contents.index = PlacedIndex(first_seq)
        contents.account, contents.name = account, name
        contents.config, contents.created = config, created
        stream = FileStream(log, self._group, contents, self._remove, self._kept)
        stream.begin()
        return stream

    def compress(self, stream: IStreamStore, enabled: bool) -> None:
        """Compress the older messages of a stream from now on, or no further ones."""
        assert isinstance(stream, FileStream)
        stream.compress(enabled)

    def _remove(self, log: StreamLog) -> Deferred[None]:
        removed = self._in_thread(
            _remove_stream, self._framed, log.directory, log.stream_id, self._trash
        )
        return removed.addErrback(_failed_to_remove, log.directory).addCallback(lambda _: None)

    def free_bytes(self) -> int:
        """The free space in the file system."""
        return self._disk.free_bytes(self._directory)

    def close(self) -> Deferred[None]:
        """Close all files and unlock the directory; all streams are closed."""
        # a journal that cannot be removed is replayed by the next start
        return self._group.forget_journal().addBoth(self._close)

    def _close(self, _: object) -> None:
        self._group.stop()
        self._files.close()
        for threads in self._patient:
            threads.close()
        if not self._group.failed:
            self._marker.write(closed=True)
        self._marker.release()


def _failed_to_remove(failure: Failure, directory: str) -> None:
    failure.trap(OSError)
    raise store_failed(f"remove {directory}", cast("OSError", failure.value))


@implementer(IPlugin, IExtendedStoreBackend)
class FileBackend:
    """The plugin for ``storage: file``."""

    name = "file"

    def open(
        self,
        directory: str,
        clock: IReactorTime,
        in_thread: Callable[..., Deferred[object]],
        sync_interval: float = 0.0,
    ) -> FileStore:
        """Open the store in a directory."""
        return FileStore(directory, clock, in_thread, sync_interval)

    def open_extended(
        self,
        directory: str,
        clock: IReactorTime,
        in_thread: Callable[..., Deferred[object]],
        sync_interval: float,
        extras: StoreExtras,
    ) -> FileStore:
        """Open the store in a directory, with encryption or an archive."""
        return FileStore(directory, clock, in_thread, sync_interval, extras=extras)
