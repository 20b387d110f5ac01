"""JSON as Go reads it; the expected results come from Go's ``encoding/json``."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Callable
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pubsub.wire.gojson import (
    Fields,
    InvalidJson,
    JsonObject,
    decode,
    decode_object,
    decode_plain,
    fields_of,
    fold,
    go_json,
    omit_empty,
)

KELVIN, LONG_S = "\u212a", "\u017f"


@pytest.mark.parametrize(
    ("text", "fields"),
    [
        ('{"EXP":5}', {"exp": 5}),
        ('{"exp":1,"EXP":2}', {"exp": 2}),
        ('{"EXP":2,"exp":1}', {"exp": 1}),
        ('{"exp":1,"EXP":2,"exp":3}', {"exp": 3}),
        ('{"exp":1,"Exp":null}', {"exp": 1}),
        ('{"exp":null}', {}),
        (f'{{"{KELVIN}ind":"k"}}', {"kind": "k"}),
        (f'{{"i{LONG_S}S":"x"}}', {"iss": "x"}),
        ('{"\\u212aind":"k"}', {"kind": "k"}),
        ('{"sub ":"x"}', {"sub ": "x"}),
        ('{"tags":["a"],"TAGS":null}', {}),
        ('{"tags":["a","b"],"TAGS":["c"]}', {"tags": ["c"]}),
        ('{"nats":{"a":1},"NATS":{"B":2},"Nats":{"c":3}}', {"nats": {"a": 1, "B": 2, "c": 3}}),
        ('{"nats":{"a":1},"nats":null}', {"nats": {"a": 1}}),
    ],
)
def test_keys_match_fields_in_any_case(text: str, fields: dict[str, Any]) -> None:
    assert decode_object(text.encode()).fields == fields


@pytest.mark.parametrize("name", ["\uff2bind", "k\u0131nd", "k\u0130nd"])
def test_similar_letters_do_not_match(name: str) -> None:
    """A full-width K, an i without its dot, an I with one."""
    assert fold(name) != "kind"


def test_keys_of_maps_keep_their_case() -> None:
    """Public keys in revocations, for example."""
    value = decode_object(b'{"UA":1,"ua":2}')
    assert value == {"UA": 1, "ua": 2}
    assert value.members == [("UA", 1), ("ua", 2)]


@pytest.mark.parametrize(
    "text", ['{"EXP":"x","exp":1}', '{"exp":1,"EXP":true}', '{"exp":1.0,"exp":1}']
)
def test_field_with_values_of_two_types_has_neither(text: str) -> None:
    """Go reports an error if one of them has the wrong type."""
    value = decode_object(text.encode()).fields["exp"]
    assert not isinstance(value, str | int | float | list | dict)


def test_merging_objects_does_not_change_them() -> None:
    value = decode_object(b'{"nats":{"a":1},"NATS":{"b":2}}')
    assert value.fields["nats"].fields == {"a": 1, "b": 2}
    assert value == {"nats": {"a": 1}, "NATS": {"b": 2}}


def test_merging_many_equal_keys_takes_linear_time() -> None:
    """Clients can send them before authentication."""
    raw = b"{" + b",".join(b'"n":{"%d":1}' % number for number in range(20_000)) + b"}"
    assert len(decode_object(raw).fields["n"]) == 20_000


@pytest.mark.parametrize(
    ("raw", "value"),
    [
        (b'"\\ud800x"', "\ufffdx"),
        (b'"\\ud800\\ud83d\\ude00"', "\ufffd\U0001f600"),
        (b'"\\udc00\\u0041"', "\ufffdA"),
        (b'"\\\\ud800"', "\\ud800"),
        (b'"\\\\\\ud800"', "\\\ufffd"),
        (b'"\xff\xfe\xed\xa0\x80"', "\ufffd" * 5),
        (b"-0", 0),
        (b"9223372036854775807", 2**63 - 1),
        (b"null", None),
    ],
)
def test_strings_and_numbers_are_decoded(raw: bytes, value: object) -> None:
    assert decode(raw) == value


@pytest.mark.parametrize("raw", [b"1.0", b"1e2", b"9" * 5000, b"1e999"])
def test_numbers_outside_the_integers_of_go_are_floats(raw: bytes) -> None:
    """They are allowed in fields that are not read."""
    assert isinstance(decode(raw), float)


@pytest.mark.parametrize(
    "raw", [b"", b"{", b"NaN", b"-Infinity", b'{"a":Infinity}', b"\xef\xbb\xbf{}", b"[" * 100_000]
)
def test_malformed_json_is_refused(raw: bytes) -> None:
    with pytest.raises(InvalidJson):
        decode(raw)


def test_decode_object_accepts_an_object_or_null() -> None:
    assert decode_object(b"null") == {}
    for raw in (b"[]", b"1", b'"x"', b"true"):
        with pytest.raises(InvalidJson, match="of type object"):
            decode_object(raw)


def test_fields_of_accepts_any_value() -> None:
    """The names of a dictionary that was not read from JSON stay as they are."""
    assert fields_of(JsonObject([("A", 1)])) == {"a": 1}
    assert fields_of({"A": 1}) == {"A": 1}
    assert fields_of([]) == fields_of(None) == {}


@given(st.binary(max_size=60))
def test_any_bytes_are_read_or_refused(raw: bytes) -> None:
    with contextlib.suppress(InvalidJson):
        decode(raw)


@given(
    st.recursive(st.none() | st.booleans() | st.integers(-(2**63), 2**63 - 1) | st.text(), st.lists)
)
def test_json_written_by_python_is_decoded(value: object) -> None:
    assert decode(json.dumps(value).encode("utf-8", "surrogatepass")) == value


@pytest.mark.parametrize(
    ("read", "empty"),
    [
        (Fields.text, ""),
        (Fields.flag, False),
        (Fields.integer, 0),
        (Fields.texts, ()),
        (Fields.object, {}),
        (Fields.integers, {}),
        (Fields.raw, None),
    ],
)
def test_absent_fields_and_null_are_empty(
    read: Callable[[Fields, str], object], empty: object
) -> None:
    assert read(Fields({}), "x") == empty
    assert read(Fields({"x": None}), "x") == empty


def test_fields_are_read_with_their_type_in_any_case() -> None:
    fields = Fields(
        decode(
            b'{"Text": "\xc3\xa9", "FLAG": true, "integer": -5, "texts": ["a", null],'
            b' "object": {"A": 1, "b": null}, "records": [{"Text": "b"}]}'
        )
    )
    assert fields.text("text") == "\xe9"
    assert fields.flag("flag") is True
    assert fields.integer("integer") == -5
    assert fields.texts("texts") == ("a", "")
    assert fields.integers("object") == {"A": 1, "b": 0}
    assert fields.struct("object").integer("a") == 1
    assert fields.records("records", lambda each: each.text("text")) == ("b",)


@pytest.mark.parametrize(
    ("read", "value", "error"),
    [
        (Fields.text, 1, "number into field 'x' of type string"),
        (Fields.text, ["a"], "array into field 'x' of type string"),
        (Fields.flag, 1, "number into field 'x' of type bool"),
        (Fields.flag, "true", "string into field 'x' of type bool"),
        (Fields.integer, True, "bool into field 'x' of type int"),
        (Fields.integer, 1.5, "number 1.5 into field 'x' of type int"),
        (Fields.integer, "1", "string into field 'x' of type int"),
        (Fields.integer, 2**63, "number 9223372036854775808 into field 'x' of type int"),
        (Fields.integer, -(2**63) - 1, "number into field 'x' of type int"),
        (Fields.object, [], "array into field 'x' of type object"),
        (Fields.texts, {}, "object into field 'x' of type []string"),
        (Fields.texts, ["a", 1], "number into field 'x' of type string"),
        (Fields.integers, {"a": "1"}, "string into field 'x' of type int"),
    ],
)
def test_a_value_of_another_type_is_an_error(
    read: Callable[[Fields, str], object], value: object, error: str
) -> None:
    with pytest.raises(InvalidJson) as caught:
        read(Fields({"x": value}), "x")
    assert str(caught.value) == f"cannot unmarshal {error}"


@pytest.mark.parametrize("value", [[1], [None], "x"])
def test_records_that_are_not_objects_are_an_error(value: object) -> None:
    with pytest.raises(InvalidJson):
        Fields({"x": value}).records("x", lambda each: each)


def test_compact_json_has_no_blanks() -> None:
    assert go_json({"status": "ok", "n": [1, 2]}) == b'{"status":"ok","n":[1,2]}'


@given(st.text())
def test_json_preserves_any_text(text: str) -> None:
    assert json.loads(go_json([text])) == [text.encode("utf-8", "replace").decode()]


def test_empty_members_are_omitted() -> None:
    assert omit_empty(a=0, b="", c=[], d=False, e="x", f=1) == {"e": "x", "f": 1}


@pytest.mark.parametrize(
    "raw",
    [
        b'{"a":1,"A":[2.5,{"b":null}],"a":true}',
        b' {"a":1} ',
        b'{"a":1}x',
        b'{"a":"\xff"}',
        b'{"a":"\\ud800"}',
        b'{"a":' + b"9" * 30 + b"}",
        b'{"a":NaN}',
        b"[" * 100_000,
        b"",
        rb'{"a.\u003e": "\u0000\\u00e9"}',
        rb'"\u00"',
        rb'"\uD800"',
    ],
    ids=range(12),
)
def test_plain_decoding_gives_the_same_values_and_errors(raw: bytes) -> None:
    def outcome(read: Callable[[bytes], Any]) -> str:
        try:
            return json.dumps(read(raw))
        except InvalidJson as error:
            return str(error)

    assert outcome(decode_plain) == outcome(decode)
