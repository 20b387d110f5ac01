"""JSON that is decoded in steps. The results are those of :func:`pubsub.wire.gojson.decode`.

The error texts are those of Go 1.27, with which nats-server is released.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pubsub.steps import complete
from pubsub.wire.gojson import InvalidJson, JsonObject, decode
from pubsub.wire.long_json import (
    LONG,
    MOST_NAMES,
    MOST_OBJECTS,
    InvalidSyntax,
    decode_long,
    read_payload,
    release,
    syntax_error,
)
from tests.support.finished import finished


def _same(value: Any) -> Any:
    """The value with the members of its objects, in order."""
    if isinstance(value, JsonObject):
        return [*value.items()], [(name, _same(inner)) for name, inner in value.members]
    return [*map(_same, value)] if isinstance(value, list) else (type(value), value)


def _outcome(function: Callable[[bytes], Any], raw: bytes) -> Any:
    """The result, or that there is an error."""
    try:
        return _same(finished(function(raw)))
    except InvalidJson:
        return InvalidJson


#: Repetitions, so that texts are longer than the parts that are decoded at once.
_TEXTS = st.builds(
    lambda text, many: text * many, st.text(max_size=5), st.sampled_from([1, 1, 900])
)
_VALUES = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False) | _TEXTS,
    lambda inner: st.lists(inner, max_size=5) | st.dictionaries(_TEXTS, inner, max_size=5),
    max_leaves=8,
)


@given(
    _VALUES,
    st.sampled_from([None, 0, 1, 600]),
    st.booleans(),
    st.sampled_from([1, 10, 900]),
    st.integers(0),
    st.sampled_from(["", "", *',]}x"\\{[\0', " " * 9000, "1" * 9000]),
)
def test_results_are_those_of_decode(
    value: Any, indent: int | None, ascii_only: bool, many: int, place: int, more: str
) -> None:
    item = json.dumps(value, indent=indent, ensure_ascii=ascii_only)
    text = ",".join([item] * min(many, 1 + 30_000 // len(item)))
    text = text if many == 1 else f"[{text}]"
    place %= len(text) + 1
    raw = f"{text[:place]}{more}{text[place:]}".encode("utf-8", "surrogatepass")
    assert _outcome(decode_long, raw) == _outcome(decode, raw)


_CHARACTERS = st.lists(
    st.sampled_from(
        [
            *(b"x", b"\\n", b"\\\\", b'\\"', b"\\u0041", b"\\ud83d", b"\\ude00", b"\\uD800"),
            *(
                "é".encode(),
                "€".encode(),
                "😀".encode(),
                b"\xff",
                b"\x80",
                b"\xe2\x82",
                b"\xf0\x9f",
            ),
            *(b"x" * 1000, b"\\ud83d\\ude00" * 200, b"\xed\xa0\xbd"),
        ]
    ),
    min_size=1,
    max_size=9,
)


@given(_CHARACTERS, _CHARACTERS, st.integers(LONG - 15, LONG + 2))
def test_strings_are_not_cut_within_characters(
    characters: list[bytes], before: list[bytes], start: int
) -> None:
    """The first piece ends after LONG bytes."""
    unit = b"".join(characters)
    begin = b"".join(before)[: start % 16].rstrip(b"\\").split(b"\\u")[0]
    text = begin + b"x" * (start - len(begin)) + unit * (1 + 12_000 // len(unit))
    raw = b'["%b"]' % text
    assert _outcome(decode_long, raw) == _outcome(decode, raw)


@given(st.lists(st.sampled_from([*'[]{},:"\\ -+.01eEtrufalsn\n']), max_size=40).map("".join))
def test_short_texts_have_the_same_results(text: str) -> None:
    raw = text.encode()
    assert _outcome(decode_long, raw) == _outcome(decode, raw)
    within = b"[%b,1]" % raw
    assert _outcome(decode_long, within) == _outcome(decode, within)


@pytest.mark.parametrize(
    "text",
    [
        b"[" + b'"a",' * 50_000 + b'"b"]',
        b"[" + b'[ {} ,"two"],' * (MOST_OBJECTS // 2 - 1) + b"[]]",
        b"[" + b'{"a":[[{}]]},' * (MOST_OBJECTS // 4 - 1) + b"[]]",
        b"{" + b",".join(b'"%d":"%020d"' % (at, at) for at in range(MOST_NAMES)) + b"}",
        b'{"a":"' + b"\\n" * 500_000 + b'"}',
        b'"' + b"\xff" * 500_000 + b'"',
        b"-1" + b"0" * 500_000 + b"." + b"0" * 500_000 + b"e+" + b"1" * 500_000,
        b"[1" + b" " * 500_000 + b"," + b" " * 500_000 + b"2" + b" " * 500_000 + b"]",
        b"{" + b" " * 500_000 + b'"a"' + b" " * 500_000 + b":" + b" " * 500_000 + b"[]}",
        b"[" + b" " * 500_000 + b"]" + b" " * 500_000,
    ],
    ids=lambda text: text[:8].decode("latin-1"),
)
def test_long_texts_are_decoded_in_steps(text: bytes) -> None:
    assert len([*decode_long(text)]) > 100
    assert _outcome(decode_long, text) == _outcome(decode, text)


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        (b"", "unexpected EOF"),
        (b"{", "unexpected EOF"),
        (b"x", "invalid character 'x' looking for beginning of value at offset 1"),
        (b'{"a":5} x', "invalid character 'x' looking for beginning of value at offset 9"),
        (b"[1,]", "invalid character ']' looking for beginning of value at offset 4"),
        (b"[1, ]", "invalid character ']' looking for beginning of value at offset 5"),
        (b"[1}", "invalid character '}' after array element at offset 3"),
        (b'{"a":1]', "invalid character ']' after object key:value pair at offset 7"),
        (
            b'{"a":1,}',
            "invalid character '}' looking for beginning of object key string at offset 8",
        ),
        (b'{"a" 5}', "invalid character '5' after object key at offset 6"),
        (b"tru", "unexpected EOF"),
        (b"nulx", "invalid character 'x' in literal null (expecting 'l') at offset 4"),
        (b'"\x01"', "invalid character '\\x01' in string at offset 2"),
        (b'"\\x"', "invalid escape sequence `\\x` in string at offset 3"),
        (b'"\\u00x0"', "invalid escape sequence `\\u00x0` in string at offset 7"),
        (b'"\\u12"', 'invalid escape sequence `\\u12"` in string at offset 6'),
        (b'"\\u12\x01"', r'invalid escape sequence "\\u12\x01\"" in string at offset 7'),
        (b'"\\\xc3\xa9"', r'invalid escape sequence "\\\xc3" in string at offset 3'),
        (b'"\\u12', "unexpected EOF"),
        (b'"\\', "unexpected EOF"),
        (b"-x", "invalid character 'x' in numeric literal at offset 2"),
        (b"1.x", "invalid character 'x' in numeric literal at offset 3"),
        (b"1ex", "invalid character 'x' in numeric literal at offset 3"),
        (b"1e+x", "invalid character 'x' in numeric literal at offset 4"),
        (b'{"a":1 2}', "invalid character '2' after object key:value pair at offset 8"),
        (b"[10 2]", "invalid character '2' after array element at offset 5"),
        (b"' ", "invalid character '\\'' looking for beginning of value at offset 1"),
        (b"[] {} [{}]", "more than one value"),
        (b"1 " * 2000 + b"x", "more than one value"),
        (b"[" + b"[]," * MOST_OBJECTS + b"x", "more than 20000 arrays and objects"),
        (b"[" + b"[[[]]]," * MOST_OBJECTS + b"x", "more than 20000 arrays and objects"),
        (b"[" * 100_000, "exceeded max depth"),
    ],
)
def test_the_first_error_is_explained(text: bytes, reason: str) -> None:
    with pytest.raises(InvalidSyntax) as caught:
        complete(decode_long(text))
    assert caught.value.reason == reason


@pytest.mark.parametrize(
    ("text", "error"),
    [
        (b" {} ", ""),
        (b"", "unexpected end of JSON input"),
        (b'{"a":', "unexpected end of JSON input"),
        (b'{"a":x}', "invalid character 'x' looking for beginning of value"),
        (b"{} x", "invalid character 'x' after top-level value"),
        (b"\xc3\xa9", "invalid character '\u00e9' looking for beginning of value"),
        (b"\xc2\xa0", "invalid character '\\u00a0' looking for beginning of value"),
        (b"\xff", "invalid character '\\xff' looking for beginning of value"),
        (b"[" * 1000, "exceeded max depth"),
    ],
)
def test_error_in_a_whole_text_has_no_offset(text: bytes, error: str) -> None:
    assert complete(syntax_error(text)) == error


@pytest.mark.parametrize(
    "text",
    [
        b"[" + b'"a", 1, true,' * 10_000 + b"x]",
        b"[" + b'["a"],' * (MOST_OBJECTS - 1) + b"x]",
        b"{" + b'"a": "b",' * 30_000 + b'"c":x}',
        b'{"a":"%b"}' % (b"a" * 100) * 900 + b"x",
        b'["' + b"a" * 300_000 + b'",x',
    ],
)
def test_errors_in_long_texts_are_found_in_steps(text: bytes) -> None:
    steps, error = 0, None
    work = decode_long(text)
    while error is None:
        try:
            next(work)
        except InvalidSyntax as found:
            error = found.reason
        steps += 1
    offset = text.index(b"x") + 1
    assert error == f"invalid character 'x' looking for beginning of value at offset {offset}"
    assert steps > 50


@pytest.mark.parametrize("last", [0, [[[0]]]])
def test_names_in_an_object_are_limited(last: object) -> None:
    most = dict.fromkeys(map(str, range(MOST_NAMES)), 0)
    assert complete(decode_long(json.dumps(most).encode())) == most
    with pytest.raises(InvalidSyntax, match="more than 20000 names in an object"):
        complete(decode_long(json.dumps({**most, "a": last}).encode()))


def test_limit_for_names_can_be_raised() -> None:
    text = b"{" + b",".join(b'"%d":"%d"' % (at, at) for at in range(50_000)) + b"}"
    assert len([*decode_long(text, most_names=50_000)]) > 100
    assert complete(decode_long(text, most_names=50_000)) == decode(text)


def test_values_are_freed_in_steps() -> None:
    value = decode(b'[{"a":[1,2]},[[3],"x"]]')
    inner = value[0]["a"], value[1][0]
    complete(release(value))
    assert (value, *inner) == ([], [], [])
    assert len([*release([0] * 100_000)]) > 100


@pytest.mark.parametrize("size", [10, 100_000])
def test_payloads_are_read(size: int) -> None:
    """Long ones are emptied afterwards, also when they are refused."""
    raw, kept = json.dumps(["x" * size, 1]).encode(), []

    def read(value: list[Any]) -> int:
        kept.append(value)
        return len(value)

    assert complete(read_payload(raw, read)) == 2
    assert len(kept[0]) == (2 if size == 10 else 0)

    def refuse(value: list[Any]) -> int:
        kept.append(value)
        raise InvalidJson("refused")

    with pytest.raises(InvalidJson, match="refused"):
        complete(read_payload(raw, refuse))
    assert kept[1] == kept[0]
