"""A message index whose uncommitted changes can be reverted, as a commit may fail."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from pubsub.jetstream.store.blocks import Removed, RemovedPart
from pubsub.jetstream.store.index import MessageIndex

__all__ = ["Mark", "RevocableIndex"]


class _Cleared(NamedTuple):
    """The state of an index before all its messages were removed."""

    last_seq: int
    state: dict[str, Any]


class Mark(NamedTuple):
    """A position in the changes of an index."""

    removals: int
    last_seq: int


class RevocableIndex(MessageIndex):
    """An index that can revert all changes since the last ``keep``."""

    def __init__(self, first_seq: int = 1) -> None:
        super().__init__(first_seq)
        #: The last permanent position. It never goes back: a kept sequence is not used again.
        self._kept = Mark(0, self.last_seq)
        self._removed: list[Removed | RemovedPart | _Cleared] = []
        #: whether there can be a ``_Cleared`` among them
        self._cleared = False
        #: ``removals`` of the last :meth:`hand_over`
        self._handed_over = 0

    def remove(self, seq: int) -> bytes:
        """Remove a message; return its subject, ``b""`` if it does not exist."""
        found = self.find(seq)
        if found is None:
            return b""
        subject, place = found
        self._removed.append(Removed(self.last_seq, seq, subject, self.size_at(seq), place))
        return super().remove(seq)

    def clear(self) -> None:
        """Remove all messages."""
        self._removed.append(_Cleared(self.last_seq, self.__dict__.copy()))
        self._cleared = True
        super().clear()

    def _discard(self, state: Mapping[str, Any]) -> None:
        """Do nothing yet: the state may be restored."""

    def _remove_from(self, number: int, seqs: Sequence[int]) -> RemovedPart:
        """Remove existing messages from one block."""
        removed = super()._remove_from(number, seqs)
        self._removed.append(removed)
        return removed

    @property
    def can_revert(self) -> bool:
        """Whether there are removals that are neither permanent nor handed over."""
        return bool(self._removed) and len(self._removed) > self._handed_over - self._kept.removals

    def hand_over(self) -> Mark:
        """Note that a write has all changes so far; return the position to keep if it succeeds."""
        self._handed_over = self._kept.removals + len(self._removed)
        return tuple.__new__(Mark, (self._handed_over, self.last_seq))

    def mark(self) -> Mark:
        """The current position."""
        # each commit needs one, and the constructor of a named tuple is Python code
        return tuple.__new__(Mark, (self._kept.removals + len(self._removed), self.last_seq))

    def keep(self, mark: Mark | None = None) -> None:
        """Make the changes up to a position permanent, by default all."""
        mark = mark or self.mark()
        assert self._kept.last_seq <= mark.last_seq <= self.last_seq
        if self.messages:
            assert self.messages <= self.last_seq - self.first_seq + 1
        else:
            assert self.first_seq == self.last_seq + 1
            assert not self.size
        if self._removed:
            count = mark.removals - self._kept.removals
            for each in self._removed[:count] if self._cleared else ():
                if isinstance(each, _Cleared):
                    super()._discard(each.state)
            del self._removed[:count]
            self._cleared = self._cleared and bool(self._removed)
        self._kept = mark

    def revert(self) -> None:
        """Revert all changes since the last ``keep``."""
        removed, kept = self._removed, self._kept
        for each in reversed(removed):
            self.forget_after(each.last_seq)
            if isinstance(each, _Cleared):
                self.__dict__.update(each.state)
            elif isinstance(each, RemovedPart):
                self._restore_part(each)
            else:
                self.restore(each.seq, each.subject, each.size, each.place)
        self.forget_after(kept.last_seq)
        self._removed, self._kept, self._handed_over = [], kept, 0

    def _restore_part(self, removed: RemovedPart) -> None:
        """Add messages that were removed together again."""
        block = removed.block
        for row, number in enumerate(removed.numbers):
            if number:
                seq, place = removed.start + block.position(row), block.base + block.place[row]
                self.restore(seq, removed.subjects[number], block.size[row], place)
