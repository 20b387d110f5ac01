"""The place of a replica in the log of its group, as its own log records it.

Each write of a replica ends with an entry of the kind APPLIED, and recovery cuts the log after the
last one that is not ``CONTINUED``. So a crash leaves whole entries of the group. ``sequence`` is
the index and ``time`` the term; both are 0 without a position. The payload has::

    0   8  the id of the group; 0 if the stream is a single one from here on
    8   8  ``ahead_until``
    16  8  ``erased_at``
    24  4  the CRC-32 of the members
    28  .. the members, in the first write to a segment and when they have changed
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING, NamedTuple
from zlib import crc32

from pubsub.consensus.interfaces import Position
from pubsub.jetstream.store.files import records

if TYPE_CHECKING:
    from pubsub.jetstream.store.files.records import Record

__all__ = ["BLANK", "RecoveredPosition", "ReplicaStanding", "stamp"]

_fields = struct.Struct("<QQQI")
#: The payload of an entry, before its members, until :func:`stamp` completes it.
BLANK = bytes(_fields.size)


class ReplicaStanding(NamedTuple):
    """The attributes of a replica that its log records; by default those of a single stream."""

    group: int = 0
    applied: Position | None = None
    ahead_until: int = 0
    erased_at: int = 0


def stamp(
    data: bytearray, at: int, standing: tuple[int, Position | None, int, int], flags: int, salt: int
) -> None:
    """Complete the entry at an offset, with the fields of a :class:`ReplicaStanding`."""
    size, _, kind, before, _, entry, _, _ = records.unpack_record(data, at)
    group, applied, until, erased_at = standing
    index, term, members = applied or (0, 0, b"")
    payload = _fields.pack(group, until, erased_at, crc32(members))
    payload += data[at + records.FIXED + _fields.size : at + size]
    out = bytearray()
    records.add_record(out, kind, entry, index, term, b"", b"", payload, before | flags, salt)
    data[at : at + size] = out


class RecoveredPosition:
    """The standing of a stream, built from the entries of its log in order.

    :ivar end: the place after the last complete entry of the group; 0 if the log has none.
    """

    def __init__(self) -> None:
        self.standing = ReplicaStanding()
        self.end = 0
        self._members = b""

    def apply(self, record: Record, end: int) -> None:
        """Apply an entry of the kind APPLIED, which ends at a place."""
        group, until, erased_at, checksum = _fields.unpack_from(record.payload)
        self._members = record.payload[_fields.size :] or self._members
        applied = None
        if record.seq and checksum in (crc32(self._members), 0):
            applied = Position(record.seq, record.time, self._members if checksum else b"")
        elif record.seq:
            # damage has cost the members
            applied = self.standing.applied if group == self.standing.group else None
            until = max(until, record.seq)
        self.standing = ReplicaStanding(group, applied, until, erased_at)
        if not record.flags & records.CONTINUED:
            self.end = end
