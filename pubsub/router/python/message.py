"""A message: the parsed and checked fields of a PUB or HPUB line, and its path."""

from __future__ import annotations

from pubsub.errors import (
    ClientFault,
    LineBreakInSubject,
    MalformedArguments,
    MaximumPayloadViolation,
    go_quote,
)
from pubsub.router.subjects import has_line_break

__all__ = ["Message", "parse_hpub", "parse_pub", "parse_size", "split_fields"]

#: A size has at most nine digits: 999 MB, more than any limit allows.
MAX_SIZE_DIGITS = 9


class Message:
    """The line in front of a payload, and the path of the message so far.

    :ivar header_size: bytes of the payload that are its header block; 0 for none.
    :ivar size: bytes of the payload, header block included.
    :ivar header_digits: ``header_size`` as the publisher wrote it, which is forwarded unchanged.
    :ivar size_digits: the same for ``size``.
    :ivar via: the exports of the imports that the message came through.
    :ivar share: whether the first import has ``share``.
    :ivar located: whether the first import has no ``share``, but a later one may see the
        requester's location.
    :ivar answer: whether this is an imported service's answer, just returned through the import.
    :ivar on_behalf: whether only ``allow_responses`` has permitted it, or an earlier import has
        found that it is sent on a user's behalf.
    :ivar queues: the queue groups that the sending server has chosen this server for.
    :ivar any_queue: whether all queue groups are served if ``queues`` is empty.
    :ivar origin: the cluster of the leaf node that sent the message to the sending server.
    :ivar returned: whether this is the answer to a request of this cluster, received through a
        gateway.
    """

    __slots__ = (
        "answer", "any_queue", "header_digits", "header_size", "located", "on_behalf", "origin",
        "queues", "reply", "returned", "share", "size", "size_digits", "subject", "via",
    )  # fmt: skip

    def __init__(
        self,
        subject: bytes,
        reply: bytes,
        size: int,
        size_digits: bytes,
        header_size: int = 0,
        header_digits: bytes = b"",
    ) -> None:
        self.subject = subject
        self.reply = reply
        self.size = size
        self.size_digits = size_digits
        self.header_size = header_size
        self.header_digits = header_digits
        self.via: tuple[object, ...] = ()
        self.share = False
        self.located = False
        self.answer = self.on_behalf = False
        self.queues: tuple[bytes, ...] = ()
        self.any_queue = False
        self.origin = b""
        self.returned = False

    @classmethod
    def of(cls, subject: bytes, reply: bytes, headers: bytes, payload: bytes) -> Message:
        """A message that was not received from a connection."""
        size = len(headers) + len(payload)
        digits = b"%d" % len(headers) if headers else b""
        return cls(subject, reply, size, b"%d" % size, len(headers), digits)

    def delivered_on(self, subject: bytes) -> Message:
        """A copy of the message for delivery on another subject."""
        changed = Message(
            subject, self.reply, self.size, self.size_digits, self.header_size, self.header_digits
        )
        changed.copy_path_of(self)
        return changed

    def copy_path_of(self, other: Message) -> None:
        """Copy the fields that describe the path of ``other``."""
        self.via, self.share, self.located = other.via, other.share, other.located
        self.answer, self.any_queue = other.answer, other.any_queue
        self.queues, self.origin = other.queues, other.origin
        self.returned, self.on_behalf = other.returned, other.on_behalf

    def through_import(self, subject: bytes, reply: bytes, export: object) -> Message:
        """The message on the other side of an import."""
        changed = self.delivered_on(subject)
        changed.reply = reply
        changed.via = (*self.via, export)
        # A server that names no groups does not know the groups on this side.
        changed.answer, changed.any_queue = False, True
        changed.returned = False
        return changed


def parse_size(digits: bytes) -> int:
    """The value of 1-9 ASCII digits, -1 for anything else."""
    if len(digits) > MAX_SIZE_DIGITS or not digits.isdigit():
        return -1
    return int(digits)


def split_fields(argument: bytes, separators: bytes) -> list[bytes]:
    """The fields between any number of ``separators``."""
    for other in separators[1:]:
        argument = argument.replace(bytes((other,)), separators[:1])
    return [field for field in argument.split(separators[:1]) if field]


def parse_pub(argument: bytes, max_payload: int) -> Message:
    """``<subject> [reply] <size>``.

    :raises MalformedArguments: not 2 or 3 fields, or not a size.
    :raises LineBreakInSubject: a subject has CR or LF.
    :raises MaximumPayloadViolation: larger than ``max_payload`` (-1 for any size).
    """
    fields = split_fields(argument, b" \t")
    if len(fields) not in (2, 3):
        raise _malformed("processPub Parse Error", argument)
    reply = fields[1] if len(fields) == 3 else b""
    size = parse_size(fields[-1])
    if size < 0:
        raise _malformed("processPub Bad or Missing Size", argument)
    _check(argument, size, max_payload)
    return Message(fields[0], reply, size, fields[-1])


def parse_hpub(argument: bytes, max_payload: int) -> Message:
    """``<subject> [reply] <header size> <total size>``; raises as :func:`parse_pub`."""
    fields = split_fields(argument, b" \t")
    if len(fields) not in (3, 4):
        raise _malformed("processHeaderPub Parse Error", argument)
    reply = fields[1] if len(fields) == 4 else b""
    header_size, size = parse_size(fields[-2]), parse_size(fields[-1])
    if header_size < 0:
        raise _malformed("processHeaderPub Bad or Missing Header Size", argument)
    if size < 0:
        raise _malformed("processHeaderPub Bad or Missing Total Size", argument)
    if header_size > size:
        raise _malformed("processHeaderPub Header Size larger then TotalSize", argument)
    _check(argument, size, max_payload)
    return Message(fields[0], reply, size, fields[-1], header_size, fields[-2])


def _check(argument: bytes, size: int, max_payload: int) -> None:
    if has_line_break(argument):
        raise LineBreakInSubject(argument)
    if max_payload != -1 and size > max_payload:
        raise MaximumPayloadViolation(f"{size} vs {max_payload}")


def _malformed(what: str, argument: bytes) -> ClientFault:
    return MalformedArguments(f"{what}: {go_quote(argument)}")
