"""Takes the messages on ``$MQTT.pub.`` in an account that has no session store yet.

The first one creates the streams, as an MQTT client does. The store subscribes a moment later, so
that no message overtakes those that have waited here.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING

from pubsub.health.overloads import OverloadLog
from pubsub.mqtt import names
from pubsub.mqtt.store.bridge import (
    BRIDGES,
    IS_FULL,
    MAX_WAITING_BYTES,
    memory_of,
    publish_for_nats,
)
from pubsub.router.internal import InternalClient

if TYPE_CHECKING:
    from pubsub.client.context import ClientContext
    from pubsub.interfaces import InternalMessage
    from pubsub.mqtt.clients.context import Broker

__all__ = ["FirstMessages"]

#: The messages of a turn, and the seconds between two looks at the channel.
_AT_ONCE, _PAUSE = 32, 0.005
#: Seconds after its creation at which the store has subscribed, and all servers know that.
_OVERLAP = 3


class FirstMessages(InternalClient):
    """Stands in for the store of one account."""

    def __init__(self, context: ClientContext, broker: Broker, account: str) -> None:
        super().__init__(context.router, account, context.clock)
        self._deadlines = context.deadlines
        self._broker = broker
        self._requester = context.router.requester
        self._overload = OverloadLog(
            context.clock.seconds, f"MQTT in account {account}", context.registry.overloads, account
        )
        self._waiting: deque[InternalMessage] = deque()
        self._bytes = self._needless = 0
        self.subscribe(names.PUBLISH + b">", self._received, BRIDGES)

    def has_ended(self, is_needed: bool) -> bool:
        """Close if the store has taken over. Call this once a second."""
        self._needless = 0 if is_needed else self._needless + 1
        if self._needless >= _OVERLAP and not self._waiting:
            self.close()
        return bool(self.link.closed)

    def _received(self, message: InternalMessage) -> None:
        account = self._broker.account(self._account)
        if account.channel.is_open and not self._waiting:
            publish_for_nats(account.publisher, message)
        elif self._bytes > MAX_WAITING_BYTES:
            self._overload.add("mqtt_publishes", IS_FULL, sender=self._requester())
            publish_for_nats(account.publisher, message, IS_FULL)
        else:
            if not self._waiting:
                self._deadlines.add(_PAUSE, FirstMessages._pass_on, self)
            self._waiting.append(message)
            self._bytes += memory_of(message)

    def _pass_on(self) -> None:
        if self.link.closed:
            return
        account = self._broker.account(self._account)
        is_due = account.channel.is_open or not account.channel.patience
        for _ in range(min(len(self._waiting), _AT_ONCE) if is_due else 0):
            self._bytes -= memory_of(message := self._waiting.popleft())
            publish_for_nats(account.publisher, message, account.channel.problem)
        if self._waiting:
            self._deadlines.add(0.0 if is_due else _PAUSE, FirstMessages._pass_on, self)
