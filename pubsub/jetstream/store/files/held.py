"""Keeps the writes of a replica in memory until the group has committed them.

The stream treats a held write like any other: its messages have their places, and the next segment
may begin. Only the files lag behind, and :meth:`HeldWrites.sync` waits for them. All work on
segments awaits a sync before it acts, so it depends on committed changes only.

A write is *released* when the commit that it contains or follows is committed; on a follower at
once. It then learns its position (see ``positions``), and goes to the file. If that fails, it stays
here and is repeated: a replica never reverts a change.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import deque
from collections.abc import Callable
from operator import attrgetter
from typing import TYPE_CHECKING

from twisted.internet.defer import Deferred, fail
from twisted.logger import Logger

from pubsub.jetstream.store.files import records
from pubsub.jetstream.store.files.disk import is_full, store_failed
from pubsub.jetstream.store.files.placed import offset_of, place_at, segment_of
from pubsub.jetstream.store.files.positions import blank_payload, stamp
from pubsub.store_interfaces import StoreFailed, StoreProblem

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall

    from pubsub.consensus.interfaces import Position
    from pubsub.jetstream.store.files.commit import GroupCommit
    from pubsub.jetstream.store.files.interfaces import Holding
    from pubsub.jetstream.store.files.log import Segment

__all__ = ["HeldWrites"]

#: Seconds after which written entries are synced even if nothing waits for that: an idle stream
#: reclaims its space only after a sync, and a restart has less to replay.
_SYNC_AFTER = 10.0
#: Seconds until a failed write is repeated.
_AGAIN = 1.0

_place = attrgetter("place")


class _Write:
    """Entries for one place in a segment.

    :ivar stamp: the offset in ``data`` of the entry of the kind APPLIED; -1 if there is none.
    :ivar commit: the number of the leader's last commit up to these entries.
    :ivar position: the last position with the members that the log has at this place, if they have
        changed since; after the release, the recorded one.
    :ivar waiting: the syncs that wait for this write.
    """

    __slots__ = ("commit", "data", "place", "position", "segment", "stamp", "waiting")

    def __init__(self, segment: Segment, data: bytearray, stamp: int, commit: int) -> None:
        self.segment, self.place = segment, place_at(segment.number, segment.size - len(data))
        self.data, self.stamp, self.commit = data, stamp, commit
        self.position: Position | None = None
        self.waiting: list[Deferred[None]] = []


class HeldWrites:
    """The writes of one log that are not in its files.

    :param changed: called when ``error`` has changed.
    :ivar commit: the number of the leader's last commit.
    :ivar end: the place up to which the files are written.
    :ivar written: the position that they record.
    :ivar error: why released writes are still here; ``""`` if there are none.
    :ivar is_broken: whether nothing may be written any more.
    """

    _log = Logger()

    def __init__(self, stream: Holding, group: GroupCommit, changed: Callable[[], object]) -> None:
        self._stream = stream
        self._group = group
        self._changed = changed
        log = stream.log
        #: both are in the order of the log, the released ones first
        self._released: deque[_Write] = deque()
        self._held: deque[_Write] = deque()
        self.commit = self._committed = 0
        self.end = place_at(log.active.number, log.active.size)
        self.written = stream.standing.applied
        #: the standing at the last release
        self._recorded = stream.standing
        #: the members in the log, and the segment that has them
        self._members: tuple[bytes, int] | None = None
        self.error = ""
        self.is_broken = False
        self._timer: IDelayedCall | None = None

    @property
    def is_empty(self) -> bool:
        """Whether the files have all writes."""
        return not (self._released or self._held)

    @property
    def is_complete(self) -> bool:
        """Whether the files have all committed writes."""
        return not self._released

    # holding and releasing

    def hold(self) -> None:
        """Take the buffer of the log, with a last entry for the position."""
        log, at = self._stream.log, -1
        # a mark of a sync stays alone, so that recovery finds that nothing follows it
        if not log.has_only_mark:
            applied = self._stream.standing.applied
            members = applied.members if applied else b"", log.active.number
            at = log.buffered
            payload = blank_payload(b"" if members == self._members else members[0])
            log.add(records.APPLIED, payload=payload)
            self._members = members
        self._held.append(_Write(log.active, log.take(), at, self.commit))
        if self.commit == self._committed:
            self.release(self.commit, None)

    def record_position(self) -> None:
        """Write the position if only entries without changes have moved it. The buffer is empty."""
        if not self._held and self._recorded != self._stream.standing:
            self.hold()

    def members_change(self, last: Position) -> None:
        """Note the last position with the present members: held writes have no room for others."""
        for each in self._held:
            each.position = each.position or last

    def release(self, commit: int, before: Position | None) -> None:
        """Write the commits up to a number, which are those of the stream's last entry.

        :param before: the position before that entry.
        """
        self._committed = commit
        now, salt = self._stream.standing, self._stream.log.salt
        while self._held and self._held[0].commit <= commit:
            write = self._held.popleft()
            self._released.append(write)
            if write.stamp < 0:
                continue
            standing, is_last = now, write.commit == commit
            older = write.position or (None if is_last else before)
            if older is not None and now.applied is not None:
                until = max(now.ahead_until, now.applied.index)
                standing = now._replace(applied=older, ahead_until=until)
            stamp(write.data, write.stamp, standing, 0 if is_last else records.CONTINUED, salt)
            write.position, self._recorded = standing.applied, standing
        if not self.error:
            self._flush()

    def release_all(self) -> None:
        """Write everything, as the stream is a single one."""
        for each in self._held:
            each.commit = self.commit
        self.release(self.commit, None)

    # writing

    def _flush(self) -> None:
        error, waiting = "", []
        while self._released and not self.is_broken:
            write = self._released[0]
            try:
                self._write(write)
            except OSError as failure:
                error = str(store_failed(f"write {write.segment.path}", failure))
                break
            self._released.popleft()
            self.end = write.place + len(write.data)
            if write.stamp >= 0:
                self.written = write.position
                self._plan(_SYNC_AFTER)
            waiting += write.waiting
        for done in waiting:
            self._group.sync(self._stream).chainDeferred(done)
        if error:
            self._plan(_AGAIN)
        if bool(error) != bool(self.error) and not self.is_broken:
            self._report(error)

    def _write(self, write: _Write) -> None:
        """Append a write to its file, on a full disk into the reserve: unlike a commit, it cannot
        be refused, and the removals that free space have to follow it."""
        reserve, size = self._group.reserve, len(write.data)
        try:
            self._append(write)
        except OSError as error:
            if not is_full(error):
                raise
            kept = reserve.kept_from(messages=False, removal=not _has_message(write.data))
            if not reserve.release(size, kept):
                reserve.refused(size)
                raise
            self._append(write)

    def _append(self, write: _Write) -> None:
        log, offset = self._stream.log, offset_of(write.place)
        try:
            log.append(write.segment, write.data, offset)
        except OSError:
            try:
                log.remove_remains(write.segment, offset)
            except OSError:
                # the same bytes overwrite them, or the next start treats them like those of a crash
                self._group.failed.add(log.directory)
            raise

    def _plan(self, seconds: float) -> None:
        if self._timer is None:
            self._timer = self._group.clock.callLater(seconds, self._later)
        elif seconds == _AGAIN:
            self._timer.reset(seconds)

    def _later(self) -> None:
        self._timer = None
        if self.error:
            self._flush()
        elif not self._stream.log.is_synced:
            # the group commit tells the stream about a failure
            self._group.sync(self._stream).addErrback(lambda failure: failure.trap(StoreFailed))

    def _report(self, error: str) -> None:
        stream, self.error = self._stream, error
        if error:
            self._log.error("{text}", text=error)
            self._group.troubles[self] = StoreProblem(error, stream.account, stream.name)
        else:
            self._log.info("{path} can be written again", path=stream.log.directory)
            self._group.troubles.pop(self, None)
        self._changed()

    def sync(self) -> Deferred[None]:
        """Fires when all writes so far are committed, written and durable."""
        if self.is_broken:
            return fail(StoreFailed(self.error or f"{self._stream.log.directory} is closed"))
        if self.is_empty:
            return self._group.sync(self._stream)
        done: Deferred[None] = Deferred()
        (self._held or self._released)[-1].waiting.append(done)
        return done

    # reading

    def first_offset(self, segment: Segment) -> int:
        """The offset in a segment from which on its bytes are not in the file."""
        if self.is_empty or segment.number < segment_of(self.end):
            return segment.size
        return offset_of(self.end) if segment.number == segment_of(self.end) else 0

    def read(self, place: int, size: int) -> bytes | None:
        """Up to ``size`` bytes from a place on, of one write; ``None`` if they are in the file."""
        writes = self._held if self._held and self._held[0].place <= place else self._released
        at = bisect_right(writes, place, key=_place) - 1
        if at < 0 or writes[at].segment.key != segment_of(place):
            return None
        start = place - writes[at].place
        return bytes(memoryview(writes[at].data)[start : start + size])

    # the end

    def sync_failed(self, failure: StoreFailed) -> None:
        """Write nothing any more: the system may have dropped earlier writes."""
        if not self.is_broken:
            self.is_broken = True
            self._report(str(failure))
            self._fail_syncs()

    def close(self) -> None:
        """Drop the writes that are not in the files."""
        if self.error:
            self._flush()
        self.is_broken = True
        self._group.troubles.pop(self, None)
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        self._fail_syncs()

    def _fail_syncs(self) -> None:
        for each in (*self._released, *self._held):
            waiting, each.waiting = each.waiting, []
            for done in waiting:
                self.sync().chainDeferred(done)


def _has_message(data: bytearray) -> bool:
    """Whether there is a message among the entries of a write."""
    at = records.HEADER_SIZE if data.startswith(records.MAGIC) else 0
    while at < len(data) and data[at + 8] != records.MESSAGE:
        at += records.record_size(data, at)
    return at < len(data)
