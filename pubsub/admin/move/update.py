"""Sends pubsub what has changed since a copy was made: new messages, removals and consumers."""

from __future__ import annotations

import asyncio
import hashlib
import json
import math
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from dataclasses import dataclass
from itertools import chain, starmap
from typing import TYPE_CHECKING

from pubsub.admin.move.consumers import saved_consumers
from pubsub.admin.move.messages import messages_at, sequences_of, within, without
from pubsub.admin.move.side import MoveFailed
from pubsub.admin.move.streams import DescribedStream, own_config
from pubsub.jetstream import errors
from pubsub.jetstream.backups.archive import END, MAGIC, ArchiveEntry, pack_entry
from pubsub.jetstream.backups.contents import SavedConsumer, SavedRecord
from pubsub.jetstream.backups.records import pack_consumer, pack_end, pack_record, pack_start
from pubsub.jetstream.backups.updating import POSITIONS, RANGE, REMOVED
from pubsub.jetstream.fields import parse_moment
from pubsub.wire.s2 import frames

if TYPE_CHECKING:
    from pubsub.admin.move.marks import CopyMark
    from pubsub.admin.move.side import Fields, Side

__all__ = ["NeedsWholeCopy", "StreamUpdate", "archive_prefix"]

#: The bytes of a chunk, and the seconds after which a smaller one goes: the target waits for five.
_CHUNK, _SECONDS = 1000 * 1000, 1.0
#: How often to look whether a stream has caught up with its origins, and the seconds in between.
_LOOKS, _PAUSE = 20, 0.05
#: How often to read what is new in a stream with keys, and a number of messages that takes no time.
_ROUNDS, _FEW = 50, 1000


class NeedsWholeCopy(MoveFailed):
    """Another update would fail, too."""

    def __init__(self, text: str) -> None:
        super().__init__(text, errors.STREAM_RESTORE.number)


def archive_prefix(
    stream: DescribedStream, consumers: Iterable[SavedConsumer], records: Iterable[SavedRecord] = ()
) -> bytes:
    """What precedes an archive to add something to it."""
    start = pack_start(parse_moment(stream.info["created"]))
    chunks = chain(*map(pack_record, records), *map(pack_consumer, consumers))
    return b"".join([frames(b"", first=True), start, *chunks, pack_end()])


@dataclass
class StreamUpdate:
    """The state of a stream to which its copy is brought.

    Prepare origins before their mirrors and sources, and send them afterwards. So no copy finds a
    new message in its origin at the target, which it would store with a time of its own.

    :ivar reads_on: whether the copy may get messages that are later than ``stream``.
    :ivar last: the last sequence of the copy, once it is sent.
    :ivar is_whole: whether it then has all keys and objects that have existed throughout.
    """

    source: Side
    target: Side
    stream: DescribedStream
    consumers: Sequence[SavedConsumer]
    reads_on: bool = False
    last: int = 0
    is_whole: bool = True

    @classmethod
    async def prepare(cls, source: Side, target: Side, stream: DescribedStream) -> StreamUpdate:
        """Read the consumers first, so that none is beyond the last message."""
        consumers = await saved_consumers(stream, source, target)
        for _ in range(_LOOKS):
            await asyncio.sleep(_PAUSE * bool(stream.origins))
            info = await source.api(f"STREAM.INFO.{stream.name}")
            origins = info.get("sources") or [info.get("mirror") or {}]
            if not any(each.get("lag") for each in origins):
                break
        return cls(source, target, DescribedStream(info, stream.all_consumers), consumers)

    async def _open(self, copy: DescribedStream, config: Fields, mark: CopyMark) -> Fields:
        """Let the copy take an update; return its configuration. The mark goes on describing the
        copy, so that clients are noticed after an interruption, too."""
        verb = f"STREAM.UPDATE.{copy.name}"
        try:
            info = await self.target.api(verb, **mark.added_to(config))
        except MoveFailed as error:
            if error.code != errors.STREAM_INVALID_CONFIG.number:
                raise
            raise NeedsWholeCopy(str(error)) from None
        opened = DescribedStream(info, copy.all_consumers)
        if opened.settings != mark.settings:
            await self.target.api(verb, **mark._replace(settings=opened.settings).added_to(config))
        return opened.config

    async def _release_consumers(self, opened: Fields, mark: CopyMark) -> None:
        """The end of the archive replaces the consumers, which must not look like a client."""
        name = self.stream.name
        config = (await self.target.api(f"STREAM.INFO.{name}"))["config"]
        if own_config(config) != own_config(opened):
            text = "its copy has had its configuration changed"
            raise MoveFailed(text, errors.STREAM_NAME_EXIST.number)
        await self.target.api(
            f"STREAM.UPDATE.{name}", **mark._replace(settings="").added_to(config)
        )

    async def _messages(self, seqs: Iterable[int]) -> AsyncIterator[ArchiveEntry]:
        """Read these messages, and the later ones that may have replaced some of them, or some of
        the copy's. That takes rounds, until one has found all its messages."""
        source, name, config = self.source, self.stream.name, self.stream.config
        end = self.last = self.stream.state["last_seq"]
        async for message in messages_at(source, name, seqs):
            yield message
        has_keys = config.get("max_msgs_per_subject", 0) > 0 or config.get("allow_rollup_hdrs")
        self.is_whole, before = not has_keys, math.inf
        for _ in range(_ROUNDS if has_keys else 0):
            state = (await source.api(f"STREAM.INFO.{name}"))["state"]
            later = range(max(end + 1, state["first_seq"]), (end := state["last_seq"]) + 1)
            if later and (not self.reads_on or len(later) > max(before, _FEW)):
                return
            missing = before = len(later)
            async for message in messages_at(source, name, later):
                self.last, missing = message.seq, missing - 1
                yield message
            if not missing:
                self.is_whole = True
                return

    async def send(
        self, copy: DescribedStream, config: Fields, progress: Callable[[int], object]
    ) -> int:
        """Update the copy, and verify what it has stored; return the number of new messages."""
        stream, target, mark = self.stream, self.target, copy.mark
        assert mark is not None
        changing = mark._replace(configs="", settings=copy.settings, deliveries=copy.deliveries)
        # limits may have grown, but a seal has to wait
        opened = await self._open(copy, config | {"sealed": False}, changing)
        seqs, last = await sequences_of(self.source, stream), stream.state["last_seq"]
        removed = without(await sequences_of(target, copy), seqs)
        replaced = {
            name: each["delivered"]["consumer_seq"]
            for name, each in copy.consumers.items()
            if name in stream.consumers or name not in copy.declared_consumers
        }
        positions = {"consumers": replaced, "sources": stream.source_positions}
        records = (
            SavedRecord(POSITIONS, json.dumps(positions).encode()),
            SavedRecord(REMOVED, b"".join(starmap(RANGE.pack, removed.pairs()))),
        )
        digest, count, now = hashlib.sha256(), 0, asyncio.get_running_loop().time

        async def chunks() -> AsyncIterator[bytes]:
            nonlocal count
            state = ArchiveEntry(b"state.json", payload=b'{"last_seq":%d}' % last)
            yield archive_prefix(stream, self.consumers, records)
            data, sent = bytearray(MAGIC + pack_entry(state)), now()
            new = within(seqs, copy.copied + 1, last)
            async for message in self._messages(new):
                if "\ufffd".encode() in message.name or b"\n" in message.name:
                    raise NeedsWholeCopy(f"only a backup has the subject of message {message.seq}")
                digest.update(entry := pack_entry(message))
                data += entry
                count += 1
                if len(data) >= _CHUNK or now() > sent + _SECONDS:
                    yield frames(bytes(data), first=False)
                    progress(len(data))
                    data, sent = bytearray(), now()
            yield frames(bytes(data) + pack_entry(END), first=False)
            if replaced or self.consumers:
                await self._release_consumers(opened, changing)

        fields = {"pubsub_original": mark.created, "pubsub_update": True}
        answer = await target.restore({"name": stream.name}, {}, chunks(), **fields)
        if answer.get("pubsub_digest") != digest.hexdigest():
            raise NeedsWholeCopy("its copy has stored other messages than it was sent")
        if config.get("sealed"):
            await target.api(f"STREAM.UPDATE.{stream.name}", **config)
        return count
