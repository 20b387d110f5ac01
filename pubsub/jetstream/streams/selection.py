"""Finds the consumers of a stream that may select a subject, without asking all of them."""

from __future__ import annotations

from itertools import chain
from typing import TYPE_CHECKING

from pubsub.jetstream.patterns import PatternTree
from pubsub.router.subjects import is_valid_pattern

if TYPE_CHECKING:
    from collections.abc import Iterable

    from pubsub.jetstream.interfaces import IStreamReader
    from pubsub.jetstream.streams.context import StreamContext

__all__ = ["Selection"]

#: Up to this number of consumers, it is faster to ask each.
_FEW = 8
#: The number of filters of a consumer, and their characters, up to which they are indexed.
_FILTERS, _CHARACTERS = 4, 256
#: The number of consumers that are added to the index at once: about a millisecond.
_AT_ONCE = 128


class Selection:
    """An index of the filters of one stream's consumers, which is updated when it is used."""

    def __init__(self, stream: StreamContext) -> None:
        self._stream = stream
        #: the value of ``StreamContext.selection`` for which the index is valid
        self._valid_for = -1
        self._tree: PatternTree[IStreamReader] = PatternTree()
        self._indexed: dict[IStreamReader, tuple[str, ...]] = {}
        #: consumers without filters, with too many, or that the next call adds to the index
        self._others: list[IStreamReader] = []

    def candidates(self, subject: bytes) -> Iterable[IStreamReader]:
        """The consumers that select a subject, and maybe others. Some may occur several times."""
        readers = self._stream.readers
        # the origin of a mirror can send any subject
        if len(readers) <= _FEW or not is_valid_pattern(subject):
            return readers.values()
        if self._valid_for != self._stream.selection:
            self._update()
        return chain(self._others, self._tree.overlapping(subject.decode(errors="replace")))

    def _update(self) -> None:
        current = {reader: reader.config.filters for reader in self._stream.readers.values()}
        for reader in [each for each, known in self._indexed.items() if current.get(each) != known]:
            for pattern in {*self._indexed.pop(reader)}:
                self._tree.remove(pattern, reader)
        self._others, left = [], _AT_ONCE
        for reader, filters in current.items():
            if reader in self._indexed:
                continue
            if left and _is_simple(filters):
                left -= 1
                self._indexed[reader] = filters
                for pattern in filters:
                    self._tree.add(pattern, reader)
            else:
                self._others.append(reader)
        if left:
            self._valid_for = self._stream.selection


def _is_simple(filters: tuple[str, ...]) -> bool:
    """Whether to index these filters."""
    return (
        0 < len(filters) <= _FILTERS
        and sum(map(len, filters)) <= _CHARACTERS
        and all(each and each.isascii() for each in filters)
    )
