"""What a reader needs to know about a stream to notice gaps, and that it was replaced.

A request to create a consumer asks for it with a header, whose value is the identity that the
reader knows, if any, and may go on with its position, and the sequence and time of its last
message. So the reader needs no further permission, and the answer fits its consumer.
"""

from __future__ import annotations

import re
from typing import NamedTuple

__all__ = ["EXTENT", "StreamExtent"]

EXTENT = b"Pubsub-Stream-Extent"
_VALUE = re.compile(rb"(\d{1,20}) (\d{1,20}) (\d{1,20}) ?(\w{0,64})")


class StreamExtent(NamedTuple):
    """The value of the header in the answer."""

    #: the sequence up to which all is dropped; 0 if acknowledgements remove messages, too
    dropped: int
    last: int
    #: the sequence up to which this is the stream that the reader knows
    shared: int
    identity: bytes = b""

    def to_bytes(self) -> bytes:
        """Format the value."""
        return b"%d %d %d %b" % self

    @classmethod
    def parse(cls, value: bytes) -> StreamExtent | None:
        """Return ``None`` for another value."""
        found = _VALUE.match(value)
        return cls(int(found[1]), int(found[2]), int(found[3]), found[4]) if found else None
