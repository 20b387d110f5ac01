"""Reads single messages, and which sequences a stream has. It needs no consumer for that."""

from __future__ import annotations

from base64 import b64decode
from collections.abc import AsyncIterator, Iterable
from itertools import islice
from typing import TYPE_CHECKING

from pubsub.admin.move.contents import contents_of
from pubsub.admin.move.side import MoveFailed
from pubsub.jetstream import errors
from pubsub.jetstream.backups.archive import ArchiveEntry
from pubsub.jetstream.backups.contents import Removal
from pubsub.jetstream.fields import parse_moment
from pubsub.jetstream.store.files.ranges import SequenceRanges
from pubsub.jetstream.streams import headers as h
from pubsub.store_interfaces import StoredMessage
from pubsub.wire.headers import get_header

if TYPE_CHECKING:
    from pubsub.admin.move.side import Fields, Side
    from pubsub.admin.move.streams import DescribedStream

__all__ = ["has_only_markers", "messages_at", "next_message", "sequences_of", "within", "without"]

#: The most deleted sequences to request in one info, which then has about 20 MB.
_MOST_DELETED = 2_000_000
#: The requests in flight, and the bytes of their messages: in base64, below ``max_pending``.
_WINDOW, _WINDOW_BYTES = 256, 40 * 2**20
#: Those bytes if the next messages are as large as the last ones. Decoding triples them.
_USUAL_BYTES = 4 * 2**20


def _entry(message: Fields) -> ArchiveEntry:
    headers, payload = b64decode(message.get("hdrs") or ""), b64decode(message.get("data") or "")
    time = parse_moment(message["time"])
    return ArchiveEntry(message["subject"].encode(), time, message["seq"], headers, payload)


async def next_message(side: Side, name: str, seq: int, subject: str = ">") -> ArchiveEntry | None:
    """The first message at or after a sequence."""
    try:
        answer = await side.api(f"STREAM.MSG.GET.{name}", seq=max(seq, 1), next_by_subj=subject)
    except MoveFailed as error:
        if error.code == errors.NO_MESSAGE_FOUND.number:
            return None
        raise
    return _entry(answer["message"])


async def messages_at(side: Side, name: str, seqs: Iterable[int]) -> AsyncIterator[ArchiveEntry]:
    """Those of some messages that still exist, in ascending order."""
    rest, most = iter(seqs), max(1, min(_WINDOW, _WINDOW_BYTES // side.client.max_payload))
    # many callers need only the first one
    window = 1
    while bodies := [b'{"seq":%d}' % seq for seq in islice(rest, window)]:
        answers = await side.api_all(
            f"STREAM.MSG.GET.{name}", bodies, errors.NO_MESSAGE_FOUND.number
        )
        for answer in sorted(answers, key=lambda each: each["message"]["seq"]):
            yield _entry(answer["message"])
        largest = max((len(each["message"].get("data") or "") for each in answers), default=0)
        window = min(most, _USUAL_BYTES // (largest + 1) + 1)


def within(seqs: SequenceRanges, first: int, last: int) -> SequenceRanges:
    """Those from one sequence to another."""
    return SequenceRanges((max(low, first), min(high, last)) for low, high in seqs.pairs())


def without(seqs: SequenceRanges, others: SequenceRanges) -> SequenceRanges:
    """The difference, in linear time."""
    result, rest = SequenceRanges(), others.pairs()[::-1]
    for first, last in seqs.pairs():
        result.add(first, last)
        while rest and rest[-1][1] <= last:
            result.discard(*rest.pop())
        if rest:
            result.discard(*rest[-1])
    return result


async def sequences_of(side: Side, stream: DescribedStream) -> SequenceRanges:
    """The messages of a stream when it was described, perhaps without those removed since."""
    first, last, count = (stream.state[key] for key in ("first_seq", "last_seq", "messages"))
    if count in (0, last - first + 1):
        return SequenceRanges([(first, last)] if count else ())
    # no sequence is used twice, so the same numbers mean the same messages
    state = stream.info["created"], first, last, count
    if (known := side.sequences.get(stream.name)) is not None and known[0] == state:
        return known[1]
    found = SequenceRanges()
    if last - first - count < _MOST_DELETED:
        latest = (await side.api(f"STREAM.INFO.{stream.name}", deleted_details=True))["state"]
        start = latest["first_seq"] if latest["messages"] else last + 1
        for seq in (*sorted(latest.get("deleted") or ()), last + 1):
            if seq > start:
                found.add(start, seq - 1)
            start = max(start, seq + 1)
    else:
        async for content in contents_of(side, stream.name, joined=False):
            if isinstance(content, StoredMessage):
                found.add(content.seq, content.seq)
            elif isinstance(content, Removal):
                for pair in content.ranges:
                    found.discard(*pair)
    found = within(found, first, last)
    side.sequences[stream.name] = state, found
    return found


async def has_only_markers(side: Side, stream: DescribedStream, after: int) -> bool:
    """Whether a stream has stored nothing after a sequence but the markers of expired subjects."""
    last, has_markers = stream.state["last_seq"], stream.config.get("subject_delete_marker_ttl")
    if last <= after or not (has_markers or stream.origins):
        return bool(last == after)
    seqs = within(await sequences_of(side, stream), after + 1, last)
    if not has_markers and len(seqs) < last - after:
        return False
    async for message in messages_at(side, stream.name, seqs):
        if message.payload or get_header(message.headers, h.MARKER_REASON) != b"MaxAge":
            return False
    return True
