"""Finds the last message of all subjects that match a pattern, for conditions in headers.

A message is checked at once. For most patterns the tree of subjects has the answer at once, too.
For the others, and for the stores of plugins, the intake has it searched in steps before.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import TYPE_CHECKING

from pubsub.jetstream.filters import SubjectFilter
from pubsub.jetstream.streams.search import last_sequence
from pubsub.router.subjects import has_wildcard
from pubsub.steps import complete

if TYPE_CHECKING:
    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.steps import Steps

__all__ = ["LastSequences"]

#: The number of patterns in one step. Most take some microseconds, but each can take milliseconds.
_TOGETHER = 4


class LastSequences:
    """The last sequences of subjects and patterns in one stream."""

    def __init__(self, stream: StreamContext) -> None:
        self._stream = stream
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
        return complete(last_sequence(store, SubjectFilter([pattern])))

    def prepare(self, patterns: Collection[bytes]) -> Steps[None]:
        """Do in steps what would take long in the next calls of :meth:`find`."""
        self._prepared = {}
        store, commits = self._stream.store, self._stream.commits
        for number, pattern in enumerate(filter(has_wildcard, patterns), 1):
            while True:
                failed = commits.failed_last
                seq = yield from last_sequence(store, SubjectFilter([pattern]))
                if not commits.failure_since(failed):
                    break
            self._prepared[pattern] = seq, store.last_seq
            if number % _TOGETHER == 0:
                yield

    def clear(self) -> None:
        """Forget everything, as the store has lost changes, or the stream stops."""
        self._prepared = {}
