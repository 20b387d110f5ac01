"""The directory of all streams in files::

    pubsub-store                            the format, and a lock against a second server
    manifest                                the streams and their ends, see ``manifest``
    keys                                    only if the files are encrypted, see ``keys``
    reserve                                 space for removals on a full disk, see ``reserve``
    streams/ACCOUNT/NAME.ID/00000001.log    the log of a stream, see ``log``
    journal/00000001.journal                recent writes of the streams, see ``journal``
    journal-00000001                        shows that this journal must exist
    building/NAME.ID/                       a replica that will replace a damaged one
    deleted/ID/                             marks a deleted stream, see ``directories``
    lost+found/                             replaced streams, and acknowledged damage

Account and stream names are quoted to be valid file names; the log contains the original names. The
ID is random: a stream that is deleted and created again gets another directory. ``damage`` lists
what happens if any of these files is not as it should be.

This is one file because opening, moving and closing streams share the manifest and the reports.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING, Any, cast
from zlib import crc32

from twisted.internet.defer import Deferred, DeferredList, inlineCallbacks, succeed
from twisted.internet.interfaces import IReactorFromThreads
from twisted.logger import Logger
from twisted.plugin import IPlugin
from zope.interface import implementer

from pubsub.jetstream.store.fetched_archive import FetchedArchive
from pubsub.jetstream.store.files.cold_reads import ColdReads
from pubsub.jetstream.store.files.commit import GroupCommit
from pubsub.jetstream.store.files.damage import Fault, FileFindings
from pubsub.jetstream.store.files.directories import JOURNALS, StreamDirectories, id_of
from pubsub.jetstream.store.files.disk import (
    Disk,
    OpenFiles,
    is_full,
    is_shortage,
    store_failed,
    sync_paths,
)
from pubsub.jetstream.store.files.erase import finish_erasing
from pubsub.jetstream.store.files.framed import FramedDisk
from pubsub.jetstream.store.files.journal import Journal, check_journals
from pubsub.jetstream.store.files.keys import StoreKeys, encrypted_framing, plain_framing
from pubsub.jetstream.store.files.ledger import ArchiveLedger
from pubsub.jetstream.store.files.leftovers import Leftovers
from pubsub.jetstream.store.files.log import StreamLog
from pubsub.jetstream.store.files.manifest import NAME, Description, Manifest
from pubsub.jetstream.store.files.marker import Marker
from pubsub.jetstream.store.files.open_streams import DIRECTORY, OpenStreams
from pubsub.jetstream.store.files.placed import PlacedIndex
from pubsub.jetstream.store.files.recovery import Evidence, read_log, unsynced, write_again
from pubsub.jetstream.store.files.replay import Contents
from pubsub.jetstream.store.files.reports import StoreReports
from pubsub.jetstream.store.files.startup import Startup
from pubsub.jetstream.store.files.stream import FileStream
from pubsub.jetstream.store.files.unencrypted import find_unencrypted
from pubsub.jetstream.store.interfaces import (
    CommitAbandoned,
    IReplicatedStream,
    IReplicatingStore,
    IUpgradableStore,
)
from pubsub.jetstream.store.threads import PatientThreads
from pubsub.store_interfaces import (
    IAsyncStore,
    ICompressingStore,
    IDistantArchive,
    IExtendedStoreBackend,
    IMeasuredStore,
    IReportingStore,
    IReservingStore,
    IStreamStore,
    StoreExtras,
    StoreFailed,
    StoreProblem,
)

if TYPE_CHECKING:
    from collections.abc import Generator

    from twisted.internet.interfaces import IReactorTime

    from pubsub.store_interfaces import EncryptionKeys, ISegmentArchive


__all__ = ["FileBackend", "FileStore"]

#: The number of threads that read from a distant archive, and of those that write to it.
_PATIENT = 4
#: The number of sequences that a stream skips if it cannot know its last one. The manifest is
#: behind by one segment at most, which has far fewer.
UNKNOWN_SEQUENCES = 1_000_000
#: the faults that :meth:`FileStore.acknowledge` ends
ACKNOWLEDGEABLE = (Fault.JOURNAL_DAMAGED, Fault.STREAM_MISSING)


@implementer(
    IAsyncStore,
    IUpgradableStore,
    IMeasuredStore,
    ICompressingStore,
    IReportingStore,
    IReservingStore,
    IReplicatingStore,
)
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
        archive = self.archive = extras.archive
        self._directory = directory
        self._disk = disk = disk or Disk()
        self._in_thread = in_thread
        self._new_id = new_id
        self._kept = extras.kept
        self._findings = FileFindings()
        self._keys: StoreKeys | None = None
        #: whether all streams were checked for the remains of a crash
        self._is_recovered = False
        journals = f"{directory}/{JOURNALS}"
        journal = Journal(disk, journals) if disk.needs_journal else None
        #: groups of threads that wait for a distant archive
        self._patient: list[PatientThreads] = []
        if archive is not None and IDistantArchive.providedBy(archive):
            archive = FetchedArchive(archive, self._patient_threads(clock))
        self._ledger: ArchiveLedger | None = None
        #: fire when streams are not being opened, moved or deleted; ``None`` once the store closes
        self._moving: set[Deferred[None]] | None = set()
        try:
            self._marker = Marker(disk, directory, self._findings)
            try:
                if disk.is_directory(journals):
                    check_journals(disk, journals, self._findings)
                self._manifest = Manifest(disk, directory, self._findings)
                self._framed = self._open_files(extras.keys, archive)
                self._files = OpenFiles(self._framed, in_thread=in_thread)
                self._marker.write()
                self._directories = StreamDirectories(directory, disk, self._framed, self._manifest)
                self._directories.make_missing()
                disk.sync_directory(directory)
                if archive is not None:
                    self._open_ledger(archive, clock)
            except OSError, StoreFailed:
                self._marker.release()
                raise
        except OSError as error:
            raise store_failed(f"open the store in {directory}", error) from error
        # only now, since a refused store would leave its thread in a program that goes on
        self._group = GroupCommit(disk, clock, in_thread, sync_interval, journal)
        self.backlog = self._group.backlog
        self.syncs, self.sync_progress = self._group.syncs, self._group.progress
        if isinstance(archive, FetchedArchive):
            # uploads must not delay clients that read
            self._group.in_patient_thread = self._patient_threads(clock)
        self._group.reserve.open(directory)
        self._open = OpenStreams(self._manifest, in_thread, self._group.slices)
        self._group.note_ends = self._open.note_ends
        self._open.report = self._group.report_harmless
        self._cold = self._files.cold = ColdReads(self._files, clock, in_thread)
        self.overload = self._cold.overload
        self._reports = StoreReports(self._findings, self._manifest)
        self._leftovers = Leftovers(self._directories, clock, in_thread)
        #: what was wrong at the start
        self.faults = self._reports.faults
        self._reports.log_findings()

    def _patient_threads(self, clock: IReactorTime) -> Callable[..., Deferred[Any]]:
        """Return a function that runs others in threads of their own."""
        if not IReactorFromThreads.providedBy(clock):
            return self._in_thread
        threads = PatientThreads(clock, _PATIENT)
        self._patient.append(threads)
        return threads.run

    def _open_ledger(self, archive: ISegmentArchive, clock: IReactorTime) -> None:
        in_thread = self._patient_threads(clock) if self._framed.distant else self._in_thread
        ledger = ArchiveLedger(self._disk, self._directory, archive, clock, in_thread)
        self._ledger = self._framed.ledger = ledger
        ledger.load()

    def _open_files(
        self, keys: EncryptionKeys | None, archive: ISegmentArchive | None
    ) -> FramedDisk:
        """Prepare the access to the files of streams.

        :raises StoreFailed: they are encrypted with another key. Then nothing was changed.
        """
        marker, manifest, plain = self._marker, self._manifest, plain_framing(NAME)
        was_encrypted = bool(manifest.cipher(plain.salt))
        marker.encrypted |= was_encrypted
        if keys is None:
            if marker.encrypted:
                raise StoreFailed("its streams are encrypted; set encryption_key")
            manifest.load(plain, plain)
            files = FramedDisk(
                self._disk,
                plain_framing,
                prepare=marker.use_frames,
                archive=archive,
                findings=self._findings,
            )
            files.active = marker.framed
            return files
        self._keys = StoreKeys(
            self._disk, self._directory, keys, self._findings, create=not marker.encrypted
        )
        if not marker.encrypted:
            marker.encrypted = True
            marker.use_frames()
        framing = encrypted_framing(self._keys.secret, keys.cipher)
        reading = framing(NAME)
        reading.accepts_plain = self._keys.is_mixed and not was_encrypted
        manifest.load(reading, framing(NAME))
        return FramedDisk(
            self._disk, framing, encrypted=True, archive=archive, findings=self._findings
        )

    # the start

    def upgrade(self) -> None:
        """Keep out the earlier releases, which would misread what this one writes.

        :raises StoreFailed: the marker cannot be written.
        """
        try:
            self._marker.upgrade()
        except OSError as error:
            raise store_failed(f"upgrade the store in {self._directory}", error) from error

    def recover(self) -> list[tuple[str, FileStream]]:
        """Recover the existing streams; :meth:`problems` names those that cannot be opened."""
        directories = self._directories
        startup = Startup(
            directories,
            self._disk,
            self._framed,
            self._files,
            self._marker,
            self._manifest,
            self._reports,
            self._leftovers,
        )
        found = startup.read(self._accept_unencrypted)
        if self._ledger is not None:
            self._ledger.resume()
        streams = [(each.account, self._open_stream(path, each)) for path, each in found.items()]
        self._is_recovered = startup.is_complete
        self._write_manifest(sync=bool(self.faults))
        for path in startup.deleted.values():
            try:
                directories.remove(path)
            except OSError as error:
                self._leftovers.add(directories.remove, path, error)
        directories.remove_empty_accounts(found)
        return streams

    def _accept_unencrypted(self, directories: Iterable[str]) -> None:
        """Find the segments from before the store had a key."""
        if self._keys is None or not self._keys.is_mixed:
            return
        is_first = self._manifest.unencrypted is None
        find_unencrypted(self._framed, self._manifest, directories)
        if is_first and self._framed.unencrypted:
            self._log.warn(
                "{count} files in {path} were written without the key; they are encrypted now",
                count=len(self._framed.unencrypted),
                path=self._directories.streams,
            )

    def _grows(self, contents: Contents) -> bool:
        """Whether the last segment can take further entries. This may wait for the disk."""
        last = contents.last_segment
        is_fit = not contents.new_segment
        return is_fit and (not self._framed.active or self._framed.grows(last.path))

    def _open_stream(
        self, directory: str, contents: Contents, grows: bool | None = None
    ) -> FileStream:
        """:param grows: given after the start, when this must not wait for the disk."""
        log = StreamLog(self._files, directory, id_of(directory))
        log.resume(contents.segments, contents.entry)
        log.all_synced(contents.synced, contents.marked)
        if grows is None:
            grows = self._grows(contents)
            with contextlib.suppress(OSError):
                if self._disk.needs_journal and self._framed.is_plain(log.active.path):
                    log.read_inherited()
        log.least_number = contents.new_segment
        if not contents.consumers.in_checkpoint:
            log.checkpoint = log.active.number
        # the group knows the sequences of a replica
        contents.has_unknown_end &= not contents.position.standing.group
        stream = FileStream(log, self._group, contents, self, self._kept)
        self._open.add(stream)
        if not grows:
            stream.renew()
        if contents.has_unknown_end:
            self._log.warn(
                "Stream {account} > {stream} skips {count} sequences to avoid reusing any: its "
                "latest messages may be lost. Check the disk, and republish them",
                account=stream.account,
                stream=stream.name,
                count=UNKNOWN_SEQUENCES,
            )
            stream.skip(UNKNOWN_SEQUENCES)
        if contents.new_segment or contents.has_unknown_end:
            # a disk that fails is reported by the group commit
            stream.commit().addErrback(lambda failure: failure.trap(StoreFailed, CommitAbandoned))
        return stream

    def _write_manifest(self, *, sync: bool, close: bool = False) -> bool:
        """Write the manifest in this thread; return whether that succeeded."""
        try:
            self._manifest.write(sync=sync, close=close)
            if self._keys and self._keys.is_mixed and self._manifest.unencrypted == frozenset():
                self._keys.all_encrypted()
        except OSError as error:
            # a full disk must not prevent the start, after which streams can be purged
            self._log.warn("cannot write {path}: {error}", path=self._manifest.path, error=error)
            return False
        return True

    # problems

    def problems(self) -> Sequence[StoreProblem]:
        """The streams that could not be opened, the damage, and what fails at present."""
        return [
            *self._reports.problems.values(),
            *self._open.problems(),
            *self._group.problems(),
            *self._cold.problems,
            *self._leftovers.problems(),
            *(self._ledger.problems() if self._ledger else ()),
        ]

    def acknowledge(self) -> list[str]:
        """Accept the losses that belong to no open stream; return what they were.

        :raises OSError: they are still reported.
        """
        accepted = []
        for fault, path, *_ in self.faults:
            if fault not in ACKNOWLEDGEABLE:
                continue
            if fault is Fault.JOURNAL_DAMAGED:
                accepted.append(f"the damaged journal is in {self._directories.move_to_lost(path)}")
            else:
                self._manifest.discard(id_of(path))
                problem = self._reports.problems[path]
                accepted.append(f"{problem.account} > {problem.stream} was dropped")
            del self._reports.problems[path]
        self._disk.sync_directory(self._directories.journals)
        self._manifest.write(sync=True)
        return accepted

    # streams

    def create(
        self, account: str, name: str, config: bytes, created: int, first_seq: int
    ) -> FileStream:
        """Create a stream without messages."""
        self._directories.claim(account, name)
        stream_id = self._new_id()
        directory = self._directories.path(account, name, stream_id)
        for other, problem in self._reports.problems.items():
            # a directory may have only the beginning of a name
            is_same = (problem.account, problem.stream) == (account, name)
            if problem.unopened and (is_same or other[:-16] == directory[:-16]):
                raise StoreFailed(problem.text)
        stream = self._create(directory, Description(account, name, created, config), first_seq)
        self._open.add(stream)
        return stream

    def _create(self, directory: str, description: Description, first_seq: int) -> FileStream:
        log = StreamLog(self._files, directory, id_of(directory))
        log.directories = [os.path.dirname(directory), directory]
        contents = Contents()
        contents.index = PlacedIndex(first_seq)
        contents.account, contents.name, contents.created, contents.config = description[:4]
        stream = FileStream(log, self._group, contents, self, self._kept)
        stream.begin()
        return stream

    def compress(self, stream: IStreamStore, enabled: bool) -> None:
        """Compress the older messages of a stream from now on, or no further ones."""
        assert isinstance(stream, FileStream)
        stream.compress(enabled)

    def defer_syncs(self, stream: IStreamStore) -> None:
        """Let the commits of a stream succeed before their sync."""
        assert isinstance(stream, FileStream)
        stream.defer_syncs()

    def stay_open_for(self, work: Deferred[None]) -> Deferred[None]:
        """Let :meth:`close` wait for some work; return its result."""

        def wait() -> Generator[Any, Any]:
            yield work

        return work if self._moving is None else self._move(wait)

    def mark_deleted(self, account: str, name: str, log: StreamLog) -> Deferred[None]:
        """Let no start open a stream, or an earlier one that it has hidden so far."""

        def mark() -> Generator[Any, Any]:
            yield self.finish_removals(account, name)
            try:
                yield self._in_thread(self._directories.mark_deleted, log.directory)
            except OSError as error:
                raise store_failed(f"remove {log.directory}", error) from error
            # The mark may be on disk even after an error, so the stream must not go on. Its
            # removal repeats the sync, and reports the error.
            try:
                yield self._group.insist(self._directories.sync_mark, log.directory)
            except OSError as error:
                if not is_shortage(error):
                    self._group.report_harmless(f"the deletion of {log.directory}", error)

        return self._move(mark)

    def unmark_deleted(self, log: StreamLog) -> Deferred[bool]:
        """Undo that; the result is false if the mark stays."""

        def unmark() -> Generator[Any, Any, bool]:
            return bool((yield self._in_thread(self._directories.unmark_deleted, log.directory)))

        return self._move(unmark)

    def finish_removals(self, account: str, name: str) -> Deferred[None]:
        """Retry the removals of a name that have failed."""
        return self._leftovers.settle(account, name)

    def remove_log(self, log: StreamLog) -> Deferred[None]:
        """Delete the files of a closed stream."""
        self._open.remove(log)
        self._reports.problems.pop(log.directory, None)
        removed = self._leftovers.run(self._directories.remove, log.directory)
        return removed.addCallback(self._look_for_space)

    def _look_for_space(self, _: object) -> Deferred[None] | None:
        return self._group.reserve.changed() if self.is_full() else None

    # replicas

    def create_beside(
        self, account: str, name: str, config: bytes, created: int, first_seq: int
    ) -> FileStream:
        """Create a stream that will replace the one with its name."""
        directory = self._directories.path_beside(name, self._new_id())
        return self._create(directory, Description(account, name, created, config), first_seq)

    def reopen(self, stream: IReplicatedStream) -> Deferred[IReplicatedStream]:
        """Close a stream, and read it again in a thread."""
        assert isinstance(stream, FileStream)
        return self._move(self._reopen, stream)

    def open_late(self, account: str, name: str) -> Deferred[IReplicatedStream | None]:
        """Open a stream that a full disk has kept closed, if there is one and that succeeds."""
        problems = self._reports.problems.items()
        paths = [path for path, each in problems if (each.account, each.stream) == (account, name)]
        if len(paths) != 1 or paths[0] not in self._reports.short_of_space:
            return succeed(None)
        return self._move(self._open_late, paths[0])

    def swap(
        self, old: IReplicatedStream | None, new: IReplicatedStream, keep: bool = True
    ) -> Deferred[IReplicatedStream]:
        """Close both streams, put the old one aside, and open the new one in its place."""
        return self._move(self._swap, old, new, keep)

    def put_aside(self, stream: IReplicatedStream) -> Deferred[str]:
        """Close a stream, and move its files to ``lost+found``; the result is their path."""
        return self._move(self._retire, stream)

    def put_unopened_aside(self, account: str, name: str) -> Deferred[None]:
        """Move the files of a stream that could not be opened to ``lost+found``."""
        return self._move(self._retire_unopened, account, name)

    @inlineCallbacks
    def _move(
        self, work: Callable[..., Generator[Any, Any, Any]], *arguments: object
    ) -> Generator[Any, Any, Any]:
        """Do work for which :meth:`close` waits, since its threads change files."""
        moving: set[Deferred[None]] | None = self._moving
        if moving is None:
            raise StoreFailed(f"the store in {self._directory} is closed")
        done: Deferred[None] = Deferred()
        moving.add(done)
        try:
            return (yield from work(*arguments))
        except OSError as error:
            raise store_failed(f"open or move a stream in {self._directory}", error) from error
        finally:
            moving.remove(done)
            done.callback(None)

    def _reopen(self, old: FileStream, directory: str = "") -> Generator[Any, Any, FileStream]:
        """Open the files of a stream again, which may have been moved to another directory."""
        with contextlib.suppress(StoreFailed):
            yield old.close()
        directory = directory or old.log.directory
        evidence = Evidence(self._open.known(old), old.log.directory not in self._group.failed)
        findings = FileFindings()
        try:
            found = yield self._in_thread(self._read_again, directory, evidence, findings)
        except (OSError, StoreFailed) as error:
            # as at a start: the stream keeps its name and its files until it is replaced
            self._reports.keep_closed(directory, error)
            raise
        finally:
            self._open.remove(old.log)
            old.free()
            for finding in findings.take():
                finding.log()
        stream = self._open_again(directory, *found)
        stream.replace(old)
        return stream

    def _open_late(self, directory: str) -> Generator[Any, Any, FileStream | None]:
        known, findings = self._manifest.streams.get(id_of(directory)), FileFindings()
        evidence = Evidence(known if known and known.end else None, False)
        try:
            found = yield self._in_thread(self._read_again, directory, evidence, findings)
        except (OSError, StoreFailed) as error:
            if not (isinstance(error, OSError) and is_full(error)):
                self._reports.short_of_space.discard(directory)
                self._reports.keep_closed(directory, error)
            return None
        for finding in findings.take():
            finding.log()
        return self._open_again(directory, *found)

    def _open_again(self, directory: str, contents: Contents, grows: bool) -> FileStream:
        if self._moving is None:
            raise StoreFailed(f"the store in {self._directory} is closed")
        contents.losses.text = contents.losses.text.replace(DIRECTORY, directory)
        self._reports.problems.pop(directory, None)
        self._reports.short_of_space.discard(directory)
        return self._open_stream(directory, contents, grows)

    def _read_again(
        self, directory: str, evidence: Evidence, findings: FileFindings
    ) -> tuple[Contents, bool]:
        """Read the log of a stream that was closed, and call :meth:`_grows`. Runs in a thread."""
        files, stream_id = OpenFiles(self._framed), id_of(directory)
        try:
            if self._framed.active:
                self._framed.redo(directory)
            finish_erasing(self._disk, directory, crc32(stream_id))
            contents = read_log(files, directory, stream_id, evidence=evidence, findings=findings)
            if not contents.name or not contents.segments:
                findings.add(Fault.STREAM_WITHOUT_ENTRIES, directory)
            if not evidence.closed:
                write_again(files, contents)
                sync_paths(self._disk, [segment.path for segment in unsynced(contents)])
                self._disk.sync_directory(directory)
        finally:
            files.close()
        return contents, self._grows(contents)

    def _swap(
        self, old: FileStream | None, new: FileStream, keep: bool
    ) -> Generator[Any, Any, FileStream]:
        yield new.close()
        if new.damage or new.write_error:
            raise StoreFailed(new.damage or new.write_error)
        if old is not None:
            with contextlib.suppress(StoreFailed):
                yield old.close()
        # a journal finds its files by their paths
        yield self._group.forget_journal()
        directory = self._directories.path(new.account, new.name, new.log.stream_id)
        # until the old stream is gone, a start chooses one of both
        try:
            yield self._in_thread(self._directories.move_in, new.log.directory, directory)
        except OSError:
            # only a sync may have failed, and the caller knows only the old path
            yield self._leftovers.run(self._directories.remove, directory)
            raise
        if old is not None:
            new.observer = new.observer or old.observer
            # a failure is reported, and retried
            with contextlib.suppress(StoreFailed):
                yield self.put_aside(old) if keep else old.destroy()
        yield from self._retire_unopened(new.account, new.name)
        return (yield from self._reopen(new, directory))

    def _retire_unopened(self, account: str, name: str) -> Generator[Any, Any]:
        for path, problem in [*self._reports.problems.items()]:
            if (problem.account, problem.stream) == (account, name):
                yield self._in_thread(self._directories.move_out, path)
                del self._reports.problems[path]

    def _retire(self, stream: FileStream) -> Generator[Any, Any, str]:
        with contextlib.suppress(StoreFailed):
            yield stream.close()
        # otherwise only the journal has the last writes; one that stays is logged
        yield self._group.forget_journal().addErrback(lambda _: None)
        self._open.remove(stream.log)
        self._reports.problems.pop(stream.log.directory, None)
        try:
            path: str = yield self._leftovers.run(self._directories.move_out, stream.log.directory)
        finally:
            stream.free()
        return path

    # the whole store

    def is_full(self) -> bool:
        """Whether messages have to be refused."""
        reserve = self._group.reserve
        if reserve.is_short:
            reserve.fill()
        return reserve.is_short

    def measure_free(self) -> Deferred[int]:
        """Call :meth:`free_bytes` in a thread."""
        return cast("Deferred[int]", self._in_thread(self.free_bytes))

    def free_bytes(self) -> int:
        """The free space in the file system."""
        return self._disk.free_bytes(self._directory)

    def close(self) -> Deferred[None]:
        """Close all files and unlock the directory; all streams are closed."""
        moving, self._moving = list(self._moving or ()), None
        idle: Deferred[Any] = DeferredList(moving)
        idle.addCallback(lambda _: self._leftovers.close())
        # a journal that cannot be removed is replayed by the next start
        idle.addCallback(lambda _: self._group.forget_journal())
        return idle.addBoth(lambda _: self._group.reserve.close()).addBoth(self._close)

    def _close(self, _: object) -> None:
        self._group.stop()
        self._files.close()
        if self._ledger is not None:
            self._ledger.close()
        for threads in self._patient:
            threads.close()
        self._open.note_all()
        if self._framed.unencrypted:
            with contextlib.suppress(StoreFailed):
                self._accept_unencrypted(self._directories.find_streams(self._findings))
        is_noted = self._write_manifest(sync=True, close=True)
        if is_noted and not self._group.failed and (self._is_recovered or not self._marker.crashed):
            # without this mark, the next start only checks more
            with contextlib.suppress(OSError):
                self._marker.write(closed=True)
        self._marker.release()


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
