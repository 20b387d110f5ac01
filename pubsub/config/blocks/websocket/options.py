"""The options of the ``websocket`` block."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from pubsub.config.blocks.tls.options import TlsOptions

__all__ = ["WebSocketOptions"]


@dataclass(frozen=True)
class WebSocketOptions:
    """The ``websocket`` block: clients that connect over WebSocket."""

    host: str = "0.0.0.0"
    #: 0 for no listener, -1 lets the kernel choose
    port: int = 0
    #: ``"host"`` or ``"host:port"`` to send to clients, ``""`` for the listener's address
    advertise: str = ""
    #: accept clients without TLS; ignored if there is a ``tls`` block
    no_tls: bool = False
    tls: TlsOptions | None = None
    #: only pages from the host and port of the listener may connect
    same_origin: bool = False
    #: only pages from these URLs may connect, ``()`` for all
    allowed_origins: tuple[str, ...] = ()
    #: seconds, 0.0 for the default
    handshake_timeout: float = 0.0
    compression: bool = False
    #: more headers of the answer to a handshake
    headers: Mapping[str, str] = field(default_factory=dict)
    #: seconds between two PINGs, 0.0 for those of all clients
    ping_interval: float = 0.0

    # The credentials replace those of the ``authorization`` block for these clients.
    user: str = ""
    password: str = field(default="", repr=False)
    token: str = field(default="", repr=False)
    #: seconds a client has to send CONNECT, 0.0 for the time of all clients
    timeout: float = 0.0
    #: the user of clients without credentials
    no_auth_user: str = ""

    #: the names of cookies whose values replace fields that CONNECT does not contain
    jwt_cookie: str = ""
    user_cookie: str = ""
    pass_cookie: str = ""
    token_cookie: str = ""

    @property
    def has_credentials(self) -> bool:
        """Whether clients over WebSocket authenticate differently from others (nats-server:
        wsConfigAuth)."""
        return bool(self.user or self.token or self.no_auth_user)
