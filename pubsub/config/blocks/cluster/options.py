"""The options of the ``cluster`` block."""

from __future__ import annotations

from dataclasses import dataclass, field

from pubsub.config.blocks.tls.options import TlsOptions
from pubsub.config.urls import ServerUrl
from pubsub.values.compression import ACCEPT, CompressionOptions
from pubsub.values.identity import Permissions

__all__ = ["ClusterOptions", "RouteUrl"]


class RouteUrl(ServerUrl):
    """An entry of ``cluster { routes }``."""

    SCHEME = "nats-route"


@dataclass(frozen=True)
class ClusterOptions:
    """The ``cluster`` block: routes to the other servers of a cluster."""

    #: ``""``: the server generates a name, see :mod:`pubsub.cluster.names`
    name: str = ""
    host: str = "0.0.0.0"
    #: 0 for no routes at all, -1 lets the kernel choose
    port: int = 0
    #: credentials that other servers must send, ``""`` for none
    user: str = ""
    password: str = field(default="", repr=False)
    #: seconds another server has to send CONNECT; with TLS the default is ``tls.timeout`` + 1
    timeout: float = 2.0
    #: servers to connect to; attempts never end
    routes: tuple[RouteUrl, ...] = ()
    #: ``"host"`` or ``"host:port"`` for other servers, ``""`` for the listener's address
    advertise: str = ""
    #: do not send the addresses of the other servers to clients
    no_advertise: bool = False
    #: retries for servers that were discovered through another server; 0 for none
    connect_retries: int = 0
    #: wait twice as long after each attempt, up to 30 seconds
    connect_backoff: bool = False
    #: publish lists: subjects that other servers may send here (import); subscribe lists: subjects
    #: that this server sends to them (export)
    permissions: Permissions | None = None
    #: connections to each other server; -1 for a single one, as in servers before 2.10
    pool_size: int = 3
    #: accounts with a connection of their own
    accounts: tuple[str, ...] = ()
    #: seconds, 0.0 for the top level's; never more than 30
    ping_interval: float = 0.0
    #: 0 for the top level's
    ping_max: int = 0
    #: seconds, 0.0 for the top level's
    write_deadline: float = 0.0
    #: as at the top level: ``"close"``, ``"retry"``, or ``"default"``, which is ``"retry"``
    write_timeout: str = "default"
    tls: TlsOptions | None = None
    compression: CompressionOptions = CompressionOptions(ACCEPT)
    #: admit any server, although clients have to log in
    allow_anonymous: bool = False
