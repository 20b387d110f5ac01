"""The contents of a saved stream, whatever the format in which it was saved."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple, TypeAlias

from pubsub.store_interfaces import StoredMessage

__all__ = [
    "Content",
    "Creation",
    "InvalidArchive",
    "MessageRun",
    "Removal",
    "SavedConsumer",
    "SavedRecord",
    "SequenceRange",
]


class InvalidArchive(ValueError):
    """The data is damaged, or is not an archive."""


class SequenceRange(NamedTuple):
    """The first and the last sequence of the stream. It comes before the messages, or after
    them."""

    first: int
    last: int
    #: the time of the last message, which may be deleted; 0 if unknown
    time: int = 0


class MessageRun(NamedTuple):
    """The entries of valid messages in an archive, in their order; their number; and the first and
    the last of their sequences."""

    entries: bytes
    messages: int
    first: int
    last: int


class Removal(NamedTuple):
    """Messages that were deleted: the first and the last sequence of each range.

    :ivar last: messages up to this sequence may still follow, and be among them.
    """

    ranges: Iterable[tuple[int, int]]
    last: int = 0


class SavedConsumer(NamedTuple):
    """A consumer.

    :ivar text: a JSON object with its ``config``, and its progress as ``state``.
    """

    name: bytes
    text: bytes


class Creation(NamedTuple):
    """When the saved stream was created, in nanoseconds since 1970."""

    time: int


class SavedRecord(NamedTuple):
    """A record of the server, see ``store/server_records.py``.

    :ivar position: what its store keeps as the last delivery.
    :ivar pending: three numbers for each pending message, as in ``progress.ProgressCopy``.
    """

    name: str
    data: bytes
    position: tuple[int, int] = (0, 0)
    pending: Sequence[int] = ()


#: Messages are in the order of the stream.
Content: TypeAlias = (
    StoredMessage | MessageRun | SequenceRange | Removal | SavedConsumer | Creation | SavedRecord
)
