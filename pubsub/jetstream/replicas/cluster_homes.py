"""The streams of an account in the catalog of the meta group."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import Deferred, ensureDeferred
from zope.interface import implementer

from pubsub.consensus.interfaces import ConsensusError
from pubsub.jetstream import errors
from pubsub.jetstream.catalog import moves
from pubsub.jetstream.catalog.quota import NO_QUOTA, STREAMS, Quota, Share
from pubsub.jetstream.catalog.records import StreamRecord
from pubsub.jetstream.catalog.state import Conflict
from pubsub.jetstream.catalog.writes import Unavailable
from pubsub.jetstream.consumers.rules import consumer_tier
from pubsub.jetstream.errors import ApiError, MayBeStale, Misdirected, OutcomeUnknown
from pubsub.jetstream.fields import InvalidField
from pubsub.jetstream.lifecycle.interfaces import Creating, CreationState, IStreamHomes
from pubsub.jetstream.lifecycle.local import account_totals
from pubsub.jetstream.lifecycle.operations import check_identical
from pubsub.jetstream.lifecycle.shared import SharedCatalog
from pubsub.jetstream.replicas.creation import StreamCreation
from pubsub.jetstream.store.interfaces import IReplicatedStream
from pubsub.jetstream.streams.memory_budget import Holdings
from pubsub.jetstream.streams.memory_share import check_ring
from pubsub.jetstream.usage import FIELDS
from pubsub.steps import awaited
from pubsub.store_interfaces import IStreamStore, StoreFailed
from pubsub.wire.gojson import InvalidJson, go_json, omit_empty

if TYPE_CHECKING:
    from twisted.python.failure import Failure

    from pubsub.interfaces import InternalMessage
    from pubsub.jetstream.claims import SubjectClaims
    from pubsub.jetstream.lifecycle.account import JetStreamAccount
    from pubsub.jetstream.lifecycle.host import HostedStream
    from pubsub.jetstream.lifecycle.members import CatalogMembers
    from pubsub.jetstream.replicas.assignments import Assignments
    from pubsub.jetstream.streams.config import StreamConfig
    from pubsub.jetstream.streams.stream import Stream
    from pubsub.steps import Steps

__all__ = ["ClusterHomes"]

#: Each conflict is a change of the same stream or of its servers; these do not come endlessly.
_ATTEMPTS = 16
_MIRROR = b'"mirror":'


@implementer(IStreamHomes)
class ClusterHomes(SharedCatalog):
    """All streams of an account, of which this server runs those that it leads.

    A request changes the record of a stream, and the :class:`Assignments` of its servers follow.
    """

    replicates = True

    def __init__(
        self,
        account: JetStreamAccount,
        assignments: Assignments,
        members: CatalogMembers,
    ) -> None:
        self._account, self._members = account, members
        self.assignments, self._meta = assignments, assignments.meta
        # the catalog has the reserved bytes of the account
        self.usages = (account.server_usage,)
        #: the records of mirrors, and the version of the catalog that has them
        self._mirrors: Sequence[StreamRecord] = ()
        self._version = -1

    def _listed(self) -> tuple[Collection[str], SubjectClaims]:
        streams = self._meta.catalog.account(self._account.name)
        return streams.records, streams.subjects

    def _record(self, stream: str) -> StreamRecord | None:
        return self._meta.catalog.find(self._account.name, stream)

    def route(
        self, stream: str, request: InternalMessage, is_addressed: Callable[[bytes], bool]
    ) -> bool:
        """Return False: :mod:`~pubsub.jetstream.routing.router` chooses the server."""
        return False

    def check_owner(self, stream: str) -> None:
        """Check that a stream runs here, or does not exist."""
        if stream not in self._account.streams and self._record(stream) is not None:
            raise Misdirected

    # the catalog

    def _read_changes(self) -> Steps[None]:
        """Read the latest changes of the other servers."""
        yield from awaited(self._meta.refresh())

    def find(self, stream: str) -> StreamConfig | None:
        """Return the configuration of a stream on any server."""
        try:
            return self._meta.catalog.account(self._account.name).config(stream)
        except InvalidField, InvalidJson:
            return None

    def alternates(self, stream: str, cluster: str | None) -> Sequence[dict[str, str]]:
        """Return a stream and its mirrors with their clusters, if it has any."""
        catalog, domain = self._meta.catalog, omit_empty(domain=self._account.domain)
        # decoding all configurations would take too long; this server has encoded them
        if self._version != catalog.version:
            records = catalog.account(self._account.name).records.values()
            self._mirrors = [record for record in records if _MIRROR in record.config]
            self._version = catalog.version
        if not self._mirrors:
            return ()
        origin = _MIRROR + go_json({"name": stream})[:-1]
        # a mirror of an external stream often has the name of its origin
        mirrors = [each for each in self._mirrors if origin in each.config and each.name != stream]
        found = [
            {"name": record.name, **domain, "cluster": home.cluster}
            for record in (self._record(stream), *mirrors)
            if record is not None and (home := catalog.servers.get(record.wanted[0])) is not None
        ]
        return sorted(found, key=lambda each: each["cluster"] != cluster) if mirrors else ()

    def reasons(self, names: Sequence[str]) -> dict[str, str]:
        """Return why streams are offline, as far as the catalog or this server knows."""
        records = filter(None, map(self._record, names))
        known = {record.name: record.offline for record in records if record.offline}
        return {**self._account.unserved.reasons(names), **known}

    def totals(self) -> Steps[dict[str, int]]:
        """Return the sums for the streams of all servers; those that are offline reserve, too.

        Clients ask for them at their start, so a running stream is enough without a meta leader.
        """
        try:
            totals = Counter((yield from super().totals()))
        except Unavailable:
            totals = yield from self._sums()
            if not totals["running"]:
                raise
        for (replicas, kind), number in self._meta.catalog.account(
            self._account.name
        ).shares.items():
            name = kind if kind == STREAMS else f"reserved_{FIELDS[kind]}"
            totals[f"R{replicas}.{name}"] = number
            if kind != STREAMS:
                totals[name] += number
        return totals

    def own_totals(self) -> dict[str, int]:
        """Return the numbers for the streams that run here."""
        account = self._account
        # in a cluster, nats-server does not count the consumers that mirrors and sources read with
        totals = account_totals(account, account.consumer_counts[True])
        totals["running"] = len(account.streams)
        for hosted in account.streams.values() if account.limits.tiers else ():
            config = hosted.stream.config
            for name in hosted.listed_consumers if config.num_replicas > 1 else ():
                tier = consumer_tier(hosted.consumers[name].config, config, account.limits)
                totals[f"R{tier}.consumers"] += 1
        return totals

    # new streams

    def attempt(
        self, creating: Creating, requested: StreamConfig, routed: CreationState | None
    ) -> Creating:
        """Save a round trip: the catalog checks a new record itself, so this server's may be
        behind. It has to be current only for a refusal, and for what comes from other streams."""
        assert routed is not None
        if requested.name in self._account.streams:
            # The stream's own quorum confirms the answer.
            return (yield from creating)
        if routed.is_refreshed or not (requested.mirror or requested.sources):
            try:
                # otherwise the stream has appeared meanwhile, and the request waits for its start
                if isinstance(created := (yield from creating), Deferred):
                    return created
            except ApiError as error:
                if isinstance(error, Misdirected) and error.server:
                    return ensureDeferred(self._redirect(error.server))
                if routed.is_refreshed:
                    raise
        raise MayBeStale

    async def _redirect(self, server: int) -> HostedStream:
        """Let a request go to a server as soon as that has answered, or else be placed again."""
        with suppress(ConsensusError):
            if self._meta.group is not None:
                await self._meta.group.request(server, b"")
                raise Misdirected(server)
        raise Misdirected

    def check_unique(self, config: StreamConfig, is_restore: bool) -> Steps[None]:
        """Check the name; for a restore also the subjects, before the client sends its archive."""
        known = self.find(config.name)
        if is_restore:
            if known is not None:
                raise ApiError(errors.STREAM_NAME_EXIST_RESTORE_FAILED)
            yield from self._listed()[1].check(config.name, config.subjects)
        else:
            check_identical(known or config, config)
            # the leader of an identical stream answers
            self.check_owner(config.name)

    def place(self, config: StreamConfig, cluster: str | None) -> Sequence[int]:
        """Choose the servers of a new stream. The request goes to the first one."""
        meta, account = self._meta, self._account
        share = Share(config.num_replicas, config.storage, max(config.max_bytes, 0))
        quota = Quota.of(account.limits, config)
        meta.catalog.account(account.name).shares.check(quota, None, share)
        if cluster is None:
            return meta.place(config, keep=[meta.server])
        servers = meta.place(config, cluster)
        first = self.assignments.first(servers, config.storage) or servers[0]
        if first != meta.server:
            raise Misdirected(first)
        return first, *(server for server in servers if server != first)

    def hold(self, config: StreamConfig) -> Steps[None]:
        """Do nothing: one write to the catalog takes the name, the subjects and the space."""
        yield from ()

    release = hold

    def create(
        self, config: StreamConfig, servers: Sequence[int], routed: CreationState | None
    ) -> Creating:
        """Begin to create a stream. If this server cannot store it, another gets the request."""
        assert routed is not None
        assignments = self.assignments

        def begin() -> Deferred[None]:
            encoded = go_json(config.to_json())
            return self._creation(config, encoded, assignments.now(), servers).create()

        def try_another(failure: Failure) -> Failure:
            error, others = failure.value, servers
            if isinstance(error, ApiError) and error.problem == errors.STREAM_CREATE:
                failed = routed.failed = (*routed.failed, self._meta.server)
                with suppress(ApiError):
                    others = self._meta.place(config, avoid=failed)
                others = [key for key in others if key not in failed]
                if first := assignments.first(others, config.storage):
                    raise Misdirected(first)
            return failure

        yield from ()
        created = assignments.creating.run(begin).addErrback(try_another)
        return created.addCallback(self._added, config.name)

    def restore(self, config: StreamConfig, store: IStreamStore) -> Deferred[Any]:
        """Add a stream whose store is complete, or delete the store."""
        return ensureDeferred(self._restore(config, store)).addCallback(self._added, config.name)

    async def _restore(self, config: StreamConfig, store: IStreamStore) -> None:
        meta, account, here = self._meta, self._account, (self._meta.server,)

        def placed(record: StreamRecord, avoid: Collection[int]) -> StreamRecord:
            return record._replace(wanted=meta.place(config, keep=here, avoid=avoid))

        alone = StreamRecord(account.name, config.name, store.created, store.config, 0, here, here)
        try:
            servers = moves.within_memory(
                meta, account, alone, Holdings(store).nbytes, placed
            ).wanted
            await self._creation(config, store.config, store.created, servers).restore(store)
        except ApiError as error:
            if isinstance(error, Unavailable) and error.is_uncertain:
                raise
            await store.destroy().addErrback(lambda failure: failure.trap(StoreFailed))
            if isinstance(error, Misdirected):
                raise ApiError(errors.STREAM_NAME_EXIST_RESTORE_FAILED) from None
            raise

    def _creation(
        self, config: StreamConfig, encoded: bytes, created: int, servers: Sequence[int]
    ) -> StreamCreation:
        account, here = self._account, (self._meta.server,)
        record = StreamRecord(account.name, config.name, created, encoded, 0, tuple(servers), here)
        return StreamCreation(self.assignments, record, Quota.of(account.limits, config))

    def _added(self, _: object, name: str) -> Deferred[HostedStream]:
        """Announce a new stream; the Deferred fires when it has started here."""
        self._account.advise("CREATED", "create", name)
        hosted = self._account.find(name)
        return hosted.stream.context.work.run_request(lambda: hosted)

    # existing streams

    def delete(self, stream: str, force: bool = False) -> Steps[Deferred[None]]:
        """Delete the record of a stream. Its servers delete the messages then."""
        yield from ()
        homes, key = self.assignments, (self._account.name, stream)
        return ensureDeferred(homes.delete(*key, homes.incarnation(*key), force))

    def scaled(self, stream: str) -> Deferred[None]:
        """Fires when a stream has its new number of replicas, or after a short time."""

        def is_scaled() -> bool:
            record = self._record(stream)
            replica = self.assignments.replica(self._account.name, stream)
            if record is None:
                return True
            if record.origin is not None:
                return record.origin.is_move
            is_alone = len(record.present) == 1 < len(record.wanted)
            return bool(record.group) == (replica is not None) and not is_alone

        return ensureDeferred(self.assignments.soon(is_scaled))

    def durables_changed(self, stream: str) -> None:
        """Let the catalog follow the consumers of a stream in memory."""
        if (home := self.assignments.find(self._account.name, stream)) is not None:
            home.durables.changed()
            self.assignments.record_changed(home.account, stream)

    def record(self, config: StreamConfig) -> Steps[None]:
        """Replace the configuration of a stream that runs here, and choose other servers if it
        calls for them."""
        stream = self._account.find(config.name).stream
        yield from self._replace(stream, config, go_json(config.to_json()))

    def correct(self, stream: Stream) -> Steps[None]:
        """Give the catalog the configuration in force: an update may have ended between the two.
        This has to be work of the stream, so that no update is under way."""
        yield from self._replace(stream, stream.config, stream.store.config)

    def _replace(self, stream: Stream, config: StreamConfig, encoded: bytes) -> Steps[None]:
        quota = NO_QUOTA if config is stream.config else Quota.of(self._account.limits, config)
        for _ in range(_ATTEMPTS):
            record = self._record(config.name)
            if record is None or record.created != stream.store.created:
                raise Misdirected
            if record.config == encoded:
                return
            changed = self._placed(record, config, stream)._replace(config=encoded)
            if stream.context.replication is not None:
                # a deposed leader must not undo what its successor has written
                yield from awaited(stream.context.commits.outcome())
            try:
                yield from awaited(self._meta.write(changed, quota))
            except Conflict:
                continue
            return
        raise OutcomeUnknown

    def _placed(self, record: StreamRecord, config: StreamConfig, stream: Stream) -> StreamRecord:
        """Return the record with the servers that a configuration calls for.

        :raises ApiError: there are none, or they cannot change now.
        """
        before, origin = self.find(record.name) or config, record.origin
        if config is not stream.config:
            moves.check_change(record, before, config)
            moves.check_room(self._meta, record, before, config)
        elif origin is not None and origin.config == stream.store.config:
            return record._replace(wanted=origin.servers, origin=None)
        change = partial(moves.updated, self._meta, before, config, self._account.now())
        if config is stream.config:
            placed = change(record, ())
        else:
            size = stream.context.memory.holdings().nbytes
            placed = moves.within_memory(self._meta, self._account, record, size, change)
            check_ring(self._account, before.max_bytes, config, placed.wanted)
        if placed != record and not IReplicatedStream.providedBy(stream.store):
            raise ApiError(errors.STREAM_INVALID_CONFIG, moves.UNMOVABLE)
        return placed
