"""Parses and writes JSON like Go's ``encoding/json``, which nats-server uses.

nats-server parses the claims of JWTs, CONNECT, INFO and system requests into structs, and peers and
tools depend on the rules for these:

* Names of fields are not case-sensitive: ``"EXP"`` is the ``exp`` of a token.
  :attr:`JsonObject.fields` follows this rule.
* For objects with arbitrary names (public keys in ``revocations``, subjects in ``mappings``), Go
  uses a map, whose names are case-sensitive. For these, a :class:`JsonObject` itself is a
  dictionary by the names as written.
* A field that is absent or ``null`` has the empty value of its type, and a value of another type is
  an error. :class:`Fields` follows this rule with the functions ``as_…``, one for each Go type.
* Bytes that are not UTF-8, and halves of surrogate pairs, become U+FFFD.
* ``NaN`` and ``Infinity`` are invalid.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable, Mapping
from typing import Any, NoReturn, TypeVar

__all__ = [
    "GO_TYPES",
    "Fields",
    "InvalidJson",
    "JsonObject",
    "WrongType",
    "as_flag",
    "as_integer",
    "as_json_object",
    "as_list",
    "as_object",
    "as_records",
    "as_text",
    "as_texts",
    "decode",
    "decode_object",
    "decode_plain",
    "escape_html",
    "fields_of",
    "fold",
    "go_json",
    "omit_empty",
]

_T = TypeVar("_T")


class InvalidJson(ValueError):
    """The text is not JSON, or has another type than expected. The error contains no strings from
    the text."""


#: The only non-ASCII characters that simple case folding makes equal to ASCII letters: k and s.
_FOLD = str.maketrans({"\u212a": "k", "\u017f": "s"})


def fold(name: str) -> str:
    """Return the name of the field for a key; fields have lower-case ASCII names."""
    return name.lower() if name.isascii() else name.translate(_FOLD).lower()


class _Mixed:
    """Replaces a value that was given several times with different types.

    At least one of them is invalid, which Go reports as an error. This class causes the same error,
    since no field has this type.
    """


_MIXED = _Mixed()


class JsonObject(dict[str, Any]):
    """A JSON object, as a dictionary by the names as written.

    :ivar members: names and values in order, equal names included.
    """

    __slots__ = ("_fields", "members")

    def __init__(self, members: Iterable[tuple[str, Any]] = ()) -> None:
        self.members = members if isinstance(members, list) else list(members)
        super().__init__(self.members)
        self._fields: dict[str, Any] | None = None

    def extend(self, members: list[tuple[str, Any]]) -> None:
        """Add members, before :attr:`fields` is used."""
        self.members += members
        self.update(members)

    @property
    def fields(self) -> Mapping[str, Any]:
        """The values by the names of fields. If a field occurs several times, the last value
        applies, but objects are merged. ``null`` is ignored, except that it clears an array."""
        if self._fields is None:
            self._fields = _by_field(self.members)
        return self._fields


def _by_field(members: Iterable[tuple[str, Any]]) -> dict[str, Any]:
    found: dict[str, Any] = {}
    joined = set()
    for key, value in members:
        name = fold(key)
        known = found.get(name)
        if value is None:
            if isinstance(known, list):
                del found[name]
        elif known is None:
            found[name] = value
        elif type(known) is not type(value):
            found[name] = _MIXED
        elif isinstance(known, JsonObject):
            if name not in joined:
                joined.add(name)
                found[name] = known = JsonObject([*known.members])
            known.members.extend(value.members)
            known.update(value)
        else:
            found[name] = value
    return found


def fields_of(value: object) -> Mapping[str, Any]:
    """Return the fields of a JSON object; empty for any other value.

    For other dictionaries, the names must match exactly.
    """
    if isinstance(value, JsonObject):
        return value.fields
    return value if isinstance(value, Mapping) else {}


def _no_constant(name: str) -> NoReturn:
    raise InvalidJson(f"invalid character {name[0]!r} looking for beginning of value")


def _integer(digits: str) -> int | float:
    """Convert an integer. Numbers that are too large for Go's integers become floats, since int()
    is slow for them."""
    return int(digits) if len(digits) <= 20 else float(digits)


_decoder = json.JSONDecoder(
    object_pairs_hook=JsonObject, parse_int=_integer, parse_constant=_no_constant
)
_plain_decoder = json.JSONDecoder(parse_constant=_no_constant)
#: Lets plain searches find surrogates and long numbers. They are faster than a pattern.
_ALIKE = bytes.maketrans(b"D123456789", b"d000000000")
#: replaces bytes that are not UTF-8, which ``surrogateescape`` decodes to these characters
_NOT_UTF8 = dict.fromkeys(range(0xDC80, 0xDD00), "\ufffd")
#: An escape, or a surrogate pair of two escapes. The group matches an unpaired surrogate.
_ESCAPE = re.compile(
    r"\\[^u]|\\u[dD][89abAB][\da-fA-F]{2}\\u[dD][c-fC-F][\da-fA-F]{2}|(\\u[dD][89a-fA-F][\da-fA-F]{2})"
)
#: Go's limit of nested objects and arrays. Python's parser goes as deep as the C stack.
_MAX_DEPTH = 10_000


def _check_depth(raw: bytes, value: Any) -> None:
    if raw.count(b"[") + raw.count(b"{") <= _MAX_DEPTH:
        return
    level = [value]
    for _ in range(_MAX_DEPTH + 1):
        nested = [each for each in level if isinstance(each, (dict, list))]
        if not nested:
            return
        level = [
            it for each in nested for it in (each.values() if isinstance(each, dict) else each)
        ]
    raise InvalidJson("invalid JSON: nested too deeply")


def _whole(escape: re.Match[str]) -> str:
    return "\\ufffd" if escape[1] else escape[0]


def _text_of(raw: bytes) -> str:
    """Decode UTF-8, and replace what Go replaces."""
    try:
        text = raw.decode("utf-8")
    except UnicodeDecodeError:
        text = raw.decode("utf-8", "surrogateescape").translate(_NOT_UTF8)
    return _ESCAPE.sub(_whole, text) if "\\u" in text else text


def decode(raw: bytes) -> Any:
    """Decode the JSON in ``raw``; its objects are :class:`JsonObject`.

    :raises InvalidJson: the JSON is invalid, or nested too deeply.
    """
    text = _text_of(raw)
    try:
        value = _decoder.decode(text)
    except json.JSONDecodeError as error:
        raise InvalidJson(f"invalid JSON: {error.msg}") from None
    except RecursionError:
        raise InvalidJson("invalid JSON: nested too deeply") from None
    if len(raw) > 2 * _MAX_DEPTH:
        _check_depth(raw, value)
    return value


def decode_plain(raw: bytes) -> Any:
    """The same as :func:`decode`, but its objects may be plain dictionaries. Most texts need no
    Python call for each value then."""
    # :func:`decode` has its own way with surrogates, and with numbers that may be too large
    alike = raw.translate(_ALIKE)
    if b"\\ud" not in alike and b"0" * 20 not in alike:
        try:
            text = raw.decode()
            value, end = _plain_decoder.raw_decode(text)
        except ValueError, RecursionError:
            return decode(raw)
        if end == len(text):
            if len(raw) > 2 * _MAX_DEPTH:
                _check_depth(raw, value)
            return value
    return decode(raw)


def decode_object(raw: bytes) -> JsonObject:
    """Decode the JSON object in ``raw``; ``null`` becomes an empty one.

    :raises InvalidJson: the text is not a JSON object.
    """
    return as_json_object(decode(raw))


def as_json_object(value: object) -> JsonObject:
    """Return a decoded value if it is an object; ``None`` becomes an empty one.

    :raises WrongType: it is not an object.
    """
    if value is None:
        return JsonObject()
    if not isinstance(value, JsonObject):
        raise WrongType(value, "object")
    return value


# values with a type


class WrongType(InvalidJson):
    """A value has another type than its field.

    :ivar found: the value in Go's words: ``string``, ``array``, ``number 1.5``…
    :ivar expected: the Go type of the field.
    """

    def __init__(self, value: object, expected: str) -> None:
        self.found = _describe(value, expected)
        self.expected = expected
        super().__init__(f"cannot unmarshal {self.found} into a value of type {expected}")


_INT = range(-(2**63), 2**63)
_UINT = range(2**64)
#: nanoseconds
_DURATION = "time.Duration"


def _describe(value: object, expected: str) -> str:
    if isinstance(value, bool):
        return "bool"
    if isinstance(value, int | float):
        # Go shows a number only if it expected another number. Longer ones are not shown here,
        # since their digits would differ from the original text.
        shown = expected in ("int", "uint64", _DURATION) and _INT.start < value < _UINT.stop
        return f"number {value}" if shown else "number"
    if isinstance(value, str):
        return "string"
    return "array" if isinstance(value, list) else "object"


def as_text(value: object) -> str:
    """Return the value if it is a string.

    :raises WrongType: it is not a string; the other ``as_…`` functions do the same.
    """
    if not isinstance(value, str):
        raise WrongType(value, "string")
    return value


def as_flag(value: object) -> bool:
    """Return the value if it is a boolean."""
    if not isinstance(value, bool):
        raise WrongType(value, "bool")
    return value


def as_integer(value: object) -> int:
    """Return the value if it is an integer in the range of Go's ``int``."""
    # in Python, a boolean is also an int
    if type(value) is not int or value not in _INT:
        raise WrongType(value, "int")
    return value


def _as_unsigned(value: object) -> int:
    if type(value) is not int or value not in _UINT:
        raise WrongType(value, "uint64")
    return value


def _as_duration(value: object) -> int:
    if type(value) is not int or value not in _INT:
        raise WrongType(value, _DURATION)
    return value


def as_list(value: object) -> list[Any]:
    """Return the value if it is an array."""
    if not isinstance(value, list):
        raise WrongType(value, "array")
    return value


def as_texts(value: object) -> tuple[str, ...]:
    """Return the strings of an array; ``null`` becomes an empty string."""
    if not isinstance(value, list):
        raise WrongType(value, "[]string")
    if {*map(type, value)} <= {str}:
        # a fast path, as there can be a hundred thousand
        return tuple(value)
    return tuple("" if each is None else as_text(each) for each in value)


def as_object(value: object) -> Mapping[str, Any]:
    """Return the value if it is an object, by the names as written."""
    if not isinstance(value, dict):
        raise WrongType(value, "object")
    return value


def as_records(value: object, read: Callable[[Fields], _T]) -> tuple[_T, ...]:
    """Convert each object in an array with ``read``."""
    return tuple(read(Fields(as_object(each))) for each in as_list(value))


def _as_integers(value: object) -> Mapping[str, int]:
    return {key: 0 if each is None else as_integer(each) for key, each in as_object(value).items()}


#: the function for each type, by the name of the type in Go
GO_TYPES: Mapping[str, Callable[[object], object]] = {
    "string": as_text,
    "bool": as_flag,
    "int": as_integer,
    "uint64": _as_unsigned,
    _DURATION: _as_duration,
    "[]string": as_texts,
}


class Fields:
    """The fields of an object, with checks of their types. Names are not case-sensitive.

    A field that is absent or ``null`` is empty. A field of another type raises :exc:`InvalidJson`.
    """

    __slots__ = ("_values",)

    def __init__(self, value: object) -> None:
        self._values = fields_of(value)

    def read(self, name: str, convert: Callable[[object], _T], default: _T) -> _T:
        """Return a field, converted with ``convert``, which raises :exc:`WrongType` for another
        type."""
        value = self._values.get(name)
        if value is None:
            return default
        try:
            return convert(value)
        except WrongType as error:
            raise InvalidJson(
                f"cannot unmarshal {error.found} into field {name!r} of type {error.expected}"
            ) from None

    def raw(self, name: str) -> Any:
        """A field of any type."""
        return self._values.get(name)

    def text(self, name: str) -> str:
        """A string."""
        return self.read(name, as_text, "")

    def flag(self, name: str) -> bool:
        """A boolean."""
        return self.read(name, as_flag, False)

    def integer(self, name: str, default: int = 0) -> int:
        """A 64-bit integer."""
        return self.read(name, as_integer, default)

    def texts(self, name: str) -> tuple[str, ...]:
        """An array of strings."""
        return self.read(name, as_texts, ())

    def object(self, name: str) -> Mapping[str, Any]:
        """An object with arbitrary names, which are case-sensitive."""
        return self.read(name, as_object, {})

    def integers(self, name: str) -> Mapping[str, int]:
        """An object of integers with arbitrary names."""
        return self.read(name, _as_integers, {})

    def struct(self, name: str) -> Fields:
        """An object with fields of its own."""
        return Fields(self.object(name))

    def records(self, name: str, make: Callable[[Fields], _T]) -> tuple[_T, ...]:
        """An array of objects, each converted with ``make``."""
        return self.read(name, lambda value: as_records(value, make), ())


# writing


#: Characters that Go escapes in strings, to make them safe in HTML.
_HTML = {"<": "\\u003c", ">": "\\u003e", "&": "\\u0026", "\u2028": "\\u2028", "\u2029": "\\u2029"}
_encode = json.JSONEncoder(ensure_ascii=False, check_circular=False, separators=(",", ":")).encode


def go_json(value: object) -> bytes:
    """Encode ``value`` like Go's ``json.Marshal``: compact, UTF-8, with ``<>&`` escaped."""
    return escape_html(_encode(value)).encode("utf-8", "replace")


def escape_html(text: str) -> str:
    """Escape the characters in JSON that Go escapes to make it safe in HTML."""
    # str.translate() takes ten times longer
    for character, escaped in _HTML.items():
        if character in text:
            text = text.replace(character, escaped)
    return text


def omit_empty(**members: Any) -> dict[str, Any]:
    """Return the members that are not empty, like Go's ``omitempty``."""
    return {name: value for name, value in members.items() if value}
