"""The common base of stores that find messages with a :class:`MessageIndex`."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, nullcontext
from typing import TYPE_CHECKING

from pubsub.jetstream.extensions import COMPILED
from pubsub.jetstream.store.blocks import BLOCK
from pubsub.store_interfaces import StoredMessage, StoreFailed, SubjectState

if COMPILED:
    from pubsub.jetstream.native.removal import find_firsts, remove_each

if TYPE_CHECKING:
    from pubsub.jetstream.store.index import MessageIndex
    from pubsub.store_interfaces import ISubjectFilter

__all__ = ["IndexedStream"]


class IndexedStream:
    """The methods of :class:`~pubsub.store_interfaces.IStreamStore` that search for messages.

    Subclasses load the messages. If ``load`` finds one damaged, it removes the message from the
    index before it raises ``StoreFailed``: then searches continue with the next one.
    """

    _index: MessageIndex

    @property
    def nbytes(self) -> int:
        """The bytes on the heap that grow with the stored messages."""
        return self._index.nbytes

    @property
    def message_index(self) -> MessageIndex:
        """The index of the messages."""
        return self._index

    @property
    def first_seq(self) -> int:
        """The sequence of the oldest message."""
        return self._index.first_seq

    @property
    def last_seq(self) -> int:
        """The last sequence that was used."""
        return self._index.last_seq

    @property
    def messages(self) -> int:
        """The number of messages."""
        return self._index.messages

    @property
    def size(self) -> int:
        """The size of all messages in bytes."""
        return self._index.size

    @property
    def subject_count(self) -> int:
        """The number of different subjects."""
        return self._index.subject_count

    def together(self) -> AbstractContextManager[None]:
        """Store messages together: nothing to do if each commit is atomic."""
        return nullcontext()

    def load(self, seq: int) -> StoredMessage | None:
        """Load a message by its sequence."""
        raise NotImplementedError

    def time_of(self, seq: int) -> int:
        """The time when a message was stored."""
        raise NotImplementedError

    def seq_at(self, time: int) -> int:
        """The first message stored at or after a time."""
        return self._index.seq_at(time, self.time_of)

    def subject_of(self, seq: int) -> bytes:
        """The subject of a message; ``b""`` if it does not exist."""
        found = self._index.find(seq)
        return b"" if found is None else found[0]

    def subjects_of(self, seqs: Sequence[int]) -> list[bytes]:
        """The same for several messages, which is much faster."""
        return self._index.subjects_of(seqs)

    def size_at(self, seq: int) -> int:
        """The bytes that an existing message adds to the stream."""
        return self._index.size_at(seq)

    def remove_each(self, seqs: Sequence[int], firsts: bool = True) -> None:
        """Remove several existing messages one by one with compiled code.

        This is faster than ``remove_all`` if they have different subjects.

        :param firsts: whether to find the new first messages of their subjects now.
        """
        raise NotImplementedError

    def _forget_each(self, seqs: Sequence[int], firsts: bool) -> None:
        """Remove messages from the index, like :meth:`remove_each`."""
        remove_each(self._index, seqs, BLOCK, firsts)

    def find_firsts(self, subjects: Iterable[bytes], most: int) -> tuple[list[int], list[bytes]]:
        """The first messages of the subjects that have one more than ``most``, and other subjects.

        This needs compiled code.
        """
        found: tuple[list[int], list[bytes]] = find_firsts(self._index, subjects, most)
        return found

    def next_seq(self, selected: ISubjectFilter | None, seq: int) -> int:
        """The sequence of the message that :meth:`next_message` finds; 0 if there is none."""
        return self._index.next_seq(selected, seq)

    def next_message(self, selected: ISubjectFilter | None, seq: int) -> StoredMessage | None:
        """The first undamaged message at or after a sequence that a filter selects."""
        return self._undamaged(self._index.next_seq, selected, seq)

    def last_message(
        self, selected: ISubjectFilter | None, seq: int | None = None
    ) -> StoredMessage | None:
        """The last undamaged message that a filter selects."""
        last = self.last_seq if seq is None else seq
        return self._undamaged(self._index.last_matching, selected, last)

    def _undamaged(
        self,
        find: Callable[[ISubjectFilter | None, int], int],
        selected: ISubjectFilter | None,
        seq: int,
    ) -> StoredMessage | None:
        """Load the first message that ``find`` returns and that is undamaged."""
        while found := find(selected, seq):
            try:
                return self.load(found)
            except StoreFailed:
                if found in self._index:
                    raise
        return None

    def subject_state(self, subject: bytes) -> SubjectState | None:
        """The first and last message of a subject, and their number."""
        return self._index.subject_state(subject)

    def subjects(self, selected: ISubjectFilter | None) -> Iterator[tuple[bytes, SubjectState]]:
        """The subjects that a filter selects."""
        return self._index.subjects(selected)

    def count(self, selected: ISubjectFilter | None, seq: int) -> int:
        """The number of messages that a filter selects."""
        return self._index.count(selected, seq)

    def oldest(self, size: int) -> Sequence[int]:
        """The first of the oldest messages that have ``size`` bytes together."""
        return self._index.oldest(size)

    def search(
        self, selected: ISubjectFilter | None, seq: int, most: int = BLOCK
    ) -> tuple[Sequence[int], int]:
        """Search a part of the stream for messages that a filter selects."""
        return self._index.search(selected, seq, most)
