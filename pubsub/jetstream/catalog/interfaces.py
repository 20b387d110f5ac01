"""The contracts between the catalog and its surroundings."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import TYPE_CHECKING

from zope.interface import Interface

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

    from pubsub.consensus.interfaces import IHost, INetwork
    from pubsub.jetstream.catalog.meta import Report
    from pubsub.jetstream.catalog.records import ServerRecord

__all__ = ["IFoundingServer"]


class IFoundingServer(Interface):
    """What founding needs of its server."""

    def describe() -> tuple[ServerRecord, Report]:
        """The options of the server, and its present use."""

    def unreached() -> Sequence[str]:
        """The routes, gateways and servers from which an announcement may still come."""

    def silent(online: Collection[str]) -> Sequence[str]:
        """The names of the connected servers of the domain whose ids are not among these."""

    def has_streams() -> bool:
        """Whether any store has a stream or a replica, even one that cannot be opened."""

    def is_isolated() -> bool:
        """Whether it has no streams, and has reached none of the servers that it should."""

    def open_host(server: int, network: INetwork) -> Deferred[tuple[IHost, int]]:
        """Open the Raft log; return the host and the log's identity.

        :raises ConsensusError: the log or the library is not available.
        """

    def changed() -> None:
        """``is_clustered`` or ``refusal`` of founding may have changed."""
