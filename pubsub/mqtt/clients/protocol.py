"""The connection of an MQTT client: CONNECT, AUTH, keepalive, and its end.

It is a client like any other, so TLS, authenticators, accounts, limits, hooks, reloads and
``/connz`` apply as they are. The router handles PUBLISH and its acknowledgements. The states::

    new ─ CONNECT ─▶ (challenged ─ AUTH ─▶) authenticating ─▶ attaching ─ CONNACK ─▶ accepted

Input waits while a client is authenticating or attaching, and during SUBSCRIBE and UNSUBSCRIBE.

This is one file because each step of the login reads the state that the last one has left.
"""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Any, cast

from twisted.internet.protocol import connectionDone
from twisted.logger import LogLevel
from zope.interface import implementer

from pubsub.auth.permissions import Predicates, predicates
from pubsub.client.authentication import authenticate
from pubsub.client.departures import watch_login
from pubsub.client.protocol import ClientProtocol
from pubsub.connection.backpressure import PROGRESS_TIMEOUT
from pubsub.connection.kinds import MQTT, MQTT_WS
from pubsub.errors import (
    AuthorizationViolation,
    ClientFault,
    ClosedState,
    LoginNotChecked,
    MessageRefused,
    StaleConnection,
    go_quote,
    quoted,
)
from pubsub.grants.publishing import own_headers
from pubsub.grants.rights import NotGranted
from pubsub.mqtt.clients import connect, subscriptions
from pubsub.mqtt.clients.auth import EnhancedAuth
from pubsub.mqtt.clients.leftovers import LeftoverBudget
from pubsub.mqtt.clients.repeats import Repeats
from pubsub.mqtt.clients.session import ClientSession
from pubsub.mqtt.hidden import mqtt_predicates
from pubsub.router.mqtt_interfaces import IMqttHandler
from pubsub.transport.tcp import is_reset, read_to_end
from pubsub.values.connection_type import ConnectionType
from pubsub.wire.mqtt import packets
from pubsub.wire.mqtt.fields import varint
from pubsub.wire.mqtt.properties import Property
from pubsub.wire.mqtt.reasons import (
    MqttFault,
    NotCommitted,
    NotKept,
    OverQuota,
    Reason,
    protocol_error,
)
from pubsub.wire.mqtt.topics import MAX_LEVELS

if TYPE_CHECKING:
    from twisted.python.failure import Failure

    from pubsub.client.context import ClientContext
    from pubsub.connection.handshake_settings import TlsDetails
    from pubsub.interfaces import Identity, ILink, SubscriptionInfo
    from pubsub.mqtt.channel import WillMessage
    from pubsub.mqtt.clients.context import MqttContext
    from pubsub.router.mqtt_interfaces import IMqttLink

__all__ = ["MqttProtocol", "MqttWebSocketProtocol"]

#: The longest string or payload of a will. CONNECT may have two such, besides its credentials; a
#: PUBLISH of MQTT 3 one besides ``max_payload``.
_FIELD = 65_537
#: ``max_payload`` also counts the headers that the server adds to a message and its copies. The
#: Maximum Packet Size leaves room for them.
_HEADERS = 512
#: Seconds for CONNECT if no credentials are needed: devices have slow networks.
_CONNECT_SECONDS = 10.0
#: Only the server may publish on these.
_RESERVED = (b"$MQTT.", b"$NRG.", b"$GR.", b"_GR_.")

#: What a client is told about its end. In the other states, it has left or does not read.
_REASONS = {
    ClosedState.AUTHENTICATION_VIOLATION: Reason.NOT_AUTHORIZED,
    ClosedState.AUTHENTICATION_TIMEOUT: Reason.NOT_AUTHORIZED,
    ClosedState.AUTHENTICATION_EXPIRED: Reason.NOT_AUTHORIZED,
    ClosedState.REVOCATION: Reason.NOT_AUTHORIZED,
    ClosedState.MISSING_ACCOUNT: Reason.NOT_AUTHORIZED,
    ClosedState.PROXY_REQUIRED: Reason.NOT_AUTHORIZED,
    ClosedState.PROXY_NOT_TRUSTED: Reason.NOT_AUTHORIZED,
    ClosedState.TLS_HANDSHAKE_ERROR: Reason.NOT_AUTHORIZED,
    ClosedState.MAX_CONNECTIONS_EXCEEDED: Reason.QUOTA_EXCEEDED,
    ClosedState.MAX_ACCOUNT_CONNECTIONS_EXCEEDED: Reason.QUOTA_EXCEEDED,
    ClosedState.MAX_SUBSCRIPTIONS_EXCEEDED: Reason.QUOTA_EXCEEDED,
    ClosedState.MAX_PAYLOAD_EXCEEDED: Reason.PACKET_TOO_LARGE,
    ClosedState.MAX_CONTROL_LINE_EXCEEDED: Reason.PACKET_TOO_LARGE,
    ClosedState.PROTOCOL_VIOLATION: Reason.PROTOCOL_ERROR,
    ClosedState.STALE_CONNECTION: Reason.KEEP_ALIVE_TIMEOUT,
    ClosedState.SERVER_SHUTDOWN: Reason.SERVER_SHUTTING_DOWN,
    ClosedState.KICKED: Reason.ADMINISTRATIVE_ACTION,
}
_ONLY_IN_DISCONNECT = (
    Reason.SERVER_SHUTTING_DOWN,
    Reason.SESSION_TAKEN_OVER,
    Reason.ADMINISTRATIVE_ACTION,
)


@implementer(IMqttHandler)
class MqttProtocol(ClientProtocol):
    """An MQTT client.

    :ivar version: the protocol level, 0 before CONNECT.
    :ivar request: CONNECT, until it is answered.
    :ivar session: ``None`` until it is authenticated, and when it is closed.
    """

    __slots__ = (
        "_auth",
        "_failure",
        "_has_left",
        "_keepalive",
        "_leftovers",
        "_progress",
        "_repeats",
        "broker",
        "is_accepted",
        "mqtt",
        "request",
        "session",
        "version",
    )

    kind = MQTT

    #: more reasons for not reading: an answer of the store; the commits of the client's messages
    WAITING = 64
    CONGESTED = 128
    _UNSERVED = ClientProtocol._UNSERVED | WAITING | CONGESTED

    mqtt: IMqttLink

    # a session has subscriptions and messages from before its connection
    always_denies = True

    def __init__(
        self, context: MqttContext, connection_type: ConnectionType = ConnectionType.MQTT
    ) -> None:
        super().__init__(cast("ClientContext", context), connection_type)
        self.version = self._keepalive = 0
        self.broker = context.broker
        self.is_accepted = self._has_left = False
        self.request: packets.Connect | None = None
        self.session: ClientSession | None = None
        #: why the current message is refused temporarily
        self._failure = b""
        self._auth: EnhancedAuth | None = None
        self._repeats: Repeats | None = None
        self._leftovers: LeftoverBudget | None = None
        #: the number of written messages that :meth:`fill` has last seen, and since when
        self._progress = (-1, 0.0)

    # the start

    def send_info(self, tls_required: bool | None, client_ip: bool) -> None:
        """Send nothing: the client begins."""

    def configure_link(self, link: ILink) -> None:
        """Let the link speak MQTT."""
        broker = self.broker
        self.mqtt = broker.router.mqtt_link(link, self, broker.longest_connect + 2 * _FIELD)

    def await_connect(self, required: bool) -> None:
        """Limit the time for CONNECT, or for the next AUTH that belongs to it."""
        if self.closed_state is None and self.link is not None:
            options = self.context.options
            self.connect_seen, self.link.awaiting_connect = False, True
            is_set = required or options.mqtt.timeout
            self.await_step(options.authorization.timeout if is_set else _CONNECT_SECONDS)

    _be_ready = await_connect

    def fill(self) -> float:
        """Include the messages that wait for the window, as long as that moves."""
        link, context = self.link, self.context
        if link is None or link.closed or not self.mqtt.held_bytes:
            return super().fill()
        written, now = link.counters().out_msgs, context.monotonic()
        if written != self._progress[0]:
            self._progress = written, now
        if now - self._progress[1] > PROGRESS_TIMEOUT:
            return 0.0
        return super().fill() + float(self.mqtt.held_bytes / context.router.settings.max_pending)

    # pausing input

    def pause_input(self, reason: int) -> None:
        """Stop processing input. A client that waits for an answer seldom sends any, so the reactor
        goes on watching a socket of the router until that calls :meth:`throttle`."""
        if not self.native or self.link is None:
            super().pause_input(reason)
            return
        if reason & self._UNSERVED:
            self.link.pause_input()
        elif not self.paused & ~self._UNSERVED:
            self.transport.pauseProducing()
        self.paused |= reason

    def resume_input(self, reason: int) -> None:
        """Remove a reason for not processing input."""
        if not self.native or self.link is None:
            super().resume_input(reason)
        elif self.paused & reason and self.closed_state is None:
            before, unserved = self.paused, self._UNSERVED
            self.paused &= ~reason if before & unserved & ~reason else ~(reason | self.BUSY)
            if before & ~unserved and not self.paused & ~unserved:
                self.transport.resumeProducing()
            if before & unserved and not self.paused & unserved:
                self.link.resume_input()
            self.broker.flush.plan()

    # the events of the link (IMqttHandler)

    def packet_received(self, first_byte: int, body: bytes) -> None:
        """Process a packet that the router does not."""
        kind, session = first_byte >> 4, self.session
        if kind == packets.CONNECT and not self.version:
            self._connect(body)
        elif kind == packets.AUTH and self._auth is not None:
            self._auth.received(body)
        elif kind == packets.DISCONNECT:
            self._disconnect(body)
        elif kind in (packets.SUBSCRIBE, packets.UNSUBSCRIBE) and self._skips_filters(len(body)):
            return
        elif kind == packets.SUBSCRIBE and session is not None:
            subscriptions.when_parsed(
                session, packets.parse_subscribe(body, self.version), subscriptions.subscribe
            )
        elif kind == packets.UNSUBSCRIBE and session is not None:
            subscriptions.when_parsed(
                session, packets.parse_unsubscribe(body, self.version), subscriptions.unsubscribe
            )
        else:
            raise protocol_error(f"a packet of type {kind} is not allowed now")

    def _skips_filters(self, size: int) -> bool:
        """The filters of a client that has gone matter only to a persistent session."""
        if self.session is None or not is_reset(self.transport):
            return False
        self._leftovers = self._leftovers or LeftoverBudget()
        return not (self.session.name and self._leftovers.admits_filters(self, size))

    def _skips_messages(self) -> bool:
        """Only the client of a persistent session resends its unacknowledged messages."""
        if self.session is None or not self.session.name or not is_reset(self.transport):
            return False
        self._leftovers = self._leftovers or LeftoverBudget()
        return not self._leftovers.admits_messages(self)

    def congested(self, on: bool) -> None:
        """Read nothing while too many messages of the client wait for their commits."""
        if on:
            self.pause_input(self.CONGESTED)
        elif self._skips_messages():
            # The router is the caller, and still uses the link.
            self.context.deadlines.add(0.0, self.close, ClosedState.READ_ERROR)
        else:
            self.resume_input(self.CONGESTED)
            if self.session is not None:
                self.session.account.takeovers.finished(self.session)

    def acknowledged(self, events: list[tuple[int, int, int]]) -> None:
        """Pass acknowledgements to the store."""
        if self.session is not None:
            self.session.acknowledged(events)

    def reserve(self, packet_ids: list[int]) -> None:
        """Read nothing until the store has committed the message ids for these packet ids."""
        if self.session is not None:
            self.pause_input(self.WAITING)
            self.session.reserve(packet_ids)

    def released(self, packet_ids: list[int]) -> None:
        """Pass PUBRELs to the store."""
        if self.session is not None:
            self.session.released(packet_ids)

    def explain(self, refusal: MessageRefused) -> None:
        """Note that the current message is refused only temporarily."""
        self._failure = refusal.reason.encode() or b"a hook has refused it"

    def take_failure(self) -> bytes:
        """Return what :meth:`explain` has noted."""
        failure, self._failure = self._failure, b""
        return failure

    def copy_kept(self) -> None:
        """Begin the time of ``ack_wait``."""
        if self._repeats is not None:
            self._repeats.watch()

    # CONNECT

    def _connect(self, body: bytes) -> None:
        try:
            self.request = request = packets.parse_connect(body)
        except MqttFault:
            self.version = packets.connect_version(body)
            raise
        self.version = request.version
        read_to_end(self.transport)
        self.last_connect = self.context.wall()
        client_id = request.client_id or os.urandom(11).hex().encode()
        self.connect = connect.MqttConnectOptions(request, client_id)
        connect.check_connect(request, self.context.options.mqtt, client_id)
        if (method := request.properties.get(Property.AUTHENTICATION_METHOD)) is not None:
            self._auth = EnhancedAuth(self, method)
            self._auth.begin(request.properties)
        else:
            self.connect_completed()
            authenticate(self, self.authenticated)
            if self.authenticating is not None:
                # no room for PINGREQ: a DISCONNECT is as long, and may follow a clean start
                watch_login(self, 1 + len(varint(len(body))) + len(body))

    def connect_completed(self) -> None:
        """The authenticators are next."""
        assert self.link is not None
        self.step_completed()
        self.connect_seen, self.link.awaiting_connect = True, False

    def call_authenticator(self) -> Any:
        """Call the authenticators; for the method of a plugin, only that."""
        if self._auth is not None and self._auth.method != connect.NKEY:
            return self._auth.call_plugin()
        return super().call_authenticator()

    def authenticated(self, identity: Identity | None, fault: ClientFault | None) -> None:
        """Refuse the client, or request its session."""
        request = self.request
        assert request is not None
        if identity is None:
            self._refuse(fault or AuthorizationViolation())
            return
        if not self._register(identity):
            return
        will = self._edited(connect.will_of(request))
        if will is not None:
            will = self._admitted(will)
        if self.take_failure():
            # MQTT 3 would connect without its will
            self.close(ClosedState.SESSION_UNAVAILABLE, Reason.SERVER_BUSY)
        if self.broker.is_closed:
            self.close(ClosedState.SERVER_SHUTDOWN)
        if self.closed_state is not None:
            return
        account = self.broker.account(identity.account)
        self.pause_input(self.WAITING)
        session = ClientSession(self, account, request, will)
        account.takeovers.begin(session.client_id, lambda: self._request_session(session))

    @property
    def session_id(self) -> bytes:
        """The client id in the account. Each restricted user has its own, since it must not read
        or discard the queued messages of others."""
        owner = "" if self.restriction is None else f"{self.restriction.grants.owner}:"
        return (owner + self.connect.client_id).encode()

    def _request_session(self, session: ClientSession) -> None:
        if self.closed_state is not None:
            return
        if session.account.has_successor(self):
            self.log(LogLevel.warn, "CONNECT is late: its client id has been used since")
            self.close(ClosedState.SESSION_UNAVAILABLE, Reason.SERVER_BUSY)
            return
        if not session.account.may_replace(session):
            session.expel(Reason.NOT_AUTHORIZED)
            return
        self.session = session
        session.begin()

    def _predicates(self) -> Predicates:
        return mqtt_predicates(self.permissions())

    def may_publish(self, subject: bytes) -> bool:
        """Whether the permissions allow a will."""
        allows = predicates(self.permissions()).publish
        # as for a PUBLISH, the subject after the mappings counts
        mapped = self.context.accounts.mapped(self.identity.account, subject)
        return not subject.startswith(_RESERVED) and (allows is None or allows(mapped))

    def _edited(self, will: WillMessage | None) -> WillMessage | None:
        """Apply the header editors to a will now, since the client is gone when it is published."""
        link, editors = self.link, self.context.router.header_editors
        if will is None or editors is None or link is None:
            return will
        subject = self.context.accounts.mapped(link.account, will.subject)
        headers = editors.edit(link, self, subject, will.headers, len(will.payload))
        return None if headers is None else will._replace(headers=headers)

    def _admitted(self, will: WillMessage) -> WillMessage | None:
        """Check a will now, since the client is gone when it is published."""
        subject = self.context.accounts.mapped(self.identity.account, will.subject)
        headers = self._own_headers(subject, will.headers)
        reason = self._refusal_of(will, subject, headers)
        if headers is not None and not reason:
            return will._replace(headers=headers)
        if self._failure:
            return None
        self.log(LogLevel.error, f"Publish Violation - Will {go_quote(will.subject[:256])}")
        # MQTT 3 drops a forbidden PUBLISH, too
        if self.version == 5:
            self.close(ClosedState.PROTOCOL_VIOLATION, reason)
        return None

    def _own_headers(self, subject: bytes, headers: bytes) -> bytes | None:
        """The headers with which the server may publish a will in its own name, to which no grants
        apply; ``None`` if it may not."""
        if self.restriction is None:
            return headers
        try:
            self.restriction.grants.require_target(subject)
            return own_headers(self.restriction.grants, subject, b"", headers, is_mqtt=True)
        except NotGranted:
            return None

    def _refusal_of(self, will: WillMessage, subject: bytes, headers: bytes | None) -> Reason:
        link, hook = self.link, self.broker.hook()
        assert link is not None
        if will.subject.count(b".") >= MAX_LEVELS:
            return Reason.TOPIC_NAME_INVALID
        if 0 <= link.options.max_payload < len(headers or will.headers) + len(will.payload):
            return Reason.PACKET_TOO_LARGE
        if headers is None or not self.may_publish(will.subject):
            return Reason.NOT_AUTHORIZED
        if self.guard and not self.guard.allows_will(subject, will.headers, will.payload):
            return Reason.NOT_AUTHORIZED
        if hook is not None and not hook.publishing(link, subject, b"", will.headers, will.payload):
            return Reason.NOT_AUTHORIZED
        return Reason.SUCCESS

    def accept(self, session: ClientSession, *, is_present: bool) -> None:
        """Send CONNACK, and let the router process messages."""
        request, options, link = self.request, self.context.options.mqtt, self.link
        assert request is not None
        assert link is not None
        self.request, self.is_accepted = None, True
        properties = None
        if self.version == 5:
            session.inbox = session.account.create_inbox(session)
            largest = self.mqtt.max_packet
            properties = connect.announced(request, options, self.client_id.encode(), largest)
            if self._auth is not None:
                properties |= self._auth.properties(self.identity.auth_data)
        elif options.ack_wait and not session.name:
            self._repeats = Repeats(self, options.ack_wait)
        link.write(packets.connack(self.version, Reason.SUCCESS, is_present, properties))
        settings = connect.settings_of(request, options, session.name, session.inbox)
        self.mqtt.start(settings, session.account.tickets)
        self._keepalive = connect.keepalive_of(request, options)
        if self._keepalive:
            self._watch(self._keepalive * 1.5)
        self._announce()

    def apply_options(self) -> None:
        """Apply the limits, also to the size of packets."""
        if self.named and self.link is not None:
            super().apply_options()
            most = self.link.options.max_payload
            if self.version == 5:
                self.mqtt.max_packet = max(most - _HEADERS, most // 2, 1)
            else:
                self.mqtt.max_packet = most + _FIELD + _HEADERS

    # keepalive

    def _watch(self, seconds: float) -> None:
        self.ping_deadline = self.context.deadlines.add(seconds, MqttProtocol._check_silence, self)

    def _check_silence(self) -> None:
        assert self.link is not None
        limit = self._keepalive * 1.5
        # the packets of a paused client are not read; and the clock may have been set back
        silence = 0.0 if self.paused else max(self.context.wall() - self.link.last_input, 0.0)
        if silence < limit:
            self._watch(limit - silence)
        else:
            self.fault(StaleConnection())

    # the end

    def _disconnect(self, body: bytes) -> None:
        reason, properties = packets.parse_disconnect(body, self.version)
        if (session := self.session) is not None:
            if (expiry := properties.get(Property.SESSION_EXPIRY_INTERVAL)) is not None:
                if expiry and not session.expiry:
                    raise protocol_error("DISCONNECT has a session expiry, but CONNECT had none")
                session.expiry = connect.limited_expiry(expiry, self.context.options.mqtt)
            if not reason:
                session.will = None
        self._has_left = True
        super().close(ClosedState.CLIENT_CLOSED)

    def _close_slowly(self) -> None:
        """After DISCONNECT, spare the reactor another turn and three system calls if possible."""
        link = self.link
        is_plain = self.native and not self.tls.version
        if self._has_left and is_plain and link is not None and not link.pending_bytes:
            link.close()
            self.transport.connectionLost(connectionDone)
        else:
            super()._close_slowly()

    def _check_subscriptions(self) -> None:
        """Also let the client resume its session again, if it may have more of it now."""
        super()._check_subscriptions()
        allows, session = predicates(self.permissions()).subscribe, self.session
        if session is not None:
            session.send_denied(has_changed=True)
        if session is not None and any(
            allows is None or all(allows(subject, each.queue) for subject in each.subjects)
            for each in session.withheld
        ):
            self.log(LogLevel.info, "A withheld subscription of the session is authorized now")
            self.close(ClosedState.SESSION_UNAVAILABLE, Reason.SERVER_BUSY)

    def _remove_forbidden(self, link: ILink, subscription: SubscriptionInfo) -> None:
        """Close the connection, since MQTT has no way to end one subscription."""
        if self.closed_state is None:
            subject = go_quote(subscription.subject)
            self.log(LogLevel.info, f"Subscription to {subject} is no longer authorized")
            self.close(ClosedState.AUTHENTICATION_VIOLATION)

    def send_async_info(self, *, ldm: bool = False) -> bool:
        """Return False: there is no INFO."""
        return False

    def fault(self, fault: ClientFault) -> None:
        """Log an error of the client, and close with its reason code if it requires that."""
        if self.closed_state is not None:
            return
        if isinstance(fault, MessageRefused) and fault.is_temporary:
            self.explain(fault)
        level, text = self.describe_fault(fault)
        is_routine = isinstance(fault, OverQuota) and fault.closed_state is None
        self.log(LogLevel.debug if is_routine else level, text)
        self.table.count(fault)
        self.table.totals.mqtt_refused += isinstance(fault, NotKept)
        reason = fault.reason if isinstance(fault, MqttFault) else None
        if isinstance(fault, LoginNotChecked):
            reason = Reason.SERVER_BUSY
        if self.session and (isinstance(fault, NotCommitted) or reason == Reason.UNSPECIFIED_ERROR):
            self.session.account.channel.relocate_retained()
        if fault.closed_state is not None:
            self.close(fault.closed_state, reason)
        if isinstance(fault, AuthorizationViolation) and fault.wire:
            self.refused(fault)

    def _refuse(self, fault: ClientFault) -> None:
        super()._refuse(fault)
        # also for the error of a hook that would leave a NATS client connected
        self.close(ClosedState.AUTHENTICATION_VIOLATION)

    def close(self, state: ClosedState, reason: int | None = None) -> None:
        """Close the connection, after a packet with the reason if its version has one."""
        reason = reason or _REASONS.get(state)
        if self.closed_state is None and reason and self.version:
            if reason == Reason.SERVER_SHUTTING_DOWN and self.broker.is_leaving:
                reason = Reason.USE_ANOTHER_SERVER
            if not self.is_accepted:
                is_known = reason not in _ONLY_IN_DISCONNECT
                packet = packets.connack(
                    self.version, reason if is_known else Reason.SERVER_UNAVAILABLE
                )
                given = self.request.properties if self.request is not None else {}
                if len(packet) <= given.get(Property.MAXIMUM_PACKET_SIZE, len(packet)):
                    self.send(packet)
            elif self.version == 5:
                self.send(packets.disconnect(reason))
        super().close(state)

    def leave(self, state: ClosedState) -> None:
        """Detach the session, and publish the will."""
        session, self.session, self.request = self.session, None, None
        self._auth = self._repeats = None
        if session is not None:
            session.close()
        super().leave(state)

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        """Let the connection be freed without the garbage collector."""
        had_link = self.link is not None
        super().connectionLost(reason)
        if had_link:
            del self.mqtt

    def label(self) -> str:
        """``127.0.0.1:1234 - mid:5 - "$G/user:u" - "id"``, without the parts that are unknown."""
        text, client_id = super().label(), self.connect.client_id
        return f"{text} - {quoted(client_id[:256])}" if client_id else text

    def peer_name(self) -> str:
        """The client id."""
        return self.connect.client_id


class MqttWebSocketProtocol(MqttProtocol):
    """An MQTT client whose connection has begun with an HTTP request."""

    __slots__ = ()

    kind = MQTT_WS

    def __init__(self, context: MqttContext, tls: TlsDetails | None) -> None:
        super().__init__(context, ConnectionType.MQTT_WS)
        if tls is not None:
            self.tls = tls

    def begin(self) -> None:
        """Wait for CONNECT, unless the certificate is not one of ``pinned_certs``."""
        options = self.context.options.tls
        if options is None or self.tls.is_pinned(options.pinned_certs) or self.check_tls():
            super().begin()

    def preamble_settings(self) -> None:
        """Return ``None``: TLS is complete."""
