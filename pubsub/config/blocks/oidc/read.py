"""Reads ``authorization { oidc }``, which nats-server does not have."""

from __future__ import annotations

from pubsub.config.blocks.authorization.options import OidcOptions
from pubsub.config.blocks.authorization.users import read_permissions
from pubsub.config.reading import Fields, Problems, Read, Settings, entries, map_of, read_fields
from pubsub.config.row import Option
from pubsub.config.tokens import Token
from pubsub.config.values import Warn, convert, invalid, string_list

__all__ = ["READERS"]


def _oidc(row: Option, token: Token, settings: Settings, warn: Warn) -> None:
    if token.replaces:
        raise invalid(f"oidc would replace the block at {token.replaces}; write a list", token)
    blocks = token.value if isinstance(token.value, list) else [token]
    if not blocks:
        raise invalid("oidc is an empty list, which would require no login", token)
    settings[row.path] = tuple(_issuer(row, each, warn) for each in blocks)


def _issuer(row: Option, token: Token, warn: Warn) -> OidcOptions:
    readers = {"audience": _audience, "permissions": _permissions, "roles": _roles}
    complaint = "oidc must be a block, { issuer: …, audience: … }, or a list of blocks"
    return OidcOptions(**read_fields(row, token, warn, complaint, readers))


def _audience(row: Option, token: Token, fields: Fields, warn: Warn) -> None:
    fields["audience"] = string_list(row, token)


def _permissions(row: Option, token: Token, fields: Fields, warn: Warn) -> None:
    fields["permissions"] = read_permissions(row.path, token, warn, claims=True)


def _roles(row: Option, token: Token, fields: Fields, warn: Warn) -> None:
    roles = map_of(token, "roles must be a map from names to permissions")
    if token.replaces:
        raise invalid(f"roles would replace the value at {token.replaces}; merge the two", token)
    fields["roles"] = {
        name: read_permissions(f"{row.path}.*", each, warn, claims=True)
        for name, each in roles.items()
    }
    # read_permissions has reported the problems of the blocks.
    fields["trusted"] = {
        name: bool(convert(inner, element, warn))
        for name, role in roles.items()
        for inner, _, element in entries(f"{row.path}.*", role, Problems())
        if inner.name == "trusted"
    }


READERS: dict[str, Read] = {"authorization.oidc": _oidc}
