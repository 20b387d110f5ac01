"""Notifies the consumers of a stream of new messages.

A stream with few consumers notifies all, and each searches the store. A stream with many reads the
subject of each new message once, and adds its sequence to the patterns that match
(:mod:`~pubsub.jetstream.streams.selection`). Only their consumers are notified. These count and
find their messages in the lists of the patterns, and so never look at those of other consumers.

A consumer without a client is notified only before the beginning of such a list is dropped. Until
then it can count its messages at once when it is asked.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from itertools import chain, compress
from typing import TYPE_CHECKING

from pubsub.router.subjects import is_valid_literal
from pubsub.values.links import TURN

if TYPE_CHECKING:
    from collections.abc import Container, Iterable, Sequence

    from pubsub.jetstream.interfaces import IStreamObserver, IStreamReader
    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.jetstream.streams.selection import Pattern, Selection
    from pubsub.steps import Steps
    from pubsub.store_interfaces import IStreamStore, ISubjectFilter

__all__ = ["Arrivals", "by_subject"]

#: The largest number of consumers that are notified at once.
_READERS = 16
#: The number of messages whose subjects are read and looked up at once: up to two milliseconds.
_PART = 512
#: The number of sequences that a pattern keeps when its consumers have counted them; there are up
#: to twice as many. A consumer that is further behind searches the store.
_KEPT = 128


class Arrivals:
    """The new messages of one stream, for its consumers."""

    def __init__(self, stream: StreamContext, selection: Selection) -> None:
        self._stream, self._selection = stream, selection
        #: the value of ``visible`` when the last round of notifications began
        self._shown = stream.store.last_seq
        self._announcing = False

    def restart(self) -> None:
        """Let the lists begin after the last message: they were not kept, or have messages that the
        store has lost."""
        selection = self._selection
        selection.indexed = last = self._stream.store.last_seq
        self._shown = min(self._shown, self._stream.visible)
        selection.due = {}
        for pattern in selection if selection.is_used else ():
            self._interrupt(pattern, last)

    def _interrupt(self, pattern: Pattern, seq: int) -> None:
        """Let the consumers of a pattern search the store up to a sequence."""
        del pattern.recent[:]
        pattern.since, pattern.uncounted = seq, _KEPT
        self._selection.due[pattern] = self._stream.store.last_seq

    def joined(self, reader: IStreamReader) -> None:
        """A reader has new filters, which may select messages that are not durable yet."""
        last = self._stream.store.last_seq
        if self._selection.is_used and last > self._shown:
            self._selection.due.update(dict.fromkeys(self._selection.patterns[reader], last))

    def removed(self, pattern: Pattern, seqs: Sequence[int]) -> None:
        """Messages that match a pattern are being removed."""
        recent = pattern.recent
        for seq in seqs[bisect_right(seqs, pattern.since) :] if recent else ():
            at = bisect_left(recent, seq)
            if at < len(recent) and recent[at] == seq:
                del recent[at]
        if seqs[-1] > self._shown:
            # a value that is always replaced before it is durable has to be read ahead
            self._selection.due[pattern] = self._stream.store.last_seq

    # searching

    def search(
        self, observer: IStreamObserver, selected: ISubjectFilter | None, seq: int, most: int
    ) -> tuple[Sequence[int], int]:
        """The same as the store's ``search``, for the filter of an observer."""
        selection, store = self._selection, self._stream.store
        patterns = selection.patterns.get(observer) if selection.is_used else None
        if not patterns or patterns[0] is selection.everything or seq > selection.indexed + 1:
            return store.search(selected, seq, most)
        if seq > selection.indexed:
            self._read(store.last_seq)
        # the lists still have the messages that a purge has removed
        first, parts = max(seq, store.first_seq), []
        for pattern in patterns:
            if first <= pattern.since:
                return store.search(selected, seq, most)
            at = bisect_left(pattern.recent, first)
            if part := pattern.recent[at : at + most]:
                parts.append(part)
        found = parts[0] if len(parts) == 1 else sorted({*chain(*parts)})[:most]
        after = found[-1] if len(found) == most else selection.indexed
        return found, after + 1 if after < store.last_seq else 0

    def _read(self, last: int) -> None:
        """Add some more messages to the lists, up to a sequence."""
        selection, store = self._selection, self._stream.store
        if last == selection.indexed + 1 and is_valid_literal(subject := store.subject_of(last)):
            # the same for a single message, in less time
            only = selection.subjects
            for pattern in selection.matching(subject) if only is None or subject in only else ():
                pattern.recent.append(last)
                pattern.uncounted += 1
                selection.due[pattern] = max(selection.due.get(pattern, 0), last)
            selection.indexed = last
            return
        found, after = store.search(None, selection.indexed + 1, _PART) if selection else ((), 0)
        last = min(after - 1, last) if after else last
        subjects = by_subject(store, found[: bisect_right(found, last)], selection.subjects)
        added: dict[Pattern, list[int]] = {}
        unsure: set[Pattern] = set()
        for subject, seqs in subjects.items():
            patterns = selection.matching(subject)
            # the origin of a mirror can send any subject
            if patterns and not is_valid_literal(subject):
                unsure.update(patterns)
            for pattern in patterns:
                added.setdefault(pattern, []).extend(seqs)
        for pattern, seqs in added.items():
            pattern.recent.extend(sorted(seqs))
            pattern.uncounted += len(seqs)
            selection.due[pattern] = max(selection.due.get(pattern, 0), pattern.recent[-1])
            if pattern in unsure:
                self._interrupt(pattern, last)
        selection.indexed = last

    # notifications

    def announce(self) -> None:
        """More messages are visible: notify their consumers in steps."""
        if not self._announcing:
            self._announcing = True
            self._stream.account.slices.start(self._announce())

    def _announce(self) -> Steps[None]:
        stream, selection = self._stream, self._selection
        shown, seconds = 0, stream.clock.seconds
        end = seconds() + TURN / 3
        try:
            while shown != stream.visible:
                shown = stream.visible
                # a commit may fail between two steps
                while selection.is_used and selection.indexed < min(shown, stream.visible):
                    self._read(stream.visible)
                    if seconds() >= end:
                        yield
                        end = seconds() + TURN / 3
                readers, counted = self._take_due(min(shown, stream.visible))
                for number, reader in enumerate(readers, 1):
                    while not reader.added():
                        yield
                    if number % _READERS == 0 or (number < len(readers) and seconds() >= end):
                        yield
                        end = seconds() + TURN / 3
                for pattern in counted:
                    _shorten(pattern, shown)
        finally:
            self._announcing = False

    def _take_due(self, shown: int) -> tuple[Sequence[IStreamReader], Sequence[Pattern]]:
        """Return the readers to notify, and the patterns of which these are all readers."""
        selection, due = self._selection, self._selection.due
        new, self._shown = shown - self._shown, shown
        if not selection.is_used:
            return [*selection.readers], ()
        selection.due = {pattern: last for pattern, last in due.items() if last > shown}
        selection.everything.uncounted += new
        readers: dict[IStreamReader, None] = {}
        counted = []
        for pattern in (*due, selection.everything):
            if pattern.uncounted < _KEPT:
                readers.update(pattern.waiting)
            else:
                readers.update(pattern.readers)
                pattern.uncounted = _KEPT if pattern.since > shown else 0
                counted.append(pattern)
        return [*readers], counted


def by_subject(
    store: IStreamStore, seqs: Sequence[int], only: Container[bytes] | None = None
) -> dict[bytes, list[int]]:
    """The sequences of existing messages by their subjects.

    :param only: leave out other subjects, which then need no Python code.
    """
    read = getattr(store, "subjects_of", None)
    subjects = [*map(store.subject_of, seqs)] if read is None else read(seqs)
    messages: Iterable[tuple[int, bytes]] = zip(seqs, subjects, strict=True)
    if only is not None:
        messages = compress(messages, map(only.__contains__, subjects))
    found: dict[bytes, list[int]] = {}
    for seq, subject in messages:
        found.setdefault(subject, []).append(seq)
    return found


def _shorten(pattern: Pattern, counted: int) -> None:
    """Drop older sequences, of which the consumers have counted those up to one."""
    surplus = bisect_right(pattern.recent, counted) - _KEPT
    if surplus > 0:
        pattern.since = pattern.recent[surplus - 1]
        del pattern.recent[:surplus]
