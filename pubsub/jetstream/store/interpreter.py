"""What each kind of record does to a stream, for a restart and for a follower alike.

Each record overwrites a part of the state without reading it, and a message is stored only once. So
a range of records gives the state after the last one, even if it is applied to a state that already
has some of their effects.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterable
from typing import TYPE_CHECKING

from pubsub.jetstream.store.files import records

if TYPE_CHECKING:
    from pubsub.jetstream.store.files.records import Record
    from pubsub.jetstream.store.index import MessageIndex

__all__ = ["Interpreter"]


class Interpreter(ABC):
    """Turns records into changes. A subclass says where those go: a restart builds the state of
    records that are in its files, and a follower changes a store, which writes records of its own.

    :ivar last_time: that of the last sequence. It goes back if the writer's clock does.
    """

    index: MessageIndex
    last_time: int

    def interpret(self, record: Record, place: int = 0, size: int = 0) -> bool:
        """Apply a record; return False if its kind is no change of a stream.

        :param place: and ``size``: those of a message that is in the files already.
        """
        kind, _, _, seq, time, subject, _, payload = record
        if kind == records.MESSAGE:
            self._pass(seq - 1, is_implied=True)
            if seq > self.index.last_seq:
                self._append(record, place, size)
                self.last_time = time
        elif kind in (records.PROGRESS_CHANGED, records.PROGRESS):
            self._progress(subject.decode(), kind, payload)
        elif kind == records.FLOOR:
            self._raise_floor(seq)
        elif kind in (records.REMOVED, records.ERASED):
            self._remove(records.unpack_ranges(payload), erase=kind == records.ERASED)
        elif kind == records.SKIPPED:
            self._reach(seq, time)
        elif kind == records.STREAM:
            first_seq, last_time, config = records.unpack_stream(payload)
            self._reach(seq, last_time)
            self._raise_floor(first_seq)
            self._configure(config)
        elif kind in (records.CONSUMER, records.CONSUMER_REMOVED):
            self._set_consumer(subject.decode(), payload if kind == records.CONSUMER else None)
        else:
            return False
        return True

    def _reach(self, seq: int, time: int) -> None:
        self._pass(seq)
        if time and seq == self.index.last_seq:
            self.last_time = time

    @abstractmethod
    def _pass(self, seq: int, *, is_implied: bool = False) -> None:
        """Let all sequences up to this one be used.

        :param is_implied: whether the next message shows that, so that it needs no record.
        """

    @abstractmethod
    def _append(self, message: Record, place: int, size: int) -> None:
        """Add the message with the next sequence."""

    @abstractmethod
    def _remove(self, ranges: Iterable[tuple[int, int]], *, erase: bool) -> None:
        """Remove the messages that exist from the first to the last sequence of each range."""

    @abstractmethod
    def _raise_floor(self, seq: int) -> None:
        """Remove all messages below a sequence."""

    @abstractmethod
    def _configure(self, config: bytes) -> None:
        """Replace the configuration of the stream."""

    @abstractmethod
    def _set_consumer(self, name: str, config: bytes | None) -> None:
        """Add a consumer, or replace only its configuration; delete it for ``None``."""

    @abstractmethod
    def _progress(self, name: str, kind: int, payload: bytes) -> None:
        """Change the progress of a consumer, if that exists."""
