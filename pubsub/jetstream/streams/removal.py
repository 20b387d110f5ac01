"""Removes many messages of a stream in steps.

Messages can be stored, delivered, acknowledged and removed between two steps. The oldest messages
are removed first, so that an old message never becomes the last one of its subject.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import deque
from typing import TYPE_CHECKING

from pubsub.jetstream.streams.context import BY_INTEREST
from pubsub.steps import Collected, discard

if TYPE_CHECKING:
    from pubsub.jetstream.filters import SubjectFilter
    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.steps import Steps

__all__ = ["first_kept", "remove_selected"]

#: The number of messages that can stay when all others are removed at once.
_FEW = 1024
#: The number of messages that are removed together. Each consumer is notified of each.
_TOGETHER = 512
#: If the stream has more messages for each selected one, it is faster to remove the messages of one
#: subject after the other.
_SPARSE = 8
#: The number of subjects, or of single messages, between two steps.
_SUBJECTS, _SINGLE = 64, 16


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
    if keep >= store.messages:
        return 0
    last: deque[int] = deque(maxlen=keep)
    seq, count = store.first_seq, 0
    while 0 < seq < end:
        found, seq = store.search(selected, seq)
        found = found[: bisect_left(found, end)]
        last.extend(found)
        count += len(found)
        yield
    return last[0] if count > keep else 0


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
    if selected is not None:
        chosen: Collected[bytes] = Collected()
        messages = subjects = 0
        for subject, state in store.subjects(selected if selected.literal else None):
            subjects += 1
            if selected.matches(subject):
                chosen.append(subject)
                messages += state.messages
            if subjects % _SUBJECTS == 0:
                yield
        is_sparse, chooses_all = _SPARSE * messages < store.messages, len(chosen) == subjects
        removed = 0
        if is_sparse:
            for subject in chosen:
                removed += yield from _remove_of(stream, subject, end)
                yield from stream.notices.pause()
        yield from discard(chosen)
        if is_sparse:
            return removed
        if chooses_all and not selected.literal:
            selected = None
    if selected is None and store.count(None, end) <= _FEW:
        yield from stream.ids.save_before(end)
        if store.count(None, end) <= _FEW:
            return stream.remove_before(end)
    return (yield from _remove_in_order(stream, selected, end))


def _remove_in_order(stream: StreamContext, selected: SubjectFilter | None, end: int) -> Steps[int]:
    """Remove the messages that a filter selects in their order."""
    removed, seq, begun = 0, stream.store.first_seq, stream.commits.begun
    while 0 < seq < end and not stream.commits.failure_since(begun):
        found, seq = stream.store.search(selected, seq, _TOGETHER)
        found = found[: bisect_left(found, end)]
        stream.remove_all(found)
        removed += len(found)
        yield from stream.notices.pause()
    return removed


def _remove_of(stream: StreamContext, subject: bytes, end: int) -> Steps[int]:
    """Remove the messages of one subject."""
    removed, begun = 0, stream.commits.begun
    while (state := stream.store.subject_state(subject)) is not None and state.first < end:
        if stream.commits.failure_since(begun):
            break
        # no advisory is published for messages that a purge removes
        stream.remove(state.first, BY_INTEREST)
        stream.commits.changed()
        removed += 1
        if removed % _SINGLE == 0:
            yield from stream.notices.pause()
    return removed
