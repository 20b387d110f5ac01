"""The options of the ``leafnodes`` block."""

from __future__ import annotations

from dataclasses import dataclass, field
from urllib.parse import unquote

from pubsub.config.blocks.tls.options import TlsOptions
from pubsub.config.urls import split_url
from pubsub.values.addresses import host_port
from pubsub.values.compression import AUTO, CompressionOptions
from pubsub.values.identity import GLOBAL_ACCOUNT

__all__ = [
    "DEFAULT_COMPRESSION",
    "LeafNodeOptions",
    "LeafProxyOptions",
    "LeafRemoteOptions",
    "LeafUrl",
    "LeafUserOptions",
]

#: nats-server's default is ``s2_auto`` for any distance.
DEFAULT_COMPRESSION = CompressionOptions(AUTO, only_distant=True)
_WEBSOCKET = ("ws", "wss")


@dataclass(frozen=True)
class LeafUrl:
    """The address of a hub: an entry of ``leafnodes { remotes [ { urls } ] }``."""

    host: str
    port: int = 7422
    user: str = ""
    #: ``None``: the URL has only a user, which is also the token
    password: str | None = field(default=None, repr=False)
    scheme: str = "nats-leaf"
    #: only for WebSocket
    path: str = ""

    @classmethod
    def parse(cls, text: str) -> LeafUrl:
        """Read ``nats-leaf://user:password@host:port``, with any scheme or none.

        :raises ValueError: the host is missing, or the port is invalid.
        """
        parts = split_url(text.strip() if "://" in text else f"{cls.scheme}://{text.strip()}")
        if not parts.hostname:
            raise ValueError("it has no host")
        password = None if parts.password is None else unquote(parts.password)
        user = unquote(parts.username or "")
        path = parts.path if parts.scheme in _WEBSOCKET else ""
        return cls(parts.hostname, parts.port or cls.port, user, password, parts.scheme, path)

    @property
    def address(self) -> str:
        """``host:port``."""
        return host_port(self.host, self.port)

    @property
    def websocket(self) -> bool:
        """Whether the link uses WebSocket."""
        return self.scheme in _WEBSOCKET


@dataclass(frozen=True)
class LeafProxyOptions:
    """``proxy`` of a remote: connects to a hub through an HTTP proxy's ``CONNECT``."""

    host: str
    port: int
    user: str = ""
    password: str = field(default="", repr=False)
    #: seconds until the proxy has connected, 0.0 for the timeout of connecting
    timeout: float = 0.0


@dataclass(frozen=True)
class LeafRemoteOptions:
    """One entry of ``leafnodes { remotes }``: a hub this server connects to."""

    urls: tuple[LeafUrl, ...]
    #: the account of this server that the link belongs to
    account: str = GLOBAL_ACCOUNT
    #: path of a credentials file
    credentials: str = ""
    #: the seed of an nkey
    nkey: str = field(default="", repr=False)
    tls: TlsOptions | None = None
    #: this server acts as the hub although it opens the connection
    hub: bool = False
    #: subjects that the hub may not send here
    deny_imports: tuple[str, ...] = ()
    #: subjects that this server does not send to the hub
    deny_exports: tuple[str, ...] = ()
    no_randomize: bool = False
    #: do not send the interest of other leaf nodes to the other side
    isolate_leafnode_interest: bool = False
    #: ask the other side not to send the interest of other leaf nodes here
    request_isolation: bool = False
    #: seconds to wait for INFO
    first_info_timeout: float = 1.0
    #: seconds, 0.0 for the value in ``leafnodes``
    dial_timeout: float = 0.0
    disabled: bool = False
    #: use no other URLs than these
    ignore_discovered_servers: bool = False
    proxy: LeafProxyOptions | None = None
    #: compress the frames of WebSocket
    ws_compression: bool = False
    #: do not mask the frames, if the hub allows that
    ws_no_masking: bool = False
    compression: CompressionOptions = DEFAULT_COMPRESSION
    #: without this link, hand the account's streams over to servers that have one
    jetstream_cluster_migrate: bool = False
    #: seconds without the link before that
    leader_migrate_delay: float = 0.0

    @property
    def key(self) -> tuple[object, ...]:
        """The identity of this remote: no two remotes may share it, and a reload finds the remote
        by it (nats-server: RemoteLeafOpts.name)."""
        return self.account, self.credentials, self.nkey, self.urls

    @property
    def needs_tls(self) -> bool:
        """Whether the link must use TLS even if the hub does not ask for it: there is a ``tls``
        block, or a URL begins with ``tls://`` or ``wss://``."""
        return self.tls is not None or any(url.scheme in ("tls", "wss") for url in self.urls)

    @property
    def shown(self) -> str:
        """The name of this remote in the log, without secrets (nats-server: safeName)."""
        urls = " ".join(f'"{url.scheme}://{url.address}"' for url in self.urls)
        more = f', credentials="{self.credentials}"' if self.credentials else ""
        more = ', nkey="[REDACTED]"' if self.nkey else more
        return f'urls=[{urls}], account="{self.account}"{more}'


@dataclass(frozen=True)
class LeafUserOptions:
    """One entry of ``leafnodes { authorization { users } }``."""

    user: str
    password: str = field(default="", repr=False)
    account: str = GLOBAL_ACCOUNT
    #: the user must connect through a trusted proxy
    proxy_required: bool = False


@dataclass(frozen=True)
class LeafNodeOptions:
    """The ``leafnodes`` block: the leaf nodes that connect here, and the hubs that this server
    connects to."""

    #: the block exists, even if it is empty: a reload may add remotes
    present: bool = False
    host: str = "0.0.0.0"
    #: 0 for no listener, -1 lets the kernel choose
    port: int = 0
    user: str = ""
    password: str = field(default="", repr=False)
    #: a public key, in place of user and password
    nkey: str = ""
    #: account of the single user or nkey
    account: str = GLOBAL_ACCOUNT
    users: tuple[LeafUserOptions, ...] = ()
    #: seconds a leaf node has to send CONNECT; with TLS the default is ``tls.timeout`` + 1
    timeout: float = 2.0
    tls: TlsOptions | None = None
    #: seconds between two attempts to connect to a hub
    reconnect: float = 1.0
    #: seconds an attempt may take
    dial_timeout: float = 1.0
    #: ``"host"`` or ``"host:port"`` to send to leaf nodes, ``""`` for the listener's address
    advertise: str = ""
    no_advertise: bool = False
    #: the oldest version of leaf nodes that may connect, ``""`` for any
    min_version: str = ""
    isolate_leafnode_interest: bool = False
    #: all clients must connect through a trusted proxy
    proxy_required: bool = False
    #: seconds, 0.0 for the top level's
    write_deadline: float = 0.0
    #: as at the top level: ``"close"``, ``"retry"``, or ``"default"``, which is ``"retry"``
    write_timeout: str = "default"
    remotes: tuple[LeafRemoteOptions, ...] = ()
    #: seconds between two PINGs, 0.0 for those of all connections
    ping_interval: float = 0.0
    #: PINGs without a PONG before a link is stale, 0 for the value of all connections
    ping_max: int = 0
    #: of the leaf nodes that connect to this server
    compression: CompressionOptions = DEFAULT_COMPRESSION
    #: seconds for which the other end may be unreachable, 0.0 for the default
    outage_timeout: float = 0.0
    #: admit leaf nodes without a login, although clients need a certificate
    allow_anonymous: bool = False

    @property
    def has_credentials(self) -> bool:
        """Whether leaf nodes authenticate differently from clients."""
        return bool(self.user or self.nkey or self.users)
