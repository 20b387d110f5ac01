"""Converts the segments of the earliest stores, whose checksums lack the ID of the stream.

Their headers do not say so, but their first entries do. Only the checksums change.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING
from zlib import crc32

from pubsub.jetstream.store.files import records

if TYPE_CHECKING:
    from pubsub.jetstream.store.files.framed import FramedDisk

__all__ = ["add_salt"]

_SEGMENT = re.compile(r"[0-9a-f]{8}\.log")


def add_salt(disk: FramedDisk, directory: str, stream_id: bytes) -> None:
    """Convert the segments of a log that need it. After a crash, the next start continues.

    :raises OSError: some are not converted yet.
    """
    for name in filter(_SEGMENT.fullmatch, disk.list(directory)):
        path = f"{directory}/{name}"
        data = _read_unsalted(disk, path, stream_id) if disk.is_plain(path) else b""
        if not data:
            continue
        out = bytearray(data)
        for at, _ in records.undamaged(data, records.HEADER_SIZE):
            checksum = crc32(data[at + 8 : at + records.record_size(data, at)], crc32(stream_id))
            out[at + 4 : at + 8] = checksum.to_bytes(4, "little")
        new = f"{path.removesuffix('.log')}.new"
        disk.inner.replace(new, bytes(out))
        descriptor = disk.inner.open(new)
        try:
            disk.inner.sync(descriptor)
        finally:
            disk.inner.close(descriptor)
        disk.rename(new, path)
        disk.sync_directory(directory)


def _read_unsalted(disk: FramedDisk, path: str, stream_id: bytes) -> bytes:
    """The bytes of a segment; ``b""`` if it needs no conversion."""
    descriptor = disk.open(path)
    try:
        start = disk.read(descriptor, records.HEADER_SIZE + records.FIXED, 0)
        header = records.parse_header(start)
        is_own = header and (header.version, header.stream_id) == (records.VERSION, stream_id)
        if not is_own or len(start) < records.HEADER_SIZE + records.FIXED:
            return b""
        size = disk.size(descriptor)
        length = min(records.record_size(start, records.HEADER_SIZE), size)
        first = disk.read(descriptor, length, records.HEADER_SIZE)
        if records.read_record(first, 0, crc32(stream_id)) or not records.read_record(first):
            return b""
        return disk.read(descriptor, size, 0)
    finally:
        disk.close(descriptor)
