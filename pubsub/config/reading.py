"""Helpers for the readers of blocks: looking up rows, and collecting errors.

A reader gets a token and its row, and stores the result in the settings. Readers of options that
need more than a conversion of types are registered in :mod:`pubsub.config.blocks.readers`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, MutableMapping
from contextlib import contextmanager
from dataclasses import fields
from types import MappingProxyType
from typing import Any, TypeVar

from pubsub.config.row import NESTING, Option
from pubsub.config.table import TABLE, children, suggestion
from pubsub.config.tokens import Token
from pubsub.config.values import Warn, convert, invalid
from pubsub.errors import ConfigError, ConfigErrors, UnknownOption, UnsupportedOption

__all__ = [
    "Fields",
    "Problems",
    "Read",
    "ReadField",
    "Settings",
    "entries",
    "given",
    "list_of",
    "map_of",
    "read_each",
    "read_fields",
    "unsupported",
]

#: Values by the path of their attribute: ``port``, ``tls.cert_file``; ``tls`` itself is whether
#: there is a tls block.
Settings = MutableMapping[str, object]

#: A reader. It raises ConfigError, or ConfigErrors for several errors.
Read = Callable[[Option, Token, Settings, Warn], None]

#: The options of a block by name, while it is read.
Fields = dict[str, Any]

#: Reads one entry of a block into the fields.
ReadField = Callable[[Option, Token, Fields, Warn], None]

_T = TypeVar("_T")

#: Values that turn a feature off. They are accepted even if the feature is not built.
_OFF = (False, 0, "disabled", "disable")


#: The same for features with a block, by its entries.
_BLOCKS_OFF: dict[str, Callable[[Mapping[str, object]], bool]] = {
    "feature_flags": lambda entries: not entries,
}

_STORED = {row.stored_as: row for row in TABLE if row.stored_as is not None}

_UNKNOWN = 'unknown field "{key}"'


class Problems:
    """Collects errors, to report them together at the end."""

    def __init__(self) -> None:
        self._errors: list[ConfigError] = []

    def add(self, error: ConfigError) -> None:
        """Add an error, or all errors of a ConfigErrors."""
        self._errors += error.errors if isinstance(error, ConfigErrors) else (error,)

    @contextmanager
    def caught(self) -> Iterator[None]:
        """A context manager that collects the errors of its body instead of raising them."""
        try:
            yield
        except ConfigError as error:
            self.add(error)

    def __bool__(self) -> bool:
        return bool(self._errors)

    def raise_all(self) -> None:
        """Raise the collected errors, if any.

        :raises ConfigError: or ConfigErrors for several.
        """
        if len(self._errors) == 1:
            raise self._errors[0]
        if self._errors:
            raise ConfigErrors(self._errors)


def entries(
    path: str,
    token: Token,
    problems: Problems,
    unknown: str = _UNKNOWN,
    warn: Warn | None = None,
) -> Iterator[tuple[Option, str, Token]]:
    """Yield the row, the key as written and the token of each entry of a block.

    :param path: of the block in the table.
    :param token: its value must be a map.
    :param unknown: nats-server's text for a key it does not know, with ``{key}``.
    :param warn: warn of unknown keys where nats-server ignores them.
    """
    assert isinstance(token.value, dict)
    rows = children(path)
    for key, element in token.value.items():
        row = rows.get(key.lower())
        if row is None:
            message = unknown.replace("{key}", key) + suggestion(key, path)
            if warn is not None:
                warn(element, message)
            elif not element.used_variable:
                problems.add(UnknownOption(message, element.file, element.line, element.column))
        elif not row.unsupported:
            yield row, key, element
        elif not _is_off(row, element):
            problems.add(unsupported(row, key, element))


def unsupported(row: Option, key: str, token: Token) -> UnsupportedOption:
    """Raise UnsupportedOption if the value turns on a feature that is not built."""
    message = f"{key}: {row.unsupported} is not supported yet by this server"
    return UnsupportedOption(message, token.file, token.line, token.column)


def _is_off(row: Option, token: Token) -> bool:
    value = token.value
    if isinstance(value, dict):
        turned_off = _BLOCKS_OFF.get(row.path)
        given = {key.lower(): element.value for key, element in value.items()}
        return turned_off is not None and turned_off(given)
    return not isinstance(value, list) and value in _OFF


def read_fields(
    row: Option,
    token: Token,
    warn: Warn,
    complaint: str,
    readers: Mapping[str, ReadField] = MappingProxyType({}),
    omit_zero: Collection[str] = (),
) -> Fields:
    """Read the entries of a block, and return them as keyword arguments for the class of its
    options.

    :param complaint: the error if the value is not a block.
    :param readers: readers for entries that need more than a conversion of types.
    :param omit_zero: the entries for which an empty value is the default.
    :raises ConfigError: or ConfigErrors, with all errors of the block.
    """
    map_of(token, complaint)
    problems = Problems()
    found: Fields = {}
    for inner, _, element in entries(row.path, token, problems):
        with problems.caught():
            read = readers.get(inner.name)
            if read is not None:
                read(inner, element, found, warn)
                continue
            value = convert(inner, element, warn)
            if value or inner.name not in omit_zero:
                found[inner.name] = value
    problems.raise_all()
    return found


def read_each(token: Token, complaint: str, read: Callable[[Token], _T]) -> list[_T]:
    """Read each element of a list with ``read``.

    :param complaint: the error if the value is not a list.
    :raises ConfigError: or ConfigErrors, with all errors of the list.
    """
    problems = Problems()
    found = []
    for element in list_of(token, complaint):
        with problems.caught():
            found.append(read(element))
    problems.raise_all()
    return found


def map_of(token: Token, complaint: str) -> dict[str, Token]:
    """The value, which must be a map.

    :raises InvalidOption: with this complaint.
    """
    if not isinstance(token.value, dict):
        raise invalid(complaint, token)
    return token.value


def list_of(token: Token, complaint: str) -> list[Token]:
    """The value, which must be a list.

    :raises InvalidOption: with this complaint.
    """
    if not isinstance(token.value, list):
        raise invalid(complaint, token)
    return token.value


def given(settings: Mapping[str, object], prefix: str, options: type[Any]) -> dict[str, Any]:
    """Return the settings of one dataclass, without those that mean the default.

    :param prefix: of their paths, ``""`` for Options itself.
    """
    found = {}
    for field in fields(options):
        stored = f"{prefix}{NESTING}{field.name}" if prefix else field.name
        if stored not in settings:
            continue
        row = _STORED.get(stored)
        if row is not None and row.zero_is_default and not settings[stored]:
            continue
        found[field.name] = settings[stored]
    return found
