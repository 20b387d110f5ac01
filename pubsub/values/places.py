"""The positions of options in configuration files, for errors that are found after parsing.

An error contains the path of the option that caused it (:attr:`pubsub.errors.PubSubError.path`);
each layer that it passes through prepends its own part with :func:`concerning`. :class:`Places`
contains the line and column of each path, and is an attribute of the options.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import NamedTuple

from pubsub.errors import ConfigError, InvalidOption, PubSubError

__all__ = ["Path", "Place", "Places", "concerning", "shown_path"]

#: ``("accounts", "A", "imports", 0)``: names of options as in the table (never an alias), names
#: that the user chose, and indices of lists from 0.
Path = tuple[str | int, ...]


class Place(NamedTuple):
    """A position. Line and column count from 1."""

    file: str
    line: int
    column: int


class Places:
    """The positions by path."""

    def __init__(self, places: Mapping[Path, Place] | None = None) -> None:
        self._places = places or {}

    @property
    def size(self) -> int:
        """The number of values in the files."""
        return len(self._places)

    def find(self, path: Path) -> Place | None:
        """Return the position of an option, ``None`` if its value comes from a default, a flag or a
        program."""
        return self._places.get(path)

    def error(self, message: str, *paths: Path | str) -> InvalidOption:
        """Return an error at the position of the first of ``paths`` that is in a file.

        :param paths: ``"a.b"`` is ``("a", "b")``.
        """
        for path in paths:
            place = self.find(tuple(path.split(".")) if isinstance(path, str) else path)
            if place is not None:
                return InvalidOption(message, place.file, place.line, place.column)
        return InvalidOption(message)

    def located(self, error: PubSubError) -> PubSubError:
        """Return the error with the position of its option, or of the innermost enclosing block.

        Errors about a ``tls`` block name the block, since there are several. An error that already
        has a position, or does not concern an option, is returned unchanged.
        """
        path = error.path
        if not path or (isinstance(error, ConfigError) and error.line):
            return error
        message, last = str(error), str(path[-1])
        if message.startswith(f"{last}: "):
            message = shown_path(path) + message[len(last) :]
        enclosing = [path[:length] for length in range(len(path), 0, -1)]
        located = self.error(message, *enclosing)
        located.path = path
        return located


def shown_path(path: Path) -> str:
    """Format a path for messages: ``leafnodes.remotes[0].tls``."""
    names = "".join(f"[{part}]" if isinstance(part, int) else f".{part}" for part in path)
    return names.removeprefix(".")


@contextmanager
def concerning(*path: str | int) -> Iterator[None]:
    """A context manager that adds ``path`` to the errors of its body, as the position of the
    option."""
    try:
        yield
    except PubSubError as error:
        error.path = (*path, *error.path)
        raise
