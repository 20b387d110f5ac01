"""Checks the ``websocket`` block against the other options (nats-server: validateWebsocketOptions).

The texts are nats-server's.
"""

from __future__ import annotations

from pubsub.config.blocks.listener_rules import validate_credentials
from pubsub.config.options import Options
from pubsub.config.places import Places
from pubsub.values.origins import Origin

__all__ = ["validate_websocket"]

#: headers that the answer to a handshake already has, or whose meaning would change it
_RESERVED = frozenset({"host", "content-length", "connection", "upgrade", "nats-no-masking"})


def validate_websocket(options: Options, places: Places) -> None:
    """Check the options of clients over WebSocket; without a port, they have no effect.

    :raises InvalidOption: at the first error.
    """
    websocket = options.websocket
    if not websocket.port:
        return
    if websocket.tls is None and not websocket.no_tls:
        raise places.error("websocket requires TLS configuration", "websocket")
    for text in websocket.allowed_origins:
        try:
            Origin.parse(text)
        except ValueError as error:
            complaint = f'unable to parse allowed origin "{text}": {error}'
            raise places.error(complaint, "websocket.allowed_origins", "websocket") from None
    _credentials(options, places)
    for name in websocket.headers:
        _header(name, places)


def _credentials(options: Options, places: Places) -> None:
    websocket = options.websocket
    validate_credentials("websocket", websocket, options, places)
    if websocket.jwt_cookie and not (options.operator or options.trusted_keys):
        raise places.error(
            "trusted operators or trusted keys configuration is required for JWT authentication via"
            f' cookie "{websocket.jwt_cookie}"',
            "websocket.jwt_cookie",
        )


def _header(name: str, places: Places) -> None:
    lowered = name.lower()
    if lowered in _RESERVED:
        raise places.error(f'websocket: invalid header "{name}" not allowed', "websocket.headers")
    if lowered.startswith("sec-websocket-"):
        raise places.error(
            f'websocket: invalid header "{name}", "Sec-WebSocket-" prefix not allowed',
            "websocket.headers",
        )
