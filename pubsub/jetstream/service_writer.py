"""How an :class:`~pubsub.jetstream.interfaces.IStreamService` adds and removes its messages."""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial
from itertools import compress
from typing import TYPE_CHECKING, Any

from pubsub.jetstream.compiled import is_compiled_store
from pubsub.jetstream.store.files.stream import FileStream
from pubsub.jetstream.streams.context import BY_INTEREST

if TYPE_CHECKING:
    from pubsub.jetstream.streams.context import StreamContext

__all__ = ["ServiceWriter"]


class ServiceWriter:
    """Writes to a stream in any store, for a service that removes most messages again soon.

    It applies none of the stream's limits.

    :ivar compiled: the ``RunWriter``, which is :meth:`append` for compiled loops; ``None`` if they
        cannot use the store.
    """

    def __init__(self, stream: StreamContext) -> None:
        self._stream = stream
        store: Any = stream.store
        self._last_seq = store.last_seq
        self.compiled: Any = None
        self._remove_each = None
        if is_compiled_store(store):
            from pubsub.jetstream.native.run_writer import RunWriter

            self.compiled = RunWriter(store)
            self._remove_each = partial(store.remove_each, firsts=False)
        if isinstance(store, FileStream):
            store.log.is_queue = True

    def append(self, subject: bytes, headers: bytes, payload: bytes, time: int = 0) -> int:
        """Add a message, and return its sequence.

        :param time: a result of the stream's ``stamp``, if several messages share one.
        """
        stream = self._stream
        seq: int = stream.store.append(time or stream.stamp(), subject, headers, payload)
        return seq

    def remove(self, seqs: Iterable[int], *, awaited: bool) -> None:
        """Remove those of some messages that exist. ``awaited``: with the next commit."""
        stream = self._stream
        seqs = sorted(filter(None, seqs))
        read = getattr(stream.store, "subjects_of", None)
        existing = [*compress(seqs, read(seqs) if read else map(stream.store.subject_of, seqs))]
        stream.remove_all(existing, BY_INTEREST, self._remove_each, awaited=awaited)
        stream.count()

    def commit(self) -> bool:
        """Begin the commit of the messages that were added; return whether there are any."""
        stream = self._stream
        if self._last_seq == stream.store.last_seq:
            return False
        self._last_seq = stream.store.last_seq
        stream.appended()
        stream.count()
        return True
