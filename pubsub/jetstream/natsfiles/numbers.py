"""Go's encoding of numbers with a variable length."""

from __future__ import annotations

from pubsub.jetstream.backups.contents import InvalidArchive

__all__ = ["Numbers"]

#: Numbers have up to 64 bits.
_LONGEST = 10


class Numbers:
    """Reads numbers from bytes, one after the other.

    All methods raise :class:`InvalidArchive` if the bytes end too early.

    :ivar at: the offset of the next number.
    """

    def __init__(self, data: bytes, at: int = 0) -> None:
        self.data = data
        self.at = at

    def unsigned(self) -> int:
        """Read a number that is not negative."""
        number, data = 0, self.data
        for shift in range(0, _LONGEST * 7, 7):
            if self.at >= len(data):
                break
            byte = data[self.at]
            self.at += 1
            number |= (byte & 0x7F) << shift
            if byte < 0x80:
                if number >> 64:
                    break
                return number
        raise InvalidArchive("a number is cut off, or too large")

    def signed(self) -> int:
        """Read a number that may be negative."""
        number = self.unsigned()
        return number >> 1 ^ -(number & 1)

    def count(self, size: int = 1) -> int:
        """Read the number of the following items, each of which has at least ``size`` bytes."""
        number = self.unsigned()
        if number > (len(self.data) - self.at) // size:
            raise InvalidArchive(f"{number} items do not fit in the remaining data")
        return number

    def take(self, size: int) -> bytes:
        """Read bytes."""
        end = self.at + size
        if end > len(self.data):
            raise InvalidArchive("the data is cut off")
        found = self.data[self.at : end]
        self.at = end
        return found
