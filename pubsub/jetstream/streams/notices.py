"""Notifies the consumers of a stream that messages were removed.

A stream with many consumers notifies only those that select a message
(:mod:`~pubsub.jetstream.streams.selection`). These can still be many: a thousand watchers of a
bucket and a thousand replaced values are seconds of work. Such removals go to a backlog, which the
consumers read in steps. A consumer reads its part at once before it delivers or tells its state.
Publishers, purges, requests to delete a message and the removal of acknowledged messages wait while
the backlog is long, which keeps that part short.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from itertools import chain, groupby
from typing import TYPE_CHECKING, NamedTuple, TypeVar

if TYPE_CHECKING:
    from pubsub.jetstream.interfaces import IStreamObserver, IStreamReader
    from pubsub.jetstream.streams.arrivals import Arrivals
    from pubsub.jetstream.streams.selection import Pattern, Selection
    from pubsub.router_interfaces import Batch
    from pubsub.steps import Slices, Steps

    Receiver = Callable[[Batch, float], Steps[None] | None]

__all__ = ["Notices", "Subjects"]

#: The sequences of removed messages, by their subjects.
Subjects = Mapping[bytes, Sequence[int]]
_Recipient = TypeVar("_Recipient", "IStreamObserver", "IStreamReader")

#: Consumers are notified at once if their number times that of the messages is at most this. A
#: removal counts as ``_EACH`` more messages, because one turn can have hundreds of small ones.
_AT_ONCE, _EACH = 8192, 256
#: With more consumers than that, the number of them that are notified at once.
_SELECTING = 4
#: The number of messages at which the backlog is long, and the number of removals. A removal takes
#: 20 microseconds of a consumer that waits for the acknowledgement of the message.
_LONG, _MANY = 512, 128
#: The number of removals that the backlog can hold. Work waits only between two of its steps, so
#: this bounds the memory: above it, the oldest removal is passed to all consumers at once.
_MOST = 2048


class _Removal(NamedTuple):
    """Messages that were removed together; none for a purge."""

    seqs: Sequence[int]
    subjects: Subjects
    reason: str
    #: the messages that match each pattern; ``None`` if all consumers get all
    parts: Mapping[Pattern, _Removal] | None = None

    def by_subject(self) -> Subjects:
        return self.subjects

    def part_for(self, patterns: Sequence[Pattern]) -> _Removal | None:
        """The messages that match one of some patterns; ``None`` if there are none."""
        if self.parts is None:
            return self
        found = [*filter(None, map(self.parts.get, patterns))]
        if len(found) < 2:
            return found[0] if found else None
        subjects = dict(chain.from_iterable(each.subjects.items() for each in found))
        return _of_subjects(subjects, self.reason)


def _of_subjects(subjects: Subjects, reason: str) -> _Removal:
    return _Removal(sorted(chain.from_iterable(subjects.values())), subjects, reason)


_PURGE = _Removal((), {}, "")
#: A purge makes each consumer count its messages again, which takes as long as removing so many.
_PURGE_SIZE = 2048


class Notices:
    """The observers and readers of one stream, and the removals that they have not seen yet.

    :param slices: runs the steps in which they read the backlog.
    :ivar backlog: the removals that some have not seen; empty if all are up to date.
    """

    def __init__(self, slices: Slices, selection: Selection, arrivals: Arrivals) -> None:
        self._slices, self._selection, self._arrivals = slices, selection, arrivals
        self.backlog: list[_Removal] = []
        #: the number of the first removal in the backlog, and the messages of all
        self._first = self._size = 0
        #: The number of the first removal that each has not seen. If that is not in the backlog
        #: any more, the missing ones did not concern it.
        self._observers: dict[IStreamObserver, int] = {}
        self._readers: dict[IStreamReader, int] = {}
        self._prompt: dict[IStreamObserver, None] = {}
        self._spreading = False
        #: the last result of ``_take_unseen`` with its range and patterns; watchers share them
        self._joined: tuple[object, list[_Removal]] = None, []

    @property
    def end(self) -> int:
        """The number of removals that were ever added to the backlog."""
        return self._first + len(self.backlog)

    # recipients

    def add_observer(
        self, observer: IStreamObserver, filters: Sequence[str] = (), *, prompt: bool = False
    ) -> None:
        """Notify an observer of later removals.

        :param filters: select the messages that concern it; none for all. It may get others, too.
        :param prompt: notify it at once of each. Only a few observers may need this.
        """
        self._observers[observer] = self.end
        self._selection.add_observer(observer, filters)
        if prompt:
            self._prompt[observer] = None

    def remove_observer(self, observer: IStreamObserver) -> None:
        """End the notifications of an observer, if they have not ended already."""
        self._observers.pop(observer, None)
        self._selection.remove_observer(observer)
        self._prompt.pop(observer, None)

    def add_reader(self, reader: IStreamReader, filters: Sequence[str]) -> None:
        """Notify a consumer of later removals, or replace its filters; see :meth:`add_observer`."""
        self.update_reader(reader)
        self._readers[reader] = self.end
        self._selection.add_reader(reader, filters)

    def remove_reader(self, reader: IStreamReader) -> None:
        """End the notifications of a consumer."""
        del self._readers[reader]
        self._selection.remove_reader(reader)

    @contextmanager
    def promptly(self, observer: IStreamObserver) -> Iterator[None]:
        """Notify an observer at once while it reads the stream in steps."""
        self.update_observer(observer)
        self._prompt[observer] = None
        try:
            yield
        finally:
            self._prompt.pop(observer, None)

    # changes of the stream

    def defers(self, messages: int) -> bool:
        """Whether a removal of so many messages can go to the backlog."""
        consumers = len(self._readers)
        return bool(self.backlog) or (consumers > 1 and consumers * (messages + _EACH) > _AT_ONCE)

    def removed(self, seq: int, subject: bytes, reason: str) -> None:
        """One message was removed."""
        seqs = (seq,)
        if self._selection.is_used or self.defers(1):
            self._publish(_Removal(seqs, {subject: seqs}, reason))
            return
        for observer in self._observers:
            observer.removed(seq, subject)
        for reader in list(self._readers):
            reader.removed(seqs, reason)

    def remove_all(
        self,
        seqs: Sequence[int],
        subjects: Callable[[], Subjects],
        reason: str,
        remove: Callable[[], object],
    ) -> None:
        """Remove messages, and notify the consumers.

        :param subjects: reads their subjects from the store, which only works before ``remove``.
        """
        selection = self._selection
        if selection.is_used or self.defers(len(seqs)):
            wanted = selection or any(each.needs_subjects for each in self._observers)
            removal = _Removal(tuple(seqs), subjects() if wanted else {}, reason)
            remove()
            self._publish(removal)
            return
        for observer in self._observers:
            observer.removing(seqs, subjects)
        remove()
        for reader in list(self._readers):
            reader.removed(seqs, reason)

    def _publish(self, removal: _Removal) -> None:
        """Pass a removal to the consumers that select its messages, at once or by the backlog."""
        if not self._selection.is_used:
            self._append(removal)
            return
        parts = self._divide(removal)
        removal = _Removal(removal.seqs, removal.subjects, removal.reason, parts)
        members = sum(len(each.observers) + len(each.readers) for each in parts)
        if members and (self.backlog or (members > 2 * _SELECTING and self.defers(_size(removal)))):
            self._append(removal)
            return
        patterns = self._selection.patterns
        observers, readers = self._recipients([removal])
        for observer in observers:
            if part := removal.part_for(patterns.get(observer, ())):
                observer.removing(part.seqs, part.by_subject)
        for reader in readers:
            if part := removal.part_for(patterns.get(reader, ())):
                reader.removed(part.seqs, part.reason)

    def _divide(self, removal: _Removal) -> Mapping[Pattern, _Removal]:
        """Find the messages of each pattern, and take them out of its list."""
        selection = self._selection
        found: dict[Pattern, dict[bytes, Sequence[int]]] = {}
        for subject, seqs in removal.subjects.items() if selection else ():
            for pattern in selection.matching(subject):
                found.setdefault(pattern, {})[subject] = seqs
        parts = {selection.everything: removal}
        for pattern, subjects in found.items():
            part = parts[pattern] = _of_subjects(subjects, removal.reason)
            self._arrivals.removed(pattern, part.seqs)
        return parts

    def _recipients(
        self, removals: Sequence[_Removal]
    ) -> tuple[Collection[IStreamObserver], Collection[IStreamReader]]:
        """Those whom some removals concern."""
        patterns: dict[Pattern, object] = {}
        for removal in removals:
            if removal.parts is None:
                return [*self._observers], [*self._readers]
            patterns.update(removal.parts)
        observers: dict[IStreamObserver, None] = {}
        readers: dict[IStreamReader, None] = {}
        for pattern in patterns:
            observers.update(pattern.observers)
            readers.update(pattern.readers)
        return observers, readers

    def purged(self) -> None:
        """All messages but a few were removed. This concerns only the observers."""
        if self.defers(_PURGE_SIZE):
            self._append(_PURGE)
            return
        for observer in self._observers:
            observer.purged()

    def reverted(self, exists: Callable[[int], object]) -> None:
        """The store has lost changes: removed messages may exist again.

        :param exists: whether the store has the message with a sequence.
        """
        self._arrivals.restart()
        for observer in self._observers:
            self.update_observer(observer)
        # a consumer must not forget that it waits for the acknowledgements of these messages
        self.backlog[:] = [_still_missing(removal, exists) for removal in self.backlog]
        self._size, self._joined = sum(map(_size, self.backlog)), (None, [])
        for reader in list(self._readers):
            self.update_reader(reader)
        for observer in self._observers:
            observer.reverted()
        for reader in list(self._readers):
            reader.reverted()

    # the backlog

    def has_passed(self, end: int) -> bool:
        """Whether all consumers have seen the removals up to an earlier value of :attr:`end`."""
        return end <= self._first

    @property
    def is_long(self) -> bool:
        """Whether further removals have to wait."""
        return self._size >= _LONG or len(self.backlog) >= _MANY

    def make_room(self) -> Steps[None]:
        """Pass the backlog on in steps if it is long; otherwise return at once."""
        if self.is_long:
            yield from self._pass_all()

    def pause(self) -> Steps[None]:
        """End a step that has removed messages; if the backlog is long, pass it on first."""
        yield
        yield from self.make_room()

    def paced(self, receive: Receiver) -> Receiver:
        """Wrap a function that stores messages, so that it waits if the backlog is long.

        It waits only once for each call, as a purge could otherwise hold it up until its end.
        """
        has_waited = False

        def paced(batch: Batch, end: float) -> Steps[None] | None:
            nonlocal has_waited
            has_waited = bool(self.backlog) and self.is_long and not has_waited
            return self._pass_all() if has_waited else receive(batch, end)

        return paced

    def _append(self, removal: _Removal) -> None:
        self.backlog.append(removal)
        self._size += _size(removal)
        for observer in self._prompt:
            self.update_observer(observer)
        if len(self.backlog) > _MOST:
            self._pass_oldest()
        if not self._spreading:
            self._spreading = True
            self._slices.run(self._spread())

    def update_observer(self, observer: IStreamObserver, end: int = 0) -> None:
        """Pass an observer the removals that it has not seen.

        :param end: the number of the first removal to leave out; 0 for none.
        """
        unseen = self._take_unseen(self._observers, observer, end)
        if purged := _PURGE in unseen:
            # the observer counts what the store has now, so it must have seen all removals by then
            unseen += self._take_unseen(self._observers, observer)
        for removal in unseen:
            if removal.seqs:
                observer.removing(removal.seqs, removal.by_subject)
        if purged:
            observer.purged()

    def update_reader(self, reader: IStreamReader, end: int = 0) -> None:
        """The same as :meth:`update_observer` for a consumer."""
        for removal in self._take_unseen(self._readers, reader, end):
            if removal.seqs:
                reader.removed(removal.seqs, removal.reason)

    def _take_unseen(
        self, positions: dict[_Recipient, int], recipient: _Recipient, end: int = 0
    ) -> list[_Removal]:
        """Return the removals that a recipient has not seen, and count them as seen."""
        last = self._first + len(self.backlog)
        first, end = max(positions.get(recipient, last), self._first), end or last
        if first >= end:
            return []
        positions[recipient] = end
        patterns = self._selection.patterns[recipient]
        if self._joined[0] != (first, end, patterns):
            unseen = self.backlog[first - self._first : end - self._first]
            parts = [part for each in unseen if (part := each.part_for(patterns))]
            self._joined = (first, end, patterns), _join(parts) if len(parts) > 1 else parts
        return [*self._joined[1]]

    def _pass_oldest(self) -> None:
        end = self._first + 1
        observers, readers = self._recipients(self.backlog[:1])
        for observer in observers:
            self.update_observer(observer, end)
        for reader in readers:
            self.update_reader(reader, end)
        self._forget(end)

    def _pass_all(self) -> Steps[None]:
        """Pass the present backlog to the consumers that it concerns, in steps."""
        end = self.end
        found = self._recipients(self.backlog)
        observers, readers = deque(found[0]), deque(found[1])
        # Consumers that are deleted meanwhile are freed one by one; together they take 10 ms.
        del found
        while observers or readers:
            if self.has_passed(end):
                return
            if observers:
                self.update_observer(observers.popleft())
            else:
                self.update_reader(readers.popleft())
            yield
        self._forget(end)

    def _spread(self) -> Steps[None]:
        while self.backlog:
            yield from self._pass_all()
        self._spreading, self._joined = False, (None, [])

    def _forget(self, end: int) -> None:
        """Drop the removals before ``end``, which all have seen."""
        seen = max(end - self._first, 0)
        self._size -= sum(map(_size, self.backlog[:seen]))
        del self.backlog[:seen]
        self._first += seen


def _join(removals: Sequence[_Removal]) -> list[_Removal]:
    """Make one of small removals that follow each other: each costs a recipient as much as dozens
    of messages."""
    joined: list[_Removal] = []
    for (is_small, reason), group in groupby(removals, lambda r: (0 < _size(r) < _EACH, r.reason)):
        run = [*group]
        if not is_small or len(run) == 1:
            joined += run
            continue
        subjects: dict[bytes, list[int]] = {}
        for subject, seqs in chain.from_iterable(each.subjects.items() for each in run):
            subjects.setdefault(subject, []).extend(seqs)
        for seqs in subjects.values():
            seqs.sort()
        joined.append(_Removal(sorted(chain.from_iterable(r.seqs for r in run)), subjects, reason))
    return joined


def _size(removal: _Removal) -> int:
    return _PURGE_SIZE if removal is _PURGE else len(removal.seqs)


def _still_missing(removal: _Removal, exists: Callable[[int], object]) -> _Removal:
    if removal is _PURGE:
        return removal
    return removal._replace(seqs=[seq for seq in removal.seqs if not exists(seq)], parts=None)
