"""The messages and consumers that a stream must have, according to what its clients were told.

A crash leaves doubt: a message without an acknowledgement may be stored or not, and a deletion
without an answer may have happened or not. The model knows which doubts are allowed.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from tests.crash.lab import Broken

__all__ = ["ConsumerModel", "Found", "Sent", "StreamModel"]

#: Seconds after which a message must not come again when its acknowledgement was confirmed. After a
#: crash, it must never come again.
LATE = 60.0


class Found(NamedTuple):
    """A stored message."""

    subject: str
    payload: bytes


class Sent:
    """A published message.

    :ivar begun: when it was published, in seconds since 1970.
    :ivar seq: its sequence, 0 if that is unknown.
    """

    __slots__ = (
        "absent",
        "begun",
        "key",
        "may_be_gone",
        "never",
        "payload",
        "removed",
        "seen",
        "seq",
        "subject",
    )

    def __init__(self, subject: str, payload: bytes, key: str, begun: float) -> None:
        self.subject = subject
        self.payload = payload
        #: its ``Nats-Msg-Id``, if any
        self.key = key
        self.begun = begun
        self.seq = 0
        #: how its sequence became known
        self.seen = ""
        #: whether a client has requested its removal
        self.may_be_gone = False
        #: whether its removal was confirmed
        self.removed = False
        #: whether the stream did not have it after a restart, or had refused it
        self.never = False
        #: in how many checks it was absent
        self.absent = 0


class ConsumerModel:
    """What one consumer has to deliver."""

    def __init__(self) -> None:
        #: confirmed acknowledgements, with their times
        self.confirmed: dict[int, float] = {}
        #: acknowledgements without a confirmation
        self.acknowledged: set[int] = set()
        #: messages received since the last restart
        self.received: set[int] = set()

    def receive(self, seq: int, now: float) -> None:
        """Check a delivery."""
        self.received.add(seq)
        confirmed = self.confirmed.get(seq)
        # a delivery may have crossed the acknowledgement on its way
        if confirmed is not None and now - confirmed > LATE:
            when = f"{now - confirmed:.1f} s later" if confirmed else "after a restart"
            raise Broken(
                f"message {seq} came again after its acknowledgement was confirmed, {when}"
            )

    def restarted(self) -> None:
        """The server has ended: nothing is on its way any more."""
        self.received.clear()
        self.confirmed = dict.fromkeys(self.confirmed, 0.0)


class StreamModel:
    """One stream, from its creation to its deletion.

    :param config: its configuration; ``description`` is unique.
    """

    def __init__(self, config: Mapping[str, Any]) -> None:
        self.config = config
        self.name: str = config["name"]
        self.sent: dict[bytes, Sent] = {}
        self.by_seq: dict[int, Sent] = {}
        #: the atomic batches since the last check
        self.batches: list[Sequence[Sent]] = []
        self.consumers: dict[str, ConsumerModel] = {}
        #: the subjects of unanswered requests to purge, which may also remove newer messages
        self.purging: list[str] = []
        #: whether its creation was confirmed
        self.created = False
        #: whether a client has requested its deletion
        self.may_be_gone = False
        #: whether bits of its log were changed: then a damaged entry may undo a deletion
        self.damaged = 0
        #: the beginnings of the payloads whose erasure was confirmed
        self.erased: set[bytes] = set()
        #: the number of the last update that was requested, and of the last confirmed one
        self.revision = self.confirmed_revision = 0
        self._checked_seq = 0
        self.is_async = config.get("persist_mode") == "async"
        #: whether an async stream may have lost its latest changes since the last check
        self.may_rewind = False

    @property
    def is_open(self) -> bool:
        """Whether a request that is sent now reaches this stream."""
        return self.created and not self.may_be_gone

    @property
    def on_disk(self) -> bool:
        return bool(self.config["storage"] == "file")

    def publish(self, subject: str, payload: bytes, key: str, now: float) -> Sent:
        """Add a message that will be published now."""
        sent = self.sent[payload] = Sent(subject, payload, key, now)
        sent.may_be_gone = subject in self.purging
        return sent

    def see_batch(self, last: int, batch: Sequence[Sent], how: str) -> None:
        """Check an atomic batch of which at least one message is stored.

        :param last: the sequence of its last message.
        """
        for seq, sent in enumerate(batch, last - len(batch) + 1):
            self.see(seq, Found(sent.subject, sent.payload), how)

    def see(self, seq: int, found: Found, how: str) -> Sent:
        """Check a message that the server has acknowledged or delivered."""
        sent = self.sent.get(found.payload)
        if sent is None or sent.subject != found.subject:
            raise Broken(
                f"message {seq} was never published, or has changed: {how}, expected stream"
                f" {self.config.get('description')}, {len(found.payload)} bytes: {found!r:.200}"
            )
        if sent.seq not in (0, seq):
            raise Broken(f"message {sent.seq} was stored again as {seq}")
        other = self.by_seq.setdefault(seq, sent)
        if other is not sent:
            raise Broken(f"sequence {seq} was used for two messages")
        if sent.never:
            raise Broken(f"message {seq} was refused, or had not been stored, and is there now")
        sent.seq = seq
        sent.seen = sent.seen or how
        return sent

    def request_removal(self, seqs: Sequence[int]) -> None:
        """A client asks for the removal of messages."""
        for seq in seqs:
            if seq in self.by_seq:
                self.by_seq[seq].may_be_gone = True

    def confirm_removal(self, seqs: Sequence[int]) -> None:
        """The removal was confirmed."""
        for seq in seqs:
            if seq in self.by_seq:
                self.by_seq[seq].removed = True

    # checks

    def rewind(self, last_seq: int) -> int:
        """Accept the loss of the latest changes; return the number of lost messages. Those up to
        the last sequence must still be complete, and erasures must stay."""
        if last_seq < self._checked_seq:
            raise Broken(f"the last sequence is {last_seq}, but a start found {self._checked_seq}")
        lost = [self.by_seq.pop(seq) for seq in [*self.by_seq] if seq > last_seq]
        for sent in lost:
            del self.sent[sent.payload]
        for sent in self.by_seq.values():
            sent.may_be_gone |= sent.removed
            sent.removed &= sent.payload.partition(b";")[0] in self.erased
        for consumer in self.consumers.values():
            known = consumer.acknowledged.union(consumer.confirmed)
            consumer.acknowledged = {seq for seq in known if seq <= last_seq}
            consumer.confirmed.clear()
        self.may_rewind = False
        return len(lost)

    def check(
        self,
        found: Mapping[int, Found],
        last_seq: int,
        lost: Sequence[int],
        now: float,
    ) -> None:
        """Compare a stream without publishers to the model.

        :param found: all messages.
        :param lost: the sequences that the server reports as damaged.
        """
        for seq, each in found.items():
            sent = self.see(seq, each, "found after a restart")
            if sent.removed and not self.damaged:
                raise Broken(f"message {seq} was deleted, and is there again")
        for batch in self.batches:
            # if one message is there, so must be all
            last = [sent.seq + len(batch) - at for at, sent in enumerate(batch, 1) if sent.seq]
            if last:
                self.see_batch(last[0], batch, "a part of a batch")
        self.batches.clear()
        self._checked_seq = last_seq
        if not self.damaged:
            self._check_limits(found)
        excuse = _Excuses(self, last_seq, now)
        # between two undamaged entries, the server also reports messages that had been removed
        gone = [seq for seq in lost if seq in self.by_seq and not excuse.has(self.by_seq[seq])]
        if len(gone) > self.damaged:
            raise Broken(f"{self.damaged} messages are damaged, but {len(gone)} are lost: {gone}")
        # the server forgets damaged messages when all up to them are removed
        forgotten = self.damaged - len(gone)
        first = min(found, default=last_seq + 1)
        # A damaged message without an acknowledgement may have replaced another one. Later checks
        # take it for one that was never stored, so the excuse has to last.
        is_replacement_lost = any(seq not in self.by_seq for seq in lost)
        for seq, sent in list(self.by_seq.items()):
            if seq in found:
                sent.absent = 0
                continue
            if seq not in lost and not excuse.has(sent) and forgotten > 0 and seq < first:
                forgotten -= 1
            elif seq not in lost and not excuse.has(sent):
                raise Broken(
                    f"message {seq} on {sent.subject}, {sent.seen}, is lost; there are"
                    f" {len(found)} up to {last_seq}"
                )
            sent.may_be_gone |= is_replacement_lost and excuse.has(sent)
            sent.absent += 1
            if sent.absent > 2:
                # it cannot come back: the model must not grow forever
                del self.by_seq[seq], self.sent[sent.payload]
        if self.by_seq and last_seq < max(self.by_seq):
            raise Broken(f"the last sequence is {last_seq}, but {max(self.by_seq)} was used")
        self._forget_acknowledgements(min(found, default=last_seq + 1))

    def may_have_removed(self, sent: Sent, now: float) -> bool:
        """Whether a message can have been stored and removed before the last check."""
        excuse = _Excuses(self, self._checked_seq, now)
        return sent.seq <= self._checked_seq and (excuse.has(sent) or bool(self.damaged))

    def check_copy(
        self, found: Mapping[int, Found], before: Sequence[Sent], last_seq: int, now: float
    ) -> None:
        """Check messages that were read while the stream changed.

        :param before: the messages that were stored when the reading began.
        :param last_seq: the last sequence when it had ended.
        """
        for seq, each in found.items():
            self.see(seq, each, "read at work")
        excuse = _Excuses(self, last_seq, now)
        for sent in before:
            if sent.seq not in found and not excuse.has(sent):
                raise Broken(f"message {sent.seq}, {sent.seen}, is missing among {len(found)}")

    def _check_limits(self, found: Mapping[int, Found]) -> None:
        config = self.config
        most = config.get("max_msgs", -1)
        if 0 <= most < len(found):
            raise Broken(f"the stream has {len(found)} messages; {most} are allowed")
        each = config.get("max_msgs_per_subject", -1)
        counts: dict[str, int] = defaultdict(int)
        for message in found.values():
            counts[message.subject] += 1
        if 0 < each < max(counts.values(), default=0):
            raise Broken(f"a subject has {max(counts.values())} messages; {each} are allowed")

    def _forget_acknowledgements(self, first: int) -> None:
        for consumer in self.consumers.values():
            for seq in [seq for seq in consumer.confirmed if seq < first]:
                del consumer.confirmed[seq]
            consumer.acknowledged = {seq for seq in consumer.acknowledged if seq >= first}

    def end_doubts(self, found: Mapping[int, Found]) -> list[Sent]:
        """After a restart, a message that is not stored must never appear by itself.

        Return the messages without an acknowledgement, to publish them again.
        """
        waiting = [sent for sent in self.sent.values() if not sent.seq and not sent.never]
        for sent in waiting:
            if not sent.key:
                sent.never = True
        for sent in [sent for sent in self.sent.values() if sent.never and not sent.seq]:
            sent.absent += 1
            if sent.absent > 2:
                del self.sent[sent.payload]
        return [sent for sent in waiting if sent.key]


class _Excuses:
    """Why a message may be gone although it was stored."""

    def __init__(self, model: StreamModel, last_seq: int, now: float) -> None:
        config = model.config
        self._last_seq = last_seq
        self._now = now
        self._most = config.get("max_msgs", -1) if config.get("discard") != "new" else -1
        self._most_each = config.get("max_msgs_per_subject", -1)
        self._age = config.get("max_age", 0) / 1e9
        #: the sequences of each subject, and messages that may have been stored
        self._subjects: dict[str, list[int]] = defaultdict(list)
        if self._most_each > 0:
            for sent in model.sent.values():
                if not sent.never:
                    self._subjects[sent.subject].append(sent.seq or last_seq)
        for seqs in self._subjects.values():
            seqs.sort()

    def has(self, sent: Sent) -> bool:
        """Whether one applies to a message."""
        if sent.may_be_gone or sent.removed:
            return True
        if 0 <= self._most <= self._last_seq - sent.seq:
            return True
        if self._age and self._now - sent.begun >= self._age:
            return True
        seqs = self._subjects.get(sent.subject, [])
        return 0 < self._most_each <= len(seqs) - bisect_right(seqs, sent.seq)
