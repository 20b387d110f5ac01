"""Random histories of a leader, which its replicas must follow."""

from __future__ import annotations

import contextlib
from collections import Counter
from random import Random
from typing import Any

from pubsub.jetstream.store.files import records
from pubsub.jetstream.store.interfaces import CommitAbandoned
from pubsub.store_interfaces import ConsumerProgress, PendingAck
from tests.jetstream.store.replicas import GROUP, Group, Member, State, results_of, state_of
from tests.jetstream.store.stores import CREATED, Memory
from tests.support.disk import Crash


class History(Group):
    """Changes the leader at random, and compares each state of a replica with the leader's.

    :ivar states: the state at each index, as soon as it is known.
    :ivar commits: the states at the leader's commits that have not ended, with their results.
    """

    def __init__(self, kind: type, seed: int) -> None:
        super().__init__(kind(), kind(), kind())
        self.chance = Random(seed)
        self.in_files = kind is not Memory
        self.time = CREATED
        self.states: dict[int, State] = {1: state_of(self.stream)}
        self.commits: list[tuple[State, list[Any]]] = []
        self.synced = dict.fromkeys(self.members, 0)
        self.seen: Counter[str] = Counter()

    def run(self, steps: int) -> None:
        weights = {
            self.change_messages: 20,
            self.change_consumers: 10,
            self.begin_commit: 16,
            self.commit_entry: 10,
            self.apply_some: 8,
            self.work: 10,
            self.change_members: 1.5,
            self.change_leader: 1,
            self.catch_up: 0.7,
        }
        if self.in_files:
            weights |= {self.sync: 1, self.crash: 1, self.look_at_files: 1, self.fill_disk: 0.5}
        for step in self.chance.choices([*weights], [*weights.values()], k=steps):
            step()
        self.change_leader()
        for member in self.members:
            self.apply(member)
            self.check(member.stream)
            member.home.reopen()
            assert member.stream.applied == self.last
            self.check(member.stream)

    def check(self, stream: Any) -> None:
        position = stream.applied
        assert (stream.group, stream.damage) == (GROUP, "")
        assert position == self.log[position.index][0]
        if position.index >= stream.ahead_until:
            assert state_of(stream) == self.states[position.index]

    def follower(self) -> Member:
        return self.chance.choice([each for each in self.members if each is not self.leader])

    # the leader

    def change_messages(self) -> None:
        chance, stream = self.chance, self.stream
        seq, kind = chance.randint(stream.first_seq - 1, stream.last_seq + 1), chance.random()
        if kind < 0.6:
            for _ in range(chance.choice((1, 1, 3, 12))):
                self.time += 1
                headers = chance.choice((b"", b"NATS/1.0\r\nA: b\r\n\r\n"))
                payload = chance.randbytes(chance.choice((0, 20, 200)))
                stream.append(self.time, b"s.%d" % chance.randrange(5), headers, payload)
        elif kind < 0.75:
            stream.remove(seq, erase=chance.random() < 0.2)
        elif kind < 0.85:
            seqs = range(stream.first_seq, stream.last_seq + 1)
            stream.remove_all([n for n in seqs if stream.subject_of(n) and chance.random() < 0.4])
        elif kind < 0.9:
            stream.remove_before(seq)
        elif kind < 0.95:
            stream.skip(chance.choice((1, 40)))
        else:
            stream.update(b"%d" % self.time)

    def change_consumers(self) -> None:
        chance, stream, name = self.chance, self.stream, self.chance.choice("CD")
        if name not in stream.consumers():
            stream.add_consumer(name, b"new")
            return
        kept, kind = stream.consumers()[name][1], chance.random()
        (number, seq), _, pending, counts = kept.progress()
        some = [each for each in sorted(pending) if chance.random() < 0.5]
        if kind < 0.45:
            for more in range(1, chance.choice((2, 9))):
                kept.delivered(number + more, seq + more, self.time, 1)
        elif kind < 0.7:
            kept.acknowledged(some, (number // 2, seq // 2))
        elif kind < 0.8 and some:
            kept.delivered(number + 1, some[0], self.time, counts.get(some[0], 1) + 1)
        elif kind < 0.85 and some:
            kept.given_up(some[0], 3, (1, 1))
        elif kind < 0.9:
            kept.replace(ConsumerProgress((5, 5), (3, 3), {4: PendingAck(4, self.time)}, {4: 2}))
        elif kind < 0.95:
            kept.update(b"%d" % self.time)
        else:
            kept.destroy()

    def begin_commit(self) -> None:
        self.commits.append((state_of(self.stream), results_of(self.stream.commit())))

    def commit_entry(self) -> None:
        if not self.proposed:
            return
        self.commits = [each for each in self.commits if not each[1]]
        self.add(self.proposed.pop(0))
        self.apply(self.leader)
        ended = [state for state, results in self.commits if results == [None]]
        assert ended == [state for state, _ in self.commits[: len(ended)]]
        self.states[self.last.index] = ended[-1]
        self.seen["shared entries"] += ended[0] != ended[-1]

    def add_empty(self, **changes: Any) -> None:
        self.add(**changes)
        self.states[self.last.index] = self.states[self.last.index - 1]

    def change_members(self) -> None:
        self.add_empty(members=self.chance.randbytes(self.chance.randint(1, 40)))
        self.apply(self.leader)

    def change_leader(self, *, crashed: bool = False) -> None:
        old, new = self.leader, self.follower()
        self.apply(new)
        under_way = [each for each in self.commits if not each[1]]
        if not crashed:
            before = old.stream
            old.follow()
            self.seen["reopened"] += old.stream is not before
            assert all(results[0].check(CommitAbandoned) for _, results in under_way)
        # the new leader has some of the entries that the old one did not see committed
        for body in self.proposed[: self.chance.randint(0, len(self.proposed))]:
            self.add(body)
            self.apply(new)
            self.states[self.last.index] = state_of(new.stream)
            assert self.states[self.last.index] in [state for state, _ in under_way]
        self.proposed.clear()
        self.commits = []
        self.add_empty(term=self.last.term + 1)
        self.lead(new)
        self.check(new.stream)
        if old.stream.applied is None:
            assert not self.in_files
            self.copy(old, new.stream)
        self.check(old.stream)

    # the followers

    def apply_some(self) -> None:
        member = self.follower()
        self.apply(member, self.chance.randint(1, 6))
        self.check(member.stream)

    def catch_up(self) -> None:
        """Give a follower the newer state of the other one, but keep its position."""
        source, member = self.chance.sample([m for m in self.members if m is not self.leader], 2)
        self.apply(source)
        self.copy(member, source.stream)
        self.seen["ahead"] += member.stream.applied.index < member.stream.ahead_until

    def copy(self, member: Member, source: Any) -> None:
        stream, until = member.stream, source.applied.index
        position = stream.applied or source.applied
        seq = stream.last_seq + 1
        while seq <= source.last_seq:
            piece, seq = source.read_messages(seq, 300)
            stream.apply_piece(piece, until)
            if not piece and self.in_files:
                # a thread reads the messages
                next(each for each in self.members if each.stream is source).home.clock.advance(0)
        out = bytearray()
        state = records.pack_stream(source.first_seq, source.last_time, source.config)
        records.add_record(out, records.STREAM, 0, source.last_seq, 0, payload=state)
        gone = [seq for seq in range(1, source.last_seq + 1) if not source.subject_of(seq)]
        records.add_record(out, records.REMOVED, 0, 0, 0, payload=records.pack_ranges(gone))
        for name in stream.consumers():
            records.add_record(out, records.CONSUMER_REMOVED, 0, 0, 0, name.encode())
        for name, (_, kept) in source.consumers().items():
            for kind, payload, _ in kept.encode_state(4):
                records.add_record(out, kind, 0, 0, 0, name.encode(), payload=payload)
        stream.apply_piece(bytes(out), until)
        assert member.settle(stream.set_position(GROUP, position)) is None
        assert state_of(stream) == state_of(source)

    # the disks

    def work(self) -> None:
        home = self.chance.choice(self.members).home
        if self.in_files:
            home.threads.hold()
            for _ in range(self.chance.randint(1, 8)):
                home.clock.advance(self.chance.choice((0, 0, 0, 0.6, 6)))
                home.threads.step()
                if self.chance.random() < 0.3:
                    self.change_messages()
                    self.begin_commit()
            home.threads.release()

    def sync(self) -> None:
        member = self.chance.choice(self.members)
        self.synced[member] = member.settle(member.stream.sync())
        if member is not self.leader:
            assert self.synced[member] == member.stream.applied.index

    def crash(self) -> None:
        member = self.chance.choice(self.members)
        member.home.disk.last_call = member.home.disk.calls + self.chance.randint(1, 40)
        with contextlib.suppress(Crash):
            self.apply(member)
            member.work()
        member.home.crash(self.chance.randrange(1000))
        member.use(member.stream)
        assert member.stream.applied.index >= self.synced[member]
        self.check(member.stream)
        if member is self.leader:
            self.change_leader(crashed=True)

    def look_at_files(self) -> None:
        """The files of the leader have the state of a committed entry, and nothing else."""
        copy = self.leader.home.copy()
        copy.disk.kill()
        copy.restart()
        self.check(copy.streams["S"])
        self.seen["held writes"] += bool(self.stream.uncommitted)

    def fill_disk(self) -> None:
        member = self.chance.choice(self.members)
        member.work()
        with member.home.full_disk():
            member.home.disk.free = self.chance.choice((0, 50))
            for step in (self.change_messages, self.begin_commit, self.commit_entry):
                step()
            self.apply(member)
            member.work()
            self.seen["stalled"] += bool(member.stream.write_error)
            if member is not self.leader:
                self.check(member.stream)
        member.home.clock.advance(1)
        assert not member.stream.write_error
