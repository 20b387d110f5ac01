"""Makes what a stopped server has the truth for its cluster, after the loss of a quorum.

A stream becomes a single one with a mark, and the catalog gets a later generation. At its next
start, the server begins new groups with them. Servers that return join those, and put their own
copies of the streams into ``lost+found``.
"""

from __future__ import annotations

import secrets
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from pubsub.admin.offline import OfflineClock
from pubsub.admin.places import check_owner
from pubsub.admin.replicas import StoppedLog, meta_files
from pubsub.consensus.interfaces import Position
from pubsub.errors import ConfigError
from pubsub.jetstream.catalog.snapshot import (
    CatalogSnapshot,
    MetaFiles,
    MetaMembership,
    has_been_member,
)
from pubsub.jetstream.catalog.state import Catalog
from pubsub.jetstream.catalog.writes import CatalogEntry
from pubsub.jetstream.store.files.disk import Disk
from pubsub.jetstream.store.files.store import FileStore
from pubsub.jetstream.store.files.unchanged import UnchangedArchive, UnchangedDisk
from pubsub.jetstream.store.progress import from_ack_floor
from pubsub.jetstream.store.server_records import OwnRecord, client_consumers
from pubsub.parts.stores import store_extras
from pubsub.steps import complete
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from pubsub.admin.places import StorePlace
    from pubsub.jetstream.store.files.stream import FileStream

__all__ = ["Forced", "StoppedServer", "stopped_server"]


@dataclass(frozen=True)
class Forced:
    """A stream or the catalog, as it goes on.

    :ivar position: its last entry; ``None`` if it has none. Of two replicas, the one with the
        higher term is more advanced, and with equal terms the one with the higher index.
    :ivar contents: what it has, in words.
    :ivar notes: what it lacks for certain, or may lack.
    """

    name: str
    position: Position | None
    contents: str
    notes: Sequence[str] = ()


@contextmanager
def stopped_server(
    place: StorePlace, *, dry_run: bool, progress: Callable[[int], object]
) -> Iterator[StoppedServer]:
    """Open the store of a member of a cluster within a ``with`` block.

    :param dry_run: do everything, but change no file.
    :param progress: called with the bytes that were read or applied.
    :raises ConfigError: there is no such store.
    :raises StoreFailed: it is in use, or cannot be opened.
    """
    place.check_existing()
    directory, clock = str(place.directory), OfflineClock()
    extras = store_extras(place.options, place.directory)
    if not has_been_member(Disk(), directory):
        raise ConfigError(f"{directory} belongs to no cluster")
    with ExitStack() as stack:
        disk = Disk()
        if dry_run:
            disk = UnchangedDisk(directory, progress=progress)
            stack.callback(disk.release)
            extras = replace(extras, archive=extras.archive and UnchangedArchive(extras.archive))
        else:
            check_owner(place.directory)
        store = FileStore(directory, clock, clock.in_thread, disk=disk, extras=extras)
        streams = store.recover()
        if not dry_run:
            stack.callback(lambda: clock.finish(store.close()))
            for _, stream in streams:
                stack.callback(lambda each: clock.finish(each.close()), stream)
        log = StoppedLog(place, disk, clock)
        if not dry_run:
            stack.callback(log.close)
        unopened = {(each.account, each.stream): each for each in store.problems() if each.unopened}
        yield StoppedServer(
            {(account, stream.name): stream for account, stream in streams},
            {key: problem.text for key, problem in unopened.items()},
            meta_files(disk, directory, extras.keys),
            log,
            clock,
            progress,
        )


@dataclass(frozen=True)
class StoppedServer:
    """The open files of a member of a cluster.

    :ivar unopened: why streams could not be opened, by account and name.
    """

    streams: dict[tuple[str, str], FileStream]
    unopened: dict[tuple[str, str], str]
    _files: MetaFiles
    _log: StoppedLog
    _clock: OfflineClock
    _progress: Callable[[int], object]

    def replicas(self, *, whole: bool) -> Collection[tuple[str, str]]:
        """The accounts and names of the replicas that have a position, or that have none."""
        replicas = {key: stream for key, stream in self.streams.items() if stream.group}
        return sorted(key for key, each in replicas.items() if bool(each.applied) == whole)

    def choose(self, account: str, name: str) -> Forced:
        """Make this server's copy the stream.

        :raises ConfigError: it has none.
        :raises StoreFailed: the copy cannot be opened or written.
        """
        if (account, name) in self.unopened:
            raise StoreFailed(self.unopened[account, name])
        stream, notes = self.streams.get((account, name)), self._log.notes
        if stream is None:
            raise ConfigError(f"this server has no stream {name} of account {account} on disk")
        group, is_incomplete = stream.group, bool(stream.group and not stream.applied)
        if group:
            group = self._log.complete(stream, self._progress)
        position, consumers = stream.applied, stream.consumers()
        if is_incomplete:
            notes.append("it was catching up: messages and consumers may be missing, or outdated")
            for _, kept in consumers.values():
                kept.replace(from_ack_floor(kept.progress()))
        if stream.damage:
            notes.append(f"it is damaged: {stream.damage}")
        OwnRecord.CHOSEN.put(stream)
        self._clock.finish(stream.drop_position() if group else stream.commit())
        self._log.forget(group)
        count = len(client_consumers(stream))
        contents = f"last sequence {stream.last_seq}, {stream.messages} messages, {count} consumers"
        return self._result(f"{account} > {name}", position, contents)

    def _result(self, name: str, position: Position | None, contents: str) -> Forced:
        notes, self._log.notes = self._log.notes, []
        return Forced(name, position, contents, notes)

    def force_catalog(self) -> Forced:
        """Make this server's catalog that of the cluster.

        :raises StoreFailed: the server does not know its cluster any more.
        """
        _, membership, name, snapshot, _ = self._files.recall()
        if membership is None:
            raise StoreFailed("the catalog and the membership are damaged: use another server")
        catalog, position = Catalog(), None
        if snapshot is None:
            self._log.notes.append("it is damaged or missing, and will be rebuilt from the stores")
        else:
            complete(catalog.fill(snapshot.numbers, snapshot.records))
            position = self._complete(catalog, snapshot)
        later = MetaMembership(
            membership.cluster, secrets.randbits(63) + 1, membership.generation + 1
        )
        self._files.write_catalog(
            CatalogSnapshot(later, name, Position(0, 0, b""), *catalog.contents())
        )
        self._log.forget(membership.group)
        servers = ", ".join(sorted(each.name for each in catalog.servers.values())) or "none"
        contents = f"{len([*catalog.streams()])} streams; servers: {servers}"
        return self._result("the catalog", position, contents)

    def _complete(self, catalog: Catalog, snapshot: CatalogSnapshot) -> Position | None:
        """Apply the rest of the log to a catalog; return its position then."""
        position = snapshot.position
        if not position.index:
            # it was forced already
            return None
        for position, body in self._log.entries_after(snapshot.membership.group, snapshot.position):
            try:
                entry = CatalogEntry.decode(body) if body else None
            except ValueError as error:
                raise StoreFailed(f"entry {position.index} of the catalog: {error}") from None
            if entry is not None:
                complete(catalog.apply_entry(entry, position.index))
        return position
