"""How far persistent sessions have got with the retained messages of their subscriptions.

With these records, a *reading* goes on in the session's next connection, and a page that a server
repeats for a new leader is queued once. Its filters are written once, its position with each page.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from pubsub.mqtt.channel import READING
from pubsub.mqtt.encoding import decode, encode, unpack_texts

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from pubsub.mqtt.store.records import Records

__all__ = ["Readings"]

_NO_FILTERS = b"", b""
#: The readings that a session may have beyond two for each filter, before the outdated ones end.
_SPARE = 16


@dataclass(slots=True)
class _Reading:
    #: see :data:`~pubsub.mqtt.channel.READING`
    filters: Sequence[bytes]
    position: Sequence[int]
    filters_seq: int
    position_seq: int = 0


class Readings:
    """The readings of one account, by the name of their session and their number."""

    def __init__(self, records: Records) -> None:
        self._records = records
        self._open: dict[bytes, dict[int, _Reading]] = {}

    def read(self, name: bytes, seq: int, data: bytes) -> int:
        """Read a record. Return the sequence of one that is not needed, or 0.

        :raises ValueError: it is malformed.
        """
        number, filters, position = decode(data, READING)
        if filters[0]:
            self._open.setdefault(name, {})[number] = _Reading(filters, position, seq)
            return 0
        if (reading := self._open.get(name, {}).get(number)) is None:
            return seq
        replaced, reading.position, reading.position_seq = reading.position_seq, position, seq
        return replaced

    def of(self, name: bytes) -> list[tuple[int, Sequence[bytes], Sequence[int]]]:
        """Those of a session."""
        return [(n, each.filters, each.position) for n, each in self._open.get(name, {}).items()]

    def begin(
        self, name: bytes, number: int, filters: Sequence[bytes], position: Sequence[int]
    ) -> None:
        """Add a reading, unless it exists."""
        if number not in (readings := self._open.setdefault(name, {})):
            seq = self._records.replace(0, b"r." + name, encode((number, filters, position)))
            readings[number] = _Reading(filters, position, seq)

    def prune(self, name: bytes, filters: Collection[tuple[bytes, bytes]]) -> None:
        """End the readings that later ones have replaced, if a session has many. Its server does
        that, too, but not for a client that subscribes again and leaves at once.

        :param filters: the keys of the session's filters; each keeps at most one reading.
        """
        readings = self._open.get(name, {})
        if len(readings) <= 2 * len(filters) + _SPARE:
            return
        uncovered = {subject for subject, queue in filters if not queue}
        for number, reading in [*reversed(readings.items())]:
            subjects = unpack_texts(*reading.filters)
            left = subjects[len(subjects) - reading.position[0] :]
            if uncovered.isdisjoint(left):
                self.end(name, number)
            uncovered.difference_update(left)

    def advance(self, name: bytes, number: int, position: Sequence[int]) -> bool:
        """Write a position, together with the messages that follow; return whether it is new."""
        reading, (left, seq, _) = self._open.get(name, {}).get(number), position
        if reading is None or (-left, seq) <= (-reading.position[0], reading.position[1]):
            return False
        self._records.together()
        reading.position, data = position, encode((number, _NO_FILTERS, position))
        reading.position_seq = self._records.replace(reading.position_seq, b"r." + name, data)
        return True

    def end(self, name: bytes, number: int | None = None) -> None:
        """Remove one reading of a session, or all."""
        readings = self._open.pop(name, {})
        for each in [*readings] if number is None else (number,):
            if (reading := readings.pop(each, None)) is not None:
                self._records.remove(reading.filters_seq)
                self._records.remove(reading.position_seq)
        if readings:
            self._open[name] = readings
