"""The names by which servers recognise an origin: of sources, consumers, and in headers.

nats-server has the same names, so that either server can continue what the other one has begun.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from operator import methodcaller
from typing import TYPE_CHECKING, NamedTuple

from pubsub.jetstream.limits import MAX_SEQ
from pubsub.jetstream.names import HASH_LENGTH
from pubsub.values.digests import short_hash

if TYPE_CHECKING:
    from pubsub.jetstream.streams.config import StreamSource

__all__ = [
    "Delivered",
    "SourcePosition",
    "consumer_id",
    "given_consumer",
    "index_filters",
    "index_name",
    "read_delivered",
    "read_source",
    "source_keys",
    "split_source",
    "write_source",
]

#: separates several filters
_SEPARATOR = "\f"
#: the number of tokens of a reply subject, without and with the domain
_SHORT, _LONG = 9, 11
_LONGEST_NUMBER = 20
#: place, sequence, filters and destinations in ``Nats-Stream-Source``; empty for an invalid value
_SOURCE_KEY = re.compile(rb"([^ ]*) [0-9]{1,%d} ([^ ]* [^ ]*)|" % _LONGEST_NUMBER)
#: nanoseconds are 64 bits with a sign
_LAST_TIME = 2**63 - 1


def _hash(text: str) -> str:
    return short_hash(text, HASH_LENGTH).decode()


def _place(source: StreamSource) -> str:
    """The stream, and a hash of its domain if it is in another one."""
    external = f":{_hash(source.external.api)}" if source.external is not None else ""
    return source.name + external


def index_name(source: StreamSource) -> str:
    """The name of a source among the sources of a stream: place, filters and destinations."""
    given = f":C={_hash(source.consumer.name)}" if source.consumer is not None else ""
    filters, destinations = [source.filter_subject], [""]
    if source.subject_transforms:
        filters = [each.src for each in source.subject_transforms]
        destinations = [each.dest for each in source.subject_transforms]
    parts = (_SEPARATOR.join(each or ">" for each in part) for part in (filters, destinations))
    return " ".join([f"{_place(source)}{given}", *parts])


def index_filters(index: str) -> list[str]:
    """The filters in a result of :func:`index_name`."""
    return index.split(" ")[1].split(_SEPARATOR)


def given_consumer(source: StreamSource) -> str:
    """The place and name of the existing consumer that a source reads from."""
    return f"{_place(source)} {source.consumer.name if source.consumer is not None else ''}"


def consumer_id(stream: str, account: str, domain: str, qualifier: str | None) -> str:
    """The part of a consumer's name that identifies the stream which requests it.

    :param qualifier: see :mod:`~pubsub.jetstream.origins.qualifiers`; ``None`` for a mirror.
    """
    same = _hash(" ".join([stream, account, *([domain] if domain else [])]))
    if qualifier is None:
        return same
    return _hash(f"{same} {qualifier}" if qualifier else same)


class Delivered(NamedTuple):
    """What the reply subject of a message says about its delivery."""

    consumer: bytes
    #: how many times the message was delivered
    times: int
    seq: int
    consumer_seq: int
    #: when the origin stored the message, in nanoseconds since 1970
    time: int
    #: the number of messages that follow
    pending: int


def read_delivered(reply: bytes) -> Delivered | None:
    """Parse the reply subject of a message from a consumer; ``None`` if it is another one."""
    tokens = reply.split(b".")
    if not reply.startswith(b"$JS.ACK.") or (len(tokens) != _SHORT and len(tokens) < _LONG):
        return None
    start = 3 if len(tokens) == _SHORT else 5
    numbers = tokens[start + 1 : start + 6]
    if not all(number.isdigit() and len(number) <= _LONGEST_NUMBER for number in numbers):
        return None
    delivered = Delivered(tokens[start], *map(int, numbers))
    return delivered if delivered.seq <= MAX_SEQ and delivered.time <= _LAST_TIME else None


class SourcePosition(NamedTuple):
    """The origin of a message, as its header ``Nats-Stream-Source`` names it."""

    #: see :func:`index_name`
    source: str
    seq: int
    #: of the origin; a stream that is created again has another one
    identity: str


def write_source(index: str, seq: int, subject: bytes, identity: str) -> bytes:
    """The value of the header ``Nats-Stream-Source``.

    :param subject: the subject in the origin.
    """
    place, middle, end = _parts(index, identity)
    return b"%b%d%b%b%b" % (place, seq, middle, subject, end)


def _parts(index: str, identity: str) -> tuple[bytes, bytes, bytes]:
    """The value without sequence and subject, which are between these parts."""
    place, selection = index.split(" ", 1)
    end = f" {identity}" if identity else ""
    return f"{place} ".encode(), f" {selection} ".encode(), end.encode()


def split_source(index: str, identity: str) -> tuple[bytes, bytes, bytes]:
    """The last line of a header block, in three parts: sequence and subject are between them."""
    place, middle, end = _parts(index, identity)
    return b"Nats-Stream-Source: " + place, middle, end + b"\r\n\r\n"


def source_keys(values: Iterable[bytes]) -> Iterator[object]:
    """For each value of ``Nats-Stream-Source``, a key that is equal for those of the same source,
    and another one if :func:`read_source` refuses the value. There is no Python code for each."""
    return map(methodcaller("groups"), map(_SOURCE_KEY.match, values))


def read_source(value: bytes) -> SourcePosition | None:
    """Parse the header ``Nats-Stream-Source``; ``None`` for an older form without filters."""
    key = _SOURCE_KEY.match(value)
    if key is None or not key[0]:
        return None
    fields = value.decode(errors="replace").split(" ")
    index = " ".join([fields[0], fields[2], fields[3]])
    return SourcePosition(index, int(fields[1]), fields[5] if len(fields) > 5 else "")
