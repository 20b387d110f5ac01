"""What catching up and repairing need of a replica."""

from __future__ import annotations

from typing import TYPE_CHECKING

from zope.interface import Attribute, Interface

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

    from pubsub.jetstream.store.interfaces import IReplicatedStream

__all__ = ["IRecoveringReplica"]


class IRecoveringReplica(Interface):
    """The replica of one stream on this server, as its ``Recovery`` sees it."""

    group = Attribute("IGroup | None: its group; ``None`` while that is closed")
    store = Attribute("IReplicatedStream | None: ``None`` if it has none, or while it reopens")
    reopening = Attribute("bool: whether it is about to have a store again")
    servers = Attribute("Collection[int]: the keys of the servers that should have a replica")

    def server_name(key: int) -> str:
        """The name of a server, for the log."""

    def committed() -> Deferred[None]:
        """Fires when all changes that the store shows now are committed; fails if their outcome is
        unknown."""

    def adopt(store: IReplicatedStream | None) -> None:
        """Use a store that was created or swapped; ``None`` if the old one was closed."""

    def erased() -> None:
        """Overwrite the applied entries in the Raft log, as one may have an erased message."""

    def free_memory(copy: IReplicatedStream | None) -> int:
        """What the memory budget leaves for its store, one beside it, or a new one."""

    def recovery_changed() -> None:
        """``busy`` or ``problem`` of the recovery has changed."""
