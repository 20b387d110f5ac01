"""The state that the MQTT clients of one server share."""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import replace
from operator import attrgetter
from typing import TYPE_CHECKING

from pubsub.client.context import ClientContext
from pubsub.client.listeners import ListenerContext, listener_options
from pubsub.mqtt.clients.account import MqttAccount
from pubsub.mqtt.clients.first_messages import FirstMessages
from pubsub.runtime.end_of_turn import EndOfTurnCall

if TYPE_CHECKING:
    from pubsub.config.options import Options
    from pubsub.interfaces import IAuthenticator, IMessageHook
    from pubsub.mqtt.channel import AfterRoutes

__all__ = ["Broker", "MqttContext", "mqtt_options"]

#: Seconds after which an account without clients is dropped, with its channel.
_IDLE = 300


def mqtt_options(options: Options) -> Options:
    """Return the options as they apply to clients of the MQTT port."""
    own = listener_options(options, options.mqtt)
    return replace(own, proxy_protocol=bool(options.mqtt.proxy_protocol))


def _websocket_options(options: Options) -> Options:
    tls = options.websocket.tls
    return replace(mqtt_options(options), tls=tls, allow_non_tls=False, proxy_protocol=False)


class Broker:
    """The accounts that have MQTT clients in this process.

    :param hook: returns the current message hook.
    :ivar is_leaving: the server is in lame duck mode.
    """

    def __init__(
        self,
        clients: ClientContext,
        hook: Callable[[], IMessageHook | None],
        after_routes: AfterRoutes | None,
    ) -> None:
        self._clients = clients
        self._started = clients.clock.seconds()
        self.hook, self.after_routes = hook, after_routes
        self.router = clients.router
        #: one flush for the answers to many clients
        self.flush = EndOfTurnCall(clients.clock, clients.router.flush)
        #: kept here, since the option looks at all users
        self.longest_connect = clients.options.longest_connect
        self.accounts: dict[str, MqttAccount] = {}
        self._stand_ins: dict[str, FirstMessages] = {}
        self.is_leaving = self.is_closed = False

    def account(self, name: str) -> MqttAccount:
        """Return an account for a client."""
        if name not in self.accounts:
            self.accounts[name] = MqttAccount(self._clients, name, self._started)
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

    def stand_in(self, accounts: Collection[str]) -> None:
        """Serve ``$MQTT.pub.`` in the accounts that have JetStream, but no store."""
        kept = {n: each for n, each in self._stand_ins.items() if not each.has_ended(n in accounts)}
        for name in accounts:
            if name not in kept and not self.is_closed:
                kept[name] = FirstMessages(self._clients, self, name)
        self._stand_ins = kept

    def close(self) -> None:
        """Publish the last wills, and end the channels. The clients are closed."""
        while self._stand_ins:
            self._stand_ins.popitem()[1].close()
        self.flush.cancel()
        while self.accounts:
            self.accounts.popitem()[1].close()


class MqttContext:
    """The :class:`ClientContext` of the MQTT clients of one listener.

    A CONNECT reads its attributes dozens of times, so these are plain ones, or properties that
    run no Python code.
    """

    required = ListenerContext.required
    policy = ClientContext.policy

    def __init__(self, shared: ClientContext, broker: Broker, *, websocket: bool = False) -> None:
        self._shared, self.broker = shared, broker
        self._adapt = _websocket_options if websocket else mqtt_options
        self.start_tls, self.tls_details = shared.start_tls, shared.tls_details
        self.chain_refusal = shared.chain_refusal
        self.allow_handshake: Callable[[], bool] | None = None
        #: there is no INFO for it; AUTH has its own
        self.nonce = str
        self.router, self.registry, self.accounts = shared.router, shared.registry, shared.accounts
        self.deadlines, self.wall, self.slices = shared.deadlines, shared.wall, shared.slices
        self.next_cid, self.clock, self.users = shared.next_cid, shared.clock, shared.users
        self.use(shared.options, None)

    def use(self, options: Options, authenticator: IAuthenticator | None) -> None:
        """Take the server's options, and the authenticator of the block if that has its own."""
        self.options, self._authenticator = self._adapt(options), authenticator

    @property
    def authenticator(self) -> IAuthenticator:
        """The current authenticator."""
        return self._authenticator or self._shared.authenticator

    admission = property(attrgetter("_shared.admission"))
    alternates = property(attrgetter("_shared.alternates"))
    faults = property(attrgetter("_shared.faults"))
    info = property(attrgetter("_shared.info"))
    monotonic = property(attrgetter("_shared.monotonic"))
    observer = property(attrgetter("_shared.observer"))
    overloads = property(attrgetter("_shared.overloads"))
    reauthentication = property(attrgetter("_shared.reauthentication"))
    reloading = property(attrgetter("_shared.reloading"))
    synchronize = property(attrgetter("_shared.synchronize"))
