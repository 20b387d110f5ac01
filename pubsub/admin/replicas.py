"""Reads the entries that a server's Raft log has beyond the state of a replica.

An entry is acknowledged when a quorum has it in its logs, which is before any store has it. So the
rest of the log belongs to whatever is taken from a stopped replica. Some of those entries may never
have been committed: their publishers got no answer, so they may count as well as not.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING

from pubsub.admin.offline import TOGETHER
from pubsub.consensus.entries import body_size
from pubsub.consensus.interfaces import LogFailed, Position
from pubsub.jetstream.catalog.snapshot import MetaFiles, has_been_member
from pubsub.jetstream.replicas.raft_log import open_raft_log
from pubsub.jetstream.store.files.keys import encrypted_framing, load_secret, plain_framing
from pubsub.jetstream.store.interfaces import Diverged
from pubsub.parts.stores import encryption_keys
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from pubsub.admin.offline import OfflineClock
    from pubsub.admin.places import StorePlace
    from pubsub.jetstream.store.files.disk import Disk
    from pubsub.jetstream.store.files.stream import FileStream
    from pubsub.store_interfaces import EncryptionKeys

__all__ = ["StoppedLog", "cluster_faults", "meta_files"]

#: Changes the id of a store's group while it gets entries that may not be committed. If that is
#: interrupted, no server takes the store for a replica, but this module goes on with it.
_TAKEN = 1 << 63


def meta_files(disk: Disk, directory: str, keys: EncryptionKeys | None) -> MetaFiles:
    """The files of the meta group in a store."""
    if keys is None:
        return MetaFiles(disk, directory, plain_framing)
    secret = load_secret(disk, directory, keys, create=False)
    return MetaFiles(disk, directory, encrypted_framing(secret, keys.cipher))


def cluster_faults(place: StorePlace, disk: Disk, clock: OfflineClock) -> list[str]:
    """Read the Raft log and the catalog of a member of a cluster; return their damage.

    :param disk: one that is never changed, as a damaged log is put aside.
    :raises StoreFailed: they need a key, or a later release.
    """
    directory = str(place.directory)
    if not has_been_member(disk, directory):
        return []
    files = meta_files(disk, directory, encryption_keys(place.options))
    faults = [StoppedLog(place, disk, clock).lost]
    for name, read in ("catalog", files.read_catalog), ("membership", files.read_membership):
        try:
            read()
        except ValueError as error:
            faults.append(f"{directory}/{name} is unreadable: {error}")
    return [*filter(None, faults)]


class StoppedLog:
    """The Raft log of a stopped server, whose store is open.

    :ivar notes: why entries were left out, since the list was last emptied.
    :ivar lost: says that the log is damaged or missing; else ``""``.
    :raises StoreFailed: the log cannot be opened.
    """

    def __init__(self, place: StorePlace, disk: Disk, clock: OfflineClock) -> None:
        self._clock, self._log, directory = clock, None, str(place.directory)
        self.notes: list[str] = []
        self.lost = f"the Raft log is lost, since {directory}/raft is missing"
        if disk.is_directory(f"{directory}/raft"):
            keys = encryption_keys(place.options)
            try:
                self._log = open_raft_log(directory, clock, clock.in_thread, disk=disk, keys=keys)
            except LogFailed as error:
                raise StoreFailed(str(error)) from None
            # the rest names a place in lost+found
            self.lost = self._log.lost.partition(";")[0]

    def entries_after(self, group: int, position: Position) -> Iterator[tuple[Position, bytes]]:
        """The entries of a group after a position, with their bodies."""
        log = self._log
        logged = log.recovered.get(group) if log is not None else None
        if log is None or logged is None:
            self.notes.append(
                "the Raft log has no entries for it, so recent changes may be missing"
            )
            return
        terms = dict([logged.base, *((each.index, each.term) for each in logged.entries)])
        if terms.get(position.index) != position.term:
            self.notes.append("the Raft log lacks its position, so later changes may be missing")
            return
        for entry in logged.entries[position.index - logged.base[0] :]:
            try:
                body = log.body(group, entry.index, entry.term) if body_size(entry) else b""
            except LogFailed as error:
                self.notes.append(f"the changes from entry {entry.index} on are lost: {error}")
                return
            yield Position(entry.index, entry.term, position.members), body or b""

    def _group_of(self, stream: FileStream) -> int:
        is_taken = self._log is not None and stream.group ^ _TAKEN in self._log.recovered
        return stream.group ^ _TAKEN if is_taken else stream.group

    def complete(self, stream: FileStream, progress: Callable[[int], object]) -> int:
        """Apply the rest of the log to a replica, which is none afterwards; return its group.

        :raises StoreFailed: the store cannot be written, or an entry is malformed.
        """
        group, position, clock, unsynced = self._group_of(stream), stream.applied, self._clock, 0
        if position is None:
            return group
        clock.finish(stream.set_position(group ^ _TAKEN, position))
        try:
            # a damaged store has other totals than the leader had
            stream.apply_piece(b"", 2**63)
            for each, body in self.entries_after(group, position):
                stream.apply(each, body)
                progress(len(body))
                unsynced += len(body)
                if stream.write_error:
                    raise StoreFailed(stream.write_error)
                if unsynced > TOGETHER:
                    clock.finish(stream.sync())
                    unsynced = 0
        except Diverged as error:
            raise StoreFailed(f"the Raft log does not fit stream {stream.name}: {error}") from None
        return group

    def forget(self, group: int) -> None:
        """Remove a replica from the log."""
        if self._log is not None:
            self._log.remove(group)

    def close(self) -> None:
        """Make the changes durable, and close the files."""
        if self._log is not None:
            self._clock.finish(self._log.close())
