"""Checks and admits the new, restored and updated streams of one account."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING

from twisted.internet.defer import Deferred

from pubsub.jetstream import errors
from pubsub.jetstream.errors import ApiError, OutcomeUnknown
from pubsub.jetstream.lifecycle.host import HostedStream
from pubsub.jetstream.streams.config import FILE, StreamConfig
from pubsub.jetstream.streams.rules import check_stream, check_update
from pubsub.jetstream.streams.stream import Stream
from pubsub.jetstream.usage import (
    check_reservation,
    count_reserved,
    release,
    reserve,
)
from pubsub.steps import awaited, difference
from pubsub.store_interfaces import ICompressingStore, StoreFailed
from pubsub.values.marks import marks_of, with_marks_of
from pubsub.wire.json_pieces import go_json_pieces

if TYPE_CHECKING:
    from pubsub.jetstream.api.forwarding import Passage
    from pubsub.jetstream.interfaces import IStreamHomes
    from pubsub.jetstream.lifecycle.account import JetStreamAccount
    from pubsub.steps import Steps
    from pubsub.store_interfaces import IStreamStore

__all__ = ["StreamAdmission"]


def _differs(known: StreamConfig, requested: StreamConfig) -> bool:
    return known != replace(requested, metadata=with_marks_of(known.metadata, requested.metadata))


class StreamAdmission:
    """Gives a configuration its name, its subjects and its space, and enters it in the catalog.

    :ivar pending: the names of streams that are being created, or whose restore is almost complete.
    """

    def __init__(self, account: JetStreamAccount) -> None:
        self._account = account
        self.pending: set[str] = set()

    # new streams

    def create(self, requested: StreamConfig, *, pedantic: bool) -> Steps[HostedStream]:
        """Create a stream in steps, unless an identical one exists.

        :raises ApiError: the stream cannot be created.
        """
        account = self._account
        limits = account.limits, account.server_limits
        yield from account.catalog.refresh()
        config = yield from check_stream(
            requested, *limits, pedantic=pedantic, find=self._config_of
        )
        known = account.streams.get(config.name)
        if known is not None:
            if _differs(known.stream.config, config):
                raise ApiError(errors.STREAM_NAME_EXIST)
            # the stream may not be on disk yet if the disk was full when the stream was created
            known.stream.context.commits.changed()
            return known
        account.unserved.check(config.name)
        if config.name in self.pending:
            raise ApiError(errors.STREAM_NAME_EXIST)
        self._check_new_stream(config)
        self.pending.add(config.name)
        try:
            hosted = yield from self._create(config)
        finally:
            self.pending.discard(config.name)
        yield from awaited(hosted.stream.context.work.run_request(hosted.begin))
        account.advise("CREATED", "create", config.name)
        return hosted

    def _create(self, config: StreamConfig) -> Steps[HostedStream]:
        """Create a stream that does not accept messages yet.

        :raises ApiError: another stream or a limit excludes it, or there is no space.
        """
        account = self._account
        yield from account.subjects.claim(config.name, config.subjects)
        try:
            yield from self._admit(None, config)
            store = yield from self._make_store(config)
        except ApiError:
            yield from account.subjects.release(config.name, config.subjects)
            raise
        return account.host(config, store)

    def _admit(self, before: StreamConfig | None, config: StreamConfig) -> Steps[None]:
        """Reserve space for a new or changed stream, and add it to the catalog.

        :raises ApiError: there is no space, or another server has a stream that excludes it.
        """
        account = self._account
        reserve(account.usages, before, config)
        try:
            yield from account.catalog.add(config)
        except ApiError:
            release(account.usages, config)
            if before is not None:
                count_reserved(account.usages, before)
            raise

    def _make_store(self, config: StreamConfig) -> Steps[IStreamStore]:
        """Create the store of a new stream.

        :raises ApiError: the store could not be created.
        """
        account = self._account
        record = b"".join((yield from go_json_pieces(config.to_json())))
        yield
        try:
            if not account.catalog.is_responsible(config.name):
                raise ApiError(errors.CLUSTER_NOT_AVAIL)
            return account.create_store(config, record, config.first_seq or 1)
        except ApiError:
            release(account.usages, config)
            yield from account.catalog.remove(config.name)
            raise

    def create_in_cluster(
        self, requested: StreamConfig, passage: Passage, *, pedantic: bool
    ) -> Steps[Deferred[HostedStream]]:
        """Check a stream that the catalog does not have, and begin to create it.

        :raises ApiError: the stream cannot be created, or not by this server.
        """
        from pubsub.jetstream.replicas.cluster_homes import MayBeStale, Misdirected

        account = self._account
        assert account.homes is not None
        # The catalog checks a new record itself, so this server's may be behind. It has to be
        # current only for a refusal, and for what a stream takes from its origins.
        if passage.is_refreshed or not (requested.mirror or requested.sources):
            try:
                return (yield from self._begin_in_cluster(requested, passage, pedantic))
            except ApiError as error:
                if isinstance(error, Misdirected) and error.server:
                    return account.homes.redirect(error.server)
                if passage.is_refreshed:
                    raise
        raise MayBeStale

    def _begin_in_cluster(
        self, requested: StreamConfig, passage: Passage, pedantic: bool
    ) -> Steps[Deferred[HostedStream]]:
        account = self._account
        assert account.homes is not None
        limits = account.limits, account.server_limits
        config = yield from check_stream(
            requested, *limits, pedantic=pedantic, find=self._config_of
        )
        if _differs(account.catalog.find(config.name) or config, config):
            raise ApiError(errors.STREAM_NAME_EXIST)
        # the leader of an identical stream answers
        account.catalog.is_responsible(config.name)
        servers = self._place(account.homes, config, passage.cluster)
        created = account.homes.create(account, config, servers, passage.failed)
        return created.addCallback(lambda _: self.added(config.name))

    def _place(
        self, homes: IStreamHomes, config: StreamConfig, cluster: str | None
    ) -> Sequence[int]:
        """Choose the servers of a new stream; the limits of this one apply if it is the first.

        :raises ApiError: the stream cannot be created, or not by this server.
        """
        self._check_limits(config)
        homes.check_quota(self._account, config)
        servers: Sequence[int] = homes.place(config, cluster)
        self._check_compression(config)
        return servers

    def added(self, name: str) -> Deferred[HostedStream]:
        """Announce a new stream of the cluster; the Deferred fires when it has started here."""
        account = self._account
        account.advise("CREATED", "create", name)
        hosted = account.find(name)
        return hosted.stream.context.work.run_request(lambda: hosted)

    # restored streams

    def check_restored(
        self, requested: StreamConfig, cluster: str | None = None
    ) -> Steps[StreamConfig]:
        """Return the complete configuration of a stream that is restored from an archive.

        :param cluster: that of the client; ``None`` if this server is to have the stream.
        :raises ApiError: the stream cannot be restored.
        """
        account = self._account
        account.check_enabled()
        if requested.name in account.streams or requested.name in account.unserved:
            raise ApiError(errors.STREAM_NAME_EXIST_RESTORE_FAILED)
        limits = account.limits, account.server_limits
        yield from account.catalog.refresh()
        config = yield from check_stream(
            requested, *limits, pedantic=False, create=False, find=self._config_of
        )
        if account.homes is not None:
            if account.catalog.find(config.name) is not None:
                raise ApiError(errors.STREAM_NAME_EXIST_RESTORE_FAILED)
            yield from account.homes.check_subjects(account.name, config)
            self._place(account.homes, config, cluster)
        self._check_new_stream(config)
        check_reservation(account.usages, None, config)
        yield from account.subjects.check(config.name, config.subjects)
        return config

    def admit_restored(self, config: StreamConfig) -> Steps[None]:
        """Reserve the name and the subjects of a stream whose restore is almost complete. The next
        steps are the account's ``recover`` and ``resume``, or :meth:`refuse_restored`.

        :raises ApiError: another stream that excludes it was created in the meantime.
        """
        account = self._account
        yield from self.check_restored(config)
        if config.name in self.pending or config.name in account.streams:
            raise ApiError(errors.STREAM_NAME_EXIST_RESTORE_FAILED)
        self.pending.add(config.name)
        try:
            yield from account.subjects.claim(config.name, config.subjects)
        except ApiError:
            self.pending.discard(config.name)
            raise
        try:
            yield from account.catalog.add(config)
        except ApiError:
            yield from self.refuse_restored(config)
            raise

    def refuse_restored(self, config: StreamConfig) -> Steps[None]:
        """Forget a stream whose restore has failed at the end."""
        account = self._account
        self.pending.discard(config.name)
        yield from account.subjects.release(config.name, config.subjects)
        # if this fails, the next server with the shard corrects the catalog
        with suppress(ApiError):
            yield from account.catalog.remove(config.name)

    # updates

    def update(self, name: str, requested: StreamConfig, *, pedantic: bool) -> Steps[HostedStream]:
        """Update the configuration of a stream, in steps.

        :raises ApiError: there is no such stream, or the update is not allowed.
        :raises StoreFailed: it could not be stored, and has no effect.
        """
        account = self._account
        limits = account.limits, account.server_limits
        yield from account.catalog.refresh()
        requested = yield from check_stream(
            requested, *limits, pedantic=pedantic, create=False, find=self._config_of
        )
        if requested.name != name:
            raise ApiError(errors.STREAM_MISMATCH)
        hosted = account.find(name)
        before = hosted.stream.config
        requested = replace(requested, metadata={**marks_of(before.metadata), **requested.metadata})
        config = yield from check_update(
            before, requested, *limits, pedantic=pedantic, find=self._config_of
        )
        self._check_replicas(config)
        self._check_compression(config)
        self._check_limits(config)
        hosted.check_consumers(config)
        record = b"".join((yield from go_json_pieces(config.to_json())))
        new = yield from difference(config.subjects, before.subjects)
        gone = yield from difference(before.subjects, config.subjects)
        yield from account.subjects.claim(name, new)
        try:
            yield
            yield from self._admit(before, config)
            yield from self._store_update(hosted.stream, config, record)
        except (ApiError, StoreFailed):
            yield from account.subjects.release(name, new)
            raise
        counted = hosted.stream.context.counted
        account.stored(config.storage, -counted, before.num_replicas)
        account.stored(config.storage, counted, config.num_replicas)
        hosted.stream.configure(config)
        account.apply_compression(config, hosted.stream.store)
        yield from awaited(account.slices.begin(account.subjects.release(name, gone)))
        yield from hosted.listen()
        yield from hosted.stream.conform(before)
        if (before.num_replicas, before.retention) != (config.num_replicas, config.retention):
            yield from account.consumers.follow_scaling(hosted)
        account.advise("UPDATED", "modify", config.name)
        return hosted

    def _store_update(self, stream: Stream, config: StreamConfig, record: bytes) -> Steps[None]:
        """Make an admitted configuration durable before it applies: what it does to messages and
        sources cannot be reverted with the commit. After a failure, admit the present one again."""
        account = self._account
        stream.store.update(record)
        stream.context.commits.changed()
        try:
            yield from awaited(stream.context.commits.outcome())
        except (ApiError, StoreFailed) as error:
            release(account.usages, config)
            count_reserved(account.usages, stream.config)
            # otherwise, or if this fails, the next server that runs the stream corrects the catalog
            if not isinstance(error, OutcomeUnknown):
                with suppress(ApiError):
                    yield from account.catalog.add(stream.config)
            raise

    # checks

    def _config_of(self, name: str) -> StreamConfig | None:
        """The configuration of a stream, ``None`` if there is none of that name."""
        account = self._account
        hosted = account.streams.get(name)
        return hosted.stream.config if hosted is not None else account.catalog.find(name)

    def _check_new_stream(self, config: StreamConfig) -> None:
        account = self._account
        self._check_compression(config)
        self._check_replicas(config)
        self._check_limits(config)
        most = account.limits.max_streams if account.homes is None else -1
        if 0 < most <= account.stream_count + len(self.pending):
            raise ApiError(errors.MAXIMUM_STREAMS_LIMIT)

    def _check_replicas(self, config: StreamConfig) -> None:
        if config.num_replicas > 1 and self._account.homes is None:
            raise ApiError(errors.STREAM_REPLICAS_NOT_SUPPORTED)

    def _check_limits(self, config: StreamConfig) -> None:
        """Check a new or changed configuration against the limits of the account."""
        account = self._account
        account.check_tier(config.num_replicas)
        if 0 < account.limits.tier(config.num_replicas).max_consumers < config.max_consumers:
            raise ApiError(errors.MAXIMUM_CONSUMERS_LIMIT)

    def _check_compression(self, config: StreamConfig) -> None:
        """Check that the store compresses streams if that is requested. In memory, nothing is."""
        able = ICompressingStore.providedBy(self._account.stores[config.storage])
        if config.compression != "none" and config.storage == FILE and not able:
            text = "this server's store does not support compression"
            raise ApiError(errors.STREAM_INVALID_CONFIG, text)
