"""The contracts between a link to a hub and its entry of ``remotes``."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from pubsub.cluster.leafnodes.permissions import LeafPermissions
    from pubsub.config.options import LeafRemoteOptions, LeafUrl
    from pubsub.errors import ClosedState
    from pubsub.interfaces import ILink

__all__ = ["HubLink", "Remote", "LeafLink"]


class HubLink(Protocol):
    """A link to a hub."""

    #: the hub has accepted the link
    linked: bool
    #: the hub has sent an error
    refused_by_peer: bool

    def close(self, state: ClosedState) -> None:
        """Close the link for this reason."""

    def compression_changed(self) -> None:
        """Apply changed options of compression."""

    def update_permissions(self) -> None:
        """Apply changed deny lists of the remote."""


class Remote(Protocol):
    """An entry of ``remotes``. :class:`pubsub.cluster.leafnodes.remote.LeafRemote` is one."""

    options: LeafRemoteOptions
    #: the hub of the current attempt or link
    url: LeafUrl
    #: seconds to wait before the next attempt, 0.0 for the usual delay
    delay: float
    #: the factor for the timeouts of an attempt
    patience: int

    def timed_out(self) -> None:
        """Give the next attempts more time."""

    def certificate_names(self) -> tuple[str, ...]:
        """Return the names that the hub's certificate may contain."""

    def discovered(self, urls: Iterable[str]) -> None:
        """Add addresses that a hub has announced for itself or its cluster."""

    def connected(self, link: HubLink) -> None:
        """Store the link of a new connection."""

    def linked(self) -> None:
        """Reset the delays after the hub has accepted the link."""

    def lost(self, link: HubLink) -> None:
        """Plan the next attempt after the link was lost."""


class LeafLink(Protocol):
    """A connection to a leaf node or hub, on which interest is sent."""

    link: ILink | None
    permissions: LeafPermissions
    #: this server is a leaf node of the other one
    spoke: bool
    isolated: bool
    #: the cluster of the other server
    remote_cluster: bytes
    #: whether that server has JetStream
    remote_jetstream: bool

    def send_interest(self, line: bytes) -> None:
        """Send interest lines, which are flushed at the end of the turn."""
