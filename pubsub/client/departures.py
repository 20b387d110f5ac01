"""Ends the login of a client that has left, which cancels the work of its authenticator.

The server does not read during a login, and a client may send CONNECT and messages, and close. So
only the kernel can tell that the peer has closed, and that too few bytes came for any message. With
TLS, WebSocket or a PROXY header their number says nothing, and the login takes its course.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from pubsub.errors import ClosedState
from pubsub.transport.tcp import input_total, peer_state

if TYPE_CHECKING:
    from pubsub.connection.base import Connection

__all__ = ["watch_login"]

#: Seconds between two checks. A script that closes only its own side still gets a quick answer.
INTERVAL = 1.0


def watch_login(client: Connection, size: int) -> None:
    """Close a client that leaves while it waits for its authenticator.

    :param size: the bytes of the login. A client that has sent more stays.
    """
    if _only_waits(client, size):
        client.context.deadlines.add(INTERVAL, _check, (client, size))


def _only_waits(client: Connection, size: int) -> bool:
    is_waiting = client.closed_state is None and bool(client.paused & client.AUTHENTICATING)
    return is_waiting and 0 < input_total(client.transport) <= size + 1


def _check(login: tuple[Connection, int]) -> None:
    client, size = login
    # in this order, since the total is final only after the close
    _, has_left = peer_state(client.transport)
    if not has_left:
        watch_login(client, size)
    elif _only_waits(client, size):
        client.close(ClosedState.CLIENT_CLOSED)
