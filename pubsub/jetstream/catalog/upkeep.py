"""The meta leader gives streams other servers, when servers are removed, evacuated or added.

It changes only what is wanted; the streams' leaders do the rest. The work follows from the catalog,
so the next leader continues it.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from math import inf
from typing import TYPE_CHECKING

from twisted.internet.defer import DeferredList
from twisted.logger import Logger

from pubsub.jetstream.catalog.moves import is_unmovable, replaced
from pubsub.jetstream.catalog.state import share_of
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.fields import InvalidField
from pubsub.steps import Slices
from pubsub.wire.gojson import InvalidJson

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred
    from twisted.internet.interfaces import IReactorTime

    from pubsub.jetstream.catalog.meta import MetaGroup
    from pubsub.jetstream.catalog.records import ServerRecord, StreamRecord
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
        #: the servers at the last pass of this leader
        self._handled: Mapping[int, ServerRecord] = {}
        #: when the next pass is due for the same ones
        self._due = inf
        #: the warnings about the streams that this pass, and the last one, could not finish
        self._waiting: dict[tuple[str, str], str] = {}
        self._reported: dict[tuple[str, str], str] = {}
        meta.watch(self.consider)

    def close(self) -> None:
        """Stop."""
        self._slices.stop()

    def consider(self) -> None:
        """Begin a pass over all streams, if one may have to change."""
        meta, servers = self._meta, self._meta.catalog.servers
        if not meta.leads:
            self._handled, self._reported = {}, {}
            return
        is_due = servers != self._handled or self._due <= self._clock.seconds()
        if is_due and meta.is_current and not self._is_working:
            self._is_working, self._handled = True, {**servers}
            self._slices.run(self._pass())

    def _pass(self) -> Steps[None]:
        meta, self._waiting = self._meta, {}
        writes: list[Deferred[StreamRecord | None]] = []
        has_written = False
        try:
            for account, name in [each[:2] for each in meta.catalog.streams()]:
                if meta.leads and self._changed(meta.catalog.find(account, name)):
                    has_written = True
                    writes.append(meta.update(account, name, self._changed))
                if len(writes) >= _TOGETHER:
                    yield DeferredList(writes, consumeErrors=True)
                    writes = []
                yield
            yield DeferredList(writes, consumeErrors=True)
        finally:
            # a write may have failed, and a server may get room
            is_unfinished = has_written or self._waiting
            self._is_working, self._reported = False, self._waiting
            self._due = self._clock.seconds() + _AGAIN if is_unfinished else inf

    def _is_leaving(self, key: int) -> bool:
        catalog = self._meta.catalog
        return catalog.servers[key].evacuating if key in catalog.servers else key in catalog.removed

    def _changed(self, record: StreamRecord | None) -> StreamRecord | None:
        """Return the record with other servers; ``None`` if it stays."""
        if record is None or record.offline:
            return None
        changed = record
        with suppress(InvalidField, InvalidJson):
            for server in filter(self._is_leaving, record.wanted):
                changed = self._without(changed, server)
            if 0 < len(changed.wanted) < share_of(record).replicas:
                changed = self._completed(changed)
        return changed if changed != record else None

    def _without(self, record: StreamRecord, server: int) -> StreamRecord:
        meta = self._meta
        is_removed = server not in meta.catalog.servers
        # An empty stream in its place would hide the loss.
        reason = (
            "its only replica is on a removed server; bring that server back, or delete the stream"
        )
        if not is_removed or len(record.wanted) > 1:
            try:
                return replaced(meta, record, server, self._now())
            except ApiError:
                if is_removed:
                    return record._replace(wanted=tuple(k for k in record.wanted if k != server))
                reason = f"no other server can take the place of {meta.name_of(server)}"
                if is_unmovable(meta, record):
                    reason = f"the store of {meta.name_of(server)} supports no moves; use a backup"
        self._wait(record, f"is not moved: {reason}")
        return record

    def _completed(self, record: StreamRecord) -> StreamRecord:
        """Add servers to a stream that has lost some."""
        meta = self._meta
        config = meta.catalog.account(record.account).config(record.name)
        assert config is not None, "the record is that of the catalog"
        # a server that has not made its offers yet may have a replica
        is_offering = any(not s.adopted and meta.is_online(s.key) for s in self._handled.values())
        if is_offering or record.origin is not None or record.founding:
            self._wait(record, "")
            return record
        try:
            while len(record.wanted) < config.num_replicas:
                more = replace(config, num_replicas=len(record.wanted) + 1)
                record = record._replace(wanted=meta.place(more, "", record.wanted))
        except ApiError as error:
            count = f"{len(record.wanted)} of its {config.num_replicas}"
            self._wait(record, f"has only {count} replicas: {error}")
        return record

    def _wait(self, record: StreamRecord, warning: str) -> None:
        """Look at a stream again later; log a warning about it unless that is the last one."""
        key = record.account, record.name
        if warning and warning not in (self._waiting.get(key), self._reported.get(key)):
            self._log.warn(
                "Stream {account} > {stream} {warning}",
                account=record.account,
                stream=record.name,
                warning=warning,
            )
        self._waiting[key] = warning
