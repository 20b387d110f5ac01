"""Converts items to values: variables, includes, numbers with suffixes.

Sans-IO: files are read by a callable and the environment is a mapping, both given by the caller.
The result is a map of :class:`~pubsub.config.tokens.Token`; each stores its position, so that every
later error can report it.

The rules of variables are nats-server's: ``$NAME`` is the value of an earlier key ``NAME`` of this
file, from the innermost enclosing map that contains it; otherwise it is the environment variable,
parsed as a value of this language. ``$2a$…`` is a bcrypt string, not a variable. An included file
sees the environment, not the keys of the file that includes it.
"""

from __future__ import annotations

import math
import os.path
import re
from collections.abc import Mapping
from copy import copy
from datetime import UTC, datetime
from typing import NoReturn

from pubsub.config.lexer import MAX_DEPTH, Item, Kind, Lexer
from pubsub.config.tokens import ReadFile, Token, Value
from pubsub.errors import ConfigError, ConfigSyntaxError
from pubsub.runtime.text_files import LARGEST_FILE, as_utf8

__all__ = ["parse", "parse_file"]

#: Maximum nesting of includes. Deeper nesting is a mistake, and the limit ends a cycle that the
#: names of the files do not reveal (because of a symbolic link).
MAX_INCLUDES = 32
#: Maximum number of different included files: one for each account of a large server. Through
#: symbolic links, a few files have any number of names.
MAX_FILES = 20_000
#: Maximum bytes that variables and repeated includes add to a configuration. Each level of them can
#: double its size, so 40 short lines would be terabytes.
MAX_REPEATED = 64 * 1024 * 1024
#: What a value counts besides its text, so that there are at most a million.
_VALUE_SIZE = 64

#: bcrypt strings may be written without quotes although they begin with a ``$``.
_BCRYPT = ("2a$", "2b$", "2y$")

_INTEGER = re.compile(r"(-?[0-9]+)([a-z]*)")
_POWERS = {"k": 1, "m": 2, "g": 3, "t": 4, "p": 5, "e": 6}
_LARGEST = 2**63 - 1
#: More digits than a 64-bit number has, but few enough for int() to be fast.
_MANY_DIGITS = 30


def parse(
    text: str,
    file: str = "",
    *,
    read_file: ReadFile | None = None,
    environ: Mapping[str, str] | None = None,
    warnings: list[str] | None = None,
) -> dict[str, Token]:
    """Parse the text of a configuration into its entries.

    :param file: its path, for messages and as the base of its includes.
    :param read_file: reads included files; without it an include is an error.
    :param environ: environment variables.
    :param warnings: receives a line for each probable mistake.
    :raises ConfigError: with the position; ConfigSyntaxError for invalid syntax.
    """
    including = (os.path.normpath(file),) if file else ()
    text = text.removeprefix("\ufeff")
    expansion = _Expansion([] if warnings is None else warnings)
    return _Parser(text, file, read_file, environ or {}, including, frozenset(), expansion).parse()


def parse_file(
    path: str,
    read_file: ReadFile,
    environ: Mapping[str, str] | None = None,
    warnings: list[str] | None = None,
) -> dict[str, Token]:
    """Parse the configuration file at ``path`` into its entries.

    :raises ConfigError: also when the file cannot be read.
    """
    try:
        raw = as_utf8(read_file(path))
    except OSError as error:
        raise ConfigError(f"open {path}: {_reason(error)}") from error
    return parse(_decoded(raw), path, read_file=read_file, environ=environ, warnings=warnings)


class _Expansion:
    """What the variables and includes of one configuration have added. Each is parsed once."""

    def __init__(self, warnings: list[str]) -> None:
        self.warnings = warnings
        self.files: dict[str, dict[str, Token]] = {}
        self.variables: dict[str, Value] = {}
        #: the bytes of all included files
        self.read = 0
        self._repeated = 0

    def repeat(self, value: Value, depth: int) -> str:
        """Count another use of a value inside ``depth`` containers; return why it is too much, or
        ``""``."""
        level: list[Value] = [value]
        while level:
            inner: list[Value] = []
            for each in level:
                self._repeated += _VALUE_SIZE + (len(each) if isinstance(each, str) else 0)
                if self._repeated + len(inner) * _VALUE_SIZE > MAX_REPEATED:
                    return f"variables and includes repeat more than {MAX_REPEATED >> 20} MiB"
                if isinstance(each, dict):
                    self._repeated += sum(map(len, each))
                    inner += [token.value for token in each.values()]
                elif isinstance(each, list):
                    inner += [token.value for token in each]
            level, depth = inner, depth + 1
            if level and depth > MAX_DEPTH:
                return f"more than {MAX_DEPTH} levels of nesting"
        return ""


class _Parser:
    """Builds the map of one text. Containers and pending keys are stacks, as in the lexer."""

    def __init__(
        self,
        text: str,
        file: str,
        read_file: ReadFile | None,
        environ: Mapping[str, str],
        including: tuple[str, ...],
        references: frozenset[str],
        expansion: _Expansion,
        depth: int = 0,
    ) -> None:
        self._expansion = expansion
        #: the containers of other files around this text
        self._depth = depth
        self._lexer = Lexer(text, file, expansion.warnings)
        self._file = file
        self._read_file = read_file
        self._environ = environ
        self._including = including
        self._references = references
        self._containers: list[dict[str, Token] | list[Token]] = []
        self._starts: list[Item] = []
        self._keys: list[Item] = []
        #: by the depth of an open block, a file without entries that it includes
        self._empty_includes: dict[int, str] = {}

    def parse(self) -> dict[str, Token]:
        entries: dict[str, Token] = {}
        self._containers.append(entries)
        for item in self._lexer.items():
            self._handle(item)
        return entries

    def _handle(self, item: Item) -> None:
        if item.kind is Kind.KEY:
            self._keys.append(item)
        elif item.kind is Kind.MAP_START:
            self._open({}, item)
        elif item.kind is Kind.ARRAY_START:
            self._open([], item)
        elif item.kind in (Kind.MAP_END, Kind.ARRAY_END):
            self._add(self._containers.pop(), self._starts.pop())
        elif item.kind is Kind.INCLUDE:
            self._include(item)
        elif item.kind is not Kind.END:
            self._add(self._scalar(item), item)

    def _fail(self, message: str, item: Item) -> NoReturn:
        raise ConfigSyntaxError(message, self._file, item.line, item.column)

    def _nesting(self) -> int:
        return self._depth + len(self._starts)

    def _repeat(self, value: Value, item: Item) -> Value:
        if problem := self._expansion.repeat(value, self._nesting()):
            self._fail(problem, item)
        return value

    def _open(self, container: dict[str, Token] | list[Token], item: Item) -> None:
        if self._nesting() > MAX_DEPTH:
            self._fail(f"more than {MAX_DEPTH} levels of nesting", item)
        self._containers.append(container)
        self._starts.append(item)

    def _add(self, value: Value, item: Item) -> None:
        container = self._containers[-1]
        empty_include = self._empty_includes.pop(len(self._containers) + 1, "")
        if isinstance(container, list):
            container.append(Token(value, self._file, item.line, item.column))
        else:
            key = self._keys.pop()
            token = Token(value, self._file, key.line, key.column)
            token.empty_include = empty_include
            if item.kind is Kind.VARIABLE:
                defined = self._definition(item.text)
                token.variable = item.text if defined is None else defined.variable
            _set(container, key.text, token)

    # scalars

    def _scalar(self, item: Item) -> Value:
        if item.kind is Kind.BOOL:
            return item.text in ("true", "yes", "on")
        if item.kind is Kind.INTEGER:
            return self._integer(item)
        if item.kind is Kind.FLOAT:
            return self._float(item)
        if item.kind is Kind.DATETIME:
            return self._datetime(item)
        if item.kind is Kind.VARIABLE:
            return self._variable(item)
        return item.text

    def _integer(self, item: Item) -> int:
        match = _INTEGER.fullmatch(item.text.lower())
        assert match is not None, "the lexer accepts nothing else"
        suffix = match[2]
        if suffix[1:] not in ("", "b", "i", "ib"):
            self._fail(f"{item.text!r} is not a size; write for example 64k, 64kb or 64kib", item)
        number = int(match[1][:_MANY_DIGITS])
        if suffix:
            number *= (1000 if len(suffix) == 1 else 1024) ** _POWERS[suffix[0]]
        if len(match[1]) >= _MANY_DIGITS or not -_LARGEST - 1 <= number <= _LARGEST:
            self._fail(f"the number {item.text[:40]} is out of range: it must fit in 64 bits", item)
        return number

    def _float(self, item: Item) -> float:
        number = float(item.text)
        if math.isinf(number):
            self._fail(f"the number {item.text[:40]}… is out of range", item)
        return number

    def _datetime(self, item: Item) -> datetime:
        try:
            return datetime.strptime(item.text, "%Y-%m-%dT%H:%M:%SZ").replace(tzinfo=UTC)
        except ValueError:
            self._fail(f"{item.text} is not a valid date and time", item)

    # variables

    def _definition(self, name: str) -> Token | None:
        maps = (each for each in reversed(self._containers) if isinstance(each, dict))
        return next((each[name] for each in maps if name in each), None)

    def _variable(self, item: Item) -> Value:
        name = item.text
        if name.startswith(_BCRYPT):
            return "$" + name
        if (defined := self._definition(name)) is not None:
            defined.used_variable = True
            return self._repeat(defined.value, item)
        if name in self._expansion.variables:
            return self._repeat(self._expansion.variables[name], item)
        if name in self._references:
            self._fail(f"the environment variable {name} refers to itself", item)
        if name not in self._environ:
            self._fail(
                f"the variable ${name} is neither a key above this line nor in the environment; "
                "define it, or put the text in quotes",
                item,
            )
        references = self._references | {name}
        # nats-server parses the text as the value of a key
        text = f"value={self._environ[name]}"
        nested = _Parser(
            text, f"${name}", None, self._environ, (), references, self._expansion, self._nesting()
        )
        try:
            return self._expansion.variables.setdefault(name, nested.parse()["value"].value)
        except ConfigError as error:
            self._fail(f"the environment variable {name} cannot be read: {error.message}", item)

    # includes

    def _include(self, item: Item) -> None:
        if self._read_file is None:
            self._fail("include works only in a configuration file", item)
        container = self._containers[-1]
        assert isinstance(container, dict), "the lexer sees includes only where keys can be"
        if not (entries := self._included(item, self._read_file)):
            self._empty_includes[len(self._containers)] = item.text
        # the including file may use an entry as a variable, which marks only its own token
        for key, token in entries.items():
            _set(container, key, copy(token))

    def _included(self, item: Item, read_file: ReadFile) -> dict[str, Token]:
        """Return the entries of an included file.

        As in nats-server, every path is relative to the directory of the including file, even one
        that begins with ``/``. If that file does not exist, such a path is used as an absolute one.
        """
        paths = [os.path.normpath(f"{os.path.dirname(self._file) or '.'}/{item.text}")]
        if os.path.isabs(item.text):
            paths.append(item.text)
        reasons = []
        for path in paths:
            if (known := self._expansion.files.get(path)) is not None:
                self._repeat(known, item)
                return known
            try:
                raw = as_utf8(read_file(path))
            except OSError as error:
                reasons.append(_reason(error))
            else:
                return self._parse_included(item, path, raw)
        message = f"cannot read the included file {paths[0]}: {reasons[0]}"
        raise ConfigSyntaxError(message, self._file, item.line, item.column)

    def _parse_included(self, item: Item, path: str, raw: bytes) -> dict[str, Token]:
        expansion, including = self._expansion, (*self._including, path)
        if path in self._including:
            self._fail(f"these includes form a cycle: {' includes '.join(including)}", item)
        if len(self._including) >= MAX_INCLUDES:
            self._fail(f"more than {MAX_INCLUDES} files include each other", item)
        if len(expansion.files) >= MAX_FILES:
            self._fail(f"more than {MAX_FILES} different files are included", item)
        expansion.read += len(raw)
        if expansion.read > LARGEST_FILE:
            self._fail(f"the included files have more than {LARGEST_FILE >> 20} MiB", item)
        entries = expansion.files[path] = _Parser(
            _decoded(raw),
            path,
            self._read_file,
            self._environ,
            including,
            self._references,
            expansion,
            self._nesting(),
        ).parse()
        return entries


def _set(entries: dict[str, Token], key: str, token: Token) -> None:
    """The last value of a key counts, as in nats-server. Protections must not be lost so."""
    old = entries.get(key)
    if old is not None and not old.used_variable:
        # a file that is included twice has the same objects
        lost = old.replaced if old.value is token.value else (old,)
        token.replaced = tuple(dict.fromkeys(token.replaced + lost))
    entries[key] = token


def _decoded(raw: bytes) -> str:
    return raw.decode("utf-8", "surrogateescape")


def _reason(error: OSError) -> str:
    """The reason in Go's words, such as ``no such file or directory``."""
    return (error.strerror or str(error)).lower()
