"""JSON objects with fields."""

from __future__ import annotations

from typing import Any

import pytest

from pubsub.jetstream import fields as f
from pubsub.jetstream.consumers.config import ConsumerConfig
from pubsub.jetstream.fields import InvalidField, parse_moment, render_moment
from pubsub.jetstream.streams.config import StreamConfig
from pubsub.steps import complete
from pubsub.wire.gojson import decode
from pubsub.wire.long_json import decode_long

_WRONG = "json: cannot unmarshal"
_FIELD = "Go struct field StreamConfig"


def test_names_are_read_without_regard_to_case() -> None:
    config = StreamConfig.from_json(decode(b'{"Name":"S","MAX_MSGS":5,"subjects":null}'))
    assert (config.name, config.max_msgs, config.subjects) == ("S", 5, ())


@pytest.mark.parametrize(
    ("value", "text"),
    [
        ({"x": 1}, 'json: unknown field "x"'),
        ({"max_msgs": "1"}, f"{_WRONG} string into {_FIELD}.max_msgs of type int64"),
        ({"max_msgs": 1.5}, f"{_WRONG} number 1.5 into {_FIELD}.max_msgs of type int64"),
        (
            {"max_msg_size": 2**31},
            f"{_WRONG} number {2**31} into {_FIELD}.max_msg_size of type int32",
        ),
        ({"first_seq": -1}, f"{_WRONG} number -1 into {_FIELD}.first_seq of type uint64"),
        ({"sealed": 1}, f"{_WRONG} number into {_FIELD}.sealed of type bool"),
        ({"subjects": "a"}, f"{_WRONG} string into {_FIELD}.subjects of type []string"),
        (
            {"consumer_limits": {"max_ack_pending": "x"}},
            f"{_WRONG} string into {_FIELD}.consumer_limits.max_ack_pending of type int",
        ),
        ({"SUBJECTS": ["a", 5]}, f"{_WRONG} number into StreamConfig.SUBJECTS.1 of type string"),
        (
            {"metadata": {"a": "b", "~/": 5}},
            f"{_WRONG} number into {_FIELD}.metadata.~0~1 of type string",
        ),
        (
            {"sources": [{}, {"name": 5}]},
            f"{_WRONG} number into {_FIELD}.sources.1.name of type string",
        ),
        (
            {"sources": [{"opt_start_time": 5}]},
            f"{_WRONG} number into {_FIELD}.sources.0.opt_start_time of type time.Time",
        ),
        ({"retention": "x"}, 'can not unmarshal "\\"x\\""'),
        ({"placement": {"tags": ["a"] * 1001}}, "tags: more than 1000 strings"),
        ([], f"{_WRONG} array into Go value of type server.StreamConfig"),
    ],
)
def test_invalid_blocks_are_refused_read(value: Any, text: str) -> None:
    with pytest.raises(InvalidField) as caught:
        StreamConfig.from_json(value)
    assert str(caught.value) == text


@pytest.mark.parametrize("read", [f.subject("x"), f.subjects("x")])
def test_length_of_subjects_is_limited(read: Any) -> None:
    wire = read.metadata["json"]
    for value in ("a" * 4096, "a." * 255 + "a"):
        assert wire.read([value] if read.default == () else value)
    for value in ("a" * 4097, "a." * 256 + "a"):
        with pytest.raises(InvalidField, match="more than 4096 characters or 256 tokens"):
            wire.read([value] if read.default == () else value)


@pytest.mark.parametrize("count", [1, 20_000])
@pytest.mark.parametrize(
    ("last", "error"),
    [
        ('"b"', ""),
        ("null", ""),
        ('"%s"' % ("b" * 4096), ""),
        ('"%s"' % ("b" * 4097), "subjects: a subject with more than 4096 characters or 256 tokens"),
        ("1", "json: cannot unmarshal number into StreamConfig.subjects.%d of type string"),
        ("[[[1]]]", "json: cannot unmarshal array into StreamConfig.subjects.%d of type string"),
    ],
    ids=lambda text: text[:9],
)
def test_long_lists_are_read_like_short_ones(count: int, last: str, error: str) -> None:
    text = b'{"subjects":[%b%b]}' % (b'"a",' * count, last.encode())
    for value in (decode(text), complete(decode_long(text))):
        if error:
            with pytest.raises(InvalidField) as caught:
                StreamConfig.from_json(value)
            assert str(caught.value) == error.replace("%d", str(count))
        else:
            expected = ("a",) * count + (decode(last.encode()) or "",)
            assert StreamConfig.from_json(value).subjects == expected


def test_null_in_a_list_or_an_object_is_an_empty_value() -> None:
    assert StreamConfig.from_json({"subjects": ["a", None]}).subjects == ("a", "")
    assert ConsumerConfig.from_json({"backoff": [5, None]}).backoff == (5, 0)
    assert ConsumerConfig.from_json({"metadata": {"a": None, "b": "c"}}).metadata == {
        "a": "",
        "b": "c",
    }


def test_number_of_durations_is_limited() -> None:
    assert len(ConsumerConfig.from_json({"backoff": [1] * 1000}).backoff) == 1000
    with pytest.raises(InvalidField, match="backoff: more than 1000 durations"):
        ConsumerConfig.from_json({"backoff": [1] * 1001})


def test_number_of_unknown_fields_is_limited() -> None:
    """Each takes some time, even if it is ignored."""
    value = {str(number): 1 for number in range(1000)}
    assert StreamConfig.from_json(value, unknown=lambda name: None) == StreamConfig()
    with pytest.raises(InvalidField, match="more than 1000 fields"):
        StreamConfig.from_json({**value, "x": 1}, unknown=lambda name: None)


def test_unknown_fields_can_be_ignored() -> None:
    seen: list[str] = []
    assert StreamConfig.from_json({"x": 1}, unknown=seen.append) == StreamConfig()
    assert seen == ["x"]


def test_written_values_are_read_unchanged() -> None:
    config = StreamConfig.from_json(
        {"name": "S", "sources": [{"name": "T", "external": {"api": "x"}}], "metadata": {"a": "b"}}
    )
    assert StreamConfig.from_json(config.to_json()) == config


@pytest.mark.parametrize(
    ("text", "nanos"),
    [
        ("1970-01-01T00:00:01Z", 10**9),
        ("1970-01-01T01:00:00.000000001+01:00", 1),
        ("0001-01-01T00:00:00Z", 0),
        ("2026-01-02T03:04:05.123456789Z", 1_767_323_045_123_456_789),
    ],
)
def test_times(text: str, nanos: int) -> None:
    assert parse_moment(text) == nanos
    if text.endswith("Z"):
        assert render_moment(nanos) == text


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("", 'cannot parse "" as "2006"'),
        ("now", 'cannot parse "now" as "2006"'),
        ("2026-01-02", 'cannot parse "" as "T"'),
        ("2026-01-02T03:04:05", 'cannot parse "" as "Z07:00"'),
        ("2026-13-01T00:00:00Z", "out of range"),
        ("2026-01-02T03:04:05." + "1" * 1_000_000 + "Z", "cannot parse"),
    ],
)
def test_times_that_are_none(text: str, reason: str) -> None:
    with pytest.raises(InvalidField, match=reason):
        parse_moment(text)


def test_empty_fields_are_omitted_unless_always_present() -> None:
    assert f.flag("x").metadata["json"].always is False
    shown = StreamConfig(name="S").to_json()
    assert "description" not in shown
    assert shown["max_age"] == 0
    assert shown["consumer_limits"] == {}
