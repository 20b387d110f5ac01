"""Applies the retention of a stream: its limits, and the interest of its consumers."""

from __future__ import annotations

from array import array
from bisect import bisect_left
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from itertools import chain, islice
from typing import TYPE_CHECKING, TypeGuard, cast

from pubsub.jetstream import errors
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.filters import SubjectFilter, make_filter_in_steps
from pubsub.jetstream.service_rules import rules_of
from pubsub.jetstream.store.capabilities import capabilities
from pubsub.jetstream.store.changes import existing
from pubsub.jetstream.store.indexed import IndexedStream
from pubsub.jetstream.store.server_records import OwnRecord
from pubsub.jetstream.streams.config import INTEREST, LIMITS, NEW
from pubsub.jetstream.streams.context import BY_INTEREST, BY_LIMITS
from pubsub.jetstream.streams.quota import PrefixQuota
from pubsub.jetstream.streams.quota_rule import quota_of
from pubsub.jetstream.streams.removal import remove_selected
from pubsub.jetstream.streams.rollups import Rollups
from pubsub.jetstream.streams.search import each_subject
from pubsub.jetstream.streams.space import stored_size
from pubsub.router.subjects import has_wildcard
from pubsub.values.links import TURN

if TYPE_CHECKING:
    from typing import TypeGuard

    from pubsub.connection.limit_rejections import LimitName
    from pubsub.jetstream.store.replicated import ReplicatedStream
    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.steps import Steps
    from pubsub.store_interfaces import IConsumerStore, IStreamStore, SubjectState

__all__ = ["Retention"]

#: The number of messages that are removed at once, one by one or together.
_SINGLE, _TOGETHER = 256, 1024
#: The largest number of messages that a store finds at once.
_BLOCK = 4096
#: Up to this number of messages of a subject, it is faster to remove them one by one.
_FEW = 32
#: The number of subjects from which on it saves time to trim them together.
_SEVERAL = 4
#: Seconds for which consumers are asked at once whether they need acknowledged messages.
_ASKING = TURN / 2
#: Up to this many sequences for each acknowledged one, it is faster to list the whole range.
_SPARSE = 8
#: The number of filters whose messages are examined separately after their consumers have ended.
_RELEASED = 64
#: The number of consumers, and of their filters, that are compared with one that has ended.
_COMPARED = 8
#: nats-server's errors, by limit
_FULL = {
    "max_msgs": "maximum messages exceeded",
    "max_bytes": "maximum bytes exceeded",
    "max_msgs_per_subject": "maximum messages per subject exceeded",
}


class Retention:
    """Refuses or removes messages when a limit is reached.

    With ``discard: old`` the oldest messages are removed. With ``discard: new`` a message that
    would exceed a limit is refused; it may still replace the oldest message of its subject if that
    is not smaller, unless ``discard_new_per_subject`` is set.
    """

    def __init__(self, stream: StreamContext) -> None:
        self._stream = stream
        self._remove_replaced = partial(stream.remove, replaced=True)
        #: subjects that still have too many messages
        self._crowded: dict[bytes, None] = {}
        #: whether messages are removed in steps, or will be
        self._trimming = False
        #: filters of earlier consumers, each with the first message that remains to be examined
        self._released: dict[SubjectFilter | None, int] = {}
        #: the number of callers within :meth:`postponed`
        self._postponed = 0
        self._record: IConsumerStore | None = None
        self.rollups = Rollups(stream)
        #: acknowledged messages that are examined later, since other consumers may need them
        self._acknowledged = array("Q")
        self.configure()

    def configure(self) -> None:
        """Apply the quota of a new configuration."""
        stream, rule = self._stream, quota_of(self._stream.config)
        if stream.quota is not None and stream.quota.rule != rule:
            stream.quota.index.close()
            stream.quota = None
        if stream.quota is None and rule is not None:
            stream.quota = PrefixQuota(stream, rule, self._plan_trimming)

    def full(self, limit: LimitName) -> ApiError:
        """Report that a message is rejected because of ``discard: new``, and return the error."""
        return self._stream.rejection(limit, ApiError(errors.STREAM_STORE_FAILED, _FULL[limit]))

    def admit(self, subject: bytes, size: int, *, rollup: bool = False) -> None:
        """Check whether a message may be stored.

        :param size: the bytes that the message adds to the stream.
        :param rollup: whether the message replaces other messages of its subject.
        :raises ApiError: a limit is reached, and the stream discards new messages.
        """
        config, store = self._stream.config, self._stream.store
        if config.discard != NEW:
            return
        replaces = 0
        if config.max_msgs_per_subject > 0:
            known = store.subject_state(subject)
            if known is not None and known.messages >= config.max_msgs_per_subject:
                if config.discard_new_per_subject and not rollup:
                    raise self.full("max_msgs_per_subject")
                replaces = known.first
        if 0 < config.max_msgs <= store.messages and not replaces:
            raise self.full("max_msgs")
        if 0 < config.max_bytes < store.size + size and (
            not replaces or stored_size(store, replaces) < size
        ):
            raise self.full("max_bytes")

    def trim(self, subject: bytes) -> None:
        """Remove messages that exceed the limits, after one was stored.

        :param subject: the subject of that message.
        """
        if self._stream.config.max_msgs_per_subject > 0:
            self.trim_run([subject])
        elif self._stream.quota is not None or self._is_full():
            self.trim_run(())

    def trim_run(self, subjects: Collection[bytes]) -> None:
        """Remove messages that exceed the limits, after several messages were stored. If these are
        too many, the rest is removed in steps.

        :param subjects: the subjects that may have too many messages.
        """
        most = self._stream.config.max_msgs_per_subject
        others = self._remove_firsts(subjects, most)
        if len(others) >= _SEVERAL:
            with self._stream.removing_together(replaced=True) as remove:
                others = [each for each in others if not self._remove_few(each, most, remove)]
        for subject in others:
            if self._keep_last(subject, most):
                known = self._stream.store.subject_state(subject)
                rest = known.messages if known is not None else 0
                # each call removes the messages of one block of the index
                if all(self._keep_last(subject, most) for _ in range(self._share(rest) // 4096)):
                    self._crowded[subject] = None
        # The narrower limit comes first, so that a prefix at its quota evicts no other's message.
        if self._stream.quota is not None and not self._crowded:
            self._trim_prefixes()
        if self._is_full():
            self._trim_oldest(self._share(self._excess()))
        self._plan_trimming()

    def _trim_prefixes(self) -> None:
        """Remove some messages above the quota: at least as many as a run of the intake adds."""
        store, quota = self._stream.store, self._stream.quota
        assert quota is not None
        remove = self._remover()
        # That limit needs the first message of each subject.
        if self._stream.config.max_msgs_per_subject > 0 and _removes_each(store):
            remove = store.remove_each
        quota.trim(_TOGETHER, remove)

    def _has_surplus(self) -> bool:
        """Whether a prefix may exceed its quota."""
        return self._stream.quota is not None and self._stream.quota.has_surplus

    def _plan_trimming(self) -> None:
        if (self._crowded or self._is_full() or self._has_surplus()) and not self._trimming:
            self._trimming = True
            self._stream.work.run(self._trim_later)

    def _remove_firsts(self, subjects: Collection[bytes], most: int) -> Collection[bytes]:
        """Remove the first message of each subject that has one too many, if compiled code can do
        that; return the other subjects."""
        store = self._stream.store
        if len(subjects) < _SEVERAL or not _removes_each(store):
            return subjects
        firsts, others = store.find_firsts(subjects, most)
        self._stream.remove_all(firsts, BY_LIMITS, store.remove_each, replaced=True)
        return others

    def _trim_oldest(self, most: int) -> None:
        """Remove about ``most`` of the oldest messages while the stream exceeds its limits.

        The last call for a block of the index removes all its messages that are too many, since the
        index takes as long to remove a few messages of a block as to remove all.
        """
        stream = self._stream
        config, store = stream.config, stream.store
        left = most if config.max_msgs > 0 else 0
        while left > 0 and store.messages > config.max_msgs:
            excess = min(store.messages - config.max_msgs, _BLOCK)
            found, _ = store.search(None, store.first_seq, excess)
            stream.remove_all(found, BY_LIMITS)
            left -= len(found)
        while most > 0 and 0 < config.max_bytes < store.size and store.messages:
            found = store.oldest(store.size - config.max_bytes)
            stream.remove_all(found, BY_LIMITS)
            # The rest of a block counts as much as a whole one, since the next may take
            # milliseconds; but not if only the last few sequences remain.
            is_small = store.last_seq - store.first_seq < _SINGLE
            most -= max(len(found), 1 if is_small else _TOGETHER)

    def _is_full(self) -> bool:
        """Whether the oldest messages have to be removed."""
        config, store = self._stream.config, self._stream.store
        is_over = config.discard != NEW and bool(
            0 < config.max_msgs < store.messages
            or (0 < config.max_bytes < store.size and store.messages)
        )
        return is_over and not rules_of(config).refuses_when_full

    def _share(self, excess: int) -> int:
        """How many of the messages that are too many to remove while others are stored.

        With many new messages, these are more than the new ones, so that their number stays bounded
        however fast clients publish.
        """
        new = self._stream.store.last_seq - self._stream.visible
        return int(max(min(excess // 4, 2 * new), _TOGETHER))

    def _excess(self) -> int:
        """About how many messages the stream has too many."""
        config, store = self._stream.config, self._stream.store
        by_size = 0
        if 0 < config.max_bytes < store.size:
            by_size = (store.size - config.max_bytes) * store.messages // store.size
        return max(by_size, store.messages - config.max_msgs if config.max_msgs > 0 else 0)

    def apply_limits(self) -> Steps[None]:
        """Remove all messages that exceed the limits, in steps, after the limits have changed."""
        if rules_of(self._stream.config).refuses_when_full:
            return
        most = self._stream.config.max_msgs_per_subject

        def add_subject(subject: bytes, state: SubjectState) -> None:
            if state.messages > most:
                self._crowded[subject] = None

        store = self._stream.store
        # with one message on each subject, none has too many
        if most > 0 and store.messages > store.subject_count:
            yield from each_subject(store, None, add_subject)
        if self._stream.quota is not None:
            self._stream.quota.index.build_soon()
        yield from self._trim_rest()

    def finish_trimming(self) -> Steps[None]:
        """Remove the messages above ``max_msgs``, ``max_bytes`` or a quota that still remain,
        before a new message that depends on whether they exist."""
        if self._is_full() or self._has_surplus():
            yield from self._trim_rest()

    def _trim_later(self) -> Steps[None]:
        # this turn has already removed some, and must not become too long
        yield
        yield from self._trim_rest()

    def _trim_rest(self) -> Steps[None]:
        """Remove the remaining messages that exceed the limits, in steps."""
        self._trimming = True
        stream = self._stream
        begun = stream.commits.begun

        def continues() -> bool:
            return not (stream.closed or stream.commits.failure_since(begun))

        while self._crowded and continues():
            subject, _ = self._crowded.popitem()
            while continues() and self._keep_last(subject, stream.config.max_msgs_per_subject):
                yield from stream.notices.pause()
            if not stream.closed:
                stream.count()
            yield from stream.notices.pause()
        while continues() and (self._has_surplus() or self._is_full()):
            if self._has_surplus():
                self._trim_prefixes()
            else:
                self._trim_oldest(_TOGETHER)
            stream.count()
            yield from stream.notices.pause()
        self._trimming = False

    def roll_up(self, subject: bytes) -> None:
        """Remove all messages of a subject before the last sequence of the stream.

        The subject may have wildcards: key-value clients publish to such a subject to delete all
        matching keys. Many messages are removed in steps, which later requests wait for.
        """
        stream, seq = self._stream, self._stream.store.last_seq
        known = stream.store.subject_state(subject)
        if has_wildcard(subject) or (known is not None and known.messages > _SINGLE):
            self.rollups.begin(subject, seq)
        elif known is not None:
            # As in a purge, there are no advisories. If no consumer needed the new message, it was
            # not stored, and none is left. Consumers learn that a removal was lost only if it is
            # awaited when they are notified.
            stream.commits.changed()
            while (known := stream.store.subject_state(subject)) and known.first < seq:
                stream.remove(known.first, BY_INTEREST, replaced=True)

    def _keep_last(self, subject: bytes, count: int) -> bool:
        """Remove messages until ``count`` ones of a subject are left; return whether there are more
        to remove."""
        stream = self._stream
        if self._remove_few(subject, count, self._remove_replaced):
            return False
        known = stream.store.subject_state(subject)
        assert known is not None
        excess = known.messages - count
        found, _ = stream.store.search(SubjectFilter([subject]), known.first, excess)
        stream.remove_all(found, BY_LIMITS, replaced=True)
        return excess > len(found)

    def _remove_few(self, subject: bytes, count: int, remove: Callable[[int], object]) -> bool:
        """Do the same one by one, unless there are many to remove; return whether it is done."""
        store = self._stream.store
        known = store.subject_state(subject)
        excess = known.messages - count if known is not None and count > 0 else 0
        if excess > _FEW:
            return False
        while known is not None and excess > 0:
            remove(known.first)
            excess -= 1
            if excess:
                known = store.subject_state(subject)
        return True

    def has_interest(self, subject: bytes) -> bool:
        """Whether to store a new message: with ``interest`` only if a consumer selects it."""
        if self._stream.config.retention != INTEREST:
            return True
        return self._is_needed(self._stream.store.last_seq + 1, subject)

    @property
    def follows_consumers(self) -> bool:
        """Whether messages are removed when consumers have acknowledged them."""
        return self._stream.config.retention != LIMITS

    @contextmanager
    def postponed(self) -> Iterator[None]:
        """Remove no acknowledged messages while consumers are added, as a later one may need them.
        This has to be a part of the stream's ``work``, which removes them afterwards."""
        self._postponed += 1
        try:
            yield
        finally:
            self._postponed -= 1

    def acknowledged(self, seq: int) -> None:
        """A consumer acknowledged a message: remove it if no other consumer needs it."""
        if not self.follows_consumers:
            return
        if self._postponed or self._stream.notices.is_long:
            self._examine_later([seq])
            return
        subject = self._stream.store.subject_of(seq)
        if subject and not self._is_needed(seq, subject):
            self._stream.remove(seq, BY_INTEREST)
            self._stream.count()

    def acknowledged_all(self, seqs: Sequence[int]) -> None:
        """A consumer acknowledged these messages: remove those that no other consumer needs.

        If many consumers have to be asked, or have not seen many earlier removals, the rest is done
        in steps, which later requests wait for.
        """
        if not self.follows_consumers or not seqs:
            return
        stream, ordered = self._stream, sorted({*seqs})
        if len(stream.readers) == 1 and not self._postponed:
            self._remove_done(_existing(stream.store, ordered))
        elif self._postponed or stream.notices.is_long:
            self._examine_later(ordered)
        elif rest := self._remove_if_unneeded(ordered):
            self._examine_later(rest)

    def _examine_later(self, seqs: Sequence[int]) -> None:
        is_planned = bool(self._acknowledged)
        self._acknowledged.extend(seqs)
        if not is_planned:
            self._stream.work.run(self._examine_acknowledged)

    def _remove_if_unneeded(self, seqs: list[int], *, awaited: bool = False) -> list[int]:
        """Remove the messages that no consumer needs; return those for which there was no time.

        :param seqs: in the order of the stream, and each only once.
        :param awaited: whether a client waits for the removal.
        """
        subject_of, seconds = self._stream.store.subject_of, self._stream.clock.seconds
        done, rest, end = [], iter(seqs), seconds() + _ASKING
        for seq in rest:
            if (subject := subject_of(seq)) and not self._is_needed(seq, subject):
                done.append(seq)
            if seconds() >= end:
                break
        self._remove_done(done, awaited=awaited)
        return [*rest]

    def _remove_done(self, seqs: Sequence[int], *, awaited: bool = False) -> None:
        self._stream.remove_all(seqs, BY_INTEREST, self._remover(), awaited=awaited)
        self._stream.count()

    def _examine_acknowledged(self) -> Steps[None]:
        """Remove the acknowledged messages that were not examined yet, in steps."""
        yield
        seqs, self._acknowledged = self._acknowledged, array("Q")
        for start in range(0, len(seqs), _TOGETHER):
            rest = sorted({*seqs[start : start + _TOGETHER]})
            while rest and self.follows_consumers and not self._stream.closed:
                rest = self._remove_if_unneeded(rest)
                yield from self._stream.notices.pause()

    def _remover(self) -> Callable[[Sequence[int]], object] | None:
        """The fastest way to remove some of the oldest messages; ``None`` for the usual one."""
        store = self._stream.store
        return partial(store.remove_each, firsts=False) if _removes_each(store) else None

    def release(self, selected: SubjectFilter | None, first: int) -> None:
        """Remove messages that no consumer needs, after a consumer was deleted or selects fewer.

        This is done in steps, which later requests wait for.

        :param selected: the filter that the consumer had.
        :param first: the first message that it may have needed.
        """
        self._stream.selection += 1
        if self._stream.config.retention != INTEREST:
            return
        released = self._released
        is_planned = bool(released)
        released[selected] = min(released.get(selected, first), first)
        if len(released) > _RELEASED:
            self._released = {None: min(released.values())}
        if not is_planned:
            self._begin_release()
            self._stream.work.run(self._remove_released)

    def _begin_release(self) -> None:
        stream = self._stream
        if self._record is None and stream.replication is not None:
            self._record = OwnRecord.RELEASING.add(stream.store, b"")
            stream.commits.touched()

    def recall(self) -> None:
        """Go on with a removal of unneeded messages that an earlier leader has begun."""
        if known := OwnRecord.RELEASING.get(self._stream.store):
            self._record = known[1]
            self._released = {None: 0}
            self._stream.work.run(self._remove_released)

    def apply_policy(self) -> Steps[None]:
        """Remove the messages that their consumers are done with, in steps, after the retention has
        changed. As in nats-server, those that no consumer selects stay, since their consumers may
        still be added; but a stream without any consumer keeps nothing."""
        patterns: list[str] = []
        for count, reader in enumerate([*self._stream.readers.values()], 1):
            patterns += reader.config.filters or (">",)
            if not count % _SINGLE:
                yield
        _, selected = yield from make_filter_in_steps(patterns)
        if selected is None:
            self._released[None] = 0
            yield from self._remove_released()
        elif self._stream.config.retention == INTEREST and not self._stream.closed:
            # There is no record of this removal, since it would make a new leader remove the
            # unselected messages. Its consumers remove what they are done with after their start.
            yield from self._remove_unneeded(selected, 0)

    def _remove_released(self) -> Steps[None]:
        stream, released, self._released = self._stream, self._released, {}
        if released and stream.config.retention == INTEREST and not stream.closed:
            self._begin_release()
            for selected, first in released.items():
                yield from self._remove_unneeded(selected, first)
        if self._record is not None and not self._released and not stream.closed:
            self._record.destroy()
            self._record = None
            stream.commits.touched()

    def _remove_unneeded(self, selected: SubjectFilter | None, first: int) -> Steps[None]:
        stream, store = self._stream, self._stream.store
        if not stream.readers and not stream.closed:
            yield from remove_selected(stream, None, store.last_seq + 1)
            return
        seq, end = max(first, store.first_seq), self._first_unread(selected)
        while 0 < seq < end and not stream.closed:
            found, seq = store.search(selected, seq, _SINGLE)
            rest = [*found[: bisect_left(found, end)]]
            while rest and not stream.closed:
                rest = self._remove_if_unneeded(rest, awaited=True)
                yield from stream.notices.pause()
            if seq and not found:
                yield

    def _first_unread(self, selected: SubjectFilter | None) -> int:
        """A sequence from which on other consumers need all messages that a filter selects. Those
        are examined when these consumers acknowledge them, or end."""
        stream = self._stream
        own = {*selected.patterns} if selected is not None else {">"}
        # consumers that share the work have the same filters, or none
        others = chain(
            islice(stream.filters.everything.readers, _COMPARED),
            islice(stream.readers.values(), _COMPARED),
        )
        unread = (
            each.first_unread()
            for each in others
            if len(filters := each.config.filters) <= _COMPARED
            and (not filters or ">" in filters or own <= {*filters})
        )
        return min(unread, default=stream.store.last_seq + 1)

    def _is_needed(self, seq: int, subject: bytes) -> bool:
        return any(each.needs(seq, subject) for each in self._stream.filters.candidates(subject))


def _removes_each(store: IStreamStore) -> TypeGuard[IndexedStream]:
    """Whether a store has a compiled ``remove_each`` of its own. One that is derived from it may
    replace only ``remove_all``."""
    return capabilities(store).removes_each


def _existing(store: IStreamStore, seqs: list[int]) -> list[int]:
    """Those of some ascending sequences that have messages."""
    if capabilities(store).has_plain_index and seqs[-1] - seqs[0] < _SPARSE * len(seqs):
        found = existing(cast("ReplicatedStream", store).message_index, seqs[0], seqs[-1])
        return found if found == seqs else [*filter({*seqs}.__contains__, found)]
    return [*filter(store.subject_of, seqs)]
