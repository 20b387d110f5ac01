"""What differs between a single server, the shards of a shared store, and a cluster."""

from __future__ import annotations

from collections.abc import Callable, Sequence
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

__all__ = ["Creating", "IStreamHomes", "CreationState"]

#: Later requests wait for the steps, but not for a Deferred, which depends on other servers.
Creating: TypeAlias = "Steps[HostedStream | Deferred[HostedStream]]"


class CreationState:
    """What a request to create a stream in a cluster carries from one attempt to the next."""

    #: The name of the requester's cluster.
    cluster: str
    #: The server that is chosen for the stream, and those that could not store it.
    founder = 0
    failed: tuple[int, ...] = ()
    #: Whether this server has read the catalog for this attempt.
    is_refreshed = False
    #: Whether the creation may be tried without that.
    may_be_stale = True
    #: The seconds by which its attempts have postponed its deadline.
    postponed = 0.0

    @property
    def preferred_cluster(self) -> str | None:
        """Where to place a new stream; ``None`` when its first server is chosen."""
        return None if self.founder else self.cluster


class IStreamHomes(IStreamCatalog):
    """Decides which server has each stream of one account, and records that.

    The methods refuse a request with :class:`~pubsub.jetstream.errors.ApiError`. In a cluster, that
    may be :class:`~pubsub.jetstream.errors.Misdirected`, and only there is a request routed.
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

    def attempt(
        creating: Creating, requested: StreamConfig, routed: CreationState | None
    ) -> Creating:
        """Run all steps of a creation, with a catalog that is current enough for them."""

    def check_unique(config: StreamConfig, is_restore: bool) -> Steps[None]:
        """Check early that no stream excludes a new one, of those that do not run here."""

    def place(config: StreamConfig, cluster: str | None) -> Sequence[int]:
        """Check the account's quota, and choose the servers of a new stream, this one first.

        :param cluster: that of the client; ``None`` if this server was chosen already.
        """

    def create(
        config: StreamConfig, servers: Sequence[int], routed: CreationState | None
    ) -> Creating:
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
