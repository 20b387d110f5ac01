"""What differs between a single server, the shards of a shared store, and a cluster."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import TYPE_CHECKING, Any, TypeAlias

from zope.interface import Attribute

from pubsub.jetstream.interfaces import IStreamCatalog

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

    from pubsub.interfaces import InternalMessage
    from pubsub.jetstream.lifecycle.host import HostedStream
    from pubsub.jetstream.streams.config import StreamConfig
    from pubsub.steps import Steps
    from pubsub.store_interfaces import IStreamStore

__all__ = ["Creating", "IStreamHomes", "Passage"]

#: Later requests wait for the steps, but not for a Deferred, which depends on other servers.
Creating: TypeAlias = "Steps[HostedStream | Deferred[HostedStream]]"


@dataclass
class Passage:
    """An API request on its way to the server that answers it."""

    account: str
    message: InternalMessage
    #: returns :attr:`client`, which most requests never need
    describe_client: Callable[[], Mapping[str, Any]]
    #: the cluster of the requester; ``None`` when the first server of a new stream is chosen
    cluster: str | None
    #: until when it is held for a leader, in seconds of this server's clock
    deadline: float
    #: It comes from a server without JetStream, and its answer goes to the system account.
    is_imported: bool = False
    #: how often it was passed on, or has come back from its handler
    hops: int = 0
    #: the servers that could not store a new stream
    failed: list[int] = field(default_factory=list)
    #: whether this server's catalog has been current since it has the request
    is_refreshed: bool = False
    is_refreshing: bool = False
    #: whether a creation may be tried before that
    may_be_stale: bool = True
    #: the server that has received it from a hub, until duplicates are ruled out; else 0
    from_hub_at: int = 0
    #: that of its ``ApiRequest``, once it has one
    refreshes: int | None = None
    #: that of its stream when it arrived at the first server that knew one; else 0
    incarnation: int = 0
    #: Whether it has passed admission control, at this server or an earlier one.
    is_admitted: bool = False
    #: Its place in flight, while it is at the server that has admitted it.
    ticket: Any = None
    #: After that, the key of that server and its number for the request; zeros if none waits.
    receipt: tuple[int, int] = (0, 0)

    @cached_property
    def client(self) -> Mapping[str, Any]:
        """nats-server's ``ClientInfo`` of the requester."""
        return self.describe_client()


class IStreamHomes(IStreamCatalog):
    """Decides which server has each stream of one account, and records that.

    The methods refuse a request with :class:`~pubsub.jetstream.errors.ApiError`. In a cluster, that
    may be :class:`~pubsub.jetstream.errors.Misdirected`, and only there a request has a passage.
    """

    usages = Attribute("tuple[Usage, ...]: where the streams of this server reserve their bytes")
    replicates = Attribute("bool: whether a stream can have several replicas")

    def route(stream: str, request: InternalMessage, is_addressed: Callable[[bytes], bool]) -> bool:
        """Find the server that answers an API request; return whether the caller has to.

        :param stream: it may not exist; ``""`` for a request about all streams.
        :param is_addressed: whether the request, with this subject, is for this JetStream.
        """

    def check_owner(stream: str) -> None:
        """Check that no other server has taken over a name since a request was routed."""

    def attempt(creating: Creating, requested: StreamConfig, passage: Passage | None) -> Creating:
        """Run all steps of a creation, with a catalog that is current enough for them."""

    def check_unique(config: StreamConfig, is_restore: bool) -> Steps[None]:
        """Check early that no stream excludes a new one, of those that do not run here."""

    def place(config: StreamConfig, cluster: str | None) -> Sequence[int]:
        """Check the account's quota, and choose the servers of a new stream, this one first.

        :param cluster: that of the client; ``None`` if this server was chosen already.
        """

    def create(config: StreamConfig, servers: Sequence[int], passage: Passage | None) -> Creating:
        """Record, store and start a stream that was placed."""

    def record(config: StreamConfig) -> Steps[None]:
        """Write the configuration of a stream of this server to the catalog."""

    def hold(config: StreamConfig) -> Steps[None]:
        """Keep the place of a stream until :meth:`restore` or :meth:`release`."""

    def release(config: StreamConfig) -> Steps[None]:
        """Undo :meth:`hold`."""

    def restore(config: StreamConfig, store: IStreamStore) -> Deferred[Any]:
        """Start a stream whose store is complete."""

    def scaled(stream: str) -> Deferred[None]:
        """Fires when a stream has its new number of replicas, or after a short time."""

    def delete(stream: str, force: bool = False) -> Steps[Deferred[None]]:
        """Delete a stream, also one that is offline; the Deferred fires when it is gone.
        A protected one needs ``force``."""

    def durables_changed(stream: str) -> None:
        """A durable consumer of a stream in memory was added, updated or deleted."""

    def own_totals() -> dict[str, int]:
        """Return the part of :meth:`totals` that this server has."""
