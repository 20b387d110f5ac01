"""zlib's CRC-32, for long data on the path of messages: the compiled twin takes a third of the
time, but keeps the interpreter's lock."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING
from zlib import crc32

from pubsub.runtime.extensions import are_enabled

__all__ = ["crc32"]

if are_enabled() and not TYPE_CHECKING:
    with suppress(ImportError):
        from pubsub.wire.native.crc32 import crc32
