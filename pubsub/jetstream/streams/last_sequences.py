"""Finds the last message of all subjects that match a pattern, for conditions in headers.

Stores have no index for patterns, and a stream can have millions of subjects. But clients use many
patterns of one *shape*, such as ``cart.17.*`` and ``cart.18.*``, and each subject matches at most
one pattern of a shape. So one pass over the subjects finds the last messages of all these patterns,
and later messages keep the result current.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import TYPE_CHECKING

from pubsub.jetstream.filters import SubjectFilter
from pubsub.jetstream.streams.search import each_subject
from pubsub.router.large_dicts import BytesDict
from pubsub.router.subjects import has_wildcard, is_valid_pattern
from pubsub.steps import complete

if TYPE_CHECKING:
    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.steps import Steps
    from pubsub.store_interfaces import SubjectState

__all__ = ["LastSequences"]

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
        if len(tokens) == len(shape):
            pattern = b".".join([kind or token for kind, token in zip(shape, tokens, strict=True)])
            if seq > self.last.get(pattern, 0):
                self.last[pattern] = seq


class LastSequences:
    """The last sequences of subjects and patterns in one stream."""

    def __init__(self, stream: StreamContext) -> None:
        self._stream = stream
        #: the most recently used one last
        self._indexes: dict[_Shape, _Index] = {}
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
            if number % _MESSAGES == 0:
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
        stream, store = self._stream, self._stream.store
        shape = tuple([token if token in (b"*", b">") else b"" for token in pattern.split(b".")])
        while True:
            failed = stream.commits.failed_last
            index = yield from self._index(shape)
            seq = index.last.get(pattern, 0)
            if seq >= store.first_seq and not store.subject_of(seq):
                yield from self._search_again(index, pattern)
            elif not stream.commits.failure_since(failed):
                return seq if seq >= store.first_seq else 0
            if stream.commits.failure_since(failed):
                self.clear()

    def _search_again(self, index: _Index, pattern: bytes) -> Steps[None]:
        """Find the last message of a pattern, after the one in the index was removed."""
        last = 0

        def add(subject: bytes, state: SubjectState) -> None:
            nonlocal last
            last = max(last, state.last)

        yield from each_subject(self._stream.store, SubjectFilter([pattern]), add)
        index.last[pattern] = last

    def _index(self, shape: _Shape) -> Steps[_Index]:
        """Return the index of a shape, with all messages so far."""
        store = self._stream.store
        index = self._indexes.get(shape)
        if index is not None and (
            max(len(index.last), store.last_seq - index.seq) > 2 * store.subject_count + _SURPLUS
        ):
            self._drop(shape)
            index = None
        if index is None:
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
