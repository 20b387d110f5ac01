"""Listeners whose clients have credentials and TLS of their own: WebSocket and MQTT."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import TYPE_CHECKING, Any, cast

from pubsub.client.context import ClientContext

if TYPE_CHECKING:
    from pubsub.config.options import MqttOptions, Options, WebSocketOptions
    from pubsub.connection.tls_refusal import ChainRefusal
    from pubsub.interfaces import ClientPolicy, IAuthenticator

__all__ = ["ListenerContext", "listener_options"]


def listener_options(options: Options, block: MqttOptions | WebSocketOptions) -> Options:
    """Return the options with the credentials and the TLS of a listener's block.

    As in nats-server, its credentials replace the user, the token and the ``no_auth_user`` of other
    clients, but not the lists of users.
    """
    authorization, no_auth_user = options.authorization, options.no_auth_user
    if block.has_credentials:
        no_auth_user = block.no_auth_user
        authorization = replace(
            authorization, user=block.user, password=block.password, token=block.token
        )
    if block.timeout:
        authorization = replace(authorization, timeout=block.timeout)
    return replace(options, authorization=authorization, no_auth_user=no_auth_user, tls=block.tls)


class ListenerContext:
    """The :class:`ClientContext` of a listener with its own options and authenticators.

    :param shared: the context of other clients.
    :param adapt: returns the options as they apply to these clients.
    :ivar own_authenticator: authenticates these clients, ``None`` if their credentials are those of
        other clients.
    """

    def __init__(self, shared: ClientContext, adapt: Callable[[Options], Options]) -> None:
        self._shared = shared
        self._adapt = adapt
        self._source: Options | None = None
        self._options = shared.options
        self.own_authenticator: IAuthenticator | None = None
        self.chain_refusal: ChainRefusal = shared.chain_refusal

    def __getattr__(self, name: str) -> Any:
        return getattr(self._shared, name)

    def policy(self) -> ClientPolicy:
        """The current requirements of the authenticators for every client."""
        return ClientContext.policy(cast("ClientContext", self))

    @property
    def required(self) -> bool:
        """Whether clients must begin with CONNECT."""
        return bool(self.authenticator.required or self.options.users)

    #: INFO always says whether there are users, even with a ``no_auth_user``, as in nats-server.
    credentials_optional = False

    @property
    def options(self) -> Options:
        """The current options, as they apply to these clients."""
        if self._source is not self._shared.options:
            self._source = self._shared.options
            self._options = self._adapt(self._source)
        return self._options

    @property
    def authenticator(self) -> IAuthenticator:
        """The current authenticator."""
        return self.own_authenticator or self._shared.authenticator
