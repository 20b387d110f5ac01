"""Operations on clients: sending changed INFO, closing them, moving them to other servers."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from pubsub.errors import ClosedState
from pubsub.wire.info import InfoRenderer

if TYPE_CHECKING:
    from pubsub.client.context import ClientContext

__all__ = ["announce_info", "announce_lame_duck", "kick", "lame_duck_one"]


def announce_info(context: ClientContext) -> int:
    """Send a changed ``context.info`` to the clients that support this, and return their number."""
    return sum(client.send_async_info() for client in list(context.registry.open.values()))


def announce_lame_duck(
    context: ClientContext,
    connect_urls: tuple[str, ...] = (),
    websocket_urls: tuple[str, ...] = (),
) -> int:
    """Notify the clients that support this of lame duck mode, and return their number.

    From then on, INFO does not contain this server's own addresses.

    :param connect_urls: the other servers that they can connect to.
    :param websocket_urls: the same for clients over WebSocket.
    """
    info = context.info.info
    context.info = InfoRenderer(
        replace(info, connect_urls=connect_urls, ws_connect_urls=websocket_urls)
    )
    clients = list(context.registry.open.values())
    return sum(client.send_async_info(ldm=True) for client in clients)


def lame_duck_one(context: ClientContext, cid: int) -> bool:
    """Ask one client to connect to another server; return False if it does not exist or does not
    support this."""
    client = context.registry.open.get(cid)
    if client is None:
        return False
    client.debug("Sending Lame Duck Mode info to client")
    return client.send_async_info(ldm=True)


def kick(context: ClientContext, cid: int, start: float | None = None) -> bool:
    """Close one client; return False if it does not exist.

    :param start: when it has connected. After a restart, its id belongs to another client.
    """
    client = context.registry.open.get(cid)
    if client is None or (start is not None and client.describe().start != start):
        return False
    client.close(ClosedState.KICKED)
    return True
