"""The S2 stream format, compiled and in Python."""

from __future__ import annotations

import base64
import importlib.util
import os
import random
from types import ModuleType
from unittest import mock

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pubsub.wire import s2
from pubsub.wire.s2 import LARGEST, InvalidS2, S2Reader, frames


def _without_extensions() -> ModuleType:
    """Load the module again, without its compiled part."""
    spec = importlib.util.spec_from_file_location("s2_in_python", s2.__file__)
    assert spec is not None
    assert spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    with mock.patch.dict(os.environ, PUBSUB_NO_EXTENSIONS="1"):
        spec.loader.exec_module(module)
    return module


_PYTHON = _without_extensions()
_BOTH = [pytest.param(s2, id="as installed"), pytest.param(_PYTHON, id="python")]
_START = b"\xff\x06\x00\x00S2sTwO"

needs_compiled = pytest.mark.skipif(
    not s2.COMPRESSES,
    reason="the compiled module is not in use: pip install -e ., and unset PUBSUB_NO_EXTENSIONS",
)

_TEXT = (
    b'{"subject":"orders.1"}' * 30 + b"x" * 400 + b'{"subject":"orders.2"}' * 3 + bytes(range(200))
)
#: the text, compressed by the reference implementation (WriterBetterCompression): with literals,
#: copies, and repeated offsets of several lengths
_COMPRESSED = base64.b64decode(
    "/wYAAFMyc1R3TwAAAQDlRQ8yrgpUeyJzdWJqZWN0Ijoib3JkZXJzLjEifREWGQByAQB4EQEZAIMAStoCADJS8AJiFgDw"
    "xwABAgMEBQYHCAkKCwwNDg8QERITFBUWFxgZGhscHR4fICEiIyQlJicoKSorLC0uLzAxMjM0NTY3ODk6Ozw9Pj9AQUJD"
    "REVGR0hJSktMTU5PUFFSU1RVVldYWVpbXF1eX2BhYmNkZWZnaGlqa2xtbm9wcXJzdHV2d3h5ent8fX5/gIGCg4SFhoeI"
    "iYqLjI2Oj5CRkpOUlZaXmJmam5ydnp+goaKjpKWmp6ipqqusra6vsLGys7S1tre4ubq7vL2+v8DBwsPExcbH"
)


def _read(data: bytes, codec: ModuleType = s2) -> bytes:
    reader = codec.S2Reader()
    found = b"".join(reader.feed(data))
    assert reader.is_complete
    return found


@pytest.mark.parametrize("codec", _BOTH)
@pytest.mark.parametrize("size", [0, 1, 65536, 65537, 200_000])
def test_uncompressed_chunks_are_read(codec: ModuleType, size: int) -> None:
    data = bytes(range(256)) * (size // 256) + b"x" * (size % 256)
    written = codec.frames(data, first=True)
    assert written == frames(data, first=True)
    assert _read(written, codec) == data
    assert _read(frames(b"a", first=True) + codec.frames(data, first=False), codec) == b"a" + data


def test_written_bytes_are_those_of_the_format() -> None:
    crc = 0x9A71BB4C
    masked = (crc >> 15 | crc << 17) + 0xA282EAD8 & 0xFFFFFFFF
    expected = _START + b"\x01\x09\x00\x00" + masked.to_bytes(4, "little") + b"hello"
    assert frames(b"hello", first=True) == expected


@pytest.mark.parametrize("codec", _BOTH)
def test_compressed_data_of_others_is_read_in_any_pieces(codec: ModuleType) -> None:
    assert _read(_COMPRESSED, codec) == _TEXT
    reader = codec.S2Reader()
    pieces = [_COMPRESSED[at : at + 1] for at in range(len(_COMPRESSED))]
    assert b"".join(part for piece in pieces for part in reader.feed(piece)) == _TEXT


#: data with repetitions of all lengths and distances
_REPETITIVE = st.lists(
    st.tuples(st.binary(min_size=1, max_size=20), st.integers(1, 400)), max_size=30
).map(lambda parts: b"".join(part * count for part, count in [*parts, *parts[::2]]))


@needs_compiled
@given(_REPETITIVE, st.integers(1, 40))
def test_compressed_data_is_read(data: bytes, effort: int) -> None:
    written = frames(data, first=True, effort=effort)
    assert _read(written) == data
    assert _read(written, _PYTHON) == data


@needs_compiled
@pytest.mark.parametrize("effort", [1, 8, 32])
@pytest.mark.parametrize("size", [17, 1000, 65535, 65536, 65537, 300_000])
def test_text_gets_shorter(size: int, effort: int) -> None:
    chance = random.Random(size)
    words = [b"LMSG", b"orders.new", b'{"temperature":', b"21.5", b"\r\n", b'"status":"ok"}']
    data = b"".join(chance.choices(words, k=size))[:size]
    written = frames(data, first=False, effort=effort)
    assert _read(_START + written) == data
    assert len(written) < size * 0.6 + 20


@needs_compiled
def test_data_that_cannot_be_compressed_is_sent_as_it_is() -> None:
    data = random.Random(1).randbytes(100_000)
    assert frames(data, first=True, effort=8) == frames(data, first=True)


@pytest.mark.parametrize("codec", _BOTH)
def test_skippable_unknown_chunks_are_skipped(codec: ModuleType) -> None:
    padding = b"\xfe\x02\x00\x00zz" + b"\x80\xff\xff\xff" + bytes(0xFFFFFF)
    reader = codec.S2Reader(100)
    assert list(reader.feed(frames(b"a", first=True))) == [b"a"]
    for start in range(0, len(padding), 1 << 16):
        assert list(reader.feed(padding[start : start + (1 << 16)])) == []
        assert len(reader._buffer) == 0
    assert list(reader.feed(frames(b"b", first=False))) == [b"b"]


def _checksum_by_definition(data: bytes) -> int:
    """The checksum one bit at a time."""
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


@given(st.binary(max_size=100))
def test_checksum_is_that_of_the_definition(data: bytes) -> None:
    assert s2.crc32c(b"123456789") == 0xE3069283
    assert s2.crc32c(data) == _PYTHON.crc32c(data) == _checksum_by_definition(data)


@needs_compiled
@given(st.binary(max_size=100))
def test_checksum_needs_no_special_processor(data: bytes) -> None:
    from pubsub.wire.native.s2_blocks import crc32c

    assert crc32c(data, by_tables=True) == crc32c(data)
    long = data * 1000
    assert crc32c(long, by_tables=True) == crc32c(long)


#: the parts of a block: literals, copies with offsets of 1, 2 and 4 bytes, and anything
_TAGS = st.one_of(
    st.binary(min_size=1, max_size=60).map(lambda text: bytes([len(text) - 1 << 2]) + text),
    st.binary(min_size=61, max_size=99).map(lambda text: bytes([60 << 2, len(text) - 1]) + text),
    st.tuples(st.integers(0, 31), st.integers(0, 9)).map(lambda n: bytes([n[0] << 2 | 1, n[1]])),
    st.tuples(st.integers(0, 63), st.integers(0, 99)).map(
        lambda n: bytes([n[0] << 2 | 2, n[1], 0])
    ),
    st.tuples(st.integers(0, 63), st.integers(1, 9)).map(
        lambda n: bytes([n[0] << 2 | 3, n[1], 0, 0, 0])
    ),
    st.binary(max_size=3),
)


@needs_compiled
@given(st.lists(_TAGS, max_size=8).map(b"".join), st.integers(0, 300))
def test_compiled_code_decompresses_the_same(block: bytes, size: int) -> None:
    # a random size is rarely the right one
    right = next((n for n in range(800) if _PYTHON.expand(block, 0, n) is not None), size)
    for each in (size, right):
        assert s2.expand(block, 0, each) == _PYTHON.expand(block, 0, each)


def _compressed(block: bytes, content: bytes = b"") -> bytes:
    """A stream with one compressed chunk and the checksum of its content."""
    checksum = s2._checksum(content).to_bytes(4, "little")
    return _START + b"\0" + (len(block) + 4).to_bytes(3, "little") + checksum + block


@pytest.mark.parametrize("codec", _BOTH)
@pytest.mark.parametrize(
    ("data", "reason"),
    [
        (b"\x01\x00\x00\x00", "no S2 stream"),
        (b"\x80\x00\x00\x00", "no S2 stream"),
        (b"\xff\x06\x00\x00S2sTwo", "no S2 stream"),
        (frames(b"abc", first=True)[:-1] + b"x", "wrong checksum"),
        (_START + b"\x02\x00\x00\x00", "unsupported chunk type 2"),
        (_START + b"\x01\x03\x00\x00abc", "a chunk is cut off"),
        (_START + b"\x01\xff\xff\xff", "a chunk is too large"),
        (_compressed(b""), "a block is damaged"),
        (_compressed(b"\x80"), "a block is damaged"),
        (_compressed(b"\xff" * 1000), "a block is too large"),
        (_compressed(b"\x81\x80\x80\x02"), "a block is too large"),
        (_compressed(b"\x05\x01\x01"), "a block is damaged"),
        (_compressed(b"\x05\x00a"), "a block is damaged"),
    ],
)
def test_damage_is_noticed(codec: ModuleType, data: bytes, reason: str) -> None:
    with pytest.raises(codec.InvalidS2, match=reason):
        list(codec.S2Reader().feed(data))


@pytest.mark.parametrize("codec", _BOTH)
def test_chunks_may_not_exceed_the_limit(codec: ModuleType) -> None:
    """Neither as they are, nor after decompression."""
    reader = codec.S2Reader(1000)
    assert list(reader.feed(frames(bytes(1000), first=True))) == [bytes(1000)]
    for stream in (frames(bytes(1001), first=True), _compressed(b"\xe9\x07\x00\0")):
        with pytest.raises(codec.InvalidS2, match="too large"):
            list(codec.S2Reader(1000).feed(stream))


def test_a_few_bytes_may_become_megabytes() -> None:
    """A zero, and copies of it: the largest chunk that others may send."""
    size = LARGEST - 1
    block = b"\xff\xff\xff\x01" + b"\x00\x00" + b"\x05\x01"
    block += b"\x1d\x00" + (size - 6 - 4 - 65536).to_bytes(3, "little")
    (content,) = S2Reader().feed(_compressed(block, bytes(size)))
    assert content == bytes(size)


@given(st.binary(max_size=200), st.integers(0, 400), st.binary(max_size=3))
def test_damaged_streams_raise_only_their_own_error(data: bytes, at: int, damage: bytes) -> None:
    stream = _COMPRESSED + frames(data, first=False, effort=1)
    stream = stream[:at] + damage + stream[at + len(damage) :]
    try:
        found = b"".join(S2Reader().feed(stream))
    except InvalidS2:
        return
    # a damaged type or length can hide a whole chunk
    assert found in (b"", _TEXT, data, _TEXT + data)
