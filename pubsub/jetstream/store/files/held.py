"""Keeps the writes of a replica in memory until the group has committed them.

The stream treats a held write like any other: its messages have their places, and the next segment
may begin. Only the files lag behind, and :meth:`HeldWrites.sync` waits for them. All work on
segments awaits a sync before it acts, so it depends on committed changes only.

A write is *released* when the commit that it contains or follows is committed; on a follower at
once. It then learns its position (see ``positions``). No client waits for the file, as the Raft
log has the entry, so many released writes go on to ``pending`` together. If they fail there,
they are retried: a replica never reverts a change.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import deque
from operator import attrgetter
from typing import TYPE_CHECKING, TypeAlias

from twisted.internet.defer import Deferred, fail, succeed
from twisted.logger import Logger

from pubsub.health.conditions import WRITE_FAILED
from pubsub.jetstream.store.files import records
from pubsub.jetstream.store.files.disk import is_full, store_failed
from pubsub.jetstream.store.files.placed import offset_of, place_at
from pubsub.jetstream.store.files.positions import BLANK, stamp
from pubsub.jetstream.store.files.reserve import BASE
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall

    from pubsub.consensus.interfaces import Position
    from pubsub.jetstream.store.commit_queue import Commit
    from pubsub.jetstream.store.files.commit import GroupCommit
    from pubsub.jetstream.store.files.log import Segment
    from pubsub.jetstream.store.files.pending import Flight
    from pubsub.jetstream.store.files.stream import FileStream

__all__ = ["HeldWrites", "Unstamped"]

#: Seconds after which written entries are synced even if nothing waits for that: an idle stream
#: reclaims its space only after a sync, and a restart has less to replay.
_SYNC_AFTER = 10.0
#: Seconds until a failed write is repeated.
_AGAIN = 1.0
#: Released writes wait for others for so many seconds, and up to so many bytes of one stream. If
#: the disk is full by then, those of all streams have to fit into its reserve.
_LATE, _MOST = 0.25, BASE // 2
#: The seconds once the reserve has grown for many replicas, each of which gets few entries.
_LATER = 1.0

_place = attrgetter("place")


class _Piece:
    """Writes that follow each other in a segment.

    :ivar written: the number of bytes that were passed on; at most ``released``.
    :ivar position: that of the log after the released bytes.
    """

    __slots__ = ("data", "place", "position", "released", "segment", "written")

    def __init__(self, segment: Segment, data: bytearray) -> None:
        self.segment, self.place = segment, place_at(segment.number, segment.size - len(data))
        self.data = data
        self.written = self.released = 0
        self.position: Position | None = None


#: A write that is not released: its piece; the offsets there of its entry of the kind APPLIED (if
#: any) and of its end; the last position with the members of that entry, if they have changed.
Unstamped: TypeAlias = "tuple[_Piece, int, int, Position | None]"


class HeldWrites:
    """The writes of one log that are not pending yet. This sets ``write_error`` of the stream.

    :ivar unstamped: ``writes`` of the leader's last commit with records, until it is committed.
    :ivar position: the one that the files record.
    :ivar is_broken: whether nothing may be written any more.
    """

    _log = Logger()

    def __init__(self, stream: FileStream, group: GroupCommit) -> None:
        self._stream = stream
        self._group = group
        self._pending = stream.log.held
        self._pieces: deque[_Piece] = deque()
        self.unstamped: list[Unstamped] | None = None
        self.position = stream.applied
        #: the end of each pending write, and the position there
        self._positions: deque[tuple[int, Position | None]] = deque()
        #: the standing at the last release
        self._recorded = stream.group, stream.applied, stream.ahead_until, stream.erased_at
        #: the members in the log, and the segment that has them
        self._members: tuple[bytes, int] | None = None
        #: the bytes that were released since the last attempt to write
        self._promised = 0
        #: the last place that a sync has waited for
        self._awaited = 0
        self.is_broken = False
        self._write_timer: IDelayedCall | None = None
        self._sync_timer: IDelayedCall | None = None

    @property
    def is_empty(self) -> bool:
        """Whether the files have all writes."""
        return not (self._pieces or self._pending.writes)

    @property
    def is_complete(self) -> bool:
        """Whether the files have all committed writes."""
        return not (self._has_released or self._positions)

    @property
    def _has_released(self) -> bool:
        return bool(self._pieces) and self._pieces[0].written < self._pieces[0].released

    # holding and releasing

    def hold(self) -> None:
        """Take the buffer of the log, with a last entry for the position."""
        log, applied, size = self._stream.log, self._stream.applied, 0
        # a mark of a sync stays alone, so that recovery finds that nothing follows it
        if not log.has_only_mark:
            members = applied.members if applied else b"", log.active.number
            payload = BLANK if members == self._members else BLANK + members[0]
            log.add(records.APPLIED, payload=payload)
            self._members, size = members, records.FIXED + len(payload)
        data, piece = log.take(), self._pieces[-1] if self._pieces else None
        if piece and piece.segment is log.active and len(piece.data) + len(data) <= _MOST:
            piece.data += data
        else:
            piece = _Piece(log.active, data)
            self._pieces.append(piece)
        write = piece, len(piece.data) - size, len(piece.data), None
        if self.unstamped is not None:
            self.unstamped.append(write)
        elif self._release(write, None):
            self.flush()

    def record_position(self) -> None:
        """Add the position if only entries without changes have moved it. The buffer is empty."""
        stream = self._stream
        standing = stream.group, stream.applied, stream.ahead_until, stream.erased_at
        if self.unstamped is None and self._recorded != standing:
            self.hold()

    def members_change(self, last: Position) -> None:
        """Note the last position with the present members: held writes have no room for others."""
        for commit in self._stream.commit_queue.commits:
            if isinstance(commit.writes, list):
                commit.writes[:] = [(*each[:3], each[3] or last) for each in commit.writes]

    def release(self, commit: Commit, before: Position | None = None) -> None:
        """Release the writes of a commit in the stream's last entry.

        :param before: the position before that entry, if more of its commits follow.
        """
        writes, commit.writes = commit.writes, ()
        if writes is self.unstamped:
            self.unstamped = None
        for write in writes:
            if self._release(write, before) and self._write_timer is not None:
                # after the answers
                self._write_timer.reset(0)

    def _release(self, write: Unstamped, before: Position | None) -> bool:
        """Give a write its position; return whether it is time to write the file."""
        piece, at, end, older = write
        stream, reserve = self._stream, self._group.reserve
        if at < end:
            applied, until = stream.applied, stream.ahead_until
            if (earlier := older or before) and applied is not None:
                applied, until = earlier, max(until, applied.index)
            self._recorded = stream.group, applied, until, stream.erased_at
            flags = 0 if before is None else records.CONTINUED
            stamp(piece.data, at, self._recorded, flags, stream.log.salt)
        size, piece.released, piece.position = end - piece.released, end, self._recorded[1]
        if stream.write_error or self.is_broken:
            return False
        self._promised += size
        reserve.promised += size
        reserve.applied += size
        if reserve.applied > reserve.next_look:
            reserve.watch(self._group.backlog.size)
        if self._write_timer is None:
            delay = _LATER if reserve.most_promised > _MOST else _LATE
            self._write_timer = self._group.clock.callLater(delay, self._write_released)
        if self._sync_timer is None and at < end:
            self._sync_timer = self._group.clock.callLater(_SYNC_AFTER, self._sync_late)
        if reserve.promised > reserve.most_promised:
            reserve.add_replica(self)
            return True
        return self._promised > _MOST or reserve.is_short or self._awaited > self._pending.target

    # writing

    def flush(self) -> None:
        """Write what is released, unless a failed write waits for its next attempt."""
        if self._promised:
            self._write_released()

    def _write_released(self) -> None:
        if self._write_timer is not None and self._write_timer.active():
            self._write_timer.cancel()
        self._group.reserve.promised -= self._promised
        self._write_timer, self._promised = None, 0
        if self.is_broken:
            return
        pending, backlog = self._pending, self._group.backlog
        if pending.is_stalled:
            pending.stall(False)
        while self._has_released:
            piece = self._pieces[0]
            is_whole = piece.released - piece.written == len(piece.data)
            data = piece.data if is_whole else piece.data[piece.written : piece.released]
            pending.add(piece.segment, data, offset_of(piece.place) + piece.written)
            self._positions.append((pending.target, piece.position))
            piece.written = piece.released
            if piece.written == len(piece.data):
                self._pieces.popleft()
        self._group.write(self._stream)
        if backlog.size > backlog.most and pending.writes and not self._stream.write_error:
            # the publishers of other servers do not wait for this disk
            self._report(f"cannot write {self._stream.log.directory}: the disk does not keep up")

    def written(self) -> None:
        """Go on after a flight."""
        while self._positions and self._positions[0][0] <= self._pending.end:
            self.position = self._positions.popleft()[1]
        if self._stream.write_error and not (self._pending.writes or self.is_broken):
            if self._has_released:
                self._write_released()
            else:
                self._report("")

    def find_space(self, flight: Flight) -> Deferred[bool]:
        """Give a write space from the reserve: unlike a commit, it cannot be refused, and the
        removals that free space have to follow it."""
        reserve, writes = self._group.reserve, self._pending.writes[: flight.count]
        is_removal = not any(_has_message(each[1]) for each in writes)
        return reserve.release(flight.size, reserve.kept_from(messages=False, removal=is_removal))

    def write_failed(self, flight: Flight, error: OSError, remains: OSError | None) -> None:
        """Report a failed flight, and retry it later."""
        if remains is not None:
            # the same bytes overwrite them, or the next start treats them like those of a crash
            self._group.failed.add(self._stream.log.directory)
        if is_full(error):
            self._group.reserve.refused(flight.size)
        if self.is_broken:
            return
        if self._write_timer is not None:
            self._write_timer.cancel()
        self._group.reserve.promised -= self._promised
        self._promised = 0
        self._write_timer = self._group.clock.callLater(_AGAIN, self._write_released)
        if not self._stream.write_error:
            self._report(str(store_failed(f"write {flight.segment.path}", error)))

    def _sync_late(self) -> None:
        self._sync_timer = None
        self.flush()
        if self.is_broken:
            return
        if self._stream.write_error:
            self._sync_timer = self._group.clock.callLater(_SYNC_AFTER, self._sync_late)
        else:
            self._group.sync_unawaited(self._stream)

    def _report(self, error: str) -> None:
        stream = self._stream
        stream.write_error = error
        if error:
            self._log.error("{text}", text=error)
            self._group.troubles[self] = WRITE_FAILED.problem(error, stream.account, stream.name)
        else:
            self._log.info("{path} can be written again", path=stream.log.directory)
            self._group.troubles.pop(self, None)
        if stream.observer is not None:
            stream.observer.stalled()

    def sync(self) -> Deferred[None]:
        """Fires when all writes so far are committed, written and durable."""
        if self.is_broken:
            stream = self._stream
            return fail(StoreFailed(stream.write_error or f"{stream.log.directory} is closed"))
        self.flush()
        if not self._pieces:
            return self._group.sync(self._stream)
        self._awaited = self._pieces[-1].place + len(self._pieces[-1].data)
        return self._group.sync(self._stream, self._awaited)

    # reading

    def read(self, place: int, size: int) -> bytes | None:
        """Up to ``size`` bytes from a place on, of one piece; ``None`` if it is not held."""
        if not self._pieces:
            return None
        piece = self._pieces[bisect_right(self._pieces, place, key=_place) - 1]
        start = place - piece.place
        if not 0 <= start < len(piece.data):
            return None
        return bytes(memoryview(piece.data)[start : start + size])

    # the end

    def sync_failed(self, failure: StoreFailed) -> None:
        """Write nothing any more: the system may have dropped earlier writes."""
        if not self.is_broken:
            self.is_broken = True
            self._report(str(failure))

    def restore(self) -> Deferred[None]:
        """Do nothing after a failed sync: the group repairs the replica."""
        return succeed(None)

    def close(self) -> None:
        """Drop the writes that are not released, or cannot be written."""
        self.is_broken = True
        self._group.reserve.promised -= self._promised
        self._group.reserve.remove_replica(self)
        self._group.troubles.pop(self, None)
        for timer in (self._write_timer, self._sync_timer):
            if timer is not None:
                timer.cancel()
        self._write_timer, self._sync_timer, self._promised = None, None, 0
        for done in self._pending.take_unreachable():
            self.sync().chainDeferred(done)


def _has_message(data: bytearray) -> bool:
    """Whether there is a message among the entries of a write."""
    at = records.HEADER_SIZE if data.startswith(records.MAGIC) else 0
    while at < len(data) and data[at + 8] != records.MESSAGE:
        at += records.record_size(data, at)
    return at < len(data)
