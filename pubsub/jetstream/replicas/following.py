"""Does for the store of a follower what the account does for that of a running stream."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from pubsub.jetstream.fields import InvalidField
from pubsub.jetstream.streams.config import StreamConfig
from pubsub.jetstream.streams.memory_budget import Holdings, MemoryShare
from pubsub.jetstream.streams.notes import MessageNotes, as_long_as
from pubsub.store_interfaces import ICompressingStore, StoreFailed
from pubsub.wire.gojson import InvalidJson, decode_object

if TYPE_CHECKING:
    from pubsub.jetstream.replicas.replica import ReplicaSite
    from pubsub.store_interfaces import IStreamStore

__all__ = ["Following"]


class Following:
    """The configuration, the notes, and the bytes of one replica.

    :ivar config: that of the store; ``None`` if there is none, or it cannot be read.
    :ivar notes: complete for the store; ``None`` if they begin again with the next :meth:`update`.
    """

    def __init__(self, site: ReplicaSite, storage: str, account: str) -> None:
        self._site, self._storage = site, storage
        self.config: StreamConfig | None = None
        self.has_local_reads = False
        self.notes: MessageNotes | None = None
        #: the last notes that :meth:`complete` was called for
        self._completed: MessageNotes | None = None
        self._record = b""
        #: the bytes that count for the limits of the server
        self._stored = self._reserved = 0
        self._memory = MemoryShare(site.usage.memory, account)

    def begin(self, notes: MessageNotes | None = None) -> None:
        """Begin again, as the store is another one, or has changed without entries."""
        if self.notes is not None:
            self.notes.free(self._site.slices)
        self.notes, self._completed, self._record = notes, None, b""

    def update(self, store: IStreamStore | None, *, is_running: bool = False) -> None:
        """Notice the changes of the store.

        :param is_running: whether a stream runs on it, which counts its bytes and has the notes.
        """
        stored = reserved = 0
        if store is not None and store.config is not self._record:
            self._configure(store)
        if store is not None and not is_running:
            stored = store.size
            if self.config is not None:
                reserved = max(self.config.max_bytes, 0)
                self.notes = self.notes or MessageNotes(self.config, store, self._site.now())
                self.notes.applied(store, self._site.slices)
        usage = self._site.usage
        usage.stored[self._storage] += stored - self._stored
        usage.reserved[self._storage] += reserved - self._reserved
        self._stored, self._reserved = stored, reserved
        self._memory.hold(None if is_running or store is None else partial(self._holdings, store))

    def free_memory(self, copy: IStreamStore | None) -> int:
        """The bytes left beside a copy. It needs the reserve, since leaders fill the budget."""
        self._memory.count()
        beside = 0 if copy is self._memory.holdings().store else Holdings(copy).nbytes
        return self._memory.budget.room(True).free - beside

    def _holdings(self, store: IStreamStore) -> Holdings:
        notes = self.notes
        return Holdings(store) if notes is None else Holdings(store, notes.ids, notes.ttls)

    def complete(self, store: IStreamStore) -> None:
        """Read in the background what the notes lack, for as long as they are these."""
        notes = self.notes
        if notes is not None and notes is not self._completed:
            self._completed = notes
            if notes.unread or notes.ttls.unread:
                steps = as_long_as(lambda: self.notes is notes, notes.read(store, self._site.now))
                # the store reports its damage
                self._site.slices.run(steps).addErrback(lambda failure: failure.trap(StoreFailed))

    def _configure(self, store: IStreamStore) -> None:
        try:
            config = StreamConfig.from_json(decode_object(store.config), unknown=lambda name: None)
        except InvalidField, InvalidJson:
            # the start of the stream reports that
            config = None
        if self.notes is not None and (config is None or not self.notes.fits(config)):
            self.begin()
        self.config, self._record, stores = config, store.config, self._site.stores[self._storage]
        self.has_local_reads = config is not None and config.has_local_reads
        if config is not None and ICompressingStore.providedBy(stores):
            stores.compress(store, config.compression != "none")
