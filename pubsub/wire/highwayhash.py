"""HighwayHash with 64 bits: the checksum of nats-server's files.

The algorithm is described at github.com/google/highwayhash. The code in Python needs 0.1 ms for a
small message; the compiled module is a thousand times faster.
"""

from __future__ import annotations

import contextlib
import struct
from typing import TYPE_CHECKING

from pubsub.runtime.extensions import are_enabled

__all__ = ["PART", "HighwayHash", "highway_hash"]

_MASK, _HALF = 0xFFFFFFFFFFFFFFFF, 0xFFFFFFFF
_FIRST = (0xDBE6D5D5FE4CCE2F, 0xA4093822299F31D0, 0x13198A2E03707344, 0x243F6A8885A308D3)
_SECOND = (0x3BD39E10CB0EF593, 0xC0ACF169B5F18A8C, 0xBE5466CF34E90C6C, 0x452821E638D01377)
#: the size of the parts that are mixed in, one after the other
_PACKET = 32
#: how often the state is mixed with itself at the end
_ROUNDS = 4
_lanes = struct.Struct("<4Q")
#: The number of bytes whose hash takes a few milliseconds in Python.
PART = 4096


def _swapped(lane: int) -> int:
    """Swap the halves of a number with 64 bits."""
    return lane >> 32 | (lane & _HALF) << 32


def _zipped(one: int, other: int) -> tuple[int, int]:
    """Mix the bytes of two numbers, so that the bytes in the middle, which are the best result of a
    multiplication, go to all places."""
    return (
        ((one & 0xFF000000) | (other & 0xFF00000000)) >> 24
        | ((one & 0xFF0000000000) | (other & 0xFF000000000000)) >> 16
        | (one & 0xFF0000)
        | (one & 0xFF00) << 32
        | (other & 0xFF00000000000000) >> 8
        | (one & 0xFF) << 56,
        ((other & 0xFF000000) | (one & 0xFF00000000)) >> 24
        | (other & 0xFF0000)
        | (other & 0xFF0000000000) >> 16
        | (other & 0xFF00) << 24
        | (one & 0xFF000000000000) >> 8
        | (other & 0xFF) << 48
        | (one & 0xFF00000000000000),
    )


class _State:
    """Four lanes of 64 bits, four times."""

    def __init__(self, key: bytes) -> None:
        lanes = _lanes.unpack(key)
        self.first, self.second = list(_FIRST), list(_SECOND)
        self.low = [one ^ lane for one, lane in zip(_FIRST, lanes, strict=True)]
        self.high = [one ^ _swapped(lane) for one, lane in zip(_SECOND, lanes, strict=True)]

    def mix(self, packet: tuple[int, ...]) -> None:
        """Mix a packet into the state."""
        low, high, first, second = self.low, self.high, self.first, self.second
        for at in range(4):
            high[at] = (high[at] + first[at] + packet[at]) & _MASK
            first[at] ^= (high[at] & _HALF) * (low[at] >> 32)
            low[at] = (low[at] + second[at]) & _MASK
            second[at] ^= (low[at] & _HALF) * (high[at] >> 32)
        for target, source in ((low, high), (high, low)):
            for at in (0, 2):
                one, other = _zipped(source[at], source[at + 1])
                target[at] = (target[at] + one) & _MASK
                target[at + 1] = (target[at + 1] + other) & _MASK

    def mix_rest(self, rest: bytes) -> None:
        """Mix the last bytes into the state: fewer than a packet."""
        size = len(rest)
        self.low = [(lane + (size << 32) + size) & _MASK for lane in self.low]
        self.high = [_turned(lane, size) for lane in self.high]
        whole, odd = size & ~3, size & 3
        packet = bytearray(_PACKET)
        packet[:whole] = rest[:whole]
        if size & 16:
            packet[28:] = rest[size - 4 :]
        elif odd:
            packet[16:19] = bytes((rest[whole], rest[whole + (odd >> 1)], rest[size - 1]))
        self.mix(_lanes.unpack(packet))


def _turned(lane: int, count: int) -> int:
    """Rotate both halves of a number to the left."""
    halves = (lane & _HALF, lane >> 32)
    low, high = ((half << count | half >> (32 - count)) & _HALF for half in halves)
    return low | high << 32


class HighwayHash:
    """The hash of data that comes in parts.

    :param key: 32 bytes.
    """

    def __init__(self, key: bytes) -> None:
        self._state = _State(key)
        #: the bytes that are not mixed in yet: fewer than a packet
        self._rest = b""

    def update(self, data: bytes) -> None:
        """Add a part."""
        data = self._rest + data
        end = len(data) // _PACKET * _PACKET
        for packet in _lanes.iter_unpack(memoryview(data)[:end]):
            self._state.mix(packet)
        self._rest = data[end:]

    def digest(self) -> bytes:
        """The hash of all parts: 8 bytes. Call this once, at the end."""
        state = self._state
        if self._rest:
            state.mix_rest(self._rest)
        for _ in range(_ROUNDS):
            low = state.low
            state.mix(tuple(_swapped(low[at]) for at in (2, 3, 0, 1)))
        parts = state.low[0], state.high[0], state.first[0], state.second[0]
        return (sum(parts) & _MASK).to_bytes(8, "little")


def highway_hash(key: bytes, data: bytes) -> bytes:
    """The hash of the data: 8 bytes.

    :param key: 32 bytes.
    """
    found = HighwayHash(key)
    found.update(data)
    return found.digest()


if are_enabled() and not TYPE_CHECKING:
    with contextlib.suppress(ImportError):
        from pubsub.wire.native.highwayhash import HighwayHash, highway_hash

        PART = 262144
