"""Finds out whether a copy has messages that it did not get from its original.

A message that was copied and then removed at the source does not count: a move carries removals
over, or a work queue would hand out finished jobs again. In doubt, a copy has messages of its own.
"""

from __future__ import annotations

import hashlib
from collections import Counter
from collections.abc import AsyncIterator
from typing import TYPE_CHECKING

from pubsub.admin.move.contents import SOURCED
from pubsub.admin.move.messages import has_only_markers, next_message
from pubsub.admin.move.side import MoveFailed
from pubsub.jetstream import errors
from pubsub.jetstream.fields import parse_moment
from pubsub.values.mqtt_streams import STATE_STREAM

if TYPE_CHECKING:
    from pubsub.admin.move.side import Side
    from pubsub.admin.move.streams import DescribedStream
    from pubsub.jetstream.backups.archive import ArchiveEntry

__all__ = ["own_messages"]

#: The messages to compare on each side. Each takes a request, so that is about a minute.
_MOST = 100_000
#: Queued messages and sessions. The session store rewrites its other records without any client.
_OF_DEVICES = ("m.>", "d.>", "s.>")
_OWN = "has got messages of its own"


def _identity(message: ArchiveEntry) -> bytes:
    headers, is_sourced = SOURCED.subn(rb"\1", message.headers)
    # each side gives a message from a source its own sequence and time
    place = () if is_sourced else (message.seq, message.time)
    fields = place, message.name, headers, message.payload
    return hashlib.sha256(repr(fields).encode()).digest()


async def _identities(side: Side, name: str, after: int) -> AsyncIterator[bytes]:
    for _ in range(_MOST):
        if (message := await next_message(side, name, after + 1)) is None:
            return
        after = message.seq
        yield _identity(message)
    text = "its copy may have messages of its own: there are too many new ones to compare"
    raise MoveFailed(text, errors.STREAM_NAME_EXIST.number)


async def _source_has_all(source: Side, target: Side, name: str, after: int) -> bool:
    """Whether the original has each message of the copy after a sequence, in any order."""
    originals, unmatched = _identities(source, name, after), Counter[bytes]()
    async for wanted in _identities(target, name, after):
        while not unmatched[wanted]:
            if (found := await anext(originals, None)) is None:
                return False
            unmatched[found] += 1
        unmatched[wanted] -= 1
    return True


async def _has_diverged(source: Side, target: Side, copy: DescribedStream, last: int) -> bool:
    """Whether a sequence up to ``last`` was used twice, as after the source has lost data."""
    newest = min(last, copy.state["last_seq"])
    for seq in {newest, min(newest, copy.state["first_seq"])}:
        if (ours := await next_message(source, copy.name, seq)) is not None and ours.seq <= last:
            theirs = await next_message(target, copy.name, ours.seq)
            if theirs and theirs.seq == ours.seq and _identity(theirs) != _identity(ours):
                return True
    return False


async def own_messages(
    source: Side, target: Side, stream: DescribedStream, copy: DescribedStream
) -> str:
    """What deleting a copy would lose, as words that follow "its copy"; ``""`` if nothing."""
    mark, name = copy.mark, copy.name
    assert mark is not None
    after = copy.copied
    if copy.state["messages"]:
        if stream.state["last_seq"] < after or await _has_diverged(source, target, copy, after):
            return "has messages that the source has lost, or never had"
        # A stream that is created from the configuration of a copy inherits the mark. Only
        # nats-server before 2.15 gives a restored stream the creation time of its original.
        created = copy.info["created"]
        is_younger = parse_moment(copy.state["first_ts"]) > parse_moment(created)
        is_restored = copy.takes_updates or copy.config.get("sealed") or created == mark.created
        if is_younger and not is_restored and not await has_only_markers(target, copy, 0):
            after = 0
    if copy.state["last_seq"] <= after or await has_only_markers(target, copy, after):
        return ""
    if name == STATE_STREAM:
        found = [await next_message(target, name, mark.last_seq + 1, each) for each in _OF_DEVICES]
        return "has got sessions or messages of its own" if any(found) else ""
    if copy.state["last_seq"] > copy.copied and not copy.origins:
        # a crash may keep the last messages of an update without the record of them
        ours, theirs = [
            await next_message(each, name, copy.state["last_seq"]) for each in (source, target)
        ]
        return "" if ours is not None and ours == theirs else _OWN
    return "" if await _source_has_all(source, target, name, after) else _OWN
