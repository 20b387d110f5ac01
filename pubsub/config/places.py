"""The positions of all options in a configuration file, for errors that are found later.

The values of :class:`~pubsub.config.options.Options` do not store their own positions; ``places``
does, by the path of the option. So a check that needs several options, such as that of an import
against the exports of another account, can still report file, line and column.
"""

from __future__ import annotations

from collections.abc import Mapping

from pubsub.config.row import ValueKind
from pubsub.config.table import children
from pubsub.config.tokens import Token
from pubsub.values.places import Path, Place, Places

__all__ = ["Path", "Place", "Places", "find_places"]


def find_places(entries: Mapping[str, Token]) -> Places:
    """The positions of all entries of a file, including those inside blocks and lists."""
    places: dict[Path, Place] = {}
    _walk(entries, (), "", places)
    return Places(places)


def _walk(entries: Mapping[str, Token], above: Path, block: str, places: dict[Path, Place]) -> None:
    rows = children(block)
    chosen = rows.get("*")
    for key, token in entries.items():
        row = rows.get(key.lower())
        if chosen is not None:
            _enter(token, (*above, key), chosen.path, places)
        elif row is not None:
            # The keys in the options of a plugin have no rows.
            is_free = row.kind is ValueKind.ANY and row.name.endswith("options")
            _enter(token, (*above, row.name), None if is_free else row.path, places)


def _enter(token: Token, path: Path, block: str | None, places: dict[Path, Place]) -> None:
    places[path] = Place(token.file, token.line, token.column)
    if isinstance(token.value, dict):
        if block is not None:
            _walk(token.value, path, block, places)
            return
        for key, element in token.value.items():
            _enter(element, (*path, key), None, places)
    elif isinstance(token.value, list):
        for index, element in enumerate(token.value):
            _enter(element, (*path, index), block, places)
