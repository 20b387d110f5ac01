"""Rebuilds the sessions and their queues from the stream."""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING

from twisted.logger import Logger

from pubsub.jetstream.filters import SubjectFilter
from pubsub.jetstream.streams.fetching import fetched, is_unavailable
from pubsub.mqtt.store.records import read_group, read_progress, read_session
from pubsub.steps import for_each
from pubsub.store_interfaces import IFetchingStreamStore, StoreFailed

if TYPE_CHECKING:
    from pubsub.mqtt.store.sessions import SessionStore
    from pubsub.mqtt.store.state import Queue, Subscription
    from pubsub.steps import Steps
    from pubsub.store_interfaces import IStreamStore

__all__ = ["fetcher", "parts", "recover"]

_log = Logger()

#: Messages that are read, and entries that are added to queues, in a step.
_PART, _ENTRIES = 64, 1024


def parts(store: IStreamStore, *patterns: bytes, seq: int = 1) -> Iterator[Sequence[int]]:
    """The sequences of the messages that match, in parts for one step each."""
    selected = SubjectFilter(patterns) if patterns else None
    while seq:
        found, seq = store.search(selected, seq, _PART)
        yield found


def fetcher(store: IStreamStore) -> Callable[[int], object]:
    """Return a fast test of whether a message has to be fetched before it is loaded."""
    return store.fetch if IFetchingStreamStore.providedBy(store) else lambda seq: None


def recover(state: SessionStore) -> Steps[None]:
    """Fill a new store, in steps. The stream is not changed before all records are read.

    :raises StoreFailed: a record has a later version, or cannot be read at present.
    """
    store = state.stream.store
    is_far = fetcher(store)
    #: what a crash has left, the oldest first: a later record must not go before an earlier one
    stale: list[int] = []
    for kind in (b"s.*", b"p.*", b"g.*"):
        for part in parts(store, kind):
            for seq in part:
                if is_far(seq):
                    yield from fetched(store, seq)
                if replaced := _read(state, seq):
                    stale.append(replaced)
            yield
    counts = state.queues.counts

    def count(seq: int) -> None:
        counts[seq] = counts.get(seq, 0) + 1

    work = 0
    for session in state.named.values():
        for key in session.filters:
            state.index(session, key)
            if (work := work + 1) % _PART == 0:
                yield
        if session.flights:
            yield from for_each((each[0] for each in session.flights.values() if each[0]), count)
    for group in [*state.groups.values()]:
        if group.members:
            yield from for_each(group.returned, count)
        else:
            stale.append(state.groups.pop(group.key).progress_seq)
    yield from _fill_queues(state)
    yield from for_each(sorted(stale), state.stream.remove)


def _read(state: SessionStore, seq: int) -> int:
    """Read a record. Return the sequence of one that is not needed, or 0."""
    store = state.stream.store
    try:
        message = store.load(seq)
    except StoreFailed as error:
        if is_unavailable(store, seq):
            raise
        _log.error("A record of an MQTT session is lost: {error}", error=str(error))
        return 0
    if message is None:
        return 0
    kind, name = message.subject.split(b".")
    try:
        if kind == b"s":
            session = read_session(name, message.payload)
            session.record_seq = seq
            if (earlier := state.sessions.get(session.client_id)) is not None:
                del state.named[earlier.name]
            state.add(session)
            return earlier.record_seq if earlier is not None else 0
        if kind == b"g":
            group = read_group(name, message.payload)
            replaced = state.groups.get(group.key, group).progress_seq
            state.groups[group.key], group.progress_seq = group, seq
            return replaced
        if name not in state.named:
            return seq
        session = state.named[name]
        session.flights.clear()
        read_progress(session, message.payload)
        replaced, session.progress_seq = session.progress_seq, seq
    except (struct.error, ValueError) as error:
        raise StoreFailed(f"record {seq} of the MQTT sessions cannot be read: {error}") from None
    return replaced


def _fill_queues(state: SessionStore) -> Steps[None]:
    store, queues = state.stream.store, state.queues
    counts, work = queues.counts, 0
    for part in parts(store, b"m.>", b"d.>"):
        for seq in part:
            subject = store.subject_of(seq)
            tables: list[dict[Queue, Subscription]] = []
            if subject.startswith(b"m."):
                tables = queues.index.match(subject[2:])
            elif subject and (session := state.named.get(subject.split(b".", 2)[1])) is not None:
                tables = [{session: (0, 0, 0)}]
            for table in tables:
                for queue, (_, _, since) in table.items():
                    if since < seq > (queue.waiting[-1] if queue.waiting else queue.cursor):
                        counts[seq] = counts.get(seq, 0) + 1
                        queues.add(seq, (queue,))
                    # nothing else changes the tables during recovery
                    if (work := work + 1) % _ENTRIES == 0:
                        yield
            if seq not in counts:
                state.records.garbage.append(seq)
        yield
