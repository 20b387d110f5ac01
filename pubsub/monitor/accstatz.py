"""``/accstatz``: traffic of each account.

Names and order are those of nats-server 2.15's ``AccountStatz`` (``server/monitor.go``).
"""

from __future__ import annotations

from typing import Any

from pubsub.monitor.query import Query
from pubsub.state.interfaces import IServerState
from pubsub.steps import Steps
from pubsub.wire.gotime import rfc3339

__all__ = ["accstatz"]


def accstatz(state: IServerState, query: Query) -> Steps[dict[str, Any]]:
    """Create the page in steps, as a dictionary in the order of its fields.

    :raises BadMonitorQuery: ``unused`` is not a boolean.
    """
    unused = query.boolean("unused")
    return {
        "server_id": state.info.server_id,
        "now": rfc3339(state.now()),
        "account_statz": (yield from state.account_statz(None, unused)),
    }
