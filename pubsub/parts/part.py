"""The base class of all server parts, and the health conditions that a part can report."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from zope.interface import implementer

from pubsub.health.conditions import (
    API_OVERLOADED,
    CHANGE_REJECTED,
    CONFIG_DRIFT,
    PART_BUSY,
    PART_FAILED,
    STREAM_UNAVAILABLE,
)
from pubsub.part_interfaces import IServerPart

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

    from pubsub.config.options import Options
    from pubsub.part_interfaces import Reload

__all__ = [
    "API_OVERLOADED",
    "CHANGE_REJECTED",
    "CONFIG_DRIFT",
    "PART_BUSY",
    "PART_FAILED",
    "STREAM_UNAVAILABLE",
    "ServerPart",
]


@implementer(IServerPart)
class ServerPart:
    """Does nothing in each method of :class:`~pubsub.part_interfaces.IServerPart`."""

    name = "part"

    def open(self) -> Deferred[Any] | None:
        """Do nothing: there is nothing to open."""

    def start(self) -> Deferred[Any] | None:
        """Do nothing: there is nothing to start."""

    def tick(self) -> None:
        """Do nothing: the part does not depend on time."""

    def enter_lame_duck(self) -> None:
        """Do nothing: lame duck mode does not affect the part."""

    def prepare(self, options: Options) -> Any:
        """Return nothing: there is nothing to check or create."""

    def apply(self, reload: Reload, prepared: Any) -> None:
        """Do nothing: the part does not use options."""

    def discard(self, prepared: Any) -> None:
        """Do nothing: nothing was prepared."""

    def stop(self) -> Deferred[Any] | None:
        """Do nothing: the part has no connected peers."""

    def close(self) -> Deferred[Any] | None:
        """Do nothing: nothing is open."""
