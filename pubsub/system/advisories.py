"""The JSON of system events and answers: pure functions.

The names and order of fields, and the omission of empty ones, are those of nats-server 2.15's
structs (``server/events.go``; the schemas are ``io.nats.server.advisory.v1.*``). Times are epoch
seconds; dictionaries keep the order of the fields.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

from pubsub.config.feature_flags import effective
from pubsub.wire.gojson import omit_empty
from pubsub.wire.gotime import nanoseconds, rfc3339

if TYPE_CHECKING:
    from pubsub.client.protocol import ClientProtocol
    from pubsub.config.options import Options
    from pubsub.connection.info import ConnectionInfo
    from pubsub.interfaces import Permissions
    from pubsub.wire.info import ServerInfo

__all__ = [
    "ACCOUNT_CONNECTIONS",
    "OCSP_EVENTS",
    "CLIENT_CONNECT",
    "CLIENT_DISCONNECT",
    "client_block",
    "counts",
    "permissions_block",
    "server_block",
    "traffic",
    "typed",
]

#: the flag of servers with JetStream
_JETSTREAM = 1
CLIENT_CONNECT = "io.nats.server.advisory.v1.client_connect"
CLIENT_DISCONNECT = "io.nats.server.advisory.v1.client_disconnect"
ACCOUNT_CONNECTIONS = "io.nats.server.advisory.v1.account_connections"
#: types of the events about OCSP, by the end of their subjects
OCSP_EVENTS = {
    "CONN.REJECT": "io.nats.server.advisory.v1.ocsp_peer_reject",
    "LINK.INVALID": "io.nats.server.advisory.v1.ocsp_peer_link_invalid",
}


def server_block(info: ServerInfo, options: Options) -> dict[str, Any]:
    """Return the sending server (``ServerInfo``), without ``seq`` and ``time``, which differ for
    each message."""
    return {
        "name": info.server_name,
        "host": info.host,
        "id": info.server_id,
        **omit_empty(cluster=info.cluster, domain=info.domain),
        "ver": info.version,
        **omit_empty(
            tags=list(options.server_tags), metadata=dict(sorted(options.server_metadata.items()))
        ),
        "feature_flags": effective(options.feature_flags),
        "jetstream": info.jetstream,
        "flags": _JETSTREAM if info.jetstream else 0,
    }


def typed(kind: str, event_id: str, now: float) -> dict[str, Any]:
    """Return the common first fields of every advisory (``TypedEvent``)."""
    return {"type": kind, "id": event_id, "timestamp": rfc3339(now)}


def client_block(
    client: ClientProtocol,
    info: ConnectionInfo,
    *,
    account: str,
    name_tag: str,
    stop: float = 0.0,
) -> dict[str, Any]:
    """Return the client in an event (``ClientInfo``).

    :param info: the result of ``client.describe()``.
    :param name_tag: the display name of its account.
    :param stop: the time of its disconnection, 0 while it is connected.
    """
    identity, jwt = client.identity, client.connect.jwt
    if jwt == client.connect.auth_token and not identity.jwt:
        # MQTT and HTTP offer a password as both. Unless it is a NATS JWT, it is a secret.
        jwt = ""
    by_key = bool(jwt or identity.nkey)
    return {
        "start": rfc3339(info.start),
        **omit_empty(
            host=client.host,
            id=info.cid,
            acc=account,
            user=info.user,
            name=info.name,
            lang=info.lang,
            ver=info.version,
            rtt=nanoseconds(info.rtt) if stop else 0,
            stop=rfc3339(stop) if stop else "",
            jwt=jwt,
            issuer_key=identity.issuer_key or (identity.account if by_key else ""),
            name_tag=name_tag,
            tags=list(identity.tags),
            kind=info.kind,
            client_type=info.type,
            client_id=info.mqtt_client,
        ),
    }


def counts(messages: int, size: int) -> dict[str, int]:
    """Return numbers of messages and bytes (``MsgBytes``)."""
    return {"msgs": messages, "bytes": size}


def traffic(of_clients: tuple[int, int], linked: Mapping[str, tuple[int, int]]) -> dict[str, Any]:
    """Return the traffic of an account (``DataStats``): in total, and the part from and to other
    servers.

    :param linked: messages and bytes by ``gateways``, ``routes`` and ``leafs``.
    """
    messages, sizes = zip(of_clients, *linked.values(), strict=True)
    of_others = {kind: counts(*each) for kind, each in linked.items()}
    return {**counts(sum(messages), sum(sizes)), **of_others}


def permissions_block(permissions: Permissions) -> dict[str, Any]:
    """Return the permissions of a user (``Permissions``), as configured."""
    # Beside responses, a missing list already means that nothing else is allowed.
    publish = (
        permissions.publish_allow or None if permissions.responses else permissions.publish_allow
    )
    shown: dict[str, Any] = {
        "publish": _allowed(publish, permissions.publish_deny),
        "subscribe": _allowed(permissions.subscribe_allow, permissions.subscribe_deny),
    }
    if permissions.responses is not None:
        shown["responses"] = {
            "max": permissions.responses.max_messages,
            "ttl": nanoseconds(permissions.responses.expires),
        }
    return shown


def _allowed(allow: Sequence[str] | None, deny: Sequence[str]) -> Mapping[str, Any]:
    # In this format, an empty allow list would mean all subjects.
    return omit_empty(allow=list(allow or ()), deny=[">"] if allow == () else list(deny))
