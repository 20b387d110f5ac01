"""The options of the ``mqtt`` block."""

from __future__ import annotations

from dataclasses import dataclass, field
from functools import cached_property
from math import ceil

from pubsub.config.blocks.tls.options import TlsOptions

__all__ = ["MqttOptions"]


@dataclass(frozen=True)
class MqttOptions:
    """The ``mqtt`` block. Times are seconds; the rows describe the fields."""

    host: str = "0.0.0.0"
    #: 0 for no listener, -1 lets the kernel choose
    port: int = 0
    tls: TlsOptions | None = None

    # The credentials replace those of the ``authorization`` block for these clients.
    user: str = ""
    password: str = field(default="", repr=False)
    token: str = field(default="", repr=False)
    timeout: float = 0.0
    no_auth_user: str = ""

    ack_wait: float = 0.0
    js_api_timeout: float = 5.0
    max_ack_pending: int = 1024
    js_domain: str = ""
    stream_replicas: int = 0
    consumer_inactive_threshold: float = 0.0
    reject_qos2_publish: bool = False
    downgrade_qos2_subscribe: bool = False

    session_expiry: float = 0.0
    max_queued: int = 0
    max_sessions: int = 0
    max_keepalive: float = 0.0
    max_topic_aliases: int = 64
    receive_maximum: int = 1024
    #: no option: for workers, whose options have no routes
    default_replicas: int = field(default=1, compare=False)
    max_sessions_per_user: int = 0
    #: whether a PROXY header is required or refused; ``None`` if that is not written
    proxy_protocol: bool | None = None

    @cached_property
    def longest_session(self) -> int:
        """The most seconds for which a session is kept without a client; 0 for no limit."""
        return max(ceil(self.session_expiry or self.consumer_inactive_threshold), 0)

    @property
    def has_credentials(self) -> bool:
        """Whether MQTT clients authenticate differently from others."""
        return bool(self.user or self.token or self.no_auth_user)
