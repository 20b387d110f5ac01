"""Cuts long messages between a server and a store into pieces.

A list of operations or a page of retained messages can exceed ``max_payload``, and a leaf node
closes its link for such a message. A missing piece loses the whole message, which both ends expect.
"""

from __future__ import annotations

import os
import struct

__all__ = ["Pieces", "cut"]

#: a zero, with which no whole message begins; the message's id and size; the place of the piece
_HEAD = struct.Struct(">x8sII")
#: Far below the usual ``max_payload``, since that of the other server is not known.
_LONGEST = 32 * 1024
#: Incomplete messages, and their bytes. A sender completes one message before it begins the next.
_MOST, _MOST_BYTES = 64, 256 * 1024 * 1024
#: The bytes of them that move to another server.
_SAVED_BYTES = 16 * 1024 * 1024


def cut(data: bytes, max_payload: int) -> list[bytes]:
    """Return the payloads that carry ``data``."""
    size = max(min(max_payload, _LONGEST) - _HEAD.size, 1)
    if len(data) <= size:
        return [data]
    key, total = os.urandom(8), len(data)
    return [_HEAD.pack(key, total, at) + data[at : at + size] for at in range(0, total, size)]


class Pieces:
    """Joins what :func:`cut` has made."""

    def __init__(self) -> None:
        self._begun: dict[bytes, bytearray] = {}

    def save(self) -> list[tuple[bytes, bytes]]:
        """The latest incomplete messages, each as the arguments of :meth:`restore`."""
        saved, size = [], 0
        for key, data in reversed(self._begun.items()):
            if (size := size + len(data)) <= _SAVED_BYTES:
                saved.append((key, bytes(data)))
        return saved

    def restore(self, key: bytes, data: bytes) -> None:
        """Go on with a message whose first pieces another server has received."""
        self._begun[key] = bytearray(data)

    def join(self, payload: bytes) -> bytes | None:
        """Return the message that a payload completes, if it does."""
        if len(payload) < _HEAD.size or payload[0]:
            return payload
        (key, total, at), begun = _HEAD.unpack_from(payload), self._begun
        data = begun.pop(key, None) or bytearray()
        if at != len(data):
            return None
        data += payload[_HEAD.size :]
        if len(data) >= total:
            return bytes(data)
        begun[key] = data
        while len(begun) > _MOST or sum(map(len, begun.values())) > _MOST_BYTES:
            del begun[next(iter(begun))]
        return None
