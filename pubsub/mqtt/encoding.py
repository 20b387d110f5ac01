"""Encodes nested lists of numbers, texts and bytes, for stored records and for other servers.

The format is one byte with its version, a line of JSON, and then all bytes in their order. In the
JSON, ``{"": 5}`` stands for five of them.
"""

from __future__ import annotations

import json
import struct
from collections.abc import Collection, Sequence
from itertools import accumulate, pairwise
from typing import Any

__all__ = [
    "VERSION",
    "conforms",
    "decode",
    "encode",
    "pack_ids",
    "pack_rows",
    "pack_texts",
    "unpack_ids",
    "unpack_rows",
    "unpack_texts",
]

VERSION = 1
_FIRST = bytes((VERSION,))


def encode(value: object) -> bytes:
    """Encode a value. Tuples become lists."""
    parts = [_FIRST, b"", b"\n"]

    def attach(data: bytes) -> dict[str, int]:
        parts.append(data)
        return {"": len(data)}

    text = json.dumps(value, default=attach, separators=(",", ":"), check_circular=False)
    parts[1] = text.encode()
    return b"".join(parts)


def decode(data: bytes, shape: object) -> Any:
    """Decode a value that has a shape, see :func:`conforms`.

    :raises ValueError: it has another version or shape.
    """
    if data[:1] != _FIRST:
        raise ValueError(f"its format has version {sum(data[:1])}, this server reads {VERSION}")
    at = data.index(b"\n") + 1

    def attached(place: dict[str, int]) -> bytes:
        nonlocal at
        start, at = at, at + place[""]
        return data[start:at]

    try:
        value = json.JSONDecoder(object_hook=attached).decode(data[1:at].decode())
    except KeyError, RecursionError, TypeError:
        raise ValueError("it is malformed") from None
    if at != len(data) or not conforms(value, shape):
        raise ValueError("it is malformed")
    return value


def conforms(value: Any, shape: Any) -> bool:
    """Whether a decoded value has a shape, which is one of these:

    * a type; an ``int`` is not negative, and has 63 bits at most;
    * a tuple with the shape of each item, or a list with the one shape of all items;
    * a dictionary with the shapes of the other items of a list, by its first item.
    """
    kind = type(shape)
    if kind is type:
        return type(value) is shape and (shape is not int or 0 <= value < 1 << 63)
    if type(value) is not list:
        return False
    if kind is tuple:
        if len(value) != len(shape):
            return False
        # most items have a type as their shape, and a call for each would take most of the time
        for item, wanted in zip(value, shape, strict=False):
            if type(item) is not wanted:
                if not conforms(item, wanted):
                    return False
            elif wanted is int and not 0 <= item < 1 << 63:
                return False
        return True
    if kind is list:
        return all(map(conforms, value, shape * len(value)))
    is_named = bool(value) and type(value[0]) is str and value[0] in shape
    return is_named and conforms(value[1:], shape[value[0]])


def pack_texts(texts: Sequence[bytes]) -> tuple[bytes, bytes]:
    """Pack many short texts as their ends and their bytes, in less time than a list of them."""
    return struct.pack(f">{len(texts)}I", *accumulate(map(len, texts))), b"".join(texts)


def unpack_texts(ends: bytes, data: bytes) -> list[bytes]:
    """Reverse :func:`pack_texts`."""
    places = (0, *struct.unpack_from(f">{len(ends) // 4}I", ends))
    return [data[start:end] for start, end in pairwise(places)]


def pack_rows(rows: Sequence[Sequence[Any]]) -> list[tuple[bytes, bytes]]:
    """Pack rows of texts and numbers below 2**32 by columns, without a Python call for each."""
    return [
        pack_texts(column)
        if type(column[0]) is bytes
        else (struct.pack(f">{len(column)}I", *column), b"")
        for column in zip(*rows, strict=True)
    ]


def unpack_rows(columns: Sequence[Sequence[bytes]], shape: Sequence[type]) -> list[tuple[Any, ...]]:
    """Reverse :func:`pack_rows`.

    :raises ValueError: the rows have another shape.
    """
    unpacked = [
        unpack_texts(head, data)
        if kind is bytes
        else struct.unpack_from(f">{len(head) // 4}I", head)
        for (head, data), kind in zip(columns, shape, strict=bool(columns))
    ]
    return [*zip(*unpacked, strict=True)]


def pack_ids(packet_ids: Collection[int]) -> bytes:
    """Pack packet ids, which takes less time than a list of them."""
    return struct.pack(f">{len(packet_ids)}H", *packet_ids) if packet_ids else b""


def unpack_ids(data: bytes) -> tuple[int, ...]:
    """Reverse :func:`pack_ids`."""
    return struct.unpack_from(f">{len(data) // 2}H", data) if data else ()
