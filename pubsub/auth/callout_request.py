"""The request to an auth callout service, with all information about the client.

Pure functions. As in ``AuthorizationRequest`` of ``nats-io/jwt`` 2.8, the same fields are omitted
if they are empty, and names are the same (ADR-26; ``auth_callout.go`` in nats-server). The request
contains all credentials of the client, passwords included, since the service has to check them.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from pubsub.interfaces import ConnectionAttempt, Identity, PeerKind
from pubsub.values.connection_type import ConnectionType
from pubsub.wire.gojson import omit_empty

__all__ = ["AUDIENCE", "raw_user", "request_claims"]

#: ``aud`` of requests
AUDIENCE = "nats-authorization-request"

_KINDS = {PeerKind.LEAF: "Leafnode"}
#: names of the client's type in a request, by connection type
_TYPES = {
    ConnectionType.WEBSOCKET: "websocket",
    ConnectionType.LEAFNODE_WS: "websocket",
    ConnectionType.MQTT: "mqtt",
    ConnectionType.MQTT_WS: "mqtt",
}
#: fields of CONNECT, in the order of the request; ``protocol`` is never omitted
_CONNECT = ("jwt", "nkey", "sig", "auth_token", "user", "pass", "name", "lang", "version")


def raw_user(connect: Mapping[str, Any], known: str = "") -> str:
    """The user in CONNECT, without a password or token.

    :param known: the public key of the user's JWT.
    """
    claimed: str = connect.get("nkey") or connect.get("user") or known
    return claimed or ("[REDACTED]" if connect.get("auth_token") else "")


def request_claims(
    attempt: ConnectionAttempt,
    *,
    server: Mapping[str, Any],
    subject: str,
    user_nkey: str,
    expires: float,
    known: str = "",
    xkey: str = "",
    verified: bool = False,
    holder: Identity | None = None,
) -> dict[str, Any]:
    """Return the claims of a request, which the server signs.

    :param server: nats-server's ``ServerInfo``.
    :param subject: the public key of the service's account.
    :param user_nkey: the public key that the user in the answer must have.
    :param expires: epoch seconds.
    :param known: the public key of the client's JWT, ``""`` without one.
    :param xkey: the server's public curve key, ``""`` without encryption.
    :param verified: the certificates of clients are verified.
    :param holder: the user of the client's JWT, or of the ``default_sentinel`` in its place.
    """
    holder = holder or Identity()
    connect = {**attempt.connect, "jwt": holder.jwt} if holder.jwt else attempt.connect
    nats: dict[str, Any] = {
        "server_id": {
            "name": server["name"],
            "host": server["host"],
            "id": server["id"],
            **omit_empty(
                public_key=server.get("public_key"),
                version=server.get("ver"),
                cluster=server.get("cluster"),
                tags=list(server.get("tags", ())),
                xkey=xkey,
            ),
        },
        "user_nkey": user_nkey,
        "client_info": _client_info(attempt, known, holder),
        "connect_opts": _connect_options(connect),
    }
    if attempt.tls_version:
        nats["client_tls"] = _client_tls(attempt, verified)
    nats["type"] = "authorization_request"
    return {"aud": AUDIENCE, "exp": int(expires), "sub": subject, "nats": nats}


def _client_info(attempt: ConnectionAttempt, known: str, holder: Identity) -> dict[str, Any]:
    connect = attempt.connect
    return omit_empty(
        host=attempt.host,
        id=attempt.cid,
        user=raw_user(connect, known),
        name=connect.get("name"),
        tags=list(holder.tags),
        name_tag=holder.name_tag,
        kind=_KINDS.get(attempt.kind, "Client"),
        type=_TYPES.get(attempt.connection_type, "nats"),
        mqtt_id=connect.get("client_id"),
        # the nonce is included only if the client signed it
        nonce=attempt.nonce.decode("ascii", "replace") if connect.get("sig") else "",
    )


def _connect_options(connect: Mapping[str, Any]) -> dict[str, Any]:
    sent = {name: connect[name] for name in _CONNECT if connect.get(name)}
    return {**sent, "protocol": connect.get("protocol", 0)}


def _client_tls(attempt: ConnectionAttempt, verified: bool) -> dict[str, Any]:
    from ssl import DER_cert_to_PEM_cert  # only servers with TLS need the module

    certificates = [DER_cert_to_PEM_cert(der) for der in attempt.tls_chain]
    return omit_empty(
        version=attempt.tls_version,
        cipher=attempt.tls_cipher,
        certs=certificates if not verified else None,
        verified_chains=[certificates] if certificates and verified else None,
    )
