"""The streams of an account in the catalog of the meta group."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Sequence
from typing import TYPE_CHECKING

from zope.interface import implementer

from pubsub.gojson import InvalidJson, go_json, omit_empty
from pubsub.jetstream import errors
from pubsub.jetstream.catalog import moves
from pubsub.jetstream.catalog.quota import NO_QUOTA, STREAMS, Quota
from pubsub.jetstream.catalog.state import Conflict
from pubsub.jetstream.errors import ApiError, OutcomeUnknown
from pubsub.jetstream.fields import InvalidField
from pubsub.jetstream.interfaces import IStreamCatalog
from pubsub.jetstream.lifecycle.shared import SharedCatalog
from pubsub.jetstream.store.interfaces import IReplicatedStream
from pubsub.jetstream.usage import FIELDS
from pubsub.steps import awaited

if TYPE_CHECKING:
    from pubsub.jetstream.catalog.meta import MetaGroup
    from pubsub.jetstream.catalog.records import StreamRecord
    from pubsub.jetstream.claims import SubjectClaims
    from pubsub.jetstream.lifecycle.account import JetStreamAccount
    from pubsub.jetstream.lifecycle.members import CatalogMembers
    from pubsub.jetstream.streams.config import StreamConfig
    from pubsub.jetstream.streams.stream import Stream
    from pubsub.steps import Steps

__all__ = ["MayBeStale", "Misdirected", "ReplicatedCatalog"]

#: Each conflict is a change of the same stream or of its servers; these do not come endlessly.
_ATTEMPTS = 16
_MIRROR = b'"mirror":'


class Misdirected(ApiError):
    """A request has had no effect here, and has to find its server again.

    :ivar server: the one that is chosen for a new stream; 0 to ask the catalog.
    """

    def __init__(self, server: int = 0) -> None:
        super().__init__(errors.CLUSTER_NOT_AVAIL)
        self.server = server


class MayBeStale(Misdirected):
    """A creation has to be tried again on this server, when its catalog is up to date."""


@implementer(IStreamCatalog)
class ReplicatedCatalog(SharedCatalog):
    """All streams of an account, of which this server runs those that it leads.

    Streams are created and deleted by :class:`~pubsub.jetstream.interfaces.IStreamHomes`.
    """

    def __init__(self, account: JetStreamAccount, meta: MetaGroup, members: CatalogMembers) -> None:
        super().__init__(account, members)
        self._meta = meta
        #: the records of mirrors, and the version of the catalog that has them
        self._mirrors: Sequence[StreamRecord] = ()
        self._version = -1

    def _listed(self) -> tuple[Collection[str], SubjectClaims]:
        streams = self._meta.catalog.account(self._account.name)
        return streams.records, streams.subjects

    def _record(self, stream: str) -> StreamRecord | None:
        return self._meta.catalog.find(self._account.name, stream)

    def is_responsible(self, stream: str) -> bool:
        """True for a stream that runs here, or does not exist.

        :raises Misdirected: it exists, and does not run here.
        """
        if stream not in self._account.streams and self._record(stream) is not None:
            raise Misdirected
        return True

    def refresh(self) -> Steps[None]:
        """Read the latest changes of the other servers."""
        yield from awaited(self._meta.refresh())

    def find(self, stream: str) -> StreamConfig | None:
        """Return the configuration of a stream on any server."""
        try:
            return self._meta.catalog.account(self._account.name).config(stream)
        except (InvalidField, InvalidJson):
            return None

    def alternates(self, stream: str, cluster: str | None) -> Sequence[dict[str, str]]:
        """Return a stream and its mirrors with their clusters, if it has any."""
        catalog, domain = self._meta.catalog, omit_empty(domain=self._account.domain)
        # decoding all configurations would take too long; this server has encoded them
        if self._version != catalog.version:
            records = catalog.account(self._account.name).records.values()
            self._mirrors = [record for record in records if _MIRROR in record.config]
            self._version = catalog.version
        origin = _MIRROR + go_json({"name": stream})[:-1]
        mirrors = [record for record in self._mirrors if origin in record.config]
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
        return {**super().reasons(names), **known}

    def totals(self) -> Steps[dict[str, int]]:
        """Return the sums for the streams of all servers; those that are offline reserve, too."""
        totals = Counter((yield from super().totals()))
        for (replicas, kind), number in self._meta.catalog.account(
            self._account.name
        ).shares.items():
            name = kind if kind == STREAMS else f"reserved_{FIELDS[kind]}"
            totals[f"R{replicas}.{name}"] = number
            if kind != STREAMS:
                totals[name] += number
        return totals

    def remove(self, stream: str) -> Steps[None]:
        """Do nothing: the record of a stream goes before its data."""
        yield from ()

    def add(self, config: StreamConfig) -> Steps[None]:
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
        placed = moves.updated(self._meta, record, before, config, self._account.now())
        if placed != record and not IReplicatedStream.providedBy(stream.store):
            raise ApiError(errors.STREAM_INVALID_CONFIG, moves.UNMOVABLE)
        return placed
