"""Keeps a source with new filters from copying again what its former filters have copied.

The *predecessors* of a source are those of the same origin that the update which added it has
removed, and their own predecessors. Their positions stay in the store, so the position of the new
source only names them. It reads the origin like any new source, and passes over the messages that a
predecessor has selected before its position. Where that is in doubt, the message is copied.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from pubsub.jetstream.filters import SubjectFilter, make_filter_in_steps
from pubsub.jetstream.origins.names import index_filters
from pubsub.jetstream.origins.positions import StoredPosition
from pubsub.jetstream.patterns import PatternTree
from pubsub.jetstream.streams.epochs import agreement
from pubsub.steps import for_each

if TYPE_CHECKING:
    from pubsub.jetstream.origins.names import Delivered
    from pubsub.jetstream.store.server_records import KeptRecord
    from pubsub.steps import Steps
    from pubsub.store_interfaces import IStreamStore

__all__ = ["Predecessor", "load_predecessors", "succeed"]

#: The most predecessors of a source. Each one lengthens its record, and the check of a message.
_MOST = 64


class Predecessor(NamedTuple):
    """The last position of a removed source, and its filter."""

    position: StoredPosition
    selected: SubjectFilter | None

    def reach(self, successor: StoredPosition) -> int:
        """The sequence up to which it has read the origin that its successor reads now."""
        own = self.position
        if not own.epochs:
            return own.seq if own.identity == successor.identity else 0
        # a stream that is restored from a backup has another identity, but the same epochs
        return agreement(own.epochs, successor.epochs, own.seq) or 0

    def selects(self, delivered: Delivered, subject: bytes) -> bool:
        """Whether it has copied a message within its :meth:`reach`."""
        # without epochs, only the time shows that the sequence has been used again
        if not self.position.epochs and 0 < self.position.landmark[1] < delivered.time:
            return False
        return self.selected is None or self.selected.matches(subject)


def succeed(position: StoredPosition, removed: Sequence[StoredPosition]) -> Steps[None]:
    """Let a source replace others of its origin, in steps."""
    for each in removed:
        position.replace(each)
        if not position.seq and each.seq and (yield from _covers(each.index, position.index)):
            # nothing before its position is new
            position.adopt(each)
        yield
    position.replaced = dict([*position.replaced.items()][-_MOST:])


def _covers(index: str, other: str) -> Steps[bool]:
    """Whether a source selects all messages that another one does."""
    tree, found = PatternTree[int](), set[bool]()
    yield from for_each(index_filters(index), lambda each: tree.add(each, 1))
    yield from for_each(index_filters(other), lambda each: found.add(any(tree.covering(each))))
    return False not in found


def load_predecessors(
    position: StoredPosition, store: IStreamStore, records: Mapping[str, KeptRecord]
) -> Steps[list[Predecessor]]:
    """Those that are ahead of a source, in steps."""
    found = []
    for index, seq in position.replaced.items():
        # one that was added again has made copies of its own since
        if seq > position.seq and (former := StoredPosition(index, store, records)).seq == seq:
            _, selected = yield from make_filter_in_steps(index_filters(index))
            found.append(Predecessor(former, selected))
    return found
