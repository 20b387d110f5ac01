"""Random histories of a stream, with checks after each step.

Every store must pass ``Histories``. Stores whose streams outlive a server must also pass
``Crashes``, in which commits and the work of threads stay under way over several steps.
``interleavings`` goes much further in that for streams in files.
"""

from __future__ import annotations

from random import Random
from typing import Any

from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition, rule
from twisted.python.failure import Failure

from pubsub.jetstream.extensions import COMPILED
from pubsub.jetstream.filters import make_filter
from pubsub.jetstream.store import index
from pubsub.store_interfaces import ConsumerProgress, IConsumerStore, IStreamStore, StoreFailed
from tests.jetstream.store.files.crashes import check
from tests.jetstream.store.model import ModelConsumer, ModelStream, messages_of, progress_of

SUBJECTS = [b"a.1", b"a.2", b"b", b"c.1.2"]
FILTERS = [make_filter(each) for each in (["a.*"], ["b"], ["a.1", "c.>"], ["none"], [])]


def found_by(stream: IStreamStore, selected: Any, seq: int, most: int = 4096) -> list[int]:
    """The result of a whole search, which finds at most ``most`` messages in each part."""
    found, seq = list[int](), seq or 1
    while seq:
        part, seq = stream.search(selected, seq, most)
        assert len(part) <= most
        found += part
    return found


class Histories(RuleBasedStateMachine):
    """Random changes, after each of which the stream must equal the model.

    :cvar make: creates a store, see ``stores``.
    """

    make: Any

    @initialize(first=st.sampled_from([1, 5, index.BLOCK - 3]))
    def create(self, first: int) -> None:
        self.place = self.make()
        self.place.create(first_seq=first)
        self.model = ModelStream(first)
        self.time = 100
        self.names = 0

    def teardown(self) -> None:
        """End the connections of the last store."""
        if "place" in vars(self):
            self.place.abandon()

    @property
    def stream(self) -> IStreamStore:
        stream: IStreamStore = self.place.streams["S"]
        return stream

    @rule(
        subject=st.sampled_from(SUBJECTS),
        headers=st.sampled_from([b"", b"NATS/1.0\r\n\r\n"]),
        payload=st.binary(max_size=20),
        count=st.sampled_from([1, 1, 1, 3, 40]),
    )
    def append(self, subject: bytes, headers: bytes, payload: bytes, count: int) -> None:
        for _ in range(count):
            self.time += 1
            given = self.stream.append(self.time, subject, headers, payload)
            assert given == self.model.append(self.time, subject, headers, payload)

    @rule(count=st.sampled_from([0, 2, 5]), skipped=st.booleans())
    def append_together(self, count: int, skipped: bool) -> None:
        with self.stream.together():
            self.append(b"b", b"", b"together", count)
            if skipped:
                self.skip(1)
        self.model.add_group(count + skipped)

    @rule(count=st.sampled_from([1, 5, index.BLOCK]))
    def skip(self, count: int) -> None:
        self.stream.skip(count)
        self.model.skip(count)

    @precondition(lambda self: self.model.messages)
    @rule(data=st.data(), erase=st.booleans())
    def remove(self, data: st.DataObject, erase: bool) -> None:
        seq = data.draw(st.sampled_from([*self.model.messages, self.model.last_seq + 1]))
        assert self.stream.remove(seq, erase) == self.model.remove(seq)

    @precondition(lambda self: self.model.messages)
    @rule(data=st.data(), share=st.sampled_from([0.1, 0.5, 0.9, 1.0]))
    def remove_all(self, data: st.DataObject, share: float) -> None:
        # one number instead of one for each message, which can take a minute
        chance = Random(data.draw(st.integers(0, 2**32)))
        seqs = [seq for seq in self.model.messages if chance.random() <= share]
        compiled = COMPILED and "remove_each" in vars(type(self.stream))
        remove = data.draw(
            st.sampled_from(("remove_all", "remove_each") if compiled else ("remove_all",))
        )
        getattr(self.stream, remove)(seqs)
        for seq in seqs:
            self.model.remove(seq)

    @rule(data=st.data())
    def remove_before(self, data: st.DataObject) -> None:
        seq = data.draw(st.integers(self.model.first_seq, self.model.last_seq + 1))
        assert self.stream.remove_before(seq) == self.model.remove_before(seq)

    @rule()
    def add_consumer(self) -> None:
        self.names += 1
        self.stream.add_consumer(f"C{self.names}", b"{}")
        self.model.consumers[f"C{self.names}"] = ModelConsumer()

    def _consumer(self, data: st.DataObject) -> tuple[IConsumerStore, ModelConsumer]:
        name = data.draw(st.sampled_from([*self.model.consumers]))
        return self.stream.consumers()[name][1], self.model.consumers[name]

    @precondition(lambda self: self.model.consumers and self.model.messages)
    @rule(data=st.data())
    def deliver(self, data: st.DataObject) -> None:
        kept, consumer = self._consumer(data)
        new = [seq for seq in self.model.messages if seq > consumer.delivered[1]][:1]
        if not new and not consumer.pending:
            return
        seq = data.draw(st.sampled_from([*new, *consumer.pending]))
        self.time += 1
        number = consumer.delivered[0] + 1
        kept.delivered(number, seq, self.time, consumer.deliver(number, seq, self.time))

    @precondition(lambda self: any(each.pending for each in self.model.consumers.values()))
    @rule(data=st.data())
    def acknowledge(self, data: st.DataObject) -> None:
        kept, consumer = self._consumer(data)
        seqs = data.draw(st.sets(st.sampled_from([*consumer.pending, 0]))) - {0}
        consumer.acknowledge(seqs)
        kept.acknowledged(seqs, consumer.floor)

    @precondition(lambda self: any(each.pending for each in self.model.consumers.values()))
    @rule(data=st.data())
    def give_up(self, data: st.DataObject) -> None:
        kept, consumer = self._consumer(data)
        if consumer.pending:
            seq = data.draw(st.sampled_from([*consumer.pending]))
            kept.given_up(seq, consumer.give_up(seq), consumer.floor)

    @precondition(lambda self: self.model.consumers)
    @rule(data=st.data())
    def drop_consumer(self, data: st.DataObject) -> None:
        name = data.draw(st.sampled_from([*self.model.consumers]))
        self.stream.consumers()[name][1].destroy()
        del self.model.consumers[name]

    @rule()
    def commit(self) -> None:
        assert self.place.settle(self.stream.commit()) is None

    @rule()
    def reopen(self) -> None:
        self.place.reopen()

    @invariant()
    def same_state(self) -> None:
        stream, model = self.stream, self.model
        messages = model.messages
        assert messages_of(stream) == messages
        assert (stream.first_seq, stream.last_seq) == (model.first_seq, model.last_seq)
        assert stream.messages == len(messages)
        assert stream.size == sum(stream.size_of(*each[2:]) for each in messages.values())
        assert stream.subject_count == len({each.subject for each in messages.values()})
        assert found_by(stream, None, 0) == [*messages]
        assert list(stream.lost) == []
        for subject in SUBJECTS:
            assert stream.subject_state(subject) == model.subject_state(subject)
        assert progress_of(stream) == model.progress()

    @rule(selected=st.sampled_from(FILTERS), data=st.data())
    def look(self, selected: Any, data: st.DataObject) -> None:
        stream = self.stream
        seq = data.draw(st.integers(0, self.model.last_seq + 2))
        chosen = [
            message
            for message in self.model.messages.values()
            if selected is None or selected.matches(message.subject)
        ]
        later = [each for each in chosen if each.seq >= seq]
        earlier = [each for each in chosen if each.seq <= seq]
        assert stream.next_message(selected, seq) == (later[0] if later else None)
        assert stream.next_seq(selected, seq) == (later[0].seq if later else 0)
        assert stream.last_message(selected, seq) == (earlier[-1] if earlier else None)
        assert stream.last_message(selected) == (chosen[-1] if chosen else None)
        assert stream.count(selected, seq) == len(later)
        total = 0
        for number, each in enumerate(self.model.messages.values(), 1):
            found = stream.oldest(total + 1)
            assert found == [*self.model.messages][: len(found)]
            assert 0 < len(found) <= number
            total += stream.size_of(*each[2:])
        for most in (1, 5, index.BLOCK):
            assert found_by(stream, selected, seq, most) == [each.seq for each in later]
        assert dict(stream.subjects(selected)) == {
            each.subject: self.model.subject_state(each.subject) for each in chosen
        }


class Crashes(Histories):
    """Random changes with slow commits, full disks, and power failures."""

    @initialize(first=st.sampled_from([1, 5]))
    def create(self, first: int) -> None:
        super().create(first)
        self._snapshots: list[ModelStream] = []
        self.commit()

    def _begin_commit(self) -> Any:
        snapshot = self.model.copy()
        self._snapshots.append(snapshot)
        return self.stream.commit().addCallback(self._confirm, snapshot)

    def _confirm(self, _: object, snapshot: ModelStream) -> None:
        """Store a durable state: a crash must not restore an older one."""
        while self._snapshots[0] is not snapshot:
            del self._snapshots[0]

    @rule()
    def commit(self) -> None:
        self.release()
        assert self.place.settle(self._begin_commit()) is None
        assert len(self._snapshots) == 1

    @rule()
    def commit_slowly(self) -> None:
        """Start a commit without waiting for the disk."""
        if self.place.threads.held is None:
            self.place.threads.hold()
        self._begin_commit()
        self.place.clock.advance(0)

    @precondition(lambda self: self.place.threads.held is not None)
    @rule(count=st.sampled_from([1, 2, 5]))
    def go_on_a_little(self, count: int) -> None:
        """Let the delayed work take some of its steps."""
        for _ in range(count):
            self.place.threads.step()
            self.place.clock.advance(0)

    @rule()
    def release(self) -> None:
        """Complete the delayed commits."""
        self.place.threads.release()
        for _ in range(4):
            self.place.clock.advance(0)

    @rule()
    def reopen(self) -> None:
        self.commit()
        self.place.reopen()

    @rule()
    def fill(self) -> None:
        """Fill the disk: all changes since the last commit are undone."""
        self.commit()
        (before,) = self._snapshots
        with self.place.full_disk():
            for _ in range(3):
                self.append(b"b", b"", bytes(500_000), 1)
            self.stream.remove(before.first_seq)
            older = [seq for seq in before.messages if seq != before.first_seq]
            self.stream.remove_all(older[: len(older) // 2])
            self.stream.remove_before(before.last_seq)
            lost = self.stream.add_consumer("lost", b"{}")
            lost.delivered(1, before.last_seq + 1, 1, 1)
            failure = self.place.settle(self.stream.commit())
        assert isinstance(failure, Failure)
        assert failure.check(StoreFailed)
        assert failure.value.full
        self.model = before.copy()
        # the user of the consumer may not have been notified of the failure yet
        lost.delivered(2, before.last_seq + 1, 2, 2)

    @rule(seed=st.integers(0, 2**32))
    def crash(self, seed: int) -> None:
        """Simulate a power failure and a restart."""
        confirmed = self._snapshots[0]
        self.place.crash(seed)
        stream = self.stream
        check(stream, confirmed, self.model)
        for name, progress in progress_of(stream).items():
            known = [each.progress().get(name, ConsumerProgress()) for each in self._snapshots]
            assert progress in known
        assert stream.consumers().keys() >= confirmed.consumers.keys() & self.model.consumers.keys()
        self._adopt(stream)

    def _adopt(self, stream: IStreamStore) -> None:
        """Continue with the recovered stream."""
        found = ModelStream()
        found.messages = messages_of(stream)
        found.everything = dict(found.messages)
        found.last_seq = stream.last_seq
        for name, progress in progress_of(stream).items():
            found.consumers[name] = ModelConsumer.of(progress)
        self.model = found
        self._snapshots = [found.copy()]
