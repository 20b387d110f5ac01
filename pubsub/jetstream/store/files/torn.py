"""Tells damage from a write that a crash has interrupted, by the bytes alone.

A disk writes each sector completely or not at all, and logs and journals are only written where
there were zeros or nothing. So a torn write has zeros in all of its part of some sector. Wrong
bytes without such a part were written completely, and were changed afterwards.

The reverse does not hold: a corrupt record may have such zeros of its own, or end in one. Until
something records its sync, it passes for a torn write. So recovery logs all that it cuts off.
"""

from __future__ import annotations

from collections.abc import Iterator

__all__ = ["may_be_torn", "one_bit_away", "sector_parts"]

#: the smallest sector of any disk
_SECTOR = 512
#: No entry, frame or write of a journal begins with this number of zeros.
_START = 8


def sector_parts(size: int, offset: int) -> Iterator[slice]:
    """Divide the bytes at an offset of a file by their sectors."""
    for start in range(-(offset % _SECTOR), size, _SECTOR):
        yield slice(max(start, 0), start + _SECTOR)


def may_be_torn(data: bytes, offset: int, *, is_last: bool) -> bool:
    """Whether a crash can explain wrong bytes.

    :param is_last: whether nothing was written behind them. A write to a full disk can end at any
        byte.
    """
    if not any(data[:_START]) or (is_last and not data[-1]):
        return True
    return not all(any(data[part]) for part in sector_parts(len(data), offset))


def one_bit_away(data: bytes) -> Iterator[bytes]:
    """Each way to change one bit of a short header: its checksum tells which one is right."""
    number = int.from_bytes(data, "little")
    for bit in range(8 * len(data)):
        yield (number ^ 1 << bit).to_bytes(len(data), "little")
