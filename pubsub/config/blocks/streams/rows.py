"""The rows of the blocks ``streams`` and ``buckets``."""

from __future__ import annotations

from pubsub.config.row import Option
from pubsub.config.row import ValueKind as K

__all__ = ["ROWS"]

ROWS = tuple(
    Option(place + name, K.MAP, text, own=True, reloadable=True, attribute=None if place else "")
    for place in ("", "accounts.*.")
    for name, text in (
        ("streams", "Streams and their consumers by name, which the server creates and updates"),
        ("buckets", "Key-value buckets by name, which the server creates and updates"),
    )
)
