"""Decides how long the copies of messages wait for their keepers, and when they are sent again.

The router keeps them: see :mod:`pubsub.router.python.mqtt_tickets`. They wait only where a keeper
can get another leader, and only while new clients would wait for the store, too.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from pubsub.mqtt.names import RETAINED_STREAM, STATE_STREAM
from pubsub.router.mqtt_interfaces import ITickets
from pubsub.router.mqtt_keepers import RETAINED, SESSIONS

if TYPE_CHECKING:
    from pubsub.client.context import ClientContext
    from pubsub.interfaces import InternalMessage
    from pubsub.mqtt.clients.store_channel import StoreChannel
    from pubsub.mqtt.publisher import Publisher

__all__ = ["PendingCopies"]

_ELECTED = b"$JS.EVENT.ADVISORY.STREAM.LEADER_ELECTED."


class PendingCopies:
    """The unanswered copies of one account in this process."""

    def __init__(
        self, context: ClientContext, tickets: ITickets, publisher: Publisher, channel: StoreChannel
    ) -> None:
        self._context, self._publisher, self._channel = context, publisher, channel
        self._tickets = tickets
        self._can_wait = context.options.has_links
        self._since_expiry = 0
        if self._can_wait:
            publisher.subscribe(_ELECTED + STATE_STREAM.encode(), self._store_elected)
            publisher.subscribe(_ELECTED + RETAINED_STREAM.encode(), self._retained_elected)

    def tick(self) -> None:
        """Do the work of each second."""
        tickets, channel = self._tickets, self._channel
        self._since_expiry = 0 if channel.is_moving else self._since_expiry + 1
        if self._since_expiry >= self._context.options.mqtt.js_api_timeout:
            self._expire()
        if not self._can_wait:
            return
        if tickets.is_patient and not channel.is_open and not channel.patience:
            tickets.is_patient = False
            self._expire(2)
        if channel.is_nearby and not channel.is_moving:
            self.store_answered()
        if tickets.is_suspended(RETAINED):
            channel.relocate_retained()
            self._resume(RETAINED)

    def store_lost(self) -> None:
        """The channel has ended. The next store must not get later copies before the lost ones."""
        if self._can_wait:
            self._tickets.suspend(SESSIONS)
        else:
            self._expire(2)

    def store_found(self) -> None:
        """A new channel is open."""
        if self._can_wait:
            self._tickets.is_patient = True
            self._tickets.rewind(SESSIONS)
            self._resume(SESSIONS)

    def store_answered(self) -> None:
        """The store of the present channel is still there."""
        if self._can_wait and self._tickets.is_suspended(SESSIONS):
            self._resume(SESSIONS)

    def _store_elected(self, advisory: InternalMessage) -> None:
        # The channel may still lead to a predecessor that has fallen silent.
        if self._channel.is_open:
            self._tickets.suspend(SESSIONS)
            self._channel.send(("ping", 0))

    def _retained_elected(self, advisory: InternalMessage) -> None:
        self._tickets.rewind(RETAINED)
        self._context.deadlines.add(0.0, self._resume, RETAINED)

    def _resume(self, keeper: int) -> None:
        may_send = keeper == RETAINED or self._channel.is_open
        if may_send and not self._publisher.link.closed and self._tickets.resume(keeper):
            self._context.deadlines.add(0.0, self._resume, keeper)
        self._publisher.flush_later()

    def _expire(self, rounds: int = 1) -> None:
        """Fail the messages that were unanswered at the last call; with two rounds, all."""
        self._since_expiry = 0
        while rounds and not self._tickets.expire():
            rounds -= 1
        if rounds:
            self._context.deadlines.add(0.0, self._expire, rounds)
        self._publisher.flush_later()
