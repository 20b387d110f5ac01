"""The ``gateway`` block.

The rules and texts are those of nats-server's parseGateway and parseGateways (``opts.go``).
"""

from __future__ import annotations

from collections.abc import Mapping

from pubsub.config.blocks.servers import read_listener, read_mutual_tls, read_urls, refuse
from pubsub.config.options import GatewayOptions, GatewayUrl, RemoteGatewayOptions
from pubsub.config.reading import (
    Fields,
    Read,
    ReadField,
    Settings,
    read_each,
    read_fields,
)
from pubsub.config.row import Option
from pubsub.config.tokens import Token
from pubsub.config.values import Warn, convert, invalid
from pubsub.values.clusters import cluster_name_fault

__all__ = ["READERS"]

#: nats-server's gatewayMaxPingInterval
_LONGEST_PING = 15.0


def _gateway(row: Option, token: Token, settings: Settings, warn: Warn) -> None:
    fields = read_listener(row, token, warn, "Expected gateway to be a map", _FIELDS, ("host",))
    settings["gateway"] = GatewayOptions(**fields)


def _name(row: Option, token: Token, fields: Fields, warn: Warn) -> None:
    name = str(convert(row, token, warn))
    if " " in name:
        raise invalid("gateway name cannot contain spaces", token)
    if cluster_name_fault(name):
        raise invalid(cluster_name_fault(name), token)
    fields["name"] = name


def _ping_interval(row: Option, token: Token, fields: Fields, warn: Warn) -> None:
    seconds = convert(row, token, warn)
    assert isinstance(seconds, float)
    if seconds > _LONGEST_PING:
        warn(token, "Gateway 'ping_interval' will reset to 15s which is the max for gateways")
    fields["ping_interval"] = seconds


def _authorization(row: Option, token: Token, fields: Fields, warn: Warn) -> None:
    complaint = "gateway authorization must be a block, { … }"
    fields.update(read_fields(row, token, warn, complaint, _AUTHORIZATION, ("timeout",)))


def _gateways(row: Option, token: Token, fields: Fields, warn: Warn) -> None:
    def read(element: Token) -> RemoteGatewayOptions:
        remote = read_fields(
            row, element, warn, "Expected gateway entry to be a map/struct", _REMOTE_FIELDS
        )
        return RemoteGatewayOptions(**{"name": "", "urls": (), **remote})

    fields["gateways"] = tuple(read_each(token, "Expected gateways field to be an array", read))


def _urls(row: Option, token: Token, fields: Fields, warn: Warn) -> None:
    # a block may have both "url" and "urls"
    urls = (*fields.get("urls", ()), *read_urls(row, token, GatewayUrl.parse, "gateway", warn))
    fields["urls"] = tuple(dict.fromkeys(urls))


_AUTHORIZATION: Mapping[str, ReadField] = {
    "token": refuse("Gateway authorization does not support tokens"),
    "users": refuse("Gateway authorization does not allow multiple users"),
    "auth_callout": refuse("Gateway authorization does not support callouts"),
    "permissions": refuse("gateways have no permissions; remove them, or link by a leaf node"),
}
_FIELDS: Mapping[str, ReadField] = {
    "name": _name,
    "tls": read_mutual_tls,
    "authorization": _authorization,
    "ping_interval": _ping_interval,
    "gateways": _gateways,
}
_REMOTE_FIELDS: Mapping[str, ReadField] = {"url": _urls, "urls": _urls, "tls": read_mutual_tls}

READERS: dict[str, Read] = {"gateway": _gateway}
