"""The options of a server: one immutable value with one attribute per option.

An attribute has the name of nats-server's configuration key. Durations are float seconds, sizes are
bytes. The defaults are nats-server's; the table in :mod:`pubsub.config.table` describes the meaning
and syntax of each option. Code that embeds the server may also build :class:`Options` directly, and
derive one from another with :func:`dataclasses.replace`.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from pubsub.config.blocks.authorization.options import (
    AuthorizationOptions,
    CalloutOptions,
    PluginOptions,
)
from pubsub.config.blocks.cluster.options import ClusterOptions, RouteUrl
from pubsub.config.blocks.gateway.options import GatewayOptions, GatewayUrl, RemoteGatewayOptions
from pubsub.config.blocks.http_gateway.options import HttpGatewayOptions
from pubsub.config.blocks.http_users.options import HttpUser
from pubsub.config.blocks.jetstream.options import JetStreamOptions
from pubsub.config.blocks.leafnodes.options import (
    LeafNodeOptions,
    LeafProxyOptions,
    LeafRemoteOptions,
    LeafUrl,
    LeafUserOptions,
)
from pubsub.config.blocks.mqtt.options import MqttOptions
from pubsub.config.blocks.operator.options import ResolverOptions
from pubsub.config.blocks.streams.options import Declaration
from pubsub.config.blocks.tls.options import (
    CertificatePair,
    OcspCacheOptions,
    OcspOptions,
    OcspPeerOptions,
    TlsOptions,
)
from pubsub.config.blocks.websocket.options import WebSocketOptions
from pubsub.values.accounts import (
    AccountOptions,
    MappingEntry,
    UserOptions,
    WeightedDestination,
)
from pubsub.values.connection_type import ConnectionType
from pubsub.values.places import Places

#: From this ``max_control_line``, CONNECT has a limit of its own by default. Operators who chose a
#: lower one want short lines.
_USUAL_LINE = 4096
#: for the JWTs of users with many permissions, as in nats-server
_LONGEST_JWT = 64 * 1024

#: letters of a public key with Ed25519
_USUAL_KEY = 56

__all__ = [
    "AuthorizationOptions",
    "CalloutOptions",
    "CertificatePair",
    "ClusterOptions",
    "GatewayOptions",
    "GatewayUrl",
    "HttpGatewayOptions",
    "HttpUser",
    "JetStreamOptions",
    "LeafNodeOptions",
    "LeafProxyOptions",
    "LeafRemoteOptions",
    "LeafUrl",
    "LeafUserOptions",
    "MappingEntry",
    "MqttOptions",
    "OcspCacheOptions",
    "OcspOptions",
    "OcspPeerOptions",
    "Options",
    "PluginOptions",
    "RemoteGatewayOptions",
    "ResolverOptions",
    "RouteUrl",
    "TlsOptions",
    "WebSocketOptions",
    "WeightedDestination",
]

#: nats-server's ``port: -1``: let the kernel choose a free port.
RANDOM_PORT = -1
#: The user of clients without credentials, if only the system account has users. The name is not a
#: secret: a client that sends it gets the same rights as one without credentials.
IMPLIED_USER = "nats-implied-user"


@dataclass(frozen=True)
class Options:
    """All options, with nats-server's defaults."""

    # listening
    host: str = "0.0.0.0"
    #: -1 lets the kernel choose; so does 0 here, although 0 means the default in a file
    port: int = 4222
    #: do not listen on ``host`` and ``port``, because ``listen`` names only other endpoints
    dont_listen: bool = False
    #: further listeners: ``"host:port"`` or Twisted endpoints such as ``"unix:/run/pubsub.sock"``
    listen: tuple[str, ...] = ()
    server_name: str = ""
    #: ``"host"`` or ``"host:port"`` to send in INFO, ``""`` for the listener's address
    client_advertise: str = ""
    proxy_protocol: bool = False

    # limits; -1 means no limit where 0 has another meaning
    max_connections: int = 65536
    max_payload: int = 1024 * 1024
    max_control_line: int = 4096
    max_pending: int = 64 * 1024 * 1024
    #: per client, 0 or -1 for any number
    max_subscriptions: int = 0
    #: tokens in a client's subscription, 0 for any number
    max_sub_tokens: int = 0
    max_closed_clients: int = 10000
    ping_interval: float = 120.0
    #: PINGs without a PONG before a client is stale
    ping_max: int = 2
    write_deadline: float = 10.0
    #: ``"default"``, ``"close"`` or ``"retry"``: the action after write_deadline
    write_timeout: str = "default"
    no_fast_producer_stall: bool = False
    disable_sublist_cache: bool = False
    no_header_support: bool = False

    # authentication
    authorization: AuthorizationOptions = AuthorizationOptions()
    #: of ``authorization { users }`` and of every account, in the order they are written
    users: tuple[UserOptions, ...] = ()
    accounts: tuple[AccountOptions, ...] = ()
    #: the user of clients without credentials, or ``""``
    no_auth_user: str = ""
    system_account: str = "$SYS"
    no_system_account: bool = False
    #: encoded operator JWTs; files that were named in their place have been read
    operator: tuple[str, ...] = field(default=(), repr=False)
    #: public keys of operators that are trusted without a JWT
    trusted_keys: tuple[str, ...] = ()
    resolver: ResolverOptions | None = None
    #: account public key to account JWT
    resolver_preload: Mapping[str, str] = field(default_factory=dict, repr=False)
    resolver_pinned_accounts: frozenset[str] = frozenset()
    #: bearer JWT of clients without credentials (operator mode)
    default_sentinel: str = field(default="", repr=False)
    #: public keys of trusted proxies
    trusted_proxies: tuple[str, ...] = ()
    tls: TlsOptions | None = None
    allow_non_tls: bool = False

    # routing
    mappings: tuple[MappingEntry, ...] = ()
    #: name of the router backend, ``"auto"`` for the best available
    router: str = "auto"
    #: for a router plugin that declares options
    router_options: Mapping[str, object] = field(default_factory=dict, repr=False)
    #: plugins that see every message of every client, in this order
    hooks: tuple[PluginOptions, ...] = ()

    # other servers
    cluster: ClusterOptions = ClusterOptions()
    gateway: GatewayOptions = GatewayOptions()
    leafnodes: LeafNodeOptions = LeafNodeOptions()

    # monitoring
    #: ``""`` for ``host``
    http_host: str = ""
    #: 0 for none, -1 lets the kernel choose
    http_port: int = 0
    https_port: int = 0
    #: ``""`` or ``"/prefix"``, without a final slash
    http_base_path: str = ""

    # logging
    debug: bool = False
    trace: bool = False
    trace_verbose: bool = False
    #: trace the headers of messages only, not their payload
    trace_headers: bool = False
    logtime: bool = True
    logtime_utc: bool = False
    #: ``""`` for standard error
    log_file: str = ""
    #: ``"text"`` for nats-server's format, or ``"json"``
    log_format: str = "text"
    #: rotate the log file at that size, 0 for never
    log_size_limit: int = 0
    #: rotated files to keep, the current one included; 0 for all
    logfile_max_num: int = 0
    syslog: bool = False
    #: ``"udp://host:514"``, ``""`` for none
    remote_syslog: str = ""
    #: bytes of a traced message that are shown, 0 for all
    max_traced_msg_len: int = 0

    # this process
    pid_file: str = ""
    ports_file_dir: str = ""
    lame_duck_duration: float = 120.0
    lame_duck_grace_period: float = 10.0
    #: failed attempts between two reports, for the first connection and later ones
    connect_error_reports: int = 3600
    reconnect_error_reports: int = 1
    #: lower case, as nats-server keeps them
    server_tags: tuple[str, ...] = ()
    server_metadata: Mapping[str, str] = field(default_factory=dict)

    # the source of these options
    #: the path as given with ``-c``, ``""`` without one
    config_file: str = ""
    #: ``"sha256:…"`` of the configuration, ``""`` without a file
    config_digest: str = ""

    # Programs may pass fields by position, so new ones come last.
    #: 0 for a default that follows from other options, see :attr:`longest_connect`
    max_connect_line: int = 0
    #: names of algorithms as they were written; empty: keys and JWTs may use all
    allowed_algorithms: tuple[str, ...] = ()
    ocsp: OcspOptions = OcspOptions()
    ocsp_cache: OcspCacheOptions = OcspCacheOptions()
    #: plugins that are parts of the server, in the order in which they start
    parts: tuple[PluginOptions, ...] = ()
    websocket: WebSocketOptions = WebSocketOptions()
    jetstream: JetStreamOptions = JetStreamOptions()
    #: a port for profiles of the process, on ``host``; 0 for none, -1 lets the kernel choose
    prof_port: int = 0
    #: ``()`` for everybody
    http_users: tuple[HttpUser, ...] = ()
    #: whether operators may see the page ``/debug``
    http_debug: bool = False
    #: the most series on ``/metrics`` for accounts, connections, streams and consumers
    max_metric_series: int = 10_000
    #: log functions that delay all clients for so many seconds; 0.0 for none
    log_stalls: float = 0.0
    #: processes that serve clients as one server; -1 for one per core
    workers: int = 1
    #: as configured; see :mod:`pubsub.config.feature_flags`
    feature_flags: Mapping[str, bool] = field(default_factory=dict)
    #: where in the file each option is; ignored when a reload compares options
    places: Places = field(default=Places(), repr=False, compare=False)
    #: descriptors of sockets that systemd or the supervisor of workers has opened, by the option
    #: with their address: ``"port"``, ``"http_port"``, ``"https_port"``, ``"websocket"``,
    #: ``"mqtt"`` or ``"http_gateway"``
    inherited: Mapping[str, int] = field(default_factory=dict, repr=False, compare=False)
    mqtt: MqttOptions = MqttOptions()
    #: whether NATS users may log in to the dashboard, and its URLs for other machines
    http_login: bool = True
    http_login_origins: tuple[str, ...] = ()
    #: JetStream domains by account
    default_js_domain: Mapping[str, str] = field(default_factory=dict)
    #: those of all accounts
    streams: tuple[Declaration, ...] = ()
    buckets: tuple[Declaration, ...] = ()
    #: the subjects whose messages get headers with their sender
    stamp_sender: tuple[str, ...] = ()
    http_gateway: HttpGatewayOptions = HttpGatewayOptions()
    #: the types of connections with ``verify_and_map``, for a worker that lacks some of the ports
    mapped_by_first_worker: frozenset[ConnectionType] = field(
        default=frozenset(), repr=False, compare=False
    )
    #: 0 or -1 for no limit
    max_connections_per_user: int = 0
    #: whether a slow client of this server also slows down the publishers of other servers
    stall_remote_publishers: bool = False
    #: bytes; 0 for the maximum of the cgroup, -1 for no limit
    memory_limit: int = 0
    #: no option: ``host`` was not written, and is loopback because only other ports have logins
    is_loopback_by_default: bool = field(default=False, repr=False, compare=False)

    @property
    def mqtt_replicas(self) -> int:
        """The replicas of new streams for MQTT that the options call for. Without
        ``stream_replicas``, JetStream is asked for up to three."""
        by_routes = min(max(len(self.cluster.routes), self.mqtt.default_replicas), 3)
        return max(self.mqtt.stream_replicas, 0) or by_routes

    @property
    def has_logins(self) -> bool:
        """Whether some client or leaf node has to log in. Such a server is closed to strangers on
        its other ports, too. The credentials with which it connects to others are no logins."""
        return (
            any(user.user != IMPLIED_USER for user in self.users)
            or self._has_other_credentials
            or self.has_port_credentials
            or self.requires_certificates
            or self.authorization.proxy_required
        )

    @property
    def has_credentials(self) -> bool:
        """Whether the server has users, a token, an operator or an authenticator for all ports."""
        return bool(self.users) or self._has_other_credentials

    @property
    def _has_other_credentials(self) -> bool:
        block = self.authorization
        return bool(
            self.operator
            or self.trusted_keys
            or block.user
            or block.token
            or block.plugin
            or block.plugins
            or block.oidc
            or block.auth_callout is not None
        )

    @property
    def has_port_credentials(self) -> bool:
        """Whether ``websocket``, ``mqtt`` or ``leafnodes`` has a port with its own credentials."""
        blocks = (self.websocket, self.mqtt, self.leafnodes)
        return any(block.port and block.has_credentials for block in blocks)

    @property
    def requires_certificates(self) -> bool:
        """Whether a port for clients or leaf nodes requires their certificates."""
        blocks = (self.websocket, self.mqtt, self.http_gateway, self.leafnodes)
        ports = (self.tls, *(block.tls for block in blocks if block.port))
        return any(tls is not None and tls.requires_certificate for tls in ports)

    @property
    def is_clustered(self) -> bool:
        """Whether the server takes routes or gateways."""
        return bool(self.cluster.port or self.gateway.port)

    @property
    def has_links(self) -> bool:
        """Whether the server may be connected to others."""
        leafs = self.leafnodes
        return bool(self.cluster.port or self.gateway.port or leafs.port or leafs.remotes)

    @property
    def longest_connect(self) -> int:
        """The maximum length of CONNECT. It is larger if clients send JWTs, or signatures with
        ML-DSA."""
        if self.max_connect_line:
            return self.max_connect_line
        block = self.authorization
        takes_tokens = block.auth_callout or block.oidc or block.plugin or block.plugins
        sends_jwt = self.operator or self.trusted_keys or takes_tokens
        if (sends_jwt or self._long_keys) and self.max_control_line >= _USUAL_LINE:
            return max(_LONGEST_JWT, self.max_control_line)
        return self.max_control_line

    @property
    def _long_keys(self) -> bool:
        """Whether clients may have post-quantum keys, which are longer than others."""
        keys = (*(user.nkey for user in self.users), self.leafnodes.nkey, *self.trusted_proxies)
        return any(len(key) > _USUAL_KEY for key in keys) or any(
            name.startswith("ML-DSA") for name in self.allowed_algorithms
        )
