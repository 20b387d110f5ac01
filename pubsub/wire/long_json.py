"""Decodes the JSON that clients send in steps, so that a megabyte of it does not delay others.

No step takes more than about a millisecond, whatever the text contains. Regular expressions find
parts of the text that :func:`pubsub.wire.gojson.decode` can decode at once. The rest, such as a
long string, is read piece by piece. Syntax errors are explained in the words of Go's decoder, which
clients show.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from functools import cache
from typing import Any, TypeVar

from pubsub.errors import go_quote
from pubsub.steps import Steps
from pubsub.wire.gojson import InvalidJson, JsonObject, decode

__all__ = [
    "LONG",
    "MOST_NAMES",
    "MOST_OBJECTS",
    "SHORT_TEXT",
    "InvalidSyntax",
    "JsonArray",
    "decode_long",
    "read_payload",
    "release",
    "syntax_error",
]

Result = TypeVar("Result")

#: The number of bytes from which on a payload is decoded in steps.
LONG = 4096
#: The maximum number of bytes that are decoded at once: hundreds of values.
_PART = 1024
#: The number of bytes between two steps, if each of them is a value.
_STEP = 256
#: The maximum number of arrays and objects, as each needs hundreds of bytes. No request needs more
#: than some thousand. Brackets in short strings also count.
MOST_OBJECTS = 20_000
#: The maximum number of different names in an object. A dictionary grows in one step.
MOST_NAMES = 20_000
#: The maximum length of a string that is not listed in ``JsonArray.long_texts``.
SHORT_TEXT = 255
#: The maximum number of superfluous values in which a syntax error is looked for.
_MOST_VALUES = 1000
#: The number of values that are freed in one step.
_FREED = 256
#: The maximum depth. Deeper values could not be encoded again, because of Python's recursion limit.
_MOST_LEVELS = 500

#: the reason if the text ends too early
_END = "unexpected EOF"

_DIGITS = b"0123456789"
_LITERALS = {b"t": b"true", b"f": b"false", b"n": b"null"}

# In these expressions, a character can match in only one way. Otherwise, the time for a text that
# does not match could grow with the square of its length.
_GAP = rb"[ \t\r\n]*"
_PLAIN = rb'[^"\\\x00-\x1f]*'
_ESCAPE = rb'\\(?:["\\/bfnrt]|u[0-9a-fA-F]{4})'
_CHARACTERS = rb"%b(?:%b%b)*" % (_PLAIN, _ESCAPE, _PLAIN)
_STRING = rb'"%b"' % _CHARACTERS
_NUMBER = rb"-?(?:0|[1-9][0-9]*)(?:\.[0-9]+)?(?:[eE][-+]?[0-9]+)?"
_SCALAR = rb"(?:%b|%b|true|false|null)" % (_STRING, _NUMBER)
_NAME = rb"%b%b:%b" % (_STRING, _GAP, _GAP)
#: What follows an item: a comma and the next item, or the end of the array or object.
_NEXT = rb"%b(?:,%b(?=[^ \t\r\n\]}])|(?=[\]}]))" % (_GAP, _GAP)


def _with(inner: bytes) -> bytes:
    """Match a scalar, or an array or object of values that ``inner`` matches."""
    array = rb"\[%b(?:%b%b)*\]" % (_GAP, inner, _NEXT)
    record = rb"\{%b(?:%b%b%b)*\}" % (_GAP, _NAME, inner, _NEXT)
    return rb"(?:%b|%b|%b)" % (_SCALAR, array, record)


_VALUE = _with(_with(_SCALAR))

_space = re.compile(_GAP)
_digits = re.compile(rb"[0-9]*")
_characters = re.compile(_CHARACTERS)
#: the rest of a character, or of a surrogate pair, whose beginning is in the previous piece
_rest = re.compile(rb"[\x80-\xbf]{0,3}(?:\\u[dD][c-fC-F][0-9a-fA-F]{2})?")
_string = re.compile(_STRING)
#: a character in UTF-8 that is not ASCII
_character = re.compile(
    rb"[\xc2-\xdf][\x80-\xbf]|[\xe0-\xef][\x80-\xbf]{2}|[\xf0-\xf4][\x80-\xbf]{3}"
)
#: the beginning of an escape sequence
_unicode = re.compile(rb"\\u[0-9a-fA-F]*")


@cache
def _items(array: bool) -> re.Pattern[bytes]:
    """The expression for the items of an array or an object. Most servers do not need it, and
    compiling it would delay their start by milliseconds."""
    return re.compile(rb"(?:%b%b%b)+" % (b"" if array else _NAME, _VALUE, _NEXT))


class InvalidSyntax(InvalidJson):
    """A text is not JSON.

    :ivar reason: the first syntax error in nats-server's words, with its offset.
    """

    def __init__(self, reason: str) -> None:
        super().__init__(f"invalid JSON: {reason}")
        self.reason = reason


class JsonArray(list[Any]):
    """An array that records which kinds of elements it has, while they are added in steps. Checking
    100,000 elements afterwards would delay other clients.

    :ivar has_null: whether a ``null`` precedes ``first_other``.
    :ivar first_other: the position of the first element that is neither a string nor ``null``.
    :ivar long_texts: the strings longer than :data:`SHORT_TEXT` before ``first_other``.
    """

    def __init__(self, elements: Sequence[Any] = ()) -> None:
        self.first_other: int | None = None
        self.has_null = False
        self.long_texts: list[str] = []
        self.add(elements)

    def add(self, elements: Sequence[Any]) -> None:
        """Append some elements."""
        if self.first_other is None:
            self._examine(elements)
        self.extend(elements)

    def _examine(self, elements: Sequence[Any]) -> None:
        for place, element in enumerate(elements, len(self)):
            if element is None:
                self.has_null = True
            elif type(element) is not str:
                self.first_other = place
                break
            elif len(element) > SHORT_TEXT:
                self.long_texts.append(element)


def read_payload(raw: bytes, read: Callable[[Any], Result]) -> Steps[Result]:
    """Decode JSON from a client, in steps if it is long, and return the result of ``read`` for it.

    :param read: must not keep arrays and objects of a long text, since they are emptied afterwards.
    :raises InvalidJson: the JSON is invalid, or nested too deeply.
    """
    if len(raw) <= LONG:
        return read(decode(raw))
    value = yield from decode_long(raw)
    try:
        return read(value)
    finally:
        yield from release(value)


def decode_long(raw: bytes, most_names: int = MOST_NAMES) -> Steps[Any]:
    """The same as :func:`pubsub.wire.gojson.decode` in steps. The result can be so large that it
    should be freed with :func:`release`.

    :raises InvalidSyntax: the JSON is invalid, nested too deeply, or has more than
        :data:`MOST_OBJECTS` arrays and objects, or ``most_names`` different names in one.
    """
    reader = _Reader(raw, most_names)
    try:
        value = yield from reader.value()
        if not (yield from reader.has_more()):
            return value
        yield from release(value)
        for _ in range(_MOST_VALUES):
            # nats-server explains a syntax error in these values first
            yield from release((yield from reader.value()))
            if not (yield from reader.has_more()):
                break
        raise InvalidSyntax("more than one value")
    except InvalidSyntax:
        yield from release([level.items for level in reader.levels])
        raise


def syntax_error(raw: bytes) -> Steps[str]:
    """Return why the JSON is invalid, in the words of Go's ``json.Unmarshal``; ``""`` if it is
    valid."""
    reader = _Reader(raw)
    try:
        yield from release((yield from reader.value()))
        if (yield from reader.has_more()):
            reader.refuse_more()
    except InvalidSyntax as error:
        yield from release([level.items for level in reader.levels])
        reason = error.reason.partition(" at offset ")[0]
        return "unexpected end of JSON input" if reason == _END else reason
    return ""


def release(value: object) -> Steps[None]:
    """Free a decoded value in steps, by emptying its arrays and objects."""
    waiting, freed = [value], 0
    while waiting:
        items = waiting.pop()
        if isinstance(items, JsonObject):
            items.clear()
            items = items.members
        if not isinstance(items, list):
            continue
        while items:
            part = items[-_FREED:]
            del items[-_FREED:]
            values = [each[1] if type(each) is tuple else each for each in part]
            waiting += [each for each in values if isinstance(each, list | JsonObject)]
            freed += len(part)
            if freed >= _FREED:
                freed = 0
                yield


class _Level:
    """An array or object whose end has not been read yet.

    :ivar name: the name of the next member of an object.
    """

    __slots__ = ("_most_names", "end", "is_array", "items", "name", "where")

    def __init__(self, bracket: bytes, most_names: int) -> None:
        self._most_names = most_names
        self.is_array = bracket == b"["
        self.items: Any = JsonArray() if self.is_array else JsonObject()
        self.end = b"]" if self.is_array else b"}"
        self.where = "after array element" if self.is_array else "after object key:value pair"
        self.name = ""

    def add(self, value: Any) -> None:
        """Add one element, or the member with the current name."""
        if self.is_array:
            self.items.add([value])
        else:
            self._add_members([(self.name, value)])

    def add_part(self, text: bytes) -> None:
        """Add the items in a part of the text."""
        if self.is_array:
            self.items.add(decode(b"[%b]" % text))
        else:
            self._add_members(decode(b"{%b}" % text).members)

    def _add_members(self, members: list[tuple[str, Any]]) -> None:
        self.items.extend(members)
        if len(self.items) > self._most_names:
            raise InvalidSyntax(f"more than {self._most_names} names in an object")


class _Reader:
    """Reads JSON values up to the first syntax error.

    :ivar levels: the arrays and objects around the current position.
    """

    def __init__(self, text: bytes, most_names: int = MOST_NAMES) -> None:
        self._text = text
        self._most_names = most_names
        self._at = 0
        #: the position at the beginning of the current step
        self._start = 0
        self._objects = 0
        self.levels: list[_Level] = []

    # characters

    def _next(self) -> bytes:
        """Return the next byte without reading it."""
        if self._at == len(self._text):
            raise InvalidSyntax(_END)
        return self._text[self._at : self._at + 1]

    def _expect(self, allowed: bytes, where: str) -> bytes:
        """Read the next byte, which has to be one of ``allowed``."""
        found = self._next()
        if found in allowed:
            self._at += 1
            return found
        character = _character.match(self._text, self._at)
        found = character[0] if character is not None else found
        quoted = {b"'": r"\'", b'"': '"'}.get(found, go_quote(found)[1:-1])
        end = self._at + len(found)
        raise InvalidSyntax(f"invalid character '{quoted}' {where} at offset {end}")

    def refuse_more(self) -> None:
        """Raise an error about the next byte, as there should be none."""
        self._expect(b"", "after top-level value")

    def _skip(self, pattern: re.Pattern[bytes]) -> bool:
        """Skip characters; return whether there can be more of them for the next step."""
        found = pattern.match(self._text, self._at, self._at + LONG)
        length = found.end() - self._at if found is not None else 0
        self._at += length
        return length == LONG

    def has_more(self) -> Steps[bool]:
        """Skip white space; return whether there is more text."""
        while self._skip(_space):
            yield
        return self._at < len(self._text)

    # values

    def value(self) -> Steps[Any]:
        """Read a value of any type, with all values in it."""
        while True:
            if self._at - self._start >= _STEP:
                self._start = self._at
                yield
            while self._skip(_space):
                yield
            if self._next() in b"[{":
                if not (yield from self._items(self._open(), b"")):
                    continue
                value = self.levels.pop().items
            else:
                value = yield from self._scalar()
            while self.levels:
                level = self.levels[-1]
                level.add(value)
                while self._skip(_space):
                    yield
                found = self._expect(b"," + level.end, level.where)
                if found == b"," and not (yield from self._items(level, found)):
                    break
                value = self.levels.pop().items
            else:
                return value

    def _count(self, number: int) -> None:
        """Count arrays and objects."""
        self._objects += number
        if self._objects > MOST_OBJECTS:
            raise InvalidSyntax(f"more than {MOST_OBJECTS} arrays and objects")

    def _open(self) -> _Level:
        """Read an opening bracket."""
        if len(self.levels) == _MOST_LEVELS:
            raise InvalidSyntax("exceeded max depth")
        self._count(1)
        self.levels.append(_Level(self._next(), self._most_names))
        self._at += 1
        return self.levels[-1]

    def _items(self, level: _Level, before: bytes) -> Steps[bool]:
        """Read items that are short, and then the name of the next member.

        :param before: the comma before the first item, ``b""`` after an opening bracket.
        :return: whether the closing bracket was read.
        """
        while self._skip(_space):
            yield
        if not before and self._next() == level.end:
            self._at += 1
            return True
        while found := _items(level.is_array).match(self._text, self._at, self._at + _PART):
            self._at = found.end()
            part = found[0].rstrip(b", \t\r\n")
            self._count(part.count(b"[") + part.count(b"{"))
            level.add_part(part)
            yield
            if self._next() in b"]}":
                self._expect(level.end, level.where)
                return True
        if level.is_array:
            return False
        if self._next() != b'"':
            self._expect(b"", "looking for beginning of object key string")
        level.name = yield from self._text_value()
        while self._skip(_space):
            yield
        self._expect(b":", "after object key")
        return False

    def _scalar(self) -> Steps[Any]:
        first, start = self._next(), self._at
        if first == b'"':
            return (yield from self._text_value())
        if first in b"-" + _DIGITS:
            yield from self._number()
            if self._at - start > _PART:
                # the same, but faster
                return float(self._text[start : self._at])
        elif first in _LITERALS:
            word = _LITERALS[first]
            for place in range(len(word)):
                wanted = word[place : place + 1]
                self._expect(wanted, f"in literal {word.decode()} (expecting '{wanted.decode()}')")
        else:
            self._expect(b"", "looking for beginning of value")
        return decode(self._text[start : self._at])

    def _text_value(self) -> Steps[str]:
        """Read a string, in pieces if it is long."""
        if found := _string.match(self._text, self._at, self._at + _PART):
            self._at = found.end()
            return str(decode(found[0]))
        self._at += 1
        pieces = []
        while True:
            start = self._at
            self._skip(_characters)
            self._skip(_rest)
            if self._at == start:
                break
            pieces.append(decode(b'"%b"' % self._text[start : self._at]))
            yield
        if self._next() != b'"':
            self._explain_character()
        self._at += 1
        return "".join(pieces)

    def _explain_character(self) -> None:
        """Explain why a character is not allowed in a string."""
        if self._next() != b"\\":
            self._expect(b"", "in string")
        sequence = self._text[self._at : self._at + 2]
        if sequence == b"\\u":
            sequence = self._text[self._at : self._at + 6]
        if len(sequence) < 2 or (len(sequence) < 6 and _unicode.fullmatch(sequence)):
            raise InvalidSyntax(_END)
        shown, end = sequence.decode(errors="replace"), self._at + len(sequence)
        is_plain = shown.isprintable() and not {*" `\ufffd"} & {*shown}
        quoted = f"`{shown}`" if is_plain else go_quote(sequence)
        raise InvalidSyntax(f"invalid escape sequence {quoted} in string at offset {end}")

    def _number(self) -> Steps[None]:
        if self._next() == b"-":
            self._at += 1
        if self._expect(_DIGITS, "in numeric literal") != b"0":
            yield from self._digits()
        if self._text[self._at : self._at + 1] == b".":
            self._at += 1
            self._expect(_DIGITS, "in numeric literal")
            yield from self._digits()
        if self._text[self._at : self._at + 1] in (b"e", b"E"):
            self._at += 1
            if self._next() in b"+-":
                self._at += 1
            self._expect(_DIGITS, "in numeric literal")
            yield from self._digits()

    def _digits(self) -> Steps[None]:
        while self._skip(_digits):
            yield
