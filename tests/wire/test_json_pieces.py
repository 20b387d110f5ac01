"""Long JSON in pieces."""

from __future__ import annotations

import enum
import json
from collections.abc import Callable, Iterable
from typing import Any, NamedTuple

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pubsub.steps import Collected
from pubsub.wire.gojson import JsonObject, escape_html
from pubsub.wire.json_pieces import go_json_pieces
from tests.support.finished import finished


def written(value: object, indent: int = 0) -> bytes:
    return b"".join(finished(go_json_pieces(value, indent)))


def test_json_is_indented_as_in_go() -> None:
    page = {"a": 1, "b": [], "c": {}, "d": [{"e": "<&>"}], "f": None}
    assert written(page, indent=2) == (
        b'{\n  "a": 1,\n  "b": [],\n  "c": {},\n  "d": [\n    {\n'
        b'      "e": "\\u003c\\u0026\\u003e"\n    }\n  ],\n  "f": null\n}'
    )


def test_compact_json_has_no_blanks() -> None:
    value = {"status": "ok", "n": [1, [-2]], "m": [True, False, {"x": None}]}
    assert written(value) == (b'{"status":"ok","n":[1,[-2]],"m":[true,false,{"x":null}]}')


def test_text_that_looks_like_json_does_not_matter() -> None:
    """Objects in a row are encoded together, and their arrays separately."""
    rows = [{"a": "},\n    {", "b": 1}, {"c": '[""]'}, {"d": "{", "e": [""], "f": ['[""]', [""]]}]
    page = {"rows": rows, "more": [*rows, {"f": []}, '[""]', [""]]}
    assert written(page, indent=2).decode() == json.dumps(page, indent=2)


class Point(NamedTuple):
    x: int
    y: float


class Color(enum.IntEnum):
    RED = 7


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        (Point(1, 2.5), "[1,2.5]"),
        (Collected([1e100, -0.0]), "[1e+100,-0.0]"),
        (JsonObject([("a", 1), ("a", 2)]), '{"a":2}'),
        ({5: Color.RED, "x": ()}, '{"5":7,"x":[]}'),
        ([2**63 - 1, -(2**63), 2**63, -(2**200)], f"[{2**63 - 1},{-(2**63)},{2**63},{-(2**200)}]"),
        ('\x00\x1f\x7f\b\f\n\r\t"\\/', '"\\u0000\\u001f\x7f\\b\\f\\n\\r\\t\\"\\\\/"'),
        ("\u2027\u2028\u2029\u202a\xe2é😀", '"\u2027\\u2028\\u2029\u202a\xe2é😀"'),
        ("a\ud800b", '"a?b"'),
        (5, "5"),
        (None, "null"),
    ],
)
def test_values_of_other_types(value: object, expected: str) -> None:
    assert written(value).decode() == expected


@pytest.mark.parametrize("count", [0, 1, 64, 65, 1000])
def test_iterators_become_arrays(count: int) -> None:
    def value(make: Callable[[Iterable[object]], object]) -> object:
        rows = ({"a": make(range(each % 3)), "b": make([])} for each in range(count))
        return [make(rows), {"c": make(map(str, range(count)))}, make([make([make([])])])]

    assert written(value(iter), 2).decode() == json.dumps(value(list), indent=2)


def test_members_of_iterators_are_created_when_they_are_needed() -> None:
    numbers = iter(range(100_000))
    next(go_json_pieces(numbers))
    assert next(numbers) < 2000


@pytest.mark.parametrize("value", [object(), [b"x"], {"a": {1}}, [[object()]]])
def test_value_without_json_is_an_error(value: object) -> None:
    with pytest.raises(TypeError, match="not JSON serializable"):
        written(value)


def test_value_that_becomes_shorter_meanwhile_is_no_danger() -> None:
    """The writer keeps what it still needs."""
    rows: list[Any] = [[f"{number}" * 9, [number]] for number in range(500)]
    work = go_json_pieces([rows])
    next(work)
    rows.clear()
    text = b"".join(finished(work))
    assert text.startswith(b"[[")
    assert text.endswith(b"]]")


SCALARS = (
    st.none()
    | st.booleans()
    | st.integers()
    | st.floats(allow_nan=False, allow_infinity=False)
    | st.text(st.characters(codec="utf-8"))
)
VALUES = st.recursive(
    SCALARS,
    lambda each: st.lists(each) | st.dictionaries(st.text("ab\u2028<"), each),
    max_leaves=20,
)


@given(st.sampled_from([0, 2]), VALUES, st.integers(1, 200))
def test_pieces_are_the_text_of_the_standard_library(
    indent: int, value: object, count: int
) -> None:
    """Long arrays are encoded in several parts."""
    value = [value, *range(count), value, [{"a": value, "b": 1}] * count]
    separators = None if indent else (",", ":")
    expected = json.dumps(value, ensure_ascii=False, indent=indent or None, separators=separators)
    assert written(value, indent).decode() == escape_html(expected)


def test_long_text_is_created_in_steps() -> None:
    value = {"rows": [{"number": number, "text": "x" * 50} for number in range(5000)]}
    work = go_json_pieces(value, indent=2)
    assert next(work) is None
    assert next(work) is None
    pieces = finished(go_json_pieces(value, indent=2))
    assert max(map(len, pieces)) < 100_000
    assert b"".join(pieces).decode() == json.dumps(value, indent=2)


def test_long_string_is_escaped_in_steps() -> None:
    pieces = finished(go_json_pieces(["é<" * 500_000]))
    assert max(map(len, pieces)) < 300_000
    assert b"".join(pieces).decode() == '["' + "é\\u003c" * 500_000 + '"]'
