"""Encodes long JSON in steps, so that a page of megabytes does not delay others."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Iterator
from functools import cache
from itertools import chain, islice
from typing import TYPE_CHECKING, Any

from pubsub.wire.gojson import escape_html

if TYPE_CHECKING:
    from pubsub.steps import Steps

__all__ = ["go_json_pieces"]

#: The number of members of an object or array that are encoded at once.
_MEMBERS = 64
#: The same for the values of an iterator, each of which can take ten times longer to create.
_CREATED = 16
#: The number of texts from :func:`_texts` in one piece, and the number of characters after which
#: a piece ends. Both take a fraction of a millisecond.
_TEXTS = 60
_LENGTH = 16_384
#: the number of characters that one step escapes
_ESCAPED = 65_536

#: the types of values that can have members
_NESTED = (dict, list, tuple, Iterator)
#: Replaces a value with members of its own, which is encoded separately. No string contains this
#: text, since quotation marks in strings are escaped.
_PLACE = [""]
_PLACE_TEXT = '[""]'


def go_json_pieces(value: object, indent: int = 0) -> Steps[list[bytes]]:
    """The same as :func:`pubsub.wire.gojson.go_json` for long texts, which are created in steps.

    An iterator becomes an array, whose members are created one by one while they are encoded. So a
    long page needs less memory and time.

    :param indent: spaces for each level, as in Go's ``json.MarshalIndent``; 0 for compact text.
    """
    pieces: list[bytes] = []
    for text in _joined(_texts(value, "\n" if indent else "", " " * indent)):
        # Escaping makes a long string up to six times as long, and takes more time than encoding.
        for start in range(0, len(text), _ESCAPED):
            if pieces:
                yield
            pieces.append(escape_html(text[start : start + _ESCAPED]).encode("utf-8", "replace"))
    return pieces


def _joined(texts: Iterator[str]) -> Iterator[str]:
    """Join as many texts as one step may create."""
    taken: list[str] = []
    size = 0
    for text in texts:
        taken.append(text)
        size += len(text)
        if size >= _LENGTH or len(taken) == _TEXTS:
            yield "".join(taken)
            taken, size = [], 0
    yield "".join(taken)


def _texts(value: Any, outside: str, indent: str) -> Iterator[str]:
    """Encode a value in parts. Members without members of their own are encoded together, since
    the library then uses compiled code, which it does not do for indented texts.

    :param outside: the line break and the indentation around the value; ``""`` for compact texts.
    """
    encode = _encoder(inside := outside + indent)
    if not isinstance(value, _NESTED) or not value:
        yield encode(value)
        return
    is_object = isinstance(value, dict)
    before = ("{" if is_object else "[") + inside
    for part in _parts(value):
        nested: list[Any] = []
        if not is_object and _are_short_objects(part):
            text = _objects(_without_nested(part, nested), inside, indent)
            yield from _with_nested(before + text, nested, inside + indent, indent)
        else:
            (flat,) = _without_nested([part if is_object else dict(enumerate(part))], nested)
            text = encode(flat if is_object else [*flat.values()])[1:-1]
            yield from _with_nested(before + text, nested, inside, indent)
        before = f",{inside}"
    if before[0] != ",":
        # an iterator without values
        yield "[]"
        return
    yield outside + ("}" if is_object else "]")


def _are_short_objects(values: Iterable[object]) -> bool:
    """Whether all values are short objects that are not empty."""
    return all(type(value) is dict and 0 < len(value) <= _MEMBERS for value in values)


def _without_nested(objects: list[dict[Any, Any]], nested: list[Any]) -> list[dict[Any, Any]]:
    """Replace members that have members of their own, and append them to ``nested``."""
    kinds = set(map(type, chain.from_iterable(map(dict.values, objects))))
    kinds = {kind for kind in kinds if issubclass(kind, _NESTED)}
    return [_flat(each, kinds, nested) for each in objects] if kinds else objects


def _flat(members: dict[Any, Any], kinds: set[type], nested: list[Any]) -> dict[Any, Any]:
    if kinds.isdisjoint(map(type, members.values())):
        return members
    flat = dict(members)
    for name, value in members.items():
        if type(value) in kinds:
            nested.append(value)
            flat[name] = _PLACE
    return flat


def _with_nested(text: str, nested: list[Any], outside: str, indent: str) -> Iterator[str]:
    """Insert the members that :func:`_without_nested` has replaced."""
    first, *others = text.split(_PLACE_TEXT) if nested else [text]
    yield first
    for value, after in zip(nested, others, strict=True):
        yield from _texts(value, outside, indent)
        yield after


def _objects(objects: list[dict[str, Any]], outside: str, indent: str) -> str:
    """Encode objects that are not empty together, without the brackets around them.

    :param outside: the line break and the indentation around each of them.
    """
    inside = outside + indent
    text = _encoder(inside)(objects)[2:-2]
    # strings have no line breaks, so this is only between two objects
    text = text.replace(f"}},{inside}{{", f"{outside}}},{outside}{{{inside}")
    return f"{{{inside}{text}{outside}}}"


def _parts(value: Any) -> Iterator[Any]:
    """Divide a long object or array."""
    if not isinstance(value, Iterator) and len(value) <= _MEMBERS:
        yield value
        return
    collect: Callable[[Iterator[Any]], Any] = dict if isinstance(value, dict) else list
    rest = iter(value.items() if isinstance(value, dict) else value)
    count = _CREATED if isinstance(value, Iterator) else _MEMBERS
    while part := collect(islice(rest, count)):
        yield part


@cache
def _encoder(inside: str) -> Callable[[object], str]:
    """The encoder for members with this line break and indentation."""
    separators = (f",{inside}", ": " if inside else ":")
    return json.JSONEncoder(ensure_ascii=False, separators=separators).encode
