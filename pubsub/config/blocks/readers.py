"""Readers for options that need a function of their own.

This file has those of the top level; each block has its own file.
"""

from __future__ import annotations

import re
from collections.abc import Callable

from pubsub.config.blocks.accounts import read as accounts_read
from pubsub.config.blocks.accounts.mappings import expanded, read_mappings
from pubsub.config.blocks.authorization import read as authorization_read
from pubsub.config.blocks.cluster import read as cluster_read
from pubsub.config.blocks.gateway import read as gateway_read
from pubsub.config.blocks.http_gateway import read as http_gateway_read
from pubsub.config.blocks.http_users import read as http_users_read
from pubsub.config.blocks.jetstream import read as jetstream_read
from pubsub.config.blocks.leafnodes import read as leafnodes_read
from pubsub.config.blocks.mqtt import read as mqtt_read
from pubsub.config.blocks.oidc import read as oidc_read
from pubsub.config.blocks.operator import read as operator_read
from pubsub.config.blocks.streams import read as streams_read
from pubsub.config.blocks.tls import ocsp
from pubsub.config.blocks.tls import read as tls_read
from pubsub.config.blocks.websocket import read as websocket_read
from pubsub.config.durations import format_duration
from pubsub.config.reading import Read, Settings, map_of
from pubsub.config.row import Option
from pubsub.config.tokens import Token
from pubsub.config.values import Warn, convert, invalid, parse_address, string_list, without_effect
from pubsub.values.account_hashes import expand_mapping
from pubsub.values.addresses import host_port
from pubsub.values.identity import GLOBAL_ACCOUNT

__all__ = ["finish_block", "special"]

#: Twisted endpoints. The word before the first colon distinguishes them from host:port. Endpoints
#: of plugins are recognized by a ``/`` or ``=``, which no host:port contains.
_ENDPOINT = re.compile(r"(?:tcp|tcp4|tcp6|ssl|tls|unix|systemd|haproxy|stdio|fd):|[a-z0-9]+:.*[/=]")

_SHORTEST_LAME_DUCK = 30.0
_MOST_TOKENS = 255


def special(path: str) -> Read | None:
    """Return the reader of the option at ``path``, or ``None`` if its converter is sufficient."""
    return _SPECIAL.get(path)


def finish_block(path: str, token: Token, settings: Settings) -> None:
    """Run the checks that need several keys of a block that has been read.

    :raises InvalidOption: at the block.
    """
    finish = _FINISH.get(path)
    if finish is not None:
        finish(token, settings)


# addresses


def _listen(row: Option, token: Token, settings: Settings, warn: Warn) -> None:
    """Read one address, as in nats-server, or an endpoint, or a list of both.

    The first address becomes ``host`` and ``port``; the others become ``listen``.
    """
    elements = token.value if isinstance(token.value, list) else [token]
    if not elements:
        raise invalid("listen is an empty list; name an address, or remove it", token)
    addresses: list[tuple[str, int]] = []
    extra: list[str] = []
    for element in elements:
        if isinstance(element.value, str) and _ENDPOINT.match(element.value):
            extra.append(element.value)
            continue
        host, port = parse_address(element)
        if addresses:
            extra.append(host_port(host, port))
        addresses.append((host, port))
    settings["dont_listen"] = not addresses
    if addresses:
        settings["host"], settings["port"] = addresses[0]
    settings["listen"] = tuple(extra)


def _explicit_listener(row: Option, token: Token, settings: Settings, warn: Warn) -> None:
    settings[row.name] = convert(row, token, warn)
    settings["dont_listen"] = False


def _http(row: Option, token: Token, settings: Settings, warn: Warn) -> None:
    settings["http_host"], settings[f"{row.name}_port"] = parse_address(token)


def _base_path(row: Option, token: Token, settings: Settings, warn: Warn) -> None:
    parts = [part for part in str(convert(row, token, warn)).split("/") if part not in ("", ".")]
    if ".." in parts:
        raise invalid("http_base_path must not contain ..", token)
    settings["http_base_path"] = "".join(f"/{part}" for part in parts)


# numbers and switches with a meaning of their own


def _traces(row: Option, token: Token, settings: Settings, warn: Warn) -> None:
    settings[row.name] = settings["trace"] = convert(row, token, warn)


def _max_connections(row: Option, token: Token, settings: Settings, warn: Warn) -> None:
    settings["max_connections"] = convert(row, token, warn) or -1


def _max_sub_tokens(row: Option, token: Token, settings: Settings, warn: Warn) -> None:
    tokens = convert(row, token, warn)
    assert isinstance(tokens, int)
    if tokens > _MOST_TOKENS:
        raise invalid("max_sub_tokens value is too big", token)
    if tokens <= 0:
        raise invalid("max_sub_tokens value can not be negative", token)
    settings["max_sub_tokens"] = tokens


def _lame_duck_duration(row: Option, token: Token, settings: Settings, warn: Warn) -> None:
    seconds = convert(row, token, warn)
    assert isinstance(seconds, float)
    if seconds < _SHORTEST_LAME_DUCK:
        raise invalid(
            f"invalid lame_duck_duration of {format_duration(seconds)}, minimum is 30 seconds",
            token,
        )
    settings["lame_duck_duration"] = seconds


def _server_name(row: Option, token: Token, settings: Settings, warn: Warn) -> None:
    name = str(convert(row, token, warn))
    if " " in name:
        raise invalid("server name cannot contain spaces", token)
    settings["server_name"] = name


def _server_tags(row: Option, token: Token, settings: Settings, warn: Warn) -> None:
    tags = (tag.strip().lower() for tag in string_list(row, token))
    settings["server_tags"] = tuple(dict.fromkeys(tag for tag in tags if tag))


def _login_origins(row: Option, token: Token, settings: Settings, warn: Warn) -> None:
    settings["http_login_origins"] = string_list(row, token)


def _stamp_sender(row: Option, token: Token, settings: Settings, warn: Warn) -> None:
    settings["stamp_sender"] = string_list(row, token)


def _feature_flags(row: Option, token: Token, settings: Settings, warn: Warn) -> None:
    flags = {}
    for name, element in map_of(token, "feature_flags must be a map, { name: true }").items():
        if not isinstance(element.value, bool):
            raise invalid(f"feature_flags: the value of {name} must be true or false", element)
        flags[name] = element.value
    settings["feature_flags"] = flags


def _router_options(row: Option, token: Token, settings: Settings, warn: Warn) -> None:
    map_of(token, "router_options must be a block")
    settings["router_options"] = convert(row, token, warn)


def _mappings(row: Option, token: Token, settings: Settings, warn: Warn) -> None:
    entries = read_mappings(token)
    settings["mappings"] = expanded(expand_mapping, entries, GLOBAL_ACCOUNT, token)


_FINISH: dict[str, Callable[[Token, Settings], None]] = {
    "authorization": authorization_read.finish_authorization,
    "tls": tls_read.finish_tls,
}

_SPECIAL: dict[str, Read] = {
    "listen": _listen,
    "host": _explicit_listener,
    "port": _explicit_listener,
    "http": _http,
    "https": _http,
    "http_base_path": _base_path,
    "trace_verbose": _traces,
    "trace_headers": _traces,
    "max_connections": _max_connections,
    "max_sub_tokens": _max_sub_tokens,
    "lame_duck_duration": _lame_duck_duration,
    "server_name": _server_name,
    "server_tags": _server_tags,
    "http_login_origins": _login_origins,
    "stamp_sender": _stamp_sender,
    "feature_flags": _feature_flags,
    "mappings": _mappings,
    "router_options": _router_options,
    "prof_block_rate": lambda row, token, settings, warn: without_effect(row, token, warn),
    "hooks": authorization_read.read_plugins,
    "parts": authorization_read.read_plugins,
    **authorization_read.READERS,
    **accounts_read.READERS,
    **cluster_read.READERS,
    **gateway_read.READERS,
    **http_users_read.READERS,
    **jetstream_read.READERS,
    **leafnodes_read.READERS,
    **oidc_read.READERS,
    **operator_read.READERS,
    **tls_read.READERS,
    **ocsp.READERS,
    **websocket_read.READERS,
    **mqtt_read.READERS,
    **streams_read.READERS,
    **http_gateway_read.READERS,
}
