"""Describes a requester to services of other accounts (nats-server's ``ClientInfo``).

The description always contains the account and the round trip, and the rest only if the import has
``share``. The router caches it until ``forget_request_info`` is called.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from pubsub.wire.gojson import go_json
from pubsub.wire.gotime import nanoseconds, rfc3339

if TYPE_CHECKING:
    from pubsub.connection.info import ConnectionInfo
    from pubsub.interfaces import Identity

__all__ = ["brief_info", "detailed_info", "issuer_key"]


def brief_info(account: str, rtt: float) -> bytes:
    """``Nats-Request-Info`` for an import without ``share``."""
    return _present(acc=account, rtt=nanoseconds(rtt))


def detailed_info(
    info: ConnectionInfo,
    identity: Identity,
    *,
    account: str,
    server: str,
    cluster: str,
    alternates: Sequence[str],
) -> bytes:
    """``Nats-Request-Info`` for an import with ``share``: nats-server's fields in its order.

    :param server: the name of the server that the requester is connected to.
    :param cluster: the cluster of this server.
    :param alternates: the clusters that this server has gateways to, the nearest first.
    """
    return _present(
        start=rfc3339(info.start),
        host=info.ip,
        id=info.cid,
        acc=account,
        user=info.user,
        name=info.name,
        lang=info.lang,
        ver=info.version,
        rtt=nanoseconds(info.rtt),
        server=server,
        cluster=cluster,
        alts=list(alternates),
        jwt=identity.jwt,
        issuer_key=issuer_key(identity),
        name_tag=identity.name_tag,
        tags=list(identity.tags),
        kind=info.kind,
        client_type=info.type,
        client_id=info.mqtt_client,
    )


def issuer_key(identity: Identity) -> str:
    """Return the key that identifies the client's account, ``""`` without keys (nats-server:
    issuerForClient)."""
    return identity.issuer_key or (identity.account if identity.jwt or identity.nkey else "")


def _present(**fields: Any) -> bytes:
    """Write JSON without empty fields, as Go does with ``omitempty``."""
    return go_json({name: value for name, value in fields.items() if value})
