"""The blocks ``streams`` and ``buckets``, which nats-server does not have."""

from __future__ import annotations

from typing import cast

from pubsub.config.blocks.streams.options import Declaration
from pubsub.config.reading import Read, Settings, map_of
from pubsub.config.row import Option
from pubsub.config.tokens import Token, plain
from pubsub.config.values import invalid

__all__ = ["READERS", "add_declarations", "named_entries"]


def named_entries(block: str, token: Token) -> dict[str, Token]:
    """The entries of a block by name, without variables.

    :raises pubsub.errors.ConfigError: the block or a name is repeated, so that entries are lost.
    """
    if token.replaces:
        remedy = "write one block, which may include several files"
        raise invalid(f"{block} would replace the block at {token.replaces}; {remedy}", token)
    entries = map_of(token, f"{block} must be a block, {{ NAME {{ … }} }}")
    entries = {name: entry for name, entry in entries.items() if not entry.used_variable}
    for name, entry in entries.items():
        if entry.replaces:
            text = f"{name} would replace the entry at {entry.replaces}"
            if isinstance(entry.value, dict) and "account" in entry.value:
                text += f"; for several accounts, write {name}: [ {{ … }}, {{ … }} ]"
            raise invalid(text, entry)
    return entries


def _declaration(name: str, entry: Token, account: str) -> Declaration:
    fields, owner = {}, account
    for key, element in map_of(entry, f"{name} must be a block, {{ … }}").items():
        if key.lower() != "account":
            fields[key] = plain(element)
        elif account or not isinstance(element.value, str):
            raise invalid("account must be a string, in an entry at the top level", element)
        else:
            owner = element.value
    return Declaration(name, owner, fields, entry)


def add_declarations(row: Option, token: Token, settings: Settings, account: str = "") -> None:
    """Add the entries of a block to those of other accounts."""
    found = [*cast("tuple[Declaration, ...]", settings.get(row.name, ()))]
    for name, entry in named_entries(row.name, token).items():
        namesakes = entry.value if isinstance(entry.value, list) and entry.value else [entry]
        found += [_declaration(name, each, account) for each in namesakes]
    settings[row.name] = tuple(found)


READERS: dict[str, Read] = dict.fromkeys(
    ("streams", "buckets"), lambda row, token, settings, _: add_declarations(row, token, settings)
)
