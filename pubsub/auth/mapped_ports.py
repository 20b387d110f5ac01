"""The ports on which ``verify_and_map`` selects one of the server's users.

Such a user usually has no password, so its name must not be a login on any other port.
(nats-server: ``canTLSMap``.)
"""

from __future__ import annotations

from pubsub.config.options import Options, TlsOptions
from pubsub.interfaces import PeerKind
from pubsub.values.accounts import UserOptions
from pubsub.values.connection_type import ConnectionType

__all__ = ["is_certificate_user", "mapped_kinds", "mapped_types", "maps"]


def maps(tls: TlsOptions | None) -> bool:
    """Whether certificates determine the users of a port."""
    return tls is not None and tls.verify_and_map


def mapped_kinds(options: Options) -> frozenset[PeerKind]:
    """The kinds of peers whose certificates determine their users. Leaf nodes share the
    authenticators of clients, but follow their own ``tls`` block."""
    blocks = {PeerKind.CLIENT: options.tls, PeerKind.LEAF: options.leafnodes.tls}
    return frozenset(kind for kind, tls in blocks.items() if maps(tls))


def mapped_types(options: Options) -> frozenset[ConnectionType]:
    """The types of connections that any port of the configuration maps to the server's users."""
    web, leafs, gateway = options.websocket, options.leafnodes, options.http_gateway
    mqtt = options.mqtt.port and maps(options.mqtt.tls)
    leaf = leafs.port and maps(leafs.tls) and not (leafs.user or leafs.nkey or leafs.users)
    verifies = web.port and web.tls and (web.tls.verify or web.tls.verify_optional or maps(web.tls))
    found = {
        ConnectionType.STANDARD: maps(options.tls) or (gateway.port and maps(gateway.tls)),
        ConnectionType.WEBSOCKET: web.port and maps(web.tls),
        ConnectionType.MQTT: mqtt,
        ConnectionType.MQTT_WS: mqtt and verifies,
        ConnectionType.LEAFNODE: leaf,
        ConnectionType.LEAFNODE_WS: leaf and verifies,
    }
    return options.mapped_by_first_worker | {each for each in found if found[each]}


def is_certificate_user(user: UserOptions, mapped: frozenset[ConnectionType]) -> bool:
    """Whether a certificate is all that protects a user, if these types are mapped."""
    return not (user.password or user.nkey or mapped.isdisjoint(user.connection_types or mapped))
