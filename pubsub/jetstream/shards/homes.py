"""The streams of an account whose shards are on several servers."""

from __future__ import annotations

from collections.abc import Callable, Collection
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING

from pubsub.jetstream import errors
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.lifecycle.local import LocalHomes
from pubsub.jetstream.lifecycle.shared import SharedCatalog
from pubsub.store_interfaces import CatalogRecord, StoreFailed
from pubsub.wire.gojson import go_json

if TYPE_CHECKING:
    from pubsub.jetstream.claims import SubjectClaims
    from pubsub.jetstream.lifecycle.account import JetStreamAccount
    from pubsub.jetstream.lifecycle.members import CatalogMembers
    from pubsub.jetstream.shards.catalog import KnownStreams, Shards
    from pubsub.jetstream.streams.config import StreamConfig
    from pubsub.steps import Steps

__all__ = ["ShardedHomes"]


class _AddedAgain(Exception):
    """A new stream has the name of one that was to be removed."""


class ShardedHomes(SharedCatalog, LocalHomes):
    """All streams of an account, of which this server has those in its shards."""

    def __init__(self, account: JetStreamAccount, shards: Shards, members: CatalogMembers) -> None:
        super().__init__(account)
        self._shards, self._members = shards, members
        #: the latest :meth:`remove` of streams that are still in the catalog
        self._removals: dict[str, object] = {}

    @property
    def _known(self) -> KnownStreams:
        return self._shards.known(self._account.name)

    def _listed(self) -> tuple[Collection[str], SubjectClaims]:
        return self._known.configs, self._known.subjects

    def is_responsible(self, stream: str) -> bool:
        """Whether this server has the shard of a stream, or the first one."""
        shard = self._shards.shard_of(self._account.name, stream) if stream else 0
        try:
            return self._shards.has(shard)
        except StoreFailed:
            raise ApiError(errors.CLUSTER_NOT_AVAIL) from None

    def _read_changes(self) -> Steps[None]:
        """Read the latest changes of the other servers."""
        try:
            yield from self._shards.refresh()
        except StoreFailed:
            raise ApiError(errors.CLUSTER_NOT_AVAIL) from None

    def find(self, stream: str) -> StreamConfig | None:
        """Return the configuration of a stream on any server."""
        return self._known.configs.get(stream)

    def record(self, config: StreamConfig) -> Steps[None]:
        """Add a stream to the catalog in the database, or replace its configuration."""
        record = go_json(config.to_json())
        yield from self._write(config.name, record, partial(self._check, config))
        self._removals.pop(config.name, None)

    def remove(self, stream: str) -> Steps[None]:
        """Return steps that remove a stream from the catalog in the database, unless a new one of
        this name has been added."""
        removal = self._removals[stream] = object()
        return self._remove(stream, removal)

    def _remove(self, stream: str, removal: object) -> Steps[None]:
        def check() -> Steps[None]:
            yield from ()
            if self._removals.get(stream) is not removal:
                raise _AddedAgain

        with suppress(_AddedAgain):
            try:
                yield from self._write(stream, b"", check)
            except ApiError:
                yield from check()
                self._shards.remove_later(self._account.name, stream)
                del self._removals[stream]
                raise
            self._removals.pop(stream, None)

    def _write(self, stream: str, record: bytes, check: Callable[[], Steps[None]]) -> Steps[None]:
        account = self._account.name
        change = CatalogRecord(account, stream, self._shards.shard_of(account, stream), record)
        try:
            yield from self._shards.write(change, check)
        except StoreFailed:
            raise ApiError(errors.CLUSTER_NOT_AVAIL) from None

    def _check(self, config: StreamConfig) -> Steps[None]:
        """Check a new or changed stream against those of other servers.

        :raises ApiError: it is not allowed beside them.
        """
        known, most = self._known, self._account.limits.max_streams
        if config.name not in known.configs and 0 <= most <= len(known.configs):
            raise ApiError(errors.MAXIMUM_STREAMS_LIMIT)
        yield from known.subjects.check(config.name, config.subjects)
