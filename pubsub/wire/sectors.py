"""Spreads bytes over sectors that end with a stamp, as the Raft log does with all that it gets."""

from __future__ import annotations

import struct
from contextlib import suppress
from itertools import chain
from typing import TYPE_CHECKING

from pubsub.runtime.extensions import are_enabled

__all__ = ["fill_sectors", "python_fill_sectors"]


def python_fill_sectors(parts: tuple[bytes | memoryview, ...], room: int, stamp: bytes) -> bytes:
    """Join the parts, with the stamp after each ``room`` bytes. Zeros fill the last sector."""
    data = b"".join((*parts, bytes(-sum(map(len, parts)) % room)))
    return stamp.join([*chain.from_iterable(struct.iter_unpack(f"{room}s", data)), b""])


fill_sectors = python_fill_sectors
if are_enabled() and not TYPE_CHECKING:
    with suppress(ImportError):
        from pubsub.wire.native.sectors import fill_sectors
