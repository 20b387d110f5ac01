"""Reads one header of many stored messages, without Python code for each if they are in files.

A stream that starts finds its message ids, TTLs and positions in sources that way.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from itertools import compress
from typing import TYPE_CHECKING, NamedTuple

from pubsub.jetstream.extensions import COMPILED
from pubsub.jetstream.store.files.stream import FileStream
from pubsub.store_interfaces import StoreFailed
from pubsub.wire.headers import get_of_each

if TYPE_CHECKING:
    from pubsub.store_interfaces import IStreamStore

__all__ = ["HeaderValues", "each_part", "read_part", "values_in"]

#: The number of messages that are loaded one by one in a step.
_MESSAGES = 32


class HeaderValues(NamedTuple):
    """The messages in which a header is not empty, in the order of the stream."""

    seqs: Sequence[int]
    times: Sequence[int]
    values: Sequence[bytes]


def values_in(
    name: bytes, seqs: Sequence[int], times: Sequence[int], headers: Sequence[bytes]
) -> HeaderValues:
    """Find the first header of a name in the header blocks of some messages."""
    found, values = get_of_each(headers, name)
    return HeaderValues(
        [*compress(compress(seqs, found), values)],
        [*compress(compress(times, found), values)],
        [*filter(None, values)],
    )


def read_part(
    store: IStreamStore, name: bytes, seqs: range, *, strict: bool = True
) -> tuple[HeaderValues, range]:
    """Read a header of the first messages in a range; also return the rest of the range.

    :param strict: false to pass over messages that cannot be read, and not only over lost ones.
    :raises StoreFailed: a message cannot be read at present.
    """
    if COMPILED and type(store) is FileStream:
        first = store.next_seq(None, seqs.start) or seqs.stop
        if first >= seqs.stop:
            return HeaderValues((), (), ()), range(0)
        end = min(seqs.stop, store.last_seq + 1)
        own, times, values, following = store.read_header(name, first, end)
        if following > first:
            return HeaderValues(own, times, values), range(following, seqs.stop)
    found, following = store.search(None, max(seqs.start, 1), _MESSAGES)
    own, times, headers = [], [], []
    for seq in found[: bisect_left(found, seqs.stop)]:
        try:
            message = store.load(seq)
        except StoreFailed:
            if strict and seq not in store.lost:
                raise
            continue
        if message is not None:
            own.append(seq)
            times.append(message.time)
            headers.append(message.headers)
    return values_in(name, own, times, headers), range(following or seqs.stop, seqs.stop)


def each_part(store: IStreamStore, name: bytes, seqs: range) -> Iterator[HeaderValues]:
    """Read a header of the messages in a range. The stream may change between two parts."""
    while seqs:
        found, seqs = read_part(store, name, seqs)
        yield found
