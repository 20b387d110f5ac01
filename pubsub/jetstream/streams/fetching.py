"""Reads messages without waiting for a disk or an archive in the reactor's thread.

A function whose name ends in ``_now`` raises :class:`NotCached` instead of waiting. Its caller
starts again when the data has arrived, and so never acts on a message that was removed meanwhile.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial
from typing import TYPE_CHECKING, Any, TypeVar, cast

from pubsub.jetstream.store.capabilities import capabilities
from pubsub.jetstream.store.interfaces import NotCached
from pubsub.steps import wait_until

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred
    from twisted.internet.interfaces import IReactorTime

    from pubsub.jetstream.store.files.stream import FileStream
    from pubsub.steps import Steps
    from pubsub.store_interfaces import (
        IFetchingStreamStore,
        IStreamStore,
        StoredMessage,
        StoreFailed,
    )

__all__ = [
    "NotCached",
    "arrival",
    "fetch",
    "fetched",
    "first_time",
    "first_time_fetched",
    "is_unavailable",
    "load_now",
    "prefetch",
    "retrying",
    "seq_at_now",
    "time_now",
]

Result = TypeVar("Result")

#: How often a stream's first message is fetched: a limit may remove each one before it arrives.
_ATTEMPTS = 3
#: Seconds for which a monitoring page waits for it.
_PATIENCE = 0.5


def fetch(store: IStreamStore, seq: int) -> Deferred[StoreFailed | None] | None:
    """Begin to fetch a message, see :class:`~pubsub.store_interfaces.IFetchingStreamStore`.

    :return: ``None`` if the message can be loaded at once. Otherwise a Deferred that fires when it
        is worth another call, or with the reason why the message cannot be read.
    """
    return cast("IFetchingStreamStore", store).fetch(seq) if capabilities(store).fetches else None


def prefetch(
    store: IStreamStore, seqs: Iterable[int], reader: int = 0, wanted: int | None = None
) -> None:
    """Begin to fetch the first of the messages that a reader needs after a cache miss.

    :param reader: identifies one that gets its own share of the memory, instead of the stream's.
    :param wanted: how many of the messages a client has requested, if the others are a guess.
    """
    if capabilities(store).prefetches:
        cast("FileStream", store).prefetch(seqs, reader, wanted)


def load_now(store: IStreamStore, seq: int) -> StoredMessage | None:
    """The store's ``load``."""
    able = capabilities(store)
    if able.has_plain_files:
        files: FileStream = store  # type: ignore[assignment]
        return files.load_now(seq)
    if able.fetches and (ready := fetch(store, seq)) is not None:
        raise NotCached(ready)
    return store.load(seq)


def time_now(store: IStreamStore, seq: int) -> int:
    """The store's ``time_of``."""
    able = capabilities(store)
    files: FileStream = store  # type: ignore[assignment]
    time = files.time_now(seq) if able.prefetches else 0
    return time if able.has_plain_files else store.time_of(seq)


def seq_at_now(store: IStreamStore, time: int) -> int:
    """The store's ``seq_at``."""
    able, files = capabilities(store), cast("FileStream", store)
    seq = files.message_index.seq_at(time, files.time_now) if able.prefetches else 0
    return seq if able.has_plain_files else store.seq_at(time)


def first_time(store: IStreamStore) -> int:
    """The time of the first message; if that is not cached, of an earlier first one, or 0."""
    try:
        return time_now(store, store.first_seq)
    except NotCached:
        return cast("FileStream", store).known_first_time


def first_time_fetched(store: IStreamStore, clock: IReactorTime | None = None) -> Steps[None]:
    """Wait until :func:`first_time` is current.

    :param clock: for a caller that must not wait for a disk that hangs.
    """
    for _ in range(_ATTEMPTS if capabilities(store).prefetches else 0):
        try:
            time_now(store, store.first_seq)
        except NotCached as miss:
            ready = miss.ready
        else:
            return
        if clock is None:
            yield from arrival(ready)
        elif not cast("FileStream", store).is_hanging:
            yield wait_until(clock, partial(getattr, ready, "called"), _PATIENCE)
        if not ready.called:
            return


def arrival(ready: Deferred[StoreFailed | None]) -> Steps[None]:
    """Wait for the end of a fetch, even if the caller has dropped the first step's Deferred.

    :raises StoreFailed: it has failed.
    """
    outcome: list[StoreFailed | None] = []

    def note(failure: StoreFailed | None) -> StoreFailed | None:
        outcome.append(failure)
        return failure

    ready.addCallback(note)
    yield ready
    while not outcome:
        yield ready
    if outcome[0] is not None:
        raise outcome[0]


def retrying(read: Callable[..., Result], *arguments: Any) -> Steps[Result]:
    """Call a function until it has no cache miss.

    :raises StoreFailed: a message cannot be read at present.
    """
    while True:
        try:
            return read(*arguments)
        except NotCached as miss:
            ready = miss.ready
        yield from arrival(ready)


def fetched(store: IStreamStore, seq: int) -> Steps[None]:
    """Wait until a message can be loaded at once.

    :raises StoreFailed: it cannot be read at present.
    """
    while (ready := fetch(store, seq)) is not None:
        yield from arrival(ready)


def is_unavailable(store: IStreamStore, seq: int) -> bool:
    """Whether a message that the store has failed to load still exists, instead of being lost."""
    return bool(store.subject_of(seq)) and seq not in store.lost
