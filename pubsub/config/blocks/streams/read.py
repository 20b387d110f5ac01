"""The blocks ``streams`` and ``buckets``, which nats-server does not have."""

from __future__ import annotations

from typing import cast

from pubsub.config.blocks.streams.options import Declaration
from pubsub.config.reading import Read, Settings, map_of
from pubsub.config.row import Option
from pubsub.config.tokens import Token, plain
from pubsub.config.values import invalid

__all__ = ["READERS", "add_declarations"]


def add_declarations(row: Option, token: Token, settings: Settings, account: str = "") -> None:
    """Add the entries of a block to those of other accounts."""
    found = [*cast("tuple[Declaration, ...]", settings.get(row.name, ()))]
    for name, entry in map_of(token, f"{row.name} must be a block, {{ NAME {{ … }} }}").items():
        if entry.used_variable:
            continue
        fields, owner = {}, account
        for key, element in map_of(entry, f"{name} must be a block, {{ … }}").items():
            if key.lower() != "account":
                fields[key] = plain(element)
            elif account or not isinstance(element.value, str):
                raise invalid("account must be a string, in an entry at the top level", element)
            else:
                owner = element.value
        found.append(Declaration(name, owner, fields, entry))
    settings[row.name] = tuple(found)


READERS: dict[str, Read] = dict.fromkeys(
    ("streams", "buckets"), lambda row, token, settings, _: add_declarations(row, token, settings)
)
