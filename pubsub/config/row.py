"""The shape of a row in the table of options."""

from __future__ import annotations

import enum
from dataclasses import dataclass

__all__ = ["NESTING", "Flag", "Option", "ValueKind"]

#: Separates the names of a path. A ``*`` matches names that the user chooses (accounts, subjects).
NESTING = "."


class ValueKind(enum.Enum):
    """The kinds of values that an option may have. The texts appear in the documentation."""

    STRING = "string"
    BOOL = "boolean"
    INTEGER = "integer"
    #: a whole number, or ``auto``, which is stored as -1
    COUNT = "integer or auto"
    SIZE = "size"
    PORT = "port"
    #: a Go duration; a bare number is seconds, with a warning
    DURATION = "duration"
    #: a Go duration, nothing else
    STRICT_DURATION = "duration string"
    #: a number of seconds, or a Go duration
    SECONDS = "seconds or duration"
    ADDRESS = "port or host:port"
    STRINGS = "string or list of strings"
    CHOICE = "one of"
    MAP = "map"
    LIST = "list of maps"
    #: unlike ``STRINGS``, always a list
    STRING_LIST = "list of strings"
    DURATION_LIST = "list of durations"
    #: a block whose keys are rows of their own
    BLOCK = "block"
    #: any value, passed on unchanged
    ANY = "any"
    #: a flag with which the program does not start a server, such as ``--help``
    ACTION = "action"


@dataclass(frozen=True)
class Flag:
    """How an option is written on the command line. Go's flags: ``-name`` is ``--name``."""

    #: without dashes, in the order --help shows them
    names: tuple[str, ...]
    #: ``"<port>"``; ``""`` for a flag that needs no value
    argument: str = ""
    #: the heading in --help
    group: str = "Server"
    #: replaces the option's description in --help
    description: str = ""


@dataclass(frozen=True)
class Option:
    """One option: the source for the parser, --help, the documentation and reload."""

    #: ``"port"``, ``"tls.cert_file"``, ``"accounts.*.users.user"``
    path: str
    kind: ValueKind
    #: one line, ending without a full stop
    description: str
    #: other names for the last part of the path
    aliases: tuple[str, ...] = ()
    #: only for whole blocks and for rows without an attribute of Options, whose default applies
    #: otherwise
    default: object = None
    #: bytes, seconds, percent…
    unit: str = ""
    #: the release of nats-server that introduced it, if known
    since: str = ""
    #: nats-server does not have it
    own: bool = False
    reloadable: bool = False
    #: the feature that is not built yet, ``""`` for a supported option
    unsupported: str = ""
    flag: Flag | None = None
    #: never shown in logs, JSON or error messages
    secret: bool = False
    #: for CHOICE
    choices: tuple[str, ...] = ()
    minimum: int | None = None
    maximum: int | None = None
    #: 0 and "" mean the default, as in nats-server
    zero_is_default: bool = False
    #: the attribute of Options, if it is not the last part of the path; ``None``: no attribute;
    #: ``".users"``: an attribute at the top of Options
    attribute: str | None = ""
    #: nats-server's own name, used in the text of a refused reload
    go_name: str = ""

    def with_changes(self, **changes: object) -> Option:
        """Return a copy with these changes.

        ``dataclasses.replace`` does the same, but takes 2 ms for the hundreds of copies that each
        start of the server needs.
        """
        changed = object.__new__(Option)
        changed.__dict__.update(self.__dict__, **changes)
        return changed

    @property
    def counts(self) -> range:
        """The numbers that a COUNT can have."""
        return range(self.minimum or 0, (self.maximum or 0) + 1)

    @property
    def name(self) -> str:
        """The last part of the path: the key as it is written in a file."""
        return self.path.rpartition(NESTING)[2]

    @property
    def parent(self) -> str:
        """The path of the block it is in, ``""`` at the top."""
        return self.path.rpartition(NESTING)[0]

    @property
    def names(self) -> tuple[str, ...]:
        """All keys of the option, aliases included, in lower case."""
        return (self.name, *self.aliases)

    @property
    def stored_as(self) -> str | None:
        """The path of its attribute in Options, ``None`` if it has none."""
        if self.attribute is None or self.unsupported:
            return None
        if not self.attribute and self.kind in _WITHOUT_ATTRIBUTE:
            return None
        if self.attribute.startswith(NESTING):
            return self.attribute[1:]
        name = self.attribute or self.name
        return f"{self.parent}{NESTING}{name}" if self.parent else name


#: the kinds of rows that have no attribute unless the row names one
_WITHOUT_ATTRIBUTE = frozenset({ValueKind.ACTION, ValueKind.BLOCK})
