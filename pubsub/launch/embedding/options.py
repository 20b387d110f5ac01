"""Makes options from a file and keyword arguments.

The keywords become entries like those of a file, so they have the same checks and messages.
"""

from __future__ import annotations

import math
import os
from collections.abc import Mapping
from datetime import timedelta

from pubsub.config.build import Loaded, from_written
from pubsub.config.lexer import MAX_DEPTH
from pubsub.config.options import RANDOM_PORT
from pubsub.config.parser import parse_file
from pubsub.config.table import children
from pubsub.config.tokens import Token
from pubsub.config.written import read_entries
from pubsub.errors import InvalidOption
from pubsub.runtime.text_files import read_file
from pubsub.values.places import Path, shown_path

__all__ = ["LOOPBACK", "load_options"]

LOOPBACK = "127.0.0.1"


def load_options(path: str, keywords: Mapping[str, object]) -> Loaded:
    """Read the file, if there is one, and override it with the keywords.

    :raises pubsub.errors.ConfigError: the file or a keyword is invalid.
    """
    warnings: list[str] = []
    entries = parse_file(path, read_file, os.environ, warnings) if path else {}
    given = _entries(keywords, ())
    block = given.get("jetstream", Token(False)).value
    if isinstance(block, dict) and (key := _keys(block, "jetstream").get("store_dir")):
        # the file may have this option at its top level, which takes precedence over the block
        given.setdefault("store_dir", block[key])
    entries = _merged(entries, given, "")
    written = read_entries(path, _on_loopback(entries, ""), warnings)
    loaded = from_written(written, path, read_file, {})
    for entry in loaded.options.listen:
        # their output would wait for a timer of that reactor
        if {"ssl", "tls"} & {*entry.split(":")[:2]}:
            raise loaded.options.places.error(
                "listen: ssl: and tls: endpoints need Twisted's global reactor; use a tls block",
                "listen",
            )
    return loaded


def _entries(values: Mapping[str, object], path: Path) -> dict[str, Token]:
    return {
        str(key): _token(value, (*path, key)) for key, value in values.items() if value is not None
    }


def _token(value: object, path: Path) -> Token:
    if len(path) > MAX_DEPTH:
        raise InvalidOption(f"{path[0]} has more than {MAX_DEPTH} levels of nesting")
    if isinstance(value, float) and not math.isfinite(value):
        raise InvalidOption(f"{shown_path(path)} must be a finite number")
    if path == ("port",) and value == 0:
        # as for a socket; in a file, 0 means 4222
        return Token(RANDOM_PORT)
    if isinstance(value, str | int | float):
        return Token(value)
    if isinstance(value, os.PathLike):
        return Token(os.fsdecode(value))
    if isinstance(value, timedelta):
        return Token(f"{value.total_seconds():f}s")
    if isinstance(value, Mapping):
        return Token(_entries(value, path))
    if isinstance(value, list | tuple):
        return Token([_token(each, (*path, index)) for index, each in enumerate(value)])
    raise InvalidOption(
        f"{shown_path(path)} must be a string, number, boolean, path, timedelta, list or "
        f"dictionary, not {type(value).__name__}"
    )


def _merged(below: dict[str, Token], above: dict[str, Token], block: str) -> dict[str, Token]:
    """Merge the entries of a block. Those from ``above`` come last, where they take precedence."""
    rows, merged = children(block), dict(below)
    for key, token in above.items():
        row = rows.get(key.lower())
        same = [old for old in merged if old == key or (row and rows.get(old.lower()) is row)]
        replaced = [merged.pop(old) for old in same]
        if replaced and isinstance((old := replaced[-1]).value, dict):
            row = row or rows.get("*")
            inner, new = row.path if row else f"{block}.{key}", token.value
            if new is True and "enabled" in children(inner):
                # jetstream=True keeps the file's block, as -js does
                new = {"enabled": token}
            if isinstance(new, dict):
                token = old.with_value(_merged(old.value, new, inner))
        merged[key] = token
    return merged


def _keys(entries: dict[str, Token], block: str) -> dict[str, str]:
    """Return the keys as they are written, by the names of their options."""
    rows = children(block)
    return {rows[key.lower()].name: key for key in entries if key.lower() in rows}


def _on_loopback(entries: dict[str, Token], block: str) -> dict[str, Token]:
    """Add a host to each listener without one, and a port for clients."""
    rows, entries = children(block), dict(entries)
    given = _keys(entries, block)
    if "listen" not in given and (not block or "port" in given):
        entries.setdefault(given.get("host", "host"), Token(LOOPBACK))
        entries.setdefault(given.get("port", "port"), Token(RANDOM_PORT))
    for name, key in given.items():
        token, inner = entries[key], rows[name].path
        if isinstance(token.value, dict) and "host" in children(inner):
            entries[key] = token.with_value(_on_loopback(token.value, inner))
    return entries
