"""The base class for a store of streams in any ordered key-value database."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable
from copy import copy
from typing import TYPE_CHECKING, Any

from twisted.logger import Logger
from twisted.plugin import IPlugin
from zope.interface import alsoProvides, implementer

from pubsub.interfaces import IMetricsSource
from pubsub.jetstream.store.keyvalue.interfaces import IOrderedDatabase
from pubsub.jetstream.store.keyvalue.store import KeyValueStore
from pubsub.plugin_support.objects import check_object
from pubsub.store_interfaces import IStore, IStoreBackend

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred
    from twisted.internet.interfaces import IReactorTime

__all__ = ["KeyValueBackend"]

_log = Logger()


@implementer(IPlugin, IStoreBackend, IOrderedDatabase)
class KeyValueBackend(ABC):
    """A store in an ordered key-value database. A subclass sets ``name``, and defines ``connect``,
    ``get``, ``scan``, ``write`` and ``close``.

    These five run in a thread of the store's own, one at a time, and may block. They may raise any
    exception, which clients get as an error and ``/healthz`` reports. Keys have at most 27 bytes;
    a value has up to 8 bytes more than a message, or is a configuration.

    A subclass may also declare ``IMetricsSource``, whose ``collect`` runs in the reactor's thread.
    """

    #: the value of ``backend`` that selects it
    name: str
    #: the values of ``backend_options``, if the subclass declares them with ``options_type``
    options: Any = None

    @abstractmethod
    def connect(self, directory: str) -> None:
        """Open the database, and create it if it does not exist. No other program may write to it.

        :param directory: an existing directory for its files, which no other server uses.
        """

    @abstractmethod
    def get(self, key: bytes) -> bytes | None:
        """Return the value of a key; ``None`` if it does not exist."""

    @abstractmethod
    def scan(self, start: bytes, end: bytes) -> Iterable[tuple[bytes, bytes]]:
        """Return the keys from ``start`` up to but without ``end``, with their values, in the order
        of their bytes.

        A range can have millions of keys, and the caller may stop early, so use a generator. No
        other method is called until it has ended or is closed.
        """

    @abstractmethod
    def write(self, changes: Iterable[tuple[bytes, bytes | None]]) -> None:
        """Make all of these changes or none, even in a crash. Return when they are on disk.

        After an exception, the server finds out whether they were made, so they must not take
        effect later.

        :param changes: different keys, with their new values. ``None`` deletes a key, which need
            not exist.
        """

    @abstractmethod
    def close(self) -> None:
        """Close the database."""

    def open(
        self,
        directory: str,
        clock: IReactorTime,
        in_thread: Callable[..., Deferred[object]],
        sync_interval: float = 0.0,
        options: Any = None,
    ) -> IStore:
        """Called by the server; do not override it. The store uses a shallow copy of this object,
        so that the servers of one process can share a plugin."""
        label = f"jetstream: the store {self.name!r}"
        check_object(self, label, IOrderedDatabase, iterated=["scan"])
        if sync_interval:
            _log.warn("The store {name!r} syncs each commit, despite sync_interval", name=self.name)
        own = copy(self)
        if options is not None:
            own.options = options
        store = KeyValueStore(own, self.name, directory, clock, in_thread)
        if IMetricsSource.providedBy(own):
            vars(store)["collect"] = IMetricsSource(own).collect
            alsoProvides(store, IMetricsSource)
        return store
