"""The options of the ``gateway`` block."""

from __future__ import annotations

from dataclasses import dataclass, field

from pubsub.config.blocks.tls.options import TlsOptions
from pubsub.config.urls import ServerUrl

__all__ = ["GatewayOptions", "GatewayUrl", "RemoteGatewayOptions"]


class GatewayUrl(ServerUrl):
    """An entry of ``gateway { gateways [ { urls } ] }``."""


@dataclass(frozen=True)
class RemoteGatewayOptions:
    """One entry of ``gateway { gateways }``: a cluster to connect to.

    An entry for the server's own cluster is allowed, but ignored.
    """

    name: str
    urls: tuple[GatewayUrl, ...]
    #: TLS for connecting to the cluster, ``None`` for that of ``gateway``
    tls: TlsOptions | None = None


@dataclass(frozen=True)
class GatewayOptions:
    """The ``gateway`` block: this cluster among others."""

    #: the name of this cluster, ``""`` for no gateways at all
    name: str = ""
    host: str = "0.0.0.0"
    #: 0 for no gateways at all, -1 lets the kernel choose
    port: int = 0
    #: credentials that other clusters must send, ``""`` for none
    user: str = ""
    password: str = field(default="", repr=False)
    #: seconds another server has to send CONNECT; with TLS the default is ``tls.timeout`` + 1
    timeout: float = 2.0
    tls: TlsOptions | None = None
    #: ``"host"`` or ``"host:port"`` for other servers, ``""`` for the listener's address
    advertise: str = ""
    #: retries for clusters that were discovered through another one; 0 for none
    connect_retries: int = 0
    #: wait twice as long after each attempt, up to 30 seconds
    connect_backoff: bool = False
    #: clusters to connect to; attempts never end
    gateways: tuple[RemoteGatewayOptions, ...] = ()
    #: refuse clusters that are not in ``gateways``
    reject_unknown_cluster: bool = False
    #: seconds, 0.0 for the top level's
    write_deadline: float = 0.0
    #: ``"default"``, ``"close"`` or ``"retry"``, see :mod:`pubsub.connection.write_deadline`
    write_timeout: str = "default"
    #: seconds between two PINGs, at most 15; 0.0 for those of all connections
    ping_interval: float = 0.0
    #: PINGs without a PONG before a gateway is stale, 0 for the value of all connections
    ping_max: int = 0
    #: admit any server, although clients have to log in
    allow_anonymous: bool = False
