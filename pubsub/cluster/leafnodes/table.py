"""The table of leaf node links: links to the leaf nodes of a server and to its hubs."""

from __future__ import annotations

from typing import TYPE_CHECKING

from pubsub.connection.table import ConnectionTable

if TYPE_CHECKING:
    from pubsub.cluster.leafnodes.context import LeafContext
    from pubsub.cluster.leafnodes.protocol import LeafProtocol

__all__ = ["LeafTable"]


class LeafTable(ConnectionTable["LeafProtocol"]):
    """All leaf node links of one server.

    :ivar linked: the links that are registered in their accounts, by connection id.
    :ivar named: the accepted ones among them, by what identifies their server.
    :ivar forbidden: see :mod:`pubsub.cluster.leafnodes.forbidden`.
    """

    context: LeafContext

    def __init__(self, context: LeafContext) -> None:
        super().__init__(context)
        self.linked: dict[int, LeafProtocol] = {}
        self.named: dict[tuple[str, ...], LeafProtocol] = {}
        self.forbidden = 0

    def write_deadline(self) -> float:
        """Return the value of ``leafnodes``, or that of all connections."""
        return self.context.leafnodes.write_deadline or self.context.options.write_deadline
