"""Combines consecutive messages in the progress of a consumer.

A consumer often delivers many consecutive messages at the same time, and gets acknowledgements for
all of them. A *run* of such messages takes as much space as one.
"""

from __future__ import annotations

import struct
from array import array
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import chain, count, groupby, repeat
from operator import rshift, sub
from typing import TYPE_CHECKING

from pubsub.jetstream.extensions import COMPILED

if TYPE_CHECKING:
    from pubsub.store_interfaces import PendingAck

__all__ = [
    "LAST_IN_RUNS",
    "acknowledged_runs",
    "add_delivered",
    "each_acknowledged",
    "each_delivered",
    "last_acknowledged",
    "messages_in_runs",
    "pending_runs",
]

#: The place of the number of further messages: above the count of deliveries, and above the
#: sequence of an acknowledged message.
_MORE_DELIVERED = 32
_MORE_ACKNOWLEDGED = 48
#: The highest sequence of an acknowledged message that a run can contain. A stream with a huge
#: ``first_seq`` has higher ones; its consumers write their complete progress instead.
LAST_IN_RUNS = (1 << _MORE_ACKNOWLEDGED) - 1
#: The maximum number of further acknowledged messages.
_LONGEST = 0xFFFF


def add_delivered(
    numbers: list[int], seq: int, consumer_seq: int, time: int, count: int, length: int = 1
) -> None:
    """Add deliveries of consecutive messages, if possible to the run at the end.

    :param numbers: four for each run: stream sequence and consumer sequence of the first message,
        time, and the count of deliveries with the number of further messages.
    :param length: the number of messages.
    """
    if numbers:
        first, first_delivery, last_time, last = numbers[-4:]
        known = (last >> _MORE_DELIVERED) + 1
        expected = first + known, first_delivery + known, last_time, last & 0xFFFFFFFF
        if expected == (seq, consumer_seq, time, count):
            numbers[-1] += length << _MORE_DELIVERED
            return
    numbers += (seq, consumer_seq, time, count + (length - 1 << _MORE_DELIVERED))


def pending_runs(pending: Mapping[int, PendingAck], counts: Mapping[int, int]) -> bytes:
    """Encode all pending messages, and those that are not pending any more but whose deliveries are
    counted, with four numbers of 64 bits for each run."""
    seqs = [*pending, *(seq for seq in counts if seq not in pending)]
    # a column at a time, since a consumer can have a million pending messages
    deliveries = array("Q", chain.from_iterable(pending.values()))
    given_up = array("Q", bytes(8 * (len(seqs) - len(pending))))
    columns = zip(
        map(sub, seqs, count()),
        map(sub, deliveries[0::2] + given_up, count()),
        deliveries[1::2] + given_up,
        map(counts.get, seqs, repeat(1)),
        strict=True,
    )
    numbers: list[int] = []
    at = 0
    for (seq, consumer_seq, time, times), run in groupby(columns):
        length = len([*run])
        numbers += (seq + at, consumer_seq + at, time, times + (length - 1 << _MORE_DELIVERED))
        at += length
    return struct.pack(f"<{len(numbers)}Q", *numbers)


def each_delivered(numbers: Sequence[int]) -> Iterator[tuple[int, int, int, int]]:
    """The messages in these runs: stream sequence, consumer sequence, time, count of deliveries."""
    for at in range(0, len(numbers), 4):
        seq, consumer_seq, time, last = numbers[at : at + 4]
        for more in range((last >> _MORE_DELIVERED) + 1):
            yield seq + more, consumer_seq + more, time, last & 0xFFFFFFFF


def acknowledged_runs(seqs: Iterable[int]) -> list[int]:
    """Encode the sequences of acknowledged messages, with one number for each run."""
    found: list[int] = []
    following = length = 0
    for seq in sorted(seqs):
        if seq == following and length <= _LONGEST:
            found[-1] += 1 << _MORE_ACKNOWLEDGED
            length += 1
        else:
            found.append(seq)
            length = 1
        following = seq + 1
    return found


def each_acknowledged(numbers: Iterable[int]) -> Iterator[int]:
    """The sequences in these runs."""
    for number in numbers:
        first = number & (1 << _MORE_ACKNOWLEDGED) - 1
        yield from range(first, first + (number >> _MORE_ACKNOWLEDGED) + 1)


def messages_in_runs(delivered: Sequence[int], acknowledged: Sequence[int]) -> int:
    """The number of messages in runs of deliveries and of acknowledgements."""
    more: int = sum(map(rshift, delivered[3::4], repeat(_MORE_DELIVERED)))
    more += sum(map(rshift, acknowledged, repeat(_MORE_ACKNOWLEDGED)))
    return len(delivered) // 4 + len(acknowledged) + more


def last_acknowledged(numbers: Sequence[int]) -> int:
    """The highest sequence in these runs, of which there is at least one."""
    return (numbers[-1] & (1 << _MORE_ACKNOWLEDGED) - 1) + (numbers[-1] >> _MORE_ACKNOWLEDGED)


if COMPILED and not TYPE_CHECKING:
    from pubsub.jetstream.native.runs import acknowledged_runs, add_delivered, pending_runs
