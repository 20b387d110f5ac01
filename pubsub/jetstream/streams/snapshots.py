"""Lets a reader load messages in steps, although they may be replaced between two steps."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from typing import TYPE_CHECKING

from pubsub.jetstream.streams.fetching import NotCached, load_now
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from pubsub.jetstream.streams.view import StreamView
    from pubsub.store_interfaces import StoredMessage

__all__ = ["Snapshot"]


class Snapshot:
    """A context in which some messages can be loaded: each is copied before it is removed.

    :param seqs: existing messages, in the order of the stream.
    :param room: the maximum bytes of the copies.
    :ivar is_outdated: whether a message was removed that was not cached.
    """

    def __init__(self, stream: StreamView, seqs: Sequence[int], room: int) -> None:
        self._stream = stream
        self._seqs = seqs
        self._room = room
        self.is_outdated = False
        #: the removed messages; ``None`` for one that could not be copied
        self._removed: dict[int, StoredMessage | None] = {}

    def __enter__(self) -> Snapshot:
        self._stream.watchers[self._removing] = None
        return self

    def __exit__(self, *exception: object) -> None:
        del self._stream.watchers[self._removing]

    @property
    def has_removals(self) -> bool:
        """Whether one of the messages was removed."""
        return bool(self._removed)

    def load(self, seq: int) -> StoredMessage | None:
        """Load one of the messages.

        :raises StoreFailed: it is damaged, or was removed without a copy.
        :raises NotCached: it is being fetched.
        """
        if seq not in self._removed:
            return load_now(self._stream.store, seq)
        message = self._removed[seq]
        if message is None:
            raise StoreFailed(f"message {seq} was removed during the request")
        return message

    def _removing(self, seqs: Sequence[int], replaced: bool) -> None:
        own, store = self._seqs, self._stream.store
        for seq in own[bisect_left(own, seqs[0]) : bisect_right(own, seqs[-1])]:
            if seqs[bisect_left(seqs, seq)] == seq and store.subject_of(seq):
                self._removed[seq] = self._copy(seq)

    def _copy(self, seq: int) -> StoredMessage | None:
        store = self._stream.store
        try:
            message = load_now(store, seq) if self._room > 0 else None
        except NotCached:
            self.is_outdated = True
            return None
        except StoreFailed:
            return None
        if message is not None:
            self._room -= len(message.headers) + len(message.payload)
        return message
