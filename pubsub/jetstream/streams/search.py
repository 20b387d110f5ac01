"""Searches a whole stream in steps. The stream may change between two steps.

The index of our own stores answers most of these questions in one step, by its tree of subjects.
The stores of plugins have only the methods of ``IStreamStore``: each subject is compared here.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator
from itertools import chain, filterfalse, islice
from typing import TYPE_CHECKING, Any

from pubsub.jetstream.filters import SubjectFilter
from pubsub.jetstream.sequence_sets import SequenceSorter
from pubsub.jetstream.store import queries
from pubsub.jetstream.store.capabilities import capabilities
from pubsub.jetstream.store.indexed import IndexedStream
from pubsub.jetstream.streams.fetching import NotCached, arrival, fetch, load_now, prefetch
from pubsub.steps import Collected, for_each, sort
from pubsub.store_interfaces import StoredMessage, StoreFailed

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

    from pubsub.steps import Steps
    from pubsub.store_interfaces import IStreamStore, ISubjectFilter, SubjectState

__all__ = [
    "count",
    "count_subjects",
    "counts",
    "deleted",
    "each_message",
    "each_new_message",
    "each_subject",
    "is_lost_after",
    "last_message",
    "last_sequence",
    "last_sequences",
    "last_up_to",
    "next_message",
    "release",
]

#: The number of subjects between two steps.
_SUBJECTS = 64
#: The number of messages that are searched at once.
_MESSAGES = 32
#: The number of messages that are fetched after a cache miss: two milliseconds to locate them.
_PREFETCHED = 1024
#: The number of subjects for which an older message is searched in one step.
_OLDER = 16
#: The number of sorted parts that are joined in one step.
_RANGES = 4
#: The number of subjects that are sorted at once, and the distance of samples among them.
_RUN, _SAMPLED = 4096, 128
#: How often a reader looks for the messages that were stored during its last search. Publishers
#: can be faster than that for any time.
_ROUNDS = 8


def each_subject(
    store: IStreamStore,
    selected: ISubjectFilter | None,
    act: Callable[[bytes, SubjectState], object],
) -> Steps[None]:
    """Call ``act`` with the subjects that a filter selects, and their current state."""
    if selected is not None and selected.literal:
        state = store.subject_state(selected.literal)
        if state is not None:
            act(selected.literal, state)
        return
    if isinstance(store, IndexedStream):
        index = store.message_index
        for part, numbers in enumerate(queries.subject_parts(index, selected)):
            yield from for_each(index.states(numbers), lambda each: act(*each))
            if part:
                yield
        return
    for number, (subject, state) in enumerate(store.subjects(None), 1):
        if selected is None or selected.matches(subject):
            act(subject, state)
        if number % _SUBJECTS == 0:
            yield


def each_new_message(
    store: IStreamStore, selected: ISubjectFilter | None, seq: int, act: Callable[[int], object]
) -> Steps[None]:
    """Call ``act`` with the sequences after ``seq`` that a filter selects.

    This completes a search of all subjects in steps, which misses what has changed meanwhile. The
    last step reaches the end of the stream, so the caller has the present state after it.
    """
    for _ in range(_ROUNDS):
        end = store.last_seq
        while seq < end:
            found, following = store.search(selected, seq + 1, 8 * _MESSAGES)
            for each in found:
                act(each)
            if not following:
                return
            seq = following - 1
            yield
        if end == store.last_seq:
            return


def last_sequences(
    store: IStreamStore, selected: ISubjectFilter | None, up_to: int
) -> Steps[array[int]]:
    """Return the last message up to a sequence of each subject that a filter selects, in order.

    Messages that are removed between two steps may be among them.
    """
    found, ordered = SequenceSorter(), array("Q")
    yield from _each_last(store, selected, up_to, found.add)
    for number, part in enumerate(found.take(), 1):
        ordered += part
        if number % _RANGES == 0:
            yield
    return ordered


def last_sequence(store: IStreamStore, selected: ISubjectFilter) -> Steps[int]:
    """Return the last message that a filter selects, as it is in the last step; 0 for none."""
    last = 0

    def add_subject(subject: bytes, state: SubjectState) -> None:
        add_message(state.last)

    def add_message(seq: int) -> None:
        nonlocal last
        last = max(last, seq)

    while True:
        last, start = 0, store.last_seq
        if isinstance(store, IndexedStream):
            index = store.message_index
            if (found := queries.last_at_once(index, selected)) is not None:
                return found
            for numbers in queries.subject_parts(index, selected):
                add_message(index.table.span(numbers, 0)[1].last)
                yield
        else:
            yield from each_subject(store, selected, add_subject)
        # the subjects that were examined first may have new messages by now
        yield from each_new_message(store, selected, start, add_message)
        if not last or store.subject_of(last):
            return last


def _each_last(
    store: IStreamStore,
    selected: ISubjectFilter | None,
    up_to: int,
    act: Callable[[array[int]], object],
) -> Steps[None]:
    """Call ``act`` with parts of the result of :func:`last_sequences`, in any order."""

    def add(subject: bytes, state: SubjectState) -> None:
        if state.last <= up_to:
            act(array("Q", (state.last,)))
        elif older := last_up_to(store, subject, up_to):
            act(array("Q", (older,)))

    if not isinstance(store, IndexedStream):
        yield from each_subject(store, selected, add)
        return
    index = store.message_index
    for part, numbers in enumerate(queries.subject_parts(index, selected)):
        seqs, later = index.table.lasts(numbers, up_to)
        act(seqs)
        for number, subject in enumerate(later, 1):
            if older := index.last_of(subject, up_to):
                act(array("Q", (older,)))
            if number % _OLDER == 0:
                yield
        if part:
            yield


def counts(
    store: IStreamStore, selected: ISubjectFilter | None, seq: int
) -> Iterator[tuple[int, int]]:
    """Count the messages at or after a sequence that a filter selects, in parts of the stream.

    Each item is the present number of messages in a part, and the sequence at which the next part
    begins; 0 after the last one. The stream may change before the next item is requested.
    """
    seq = max(seq, 1)
    while seq and isinstance(store, IndexedStream):
        index = store.message_index
        for count, seq in queries.counts(index, selected, seq):  # noqa: B020
            yield count, seq
            if store.message_index is not index:
                # the store has read its files again
                break
    while seq:
        found, seq = store.search(selected, seq)
        yield len(found), seq


def count(store: IStreamStore, selected: ISubjectFilter | None, seq: int) -> Steps[int]:
    """Return the number of messages at or after a sequence that a filter selects."""
    if selected is None:
        return store.count(None, seq)
    total = 0
    if seq <= store.first_seq and not isinstance(store, IndexedStream):

        def add(subject: bytes, state: SubjectState) -> None:
            nonlocal total
            total += state.messages

        yield from each_subject(store, selected, add)
        return total
    for part, following in counts(store, selected, seq):
        total += part
        if following:
            yield
    return total


def count_subjects(
    store: IStreamStore, selected: ISubjectFilter | None, counted: Callable[[], object] = tuple
) -> Steps[Collected[tuple[bytes, int]]]:
    """Return the subjects that a filter selects in order, with the number of their messages.

    :param counted: called at the moment for which the numbers hold, before they are sorted.
    """
    found: list[tuple[bytes, int]] = []
    # The pairs of an index are created while they are sorted: they take as long as the counting.
    parts: list[Iterable[tuple[bytes, int]]] = [found]
    changed: dict[bytes, int] = {}

    def count_again(seq: int) -> None:
        subject = store.subject_of(seq)
        state = store.subject_state(subject)
        changed[subject] = state.messages if state is not None else 0

    start = store.last_seq
    if isinstance(store, IndexedStream):
        index = store.message_index
        for part, numbers in enumerate(queries.subject_parts(index, selected)):
            parts.append(index.table.counts(numbers).items())
            if part:
                yield
    else:
        yield from each_subject(
            store, selected, lambda subject, state: found.append((subject, state.messages))
        )
    yield from each_new_message(store, selected, start, count_again)
    counted()
    pairs = chain.from_iterable(parts.pop() for _ in range(len(parts)))
    unchanged = (each for each in pairs if each[0] not in changed) if changed else pairs
    ordered = yield from _sorted(chain(unchanged, changed.items()))
    yield from release(found)
    return ordered


def _sorted(items: Iterator[tuple[bytes, int]]) -> Steps[Collected[tuple[bytes, int]]]:
    """Sort in steps, without Python code for each item: sort runs, cut them all at the same items,
    and sort the pieces between two cuts together."""
    runs, samples = [], []
    while run := sorted(islice(items, _RUN)):
        runs.append(run)
        samples += run[_SAMPLED::_SAMPLED]
        if len(run) == _RUN:
            yield
    ordered: Collected[tuple[bytes, int]] = Collected()
    cuts = (yield from sort(samples)) if len(runs) > 1 else Collected()
    starts = [0] * len(runs)
    for cut in (*cuts[_RUN // _SAMPLED :: _RUN // _SAMPLED], None):
        between = []
        for number, run in enumerate(runs):
            start = starts[number]
            starts[number] = len(run) if cut is None else bisect_left(run, cut, start)
            between += run[start : starts[number]]
        ordered += sorted(between)
        if cut is not None:
            yield
    while runs:
        runs.pop()
        if runs:
            yield
    return ordered


def release(subjects: list[tuple[bytes, int]]) -> Steps[None]:
    """Empty a result of :func:`count_subjects` in steps."""
    while len(subjects) > _RUN:
        del subjects[-_RUN:]
        yield
    subjects.clear()


def deleted(store: IStreamStore, most: int) -> Steps[list[bytes] | None]:
    """Return the sequences without a message, from the first message on, as the parts of a text
    with a comma before each; ``None`` if that has more than ``most`` bytes."""
    seq = start = store.first_seq
    last = store.last_seq
    # the least size: a comma each, and a digit for each power of ten that a sequence has reached
    end = last + 1 - store.messages
    if sum(max(end - max(start, 10**power), 0) for power in (0, *range(20))) > most:
        return None
    parts: list[bytes] = []
    while seq:
        found, seq = store.search(None, seq)
        end = max(found[-1] + 1 if found else start, 0 if seq else last + 1)
        if end - start > len(found):
            exists = {*found}.__contains__
            for at in range(start, end, _RUN):
                if gone := (*filterfalse(exists, range(at, min(at + _RUN, end))),):
                    parts.append(b",%d" * len(gone) % gone)
                    if (most := most - len(parts[-1])) < 0:
                        return None
                yield
        elif seq:
            yield
        start = end
    return parts


def next_message(
    store: IStreamStore, selected: ISubjectFilter | None, seq: int
) -> Steps[StoredMessage | None]:
    """Return the first message at or after a sequence that a filter selects."""
    for message in each_message(store, selected, seq, most=1):
        if isinstance(message, StoredMessage):
            return message
        yield message
    return None


def each_message(
    store: IStreamStore, selected: ISubjectFilter | None, seq: int, most: int = _MESSAGES
) -> Iterator[StoredMessage | Deferred[Any] | None]:
    """The undamaged messages at or after a sequence that a filter selects; ``None`` where the work
    can be interrupted, and Deferreds to wait for.

    :param most: the number of messages to search at once; 1 also means to prefetch none.
    """
    seq = max(seq, 1)
    while seq:
        found, seq = store.search(selected, seq, most)
        for each in found:
            try:
                message = load_now(store, each)
            except NotCached as miss:
                if miss.is_new and most > 1:
                    prefetch(store, store.search(selected, each + 1, _PREFETCHED)[0])
                is_lost = yield from is_lost_after(miss, store, each)
                # a later message may have replaced this one
                seq = each + is_lost
                break
            except StoreFailed:
                if each not in store.lost:
                    raise
                continue
            if message is not None:
                yield message
        else:
            yield None


def is_lost_after(miss: NotCached, store: IStreamStore, seq: int) -> Steps[bool]:
    """Wait for a message; return whether it is lost.

    :raises StoreFailed: it cannot be read at present.
    """
    try:
        yield from arrival(miss.ready)
    except StoreFailed:
        if seq not in store.lost:
            raise
        return True
    return False


def last_up_to(store: IStreamStore, subject: bytes, seq: int) -> int:
    """The last message of a subject at or before a sequence; 0 if there is none."""
    if isinstance(store, IndexedStream) and capabilities(store).fetches:
        return store.message_index.last_of(subject, seq)
    older = store.last_message(SubjectFilter([subject]), seq)
    return older.seq if older is not None else 0


def last_message(
    store: IStreamStore, selected: ISubjectFilter | None
) -> Steps[StoredMessage | None]:
    """Return the last message that a filter selects."""
    while True:
        is_simple = selected is None or selected.literal
        if selected is not None and not is_simple:
            last = yield from last_sequence(store, selected)
        elif selected is not None:
            last = known.last if (known := store.subject_state(selected.literal)) else 0
        elif isinstance(store, IndexedStream):
            last = store.message_index.last_matching(None, store.last_seq)
        else:
            last = store.last_seq
        try:
            if is_simple and not capabilities(store).has_plain_files:
                if (ready := fetch(store, last) if last else None) is not None:
                    raise NotCached(ready)
                return store.last_message(selected)
            message = load_now(store, last)
        except NotCached as miss:
            yield from arrival(miss.ready)
            continue
        except StoreFailed:
            if last not in store.lost or store.subject_of(last):
                raise
            message = None
        if message is not None or not last:
            return message
        # the message is damaged, or was removed in the meantime
