"""Profiles as files for ``go tool pprof``, and as text."""

from __future__ import annotations

import gzip
from collections import defaultdict
from collections.abc import Mapping, Sequence

from pubsub.monitor.pprof import Profile, encode, profile_text
from pubsub.monitor.stacks import Call
from tests.support.finished import finished

MAIN = Call("main", "/a.py", 300)
WORK = Call("work", "/a.py", 7)
PROFILE = Profile(
    (("samples", "count"), ("cpu", "nanoseconds")),
    {(WORK, MAIN): (1, 10_000_000), (MAIN,): (2, 20_000_000)},
    start=1.5,
    duration=3_000_000_000,
    period=10_000_000,
)

Message = Mapping[int, Sequence[bytes | int]]


def numbers(data: bytes) -> list[int]:
    """Decode several numbers."""
    found, number, shift = [], 0, 0
    for byte in data:
        number |= (byte & 0x7F) << shift
        shift += 7
        if byte < 0x80:
            found.append(number)
            number = shift = 0
    return found


def message(data: object) -> Message:
    """Decode a message of Protocol Buffers: the values of each field."""
    assert isinstance(data, bytes)
    fields: dict[int, list[bytes | int]] = defaultdict(list)
    while data:
        ends = [index for index, byte in enumerate(data[:22]) if byte < 0x80]
        kind, value = numbers(data[: ends[1] + 1])[:2]
        data = data[ends[1] + 1 :]
        if kind & 7 == 2:
            fields[kind >> 3].append(data[:value])
            data = data[value:]
        else:
            assert kind & 7 == 0
            fields[kind >> 3].append(value)
    return fields


def decoded(profile: Profile) -> tuple[Message, list[str]]:
    """Return the fields of the file, and its strings."""
    fields = message(gzip.decompress(b"".join(finished(encode(profile)))))
    return fields, [str(text, "utf-8") for text in fields[6] if isinstance(text, bytes)]


def test_file_has_the_values_with_their_units_and_times() -> None:
    fields, texts = decoded(PROFILE)
    assert texts[0] == ""
    kinds = [
        [texts[int(each[0])] for each in message(kind).values()]
        for kind in (*fields[1], *fields[11])
    ]
    assert kinds == [["samples", "count"], ["cpu", "nanoseconds"], ["cpu", "nanoseconds"]]
    assert [fields[number] for number in (9, 10, 12)] == [
        [1_500_000_000], [3_000_000_000], [10_000_000],
    ]  # fmt: skip


def test_samples_refer_to_lines_of_functions() -> None:
    fields, texts = decoded(PROFILE)
    functions = {}
    for function in map(message, fields[5]):
        number, name, file = (function[field][0] for field in (1, 2, 4))
        functions[number] = (texts[int(name)], texts[int(file)])
    locations = {}
    for location in map(message, fields[4]):
        line = message(location[4][0])
        locations[location[1][0]] = Call(*functions[line[1][0]], int(line[2][0]))
    samples = {}
    for sample in map(message, fields[2]):
        places, values = sample[1][0], sample[2][0]
        assert isinstance(places, bytes)
        assert isinstance(values, bytes)
        samples[tuple(locations[number] for number in numbers(places))] = tuple(numbers(values))
    assert samples == PROFILE.samples


def test_profile_of_one_moment_has_no_period() -> None:
    fields, _ = decoded(Profile((("goroutine", "count"),), {}, 1.0))
    assert 11 not in fields
    assert 12 not in fields
    assert fields[2] == []


def test_text_shows_the_largest_value_first() -> None:
    assert profile_text("cpu", PROFILE).splitlines() == [
        "cpu profile: total 3",
        "2: 20000000 @",
        "#\tmain\t/a.py:300",
        "",
        "1: 10000000 @",
        "#\twork\t/a.py:7",
        "#\tmain\t/a.py:300",
    ]


def test_text_of_a_type_has_no_line() -> None:
    profile = Profile((("objects", "count"),), {(Call("builtins.dict", "", 0),): (1,)}, 1.0)
    assert "#\tbuiltins.dict\n" in profile_text("heap", profile)
