"""An index from subjects to the consumers of a stream that select them.

Consumers with the same filter share a :class:`Pattern`. A subject matches few patterns, however
many consumers there are, so the work for a message begins with those.

There are two kinds of members. An *observer* is the cursor of a consumer, which counts the
undelivered messages, or the stream's scheduler. A *reader* is the consumer itself, which delivers
messages and keeps the unacknowledged ones.
"""

from __future__ import annotations

from array import array
from typing import TYPE_CHECKING

from pubsub.jetstream.patterns import PatternTree
from pubsub.router.subjects import has_wildcard, is_valid_pattern

if TYPE_CHECKING:
    from collections.abc import Collection, Container, Iterable, Iterator, Sequence

    from pubsub.jetstream.interfaces import IStreamObserver, IStreamReader

__all__ = ["Pattern", "Selection"]

#: Up to this number of consumers, it is faster to ask each than to look up each subject.
FEW = 8
#: The number of filters of a consumer, and their characters, up to which they are indexed: this
#: takes two milliseconds. A consumer with more is asked about every message.
_FILTERS, _CHARACTERS = 256, 16_384


class Pattern:
    """A filter, and the consumers that have it.

    :ivar waiting: the readers that have a client for a new message.
    :ivar recent: the sequences of the stored messages that match and come after ``since``, as far
        as :class:`~pubsub.jetstream.streams.arrivals.Arrivals` has read the stream.
    :ivar uncounted: about the number of matching messages since all readers were notified.
    """

    __slots__ = ("observers", "readers", "recent", "since", "text", "uncounted", "waiting")

    def __init__(self, text: str, since: int) -> None:
        self.text = text
        self.observers: dict[IStreamObserver, None] = {}
        self.readers: dict[IStreamReader, None] = {}
        self.waiting: dict[IStreamReader, None] = {}
        self.recent = array("Q")
        self.since = since
        self.uncounted = 0


class Selection:
    """The filters of one stream's consumers.

    :ivar everything: has the members without filters, and those whose filters are not indexed.
    :ivar patterns: those of each member: only ``everything``, or only other ones.
    :ivar is_used: whether there are so many consumers that subjects have to be looked up.
    :ivar indexed: the last sequence that ``recent`` of the patterns covers while ``is_used``.
    :ivar due: the patterns whose readers are notified after each commit, until this sequence is
        visible.
    """

    def __init__(self) -> None:
        self.everything = Pattern(">", 0)
        self.patterns: dict[IStreamObserver | IStreamReader, tuple[Pattern, ...]] = {}
        self.readers: dict[IStreamReader, None] = {}
        self.is_used = False
        self.indexed = 0
        self.due: dict[Pattern, int] = {}
        self._by_text: dict[str, Pattern] = {}
        self._literals: dict[bytes, Pattern] = {}
        self._tree: PatternTree[Pattern] = PatternTree()

    def __iter__(self) -> Iterator[Pattern]:
        """The patterns besides ``everything``."""
        return iter(self._by_text.values())

    def __len__(self) -> int:
        return len(self._by_text)

    @property
    def subjects(self) -> Container[bytes] | None:
        """The only subjects that the patterns match; ``None`` if one has wildcards."""
        return self._literals if len(self._literals) == len(self._by_text) else None

    # members

    def add_observer(self, observer: IStreamObserver, filters: Sequence[str]) -> None:
        """Add an observer, or replace its filters."""
        self.remove_observer(observer)
        for pattern in self._join(observer, filters):
            pattern.observers[observer] = None

    def remove_observer(self, observer: IStreamObserver) -> None:
        """Remove an observer, if it was not removed already."""
        for pattern in self.patterns.pop(observer, ()):
            del pattern.observers[observer]
            self._drop_if_unused(pattern)

    def add_reader(self, reader: IStreamReader, filters: Sequence[str]) -> None:
        """Add a reader that is waiting, or replace its filters."""
        self.remove_reader(reader)
        for pattern in self._join(reader, filters):
            pattern.readers[reader] = pattern.waiting[reader] = None
        self.readers[reader] = None
        self.is_used = len(self.readers) > FEW

    def remove_reader(self, reader: IStreamReader) -> None:
        """Remove a reader, if it was not removed already."""
        for pattern in self.patterns.pop(reader, ()):
            del pattern.readers[reader]
            pattern.waiting.pop(reader, None)
            self._drop_if_unused(pattern)
        self.readers.pop(reader, None)
        self.is_used = len(self.readers) > FEW

    def set_waiting(self, reader: IStreamReader, waits: bool) -> None:
        """Record whether a reader has a client for a new message."""
        patterns = self.patterns[reader]
        for pattern in patterns if waits != (reader in patterns[0].waiting) else ():
            if waits:
                pattern.waiting[reader] = None
            else:
                del pattern.waiting[reader]

    def _join(
        self, member: IStreamObserver | IStreamReader, filters: Sequence[str]
    ) -> tuple[Pattern, ...]:
        texts = dict.fromkeys(map(_key, filters)) if _is_indexed(filters) else ()
        patterns = self.patterns[member] = tuple(map(self._pattern, texts)) or (self.everything,)
        return patterns

    def _pattern(self, text: str) -> Pattern:
        pattern = self._by_text.get(text)
        if pattern is None:
            pattern = self._by_text[text] = Pattern(text, self.indexed)
            self._tree.add(text, pattern)
            if not has_wildcard(subject := text.encode("latin-1")):
                self._literals[subject] = pattern
        return pattern

    def _drop_if_unused(self, pattern: Pattern) -> None:
        if not (pattern.observers or pattern.readers or pattern is self.everything):
            del self._by_text[pattern.text]
            self.due.pop(pattern, None)
            self._tree.remove(pattern.text, pattern)
            self._literals.pop(pattern.text.encode("latin-1"), None)

    # look-ups

    def matching(self, subject: bytes) -> Sequence[Pattern]:
        """The patterns besides ``everything`` that match the subject of a message. If that is no
        valid literal subject, there may be others, too."""
        if len(self._literals) == len(self._by_text):
            return (self._literals[subject],) if subject in self._literals else ()
        return self._tree.matching(subject.decode("latin-1"))

    def candidates(self, subject: bytes) -> Iterator[IStreamReader]:
        """The readers that select a subject, and maybe others. Some may occur several times."""
        if not self.is_used:
            yield from self.readers
            return
        for pattern in (*self.matching(subject), self.everything):
            yield from pattern.readers

    def overlapping(self, text: str) -> Iterable[Pattern]:
        """The patterns besides ``everything`` that can match the same message as a valid filter."""
        return self._tree.overlapping(_key(text))

    def readers_for(self, text: str) -> Collection[IStreamReader]:
        """The readers that can select the same message as a filter, and maybe others."""
        if not is_valid_pattern(text.encode()):
            return [*self.readers]
        found = dict(self.everything.readers)
        for pattern in self.overlapping(text):
            found.update(pattern.readers)
        return found


def _key(text: str) -> str:
    """A filter with one character for each byte, as subjects need not be UTF-8."""
    return text if text.isascii() else text.encode().decode("latin-1")


def _is_indexed(filters: Sequence[str]) -> bool:
    return (
        len(filters) <= _FILTERS
        and sum(map(len, filters)) <= _CHARACTERS
        and all(each != ">" and is_valid_pattern(each.encode()) for each in filters)
    )
