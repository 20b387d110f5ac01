"""The meta leader gives streams other servers, when servers are removed, evacuated or added.

It changes only what is wanted; the streams' leaders do the rest. The work follows from the catalog,
so the next leader continues it.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING

from twisted.internet.defer import DeferredList
from twisted.logger import Logger

from pubsub.gojson import InvalidJson
from pubsub.jetstream.catalog.moves import replaced
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.fields import InvalidField
from pubsub.steps import Slices

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred
    from twisted.internet.interfaces import IReactorTime

    from pubsub.jetstream.catalog.meta import MetaGroup
    from pubsub.jetstream.catalog.records import StreamRecord
    from pubsub.steps import Steps

__all__ = ["CatalogUpkeep"]

#: The number of changes that wait for their commit together.
_TOGETHER = 256
#: Seconds after which streams that have found no other server are looked at again.
_AGAIN = 10.0


class CatalogUpkeep:
    """Keeps the streams on servers that are meant to have some."""

    _log = Logger()

    def __init__(self, meta: MetaGroup, clock: IReactorTime, now: Callable[[], int]) -> None:
        self._meta = meta
        self._clock = clock
        self._now = now
        self._slices = Slices(clock)
        self._is_working = False
        #: the servers that were seen, and those of them that streams with too few may get
        self._known: set[int] = set()
        self._new: set[int] = set()
        #: the leaving servers at the last pass, and when the next one is due for the same ones
        self._handled: Collection[int] = ()
        self._due = 0.0
        self._reported: set[tuple[str, str]] = set()
        meta.watch(self.consider)

    def close(self) -> None:
        """Stop."""
        self._slices.stop()

    def consider(self) -> None:
        """Begin a pass over all streams, if one may have to change."""
        meta, catalog = self._meta, self._meta.catalog
        if meta.is_known:
            self._new |= catalog.servers.keys() - self._known if self._known else set()
            self._known = set(catalog.servers)
            self._new &= self._known
        if meta.leader and meta.leader != meta.server:
            self._new.clear()
        if not meta.leads or not meta.is_current or self._is_working:
            return
        evacuating = [key for key, server in catalog.servers.items() if server.evacuating]
        leaving = {key for key in (*evacuating, *catalog.removed) if catalog.load[key, "streams"]}
        if self._new or (
            leaving and (leaving != self._handled or self._due <= self._clock.seconds())
        ):
            self._is_working, self._handled, new, self._new = True, leaving, self._new, set()
            self._slices.run(self._pass(leaving, new))

    def _pass(self, leaving: Collection[int], new: Collection[int]) -> Steps[None]:
        meta = self._meta
        writes: list[Deferred[StreamRecord | None]] = []
        try:
            for account, name in [each[:2] for each in meta.catalog.streams()]:
                if meta.leads and self._changed(meta.catalog.find(account, name), leaving, new):
                    writes.append(
                        meta.update(account, name, lambda it: self._changed(it, leaving, new))
                    )
                if len(writes) >= _TOGETHER:
                    yield DeferredList(writes, consumeErrors=True)
                    writes = []
                yield
            yield DeferredList(writes, consumeErrors=True)
        finally:
            self._is_working, self._due = False, self._clock.seconds() + _AGAIN

    def _changed(
        self, record: StreamRecord | None, leaving: Collection[int], new: Collection[int]
    ) -> StreamRecord | None:
        """Return the record with other servers; ``None`` if it stays."""
        if record is None or record.offline:
            return None
        changed = record
        with suppress(InvalidField, InvalidJson):
            for server in [key for key in record.wanted if key in leaving]:
                changed = self._without(changed, server)
            if new and record.origin is None:
                changed = self._completed(changed, new)
        return changed if changed != record else None

    def _without(self, record: StreamRecord, server: int) -> StreamRecord:
        is_removed = server not in self._meta.catalog.servers
        # An empty stream in its place would hide the loss.
        reason = "its only replica is on a removed server; let that return, or delete the stream"
        if not is_removed or len(record.wanted) > 1:
            try:
                return replaced(self._meta, record, server, self._now())
            except ApiError:
                if is_removed:
                    return record._replace(wanted=tuple(k for k in record.wanted if k != server))
                reason = f"no other server can take the place of {self._meta.name_of(server)}"
        if record[:2] not in self._reported:
            self._reported.add((record.account, record.name))
            self._log.warn(
                "Stream {account} > {stream} is not moved: {reason}",
                account=record.account,
                stream=record.name,
                reason=reason,
            )
        return record

    def _completed(self, record: StreamRecord, new: Collection[int]) -> StreamRecord:
        """Add new servers to a stream that has lost some."""
        meta = self._meta
        config = meta.catalog.account(record.account).config(record.name)
        avoid = meta.catalog.servers.keys() - set(new)
        with suppress(ApiError):
            while config is not None and 0 < len(record.wanted) < config.num_replicas:
                more = replace(config, num_replicas=len(record.wanted) + 1)
                record = record._replace(wanted=meta.place(more, "", record.wanted, avoid))
        return record
