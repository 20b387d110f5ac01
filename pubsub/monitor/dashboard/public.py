"""What strangers see of the dashboard; :mod:`pubsub.monitor.public` explains the shapes."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from pubsub.monitor.public import WITHHELD, Shape, fields, reduced, replaced_by
from pubsub.monitor.public_pages import SOURCE

if TYPE_CHECKING:
    from collections.abc import Mapping

    from pubsub.monitor.dashboard.session import View
    from pubsub.steps import Steps

__all__ = ["HEALTH", "TABLES", "reduced_view", "withheld_table"]

_CONNECTION = fields("name library address account type tls reason")
_STREAM = fields(
    "account name storage full sources",
    replicas=fields("leader", followers=fields("name state"), problem=replaced_by("not current")),
)
_CONSUMER = fields("name waiting_keys", dead_letters=fields(error=replaced_by(WITHHELD)))
_PEERS = fields(rows=fields("name address"))
_NAMED = fields("account stream name")

#: The other tables consist of log lines, subjects or client ids.
TABLES: Mapping[str, Shape] = {
    "overview": fields("storage", connections=_CONNECTION, streams=_STREAM),
    "connections": fields(rows=_CONNECTION),
    "closed": fields(rows=_CONNECTION),
    "streams": fields("storage", rows=_STREAM, cluster=fields("leader offline")),
    "consumers": fields("leader", rows=_CONSUMER),
    "sources": fields("leader", sources=SOURCE),
    "accounts": fields(rows=fields("account name")),
    "topology": fields(
        "server cluster missing", members=_PEERS, clusters=_PEERS, leafs=_PEERS, hubs=_PEERS
    ),
}
#: :func:`pubsub.monitor.dashboard.servers.own_server` has replaced the texts of the problems.
HEALTH = fields(
    "name version cause offline problems warnings storage meta_leader others",
    stuck=_NAMED,
    failing=_NAMED,
)


def reduced_view(view: View, shape: Shape) -> View:
    """Return a view that shows only what a shape lists."""

    def update() -> Steps[dict[str, Any]]:
        return {**reduced((yield from view()), shape), "is_public": True}

    return update


def withheld_table() -> Steps[dict[str, Any]]:
    """The view of a table that strangers do not get."""
    yield
    return {"is_withheld": True, "total": 0, "offset": 0, "rows": [], "lines": []}
