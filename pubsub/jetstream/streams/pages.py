"""Several messages for one direct get, in the order of their sequences."""

from __future__ import annotations

from typing import TYPE_CHECKING

from pubsub.jetstream.fields import render_moment
from pubsub.jetstream.status import status
from pubsub.router.subjects import escape_line_breaks

if TYPE_CHECKING:
    from pubsub.store_interfaces import StoredMessage

__all__ = ["Answer", "AnswerPage", "place_headers"]

#: The payload and the headers of an answer.
Answer = tuple[bytes, bytes]


def place_headers(stream: str, message: StoredMessage, *more: tuple[bytes, int]) -> bytes:
    """The headers of an answer: those of the message, its place in the stream, and others."""
    fields = (
        (b"Nats-Stream", stream.encode()),
        (b"Nats-Subject", escape_line_breaks(message.subject)),
        (b"Nats-Sequence", b"%d" % message.seq),
        (b"Nats-Time-Stamp", render_moment(message.time).encode()),
        *((name, b"%d" % value) for name, value in more),
    )
    start = message.headers[:-2] or b"NATS/1.0\r\n"
    return start + b"".join([b"%b: %b\r\n" % field for field in fields]) + b"\r\n"


class AnswerPage:
    """The progress of such a request.

    :ivar wanted: how many more messages the client wants.
    :ivar room: how many more bytes. The message that exceeds it is still sent.
    :ivar left: the number of selected messages that follow.
    :ivar last: the sequence of the last message, 0 before the first.
    :ivar plain: whether answers have no headers.
    """

    def __init__(self, stream: str, wanted: int, room: int, left: int, *, plain: bool) -> None:
        self._stream = stream
        self.wanted = wanted
        self.room = room
        self.left = left
        self.last = 0
        self.plain = plain

    @property
    def is_full(self) -> bool:
        """Whether no further message is sent."""
        return self.wanted <= 0 or self.room <= 0

    def add(self, message: StoredMessage) -> Answer:
        """Add the next message, and return its answer."""
        self.left -= 1
        headers = b""
        if not self.plain:
            more = (b"Nats-Num-Pending", self.left), (b"Nats-Last-Sequence", self.last)
            headers = place_headers(self._stream, message, *more)
        self.wanted -= 1
        self.room -= len(message.subject) + len(message.headers) + len(message.payload)
        self.last = message.seq
        return message.payload, headers

    def end(self, *more: tuple[bytes, bytes]) -> Answer:
        """The final status."""
        fields = (
            (b"Nats-Num-Pending", b"%d" % self.left),
            (b"Nats-Last-Sequence", b"%d" % self.last),
        )
        return b"", status(204, "EOB", *fields, *more)
