"""Removes many messages of a stream in steps.

Messages can be stored, delivered, acknowledged and removed between two steps. The oldest messages
are removed first, so that an old message never becomes the last one of its subject.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left
from collections import deque
from itertools import islice
from typing import TYPE_CHECKING, cast

from pubsub.jetstream.streams.context import BY_INTEREST
from pubsub.jetstream.streams.search import counts, each_subject
from pubsub.steps import Collected, discard, sort_sequences

if TYPE_CHECKING:
    from collections.abc import Iterable

    from pubsub.jetstream.filters import SubjectFilter
    from pubsub.jetstream.store.indexed import IndexedStream
    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.steps import Steps
    from pubsub.store_interfaces import SubjectState

__all__ = ["first_kept", "keep_last", "remove_selected"]

#: The number of messages that can stay when all others are removed at once.
_FEW = 1024
#: The number of messages that are removed together. Each consumer is notified of each.
_TOGETHER = 512
#: The same if they are far apart: each may take a block of the index to be read.
_SCATTERED = 64
#: If the stream has more messages for each selected one, it is faster to remove the messages of one
#: subject after the other.
_SPARSE = 8
#: The number of single messages between two steps.
_SINGLE = 16


def first_kept(
    stream: StreamContext, selected: SubjectFilter | None, end: int, keep: int
) -> Steps[int]:
    """Return the sequence of the first of the last ``keep`` messages that a filter selects; 0 if
    there are not more.

    :param end: the sequence after the last message to consider.
    """
    store = stream.store
    if selected is None:
        low, high, later = store.first_seq, end, store.count(None, end)
        if store.count(None, low) - later <= keep:
            return 0
        while low < high:
            middle = (low + high) // 2
            if store.count(None, middle) - later > keep:
                low = middle + 1
            else:
                high = middle
        return int(low)
    seq, count, most = store.first_seq, 0, store.messages
    if selected.literal:
        state = store.subject_state(selected.literal)
        seq, most = (state.first, state.messages) if state is not None else (0, 0)
    if keep >= most:
        return 0
    last: deque[int] = deque(maxlen=keep)
    while 0 < seq < end:
        found, seq = store.search(selected, seq)
        found = found[: bisect_left(found, end)]
        last.extend(found)
        count += len(found)
        yield
    return last[0] if count > keep else 0


def keep_last(stream: StreamContext, subjects: Iterable[bytes]) -> None:
    """Remove all messages but the last of subjects that have few, for the rollups that the compiled
    intake has stored. As in a purge, there are no advisories."""
    store = cast("IndexedStream", stream.store)
    firsts, others = store.find_firsts(subjects, 1)
    stream.commits.changed()
    stream.remove_all(firsts, BY_INTEREST, store.remove_each, replaced=True)
    for subject in others:
        while (state := store.subject_state(subject)) is not None and state.messages > 1:
            stream.remove(state.first, BY_INTEREST, replaced=True)


def remove_selected(stream: StreamContext, selected: SubjectFilter | None, end: int) -> Steps[int]:
    """Remove the messages that a filter selects, and return their number.

    This ends early when a commit fails.

    :param end: the sequence after the last message to remove.
    """
    removed = yield from _remove(stream, selected, end)
    if not stream.closed:
        stream.count()
    return removed


def _remove(stream: StreamContext, selected: SubjectFilter | None, end: int) -> Steps[int]:
    store = stream.store
    if selected is not None and selected.literal:
        state = store.subject_state(selected.literal)
        if state is None or state.messages <= max(store.messages // _SPARSE, _SINGLE):
            yield from stream.notices.make_room()
            return (yield from _remove_of(stream, selected.literal, end))
    elif selected is not None and next(counts(store, selected, 1))[0] == store.messages:
        selected = None
    elif selected is not None:
        failed = stream.commits.failed_last
        before = store.messages, store.last_seq
        singles, others, messages = yield from _subjects(stream, selected)
        if stream.commits.failure_since(failed):
            # the sequences may belong to other messages by now
            return (yield from _remove_in_order(stream, selected, end))
        if _SPARSE * messages < store.messages:
            return (yield from _remove_sparse(stream, singles, others, end))
        yield from discard(others)
        # the count is exact only if the stream has not changed meanwhile
        if before == (store.messages, store.last_seq) and messages == store.messages:
            selected = None
    if selected is None and store.count(None, end) <= _FEW:
        yield from stream.ids.save_before(end)
        if store.count(None, end) <= _FEW:
            return stream.remove_before(end)
    return (yield from _remove_in_order(stream, selected, end))


def _subjects(
    stream: StreamContext, selected: SubjectFilter
) -> Steps[tuple[array[int], Collected[bytes], int]]:
    """Return the sequences of the selected subjects that have one message, the other selected
    subjects, and the number of all their messages."""
    singles, others, messages = array("Q"), Collected[bytes](), 0

    def add(subject: bytes, state: SubjectState) -> None:
        nonlocal messages
        messages += state.messages
        if state.messages == 1:
            singles.append(state.first)
        else:
            others.append(subject)

    yield from each_subject(stream.store, selected, add)
    return singles, others, messages


def _remove_sparse(
    stream: StreamContext, singles: array[int], others: Collected[bytes], end: int
) -> Steps[int]:
    """Remove the messages that :func:`_subjects` has found."""
    # this also notices a commit that is under way, and fails later
    removed, begun = 0, stream.commits.failed_last
    ordered = yield from sort_sequences(singles)
    while (part := [*islice(ordered, _SCATTERED)]) and not stream.commits.failure_since(begun):
        found = [seq for seq in part if seq < end and stream.store.subject_of(seq)]
        stream.remove_all(found, replaced=True)
        removed += len(found)
        yield from stream.notices.pause()
    for subject in others:
        if stream.commits.failure_since(begun):
            break
        removed += yield from _remove_of(stream, subject, end)
        yield from stream.notices.pause()
    yield from discard(others)
    return removed


def _remove_in_order(stream: StreamContext, selected: SubjectFilter | None, end: int) -> Steps[int]:
    """Remove the messages that a filter selects in their order."""
    removed, seq, begun = 0, stream.store.first_seq, stream.commits.begun
    while 0 < seq < end and not stream.commits.failure_since(begun):
        found, seq = stream.store.search(selected, seq, _TOGETHER)
        found = found[: bisect_left(found, end)]
        stream.remove_all(found, replaced=True)
        removed += len(found)
        yield from stream.notices.pause()
    return removed


def _remove_of(stream: StreamContext, subject: bytes, end: int) -> Steps[int]:
    """Remove the messages of one subject."""
    removed, begun = 0, stream.commits.begun
    while (state := stream.store.subject_state(subject)) is not None and state.first < end:
        if stream.commits.failure_since(begun):
            break
        # consumers learn that a removal is lost only if it is awaited when they are notified
        stream.commits.changed()
        # no advisory is published for messages that a purge removes
        stream.remove(state.first, BY_INTEREST, replaced=True)
        removed += 1
        if removed % _SINGLE == 0:
            yield from stream.notices.pause()
    return removed
