"""Publishes the messages of schedules when their time comes.

The times of all schedules are in memory, and in the stream's store in the form of a consumer's
progress: each schedule is a pending message, and the time of its "delivery" is that of its next
message. The last delivery is the message up to which the record has all schedules, so a start reads
only later ones. A crash may lose the last times, but keep the messages; these contain the next time
of their schedule.

Times that pass while the server is down lead to one message after the start. If the clock goes
back, repeating schedules go on from there. Their new times are only in memory until they publish,
since the clock may return.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable, Container, Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, NamedTuple

from twisted.logger import Logger
from zope.interface import implementer

from pubsub.jetstream import errors
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.fields import InvalidField, parse_moment
from pubsub.jetstream.filters import SubjectFilter
from pubsub.jetstream.interfaces import IStreamObserver
from pubsub.jetstream.lazy_heap import LazyHeap
from pubsub.jetstream.store.server_records import OwnRecord
from pubsub.jetstream.streams import headers as h
from pubsub.jetstream.streams.fetching import NotCached, load_now, prefetch, retrying
from pubsub.jetstream.streams.removal import remove_selected
from pubsub.jetstream.streams.schedules import (
    SOURCE,
    TARGET,
    make_message,
    next_firing,
    with_sender_of,
)
from pubsub.jetstream.streams.stored_headers import HeaderReader, each_part
from pubsub.jetstream.streams.timeline import SKEW
from pubsub.router.large_dicts import BytesDict, SequenceDict
from pubsub.steps import current_items, sort_sequences
from pubsub.store_interfaces import StoreFailed
from pubsub.values.links import TURN

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall

    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.steps import Steps
    from pubsub.store_interfaces import IConsumerStore

__all__ = ["Scheduler"]

_SECOND = 1_000_000_000
#: The shortest interval between two checks in seconds, as many schedules have the same time.
_SHORTEST = 0.25
#: The longest one: the reactor cannot wait for months.
_LONGEST = 24 * 3600.0
#: Nanoseconds until the next attempt if a schedule could not be read, or there was no space for its
#: only message.
_RETRY = 10 * _SECOND
_NO_SPACE = (errors.INSUFFICIENT_RESOURCES, errors.ACCOUNT_RESOURCES_EXCEEDED)
#: After this number of other messages, the store gets the place up to which there is nothing to
#: read.
_MANY = 10_000
#: The number of schedules that are read from the record between two steps.
_READ = 256
#: Nanoseconds by which the clock may go back without repeating a time of day that has had its
#: message. The clock of a new leader may differ by so much.
_SAME_TIME = 60 * _SECOND

#: stores a message of a schedule: subject, headers, payload
Publish = Callable[[bytes, bytes, bytes], object]


class _Schedule(NamedTuple):
    """A schedule, by the sequence of its message."""

    subject: bytes
    #: when to publish the next message
    time: int
    #: the time from before the clock went back; 0 if it has not
    planned: int = 0


@implementer(IStreamObserver)
class Scheduler:
    """The schedules of one stream.

    :param publish: stores a message that a schedule publishes.
    """

    _log = Logger()

    def __init__(self, stream: StreamContext, publish: Publish) -> None:
        self._stream = stream
        self._publish = publish
        self._timer: IDelayedCall | None = None
        self._schedules: SequenceDict[_Schedule] = SequenceDict()
        #: the schedule of each subject
        self._seqs: BytesDict[bytes, int] = BytesDict()
        #: a heap of (time, sequence); some schedules have changed since
        self._times: LazyHeap[tuple[int, int]] = LazyHeap()
        self._record: IConsumerStore | None = None
        self._number = self._marked = 0
        #: the last message that :meth:`recall` has read; 0 if it is not reading
        self._recalled = 0
        #: no schedule is due meanwhile, as an unread message may show that it has fired
        self._is_recalling = False
        self.needs_subjects = False

    def configure(self) -> None:
        """Apply a new configuration."""
        if self._stream.config.allow_msg_schedules:
            self._stream.notices.add_observer(self, prompt=True)

    @property
    def subjects(self) -> Container[bytes]:
        """The subjects on which each new message needs a call of :meth:`stored`."""
        return self._seqs

    # changes

    def stored(self, seq: int, subject: bytes, given: Mapping[bytes, bytes], now: int) -> None:
        """A message was stored; it may be a schedule, or concern one.

        :param seq: its sequence; 0 if no consumer needed it.
        :param given: the instructions in its headers.
        """
        scheduler = given.get(h.SCHEDULER, b"")
        # A start repeats this call for older messages, which must not affect later ones.
        end = seq or self._stream.store.last_seq
        try:
            firing = next_firing(given, now, now) if seq else None
        except ApiError:
            # an earlier version of the server has accepted it
            firing = None
        if firing is not None:
            self._set(seq, subject, firing.time)
        elif self._seqs.get(subject, end) < end:
            # any later message on the subject of a schedule ends it, also one of another schedule
            self._forget(self._seqs[subject])
        then = given.get(h.SCHEDULE_NEXT)
        if not then or not scheduler:
            return
        if then == h.PURGE:
            self._remove(scheduler, end)
        elif self._seqs.get(scheduler, end) < end:
            try:
                time = parse_moment(then.decode(errors="replace"))
            except InvalidField:
                return
            self._set(self._seqs[scheduler], scheduler, time)

    def _set(self, seq: int, subject: bytes, time: int) -> None:
        """Set the time of the next message of a schedule."""
        self.set_all({subject: (seq, time)})

    def set_all(self, schedules: Mapping[bytes, tuple[int, int]]) -> None:
        """Set the sequence and the next time of the schedules of some subjects."""
        record, times, replaced = self._kept, self._times, []
        first = times[0] if times else None
        for subject, (seq, time) in schedules.items():
            if (earlier := self._seqs.get(subject, seq)) != seq:
                del self._schedules[earlier]
                replaced.append(earlier)
            self._insert(seq, subject, time, 0)
            self._number += 1
            record.delivered(self._number, seq, time, 1)
        if replaced:
            record.acknowledged(replaced, (0, 0))
        is_sooner = self._timer is None or times[0] is not first
        self._prune()
        self._mark()
        if is_sooner:
            self.plan()

    def _add(self, seq: int, subject: bytes, time: int, planned: int = 0) -> None:
        self._insert(seq, subject, time, planned)
        self._prune()

    def _insert(self, seq: int, subject: bytes, time: int, planned: int) -> None:
        # The constructor of a named tuple is Python code.
        self._schedules[seq] = tuple.__new__(_Schedule, (subject, time, planned))
        self._seqs[subject] = seq
        heapq.heappush(self._times, (time, seq))

    def drop_removed(self, most: int) -> None:
        """Drop the next times while their schedules are gone, which costs less than a sweep."""
        times, schedules = self._times, self._schedules
        while most and times and times[0][1] not in schedules:
            heapq.heappop(times)
            most -= 1

    def _prune(self) -> None:
        self._times.prune(len(self._schedules), self._is_planned, self._stream.account.slices)

    def _is_planned(self, entry: tuple[int, int]) -> bool:
        known = self._schedules.get(entry[1])
        return known is not None and known.time == entry[0]

    def _forget(self, seq: int) -> None:
        """End a schedule. Its message may exist."""
        subject = self._schedules.pop(seq).subject
        if self._seqs.get(subject) == seq:
            del self._seqs[subject]
        self._prune()
        self._kept.acknowledged([seq], (0, 0))
        self._mark()

    def _remove(self, subject: bytes, end: int) -> None:
        """Remove the messages of a subject before a sequence, which ends its schedule."""
        stream = self._stream
        known = stream.store.subject_state(subject)
        if known is None or known.first >= end:
            return
        if known.messages > 1:
            stream.work.run(remove_selected, stream, SubjectFilter([subject]), end)
        else:
            stream.remove_all([known.last], replaced=True)
            stream.count()

    # the store

    @property
    def _kept(self) -> IConsumerStore:
        """The record in the store."""
        if self._record is None:
            self._record = OwnRecord.SCHEDULES.put(self._stream.store)
        return self._record

    def _mark(self) -> None:
        """Record that all schedules so far are in the record."""
        self._marked = self._recalled or self._stream.store.last_seq
        self._kept.passed(self._number, self._marked)
        self._stream.commits.touched()

    def mark(self, before: int) -> None:
        """Do that now and then, so that a start does not have to read many other messages.

        :param before: the last sequence before the new messages. If these have changed the record,
            it is written anyway.
        """
        stream = self._stream
        is_needed = self._record is not None or stream.config.allow_msg_schedules
        unmarked = stream.store.last_seq - self._marked
        if is_needed and unmarked > (0 if self._marked > before else _MANY):
            self._mark()

    def recall(self) -> Steps[None]:
        """Read the schedules from the store, in steps."""
        self.stop()
        self._is_recalling = True
        try:
            yield from self._read()
        finally:
            self._is_recalling = False
        self.plan()

    def _read(self) -> Steps[None]:
        stream, store = self._stream, self._stream.store
        self._record = None
        if not stream.config.allow_msg_schedules:
            return
        known, start = OwnRecord.SCHEDULES.get(store), store.first_seq
        if known is not None:
            self._record = known[1]
            progress = known[1].progress()
            self._number, self._marked = progress.delivered
            if not getattr(known[1], "damaged", False):
                start = self._marked + 1
            for number, (seq, pending) in enumerate(current_items(progress.pending)):
                subject = store.subject_of(seq)
                if subject:
                    self._add(seq, subject, pending.time)
                if number % _READ == 0:
                    yield
        found: set[int] = set()
        unread, self._recalled = range(start, store.last_seq + 1), start - 1
        for name in (h.SCHEDULE, h.SCHEDULER):
            yield from each_part(store, name, unread, lambda part: found.update(part.seqs))
        reader = HeaderReader(h.SCHEDULE)
        for seq in (yield from sort_sequences(found)):
            if (message := (yield from retrying(reader.load, store, seq))) is not None:
                self._recalled = seq
                self.stored(seq, message.subject, h.read_headers(message.headers), message.time)
            yield
        self._recalled = 0
        if stream.timeline.is_ahead(stream.present()):
            self.set_back()

    # the time

    def set_back(self) -> None:
        """The clock has gone back: bring the repeating schedules forward, in steps."""
        if self._schedules:
            self._stream.account.slices.run(self._follow_all(self._schedules))

    def _follow_all(self, schedules: Mapping[int, _Schedule]) -> Steps[None]:
        def follow(seq: int) -> None:
            known = schedules.get(seq) if schedules is self._schedules else None
            if known is not None and known.time > (now := self._stream.now()):
                self._follow(seq, known, now)
                self.plan()

        for seq, _ in current_items(schedules):
            if schedules is not self._schedules:
                return
            with suppress(StoreFailed):
                yield from retrying(follow, seq)
            yield

    def _follow(self, seq: int, known: _Schedule, now: int) -> None:
        """Let a repeating schedule wait no longer than it would if it began now."""
        time = planned = known.planned or known.time
        # the attempt to publish reports these
        with suppress(StoreFailed, ApiError):
            message = load_now(self._stream.store, seq)
            given = h.read_headers(message.headers) if message is not None else {}
            later = now + (SKEW if given.get(h.SCHEDULE, b"").startswith(b"@every") else _SAME_TIME)
            first, latest = next_firing(given, now, now), next_firing(given, later, later)
            if first and latest and first.repeats and latest.time < planned:
                time = first.time if known.time <= now else min(first.time, known.time)
        if time != known.time or time <= now:
            self._add(seq, known.subject, time, planned if time < planned else 0)

    def _clock_set(self) -> None:
        if self._timer is not None:
            self._timer.reset(0)

    def plan(self) -> None:
        """Set the timer for the next message."""
        if not self._times or self._is_recalling:
            return
        left = (self._times[0][0] - self._stream.now()) / _SECOND
        seconds = min(max(left, _SHORTEST), _LONGEST)
        if self._timer is None:
            self._timer = self._stream.clock.callLater(seconds, self._run)
        elif self._timer.getTime() > self._stream.clock.seconds() + seconds:
            self._timer.reset(seconds)
        self._stream.account.clock_watch.add(self._clock_set)

    def _run(self) -> None:
        """Publish the messages that are due."""
        self._timer = None
        stream = self._stream
        stream.account.clock_watch.discard(self._clock_set)
        if stream.quota is not None and not stream.quota.is_ready:
            stream.quota.index.build_soon()
            self.plan()
            return
        now, before = stream.stamp(), stream.store.last_seq
        end = stream.clock.seconds() + TURN
        while self._times and self._times[0][0] <= now:
            if stream.clock.seconds() >= end:
                self._timer = stream.clock.callLater(0, self._run)
                break
            time, seq = heapq.heappop(self._times)
            known = self._schedules.get(seq)
            if known is None or known.time != time:
                continue
            try:
                if known.planned and now - time > 2 * SKEW:
                    # the clock has jumped over a time that only its setback had brought about
                    self._follow(seq, known, now)
                else:
                    self._fire(seq, known, now)
            except NotCached as miss:
                # later schedules wait, so that the messages keep their order
                heapq.heappush(self._times, (time, seq))
                miss.ready.addCallback(self._fetched, seq, known)
                if miss.is_new:
                    due = [each for at, each in self._times[:_READ] if at <= now]
                    prefetch(stream.store, sorted(due))
                break
        if stream.store.last_seq != before:
            stream.appended()
            stream.count()
        self.plan()

    def _fetched(self, failure: StoreFailed | None, seq: int, schedule: _Schedule) -> None:
        if failure is not None and self._schedules.get(seq) is schedule:
            self._warn(schedule.subject, failure)
            self._add(seq, schedule.subject, self._stream.now() + _RETRY)
        if self._timer is not None:
            self._timer.reset(0)

    def _fire(self, seq: int, schedule: _Schedule, now: int) -> None:
        """Publish a message, and set the time of the next one."""
        store = self._stream.store
        known = store.subject_state(schedule.subject)
        if known is None or known.last != seq:
            # a later message has ended the schedule, but the record has missed that
            self._forget(seq)
            return
        try:
            message = load_now(store, seq)
            given = h.read_headers(message.headers) if message is not None else {}
            source = store.subject_state(given.get(SOURCE, b""))
            copied = (load_now(store, source.last) if source is not None else None) or message
        except StoreFailed as error:
            self._warn(schedule.subject, error)
            self._add(seq, schedule.subject, now + _RETRY)
            return
        try:
            then = next_firing(given, schedule.time, now)
        except ApiError:
            then = None
        if copied is None or then is None:
            self._forget(seq)
            return
        headers = make_message(given, schedule.subject, copied.headers, then)
        if message is not None and copied is not message:
            headers = with_sender_of(message.headers, headers)
        try:
            self._publish(given[TARGET], headers, copied.payload)
        except ApiError as error:
            self._warn(schedule.subject, error.text)
            if then.repeats:
                self._set(seq, schedule.subject, then.time)
            elif error.problem in _NO_SPACE:
                self._set(seq, schedule.subject, now + _RETRY)
            else:
                self._forget(seq)

    def _warn(self, subject: bytes, error: object) -> None:
        """Log that a message is missing."""
        if self._stream.may_log():
            self._log.warn(
                "Stream {stream}: the message of schedule {subject} was not stored: {error}",
                stream=self._stream.config.name,
                subject=subject.decode(errors="replace"),
                error=error,
            )

    def stop(self) -> None:
        """Stop the timer, forget the schedules, and free the memory in steps."""
        if self._timer is not None and self._timer.active():
            self._timer.cancel()
        self._timer = None
        self._stream.account.clock_watch.discard(self._clock_set)
        for items in (self._schedules, self._seqs):
            self._stream.account.slices.empty(items)
        self._times.free(self._stream.account.slices)
        self._schedules, self._seqs, self._times = SequenceDict(), BytesDict(), LazyHeap()

    # removed messages (IStreamObserver)

    def removed(self, seq: int, subject: bytes) -> None:
        """A message was removed."""
        if seq in self._schedules:
            self._forget(seq)

    def removing(
        self, seqs: Sequence[int], subjects: Callable[[], Mapping[bytes, Sequence[int]]]
    ) -> None:
        """These messages are being removed."""
        if self._schedules:
            for seq in filter(self._schedules.__contains__, seqs):
                self._forget(seq)

    def purged(self) -> None:
        """All messages but a few were removed."""
        if self._schedules:
            self._stream.work.run(self._check)

    def _check(self) -> Steps[None]:
        """Forget the schedules without a message, in steps."""
        for number, (seq, _) in enumerate(current_items(self._schedules), 1):
            if not self._stream.store.subject_of(seq):
                self._forget(seq)
            if number % _READ == 0:
                yield

    def reverted(self) -> None:
        """The store has lost changes."""
        self._stream.work.run_once(self.recall)
