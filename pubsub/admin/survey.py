"""Examines the streams in a store, without changing anything."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from pubsub.admin.offline import OfflineClock
from pubsub.admin.replicas import StoppedLog, cluster_faults
from pubsub.jetstream.backups.filling import INCOMPLETE
from pubsub.jetstream.store.files.damage import Decision
from pubsub.jetstream.store.files.store import ACKNOWLEDGEABLE, FileStore
from pubsub.jetstream.store.files.stream import FileStream
from pubsub.jetstream.store.files.unchanged import UnchangedArchive, UnchangedDisk
from pubsub.jetstream.store.interfaces import IReplicatedStream
from pubsub.jetstream.store.server_records import client_consumers
from pubsub.jetstream.store.sqlite.offline import has_database, unchanged_database
from pubsub.parts.stores import store_extras

if TYPE_CHECKING:
    from pubsub.admin.places import StorePlace
    from pubsub.store_interfaces import IStreamStore

__all__ = ["StreamReport", "Survey", "is_database", "survey", "unchanged_streams"]


@dataclass(frozen=True)
class StreamReport:
    """The state of one stream.

    :ivar lost: the sequences of damaged messages.
    :ivar damaged: whether there is any damage.
    :ivar replica: ``TERM/INDEX`` of its last entry, or ``incomplete``; ``""`` if it is no replica.
    """

    account: str
    name: str
    messages: int
    size: int
    first_seq: int
    last_seq: int
    consumers: int
    lost: Sequence[int] = ()
    damaged: bool = False
    replica: str = ""


@dataclass(frozen=True)
class Survey:
    """The state of a store.

    :ivar faults: what is lost or cannot be opened, as text.
    :ivar unusable: the number of streams that cannot be opened.
    :ivar notes: other faults of files, which the server mends or ignores.
    :ivar is_repairable: whether ``repair`` has something to do.
    :ivar cluster_faults: the damage of the Raft log and the catalog, which other servers mend.
    """

    streams: Sequence[StreamReport]
    faults: Sequence[str]
    unusable: int = 0
    notes: Sequence[str] = ()
    is_repairable: bool = False
    cluster_faults: Sequence[str] = ()


def survey(
    place: StorePlace, *, thorough: bool, progress: Callable[[int], object] = lambda size: None
) -> Survey:
    """Open a store as the server would, but change nothing.

    :param thorough: read all messages. Otherwise the hints that the server writes for its next
        start are enough.
    :param progress: called with the bytes that were read.
    :raises pubsub.errors.ConfigError: there is no store.
    :raises pubsub.store_interfaces.StoreFailed: it is in use, or cannot be opened.
    """
    if is_database(place):
        found = _survey_database(place, thorough, progress)
    else:
        found = _survey(place, "", lambda size: None)
        found = _read_all(place, found, progress) if thorough else found
    if not thorough:
        return found
    disk = UnchangedDisk(str(place.directory), progress=progress)
    try:
        return replace(found, cluster_faults=cluster_faults(place, disk, OfflineClock()))
    finally:
        disk.release()


def _read_all(place: StorePlace, quick: Survey, progress: Callable[[int], object]) -> Survey:
    whole = _survey(place, ".hint", progress)
    # the server may report more, as it believes its hints
    damaged = {(each.account, each.name) for each in quick.streams if each.damaged}
    return Survey(
        [
            replace(each, damaged=each.damaged or (each.account, each.name) in damaged)
            for each in whole.streams
        ],
        whole.faults or quick.faults,
        whole.unusable,
        [*dict.fromkeys([*quick.notes, *whole.notes])],
        whole.is_repairable or quick.is_repairable,
    )


def is_database(place: StorePlace) -> bool:
    """Whether the streams are in SQLite. Without a configuration file, the directory tells."""
    backend = place.options.backend
    may_be = backend == "sqlite" or (backend == "file" and not place.exists)
    return may_be and has_database(place.directory)


def _survey_database(
    place: StorePlace, thorough: bool, progress: Callable[[int], object]
) -> Survey:
    with unchanged_database(place.directory, thorough=thorough, progress=progress) as found:
        damaged = {(each.account, each.stream) for each in found.problems}
        streams = [
            _describe(account, stream, (account, stream.name) in damaged)
            for account, stream in found.streams
            if stream.config != INCOMPLETE
        ]
        unusable = sum(each.unopened for each in found.problems)
        return Survey(streams, [each.text for each in found.problems], unusable, (), bool(damaged))


def _survey(place: StorePlace, ignored: str, progress: Callable[[int], object]) -> Survey:
    with _unchanged_store(place, ignored, progress) as (store, found):
        texts: dict[bool, list[str]] = {False: [], True: []}
        for each in store.faults:
            texts[each.fault.decision is Decision.WARN].append(each.text)
        # earlier starts may have found more
        earlier = [stream.losses.text for _, stream in found if stream.losses.text]
        streams = [_describe(name, stream, bool(stream.losses.text)) for name, stream in found]
        return Survey(
            streams,
            [*dict.fromkeys([*texts[False], *earlier])],
            sum(each.fault.decision is Decision.KEEP_CLOSED for each in store.faults),
            texts[True],
            bool(earlier) or any(each.fault in ACKNOWLEDGEABLE for each in store.faults),
        )


@contextmanager
def unchanged_streams(
    place: StorePlace, ignored: str = "", progress: Callable[[int], object] = lambda size: None
) -> Iterator[Sequence[tuple[str, IStreamStore]]]:
    """Recover the streams of a store within a ``with`` block, without changing its files.

    Replicas get the rest of their Raft log. The parameters and errors are those of
    :class:`UnchangedDisk` and :func:`survey`.
    """
    if is_database(place):
        with unchanged_database(place.directory, thorough=False, progress=progress) as database:
            yield [each for each in database.streams if each[1].config != INCOMPLETE]
    else:
        with _unchanged_store(place, ignored, progress, with_log=True) as (_, found):
            yield found


@contextmanager
def _unchanged_store(
    place: StorePlace, ignored: str, progress: Callable[[int], object], with_log: bool = False
) -> Iterator[tuple[FileStore, Sequence[tuple[str, FileStream]]]]:
    place.check_existing()
    extras, clock = store_extras(place.options, place.directory), OfflineClock()
    if extras.archive is not None:
        extras = replace(extras, archive=UnchangedArchive(extras.archive))
    disk = UnchangedDisk(str(place.directory), ignored, progress)
    try:
        # time does not pass, so nothing happens in the background
        store = FileStore(str(place.directory), clock, clock.in_thread, disk=disk, extras=extras)
        # the server removes streams whose restore was interrupted
        found = [each for each in store.recover() if each[1].config != INCOMPLETE]
        if replicas := [stream for _, stream in found if with_log and stream.group]:
            log = StoppedLog(place, disk, clock)
            for stream in replicas:
                log.complete(stream, progress)
        yield store, found
    finally:
        disk.release()


def _describe(account: str, stream: IStreamStore, damaged: bool) -> StreamReport:
    return StreamReport(
        account,
        stream.name,
        stream.messages,
        stream.size,
        stream.first_seq,
        stream.last_seq,
        len(client_consumers(stream)),
        (stream.losses.lost if isinstance(stream, FileStream) else stream.lost) or (),
        damaged,
        _position_of(stream),
    )


def _position_of(stream: IStreamStore) -> str:
    if not IReplicatedStream.providedBy(stream) or not stream.group:
        return ""
    return f"{stream.applied.term}/{stream.applied.index}" if stream.applied else "incomplete"
