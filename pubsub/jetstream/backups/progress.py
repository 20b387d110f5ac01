"""The state of a consumer in archives, in the JSON format of nats-server (``ConsumerState``).

It can contain a million messages, so it is converted in steps.

nats-server would take the messages that wait for their keys as delivered. So it gets such a state
at its ack floor, and the exact one is in a field of ours.
"""

from __future__ import annotations

import re
from array import array
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

from pubsub.jetstream.consumers.key_rule import is_mark
from pubsub.jetstream.limits import MAX_DELIVERIES, MAX_SEQ
from pubsub.router.large_dicts import SequenceDict
from pubsub.steps import current_items, for_each
from pubsub.store_interfaces import ConsumerProgress, PendingAck
from pubsub.wire.gojson import InvalidJson

if TYPE_CHECKING:
    from pubsub.steps import Steps
    from pubsub.store_interfaces import IConsumerStore

__all__ = [
    "EXACT_STATE",
    "ProgressCopy",
    "at_floor",
    "copy_progress",
    "has_exact_state",
    "has_marks",
    "progress_to_json",
    "read_pending",
    "read_redelivered",
    "store_progress",
]

#: The field of a saved consumer that replaces ``state`` if messages wait for their keys.
EXACT_STATE = "state_with_keys"
_PAIR = b'{"consumer_seq":%d,"stream_seq":%d}'
_PENDING = b'"pending":{'
#: one of them: the stream sequence, the consumer sequence, and the time of the delivery
_ACK = re.compile(rb'"(\d{1,19})":\{"Sequence":(\d{1,19}),"Timestamp":(-?\d{1,19})\}(,?)')
_REDELIVERED = b'"redelivered":{'
#: one of them: the stream sequence, and the number of deliveries after the first one
_AGAIN = re.compile(rb'"(\d{1,19})":(\d{1,19})(?=[,}])(,?)')
#: nanoseconds are 64 bits with a sign
_LAST_TIME = 2**63 - 1
#: The type of the array with three numbers for each message: signed, 64 bits.
_NUMBER = "q"
#: The numbers to process in one step, and before a commit.
_STEP, _COMMIT = 3 * 64, 3 * 4096
#: The bytes to search in one step.
_SEARCHED = 1024 * 1024
#: The number of messages in one piece of the text.
_MEMBERS = 256


def _seq(value: Any) -> int:
    """Read a sequence or a count.

    :raises ValueError: it is negative, or the numbers after it do not fit into 64 bits.
    """
    number = int(value)
    if not 0 <= number <= MAX_SEQ:
        raise ValueError(f"{number} is not a valid sequence")
    return number


class ProgressCopy(NamedTuple):
    """The progress of a consumer at one time. Arrays grow without delay, and are freed at once."""

    #: both with a consumer sequence and a stream sequence
    delivered: tuple[int, int]
    ack_floor: tuple[int, int]
    #: for each pending message: stream sequence, consumer sequence, time of the delivery
    pending: array[int]
    #: for each redelivered message: stream sequence, number of deliveries after the first one
    redelivered: array[int]


def copy_progress(kept: IConsumerStore, last: int) -> Steps[ProgressCopy]:
    """Copy the state, without messages after the sequence ``last``. The consumer may go on
    meanwhile."""
    while True:
        progress = kept.progress()
        copy = yield from _copy(progress, last)
        current = kept.progress().pending
        # A store may return a copy each time. Otherwise, the progress was replaced, and the old one
        # may have been freed in part.
        if current is progress.pending or current is not kept.progress().pending:
            return copy


def _copy(progress: ConsumerProgress, last: int) -> Steps[ProgressCopy]:
    # later deliveries may be added meanwhile
    last = min(last, progress.delivered[1])
    delivered, floor = (
        (pair[0], min(pair[1], last)) for pair in (progress.delivered, progress.ack_floor)
    )
    copy = ProgressCopy(delivered, floor, array("Q"), array("Q"))

    def add_pending(item: tuple[int, PendingAck]) -> None:
        seq, ack = item
        if seq <= last:
            # a message may have been delivered again meanwhile
            time = min(ack.time, _LAST_TIME)
            copy.pending.extend((seq, min(ack.consumer_seq, delivered[0]), time))

    def add_again(item: tuple[int, int]) -> None:
        seq, count = item
        # a message that was given up after one delivery is neither pending nor acknowledged
        if seq <= last and (count > 1 or (count and seq not in progress.pending)):
            copy.redelivered.extend((seq, count - 1))

    yield from for_each(current_items(progress.pending), add_pending)
    yield from for_each(current_items(progress.redelivered), add_again)
    return copy


def has_marks(progress: ProgressCopy) -> Steps[bool]:
    """Whether messages wait for their keys."""
    for at in range(2, len(progress.pending), _COMMIT):
        if any(map(is_mark, progress.pending[at : at + _COMMIT : 3])):
            return True
        yield
    return False


def has_exact_state(text: bytes) -> bool:
    """Whether a saved consumer has the field :data:`EXACT_STATE`."""
    return b'"%b":{' % EXACT_STATE.encode() in text


def at_floor(progress: ProgressCopy) -> ProgressCopy:
    """The state of a consumer that delivers all messages after its ack floor again."""
    floor = progress.delivered[0], progress.ack_floor[1]
    return ProgressCopy(floor, floor, array("Q"), array("Q"))


def progress_to_json(progress: ProgressCopy) -> Steps[list[bytes]]:
    """Encode the state, and return the pieces of the text."""
    pieces = [
        b'{"delivered":%b,"ack_floor":%b' % (_PAIR % progress.delivered, _PAIR % progress.ack_floor)
    ]
    for name, member, numbers in (
        (b"pending", b'"%d":{"Sequence":%d,"Timestamp":%d}', progress.pending),
        (b"redelivered", b'"%d":%d', progress.redelivered),
    ):
        width = member.count(b"%d")
        for at in range(0, len(numbers), _MEMBERS * width):
            part = tuple(numbers[at : at + _MEMBERS * width])
            start = b"," if at else b',"%b":{' % name
            pieces.append(start + b",".join([member] * (len(part) // width)) % part)
            yield
        if numbers:
            pieces.append(b"}")
    return [*pieces, b"}"]


def read_pending(text: bytes) -> Steps[tuple[bytes, array[int]]]:
    """Read the pending messages of a consumer in an archive.

    Decoded JSON objects would need a gigabyte for a million messages.

    :param text: may be a ``bytearray``, and then the result is one.
    :returns: the text without them, and their numbers. If they are written in an unusual way, they
        stay in the text.
    """
    return _read_members(text, _PENDING, _ACK)


def read_redelivered(text: bytes) -> Steps[tuple[bytes, array[int]]]:
    """The same for the redelivered messages."""
    return _read_members(text, _REDELIVERED, _AGAIN)


def _read_members(
    text: bytes, name: bytes, member: re.Pattern[bytes]
) -> Steps[tuple[bytes, array[int]]]:
    start = -1
    for at in range(0, len(text), _SEARCHED):
        start = text.find(name, at, at + _SEARCHED + len(name))
        if start >= 0:
            break
        yield
    if start < 0:
        return text, array(_NUMBER)
    start = at = start + len(name)
    found, more = array(_NUMBER), b","
    while more:
        each = member.match(text, at)
        if each is None:
            return text, array(_NUMBER)
        *numbers, more = each.groups()
        try:
            found.extend(map(int, numbers))
        except OverflowError:
            raise InvalidJson("invalid consumer state: a number is too large") from None
        at = each.end()
        if len(found) % _STEP == 0:
            yield
    if isinstance(text, bytearray):
        del text[start:at]
        return text, found
    return text[:start] + text[at:], found


def store_progress(
    state: Mapping[str, Any],
    pending: array[int],
    store: IConsumerStore,
    commit: Callable[[], object],
    redelivered: Sequence[int] = (),
) -> Steps[None]:
    """Write the state of a consumer to its store.

    :param state: the decoded state; ``pending``: the messages from :func:`read_pending`.
    :param commit: called several times, since a large commit would take long.
    :param redelivered: the messages from :func:`read_redelivered`.
    :raises InvalidJson: the state is not valid.
    """
    again: SequenceDict[int] = SequenceDict()

    def add_pending(item: tuple[str, Mapping[str, int]]) -> None:
        seq, ack = item
        pending.extend((int(seq), int(ack["Sequence"]), int(ack["Timestamp"])))

    def add_again(item: tuple[str | int, int]) -> None:
        again[_seq(item[0])] = min(_seq(item[1]) + 1, MAX_DELIVERIES)

    try:
        delivered, floor = (
            (_seq(pair["consumer_seq"]), _seq(pair["stream_seq"]))
            for pair in (state["delivered"], state["ack_floor"])
        )
        yield from for_each((state.get("pending") or {}).items(), add_pending)
        yield from for_each((state.get("redelivered") or {}).items(), add_again)
        numbers = iter(redelivered)
        yield from for_each(zip(numbers, numbers, strict=True), add_again)
    except (KeyError, TypeError, ValueError, OverflowError, AttributeError) as error:
        raise InvalidJson(f"invalid consumer state: {error}") from None
    store.replace(ConsumerProgress(floor, floor))
    for at in range(0, len(pending), 3):
        seq, consumer_seq, time = pending[at : at + 3]
        if seq < 0 or consumer_seq < 0:
            raise InvalidJson(f"invalid consumer state: message {seq}, delivery {consumer_seq}")
        # a mark can precede the first delivery, and stores keep nothing with the number 0
        consumer_seq = consumer_seq or int(is_mark(time))
        store.delivered(consumer_seq, seq, max(time, 0), again.pop(seq, 1))
        if at % _STEP == 0:
            yield
        if at % _COMMIT == 0:
            commit()
    yield from for_each(again.items(), lambda item: store.given_up(*item, floor))
    # the last delivery may be acknowledged already
    store.passed(*delivered)
    store.acknowledged((), floor)
