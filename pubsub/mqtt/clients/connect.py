"""What follows from a CONNECT and the options. No I/O."""

from __future__ import annotations

from math import ceil
from typing import TYPE_CHECKING

from pubsub.mqtt.channel import FOREVER, WillMessage
from pubsub.router.mqtt_interfaces import MqttSettings
from pubsub.wire.connect import ConnectOptions
from pubsub.wire.mqtt.headers import to_headers
from pubsub.wire.mqtt.packets import connack
from pubsub.wire.mqtt.properties import Properties, Property
from pubsub.wire.mqtt.reasons import MqttFault, Reason
from pubsub.wire.mqtt.topics import to_subject

if TYPE_CHECKING:
    from pubsub.config.options import MqttOptions
    from pubsub.wire.mqtt.packets import Connect

__all__ = [
    "NKEY",
    "MqttConnectOptions",
    "announced",
    "check_connect",
    "keepalive_of",
    "limited_expiry",
    "requested_expiry",
    "settings_of",
    "will_of",
    "window_of",
]

#: The Authentication Method with which a client signs a nonce.
NKEY = b"nkey"


class MqttConnectOptions(ConnectOptions):
    """CONNECT for authenticators and pages. As in nats-server, the password is also a token or a
    JWT. Unlike those of NATS clients, it is never shared."""

    __slots__ = ()

    echo = headers = True
    verbose = pedantic = tls_required = new_account = no_responders = False
    name = lang = version = account = remote_account = proxy_sig = ""
    protocol = 0

    def __init__(self, request: Connect, client_id: bytes) -> None:
        user = (request.username or b"").decode()
        password = (request.password or b"").decode("utf-8", "surrogateescape")
        self.client_id, self.nkey, self.sig = client_id.decode(), "", ""
        self.jwt = password if password.startswith("eyJ") and password.count(".") == 2 else ""
        if request.properties and request.properties.get(Property.AUTHENTICATION_METHOD) == NKEY:
            self.nkey, user, password = "" if self.jwt else user, "", ""
        self.user, self.password, self.auth_token = user, password, password


def check_connect(request: Connect, options: MqttOptions, client_id: bytes) -> None:
    """Check what needs no identity.

    :raises MqttFault: the client is refused.
    """
    if not request.client_id and request.version < 5 and (request.version < 4 or not request.clean):
        raise MqttFault(Reason.CLIENT_IDENTIFIER_NOT_VALID, "the client id is empty")
    if request.will is not None and request.will.qos == 2 and options.reject_qos2_publish:
        raise MqttFault(Reason.QOS_NOT_SUPPORTED, "the will has QoS 2 (reject_qos2_publish)")
    most = request.properties.get(Property.MAXIMUM_PACKET_SIZE)
    if most and most < len(connack(5, 0, False, announced(request, options, client_id, 1))):
        raise MqttFault(Reason.PACKET_TOO_LARGE, f"CONNACK does not fit into {most} bytes")


def requested_expiry(request: Connect) -> int:
    """The seconds for which the client wants its session to be kept."""
    if request.version < 5:
        return 0 if request.clean else FOREVER
    return int(request.properties.get(Property.SESSION_EXPIRY_INTERVAL, 0))


def limited_expiry(seconds: int, options: MqttOptions) -> int:
    """The seconds for which it is kept."""
    return seconds and min(seconds, options.longest_session or FOREVER)


def keepalive_of(request: Connect, options: MqttOptions) -> int:
    """The keepalive in seconds, 0 for none. Only MQTT 5 can tell a client of a shorter one."""
    if request.version < 5 or not (most := ceil(options.max_keepalive)):
        return request.keepalive
    return min(request.keepalive or most, most)


def window_of(request: Connect, options: MqttOptions) -> int:
    """The most unacknowledged messages to the client."""
    most = options.max_ack_pending
    if request.properties:
        return min(int(request.properties.get(Property.RECEIVE_MAXIMUM, most)), most)
    return most


def will_of(request: Connect) -> WillMessage | None:
    """The will as a NATS message."""
    will = request.will
    if will is None:
        return None
    properties = {**will.properties}
    # the time begins when it is published
    lifetime = properties.pop(Property.MESSAGE_EXPIRY_INTERVAL, 0)
    delay = properties.pop(Property.WILL_DELAY_INTERVAL, 0) if requested_expiry(request) else 0
    headers = to_headers(will.qos, will.retain, properties, 0)
    return WillMessage(to_subject(will.topic), headers, will.payload, delay, lifetime)


def settings_of(
    request: Connect, options: MqttOptions, session: bytes, inbox: bytes
) -> MqttSettings:
    """The settings of the link."""
    given, max_packet_out, aliases_out = request.properties, 0, 0
    aliases_in = options.max_topic_aliases if request.version == 5 else 0
    if given:
        max_packet_out = given.get(Property.MAXIMUM_PACKET_SIZE, 0)
        aliases_out = min(given.get(Property.TOPIC_ALIAS_MAXIMUM, 0), aliases_in)
    return MqttSettings(
        request.version,
        window_of(request, options),
        options.receive_maximum,
        max_packet_out,
        aliases_in,
        aliases_out,
        1 if options.reject_qos2_publish else 2,
        session,
        inbox,
    )


def announced(
    request: Connect, options: MqttOptions, client_id: bytes, max_packet: int
) -> Properties:
    """The properties of CONNACK."""
    properties: Properties = {}
    if options.max_topic_aliases:
        properties[Property.TOPIC_ALIAS_MAXIMUM] = options.max_topic_aliases
    if (keepalive := keepalive_of(request, options)) != request.keepalive:
        properties[Property.SERVER_KEEP_ALIVE] = keepalive
    if not request.client_id:
        properties[Property.ASSIGNED_CLIENT_IDENTIFIER] = client_id
    if (method := request.properties.get(Property.AUTHENTICATION_METHOD)) is not None:
        properties[Property.AUTHENTICATION_METHOD] = method
    if (expiry := limited_expiry(requested_expiry(request), options)) != requested_expiry(request):
        properties[Property.SESSION_EXPIRY_INTERVAL] = expiry
    properties[Property.MAXIMUM_PACKET_SIZE] = max_packet
    properties[Property.RECEIVE_MAXIMUM] = options.receive_maximum
    if options.reject_qos2_publish:
        properties[Property.MAXIMUM_QOS] = 1
    return properties
