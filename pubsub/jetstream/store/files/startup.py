"""The start of a store: reads the logs of all streams, and decides which of them are opened.

``recovery`` reads one log. This module compares the logs with the manifest, the journals and each
other.
"""

from __future__ import annotations

from collections.abc import Callable, Container
from contextlib import suppress
from zlib import crc32

from twisted.logger import Logger

from pubsub.jetstream.store.files.damage import CannotOpen, Fault, Finding
from pubsub.jetstream.store.files.directories import StreamDirectories, id_of
from pubsub.jetstream.store.files.disk import Disk, OpenFiles, is_full, store_failed, sync_paths
from pubsub.jetstream.store.files.erase import finish_erasing
from pubsub.jetstream.store.files.framed import FramedDisk
from pubsub.jetstream.store.files.journal import Replayed, damaged_journals, replay_journals
from pubsub.jetstream.store.files.leftovers import Leftovers
from pubsub.jetstream.store.files.manifest import Manifest
from pubsub.jetstream.store.files.marker import Marker
from pubsub.jetstream.store.files.open_streams import DIRECTORY
from pubsub.jetstream.store.files.recovery import Evidence, read_log, unsynced, write_again
from pubsub.jetstream.store.files.replay import Contents
from pubsub.jetstream.store.files.reports import StoreReports
from pubsub.jetstream.store.files.reserve import give_up_half
from pubsub.jetstream.store.files.unsalted import add_salt
from pubsub.store_interfaces import StoreFailed, StoreProblem

__all__ = ["Startup"]

#: The number of sequences from which on a stream is named before it is opened. Its keys may take
#: over 10 MiB, and the log is all that remains if the kernel kills the server for that.
_LARGE = 100_000


class Startup:
    """One start of a store.

    :ivar is_complete: whether all streams were checked for the remains of a crash.
    :ivar deleted: the directories of deleted streams by their IDs; the caller removes them.
    """

    _log = Logger()

    def __init__(
        self,
        directories: StreamDirectories,
        disk: Disk,
        framed: FramedDisk,
        files: OpenFiles,
        marker: Marker,
        manifest: Manifest,
        reports: StoreReports,
        leftovers: Leftovers,
    ) -> None:
        self._leftovers = leftovers
        self.deleted: dict[bytes, str] = {}
        self._directories = directories
        self._disk = disk
        self._framed = framed
        self._files = files
        self._marker = marker
        self._manifest = manifest
        self._reports = reports
        self._findings = reports.findings
        self.is_complete = False

    def read(self, prepare: Callable[[list[str]], object]) -> dict[str, Contents]:
        """Return the contents of the streams to open, by their directories.

        :param prepare: called with all directories, before the first log is read.
        """
        manifest = self._manifest
        directories = self._find_streams()
        by_id = {id_of(directory): directory for directory in directories}
        is_missing = not manifest.exists and self._marker.version not in (1, 2)
        # a crash can tear its end, as it is not synced
        is_cut = manifest.exists and not manifest.is_whole and not self._marker.crashed
        if directories and (is_missing or is_cut or manifest.is_damaged):
            self._findings.add(Fault.MANIFEST_DAMAGED, manifest.path)
        replayed = self._replay_journals(by_id)
        prepare(directories)
        self._reports.log_findings()
        found = {directory: self._read(directory, replayed) for directory in directories}
        if self._marker.crashed:
            # after a crash, readable data may be only in the system's cache, not on disk
            self._disk.sync_all(self._directories.streams, self._directories.journals, *directories)
            for directory, contents in found.items():
                if contents is not None and not self._sync(directory, contents):
                    found[directory] = None
        readable = {path: each for path, each in found.items() if each is not None}
        current = self._choose(readable)
        self._check_manifest(by_id, {(each.account, each.name) for each in current.values()})
        self._retire(sorted(readable.keys() - current.keys()), {*map(id_of, current)})
        for contents in current.values():
            contents.has_unknown_end |= replayed.is_incomplete and self._marker.crashed
        self.is_complete = self._reports.problems.keys().isdisjoint(found)
        return current

    def _find_streams(self) -> list[str]:
        """The directories of the streams, without those whose deletion or move has begun."""
        directories, found = self._directories, []
        self.deleted = {id_of(path): path for path in directories.find_deleted(self._findings)}
        directories.remove_unfinished()
        for path in directories.find_streams(self._findings):
            if id_of(path) in self.deleted:
                self.deleted[id_of(path)] = path
            elif directories.is_superseded(path):
                self._put_aside(path)
            else:
                found.append(path)
        return found

    def _replay_journals(self, directories: dict[bytes, str]) -> Replayed:
        journals = self._directories.journals
        try:
            replayed = replay_journals(self._disk, journals, directories, self._findings)
        except OSError as error:
            if is_full(error) and give_up_half(self._disk, journals.rpartition("/")[0]):
                return self._replay_journals(directories)
            raise store_failed(f"replay the journals in {journals}", error) from error
        for path in damaged_journals(self._disk, journals):
            self._findings.add(Fault.JOURNAL_DAMAGED, path)
            text = Finding(Fault.JOURNAL_DAMAGED, path).text
            self._reports.problems[path] = StoreProblem(
                f"{text}; to accept the loss, stop the server and run pubsub-admin repair"
            )
        return replayed

    def _read(self, directory: str, replayed: Replayed) -> Contents | None:
        """Read the log of a stream; ``None`` if that is not possible."""
        stream_id, crashed = id_of(directory), self._marker.crashed
        known = self._manifest.streams.get(stream_id)
        known = known if known and known.end else None
        if known is not None and known.last_seq - known.first_seq >= _LARGE:
            self._log.info(
                "Opening the large stream {account} > {stream}, with about {count} sequences; "
                "each of its subjects takes memory",
                account=known.description.account,
                stream=known.description.name,
                count=known.last_seq - known.first_seq + 1,
            )
        evidence = Evidence(known, not crashed, stream_id in replayed.damaged)
        try:
            if self._framed.active:
                self._framed.redo(directory)
            finish_erasing(self._disk, directory, crc32(stream_id))
            if known is None:
                add_salt(self._framed, directory, stream_id)
            contents = read_log(
                self._files, directory, stream_id, evidence=evidence, findings=self._findings
            )
            if not contents.name or not contents.segments:
                if contents.was_synced or not self._may_be_unfinished(directory):
                    self._findings.add(Fault.STREAM_WITHOUT_ENTRIES, directory)
                self._put_aside(directory)
                return None
            if crashed:
                write_again(self._files, contents)
        except (OSError, StoreFailed) as error:
            self._reports.keep_closed(directory, error)
            return None
        finally:
            logged = self._reports.log_findings()
        losses = contents.losses
        losses.text = losses.text.replace(DIRECTORY, directory)
        if losses.text and not any(each.text == losses.text for each in logged):
            self._log.error("{text}", text=losses.text, path=directory)
        return contents

    def _may_be_unfinished(self, directory: str) -> bool:
        """Whether a directory without a readable log may be left from a failed creation."""
        unsure = (Fault.MARKER_DAMAGED, Fault.MANIFEST_DAMAGED)
        was_interrupted = self._marker.crashed and not any(
            f.fault in unsure for f in self._reports.faults
        )
        was_interrupted &= id_of(directory) not in self._manifest.streams
        return was_interrupted or not self._disk.list(directory)

    def _sync(self, directory: str, contents: Contents) -> bool:
        """Sync the end of a log that was written again; return whether that succeeded."""
        try:
            sync_paths(self._disk, [segment.path for segment in unsynced(contents)])
        except OSError as error:
            self._reports.keep_closed(directory, error)
            return False
        return True

    def _choose(self, found: dict[str, Contents]) -> dict[str, Contents]:
        """Keep the latest of the streams with one name: a crash has interrupted the deletion of the
        others, or they were repaired. Of replicas, keep the better one; of copies, the one at its
        original place. An unfinished restore, which has no configuration, replaces no stream."""

        def rank(directory: str) -> tuple[bool, int, bool, int, bool]:
            each = found[directory]
            applied = each.position.standing.applied
            is_whole, index = (not each.losses.text, applied.index) if applied else (False, 0)
            is_original = directory == self._directories.path(
                each.account, each.name, id_of(directory)
            )
            return bool(each.config), each.created, is_whole, index, is_original

        latest = {(found[each].account, found[each].name): each for each in sorted(found, key=rank)}
        return {path: found[path] for path in sorted(latest.values())}

    def _retire(self, directories: list[str], current: set[bytes]) -> None:
        """Put the streams aside that were not chosen; ``current`` has the IDs of the others."""
        for stream_id in sorted({*map(id_of, directories)} - current):
            self._manifest.discard(stream_id)
        if directories:
            # in this order, a crash cannot make an emptied directory look damaged
            with suppress(OSError):
                self._manifest.write(sync=True)
        for directory in directories:
            self._put_aside(directory)
        self._reports.log_findings()

    def _check_manifest(self, existing: Container[bytes], names: set[tuple[str, str]]) -> None:
        """Report the streams whose directory is missing.

        :param names: the accounts and names of the streams that are opened.
        """
        for stream_id, known in [*self._manifest.streams.items()]:
            account, name = known.description[:2]
            if stream_id in existing:
                continue
            # An operator has reacted to a report; or the record of a deletion is not readable.
            is_wanted = known.description.kept_closed or (account, name) in names
            if is_wanted or not self._manifest.is_whole:
                self._manifest.discard(stream_id)
            else:
                path = self._directories.path(account, name, stream_id)
                self._reports.keep_closed(path, CannotOpen(Finding(Fault.STREAM_MISSING, path)))
        for path, problem in self._reports.problems.items():
            if (problem.account, problem.stream) in names:
                self._reports.problems[path] = problem._replace(unopened=False)

    def _put_aside(self, directory: str) -> None:
        """Move a directory without a current stream to ``lost+found``; delete it if it is empty."""
        for name in self._disk.list(directory):
            self._files.forget(f"{directory}/{name}")
        try:
            if not self._disk.list(directory):
                self._disk.remove_directory(directory)
            else:
                path = self._directories.move_to_lost(directory)
                self._findings.add(Fault.STREAM_SUPERSEDED, directory, path)
        except OSError as error:
            self._leftovers.add(self._directories.put_aside, directory, error)
