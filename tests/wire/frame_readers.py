"""Compares the compiled reader of WebSocket frames with that in Python."""

from __future__ import annotations

import os
from collections.abc import Iterable
from typing import Any

from pubsub.wire.frame_reader import FrameReader

CLASSES: dict[str, Any] = {"python": FrameReader}
try:
    from pubsub.wire.native import frame_reader

    CLASSES["compiled"] = frame_reader.FrameReader
except ImportError:
    if os.environ.get("PUBSUB_EXPECT") == "native":
        raise


def compare(pieces: Iterable[tuple[bytes, int]], is_masked: bool) -> None:
    """Check that each call has the same result with all classes.

    :param pieces: parts of the input, each with the maximum size of a frame.
    """
    readers = [each(is_masked) for each in CLASSES.values()]
    for piece, limit in pieces:
        at = 0
        while at < len(piece):
            first, *others = [reader.read(piece, at, limit) for reader in readers]
            assert others == [first] * len(others)
            assert first[2] > at
            at = first[2]
