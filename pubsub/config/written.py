"""Reads the entries of a configuration file into settings, by the rows of the table.

A server without a configuration file never imports this module, the parser and the readers of the
blocks, so it starts sooner.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from pubsub.config.blocks.readers import finish_block, special
from pubsub.config.digest import config_digest
from pubsub.config.parser import parse, parse_file
from pubsub.config.places import Places, find_places
from pubsub.config.protections import check_protections
from pubsub.config.reading import Problems, entries
from pubsub.config.row import Option, ValueKind
from pubsub.config.tokens import ReadFile, Token
from pubsub.config.values import convert, invalid
from pubsub.errors import ConfigError

__all__ = ["Written", "read_entries", "read_written"]


@dataclass(frozen=True)
class Written:
    """What a configuration file contains.

    :ivar settings: values by the path of their attribute.
    :ivar warnings: values that were accepted but are probably mistakes, one line each.
    """

    settings: dict[str, object]
    warnings: tuple[str, ...]
    digest: str
    places: Places


def read_written(
    path: str,
    text: str | None,
    read_file: ReadFile | None,
    environ: Mapping[str, str] | None,
) -> Written:
    """Read the file at ``path``, or the ``text``, whose name is ``path``.

    :raises ConfigError: the error; ConfigErrors if there are several.
    """
    warnings: list[str] = []
    try:
        if text is None:
            assert read_file is not None, "without a text, the file must be read"
            written = parse_file(path, read_file, environ, warnings)
        else:
            written = parse(text, path, read_file=read_file, environ=environ, warnings=warnings)
        return read_entries(path, written, warnings)
    except ConfigError as error:
        # an invisible character may be the cause, and the error would not show it
        error.message = "\n".join([error.message, *warnings])
        raise


def read_entries(path: str, written: dict[str, Token], warnings: Sequence[str] = ()) -> Written:
    """Read entries that were parsed from the file at ``path``, or that a program has made.

    :param warnings: those of the parser.
    :raises ConfigError: the error; ConfigErrors if there are several.
    """
    digest = config_digest(written)
    reading = _Reading()
    reading.warnings += warnings
    if not written:
        reading.warnings.append(f"{path}: config has no values or is empty")
    reading.block(Token(written), "")
    reading.problems.raise_all()
    check_protections(written, reading.problems)
    reading.problems.raise_all()
    return Written(reading.settings, tuple(reading.warnings), digest, find_places(written))


class _Reading:
    """Reads the entries of a file by the rows of the table."""

    def __init__(self) -> None:
        self.settings: dict[str, object] = {}
        self.warnings: list[str] = []
        self.problems = Problems()

    def block(self, token: Token, path: str) -> None:
        """Read the block at ``path``, or the top level for ``""``."""
        for row, key, element in entries(path, token, self.problems):
            with self.problems.caught():
                self._option(row, key, element)

    def _option(self, row: Option, key: str, token: Token) -> None:
        read = special(row.path)
        if read is not None:
            read(row, token, self.settings, self._warn)
        elif row.kind is ValueKind.BLOCK:
            if not isinstance(token.value, dict):
                raise invalid(f"{key} must be a block, {{ … }}", token)
            self.settings[row.path] = True
            self.block(token, row.path)
            finish_block(row.path, token, self.settings)
        else:
            assert row.stored_as is not None, "the tests of the table check this"
            self.settings[row.stored_as] = convert(row, token, self._warn)

    def _warn(self, token: Token, reason: str) -> None:
        self.warnings.append(str(invalid(reason, token)))
