"""Reads the part of a backup that is no message: the consumers, and the server's records."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, NamedTuple

from pubsub.admin.backups.increments import NeedsSnapshot
from pubsub.admin.move.consumers import DescribedConsumer
from pubsub.admin.move.side import MoveFailed
from pubsub.jetstream import errors
from pubsub.jetstream.backups.contents import MessageRun, SavedConsumer, SavedRecord
from pubsub.jetstream.backups.formats import BackupReader
from pubsub.jetstream.backups.progress import EXACT_STATE
from pubsub.store_interfaces import StoredMessage

if TYPE_CHECKING:
    from pubsub.admin.move.side import Side
    from pubsub.admin.move.streams import DescribedStream

__all__ = ["StreamHead", "lacks_consumers", "read_head"]

#: Small, since the server sends several before it notices that the rest is not wanted.
_CHUNK = 64 * 1024


class StreamHead(NamedTuple):
    """It has to be read before the messages, so that no consumer is beyond the last one."""

    consumers: list[SavedConsumer]
    records: list[SavedRecord]


def lacks_consumers(side: Side, stream: DescribedStream) -> bool:
    """Whether a snapshot leaves them out, as in a cluster of nats-server 2.15.4."""
    return side.is_nats_server and side.is_clustered and bool(stream.consumers)


async def _described(side: Side, stream: DescribedStream, name: str) -> SavedConsumer:
    saved = await DescribedConsumer(side, stream, name).saved()
    fields = json.loads(saved.text)
    fields["state"] = fields.pop(EXACT_STATE)
    return saved._replace(text=json.dumps(fields, separators=(",", ":")).encode())


async def _from_snapshot(side: Side, name: str, **fields: object) -> StreamHead:
    """Begin a snapshot, and leave it at its first message."""
    head, reader = StreamHead([], []), BackupReader(joined=True)
    async with side.backup(name, True, _CHUNK, **fields) as (_, chunks):
        async for chunk in chunks:
            try:
                contents = [*reader.feed(chunk)]
            except ValueError as error:
                raise MoveFailed(f"the backup of {side.title} is invalid: {error}") from None
            if reader.is_tar:
                raise NeedsSnapshot("the server's backups have the format of 2.9")
            head.consumers.extend(each for each in contents if isinstance(each, SavedConsumer))
            head.records.extend(each for each in contents if isinstance(each, SavedRecord))
            if any(isinstance(each, MessageRun | StoredMessage) for each in contents):
                return head
    if not reader.is_complete:
        raise MoveFailed(f"the backup of {side.title} is incomplete")
    return head


async def read_head(side: Side, stream: DescribedStream) -> StreamHead:
    """Read a head with as little work for the server as it allows."""
    if not side.is_nats_server:
        try:
            return await _from_snapshot(side, stream.name, pubsub_no_messages=True)
        except MoveFailed as error:
            # 0.6.0 does not know the field
            if error.code != errors.INVALID_JSON.number:
                raise
            return await _from_snapshot(side, stream.name)
    # an info does not name the unacknowledged messages
    is_inexact = any(
        each["num_ack_pending"] or each["num_redelivered"] for each in stream.consumers.values()
    )
    if is_inexact and not lacks_consumers(side, stream):
        return await _from_snapshot(side, stream.name)
    return StreamHead([await _described(side, stream, name) for name in stream.consumers], [])
