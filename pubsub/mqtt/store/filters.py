"""Finds the queues for a message.

Each device of a fleet has its own filters, but all have the same few *shapes*: that of
``devices.7.*.set`` is ``==*=``. Only one filter of a shape can match a subject, so it is looked up
by its text. The nodes of a tree would take more memory than all the rest of a session.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import TYPE_CHECKING

from pubsub.jetstream.extensions import COMPILED
from pubsub.mqtt.store.filter_tree import FilterTree
from pubsub.wire.mqtt.topics import Filter

if TYPE_CHECKING:
    from pubsub.mqtt.store.state import Queue

__all__ = ["CACHED", "LONGEST_CACHED", "FilterIndex"]

#: The subjects with cached matches, and the length of the longest one: at most some megabytes.
CACHED, LONGEST_CACHED = 8192, 256
#: Each shape takes time for each new subject, so filters of further or longer ones are in a tree.
_SHAPES, _LONGEST_SHAPE = 64, 32
_REST, _LITERAL = b">="


def shape_of(subject: bytes) -> bytes:
    """The shape of a filter; ``b""`` for one without wildcards, which needs none."""
    shape = b"".join([each if each in (b"*", b">") else b"=" for each in subject.split(b".")])
    return shape if shape.strip(b"=") else b""


Texts = dict

if COMPILED and not TYPE_CHECKING:
    from pubsub.mqtt.native.structures import Texts, shape_of


class FilterIndex:
    """The filters with QoS 1 or 2 of one account.

    :ivar tables: by the subject of each filter, its queues, or its only one.
    :ivar shapes: the number of filters with each shape, except those ``in_tree``.
    :ivar cache: results of :meth:`filters`.
    :ivar changed: is called with each filter that begins (1) or ends (-1).
    """

    def __init__(self) -> None:
        self.tables: dict[bytes, dict[Queue, None] | Queue] = Texts()
        self.shapes: dict[bytes, int] = {}
        self.in_tree: set[bytes] = set()
        self.cache: dict[bytes, list[bytes]] = {}
        self.changed: Callable[[bytes, int], None] | None = None
        self._tree = FilterTree()

    def add(self, subject: bytes, queue: Queue) -> None:
        """Add a filter, unless the queue has it."""
        table = self.tables.get(subject)
        if table is None:
            self.tables[subject] = queue
            self.cache.clear()
            if self.changed is not None:
                self.changed(subject, 1)
            if (shape := shape_of(subject)) in self.shapes:
                self.shapes[shape] += 1
            elif shape:
                self._add_shape(subject, shape)
        elif isinstance(table, dict):
            table[queue] = None
        elif table is not queue:
            self.tables[subject] = {table: None, queue: None}

    def _add_shape(self, subject: bytes, shape: bytes) -> None:
        if len(self.shapes) < _SHAPES and len(shape) <= _LONGEST_SHAPE:
            self.shapes[shape] = 1
            return
        self.in_tree.add(subject)
        for each in Filter(subject).subjects:
            self._tree.add(each, subject)

    def remove(self, subject: bytes, queue: Queue) -> None:
        """Remove a filter, if the queue has it."""
        table = self.tables.get(subject)
        if isinstance(table, dict):
            table.pop(queue, None)
        if table is not queue and table != {}:
            return
        del self.tables[subject]
        self.cache.clear()
        if self.changed is not None:
            self.changed(subject, -1)
        if subject in self.in_tree:
            self.in_tree.remove(subject)
            for each in Filter(subject).subjects:
                self._tree.remove(each, subject)
        elif shape := shape_of(subject):
            self.shapes[shape] -= 1
            if not self.shapes[shape]:
                del self.shapes[shape]

    def queues(self, subject: bytes) -> Collection[Queue]:
        """The queues that have a filter, which must exist."""
        table = self.tables[subject]
        return table if isinstance(table, dict) else (table,)

    def match(self, subject: bytes) -> list[Collection[Queue]]:
        """The queues of each filter that matches."""
        return [*map(self.queues, self.filters(subject))]

    def filters(self, subject: bytes) -> list[bytes]:
        """The filters that match. One may be there twice."""
        found = self.cache.get(subject)
        if found is None:
            found = self._look_up(subject) + self.search_tree(subject)
            if len(self.cache) >= CACHED:
                self.cache.clear()
            if len(subject) <= LONGEST_CACHED:
                self.cache[subject] = found
        return found

    def _look_up(self, subject: bytes) -> list[bytes]:
        texts, tokens = [subject], subject.split(b".", _LONGEST_SHAPE)
        for shape in self.shapes:
            more = len(shape) - len(tokens)
            fits = more <= 1 if shape[-1] == _REST else not more
            if fits and (shape[0] == _LITERAL or not subject.startswith(b"$")):
                key = [tokens[n] if k == _LITERAL else b"%c" % k for n, k in enumerate(shape)]
                texts.append(b".".join(key))
        return [each for each in texts if each in self.tables]

    def search_tree(self, subject: bytes) -> list[bytes]:
        """The filters ``in_tree`` that match."""
        found = self._tree.matching(subject) if self.in_tree else []
        return [each for each in found if each[:1] == b"$"] if subject[:1] == b"$" else found
