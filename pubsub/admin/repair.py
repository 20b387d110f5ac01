"""Repairs damaged streams.

A damaged stream is copied: all readable messages, with their sequences, and all consumers. The
original stays in ``lost+found``. The copy replaces it in one step, when it is complete: until then,
it has an earlier time of creation, and the store keeps the latest of two streams with one name.

A replica is not copied, since it would differ from the others. It only loses its hints: so the
server finds the damage at its start, and rebuilds the replica from the others.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from pubsub.admin.offline import TOGETHER, OfflineClock
from pubsub.admin.places import check_owner
from pubsub.admin.survey import is_database
from pubsub.jetstream.store.files.directories import quote
from pubsub.jetstream.store.files.store import FileStore
from pubsub.jetstream.store.progress import from_ack_floor
from pubsub.jetstream.store.sqlite.offline import repair_database
from pubsub.parts.stores import store_extras
from pubsub.store_interfaces import ConsumerProgress, StoreFailed

if TYPE_CHECKING:
    from pubsub.admin.places import StorePlace
    from pubsub.jetstream.store.files.stream import FileStream
    from pubsub.store_interfaces import IConsumerStore

__all__ = ["Repaired", "acknowledge", "repair"]


@dataclass(frozen=True)
class Repaired:
    """A repaired stream.

    :ivar lost: the sequences of the messages that could not be read.
    :ivar original: the directory with the original files.
    """

    account: str
    name: str
    messages: int
    lost: Sequence[int]
    original: str


def repair(
    place: StorePlace,
    streams: Collection[tuple[str, str]],
    progress: Callable[[int], object] = lambda size: None,
) -> list[Repaired]:
    """Repair streams.

    :param streams: their accounts and names.
    :param progress: called with the size of each message that was copied.
    :raises StoreFailed: the store is in use, or full. Then the streams are as before.
    """
    check_owner(place.directory)
    clock = OfflineClock()
    repaired = []
    store = _open(place, clock)
    for account, name in streams:
        # a hint may still name messages as lost whose segment was restored
        for hint in place.directory.glob(f"streams/{quote(account)}/{quote(name)}.*/*.hint"):
            hint.unlink()
    found = store.recover()
    try:
        for account, stream in found:
            if (account, stream.name) in streams and not stream.group:
                aside = f"{place.directory}/lost+found"
                repaired.append(_copy(store, account, stream, clock, progress, aside))
    finally:
        for _, stream in found:
            clock.finish(stream.close())
        clock.finish(store.close())
    if repaired:
        # this moves the originals to lost+found
        store = _open(place, clock)
        for _, stream in store.recover():
            clock.finish(stream.close())
        clock.finish(store.close())
    return repaired


def acknowledge(place: StorePlace) -> list[str]:
    """Accept the losses for which there is no stream to copy, which are all in SQLite; return what
    they were.

    :raises StoreFailed: the store is in use.
    """
    check_owner(place.directory)
    if is_database(place):
        return [f"accepted: {each.text}" for each in repair_database(place.directory)]
    clock = OfflineClock()
    store = _open(place, clock)
    found = store.recover()
    try:
        return store.acknowledge()
    finally:
        for _, stream in found:
            clock.finish(stream.close())
        clock.finish(store.close())


def _open(place: StorePlace, clock: OfflineClock) -> FileStore:
    extras = store_extras(place.options, place.directory)
    return FileStore(str(place.directory), clock, clock.in_thread, extras=extras)


def _copy(
    store: FileStore,
    account: str,
    stream: FileStream,
    clock: OfflineClock,
    progress: Callable[[int], object],
    lost_and_found: str,
) -> Repaired:
    """Copy a stream, and let the copy replace it at the next start.

    :param lost_and_found: the directory to which the store then moves the original.
    """
    first = stream.first_seq
    copy = store.create(account, stream.name, stream.config, stream.created - 1, first)
    written = 0
    try:
        while message := stream.next_message(None, copy.last_seq + 1):
            if message.seq > copy.last_seq + 1:
                copy.skip(message.seq - copy.last_seq - 1)
            copy.append(message.time, message.subject, message.headers, message.payload)
            progress(stream.size_of(message.subject, message.headers, message.payload))
            if copy.size - written > TOGETHER:
                clock.finish(copy.commit())
                written = copy.size
        copy.skip(stream.last_seq - copy.last_seq)
        for name, (config, kept) in stream.consumers().items():
            copy.add_consumer(name, config).replace(_progress(kept))
        clock.finish(copy.commit())
        copy.created, copy.last_time = stream.created + 1, stream.last_time
        copy.update(stream.config)
        clock.finish(copy.commit())
    except StoreFailed:
        clock.finish(copy.destroy())
        raise
    clock.finish(copy.close())
    original = f"{lost_and_found}/{os.path.basename(stream.log.directory)}"
    return Repaired(account, stream.name, copy.messages, stream.lost, original)


def _progress(kept: IConsumerStore) -> ConsumerProgress:
    progress = kept.progress()
    return from_ack_floor(progress) if getattr(kept, "damaged", False) else progress
