"""Random histories of a consumer with keys, checked against a model."""

from __future__ import annotations

import errno
from collections import Counter
from pathlib import Path
from random import Random
from typing import Any

import pytest

from pubsub.jetstream.consumers import keys
from pubsub.jetstream.consumers.key_rule import LIMIT, TOKENS
from tests.jetstream.consumers.servers import BREAKS, HOUR, Restartable, sequences
from tests.jetstream.world import Received, World

_SUBJECTS = ["S.a.x", "S.a.x", "S.a.x", "S.a.y", "S.b.x", "S.b.x", "S.c.y", "S.d", "S.e"]
_FILTERS = ["", "", "S.*.x"]


class History:
    """A server, and what its consumer has to do. The model keeps each message.

    :ivar stored: the subjects of the messages in the stream.
    :ivar new: those that were not delivered yet.
    :ivar pending: the last delivery of each unacknowledged message.
    :ivar due: those of them that were refused, and have to be delivered again.
    """

    subjects, batches, updates = _SUBJECTS, [1, 2, 100], 1

    def __init__(self, seed: int, directory: Path) -> None:
        self.chance = chance = Random(seed)
        self.retention = chance.choice(["limits", "workqueue", "interest"])
        self.kind = BREAKS[seed % len(BREAKS)]
        self.server = Restartable(self.kind, directory, retention=self.retention)
        self.limit, self.tokens = chance.choice([1, 1, 2, 3]), chance.choice(["", "2", "3", "2,3"])
        self.filter, self.most = chance.choice(_FILTERS), chance.choice([3, 1000])
        self.stored: dict[int, str] = {}
        self.new: list[int] = []
        self.pending: dict[int, Received] = {}
        self.due: set[int] = set()
        self.deliveries = Counter[int]()
        self.configure()

    @property
    def world(self) -> World:
        return self.server.world

    def metadata(self) -> dict[str, str]:
        metadata = {LIMIT: str(self.limit)} if self.limit else {}
        if self.limit and self.tokens:
            metadata[TOKENS] = self.tokens
        return metadata

    def configure(self) -> None:
        self.world.consumer(
            metadata=self.metadata(),
            filter_subject=self.filter,
            ack_wait=HOUR,
            max_deliver=3,
            max_ack_pending=self.most,
        )

    def key(self, seq: int) -> object:
        tokens = self.stored[seq].split(".")
        places = map(int, self.tokens.split(",")) if self.tokens else None
        return [tokens[at - 1 : at] for at in places] if places else tokens

    def selects(self, subject: str) -> bool:
        return not self.filter or subject.endswith(".x")

    def may_deliver(self, seq: int) -> bool:
        key = self.key(seq)
        held = sum(self.key(each) == key for each in self.pending)
        is_first = seq == next(each for each in self.new if self.key(each) == key)
        has_room = held < self.limit or not self.limit
        return is_first and has_room and len(self.pending) < self.most

    def take(self, seq: int) -> None:
        self.new.remove(seq)

    def forget(self, seqs: list[int]) -> None:
        for seq in seqs:
            del self.stored[seq]
            self.pending.pop(seq, None)
            self.due.discard(seq)
        self.new = [seq for seq in self.new if seq in self.stored]

    # what clients do

    def publish(self) -> None:
        for _ in range(self.chance.choice([1, 2, 12])):
            subject = self.chance.choice(self.subjects)
            seq = self.world.publish(subject)["seq"]
            if self.selects(subject):
                self.new.append(seq)
            if self.selects(subject) or self.retention != "interest":
                self.stored[seq] = subject

    def fetch(self, batch: int) -> list[Received]:
        """The request must not outlast this call, as one does that ``max_ack_pending`` holds up."""
        got: list[Received] = []
        client, body = self.world.client(), b'{"batch":%d,"no_wait":true}' % batch
        sid = client.subscribe(b"worker", lambda message: got.append(Received.of(message)))
        client.publish(b"$JS.API.CONSUMER.MSG.NEXT.S.c", body, b"worker")
        self.world.advance()
        client.unsubscribe(sid)
        return [each for each in got if each.reply]

    def pull(self) -> None:
        batch = self.chance.choice(self.batches)
        got = self.fetch(batch)
        for seq, message in zip(sequences(got), got, strict=True):
            if seq in self.due:
                self.due.remove(seq)
            else:
                assert seq in self.new, f"{seq} is delivered again"
                assert not self.due, f"{seq} is delivered before a redelivery"
                assert self.may_deliver(seq), f"{seq} is delivered too early"
                self.take(seq)
            self.pending[seq] = message
            self.deliveries[seq] += 1
            count, *_, left = message.reply.split(".")[4:]
            assert (int(count), int(left)) == (self.deliveries[seq], len(self.new))
        if len(got) < batch:
            assert [*self.due, *filter(self.may_deliver, self.new)] == [], "these are not delivered"

    def answer(self) -> None:
        for seq in self.chance.sample([*self.pending], min(len(self.pending), 2)):
            answer = self.chance.choice([b"", b"", b"+ACK", b"+TERM", b"-NAK"])
            assert self.world.send(self.pending[seq].reply, answer)
            if answer == b"-NAK" and self.deliveries[seq] < 3:
                self.due.add(seq)
                continue
            del self.pending[seq]
            self.due.discard(seq)
            if answer != b"-NAK" and self.retention != "limits":
                self.forget([seq])

    def acknowledge_undelivered(self) -> None:
        """As a client does whose delivery was lost in a crash."""
        if self.new:
            assert not self.world.send(f"$JS.ACK.S.c.1.{self.chance.choice(self.new)}.1.1.0")

    def delete(self) -> None:
        if self.stored:
            seq = self.chance.choice([*self.stored])
            assert self.world.request("STREAM.MSG.DELETE.S", {"seq": seq, "no_erase": True})[
                "success"
            ]
            self.forget([seq])

    def purge(self) -> None:
        subject, keep = self.chance.choice(["", *self.subjects]), self.chance.choice([1, 2, 9])
        assert self.world.request("STREAM.PURGE.S", {"filter": subject, "keep": keep})["success"]
        self.forget([seq for seq, own in self.stored.items() if subject in ("", own)][:-keep])

    def remove_in_vain(self) -> None:
        """The disk refuses a removal."""

        def refuse(name: str, path: str) -> None:
            if name == "write" and path.endswith(".log"):
                raise OSError(errno.ENOSPC, "No space left on device")

        if self.stored and self.kind.startswith("file"):
            one = "MSG.DELETE", {"seq": self.chance.choice([*self.stored]), "no_erase": True}
            api, body = self.chance.choice([one, one, ("PURGE", {})])
            self.world.advance(0.1)
            disk, self.server.disk.on_call = self.server.disk, refuse
            assert "error" in self.world.request(f"STREAM.{api}.S", body)
            disk.on_call = lambda name, path: None
            for _ in range(2):
                self.world.advance(1)

    def update(self) -> None:
        self.limit = self.chance.choice([0, 1, 1, 2])
        self.configure()

    def reset(self) -> None:
        start = self.chance.choice([*self.stored, 1])
        if self.retention == "limits":
            assert "error" not in self.world.request("CONSUMER.RESET.S.c", {"seq": start})
            self.new = [
                seq for seq, own in self.stored.items() if seq >= start and self.selects(own)
            ]
            self.pending, self.due, self.deliveries = {}, set(), Counter()

    def interrupt(self) -> None:
        # a crash may lose the latest deliveries
        self.world.advance(0.1)
        self.server.interrupt()

    def check(self) -> None:
        info = self.world.request("CONSUMER.INFO.S.c")
        assert (info["num_pending"], info["num_ack_pending"]) == (len(self.new), len(self.pending))
        lowest = min([*self.new, *self.pending], default=2**64)
        assert info["ack_floor"]["stream_seq"] < lowest
        assert self.world.request("STREAM.INFO.S")["state"]["messages"] == len(self.stored)

    def run(self, steps: int) -> None:
        actions: dict[Any, int] = {
            self.publish: 5,
            self.pull: 12,
            self.answer: 12,
            self.acknowledge_undelivered: 1,
            self.delete: 3,
            self.purge: 1,
            self.remove_in_vain: 1,
            self.update: self.updates,
            self.reset: 1,
            self.interrupt: 2,
        }
        try:
            for action in self.chance.choices([*actions], [*actions.values()], k=steps):
                action()
                self.check()
            while self.new or self.pending:
                self.pull()
                self.answer()
            # the server looks for acknowledged messages some time after its start
            self.world.advance(11)
            self.check()
        finally:
            self.world.close()


@pytest.fixture(autouse=True)
def short_lines(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let a few messages need searches and steps."""
    for name, value in (("_KNOWN", 2), ("_TOGETHER", 4), ("_LINES", 2), ("_TURN", 2)):
        monkeypatch.setattr(keys, name, value)
    monkeypatch.setattr("pubsub.jetstream.consumers.key_progress._MOST_UNSTORED", 2)
