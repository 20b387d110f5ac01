"""INFO and CONNECT between servers, with a description of each field.

These classes parse and write the lines. The fields are those of nats-server 2.15 (``server.go``:
Info; ``route.go``: connectInfo; ``leafnode.go``: leafConnectInfo), and are written in the order of
the class.

As in Go, unknown fields are ignored, and a missing field or ``null`` is an empty value. A value of
another type than the declared one makes the whole line malformed.
"""

from __future__ import annotations

import base64
import binascii
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field, fields, replace
from typing import Any, ClassVar, NamedTuple, TypeVar

from pubsub.errors import MalformedArguments
from pubsub.values.identity import Permissions
from pubsub.wire.gojson import (
    Fields,
    InvalidJson,
    as_flag,
    as_integer,
    as_object,
    as_text,
    as_texts,
    decode_object,
    go_json,
)

__all__ = [
    "GatewayConnect",
    "GatewayInfo",
    "LeafConnect",
    "LeafInfo",
    "Lists",
    "RouteConnect",
    "RouteInfo",
    "TRACING_PROTOCOL",
    "ServerLine",
    "WireField",
    "info_line",
    "written_lists",
]

#: ``proto`` of servers that continue message traces, on all connections between servers.
TRACING_PROTOCOL = 3

#: the subjects that are allowed, ``None`` for all, and those that are denied
Lists = tuple[tuple[str, ...] | None, tuple[str, ...]]

Line = TypeVar("Line", bound="ServerLine")


class _Kind(NamedTuple):
    """The type of a field."""

    #: its name in the documentation
    name: str
    empty: Any
    #: raises InvalidJson for a value of another type
    read: Callable[[Any], Any]
    write: Callable[[Any], Any] = lambda value: value


def _read_lists(value: object) -> Lists:
    lists = Fields(as_object(value))
    return None if lists.raw("allow") is None else lists.texts("allow"), lists.texts("deny")


def written_lists(lists: Lists | None) -> dict[str, list[str]]:
    """Return ``{"allow": […], "deny": […]}`` without the lists that do not exist."""
    allow, deny = lists or (None, ())
    written = {} if allow is None else {"allow": list(allow)}
    return written | ({"deny": list(deny)} if deny else {})


def _read_base64(value: object) -> str | None:
    text = as_text(value)
    try:
        return base64.b64decode(text, validate=True).decode("utf-8", "surrogateescape") or None
    except binascii.Error, ValueError:
        raise InvalidJson("invalid base64") from None


def _write_base64(value: str | None) -> str:
    return base64.b64encode((value or "").encode("utf-8", "surrogateescape")).decode("ascii")


def _list_or_none(value: tuple[str, ...] | None) -> list[str] | None:
    return None if value is None else list(value)


_TEXT = _Kind("string", "", as_text)
_NUMBER = _Kind("number", 0, as_integer)
_FLAG = _Kind("boolean", False, as_flag)
_TEXTS = _Kind("list of strings", (), as_texts, list)
_MAYBE_TEXTS = _Kind("list of strings", None, as_texts, _list_or_none)
_LISTS = _Kind("``allow`` and ``deny``", None, _read_lists, written_lists)
_BASE64 = _Kind("base64", None, _read_base64, _write_base64)


class WireField(NamedTuple):
    """One field of a line."""

    key: str
    kind: _Kind
    meaning: str
    #: written even when it is empty
    always: bool = False
    #: the first version of nats-server with this field, ``""`` if that is older than 2.1
    since: str = ""
    #: another flag that includes the meaning of this one
    implied_by: str = ""


def _field(made: WireField, default: Any = None, *, secret: bool = False) -> Any:
    if default is None:
        default = made.kind.empty
    return field(default=default, repr=not secret, metadata={"wire": made})


def _text(
    key: str, meaning: str, *, always: bool = False, since: str = "", secret: bool = False
) -> str:
    made = WireField(key, _TEXT, meaning, always, since)
    text: str = _field(made, secret=secret)
    return text


def _number(key: str, meaning: str, *, always: bool = False, since: str = "") -> int:
    number: int = _field(WireField(key, _NUMBER, meaning, always, since))
    return number


def _flag(
    key: str,
    meaning: str,
    *,
    always: bool = False,
    since: str = "",
    implied_by: str = "",
    default: bool = False,
) -> bool:
    flag: bool = _field(WireField(key, _FLAG, meaning, always, since, implied_by), default)
    return flag


def _texts(key: str, meaning: str, *, since: str = "") -> tuple[str, ...]:
    texts: tuple[str, ...] = _field(WireField(key, _TEXTS, meaning, False, since))
    return texts


def _lists(key: str, meaning: str) -> Lists | None:
    lists: Lists | None = _field(WireField(key, _LISTS, meaning))
    return lists


@dataclass(frozen=True)
class ServerLine:
    """A line that a server sends to another one when they connect, or later after a change."""

    VERB: ClassVar[str]
    #: the fields that this server sends but ignores in received lines
    UNREAD: ClassVar[str] = ""

    @classmethod
    def wire_fields(cls) -> Iterator[tuple[str, WireField]]:
        """Return each attribute with its field, in the order of writing."""
        for each in fields(cls):
            wire = each.metadata.get("wire")
            if wire is not None:
                yield each.name, wire

    @classmethod
    def parse(cls: type[Line], argument: bytes) -> Line:
        """Parse the argument of the verb.

        :raises MalformedArguments: if the argument is not a JSON object, or a value has the wrong
            type.
        """
        try:
            members = decode_object(argument).fields
        except InvalidJson as error:
            raise MalformedArguments(f"{cls.VERB}: {error}") from None
        return cls.from_members(members)

    @classmethod
    def from_members(cls: type[Line], members: Mapping[str, Any]) -> Line:
        """The line with these JSON members."""
        values, unread = {}, cls.UNREAD.split()
        for name, wire in cls.wire_fields():
            value = members.get(wire.key)
            if members.get(wire.implied_by) is True:
                value = True
            if value is None or wire.key in unread:
                continue
            try:
                values[name] = wire.kind.read(value)
            except InvalidJson as error:
                raise MalformedArguments(f"{cls.VERB}: {wire.key}: {error}") from None
        return cls(**values)

    def to_bytes(self) -> bytes:
        """Return the whole line."""
        members = {}
        for name, wire in self.wire_fields():
            value = wire.kind.write(getattr(self, name))
            # an empty list is not the same as none
            if value or wire.always or (wire.kind is _MAYBE_TEXTS and value is not None):
                members[wire.key] = value
        return b"%b %b\r\n" % (self.VERB.encode("ascii"), go_json(members))


def info_line(members: Mapping[str, Any]) -> bytes:
    """Return the INFO of another server for forwarding, with all its members, including unknown
    ones."""
    return b"INFO %b\r\n" % go_json(dict(members))


# INFO


@dataclass(frozen=True)
class _Info(ServerLine):
    """The common fields of every INFO between servers."""

    VERB = "INFO"

    server_id: str = _text("server_id", "Public key of the server. It begins with N.", always=True)
    server_name: str = _text("server_name", "Name of the server.", always=True, since="2.1.2")
    version: str = _text("version", "Version of nats-server.", always=True)
    proto: int = _number(
        "proto", "Version of the protocol on this kind of connection.", always=True
    )
    git_commit: str = _text("git_commit", "Commit that the server was built from.")
    go: str = _text("go", "Version of Go; ``python`` from this server.", always=True)
    host: str = _text("host", "Host that other servers connect to.", always=True)
    port: int = _number("port", "Port that other servers connect to.", always=True)
    headers: bool = _flag(
        "headers", "The server accepts messages with headers.", always=True, since="2.2"
    )
    auth_required: bool = _flag("auth_required", "CONNECT needs credentials.")
    tls_required: bool = _flag("tls_required", "The connection needs TLS.")
    tls_verify: bool = _flag("tls_verify", "The server asks for a client certificate.")
    jetstream: bool = _flag("jetstream", "JetStream is enabled.", since="2.2")
    max_payload: int = _number("max_payload", "Largest message in bytes.", always=True)


@dataclass(frozen=True)
class RouteInfo(_Info):
    """INFO on a route: a server introduces itself or a third server."""

    UNREAD = "git_commit go tls_verify max_payload nonce"

    ip: str = _text("ip", "URL of the server, ``nats-route://host:port/``.")
    client_id: int = _number("client_id", "Only the INFO for clients has it: the port is wrong.")
    cluster: str = _text("cluster", "Name of the cluster.")
    cluster_dynamic: bool = _flag(
        "cluster_dynamic", "The name of the cluster was generated and may change.", since="2.2"
    )
    domain: str = _text("domain", "JetStream domain.", since="2.3.3")
    connect_urls: tuple[str, ...] = _texts(
        "connect_urls", "``host:port`` of the server for its clients."
    )
    ws_connect_urls: tuple[str, ...] = _texts(
        "ws_connect_urls", "The same for clients over WebSocket.", since="2.2"
    )
    ldm: bool = _flag(
        "ldm", "Lame duck mode: clients are not to connect to the server any more.", since="2.2"
    )
    compression: str = _text("compression", "Compression of the connection.", since="2.10")
    imports: Lists | None = _lists("import", "Subjects that the server accepts from the cluster.")
    exports: Lists | None = _lists("export", "Subjects that the server sends to the cluster.")
    lnoc: bool = _flag(
        "lnoc", "The server understands ``LS+`` and ``LS-``.", since="2.2", implied_by="ln"
    )
    lnocu: bool = _flag(
        "lnocu",
        "The server understands ``LS-`` with the cluster of the leaf node.",
        since="2.10.23",
        implied_by="ln",
    )
    ln: bool = _flag(
        "ln",
        "The server understands ``_`` for a leaf node without a cluster.",
        since="2.15",
    )
    pool_size: int = _number(
        "route_pool_size", "Number of connections to each other server.", since="2.10"
    )
    pool_idx: int = _number("route_pool_idx", "Index of this connection in the pool.", since="2.10")
    account: str = _text("route_account", "The connection is for this account only.", since="2.10")
    account_request: str = _text(
        "route_acc_add_reqid",
        "Id of a request: ``route_account`` gets a connection of its own after a reload.",
        since="2.10",
    )
    gossip_mode: int = _number(
        "gossip_mode",
        "Whether the receiver announces the server to others: 0 by default, 1 no, 2 yes.",
        since="2.11",
    )
    gateway: str = _text("gateway", "The INFO is about this cluster; see gateways.")
    gateway_url: str = _text("gateway_url", "``host:port`` of the server for other clusters.")
    leafnode_urls: tuple[str, ...] = _texts(
        "leafnode_urls", "``host:port`` of the server for leaf nodes."
    )
    nonce: str = _text("nonce", "Random text in the first INFO of a route; nothing signs it.")
    #: all members of the line, for servers that know more fields
    members: Mapping[str, Any] = field(default_factory=dict, repr=False, compare=False)

    @classmethod
    def from_members(cls, members: Mapping[str, Any]) -> RouteInfo:
        """Create the line from these JSON members, and store them."""
        return replace(super().from_members(members), members=members)

    @property
    def permissions(self) -> Permissions | None:
        """Return ``import`` and ``export`` as permissions of the server that sent them."""
        if self.imports is None and self.exports is None:
            return None
        import_allow, import_deny = self.imports or (None, ())
        export_allow, export_deny = self.exports or (None, ())
        return Permissions(
            publish_allow=import_allow or None,
            publish_deny=import_deny,
            subscribe_allow=export_allow or None,
            subscribe_deny=export_deny,
        )


@dataclass(frozen=True)
class GatewayInfo(_Info):
    """INFO on a gateway, or on a route about a gateway."""

    UNREAD = (
        "git_commit go host port auth_required tls_required tls_verify jetstream max_payload"
        " gateway_url"
    )

    gateway: str = _text("gateway", "Name of the cluster that the INFO is about.")
    urls: tuple[str, ...] = _texts("gateway_urls", "``host:port`` of the servers of that cluster.")
    url: str = _text("gateway_url", "``host:port`` of the server itself.")
    command: int = _number(
        "gateway_cmd",
        "1: the INFO is about a third cluster. 2: all interest of an account follows. 3: all"
        " interest of the account was sent.",
    )
    payload: str | None = _field(
        WireField("gateway_cmd_payload", _BASE64, "The account of ``gateway_cmd`` 2 and 3.")
    )
    new_replies: bool = _flag(
        "gateway_nrp", "The server understands replies that begin with ``_GR_.``.", since="2.1.2"
    )
    interest_only: bool = _flag(
        "gateway_iom",
        "The server sends all its interest and expects only messages with interest.",
        since="2.9",
    )
    domain: str = _text("domain", "JetStream domain; nats-server does not send it here.")


@dataclass(frozen=True)
class LeafInfo(_Info):
    """INFO of the server that a leaf node has connected to."""

    UNREAD = "git_commit host port auth_required tls_verify ip acc_is_sys api_lvl"

    ip: str = _text("ip", "``host:port`` of the server for leaf nodes.")
    cid: int = _number("client_id", "Id of the connection. Routes and gateways have none.")
    cluster: str = _text("cluster", "Name of the cluster.")
    domain: str = _text("domain", "JetStream domain.", since="2.3.3")
    ws_connect_urls: tuple[str, ...] = _texts(
        "ws_connect_urls",
        "``host:port`` of all servers of the cluster for WebSocket, which leaf nodes can use, too.",
        since="2.2",
    )
    leafnode_urls: tuple[str, ...] | None = _field(
        WireField(
            "leafnode_urls",
            _MAYBE_TEXTS,
            "``host:port`` of all servers of the cluster for leaf nodes.",
        )
    )
    info_on_connect: bool = _flag(
        "info_on_connect", "The server will answer CONNECT with another INFO.", since="2.2.2"
    )
    nonce: str = _text("nonce", "Random text for the leaf node to sign.")
    compression: str = _text("compression", "Compression that the server offers.", since="2.10")
    connect_info: bool = _flag("connect_info", "The INFO answers CONNECT.", since="2.2.2")
    remote_account: str = _text(
        "remote_account", "The account of the leaf node at the server.", since="2.2.3"
    )
    imports: Lists | None = _lists("import", "Subjects that the leaf node may subscribe to.")
    exports: Lists | None = _lists("export", "Subjects that the leaf node may publish to.")
    acc_is_sys: bool = _flag(
        "acc_is_sys", "``remote_account`` is the system account.", since="2.12"
    )
    api_lvl: int = _number("api_lvl", "Version of the API of JetStream.", since="2.12")
    header_room: int = _number(
        "header_room", "Bytes by which headers may exceed ``max_payload``; not from nats-server."
    )


# CONNECT


@dataclass(frozen=True)
class RouteConnect(ServerLine):
    """CONNECT on a route."""

    VERB = "CONNECT"
    UNREAD = "echo verbose pedantic"

    echo: bool = _flag("echo", "Without meaning between servers.", always=True, default=True)
    verbose: bool = _flag("verbose", "Without meaning between servers.", always=True)
    pedantic: bool = _flag("pedantic", "Without meaning between servers.", always=True)
    user: str = _text("user", "User of the ``authorization`` block.")
    password: str = _text("pass", "Password of the user.", secret=True)
    tls_required: bool = _flag("tls_required", "The connection uses TLS.", always=True)
    headers: bool = _flag(
        "headers", "The server accepts messages with headers.", always=True, since="2.2"
    )
    name: str = _text("name", "``server_id`` of the server.", always=True)
    cluster: str = _text("cluster", "Name of the cluster.", always=True, since="2.2")
    cluster_dynamic: bool = _flag(
        "cluster_dynamic", "The name of the cluster was generated and may change.", since="2.2"
    )
    lnoc: bool = _flag("lnoc", "As in INFO.", since="2.2", implied_by="ln")
    lnocu: bool = _flag("lnocu", "As in INFO.", since="2.10.23", implied_by="ln")
    ln: bool = _flag("ln", "As in INFO.", since="2.15")
    gateway: str = _text("gateway", "Name of the cluster. Only gateways send it.")
    lang: str = _text("lang", "Only clients send it: the port is wrong.")


@dataclass(frozen=True)
class GatewayConnect(RouteConnect):
    """CONNECT on a gateway."""

    #: INFO negotiates headers, and ``gateway`` contains the name of the cluster
    UNREAD = "echo verbose pedantic headers cluster cluster_dynamic lnoc lnocu ln lang"

    echo: bool = _flag("echo", "Without meaning between servers.", always=True)


@dataclass(frozen=True)
class LeafConnect(ServerLine):
    """CONNECT of a leaf node. Its credentials are read with :mod:`pubsub.wire.connect`."""

    VERB = "CONNECT"
    UNREAD = "nkey jwt sig user pass auth_token"

    version: str = _text("version", "Version of nats-server.", since="2.8")
    nkey: str = _text("nkey", "Public key of the user.", since="2.10.8")
    jwt: str = _text("jwt", "JWT of the user.", secret=True)
    sig: str = _text("sig", "Signature of the ``nonce`` in INFO.", secret=True)
    user: str = _text("user", "User name.")
    password: str = _text("pass", "Password of the user.", secret=True)
    auth_token: str = _text("auth_token", "Token.", since="2.10.26", secret=True)
    server_id: str = _text("server_id", "Public key of the server.", since="2.2")
    domain: str = _text("domain", "JetStream domain.", since="2.7")
    name: str = _text("name", "Name of the server.")
    is_hub: bool = _flag("is_hub", "The leaf node is the hub of this connection.", since="2.1.7")
    go: str = _text("go", "``python`` from this server, with ``is_hub``. Not in nats-server.")
    cluster: str = _text("cluster", "Name of the cluster.", since="2.2")
    headers: bool = _flag("headers", "The server accepts messages with headers.", since="2.2")
    jetstream: bool = _flag("jetstream", "JetStream is enabled.", since="2.3")
    deny_pub: tuple[str, ...] = _texts(
        "deny_pub", "Subjects that the leaf node does not accept.", since="2.2.2"
    )
    isolate: bool = _flag(
        "isolate", "The leaf node does not want the interest of other leaf nodes.", since="2.12"
    )
    compress_mode: str = _text("compress_mode", "Compression of the connection.", since="2.10")
    remote_account: str = _text(
        "remote_account", "The account of the leaf node at its own server.", since="2.10"
    )
    protocol: int = _number("protocol", "Version of the protocol.", since="2.11")
    gateway: str = _text("gateway", "Only gateways send it: the port is wrong.")
    lang: str = _text("lang", "Only clients send it: the port is wrong.")
    max_payload: int = _number("max_payload", "Largest message in bytes; not from nats-server.")
    header_room: int = _number(
        "header_room", "Bytes by which headers may exceed ``max_payload``; not from nats-server."
    )
