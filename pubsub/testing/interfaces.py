"""The types of the fixtures."""

from __future__ import annotations

import os
from collections.abc import Sequence
from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from pubsub.testing.child import ChildServer
    from pubsub.testing.cluster import ChildCluster

__all__ = ["ClusterFactory", "ServerFactory"]


class ServerFactory(Protocol):
    """The fixture ``pubsub_server_factory``, and those for a module and a session."""

    def __call__(
        self,
        config: str | os.PathLike[str] | None = None,
        args: Sequence[str] = (),
        *,
        jetstream: bool = False,
        mqtt: bool = False,
    ) -> ChildServer:
        """Start a server; it is stopped and checked at the end of the fixture's scope."""


class ClusterFactory(Protocol):
    """The fixture ``pubsub_cluster_factory``, and those for a module and a session."""

    def __call__(
        self, config: str | os.PathLike[str] | None = None, *, size: int = 3
    ) -> ChildCluster:
        """Start a cluster; it is stopped and checked at the end of the fixture's scope."""
