"""The values of a configuration file, with their positions.

The parser creates them. Readers and checks use them, so that each error can report its position.
"""

from __future__ import annotations

from collections.abc import Callable
from copy import copy
from datetime import datetime
from typing import Union

__all__ = ["ReadFile", "Token", "Value", "plain"]

#: Reads a file as bytes; raises OSError.
ReadFile = Callable[[str], bytes]

Value = Union[str, bool, int, float, datetime, "list[Token]", "dict[str, Token]"]


class Token:
    """A value and its position.

    :ivar value: str, bool, int, float, an aware datetime, or a list or dict of tokens.
    :ivar file: the path of the file, or ``"$NAME"`` for text from an environment variable.
    :ivar line: the line of its key, or of the value itself in an array; starts at 1.
    :ivar column: the column of the same place.
    :ivar used_variable: a ``$`` reference uses the value, so that its key need not be an option.
    :ivar variable: the environment variable that the value comes from, or ``""``.
    :ivar replaced: earlier values of the same key, which are lost; see :meth:`all_replaced`.
    :ivar empty_include: the name of a file without entries that its block includes, or ``""``.
    """

    __slots__ = (
        *("column", "empty_include", "file", "line", "replaced"),
        *("used_variable", "value", "variable"),
    )

    def __init__(self, value: Value, file: str = "", line: int = 0, column: int = 0) -> None:
        self.value = value
        self.file = file
        self.line = line
        self.column = column
        self.used_variable = False
        self.variable = self.empty_include = ""
        self.replaced: tuple[Token, ...] = ()

    @property
    def replaces(self) -> str:
        """``FILE:LINE`` of an earlier value of the same key, which is lost; or ``""``."""
        return next((f"{old.file}:{old.line}" for old in self.replaced), "")

    def all_replaced(self) -> list[Token]:
        """Return the values that this one has replaced, and those that they have."""
        found: dict[Token, None] = {}
        waiting = list(self.replaced)
        while waiting:
            if (old := waiting.pop()) not in found:
                found[old] = None
                waiting += old.replaced
        return list(found)

    def with_value(self, value: Value) -> Token:
        """Return a token for the same entry with another value."""
        changed = copy(self)
        changed.value = value
        return changed

    def __repr__(self) -> str:
        return f"Token({self.value!r}, {self.file!r}, {self.line}, {self.column})"


def plain(value: Value | Token) -> object:
    """The value without positions: str, bool, int, float, datetime, list, dict."""
    if isinstance(value, Token):
        value = value.value
    if isinstance(value, dict):
        return {key: plain(token) for key, token in value.items()}
    if isinstance(value, list):
        return [plain(token) for token in value]
    return value
