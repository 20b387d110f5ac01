"""Bounds the memory of connections without a login, in a way that keeps no newcomer out."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pubsub.http_gateway.channel import GatewayChannel

__all__ = ["Unauthenticated"]

#: Bytes for all of them, and for one before any input: room for 4,096 connections.
_BUDGET, _PER_CONNECTION = 32 * 2**20, 8192


class Unauthenticated:
    """The connections without a login.

    :ivar shed: the number of those that were closed to make room.
    """

    def __init__(self) -> None:
        #: the bytes of each connection by host, the oldest first
        self._hosts: dict[str, dict[GatewayChannel, int]] = {}
        self._size = self.shed = 0

    def add(self, channel: GatewayChannel) -> None:
        """Begin to count a connection, unless it is counted."""
        channels = self._hosts.setdefault(channel.host, {})
        if channel not in channels:
            channels[channel] = 0
            self.charge(channel, _PER_CONNECTION)

    def charge(self, channel: GatewayChannel, size: int) -> None:
        """Count further bytes of a connection, if it is one of these."""
        if channel in self._hosts.get(channel.host, ()):
            self._hosts[channel.host][channel] += size
            self._size += size
            while self._size > _BUDGET:
                self.shed_one()

    def discard(self, channel: GatewayChannel) -> None:
        """Stop counting a connection."""
        if (channels := self._hosts.get(channel.host)) is not None:
            self._size -= channels.pop(channel, 0)
            if not channels:
                del self._hosts[channel.host]

    def shed_one(self) -> None:
        """Close the oldest connection of the host that has the most."""
        most = max(self._hosts.values(), key=len)
        channel = next(iter(most))
        self.discard(channel)
        self.shed += 1
        channel.shed()
