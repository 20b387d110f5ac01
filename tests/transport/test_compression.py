"""The transport of compressed connections between servers."""

from __future__ import annotations

import pytest
from twisted.internet.task import Clock
from twisted.internet.testing import StringTransport

from pubsub.transport.compression import CompressedTransport
from pubsub.wire import s2
from pubsub.wire.s2 import COMPRESSES, LARGEST, S2Reader, frames

_START = b"\xff\x06\x00\x00S2sTwO"


class End:
    """One end, above a transport that the test reads and writes."""

    def __init__(self, level: str = "s2_fast", largest: int = LARGEST) -> None:
        self.clock = Clock()
        self.below = StringTransport()
        self.received: list[bytes] = []
        self.failures: list[str] = []
        self.largest = largest
        self.transport = CompressedTransport(
            self.below,
            self.received.append,
            self._failed,
            self.clock,
            lambda: self.largest,
            level,
        )

    def _failed(self, reason: str) -> None:
        self.failures.append(reason)
        self.transport.abortConnection()

    def sent(self) -> bytes:
        """Return the output since the last call."""
        data = self.below.value()
        self.below.clear()
        return data


@pytest.fixture
def end() -> End:
    return End()


def test_output_is_one_stream(end: End) -> None:
    """Only the first flush begins with the identifier."""
    end.transport.write(b"PING\r\n")
    assert end.sent() == frames(b"PING\r\n", first=True)
    end.transport.write(b"")
    assert end.sent() == b""
    end.transport.write_now(b"PONG\r\n")
    assert end.sent() == frames(b"PONG\r\n", first=False)


def test_level_can_change_at_any_time() -> None:
    end, reader = End("s2_uncompressed"), S2Reader()
    text = b"".join(b'LMSG orders.%d 20\r\n{"status":"delayed"}\r\n' % n for n in range(500))
    sizes = []
    for level in ("s2_uncompressed", "s2_fast", "s2_better", "s2_best", "s2_uncompressed"):
        end.transport.level = level
        end.transport.write(text)
        data = end.sent()
        sizes.append(len(data))
        assert b"".join(reader.feed(data)) == text
    assert sizes[0] > len(text)
    assert sizes[4] > len(text)
    if COMPRESSES:
        assert len(text) / 3 > sizes[1] > sizes[2] >= sizes[3]


def test_input_may_arrive_one_byte_at_a_time(end: End) -> None:
    data = frames(b"INFO {}\r\n", first=True) + frames(b"PING\r\n" * 100, first=False, effort=1)
    for byte in data:
        end.transport.received(bytes([byte]))
    assert end.received == [b"INFO {}\r\n", b"PING\r\n" * 100]


@pytest.mark.parametrize(
    ("data", "reason"),
    [
        (b"PING\r\n", "no S2 stream"),
        (frames(b"PING\r\n", first=True)[:-1] + b"x", "a chunk has a wrong checksum"),
        (_START + b"\x00\x05\x00\x00abcd\x80", "a block is damaged"),
    ],
)
def test_damaged_input_is_reported_once(end: End, data: bytes, reason: str) -> None:
    end.transport.received(data + frames(b"more", first=False))
    end.transport.received(data)
    assert end.failures == [reason]
    assert end.received == []
    assert end.below.disconnected


def test_chunks_of_strangers_must_be_small() -> None:
    """The limit applies to each chunk at the time of its arrival."""
    end = End(largest=1000)
    end.transport.received(frames(bytes(1000), first=True))
    end.largest = 2000
    end.transport.received(frames(bytes(2000), first=False))
    assert [len(piece) for piece in end.received] == [1000, 2000]
    end.transport.received(frames(bytes(2001), first=False))
    assert end.failures == ["a chunk is too large"]


def _bomb() -> bytes:
    """A chunk of 20 bytes that becomes 4 MiB of zeros: a literal, a copy, and the copy repeated."""
    block = b"\x80\x80\x80\x02" + b"\x00\x00" + b"\x05\x01"
    block += b"\x1d\x00" + (LARGEST - 6 - 4 - 65536).to_bytes(3, "little")
    checksum = s2._checksum(bytes(LARGEST)).to_bytes(4, "little")
    return b"\x00" + (4 + len(block)).to_bytes(3, "little") + checksum + block


def test_bombs_are_decompressed_one_at_a_time(end: End) -> None:
    """Other clients are served in between, and a paused protocol receives nothing."""
    end.transport.received(_START)

    def receive(data: bytes) -> None:
        end.received.append(data)
        end.clock.rightNow += 0.001

    end.transport._deliver = receive
    end.transport.received(_bomb() * 3000)
    assert sum(map(len, end.received)) < LARGEST
    assert end.below.producerState == "paused"
    end.transport.pauseProducing()
    before = len(end.received)
    end.clock.advance(1)
    assert len(end.received) == before
    end.transport.ended()


def test_closing_sends_everything_first(end: End) -> None:
    end.transport.write(b"-ERR 'x'\r\n")
    end.transport.loseConnection()
    end.transport.loseConnection()
    end.transport.write(b"ignored")
    assert end.sent() == frames(b"-ERR 'x'\r\n", first=True)
    assert end.below.disconnecting
    assert end.below.producer is None
