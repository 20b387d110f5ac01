"""The payload in WebSocket frames, read by the compiled class and by that in Python."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.peer_frames import BINARY, CLOSE, COMPRESSED, PING, TEXT, masked
from tests.wire.frame_readers import CLASSES, compare

both = pytest.mark.parametrize("reader_class", CLASSES.values(), ids=CLASSES)


def read_all(reader: Any, data: bytes, max_frame: int = 1 << 20) -> tuple[bytes, bytes]:
    """Return all payload, and all bytes of other frames."""
    payload = others = b""
    at = 0
    while at < len(data):
        found, other, at = reader.read(data, at, max_frame)
        payload += found
        others += other
    return payload, others


@both
@pytest.mark.parametrize("size", [0, 1, 7, 8, 125, 126, 65535, 65536, 100_000])
def test_headers_and_masks_of_messages_are_removed(reader_class: Any, size: int) -> None:
    message = (bytes(range(256)) * 400)[:size]
    data = masked(b"first", TEXT) + masked(message, BINARY, b"\xff\x00\x80\x7f") + masked(b"last")
    reader = reader_class(True)
    assert reader.read(data, 0, 100_000) == (b"first" + message + b"last", b"", len(data))
    assert reader.read(b"skipped" + data, 7, 100_000)[0] == b"first" + message + b"last"


@both
def test_frames_of_a_server_have_no_mask(reader_class: Any) -> None:
    assert reader_class(False).read(b"\x82\x02ab\x81\x01c", 0, 10) == (b"abc", b"", 7)


@both
@pytest.mark.parametrize(
    "frame",
    [
        masked(b"hey", PING),
        masked(b"", CLOSE),
        masked(b"abc", COMPRESSED),
        masked(b"a", 0x02) + masked(b"b", 0x00) + masked(b"", PING) + masked(b"c", 0x80),
    ],
    ids=["PING", "close", "compressed", "fragments"],
)
def test_other_frames_are_returned_unchanged(reader_class: Any, frame: bytes) -> None:
    data = masked(b"before") + frame + masked(b"after")
    assert read_all(reader_class(True), data) == (b"beforeafter", frame)
    reader = reader_class(True)
    for at in range(len(data)):
        read_all(reader, data[at : at + 1])
    assert reader.read(masked(b"next"), 0, 10) == (b"next", b"", 10)


@both
@pytest.mark.parametrize(
    "begin",
    [b"\x82\x06", b"\x83\x81", b"\x82\xfe\x00\x80", b"\x82\xff" + b"\xff" * 8],
    ids=["no mask", "unknown opcode", "too large", "16 exabytes"],
)
def test_invalid_frames_never_end(reader_class: Any, begin: bytes) -> None:
    """The library must get them as soon as they are known to be invalid, to report that."""
    reader = reader_class(True)
    assert reader.read(masked(b"a") + begin, 0, 127) == (b"a", begin, 7 + len(begin))
    more = masked(b"b") * 100
    assert reader.read(more, 0, 127) == (b"", more, len(more))


@both
def test_limit_can_become_smaller_within_a_header(reader_class: Any) -> None:
    frame = masked(b"a" * 200)
    reader = reader_class(True)
    assert reader.read(frame[:6], 0, 200) == (b"", b"", 6)
    assert reader.read(frame[6:], 0, 199) == (b"", frame, len(frame) - 6)


@both
def test_thousands_of_frames_are_read_in_several_steps(reader_class: Any) -> None:
    """Other clients are served in between."""
    data = masked(b"") * 1000
    _, _, at = reader_class(True).read(data, 0, 10)
    assert 0 < at < len(data) / 2
    assert at % 6 == 0


@both
def test_compressed_messages_are_returned_one_by_one(reader_class: Any) -> None:
    """Other clients are served while thousands of them are decompressed."""
    reader, frame = reader_class(True), masked(b"abc", COMPRESSED)
    for at in (len(frame), 2 * len(frame)):
        assert reader.read(frame * 3, at - len(frame), 10) == (b"", frame, at)


_FRAMES = st.builds(
    masked,
    st.binary(max_size=300),
    st.sampled_from([BINARY] * 5 + [TEXT, PING, CLOSE, COMPRESSED, 0x02, 0x00, 0x80, 0x83, 0x92]),
    st.binary(min_size=4, max_size=4),
)


@pytest.mark.skipif(len(CLASSES) == 1, reason="there is no compiled module: pip install -e .")
@given(
    st.lists(st.one_of(_FRAMES, _FRAMES, _FRAMES, st.binary(max_size=20)), max_size=12),
    st.lists(st.tuples(st.integers(1, 400), st.sampled_from([150, 400])), min_size=1, max_size=9),
    st.sampled_from([True, True, True, False]),
)
def test_both_classes_return_the_same(
    frames: list[bytes], sizes: list[tuple[int, int]], is_masked: bool
) -> None:
    """Divided anywhere, and with a changing limit."""
    data, pieces = b"".join(frames), []
    while data:
        size, limit = sizes[len(pieces) % len(sizes)]
        pieces.append((data[:size], limit))
        data = data[size:]
    compare(pieces, is_masked)


@given(st.lists(st.binary(max_size=200), max_size=10), st.binary(min_size=4, max_size=4))
def test_messages_can_arrive_one_byte_at_a_time(messages: list[bytes], mask: bytes) -> None:
    data = b"".join(masked(message, BINARY, mask) for message in messages)
    for reader in [each(True) for each in CLASSES.values()]:
        found = [reader.read(data[at : at + 1], 0, 200) for at in range(len(data))]
        assert b"".join(payload for payload, _, _ in found) == b"".join(messages)
        assert not any(other for _, other, _ in found)
