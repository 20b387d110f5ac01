"""Removes expired messages: by ``max_age`` of the stream, or by ``Nats-TTL`` of the message.

A timer does that, a fraction of a second late. Messages can be overdue for much longer after a
start, an update, or their way to a mirror. Then the stream *catches up*, and hands nothing out
meanwhile. Ages come from the :mod:`~pubsub.jetstream.streams.timeline`.

The private methods that read times or headers raise ``NotCached``, and can then be called again.
"""

from __future__ import annotations

import heapq
from bisect import bisect_left
from collections.abc import Callable, Mapping, Sequence
from itertools import repeat
from typing import TYPE_CHECKING

from pubsub.config.durations import format_duration
from pubsub.jetstream.streams import headers as h
from pubsub.jetstream.streams.config import NEW
from pubsub.jetstream.streams.context import BY_LIMITS
from pubsub.jetstream.streams.fetching import NotCached, first_time, retrying, time_now
from pubsub.jetstream.streams.notes import MessageTtls
from pubsub.jetstream.streams.timeline import SKEW
from pubsub.wire.headers import get_header

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall

    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.steps import Steps

__all__ = ["Expiry"]

_SECOND = 1_000_000_000
#: The shortest interval between two checks in seconds, as many messages expire together.
_SHORTEST = 0.25
#: The longest one: the reactor cannot wait for months.
_LONGEST = 24 * 3600.0
#: Seconds until the next check if some consumers have not seen the last expired messages yet.
_BEHIND = 0.005
#: The maximum number of messages to remove in one turn of the reactor.
_AT_ONCE = 500
#: Nanoseconds after its end from which on a message is not left to the timer.
_LATE = _SECOND // 2
#: The same if the timer is at work: a burst of messages should not stop the readers.
_FAR_BEHIND = 5 * _SECOND
#: Seconds until the timer follows a clock that was set. One that is ahead by mistake would remove
#: messages, so it gets time to be corrected.
_DOUBT = 60.0

#: replaces the last messages of subjects by markers: the subjects by sequence, and the headers
Mark = Callable[[Mapping[int, bytes], bytes], object]


class Expiry:
    """The expiry timer of one stream.

    :param mark: stores a marker when the last message of a subject expires.
    """

    def __init__(self, stream: StreamContext, mark: Mark) -> None:
        self._stream = stream
        self._mark = mark
        #: the subjects of expired messages that markers replace in this step, by sequence
        self._unmarked: dict[int, bytes] = {}
        self._timer: IDelayedCall | None = None
        self.ttls = MessageTtls()
        stream.memory.expiry = self
        #: by the start of a span: all its messages before this one are removed or kept
        self._aging: dict[int, int] = {}
        #: the messages with times in the future, whose TTLs have to be read again; ``None``
        #: if they have to be searched
        self._ahead: list[range] | None = []
        #: whether the clock was behind the stream when the timer was set
        self._was_behind = False
        self._is_catching_up = self._closed = False
        #: the end of the stream's backlog of removals after the last ones that expired
        self._noticed = 0
        stream.on_shrink = self.prune

    def recall(self) -> Steps[None]:
        """Find the messages with a TTL in the store, in steps."""
        self.free()
        self._aging = {}
        self.ttls = MessageTtls.of(self._stream.config, self._stream.store)
        yield from self._read_all()
        self.plan()

    def _read_all(self) -> Steps[None]:
        self._ahead = None
        while (yield from retrying(self._read_some)):
            yield

    def _read_some(self) -> bool:
        """Read some TTLs from the store; return False if all are known."""
        stream, first = self._stream, self.ttls.ends[:1]
        if self._closed or not stream.config.allow_msg_ttl:
            return False
        if self._ahead is None:
            self._ahead = [*filter(None, stream.timeline.ahead(stream.now()))]
        if self.ttls.unread:
            self.ttls.read_some(stream.store)
        elif self._ahead:
            found, rest = self.ttls.reader.read(stream.store, self._ahead[-1])
            self._ahead[-1:] = filter(None, [rest])
            born = map(stream.timeline.born, found.seqs, found.times, repeat(stream.now()))
            self.ttls.add_headers(found._replace(times=[*born]))
        else:
            return False
        if self.ttls.ends[:1] != first:
            self._hasten()
        return True

    # catching up

    def hold(self) -> None:
        """Hand nothing out until :meth:`catch_up` has ended."""
        stream = self._stream
        if stream.expiring is None and (stream.config.max_age or stream.config.allow_msg_ttl):
            stream.expiring = {}

    def catch_up(self) -> None:
        """Remove all expired messages: a few at once, and the others before the next request."""
        self.hold()
        if self._stream.expiring is None or self._is_catching_up or self._closed:
            return
        self._is_catching_up = True
        steps = self._catch_up()
        for _ in steps:
            self._stream.work.run_next(lambda: steps)
            break

    def catch_up_if_late(self, late: int = _LATE) -> None:
        """Do that if a message has been expired for so many nanoseconds."""
        if self.ttls.ends or self._stream.config.max_age:
            now = self._stream.now()
            try:
                end = self._next_end(now)
            except NotCached:
                end = first_time(self._stream.store) + self._stream.config.max_age
            if 0 < end <= now - late:
                self.catch_up()

    def _catch_up(self) -> Steps[None]:
        stream, begun = self._stream, self._stream.commits.begun
        try:
            yield from retrying(self._check_clock)
            yield from self._read_all()
            yield from stream.ids.prepare_removals()
            # the time stands still, so that this ends however fast other messages expire
            now = stream.now()
            while not (self._closed or stream.commits.failure_since(begun)):
                now, began = min(now, stream.now()), stream.clock.seconds()
                yield from retrying(self._remove_some, now)
                end = 0 if self._closed else (yield from retrying(self._next_end, now))
                if (waited := int((stream.clock.seconds() - began) * _SECOND)) > _LATE:
                    # the disk has hung, and more messages are overdue
                    now += waited
                if not 0 < end <= now:
                    break
                yield from stream.notices.pause()
        finally:
            waiting, stream.expiring, self._is_catching_up = stream.expiring, None, False
        self.plan()
        for wake in waiting or ():
            stream.account.slices.call(wake)

    # the clock

    def _check_clock(self) -> None:
        """Notice a setback, even if no message is stored."""
        stream = self._stream
        # the time of an earlier first message will do, since a limit may remove them quickly
        if self._closed or 0 < first_time(stream.store) <= stream.present():
            return
        if setback := stream.timeline.unrecorded(stream.present()):
            stream.set_back(setback)

    def set_back(self) -> None:
        """The timeline has a new setback, so some messages end earlier."""
        self._ahead = None
        self._ring_within(_SHORTEST)

    def _clock_set(self) -> None:
        if self._timer is not None:
            self._stream.account.slices.start(retrying(self._check_clock))
            self._ring_within(0 if self._was_behind else _DOUBT)
            self._stream.account.clock_watch.add(self._clock_set)

    def _ring_within(self, seconds: float) -> None:
        timer = self._timer
        if timer is not None and timer.getTime() > self._stream.clock.seconds() + seconds:
            timer.reset(seconds)

    # the timer

    @property
    def shortest_ttl(self) -> int:
        """The shortest TTL that :meth:`prolonged` does not change."""
        config = self._stream.config
        marker_ttl = 0 if config.max_msgs_per_subject == 1 else config.subject_delete_marker_ttl
        return max(marker_ttl // _SECOND, 1) * _SECOND

    def prolonged(self, headers: bytes, ttl: int) -> tuple[bytes, int]:
        """Return the headers and the TTL with which to store a message that has a TTL.

        A message must not expire before an earlier marker of its subject, or it would leave none of
        its own. The longer TTL is written to the header, from which a start reads it.
        """
        if ttl >= (shortest := self.shortest_ttl):
            return headers, ttl
        headers = h.without_headers(headers, [h.TTL])
        return h.add_headers(headers, [(h.TTL, b"%d" % (shortest // _SECOND))]), shortest

    def add(self, seq: int, stored: int, ttl: int) -> None:
        """Add a message with a TTL; ``stored`` and ``ttl`` are nanoseconds."""
        self.add_all([(seq, ttl)], stored)

    def add_all(self, messages: Sequence[tuple[int, int]], stored: int) -> None:
        """The same for the sequences and TTLs of messages that were stored together."""
        ttls, ends = self.ttls, self.ttls.ends
        first = ends[0] if ends else None
        for seq, ttl in messages:
            if ttl > 0:
                heapq.heappush(ends, (stored + ttl, seq))
            else:
                ttls.add(seq, stored, ttl)
        if ends and ends[0] is not first:
            self._hasten()
        self.prune()

    def drop_removed(self, most: int) -> None:
        """Drop the next TTLs while their messages are gone. Limits and renewals mostly remove just
        those, and the sweeps of :meth:`prune` cost much more."""
        ends, first_seq = self.ttls.ends, self._stream.store.first_seq
        while most and ends and ends[0][1] < first_seq:
            heapq.heappop(ends)
            most -= 1

    def prune(self) -> None:
        """Free the TTLs of messages that were removed before their end."""
        self.ttls.prune(self._stream.store, self._stream.account.slices)

    def _hasten(self) -> None:
        """Move the timer if it is too late for the first message with a TTL."""
        if self._timer is not None:
            left = self._timer.getTime() - self._stream.clock.seconds()
            if left > max((self.ttls.ends[0][0] - self._stream.now()) / _SECOND, _SHORTEST):
                self.stop()
                self.plan()

    def plan(self) -> None:
        """Set the timer for the next message that expires."""
        if self._timer is not None or not (self.ttls.ends or self._stream.config.max_age):
            return
        stream, now = self._stream, self._stream.now()
        try:
            ends = 0 if self._closed else self._next_end(now)
        except NotCached:
            ends = now
        if ends:
            seconds = min(max((ends - now) / _SECOND, _SHORTEST), _LONGEST)
            self._timer = stream.clock.callLater(seconds, self._expire)
            self._was_behind = stream.store.last_time > now + SKEW or stream.timeline.is_ahead(now)
            stream.account.clock_watch.add(self._clock_set)

    def _born(self, seq: int, now: int) -> int:
        stream = self._stream
        try:
            return stream.timeline.born(seq, time_now(stream.store, seq), now)
        except NotCached:
            # a message has not expired if an earlier one would still be there
            earlier = first_time(stream.store)
            if stream.timeline.setbacks or not now - stream.config.max_age < earlier <= now:
                raise
            return earlier

    def _next_end(self, now: int) -> int:
        """When the next message expires; 0 for never."""
        ends = [self.ttls.ends[0][0]] if self.ttls.ends else []
        if age := self._stream.config.max_age:
            ends += [self._born(span.start, now) + age for span in self._aging_spans(now)]
            if ends:
                # a new message does not move the timer
                ends.append(now + age)
        return min(ends, default=0)

    def _aging_spans(self, now: int) -> list[range]:
        """The spans of the timeline, each from its oldest message that ``max_age`` can remove.

        After many kept messages, that is one of these, and the next call continues there.
        """
        store, before, self._aging = self._stream.store, self._aging, {}
        found = []
        for span in self._stream.timeline.spans(now):
            seq = store.next_seq(None, max(store.first_seq, before.get(span.start, span.start)))
            for _ in range(_AT_ONCE):
                if seq not in self.ttls.kept:
                    break
                seq = store.next_seq(None, seq + 1)
            self._aging[span.start] = seq or store.last_seq + 1
            if 0 < seq < span.stop:
                found.append(range(seq, span.stop))
        return found

    def _expire(self, since: int = 0) -> None:
        """:param since: the time of an attempt with a cache miss; a later one would have others."""
        self.stop()
        stream = self._stream
        if stream.expiring is not None:
            # catching up ends with a plan
            return
        if not stream.notices.has_passed(self._noticed):
            self._timer = stream.clock.callLater(_BEHIND, self._expire)
            return
        now = min(since, stream.now()) or stream.now()
        try:
            self._check_clock()
            has_more = self._read_some() | self._remove_some(now)
        except NotCached as miss:
            self.stop()
            # readers must not get expired messages while the disk is slow
            left = max(now + _LATE - stream.now(), 0) / _SECOND
            timer = self._timer = stream.clock.callLater(left, self._overdue)
            miss.ready.addCallback(lambda _: self._expire(now) if self._timer is timer else None)
            return
        if has_more:
            # storing a marker has set the timer
            self.stop()
            self._timer = stream.clock.callLater(0, self._expire)
            # a full disk may refuse each removal, and has to stay readable
            if not stream.commits.failure_since(stream.commits.durable):
                self.catch_up_if_late(_FAR_BEHIND)
        else:
            self.plan()

    def _overdue(self) -> None:
        self.stop()
        self.catch_up()

    def _remove_some(self, now: int) -> bool:
        """Remove expired messages for one turn; return whether there may be more."""
        stream = self._stream
        if self._closed:
            return False
        left = _AT_ONCE if stream.notices.defers(1) else _AT_ONCE // (1 + len(stream.readers)) or 1
        try:
            while left and self.ttls.ends and self.ttls.ends[0][0] <= now:
                self._end_first_ttl(now)
                left -= 1
            self._store_markers()
            spans = self._aging_spans(now) if stream.config.max_age else ()
            return not left or any(self._expire_oldest(span, now, left) for span in spans)
        finally:
            self._store_markers()
            stream.count()
            self._noticed = stream.notices.end

    def _end_first_ttl(self, now: int) -> None:
        _, seq = first = heapq.heappop(self.ttls.ends)
        try:
            if self._stream.timeline.setbacks and (end := self._end_of(seq, now)) > now:
                heapq.heappush(self.ttls.ends, (end, seq))
            else:
                self._remove(seq)
        except NotCached:
            heapq.heappush(self.ttls.ends, first)
            raise

    def _end_of(self, seq: int, now: int) -> int:
        """When a TTL ends by the present clock; 0 if the message cannot be read."""
        ttl = get_header(self._headers(seq), h.TTL) or b""
        return self._born(seq, now) + h.read_ttl(ttl) if h.is_ttl(ttl) else 0

    def _expire_oldest(self, span: range, now: int, most: int) -> bool:
        """Remove messages that are older than ``max_age``; return whether there may be more."""
        stream, seq, oldest = self._stream, span.start, now - self._stream.config.max_age
        if self._born(seq, now) > oldest:
            return False
        end = max(stream.timeline.born_after(span, oldest, now), seq + 1)
        kept, unread = self.ttls.kept, self.ttls.unread
        if unread:
            # some of these may have to be kept
            end = min(end, unread.start)
        if seq >= end:
            return False
        found, _ = stream.store.search(None, seq, most)
        expired = [each for each in found[: bisect_left(found, end)] if each not in kept]
        if stream.config.subject_delete_marker_ttl:
            for each in expired:
                self._remove(each)
        else:
            stream.remove_all(expired, BY_LIMITS)
        return True

    def _remove(self, seq: int) -> None:
        stream, config = self._stream, self._stream.config
        if config.subject_delete_marker_ttl:
            subject = stream.store.subject_of(seq)
            known = stream.store.subject_state(subject) if subject else None
            if known is not None and known.messages == 1 and not _is_marker(self._headers(seq)):
                self._unmarked[seq] = subject
                evicts = config.discard != NEW and (config.max_msgs > 0 or config.max_bytes > 0)
                if evicts or config.subject_transform:
                    # This marker can change which of the next messages need one.
                    self._store_markers()
                return
        stream.remove(seq)

    def _store_markers(self) -> None:
        if self._unmarked:
            expired, self._unmarked = self._unmarked, {}
            ttl = format_duration(self._stream.config.subject_delete_marker_ttl / _SECOND)
            fields = [(h.MARKER_REASON, b"MaxAge"), (h.TTL, ttl.encode()), (h.ROLLUP, b"sub")]
            self._mark(expired, h.add_headers(b"", fields))

    def _headers(self, seq: int) -> bytes:
        """The headers of a message. One that cannot be read has none, and expires like others."""
        message = self.ttls.reader.load(self._stream.store, seq)
        return message.headers if message is not None else b""

    def stop(self) -> None:
        """Stop the timer."""
        if self._timer is not None and self._timer.active():
            self._timer.cancel()
        self._timer = None
        self._stream.account.clock_watch.discard(self._clock_set)

    def close(self) -> None:
        """Stop for good."""
        self._closed = True
        self.stop()
        self.free()

    def free(self) -> None:
        """Forget the messages with a TTL, and free the memory in steps."""
        self.ttls.free(self._stream.account.slices)
        self.ttls = MessageTtls()


def _is_marker(headers: bytes) -> bool:
    """Whether a message is itself a marker for a deleted subject."""
    is_purge = get_header(headers, b"KV-Operation") == b"PURGE"
    return is_purge or bool(get_header(headers, h.MARKER_REASON))
