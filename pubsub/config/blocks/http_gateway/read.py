"""The ``http_gateway`` block, which nats-server does not have."""

from __future__ import annotations

import re

from pubsub.config.blocks.http_gateway.options import HttpGatewayOptions
from pubsub.config.blocks.servers import LISTENER
from pubsub.config.blocks.tls.read import read_tls
from pubsub.config.reading import Fields, Read, Settings, read_fields
from pubsub.config.row import Option
from pubsub.config.tokens import Token
from pubsub.config.values import Warn, invalid, string_list
from pubsub.values.origins import Origin

__all__ = ["READERS"]


def _http_gateway(row: Option, token: Token, settings: Settings, warn: Warn) -> None:
    readers = {**LISTENER, "tls": _tls, "allowed_origins": _origins, "pass_headers": _headers}
    complaint = "http_gateway must be a block, { listen: … }"
    options = HttpGatewayOptions(**read_fields(row, token, warn, complaint, readers, ("host",)))
    if not options.port:
        raise invalid("http_gateway needs listen or port", token)
    if options.tls is None and not options.no_tls:
        raise invalid("http_gateway needs a tls block, or no_tls: true", token)
    if options.token_cookie and not options.allowed_origins:
        raise invalid("http_gateway: token_cookie needs allowed_origins", token)
    settings["http_gateway"] = options


def _tls(row: Option, token: Token, fields: Fields, warn: Warn) -> None:
    fields["tls"] = read_tls(row.path, token, warn)


def _origins(row: Option, token: Token, fields: Fields, warn: Warn) -> None:
    fields["allowed_origins"] = string_list(row, token)
    for text in fields["allowed_origins"]:
        try:
            Origin.parse(text)
        except ValueError as error:
            raise invalid(f'allowed_origins: "{text}": {error}', token) from None


def _headers(row: Option, token: Token, fields: Fields, warn: Warn) -> None:
    fields["pass_headers"] = string_list(row, token)
    for name in fields["pass_headers"]:
        if not re.fullmatch(r"[A-Za-z0-9_.-]+", name):
            raise invalid(f'pass_headers: "{name}" is not the name of a header', token)
        if name.lower() in ("authorization", "proxy-authorization", "cookie"):
            raise invalid(f'pass_headers: "{name}" would show credentials to subscribers', token)


READERS: dict[str, Read] = {"http_gateway": _http_gateway}
