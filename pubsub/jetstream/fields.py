"""Maps dataclasses to the JSON objects of JetStream's API. Each field defines its JSON format.

::

    @dataclass(frozen=True)
    class Example(JsonFields):
        name: str = text("name", always=True)
        max_age: int = duration("max_age")

The class of a request, which one function reads, is defined with ``eq=False, repr=False`` instead:
each generated method is compiled at each start of the server.

nats-server decodes requests into Go structs, and encodes answers from them. So field names are
compared without regard to case, ``null`` is the same as a missing field, and empty fields are
omitted from the output, unless they are defined as ``always``.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import MISSING, Field, field, fields
from datetime import datetime, timedelta
from functools import lru_cache, partial
from itertools import compress, islice
from types import NoneType
from typing import Any, ClassVar, NamedTuple, TypeVar

from pubsub.wire.gojson import fold
from pubsub.wire.long_json import SHORT_TEXT, JsonArray

__all__ = [
    "DURATION",
    "InvalidField",
    "JsonFields",
    "WrongKind",
    "choice",
    "duration",
    "flag",
    "integer",
    "is_empty",
    "mapping",
    "moment",
    "optional",
    "parse_moment",
    "render_moment",
    "render_progress",
    "sequence",
    "subject",
    "subjects",
    "text",
    "texts",
    "value_kinds",
]

_Record = TypeVar("_Record", bound="JsonFields")
_Item = TypeVar("_Item")

DURATION = "duration"
#: Go's zero time
NO_TIME = "0001-01-01T00:00:00Z"
_SECOND = 1_000_000_000
_YEAR_ONE = -62_135_596_800 * _SECOND
#: the end of the year 9999
_LAST_SECOND = 253_402_300_799
_EPOCH = datetime(1970, 1, 1)
#: The maximum length of most lists: each object takes some microseconds.
_MOST_OBJECTS = 1000
#: The maximum length of a subject, which is that of a line of the protocol, and the maximum number
#: of its tokens. Matching takes about a microsecond for each.
_LONGEST_SUBJECT = 4096
_MOST_TOKENS = 256
#: The maximum number of members of an object with fixed fields, of which some may be unknown.
_MOST_MEMBERS = 1000
#: the parts of a time, up to its zone, as Go's ``time.Parse`` names them
_PARTS = ("2006", "-", "01", "-", "02", "T", "15", ":", "04", ":", "05")
_MOMENT = re.compile(r"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(?:\.(\d{1,9})\d*)?(Z|[+-]\d\d:\d\d)\Z")
#: The maximum length of a time. What follows is ignored, and cannot be valid.
_LONGEST_MOMENT = 100
#: Go's names of number types, which error messages contain
_NUMBERS = {
    "int": range(-(2**63), 2**63),
    "int32": range(-(2**31), 2**31),
    "int64": range(-(2**63), 2**63),
    "uint64": range(2**64),
    "time.Duration": range(-(2**63), 2**63),
}


class InvalidField(ValueError):
    """The value of a field is invalid; the text is the error message of Go's decoder."""


class WrongKind(InvalidField):
    """A value has another JSON type than its field. The text is that of Go 1.27, with which
    nats-server is released."""

    def __init__(self, value: Any, expected: str) -> None:
        super().__init__(value, expected)
        self._found = _describe(value, expected)
        self._expected = expected
        self._struct = ""
        self._path: list[str] = []

    def inside(self, name: str, struct: str = "") -> None:
        """Tell where the value is: called for the innermost object or list first.

        :param name: the name of the field, or the number of the item.
        :param struct: the Go struct that contains the field.
        """
        self._struct = struct
        self._path.insert(0, name)

    def __str__(self) -> str:
        place = "Go value"
        if self._path:
            kind = "" if self._path[-1].isdigit() else "Go struct field "
            place = kind + ".".join([self._struct, *self._path])
        return f"json: cannot unmarshal {self._found} into {place} of type {self._expected}"


def _describe(value: Any, expected: str) -> str:
    if type(value) in (int, float):
        return f"number {value}" if expected in _NUMBERS else "number"
    if isinstance(value, list):
        return "array"
    return {str: "string", bool: "bool"}.get(type(value), "object")


class _Wire(NamedTuple):
    """How a field is decoded and encoded."""

    name: str
    read: Callable[[Any], Any]
    write: Callable[[Any], Any]
    #: whether the field is written even if its value is empty
    always: bool
    #: the value that counts as empty besides ``0``, ``""`` and the like
    empty: Sequence[Any] = ()
    #: see :func:`value_kinds`
    kind: Any = None


def _same(value: Any) -> Any:
    return value


def _typed(kind: type, name: str) -> Callable[[Any], Any]:
    def read(value: Any) -> Any:
        if type(value) is not kind:
            raise WrongKind(value, name)
        return value

    return read


_read_text = _typed(str, "string")
_read_flag = _typed(bool, "bool")


def _reads_integer(kind: str) -> Callable[[Any], int]:
    allowed = _NUMBERS[kind]

    def read(value: Any) -> int:
        if type(value) is not int or value not in allowed:
            raise WrongKind(value, kind)
        return value

    return read


def _read_items(read: Callable[[Any], _Item], items: Iterable[tuple[object, Any]]) -> list[_Item]:
    """Decode the values of a list or an object.

    :param read: its result for ``None`` is that for ``null``.
    :param items: pairs of a number or a name and a value.
    """
    found = []
    for place, item in items:
        try:
            found.append(read(item))
        except WrongKind as error:
            error.inside(str(place).replace("~", "~0").replace("/", "~1"))
            raise
    return found


def _read_texts(value: Any, check: Callable[[str], None] | None = None) -> tuple[str, ...]:
    """Decode a list of strings, which can have a hundred thousand items.

    :param check: called with each string that is longer than ``SHORT_TEXT``.
    """
    if not isinstance(value, list):
        raise WrongKind(value, "[]string")
    items = value if isinstance(value, JsonArray) else JsonArray(value)
    if items.first_other is not None:
        error = WrongKind(items[items.first_other], "string")
        error.inside(str(items.first_other))
        raise error
    if check is not None:
        for each in items.long_texts:
            check(each)
    return tuple([each or "" for each in items] if items.has_null else items)


def _read_mapping(value: Any) -> Mapping[str, str]:
    if not isinstance(value, Mapping):
        raise WrongKind(value, "map[string]string")
    kinds = {*map(type, value.values())}
    if kinds - {str, NoneType}:
        # raises the error, with the name of the wrong value
        wrong = (item for item in value.items() if not isinstance(item[1], (str, NoneType)))
        _read_items(_read_text, wrong)
    return {name: each or "" for name, each in value.items()} if NoneType in kinds else dict(value)


def _made(
    name: str,
    read: Callable[[Any], Any],
    default: Any,
    write: Callable[[Any], Any] = _same,
    always: bool = False,
    kind: Any = None,
) -> Any:
    return field(default=default, metadata={"json": _Wire(name, read, write, always, (), kind)})


def text(name: str, default: str = "", *, always: bool = False) -> Any:
    """A string."""
    return _made(name, _read_text, default, always=always)


def flag(name: str, default: bool = False, *, always: bool = False) -> Any:
    """``true`` or ``false``."""
    return _made(name, _read_flag, default, always=always)


def integer(name: str, default: int = 0, *, always: bool = False, kind: str = "int") -> Any:
    """An integer.

    :param kind: the integer type in Go.
    """
    return _made(name, _reads_integer(kind), default, always=always)


def duration(name: str, default: int = 0, *, always: bool = False) -> Any:
    """A duration in nanoseconds."""
    return _made(name, _reads_integer("time.Duration"), default, always=always, kind=DURATION)


def choice(
    name: str,
    choices: Sequence[str],
    *,
    always: bool = True,
    complaint: str = "",
    any_case: bool = False,
    aliases: Mapping[str, str] | None = None,
) -> Any:
    """One of several strings; the first one is the default.

    :param always: write the field even if it has the default value.
    :param complaint: the error message, which the invalid value follows.
    :param any_case: accept capital letters, too. nats-server does so only for some fields.
    :param aliases: other accepted strings, with the choices that they stand for.
    """
    default = choices[0]
    known = {**{each: each for each in choices}, **(aliases or {})}

    def read(value: Any) -> str:
        found = known.get(value.lower() if any_case else value) if type(value) is str else None
        if found is None:
            shown = json.dumps(value)
            raise InvalidField(
                f"{complaint}: {shown}" if complaint else f"can not unmarshal {json.dumps(shown)}"
            )
        return found

    return field(default=default, metadata={"json": _Wire(name, read, _same, always, (default,))})


def texts(name: str) -> Any:
    """A list of strings, at most :data:`_MOST_OBJECTS`."""

    def read(value: Any) -> tuple[str, ...]:
        found = _read_texts(value)
        if len(found) > _MOST_OBJECTS:
            raise InvalidField(f"{name}: more than {_MOST_OBJECTS} strings")
        return found

    return _made(name, read, (), list)


def _check_subject(name: str, value: str) -> None:
    # A short text cannot exceed either limit. Lists rely on this: they check only their long texts.
    if len(value) > SHORT_TEXT and (
        len(value) > _LONGEST_SUBJECT or value.count(".") >= _MOST_TOKENS
    ):
        limits = f"{_LONGEST_SUBJECT} characters or {_MOST_TOKENS} tokens"
        raise InvalidField(f"{name}: a subject with more than {limits}")


def subject(name: str, *, always: bool = False) -> Any:
    """A subject, with or without wildcards. Other code checks whether it is valid."""

    def read(value: Any) -> str:
        _check_subject(name, _read_text(value))
        return str(value)

    return _made(name, read, "", always=always)


def subjects(name: str) -> Any:
    """A list of subjects. It can be long, so it has to be handled in steps."""
    return _made(name, partial(_read_texts, check=partial(_check_subject, name)), (), list)


def mapping(name: str) -> Any:
    """An object whose values are strings."""
    return field(default_factory=dict, metadata={"json": _Wire(name, _read_mapping, dict, False)})


class _GivenMoment(int):
    """A time that a text contains. It is true even at the start of 1970, unlike a missing time."""

    __slots__ = ()

    def __bool__(self) -> bool:
        return True


def moment(name: str, *, zero_is_set: bool = False) -> Any:
    """A point in time: nanoseconds since 1970. It is false only if it is not set, so test its truth
    instead of comparing it with 0.

    :param zero_is_set: whether Go's zero time is a time in the year 1, instead of a missing one.
    """

    def read(value: Any) -> int:
        if type(value) is not str:
            raise WrongKind(value, "time.Time")
        return _GivenMoment(_YEAR_ONE) if zero_is_set and value == NO_TIME else parse_moment(value)

    return _made(name, read, 0, render_moment)


def optional(name: str, kind: type[JsonFields]) -> Any:
    """An object, or ``None`` if the field is missing."""
    return _made(name, kind.from_json, None, lambda value: value.to_json(), kind=kind)


def durations(name: str) -> Any:
    """A list of durations in nanoseconds, at most :data:`_MOST_OBJECTS`."""
    one = _reads_integer("time.Duration")

    def read(value: Any) -> tuple[int, ...]:
        if not isinstance(value, list):
            raise WrongKind(value, "[]time.Duration")
        if len(value) > _MOST_OBJECTS:
            raise InvalidField(f"{name}: more than {_MOST_OBJECTS} durations")
        return tuple(_read_items(lambda item: 0 if item is None else one(item), enumerate(value)))

    return _made(name, read, (), list, kind=DURATION)


def sequence(name: str, kind: type[JsonFields]) -> Any:
    """A list of objects, at most :data:`_MOST_OBJECTS`."""

    def read(value: Any) -> tuple[JsonFields, ...]:
        if not isinstance(value, list):
            raise WrongKind(value, f"[]server.{kind.struct()}")
        if len(value) > _MOST_OBJECTS:
            raise InvalidField(f"{name}: more than {_MOST_OBJECTS} objects")
        return tuple(_read_items(kind.from_json, enumerate(value)))

    return _made(name, read, (), lambda items: [item.to_json() for item in items], kind=kind)


def always_there(name: str, kind: type[JsonFields]) -> Any:
    """An object that is written even if all its fields are empty."""
    return field(
        # such objects are frozen, so one serves as the default of all
        default_factory=lru_cache(kind),
        metadata={
            "json": _Wire(name, kind.from_json, lambda value: value.to_json(), True, (), kind)
        },
    )


def parse_moment(value: str) -> int:
    """Parse an RFC 3339 time into nanoseconds since 1970; only Go's zero time gives a false 0.

    :raises InvalidField: the text is not a valid time.
    """
    value = value[:_LONGEST_MOMENT]
    match = _MOMENT.match(value)
    if match is None:
        raise InvalidField(
            f'parsing time "{value}" as "2006-01-02T15:04:05Z07:00": {_wrong_part(value)}'
        )
    zone = match[3] if match[3] != "Z" else "+00:00"
    try:
        seconds = datetime.fromisoformat(match[1] + zone).timestamp()
    except ValueError, OverflowError:
        raise InvalidField(f'parsing time "{value}": out of range') from None
    if value == NO_TIME:
        return 0
    # a zone can move the time out of the years that have four digits
    seconds = min(max(seconds, _YEAR_ONE // _SECOND), _LAST_SECOND)
    return int(seconds) * _SECOND + int((match[2] or "").ljust(9, "0")) or _GivenMoment(0)


def _wrong_part(value: str) -> str:
    """Describe the invalid part of a time as Go's ``time.Parse`` does."""
    rest = value
    for part in _PARTS:
        expected = r"\d" * len(part) if part.isdigit() else re.escape(part)
        match = re.match(expected, rest)
        if match is None:
            return f'cannot parse "{rest}" as "{part}"'
        rest = rest[match.end() :]
    return f'cannot parse "{rest}" as "Z07:00"'


def render_moment(nanos: int) -> str:
    """Format a time as RFC 3339 in UTC with as many decimals as needed; 0 gives Go's zero time."""
    if not nanos:
        return NO_TIME
    seconds, rest = divmod(nanos, _SECOND)
    whole = _render_second(seconds)
    return f"{whole}.{rest:09d}".rstrip("0") + "Z" if rest else f"{whole}Z"


@lru_cache(maxsize=4096)
def _render_second(seconds: int) -> str:
    """Format a time without decimals. Messages are often requested together with others from the
    same second."""
    return (_EPOCH + timedelta(seconds=seconds)).isoformat()


def render_progress(consumer_seq: int, stream_seq: int, last: int) -> dict[str, Any]:
    """The ``SequenceInfo`` of a consumer, as nats-server encodes it.

    :param last: the time of the last delivery or acknowledgement, nanoseconds since 1970, or 0.
    """
    found: dict[str, Any] = {"consumer_seq": consumer_seq, "stream_seq": stream_seq}
    if last:
        found["last_active"] = render_moment(last)
    return found


class _Layout(NamedTuple):
    """The fields of a dataclass."""

    #: the attributes and their JSON fields, in order, by the names of these
    wires: Mapping[str, tuple[str, _Wire]]
    #: the default of each attribute, and the functions that create those that are not shared
    defaults: Mapping[str, Any]
    factories: Sequence[tuple[str, Callable[[], Any]]]
    #: the attributes of ``wires``, and true for those that are always written
    attributes: Sequence[str]
    always: Mapping[str, bool]


_LAYOUTS: dict[type, _Layout] = {}


def _layout(kind: type) -> _Layout:
    if (known := _LAYOUTS.get(kind)) is not None:
        return known
    made: tuple[Field[Any], ...] = fields(kind)
    wires = [(f.name, f.metadata["json"]) for f in made if "json" in f.metadata]
    _LAYOUTS[kind] = _Layout(
        {wire.name: (name, wire) for name, wire in wires},
        {f.name: f.default for f in made},
        [(f.name, f.default_factory) for f in made if f.default_factory is not MISSING],
        [name for name, _ in wires],
        {name: True for name, wire in wires if wire.always},
    )
    return _LAYOUTS[kind]


def value_kinds(record: type[JsonFields]) -> dict[str, Any]:
    """By the name of each field: :data:`DURATION`, the class of its objects, or ``None``. For a
    list, that is the kind of its items."""
    return {name: wire.kind for name, (_, wire) in _layout(record).wires.items()}


class JsonFields:
    """Base class for dataclasses with defaults that are stored and sent as JSON objects.

    Decoded objects and copies are made without ``__init__``, which takes a call for each field of a
    frozen class.

    :cvar go_name: the name of the struct in nats-server, if it differs from the class name.
    """

    __slots__ = ()
    go_name: ClassVar[str] = ""

    @classmethod
    def struct(cls) -> str:
        """The name of the struct in nats-server, which error messages contain."""
        return str(cls.__dict__.get("go_name", cls.__name__))

    @classmethod
    def from_json(
        cls: type[_Record], value: Any, *, unknown: Callable[[str], None] | None = None
    ) -> _Record:
        """Decode an object.

        :param unknown: called with the name of each unknown field; without it they raise an error.
        :raises InvalidField: a value is invalid.
        """
        if value is None:
            return cls()
        if not isinstance(value, (dict, Mapping)):
            raise WrongKind(value, f"server.{cls.struct()}")
        known, defaults, factories = _layout(cls)[:3]
        record = object.__new__(cls)
        given = record.__dict__
        given.update(defaults)
        for attribute, create in factories:
            given[attribute] = create()
        for key, item in islice(value.items(), _MOST_MEMBERS):
            found = known.get(key) or known.get(fold(key))
            if found is None:
                if unknown is None:
                    raise InvalidField(f'json: unknown field "{key}"')
                unknown(key)
            elif item is not None:
                attribute, wire = found
                try:
                    given[attribute] = wire.read(item)
                except WrongKind as error:
                    error.inside(key, cls.struct())
                    raise
        if len(value) > _MOST_MEMBERS:
            raise InvalidField(f"json: more than {_MOST_MEMBERS} fields")
        return record

    def changed(self: _Record, **values: Any) -> _Record:
        """A copy with other values of some attributes, like :func:`dataclasses.replace`."""
        record = object.__new__(type(self))
        object.__setattr__(record, "__dict__", self.__dict__ | values)
        assert len(record.__dict__) == len(self.__dict__), values
        return record

    def to_json(self) -> dict[str, Any]:
        """Encode the object; empty fields are omitted unless they are defined as ``always``."""
        shown, values, layout = {}, self.__dict__, _layout(type(self))
        # most fields are empty
        wanted = map(layout.always.get, layout.attributes, map(values.get, layout.attributes))
        for attribute, (name, _, write, always, empty, _) in compress(
            layout.wires.values(), wanted
        ):
            value = values[attribute]
            if always or value not in empty:
                shown[name] = value if write is _same else write(value)
        return shown


def is_empty(payload: bytes) -> bool:
    """Whether a request has no payload, or a JSON object without fields."""
    return payload.translate(None, b" \t\r\n") in (b"", b"{}")
