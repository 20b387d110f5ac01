"""WebSocket frames: exact bytes in both directions."""

from __future__ import annotations

import tracemalloc
import zlib

import pytest
from hypothesis import given
from hypothesis import strategies as st
from websockets.frames import Opcode

from pubsub.errors import ClosedState
from pubsub.wire.frames import MAX_COMPRESSED, FrameCodec, close_status
from tests.support.peer_frames import (
    BINARY,
    CLOSE,
    COMPRESSED,
    PING,
    PONG,
    TEXT,
    frames,
    masked,
    received,
)


def deflated(data: bytes) -> bytes:
    packer = zlib.compressobj(wbits=-15)
    return (packer.compress(data) + packer.flush(zlib.Z_SYNC_FLUSH))[:-4]


def inflated(data: bytes) -> bytes:
    return zlib.decompressobj(wbits=-15).decompress(data + b"\x00\x00\xff\xff")


def test_payload_of_text_and_binary_frames_is_returned() -> None:
    codec = FrameCodec(1000)
    data = masked(b"PUB a 1\r\n", TEXT) + masked(b"b\r\n")
    assert received(codec, data) == b"PUB a 1\r\nb\r\n"
    assert codec.answers() == b""


def test_close_frame_may_come_within_a_message() -> None:
    codec = FrameCodec(1000)
    assert received(codec, masked(b"PUB", 0x02) + masked(b"\x03\xe8", CLOSE)) == b"PUB"
    assert codec.answers() == b"\x88\x02\x03\xe8"
    assert codec.failure == ""


def test_output_is_one_frame() -> None:
    codec = FrameCodec(1000)
    assert codec.encode(b"PONG\r\n") == b"\x82\x06PONG\r\n"
    assert codec.encode(b"a" * 126) == b"\x82\x7e\x00\x7e" + b"a" * 126
    assert codec.encode(b"a" * 65536) == b"\x82\x7f" + (65536).to_bytes(8, "big") + b"a" * 65536


def test_ping_is_answered() -> None:
    codec = FrameCodec(1000)
    assert received(codec, masked(b"hey", PING) + masked(b"", PONG)) == b""
    assert codec.answers() == b"\x8a\x03hey"


def test_close_frame_is_answered_with_its_status() -> None:
    codec = FrameCodec(1000)
    received(codec, masked(b"\x03\xe8bye", CLOSE) + masked(b"ignored"))
    assert codec.answers() == b"\x88\x05\x03\xe8bye"
    assert (codec.open, codec.failure) == (False, "")


@pytest.mark.parametrize(
    ("data", "status"),
    [
        (b"\x82\x06PING\r\n", 1002),
        (masked(b"a", 0xA2), 1002),
        (masked(b"a", COMPRESSED), 1002),
        (masked(b"a", 0x83), 1002),
        (masked(b"a", 0x80), 1002),
        (masked(b"a", 0x02) + masked(b"a"), 1002),
        (masked(b"a" * 126, PING), 1002),
        (masked(b"a", 0x09), 1002),
        (masked(b"a", CLOSE), 1002),
        (masked(b"\x03\xee", CLOSE), 1002),
        (masked(b"\x03\xe8\xff", CLOSE), 1007),
        (masked(b"a" * 1001), 1009),
        (b"\x82\xff\x7f" + b"\xff" * 7, 1009),
    ],
    ids=[
        "no mask", "reserved bit", "not negotiated", "opcode", "no first fragment",
        "unfinished message", "long ping", "ping in fragments", "short close", "status 1006",
        "not UTF-8", "too large", "8 exabytes",
    ],
)  # fmt: skip
def test_violations_are_answered_with_the_status_of_nats_server(data: bytes, status: int) -> None:
    codec = FrameCodec(1000)
    received(codec, data)
    (answer,) = frames(codec.answers())
    assert answer.first == CLOSE
    assert int.from_bytes(answer.payload[:2], "big") == status
    assert not codec.open
    assert codec.failure


def test_limit_is_for_frames_and_can_change() -> None:
    codec = FrameCodec(10)
    fragments = masked(b"a" * 10, 0x02) + masked(b"b" * 10, 0x00) + masked(b"c" * 10, 0x80)
    assert received(codec, fragments) == b"a" * 10 + b"b" * 10 + b"c" * 10
    codec.limit(11)
    assert received(codec, masked(b"a" * 11)) == b"a" * 11
    received(codec, masked(b"a" * 12))
    assert not codec.open


@given(
    st.lists(st.tuples(st.binary(max_size=300), st.booleans()), max_size=8),
    st.lists(st.integers(1, 50), min_size=1),
)
def test_frames_can_be_split_anywhere(parts: list[tuple[bytes, bool]], sizes: list[int]) -> None:
    codec = FrameCodec(1000, 1000)
    data = b"".join(
        masked(deflated(payload), COMPRESSED) if compressed else masked(payload)
        for payload, compressed in parts
    )
    payload, turn = b"", 0
    while data:
        size = sizes[turn % len(sizes)]
        payload += received(codec, data[:size])
        data, turn = data[size:], turn + 1
    assert codec.open
    assert payload == b"".join(payload for payload, _ in parts)


_FIRST = [BINARY, TEXT, 0x02, 0x00, 0x80, PING, PONG, COMPRESSED, 0x42, CLOSE, 0x83, 0x92, 0x09]


@given(
    st.lists(
        st.tuples(st.sampled_from(_FIRST), st.binary(max_size=140), st.booleans()), max_size=12
    )
)
def test_frames_have_the_same_effect_as_with_the_library_alone(
    parts: list[tuple[int, bytes, bool]],
) -> None:
    """Answers, errors and the state of the connection, after valid and invalid frames."""
    data = b"".join(
        masked(deflated(payload) if compressed else payload, first)
        for first, payload, compressed in parts
    )
    codec, alone = FrameCodec(130, 1000), FrameCodec(130, 1000)
    payload, answers = received(codec, data), codec.answers()
    library = alone._protocol
    library.receive_data(data)
    expected = b"".join([e.data for e in library.events_received() if e.opcode < Opcode.CLOSE])
    assert (payload, answers) == (expected, alone.answers())
    assert (codec.open, codec.failure) == (alone.open, alone.failure)


def test_input_that_was_read_is_not_kept() -> None:
    """Ten thousand idle connections would occupy hundreds of megabytes."""
    codec = FrameCodec(100_000)
    tracemalloc.start()
    try:
        # Zeros would unmask to the integer 0, whose whole buffer Python 3.14 keeps in a free list.
        assert len(received(codec, masked(b"x" * 60_000))) == 60_000
        assert tracemalloc.get_traced_memory()[0] < 10_000
    finally:
        tracemalloc.stop()


def test_compressed_output_is_read_without_the_frames_before_it() -> None:
    codec = FrameCodec(1000, 1000)
    text = b"MSG orders.new 1 5\r\nhello\r\n" * 10
    for _ in range(2):
        (frame,) = frames(codec.encode(text))
        assert frame.first == COMPRESSED
        assert len(frame.payload) < len(text)
        assert inflated(frame.payload) == text


@pytest.mark.parametrize("size", [64, MAX_COMPRESSED + 1])
def test_small_and_huge_frames_are_not_compressed(size: int) -> None:
    (frame,) = frames(FrameCodec(1000, 1000).encode(b"a" * size))
    assert frame == (BINARY, b"a" * size)


def test_decompression_ends_at_the_limit() -> None:
    codec = FrameCodec(1 << 20, 1000)
    bomb = masked(deflated(b"a" * 1_000_000), COMPRESSED)
    assert len(bomb) < 2000
    assert received(codec, bomb) == b""
    (answer,) = frames(codec.answers())
    assert answer.payload[:2] == (1009).to_bytes(2, "big")


def test_close_frame_has_the_reason_of_connz() -> None:
    codec = FrameCodec(1000)
    assert codec.close(ClosedState.MAX_PAYLOAD_EXCEEDED) == (
        b"\x88\x22\x03\xf1Maximum Message Payload Exceeded"
    )
    assert not codec.open


def test_every_reason_has_a_status_that_may_be_sent() -> None:
    for state in ClosedState:
        assert FrameCodec(1000).close(state)
    assert close_status(ClosedState.KICKED) == 1011
