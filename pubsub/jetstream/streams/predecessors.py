"""The stored messages on which a new one depends: the total of a counter, or a schedule to end.

They are loaded before the checks of the new message, which call hooks and so cannot be repeated.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import TYPE_CHECKING

from pubsub.jetstream.streams.fetching import NotCached, arrival, load_now, prefetch
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from pubsub.steps import Steps
    from pubsub.store_interfaces import IStreamStore, StoredMessage

__all__ = ["Predecessors"]


class Predecessors:
    """The last messages of some subjects of one stream."""

    def __init__(self, store: IStreamStore) -> None:
        self._store = store
        self._loaded: dict[int, StoredMessage | StoreFailed | None] = {}

    def prepare(self, subjects: Collection[bytes]) -> Steps[None]:
        """Load the last messages of these subjects, in place of those from the last call."""
        store, loaded = self._store, self._loaded
        loaded.clear()
        while True:
            try:
                for subject in subjects:
                    if (known := store.subject_state(subject)) and (
                        seq := known.last
                    ) not in loaded:
                        loaded[seq] = load_now(store, seq)
            except NotCached as miss:
                if miss.is_new:
                    self.prefetch(subjects)
                try:
                    yield from arrival(miss.ready)
                except StoreFailed as error:
                    loaded[seq] = error
            except StoreFailed as error:
                # a corrupt message is gone now, but the new one has to be refused for it
                known = store.subject_state(subject)
                loaded[known.last if known else 0] = error
            else:
                return

    def prefetch(self, subjects: Collection[bytes]) -> None:
        """Begin to fetch the last messages of these subjects."""
        states = map(self._store.subject_state, subjects)
        prefetch(self._store, sorted(each.last for each in states if each))

    def load(self, subject: bytes) -> StoredMessage | None:
        """The last message of a subject.

        :raises StoreFailed: it cannot be read.
        :raises NotCached: it was not prepared, and is being fetched.
        """
        seq = known.last if (known := self._store.subject_state(subject)) else 0
        if seq not in self._loaded:
            return load_now(self._store, seq) if seq else None
        found = self._loaded[seq]
        if isinstance(found, StoreFailed):
            raise found
        return found

    def clear(self) -> None:
        """Forget the messages, as the store has lost changes."""
        self._loaded.clear()
