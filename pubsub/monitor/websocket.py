"""``websocket`` in ``/varz``."""

from __future__ import annotations

from typing import Any

from pubsub.monitor.goformat import number
from pubsub.state.interfaces import IServerState
from pubsub.wire.gojson import omit_empty
from pubsub.wire.gotime import nanoseconds, rfc3339

__all__ = ["websocket_block"]


def websocket_block(state: IServerState) -> dict[str, Any]:
    """Return the block (``WebsocketOptsVarz``), which is empty without a listener."""
    options, listener = state.options.websocket, state.websockets
    if not options.port:
        return {}
    tls = options.tls
    return omit_empty(
        host=options.host,
        port=listener.port,
        advertise=options.advertise,
        no_auth_user=options.no_auth_user,
        jwt_cookie=options.jwt_cookie,
        handshake_timeout=nanoseconds(options.handshake_timeout),
        auth_timeout=number(options.timeout),
        no_tls=options.no_tls,
        tls_map=tls is not None and tls.verify_and_map,
        tls_pinned_certs=sorted(tls.pinned_certs) if tls is not None else [],
        same_origin=options.same_origin,
        allowed_origins=list(options.allowed_origins),
        compression=options.compression,
        tls_ocsp_peer_verify=tls is not None and tls.ocsp_peer is not None,
        tls_cert_not_after=rfc3339(listener.tls_not_after) if listener.tls_not_after else "",
    )
