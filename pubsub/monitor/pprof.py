"""Writes profiles in the format of ``go tool pprof``. Other tools such as speedscope read it, too.

https://github.com/google/pprof/blob/main/proto/profile.proto describes the format: a message of
Protocol Buffers, compressed with gzip.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from pubsub.monitor.stacks import Call
from pubsub.steps import Steps, for_each, gzipped

__all__ = ["Profile", "encode", "profile_text"]

#: the innermost call first
Stack = tuple[Call, ...]


@dataclass(frozen=True)
class Profile:
    """Measured values by the stack in which they were measured."""

    #: the name and unit of each value of a sample; the last one is what pprof shows
    values: Sequence[tuple[str, str]]
    samples: Mapping[Stack, Sequence[int]]
    #: epoch seconds at the start
    start: float
    #: duration in nanoseconds; 0 for the state at one moment
    duration: int = 0
    #: one sample for each such amount of the last value; 0 if everything was counted
    period: int = 0


def profile_text(name: str, profile: Profile) -> str:
    """Return a profile as text for people, similar to that of Go. The largest values are first."""
    samples = sorted(profile.samples.items(), key=lambda sample: sample[1][-1], reverse=True)
    lines = [f"{name} profile: total {sum(values[0] for _, values in samples)}"]
    for stack, values in samples:
        lines.append(f"{': '.join(map(str, values))} @")
        lines += [
            f"#\t{call.function}\t{call.file}:{call.line}" if call.file else f"#\t{call.function}"
            for call in stack
        ]
        lines.append("")
    return "\n".join(lines)


def encode(profile: Profile) -> Steps[list[bytes]]:
    """Return the pieces of a file for pprof, created in steps."""
    tables = _Tables()
    pieces: list[bytes] = []
    kinds = [
        _number(1, tables.text(name)) + _number(2, tables.text(unit))
        for name, unit in profile.values
    ]

    def add(sample: tuple[Stack, Sequence[int]]) -> None:
        stack, values = sample
        locations = _field(1, b"".join(_varint(tables.location(call)) for call in stack))
        pieces.append(_field(2, locations + _field(2, b"".join(map(_varint, values)))))

    yield from for_each(profile.samples.items(), add)
    yield from for_each(tables.messages(), pieces.append)
    pieces += [_field(1, kind) for kind in kinds]
    pieces.append(_number(9, int(profile.start * 1e9)) + _number(10, profile.duration))
    if profile.period:
        pieces.append(_field(11, kinds[-1]) + _number(12, profile.period))
    return (yield from gzipped(pieces))


class _Tables:
    """The strings, functions and places in the source to which samples refer by number."""

    def __init__(self) -> None:
        self._texts = {"": 0}
        self._functions: dict[tuple[str, str], int] = {}
        self._locations: dict[Call, int] = {}

    def text(self, text: str) -> int:
        return self._texts.setdefault(text, len(self._texts))

    def location(self, call: Call) -> int:
        self._functions.setdefault(call[:2], len(self._functions) + 1)
        return self._locations.setdefault(call, len(self._locations) + 1)

    def messages(self) -> Iterator[bytes]:
        """Yield the tables; the strings are last, since the others refer to them."""
        for call, number in self._locations.items():
            line = _number(1, self._functions[call[:2]]) + _number(2, call.line)
            yield _field(4, _number(1, number) + _field(4, line))
        for (name, file), number in self._functions.items():
            texts = _number(2, self.text(name)) + _number(4, self.text(file))
            yield _field(5, _number(1, number) + texts)
        for text in self._texts:
            yield _field(6, text.encode("utf-8", "replace"))


# Protocol Buffers


def _varint(value: int) -> bytes:
    """Encode an integer that is not negative: seven bits in each byte, the lowest first."""
    encoded = bytearray()
    while value > 0x7F:
        encoded.append(value & 0x7F | 0x80)
        value >>= 7
    encoded.append(value)
    return bytes(encoded)


def _number(field: int, value: int) -> bytes:
    return _varint(field << 3) + _varint(value)


def _field(field: int, content: bytes) -> bytes:
    """Encode a string, a message, or a list of numbers."""
    return _varint(field << 3 | 2) + _varint(len(content)) + content
