"""The ``cluster`` block, and the flags about it.

The rules and texts are those of nats-server's parseCluster, validateCluster and overrideCluster
(``opts.go``, ``server.go``).
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any
from urllib.parse import unquote, urlsplit

from pubsub.config.blocks.authorization.users import read_permissions
from pubsub.config.blocks.compression import read_compression
from pubsub.config.blocks.servers import read_listener, read_mutual_tls, read_urls, refuse
from pubsub.config.options import ClusterOptions, RouteUrl
from pubsub.config.reading import (
    Fields,
    Read,
    ReadField,
    Settings,
    list_of,
    read_fields,
)
from pubsub.config.row import Option
from pubsub.config.tokens import Token
from pubsub.config.values import Warn, convert, invalid, string_list
from pubsub.errors import InvalidOption
from pubsub.values.addresses import split_advertised
from pubsub.values.clusters import cluster_name_fault
from pubsub.values.compression import FAST

__all__ = ["FLAGS", "READERS", "cluster_with_flags"]

#: nats-server's routeMaxPingInterval
_LONGEST_PING = 30.0


def _cluster(row: Option, token: Token, settings: Settings, warn: Warn) -> None:
    fields = read_listener(
        row, token, warn, "Expected map to define cluster", _FIELDS, ("host", "pool_size")
    )
    if fields.get("accounts") and fields.get("pool_size", 0) < 0:
        raise invalid("pool_size cannot be negative if pinned accounts are specified", token)
    settings["cluster"] = ClusterOptions(**fields)


def _name(row: Option, token: Token, fields: Fields, warn: Warn) -> None:
    name = str(convert(row, token, warn))
    fault = cluster_name_fault(name)
    if fault:
        raise invalid(fault, token)
    fields["name"] = name


def _authorization(row: Option, token: Token, fields: Fields, warn: Warn) -> None:
    complaint = "cluster authorization must be a block, { … }"
    found = read_fields(row, token, warn, complaint, _AUTHORIZATION, ("timeout",))
    permissions = found.pop("permissions", None)
    fields.update(found)
    if permissions is not None:
        fields.setdefault("permissions", permissions)


def _old_permissions(row: Option, token: Token, fields: Fields, warn: Warn) -> None:
    warn(token, 'setting "permissions" within cluster authorization is deprecated')
    _permissions(row, token, fields, warn)


def _permissions(row: Option, token: Token, fields: Fields, warn: Warn) -> None:
    permissions = read_permissions("cluster.permissions", token, warn)
    if permissions.responses is not None:
        raise invalid("Cluster permissions do not support dynamic responses", token)
    allowed = permissions.publish_allow or ()
    if permissions.is_template or any(each.startswith("$GRANT.") for each in allowed):
        raise invalid("Cluster permissions do not support templates or grants", token)
    subjects = (*(permissions.subscribe_allow or ()), *permissions.subscribe_deny)
    if any(" " in subject for subject in subjects):
        raise invalid("Cluster permissions do not support queue groups", token)
    fields["permissions"] = permissions


def _routes(row: Option, token: Token, fields: Fields, warn: Warn) -> None:
    list_of(token, "routes must be a list of URLs")
    fields["routes"] = read_urls(row, token, RouteUrl.parse, "route", warn)


def _accounts(row: Option, token: Token, fields: Fields, warn: Warn) -> None:
    names = string_list(row, token)
    twice = next((name for name in names if names.count(name) > 1), None)
    if twice is not None:
        raise invalid(f'found duplicate account name "{twice}" in pinned accounts list', token)
    fields["accounts"] = names


def _compression(row: Option, token: Token, fields: Fields, warn: Warn) -> None:
    default = ClusterOptions().compression
    fields["compression"] = read_compression(row, token, default, FAST)


def _ping_interval(row: Option, token: Token, fields: Fields, warn: Warn) -> None:
    seconds = convert(row, token, warn)
    assert isinstance(seconds, float)
    if seconds > _LONGEST_PING:
        warn(token, "Cluster 'ping_interval' will reset to 30s which is the max for routes")
    fields["ping_interval"] = min(seconds, _LONGEST_PING)


_AUTHORIZATION: Mapping[str, ReadField] = {
    "token": refuse("Cluster authorization does not support tokens"),
    "users": refuse("Cluster authorization does not allow multiple users"),
    "permissions": _old_permissions,
}
_FIELDS: Mapping[str, ReadField] = {
    "name": _name,
    "tls": read_mutual_tls,
    "authorization": _authorization,
    "permissions": _permissions,
    "routes": _routes,
    "accounts": _accounts,
    "compression": _compression,
    "ping_interval": _ping_interval,
}

READERS: dict[str, Read] = {"cluster": _cluster}


# flags

#: the rows that have flags, and the attributes of ClusterOptions they set
FLAGS = {
    "cluster.name": "name",
    "cluster.url": "url",
    "cluster.routes": "routes",
    "cluster.advertise": "advertise",
    "cluster.no_advertise": "no_advertise",
    "cluster.connect_retries": "connect_retries",
}


def cluster_with_flags(cluster: ClusterOptions, flags: Mapping[str, Any]) -> ClusterOptions:
    """Return the block of a file, or of none, overridden by the flags of the command line.

    :param flags: values by the names on the right of :data:`FLAGS`.
    :raises InvalidOption: for an invalid URL, or for routes without a cluster.
    """
    changes = dict(flags)
    if "url" in changes:
        changes |= _listening(str(changes.pop("url")))
    if "routes" in changes:
        texts = [text for text in str(changes["routes"]).split(",") if text.strip()]
        changes["routes"] = tuple(_route_flag(text) for text in texts)
    fault = cluster_name_fault(str(changes.get("name", "")))
    if fault:
        raise InvalidOption(fault)
    try:
        if changes.get("advertise"):
            split_advertised(str(changes["advertise"]), 0)
    except ValueError as error:
        raise InvalidOption(f"-cluster_advertise: {error}") from None
    cluster = replace(cluster, **changes)
    if changes.get("routes") and not cluster.port:
        raise InvalidOption("solicited routes require cluster capabilities, e.g. --cluster")
    return cluster


def _route_flag(text: str) -> RouteUrl:
    try:
        return RouteUrl.parse(text)
    except ValueError as error:
        raise InvalidOption(f"-routes: {error}") from None


def _listening(text: str) -> dict[str, Any]:
    """``--cluster nats://user:password@host:port``; the port may be -1. An empty string disables
    the cluster."""
    if not text:
        return {"port": 0}
    free = text.endswith(":-1")
    try:
        parts = urlsplit(text[: -len("-1")] + "0" if free else text)
        port = parts.port
    except ValueError:
        port = None
    if port is None or (not port and not free):
        raise InvalidOption("-cluster: write nats://host:port")
    user, password = unquote(parts.username or ""), parts.password
    if user and not password:
        raise InvalidOption("expected cluster password to be set")
    return {
        "host": parts.hostname or "0.0.0.0",
        "port": -1 if free else port,
        "user": user,
        "password": unquote(password or ""),
    }
