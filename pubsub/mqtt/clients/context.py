"""The state that the MQTT clients of one server share."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import TYPE_CHECKING

from pubsub.client.listeners import ListenerContext, listener_options
from pubsub.mqtt.clients.account import MqttAccount

if TYPE_CHECKING:
    from pubsub.client.context import ClientContext
    from pubsub.config.options import Options
    from pubsub.interfaces import IMessageHook

__all__ = ["Broker", "MqttContext", "mqtt_options"]

#: Seconds after which an account without clients is dropped, with its channel.
_IDLE = 300


def mqtt_options(options: Options) -> Options:
    """Return the options as they apply to clients of the MQTT port."""
    return listener_options(options, options.mqtt)


def _websocket_options(options: Options) -> Options:
    tls = options.websocket.tls
    return replace(mqtt_options(options), tls=tls, allow_non_tls=False, proxy_protocol=False)


class Broker:
    """The accounts that have MQTT clients in this process.

    :param hook: returns the current message hook.
    :ivar is_leaving: the server is in lame duck mode.
    """

    def __init__(self, clients: ClientContext, hook: Callable[[], IMessageHook | None]) -> None:
        self._clients = clients
        self.hook = hook
        self.accounts: dict[str, MqttAccount] = {}
        self.is_leaving = self.is_closed = False

    def account(self, name: str) -> MqttAccount:
        """Return an account for a client."""
        if name not in self.accounts:
            self.accounts[name] = MqttAccount(self._clients, name)
        return self.accounts[name]

    def account_changed(self, name: str) -> None:
        """Follow the exports of an account."""
        if name in self.accounts:
            self.accounts[name].update_copies()

    def tick(self) -> None:
        """Do the work of each second."""
        for name, account in [*self.accounts.items()]:
            account.tick()
            if account.idle > _IDLE:
                self.accounts.pop(name).close()

    def close(self) -> None:
        """Publish the last wills, and end the channels. The clients are closed."""
        while self.accounts:
            self.accounts.popitem()[1].close()


class MqttContext(ListenerContext):
    """The context of the MQTT clients of one listener."""

    def __init__(self, shared: ClientContext, broker: Broker, *, websocket: bool = False) -> None:
        super().__init__(shared, _websocket_options if websocket else mqtt_options)
        self.broker = broker
        self.start_tls, self.tls_details = shared.start_tls, shared.tls_details
        self.allow_handshake: Callable[[], bool] | None = None
        #: there is no INFO for it; AUTH has its own
        self.nonce = str
        # each connection reads these often, and they never change
        self.router, self.registry, self.accounts = shared.router, shared.registry, shared.accounts
        self.deadlines, self.wall, self.slices = shared.deadlines, shared.wall, shared.slices
        self.next_cid, self.clock, self.users = shared.next_cid, shared.clock, shared.users
