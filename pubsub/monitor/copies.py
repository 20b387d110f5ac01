"""The streams of which this server has the data: those that it runs, and those that it follows."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, NamedTuple

from pubsub.jetstream.store.server_records import client_consumers

if TYPE_CHECKING:
    from pubsub.jetstream.lifecycle.host import HostedStream
    from pubsub.jetstream.replicas.replica import Replica
    from pubsub.jetstream.service import JetStream
    from pubsub.jetstream.streams.config import StreamConfig
    from pubsub.store_interfaces import IStreamStore

__all__ = ["StreamCopy", "find_copy", "stream_copies"]


class StreamCopy(NamedTuple):
    """A stream at one moment. After a step of other work, find it again."""

    account: str
    name: str
    #: ``None`` on a follower
    hosted: HostedStream | None
    #: ``None`` for a stream with one replica
    replica: Replica | None

    @property
    def store(self) -> IStreamStore | None:
        """``None`` while a replica is reopened, and before it has begun to catch up."""
        if self.hosted is not None:
            return self.hosted.stream.store
        return self.replica.store if self.replica is not None else None

    @property
    def config(self) -> StreamConfig | None:
        """``None`` without a store."""
        if self.hosted is not None:
            return self.hosted.stream.config
        return self.replica.config if self.replica is not None else None

    @property
    def consumers(self) -> int:
        """The number of consumers that clients can list."""
        if self.hosted is not None:
            return self.hosted.stream.context.listed_readers
        # only a cluster has followers, and loads this
        from pubsub.jetstream.replicas.info import listed_consumers

        return listed_consumers(self.store) if self.store is not None else 0

    def info(self) -> dict[str, Any] | None:
        """``StreamInfo``; ``None`` without a store."""
        if self.hosted is not None:
            return self.hosted.stream.info()
        return self.replica.describe() if self.replica is not None else None

    def consumer_names(self) -> list[str]:
        """The arguments for which :meth:`consumer_info` may have a result."""
        if self.hosted is not None:
            return [*self.hosted.consumers]
        return [*client_consumers(self.store)] if self.store is not None else []

    def consumer_info(self, name: str) -> dict[str, Any] | None:
        """``ConsumerInfo``; ``None`` if there is no such consumer."""
        if self.hosted is not None:
            consumer = self.hosted.consumers.get(name)
            return consumer.info() if consumer is not None else None
        return self.replica.describe_consumer(name) if self.replica is not None else None


def find_copy(service: JetStream, account: str, name: str) -> StreamCopy | None:
    """Return a stream, if it runs on this server or has a replica here."""
    known = service.accounts.get(account)
    hosted = known.streams.get(name) if known is not None else None
    replica = service.cluster.homes.replica(account, name) if service.cluster is not None else None
    if hosted is None and replica is None:
        return None
    return StreamCopy(account, name, hosted, replica)


def stream_copies(service: JetStream, account: str | None = None) -> Iterator[StreamCopy]:
    """Those of one account, or of all. Streams can be created and deleted in the meantime."""
    cluster = service.cluster
    owners = [account] if account is not None else [*service.accounts]
    if account is None and cluster is not None:
        owners += [owner for owner in cluster.homes.owners() if owner not in service.accounts]
    for owner in owners:
        known = service.accounts.get(owner)
        names = dict.fromkeys(known.streams if known is not None else ())
        if cluster is not None:
            names.update(dict.fromkeys(replica.name for replica in cluster.homes.replicas(owner)))
        for name in names:
            if (copy := find_copy(service, owner, name)) is not None:
                yield copy
