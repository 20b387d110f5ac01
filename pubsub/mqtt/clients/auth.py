"""The AUTH packets of an MQTT 5 client with an Authentication Method.

With ``nkey``, the client signs a nonce, and then the authenticators get what a NATS client sends.
Other methods are those of plugins, which are called for each packet.
"""

from __future__ import annotations

import base64
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from pubsub.client.authentication import authenticate
from pubsub.errors import AuthorizationViolation, ClientFault, go_quote
from pubsub.interfaces import AuthExchange, Identity
from pubsub.mqtt.clients.connect import NKEY
from pubsub.wire.info import new_nonce
from pubsub.wire.mqtt import packets
from pubsub.wire.mqtt.properties import Properties, Property
from pubsub.wire.mqtt.reasons import MqttFault, Reason, protocol_error

if TYPE_CHECKING:
    from pubsub.mqtt.clients.protocol import MqttProtocol

__all__ = ["EnhancedAuth"]

#: Challenges in one exchange, each with its own time limit. SCRAM needs one, Kerberos a few.
_MOST_STEPS = 16


class EnhancedAuth:
    """The exchanges of one connection.

    :raises MqttFault: no authenticator has the method.
    """

    __slots__ = ("_asked", "_client", "_complete", "_deciding", "method")

    def __init__(self, client: MqttProtocol, method: bytes) -> None:
        known = [NKEY.decode(), *getattr(client.authenticator(), "auth_methods", ())]
        if method.decode() not in known:
            text = f"unknown authentication method {go_quote(method[:64])}; use {', '.join(known)}"
            raise MqttFault(Reason.BAD_AUTHENTICATION_METHOD, text)
        self._client, self.method = client, method
        #: the exchange that waits for the client, for the authenticator, and that is in force
        self._asked: AuthExchange | None = None
        self._deciding: AuthExchange | None = None
        self._complete: AuthExchange | None = None

    def begin(self, properties: Properties) -> None:
        """Begin an exchange."""
        data = properties.get(Property.AUTHENTICATION_DATA, b"")
        exchange = AuthExchange(self.method.decode(), data)
        if self.method == NKEY:
            nonce = new_nonce().encode()
            self._ask(exchange, nonce, nonce)
        else:
            self._decide(exchange)

    def received(self, body: bytes) -> None:
        """Process AUTH."""
        reason, properties = packets.parse_auth(body)
        client, exchange, self._asked = self._client, self._asked, None
        if properties.get(Property.AUTHENTICATION_METHOD) != self.method:
            raise protocol_error("AUTH has another method than CONNECT")
        if reason != (Reason.CONTINUE_AUTHENTICATION if exchange else Reason.RE_AUTHENTICATE):
            raise protocol_error("AUTH is not allowed now")
        if exchange is None:
            self.begin(properties)
            return
        data = properties.get(Property.AUTHENTICATION_DATA, b"")
        if self.method == NKEY:
            client.nonce = exchange.state
            client.connect.sig = base64.urlsafe_b64encode(data).rstrip(b"=").decode()
        self._decide(replace(exchange, data=data, step=exchange.step + 1))

    def call_plugin(self) -> Any:
        """Return the answer of the authenticator with the method."""
        client, exchange = self._client, self._deciding or self._complete
        if exchange is None:
            return None
        attempt = replace(client.attempt(), exchange=exchange, connected=not self._deciding)
        return client.authenticator().authenticate(attempt)

    def properties(self, data: bytes) -> Properties:
        """The properties of AUTH or CONNACK."""
        named = {Property.AUTHENTICATION_METHOD: self.method}
        return {**named, Property.AUTHENTICATION_DATA: data} if data else named

    def _ask(self, exchange: AuthExchange, data: bytes, state: object) -> None:
        client, self._asked = self._client, replace(exchange, state=state)
        if not client.is_accepted:
            client.await_connect(client.context.required)
        client.send_now(packets.auth(Reason.CONTINUE_AUTHENTICATION, self.properties(data)))

    def _decide(self, exchange: AuthExchange) -> None:
        self._deciding = exchange
        if not self._client.is_accepted:
            self._client.connect_completed()
        authenticate(self._client, self._decided)

    def _decided(self, identity: Identity | None, fault: ClientFault | None) -> None:
        client, exchange, self._deciding = self._client, self._deciding, None
        assert exchange is not None
        challenge = fault.challenge if isinstance(fault, AuthorizationViolation) else None
        if challenge is not None and self.method != NKEY and exchange.step < _MOST_STEPS:
            self._ask(exchange, *challenge)
            return
        self._complete = replace(exchange, identity=identity)
        if not client.is_accepted:
            client.authenticated(identity, fault)
        elif identity is None or identity.account != client.identity.account:
            client.fault(fault or AuthorizationViolation())
        else:
            client.send_now(packets.auth(Reason.SUCCESS, self.properties(identity.auth_data)))
            client.reapply_identity(identity)
