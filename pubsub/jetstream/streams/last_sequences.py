"""Finds the last message of all subjects that match a pattern, for conditions in headers.

For most patterns, the tree of subjects or the last messages have the answer at once. For others,
such as ``*.paid.*`` among many first tokens, and in the stores of plugins, all subjects are
compared. If that happens again and again, the *shape* of the pattern gets an index. Each subject
matches at most one pattern of a shape, such as ``*.paid.*`` and ``*.sent.*``. So one pass over the
subjects finds the last messages of all these patterns, and later messages keep the result current.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import TYPE_CHECKING

from pubsub.jetstream.filters import SubjectFilter
from pubsub.jetstream.store import queries
from pubsub.jetstream.store.indexed import IndexedStream
from pubsub.jetstream.streams.search import each_subject, last_sequence
from pubsub.router.large_dicts import BytesDict
from pubsub.router.subjects import has_empty_token, has_wildcard, is_valid_pattern
from pubsub.steps import complete

if TYPE_CHECKING:
    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.steps import Steps

__all__ = ["LastSequences"]

#: The number of patterns in one step. Most take some microseconds, but each can take milliseconds.
_TOGETHER = 4
#: The number of searches among all subjects after which an index is built, in about the same time.
_SEARCHES = 32
#: The number of shapes of a stream that have an index. Each can have an entry for each subject.
_SHAPES = 4
#: The number of messages that are added to an index at once.
_MESSAGES = 256
#: An index is built again if it has this many entries more than twice the number of subjects.
_SURPLUS = 1024

#: The tokens of a pattern, with ``b""`` for those that are no wildcards.
_Shape = tuple[bytes, ...]


class _Index:
    """The last messages of the patterns with one shape.

    :ivar last: by pattern. No later message up to ``seq`` matches, but this one may be removed.
    """

    def __init__(self, shape: _Shape, seq: int) -> None:
        self._shape = shape
        self.seq = seq
        self.last: BytesDict[bytes, int] = BytesDict()

    def add(self, subject: bytes, seq: int) -> None:
        shape = self._shape
        tokens = subject.split(b".", len(shape) - 1 if shape[-1] == b">" else -1)
        if len(tokens) == len(shape) and not has_empty_token(subject):
            pattern = b".".join([kind or token for kind, token in zip(shape, tokens, strict=True)])
            if seq > self.last.get(pattern, 0):
                self.last[pattern] = seq


class LastSequences:
    """The last sequences of subjects and patterns in one stream."""

    def __init__(self, stream: StreamContext) -> None:
        self._stream = stream
        #: the most recently used one last
        self._indexes: dict[_Shape, _Index] = {}
        #: the searches among all subjects since the last index was built
        self._searches = 0
        #: the results of :meth:`prepare`, each with the last sequence of the stream at that time
        self._prepared: dict[bytes, tuple[int, int]] = {}

    def find(self, pattern: bytes) -> int:
        """The sequence of the last message whose subject matches; 0 if there is none."""
        store = self._stream.store
        if not has_wildcard(pattern):
            known = store.subject_state(pattern)
            return known.last if known is not None else 0
        seq, last_seq = self._prepared.get(pattern, (0, -1))
        if last_seq == store.last_seq and (not seq or store.subject_of(seq)):
            return seq
        return complete(self._search(pattern))

    def prepare(self, patterns: Collection[bytes]) -> Steps[None]:
        """Do in steps what would take long in the next calls of :meth:`find`."""
        self._prepared = {}
        for number, pattern in enumerate(filter(has_wildcard, patterns), 1):
            seq = yield from self._search(pattern)
            self._prepared[pattern] = seq, self._stream.store.last_seq
            if number % _TOGETHER == 0:
                yield

    def clear(self) -> None:
        """Forget everything, as the store has lost changes, or the stream stops."""
        self._prepared = {}
        for shape in [*self._indexes]:
            self._drop(shape)

    def _drop(self, shape: _Shape) -> None:
        self._stream.account.slices.empty(self._indexes.pop(shape).last)

    def _search(self, pattern: bytes) -> Steps[int]:
        if not is_valid_pattern(pattern):
            return 0
        store, commits, selected = (
            self._stream.store,
            self._stream.commits,
            SubjectFilter([pattern]),
        )
        if isinstance(store, IndexedStream):
            seq = queries.last_at_once(store.message_index, selected, briefly=True)
            if seq is not None:
                return seq
        shape = tuple([token if token in (b"*", b">") else b"" for token in pattern.split(b".")])
        while True:
            failed = commits.failed_last
            index = yield from self._index(shape)
            seq = 0 if index is None else index.last.get(pattern, 0)
            if index is None or (seq >= store.first_seq and not store.subject_of(seq)):
                seq = yield from last_sequence(store, selected)
                if index is not None:
                    index.last[pattern] = seq
            if not commits.failure_since(failed):
                return seq if seq >= store.first_seq else 0
            self.clear()

    def _index(self, shape: _Shape) -> Steps[_Index | None]:
        """Return the index of a shape, with all messages so far, if it is worth one."""
        store = self._stream.store
        index = self._indexes.get(shape)
        if index is not None and (
            len(index.last) > 2 * store.subject_count + _SURPLUS
            # a search takes less time than the messages since its last use
            or store.last_seq - index.seq > store.subject_count // _SEARCHES + _SURPLUS
        ):
            self._drop(shape)
            index = None
        if index is None:
            self._searches = (self._searches + 1) % _SEARCHES
            if self._searches:
                return None
            index = new = _Index(shape, store.last_seq)
            yield from each_subject(
                store, None, lambda subject, state: new.add(subject, state.last)
            )
        while index.seq < store.last_seq:
            found, seq = store.search(None, index.seq + 1, _MESSAGES)
            for each in found:
                index.add(store.subject_of(each), each)
            index.seq = seq - 1 if seq else store.last_seq
            if seq:
                yield
        self._indexes.pop(shape, None)
        self._indexes[shape] = index
        if len(self._indexes) > _SHAPES:
            self._drop(next(iter(self._indexes)))
        return index
