"""Adds to a chain what has changed in its stream.

New messages are read by gets, in *rounds*. Each begins with the stream's info, and ends at the last
sequence of that. After a round without a gap, the chain has every message that the stream had at
that info, since no sequence is used twice. It may have more, and the stream has removed them:

* those before its first sequence,
* those that new messages have replaced, by the limit for each subject or by a roll-up,
* those whose subjects it does not list any more, as after a change in an object store.

If the chain without these has as many messages as the info says, it has the same ones. Otherwise
something else was removed, and only a new snapshot shows what.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace
from itertools import chain as chained
from itertools import islice, takewhile
from typing import TYPE_CHECKING

from pubsub.admin.backups.pieces import writing
from pubsub.admin.move.messages import messages_at, next_message
from pubsub.jetstream.backups.archive import CONSUMERS, END, MAGIC, ArchiveEntry, pack_entry
from pubsub.jetstream.backups.records import pack_end, pack_record, pack_start
from pubsub.jetstream.fields import parse_moment
from pubsub.jetstream.streams import headers as h
from pubsub.wire.s2 import frames

if TYPE_CHECKING:
    from pubsub.admin.backups.chains import Chain
    from pubsub.admin.backups.heads import StreamHead
    from pubsub.admin.backups.index import IndexedMessage
    from pubsub.admin.backups.pieces import PieceWriter, Progress
    from pubsub.admin.backups.snapshots import Overlap
    from pubsub.admin.move.side import Fields, Side
    from pubsub.admin.move.streams import DescribedStream

__all__ = ["Increment", "NeedsSnapshot", "has_diverged", "most_gets", "replaces_messages"]

#: The gets of a run: this many take about a second. Beyond that, one for so many messages of the
#: stream; a snapshot is faster from one in fifty on, but writes all of them again.
_FEW_GETS, _MESSAGES_PER_GET = 20_000, 10
#: The subjects and the removals that a run keeps in memory, each with 100 to 200 bytes.
_MOST_HELD = 250_000
#: The rounds until a run gives up. The last ones take a few round trips each, and all have a gap if
#: one key is written faster than that.
_ROUNDS = 200
#: The subjects that one info lists.
_MOST_SUBJECTS = 100_000
#: How often to ask for the deleted messages after a snapshot, and the most in one list.
_LISTS, _MOST_DELETED = 4, 2_000_000
#: The messages to read one by one if no round is without a gap.
_WALK = 500
#: The gets sent together that take about as long as a single one, and the most between two looks at
#: whether they still find messages.
_ROUND_TRIP, _WIDEST = 16, 4096
_CHUNK = 512 * 1024


class NeedsSnapshot(Exception):
    """An increment cannot express a change, which the text names."""


class _Unneeded(Exception):
    """Nothing has changed since the snapshot."""


def replaces_messages(config: Fields) -> bool:
    """Whether a new message can remove an old one from the middle of a stream."""
    may = config.get("max_msgs_per_subject", 0) > 0 or config.get("allow_rollup_hdrs")
    return bool(may) and config["retention"] == "limits"


def most_gets(state: Fields) -> int:
    """The number of gets from which on a snapshot is better."""
    return int(_FEW_GETS + state["messages"] // _MESSAGES_PER_GET)


async def has_diverged(side: Side, stream: DescribedStream, chain: Chain) -> bool:
    """Whether a stream has used sequences of its chain again, as after a forced quorum. Its last
    message among these sequences is then later than any of the chain."""
    assert chain.head is not None
    (seq, time), last = chain.head.newest, chain.head.info["state"]["last_seq"]
    if stream.state["last_seq"] < last:
        return True
    found, low, high = None, max(stream.state["first_seq"], 1), last
    probe = high
    while low <= high:
        message = await next_message(side, stream.name, probe)
        if message is not None and message.seq <= high:
            found, low = message, message.seq + 1
        else:
            high = probe - 1
        probe = (low + high + 1) // 2
    if found is None:
        return False
    return found.seq > seq or (found.time != time if found.seq == seq else found.time > time)


class Increment:
    """One link after the first. The chain is unusable if it fails.

    :param overlap: that of a snapshot of the same run. Nothing in such a chain was removed before
        the run, so the counts may differ.
    :ivar added: the number of new messages.
    :ivar is_whole: whether the chain has each subject that the stream had throughout.
    """

    _writer: PieceWriter
    _progress: Progress

    def __init__(
        self, side: Side, stream: DescribedStream, chain: Chain, overlap: Overlap | None = None
    ) -> None:
        assert chain.head is not None
        self._side, self._stream, self._chain, self._overlap = side, stream, chain, overlap
        self._parent, self._index = chain.head, chain.index
        self._info, self._newest = chain.head.info, chain.head.newest
        #: the sequence up to which all was read, and the gets that are left
        self._last: int = self._info["state"]["last_seq"]
        self._gets = most_gets(stream.state) * (2 if overlap is None else 10)
        self._limit = max(stream.config.get("max_msgs_per_subject", 0), 0)
        #: the subjects of new messages that may have replaced some: the last roll-up of each, or 0
        self._touched: dict[bytes, int] = {}
        self._removed: list[int] = []
        self._data = bytearray()
        self.added, self.is_whole = 0, True

    async def write(self, head: StreamHead | None, fingerprint: str, progress: Progress) -> None:
        """Write the link, unless it would add nothing to a snapshot.

        :param head: ``None`` to keep that of the snapshot.
        :raises NeedsSnapshot: never after a snapshot of the same run.
        """
        chain, self._progress = self._chain, progress
        with suppress(_Unneeded):
            async with writing(chain.place, chain.next_archive()) as self._writer:
                await self._write_head(head)
                await (self._complete(self._overlap) if self._overlap else self._follow())
                if head is None and not self.added and self._index.remaining == self._index.total:
                    raise _Unneeded
                await self._put(pack_entry(END), is_last=True)
            state = self._info["state"] | {"last_seq": self._last}
            link = replace(
                self._parent,
                archive=self._writer.piece,
                parent=chain.last,
                info=self._info | {"state": state | {"messages": self._index.remaining}},
                consumers=self._stream.consumers,
                fingerprint=fingerprint,
                newest=self._newest,
                floor=self._index.removed.floor,
                has_consumers=head is not None,
            )
            await asyncio.to_thread(chain.append, link, sorted(self._removed))

    async def _write_head(self, head: StreamHead | None) -> None:
        consumers, records = head or ((), ())
        start = pack_start(parse_moment(self._stream.info["created"]))
        parts = frames(b"", first=True), start, *chained(*map(pack_record, records)), pack_end()
        await self._writer.write(b"".join(parts))
        # only ``link`` has the state at the end
        await self._put(MAGIC + pack_entry(ArchiveEntry(b"state.json", payload=b"{}")))
        for name, text in consumers:
            await self._put(pack_entry(ArchiveEntry(CONSUMERS + name, payload=text)))

    async def _put(self, data: bytes, *, is_last: bool = False) -> None:
        self._data += data
        self._progress(len(data))
        if is_last or len(self._data) >= _CHUNK:
            data, self._data = bytes(self._data), bytearray()
            await self._writer.write(frames(data, first=False, effort=1))

    async def _follow(self) -> None:
        """Bring the chain of an earlier run to the stream's state."""
        await self._read_rounds()
        replaced = await asyncio.to_thread(self._find_replaced)
        if self._surplus(replaced) > 0 and await self._remove_absent_subjects():
            await self._read_rounds()
            replaced = await asyncio.to_thread(self._find_replaced)
        if self._surplus(replaced):
            raise NeedsSnapshot("messages were removed")
        await self._remove_replaced(replaced)

    async def _complete(self, overlap: Overlap) -> None:
        """Deal with the values that have replaced others during a snapshot. pubsub may have sent
        both, and nats-server neither."""
        await self._remove_ranges(each for it in overlap.removals for each in it.ranges)
        if self._index.has_subjects and self._side.is_nats_server:
            self.is_whole = False
            with suppress(NeedsSnapshot):
                await self._read_rounds()
                if self._drops_oldest:
                    await self._remove_deleted()
                self.is_whole = True
            with suppress(NeedsSnapshot):
                self.is_whole = self.is_whole or (await self._walk() and not self._drops_oldest)
        with suppress(NeedsSnapshot):
            if self._index.has_subjects and self._limit and overlap.late < self._index.total:
                await asyncio.to_thread(self._touch_from, overlap.late)
            await self._remove_replaced(await asyncio.to_thread(self._find_replaced))

    @property
    def _drops_oldest(self) -> bool:
        config = self._stream.config
        return bool(config["discard"] == "old" and max(config["max_msgs"], config["max_bytes"]) > 0)

    async def _remove_deleted(self) -> None:
        """Keep the chain within ``max_msgs`` and ``max_bytes``, or a restore would drop its oldest
        messages in place of those that were deleted during the snapshot."""
        for _ in range(_LISTS):
            if self._surplus(await asyncio.to_thread(self._find_replaced)) <= 0:
                return
            if self._info["state"].get("num_deleted", 0) > _MOST_DELETED:
                break
            info = await self._side.api(f"STREAM.INFO.{self._stream.name}", deleted_details=True)
            # only then does the chain have the messages that have replaced them
            await self._read_rounds()
            await self._remove_ranges((seq, seq) for seq in info["state"].get("deleted") or ())
        raise NeedsSnapshot("messages were removed")

    async def _remove_ranges(self, ranges: Iterable[tuple[int, int]]) -> None:
        self._removed += await asyncio.to_thread(self._index.remove_ranges, ranges)

    async def _walk(self) -> bool:
        """Return whether nothing is newer. Unlike a round, this finds even the busiest key."""
        for _ in range(_WALK):
            if (
                message := await next_message(self._side, self._stream.name, self._last + 1)
            ) is None:
                return True
            await self._add(message)
        return False

    def _touch_from(self, position: int) -> None:
        for each in takewhile(lambda it: it.position >= position, self._index.select(bool)):
            self._touch(each.subject, 0)

    def _touch(self, subject: bytes, rollup: int) -> None:
        if len(self._touched) >= _MOST_HELD:
            raise NeedsSnapshot("many messages are new")
        self._touched[subject] = rollup or self._touched.get(subject, 0)

    async def _read_rounds(self) -> None:
        for _ in range(_ROUNDS):
            info = await self._side.api(f"STREAM.INFO.{self._stream.name}")
            state, config = info["state"], info["config"]
            if (
                info["created"] != self._stream.info["created"]
                or state["last_seq"] < self._last
                or config != self._stream.config
            ):
                raise NeedsSnapshot("the stream is not the same")
            seqs = range(max(self._last + 1, state["first_seq"]), state["last_seq"] + 1)
            before = self.added
            await self._read(seqs)
            self._last = state["last_seq"]
            if self.added - before == len(seqs):
                self._info = info
                self._index.remove_before(state["first_seq"] if state["messages"] else seqs.stop)
                return
        raise NeedsSnapshot("messages are removed faster than they can be read")

    async def _read(self, seqs: range) -> None:
        """Add the messages among these. A busy key leaves long gaps, which cost one get each."""
        name, seq, width = self._stream.name, seqs.start, 4 * _ROUND_TRIP
        while seq < seqs.stop:
            before, start = self.added, seq
            if width:
                seq = min(start + width, seqs.stop)
                self._spend(seq - start)
                async for each in messages_at(self._side, name, range(start, seq)):
                    await self._add(each)
            else:
                self._spend(_ROUND_TRIP)
                message = await next_message(self._side, name, start)
                if message is None or message.seq >= seqs.stop:
                    return
                await self._add(message)
                seq = message.seq + 1
            is_dense = (self.added - before) * _ROUND_TRIP >= seq - start
            width = min(max(4 * width, _ROUND_TRIP), _WIDEST) if is_dense else 0

    def _spend(self, gets: int) -> None:
        self._gets -= gets
        if self._gets < 0:
            raise NeedsSnapshot("many messages are new")

    async def _add(self, message: ArchiveEntry) -> None:
        subject = message.name
        # JSON has replaced its bytes, or the index could not hold it
        if "\ufffd".encode() in subject or b"\n" in subject or b" " in subject:
            raise NeedsSnapshot(f"only a snapshot has the subject of message {message.seq}")
        is_rollup = (
            h.ROLLUP in message.headers
            and self._stream.config.get("allow_rollup_hdrs")
            and h.read_headers(message.headers).get(h.ROLLUP, b"").lower() == b"sub"
        )
        if self._index.has_subjects and (self._limit or is_rollup):
            self._touch(subject, message.seq if is_rollup else 0)
        self._index.add((message.seq,), (subject,))
        self._last, self._newest = message.seq, (message.seq, message.time)
        self.added += 1
        await self._put(pack_entry(message))

    def _find_replaced(self) -> dict[int, int]:
        """The positions, by sequence, of the messages for which their subjects have no room."""
        replaced: dict[int, int] = {}
        newer: dict[bytes, int] = dict.fromkeys(self._touched, 0)
        for position, seq, subject in self._index.select(newer.__contains__) if newer else ():
            if 0 < self._limit <= newer[subject] or seq < self._touched[subject]:
                replaced[seq] = position
                if len(replaced) > _MOST_HELD:
                    raise NeedsSnapshot("many messages were replaced")
            newer[subject] += 1
        return replaced

    def _surplus(self, replaced: dict[int, int]) -> int:
        return int(self._index.remaining - len(replaced) - self._info["state"]["messages"])

    async def _remove_replaced(self, replaced: dict[int, int]) -> None:
        """Remove those. If a subject has room for several messages, the count does not show which
        of them are gone: a deletion makes room, and saves the oldest. So ask for each.

        After a snapshot, no other one can follow. If the deleted message stayed in the chain, a
        restore would apply the limit, and drop the oldest."""
        if self._limit != 1 and replaced:
            doubted = await asyncio.to_thread(self._find_doubted, replaced)
            if self._overlap is None:
                self._spend(len(doubted))
            async for message in messages_at(self._side, self._stream.name, sorted(doubted)):
                if message.seq in replaced and self._overlap is None:
                    raise NeedsSnapshot("messages were removed")
                del doubted[message.seq]
            replaced = doubted
        self._remove(replaced.values())

    def _find_doubted(self, replaced: dict[int, int]) -> dict[int, int]:
        """All but the newest message of each subject that has lost one."""
        select = self._index.select
        subjects = {it.subject for it in select(self._touched.__contains__) if it.seq in replaced}
        doubted, unseen = {}, subjects.copy()
        for position, seq, subject in self._bounded(select(subjects.__contains__)):
            if subject not in unseen:
                doubted[seq] = position
            unseen.discard(subject)
        return doubted

    @staticmethod
    def _bounded(messages: Iterable[IndexedMessage]) -> Iterable[IndexedMessage]:
        yield from islice(rest := iter(messages), _MOST_HELD)
        if next(rest, None):
            raise NeedsSnapshot("many messages were removed")

    async def _remove_absent_subjects(self) -> bool:
        """Return whether there are any."""
        if not self._index.has_subjects or self._subjects(self._info) > _MOST_SUBJECTS:
            return False
        info = await self._side.api(f"STREAM.INFO.{self._stream.name}", subjects_filter=">")
        present = {each.encode() for each in info["state"].get("subjects") or ()}
        if info.get("total", 0) > len(present) or any("\ufffd".encode() in it for it in present):
            return False
        absent = self._bounded(self._index.select(lambda subject: subject not in present))
        positions = await asyncio.to_thread(lambda: [each.position for each in absent])
        self._remove(positions)
        return bool(positions)

    @staticmethod
    def _subjects(info: Fields) -> int:
        return int(info["state"].get("num_subjects", 0))

    def _remove(self, positions: Iterable[int]) -> None:
        start = len(self._removed)
        self._removed += positions
        self._index.removed.add(self._removed[start:])
