"""Rebuilds the sessions and their queues from the stream."""

from __future__ import annotations

import struct
from collections.abc import Collection
from functools import partial
from typing import TYPE_CHECKING

from twisted.logger import Logger

from pubsub.jetstream.streams.fetching import is_unavailable
from pubsub.mqtt.store.reading import load_all, parts
from pubsub.mqtt.store.records import read_group, read_progress, read_session, split_name
from pubsub.mqtt.store.state import Queue, StoredSession
from pubsub.steps import for_each
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from pubsub.mqtt.store.sessions import SessionStore
    from pubsub.steps import Steps
    from pubsub.store_interfaces import IStreamStore, StoredMessage

__all__ = ["recover"]

_log = Logger()

#: Filters that are indexed, and entries that are added to queues, in a step.
_FILTERS, _ENTRIES = 256, 512


def recover(state: SessionStore) -> Steps[None]:
    """Fill a new store, in steps. The stream is not changed before all records are read.

    :raises StoreFailed: a record has a later version, or cannot be read at present.
    """
    store = state.stream.store
    #: what a crash has left, the oldest first: a later record must not go before an earlier one
    stale: list[int] = []

    def read(records: list[StoredMessage]) -> None:
        stale.extend([seq for each in records if (seq := _read(state, each))])

    for kind in (b"s.*", b"p.*", b"g.*", b"w.*", b"r.*"):
        for part in parts(store, kind):
            yield from load_all(store, part, read, partial(_report_loss, store))
    counts = state.queues.counts

    def count(seq: int) -> None:
        counts[seq] = counts.get(seq, 0) + 1

    work, index = 0, state.queues.index.add
    for session in state.named.values():
        try:
            filters = session.read_filters()
        except struct.error as error:
            raise _malformed(session.record_seq, error) from None
        for key, (options, _, _) in filters.items():
            if key[1]:
                state.index(session, key)
            elif options & 3:
                index(key[0], session)
            if (work := work + 1) % _FILTERS == 0:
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


def _report_loss(store: IStreamStore, seq: int, error: StoreFailed) -> None:
    if is_unavailable(store, seq):
        raise error
    _log.error(
        "A record of an MQTT session is lost: {error}. The session may lose subscriptions or "
        "messages, or receive duplicates; check the disk",
        error=str(error),
    )


def _malformed(seq: int, error: Exception) -> StoreFailed:
    return StoreFailed(f"record {seq} of the MQTT sessions cannot be read: {error}")


def _read(state: SessionStore, message: StoredMessage) -> int:
    """Read a record. Return the sequence of one that is not needed, or 0."""
    seq, _, subject, _, payload = message
    kind, name = subject.split(b".")
    try:
        if kind in (b"s", b"p"):
            name, payload = split_name(name, payload)
        if kind == b"s":
            session = read_session(name, payload)
            session.record_seq = seq
            if (earlier := state.sessions.get(session.client_id)) is not None:
                state.unlist(earlier)
            state.add(session)
            return earlier.record_seq if earlier is not None else 0
        if kind == b"w":
            state.wills.read(seq, message.payload)
            return 0
        if kind == b"g":
            group = read_group(name, payload)
            replaced = state.groups.get(group.key, group).progress_seq
            state.groups[group.key], group.progress_seq = group, seq
            return replaced
        if name not in state.named:
            return seq
        if kind == b"r":
            return state.readings.read(name, seq, message.payload)
        session = state.named[name]
        read_progress(session, payload)
        replaced, session.progress_seq = session.progress_seq, seq
    except (struct.error, ValueError) as error:
        raise _malformed(seq, error) from None
    return replaced


def _fill_queues(state: SessionStore) -> Steps[None]:
    store, queues = state.stream.store, state.queues
    work = 0
    only: dict[bytes, Queue] = {}
    for part in parts(store, b"m.>", b"d.>", most=_ENTRIES):
        seqs, at = [*part], 0
        read = getattr(store, "subjects_of", None)
        subjects = read(seqs) if read else [*map(store.subject_of, seqs)]
        while at < len(seqs):
            end = at if queues.runs is None else queues.runs.fill(queues, seqs, subjects, at, only)
            if end > at:
                at = end
                yield
                continue
            for _ in _fill(state, seqs[at], subjects[at]):
                # nothing else changes the index during recovery
                if (work := work + 1) % _ENTRIES == 0:
                    yield
            at += 1
        yield


def _fill(state: SessionStore, seq: int, subject: bytes) -> Steps[None]:
    """Add a message to the queues that have not taken it, one in each step."""
    queues, counts = state.queues, state.queues.counts
    tables: dict[bytes, Collection[Queue]] = {}
    if subject.startswith(b"m."):
        tables = {each: queues.index.queues(each) for each in queues.index.filters(subject[2:])}
    elif subject and (session := state.named.get(subject.split(b".", 2)[1])) is not None:
        tables = {b"": (session,)}
    for text, table in tables.items():
        for queue in table:
            since = 0
            # the filters stay packed for a message after their record
            if text and isinstance(queue, StoredSession) and seq < queue.record_seq:
                since = queue.filters[text, b""][2]
            if since < seq > (queue.waiting[-1] if queue.waiting else queue.cursor):
                counts[seq] = counts.get(seq, 0) + 1
                queues.add(seq, (queue,))
            yield
    if seq not in counts:
        state.records.garbage.append(seq)
