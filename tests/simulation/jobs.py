"""One random history of a work queue with retries and dead letters. Besides 1 to 9 and 17 to 19:

25. A consumer gives a job up only after its dead letter is committed, and that is stored once.
    After ``max_deliver``, the job leaves its queue if, and only if, the consumer moves it.
26. No pull gets a job within the delay of a NAK that was confirmed before, if the clocks are right
    and the leader knew the delivery.
27. Apart from waiting retries and blocked dead letters, at most ``max_ack_pending`` jobs are
    unacknowledged.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from pubsub.jetstream.consumers import dead_letters, progress
from pubsub.jetstream.consumers.acks import read_delivery
from pubsub.jetstream.consumers.consumer import Consumer
from pubsub.jetstream.consumers.retries import DELAYS
from tests.jetstream.store.model import messages_of
from tests.jetstream.world import Received
from tests.simulation.controls import only
from tests.simulation.model import ConsumerModel, require
from tests.simulation.quorums import Quorums
from tests.simulation.simulation import Simulation
from tests.simulation.workloads import Workload

__all__ = ["JOB_CONTROLS", "JobSimulation"]

_SECOND = 1_000_000_000
#: They differ by ``ack_wait``, so the second one also holds if a redelivery gets lost.
_DELAYS = (2, 3)
_MAX_ACK_PENDING = 8
_SEQUENCE = re.compile(rb"Dead-Letter-Sequence: (\d+)")
#: The answers to choose from for each delivery of a job; ``None`` lets it time out.
_FATES = (
    *[(b"+ACK",), (b"+ACK", b"-NAK"), (b"-NAK",)] * 2,
    (b"-NAK", b"-NAK 3s", None),
    (b"+TERM",),
)


class Jobs(Workload):
    """A work queue whose jobs fail. In its model, a committed dead letter acknowledges a job."""

    name = "JOBS"

    def __init__(self, simulation: Simulation, storage: str, replicas: int, moves: bool) -> None:
        super().__init__(simulation, storage, replicas)
        self._moves = moves

    def create(self) -> None:
        simulation, faults = self.simulation, self.simulation.faults
        self._has_right_clocks = not {faults.clock_jump, faults.wrong_clock_rate} & {*faults.kinds}
        #: the jobs with a committed dead letter, and those with each final answer
        self._letters: set[int] = set()
        self._answered: dict[bytes, set[int]] = {b"+ACK": set(), b"+TERM": set()}
        #: when the last confirmed NAK of each job was sent
        self._rejected: dict[int, float] = {}
        #: the subjects of the NAKs that have begun no wait
        self._ineffective: set[str] = set()
        simulation.watch.hooks.before(Quorums, "applied", self._committed)
        simulation.watch.hooks.before(Consumer, "_abandon", self._abandoning)
        simulation.watch.hooks.after(Consumer, "acknowledged", self._arrived)
        target = {"name": "DEAD", "num_replicas": 3, "duplicate_window": 3600 * _SECOND}
        simulation.insist("STREAM.CREATE.DEAD", target)
        self.config["retention"] = "workqueue"
        super().create()
        metadata = {DELAYS: ",".join(f"{each}s" for each in _DELAYS), dead_letters.SUBJECT: "DEAD"}
        if not self._moves:
            metadata[dead_letters.MOVE] = "false"
        self.add_consumer(
            "pull", max_deliver=3, max_ack_pending=_MAX_ACK_PENDING, metadata=metadata
        )

    def actions(self) -> Sequence[Callable[[], object]]:
        return [self.publish_with_id, self.pull, self.pull, self.get, self.count_in_flight]

    def may_go(self, seq: int, store: Any) -> bool:
        is_moved = self._moves or seq in self._answered[b"+TERM"]
        return seq in self._answered[b"+ACK"] or (is_moved and seq in self._letters)

    @property
    def _consumer(self) -> ConsumerModel:
        return self.model.consumers["pull"]

    # inside the servers

    def _committed(self, quorums: Quorums, group: Any, position: Any, body: bytes) -> None:
        for seq in map(int, _SEQUENCE.findall(body)):
            self._letters.add(seq)
            self._consumer.acknowledged.add(seq)

    def _abandoning(self, consumer: Consumer, seq: int, *_: object) -> None:
        if seq in consumer._progress.pending:
            self.simulation.totals["jobs moved" if self._moves else "jobs kept"] += 1
            require(seq in self._letters, 25, f"job {seq} is given up without a dead letter")

    def _arrived(self, consumer: Consumer, subject: bytes, *_: object) -> None:
        delivery = read_delivery(subject)
        if delivery is not None and delivery.stream_seq not in consumer._progress.retrying:
            self._ineffective.add(subject.decode())

    # workers

    def pull(self, batch: int = 0) -> None:
        body = json.dumps({"batch": batch or self.chance.choice((1, 5)), "expires": _SECOND // 2})
        got = self._checked(partial(self._work, {*self._consumer.confirmed}, {**self._rejected}))
        self.simulation.send("$JS.API.CONSUMER.MSG.NEXT.JOBS.pull", body.encode(), (), got)

    def _work(self, done: set[int], rejected: dict[int, float], job: Received) -> None:
        simulation, delivery = self.simulation, read_delivery(job.reply.encode())
        if delivery is None:
            return
        seq = delivery.stream_seq
        require(seq not in done, 6, f"job {seq} comes again after its confirmation")
        require(delivery.times <= 3, 25, f"job {seq} is delivered after max_deliver")
        self.model.seen(seq, job.payload, "delivered")
        if seq in rejected and self._has_right_clocks:
            simulation.totals["retries timed"] += 1
            waited, delay = simulation.now - rejected[seq], _DELAYS[delivery.times > 2]
            require(waited > delay - 0.01, 26, f"job {seq} is retried after {waited:.3f} s")
        if (answer := self.chance.choice(_FATES[seq % len(_FATES)])) is None:
            return
        self._answered.get(answer, set()).add(seq)
        if answer == b"+ACK":
            self._consumer.acknowledged.add(seq)
        confirmed = self._checked(partial(self._confirmed, seq, job.reply, answer, simulation.now))
        simulation.send(job.reply, answer, (), confirmed if self.chance.random() < 0.7 else None)

    def _confirmed(self, seq: int, subject: str, answer: bytes, sent: float, got: Received) -> None:
        if got.headers:
            return
        if answer == b"+TERM":
            self.simulation.totals["jobs terminated"] += 1
            require(seq in self._letters, 25, f"job {seq} is terminated without a dead letter")
        if answer in self._answered:
            self._consumer.confirmed.add(seq)
        elif subject not in self._ineffective:
            self._rejected[seq] = sent

    def count_in_flight(self) -> None:
        def answered(info: Any) -> None:
            if "num_waiting_retry" in info:
                count = info["num_ack_pending"] - info["num_waiting_retry"]
                count -= info["dead_letters"]["blocked"]
                require(count <= _MAX_ACK_PENDING, 27, f"{count} jobs are in flight")
                totals = self.simulation.totals
                totals["retries overtaken"] += info["num_ack_pending"] > _MAX_ACK_PENDING

        self.ask("CONSUMER.INFO.JOBS.pull", None, answered)

    def finish(self) -> None:
        simulation = self.simulation
        letters = messages_of(simulation.leader_store("DEAD")).values()
        seqs = [int(_SEQUENCE.findall(each.headers)[0]) for each in letters]
        require(sorted(seqs) == sorted(self._letters), 25, f"the dead letters are those of {seqs}")
        for seq, letter in zip(seqs, letters, strict=True):
            self.model.seen(seq, letter.payload, "in a dead letter")
        kept = set() if self._moves else self._letters
        store = partial(simulation.leader_store, self.name)
        # a removal that a full disk has refused is repeated after some seconds
        simulation.wait(lambda: {*messages_of(store())} <= kept, "finished jobs leave their queue")


class JobSimulation(Simulation):
    """The history of one seed. With an odd one, dead letters replace their jobs."""

    _SERVERS = (3, 3, 3, 4, 5)

    def __init__(self, seed: int, *, details: bool = False) -> None:
        self._moves = seed % 2 == 1
        super().__init__(seed, details=details)

    def _choose_workloads(self, sizes: Sequence[int]) -> list[Workload]:
        faults, chance = self.faults, self.chance
        if chance.random() < 0.7:
            # or few histories would have the right clocks for invariant 26
            clocks = faults.clock_jump, faults.wrong_clock_rate
            faults.kinds = [kind for kind in faults.kinds if kind not in clocks] or [faults.kill]
        storage = chance.choice(("file",) * 4 + ("memory",))
        return [Jobs(self, storage, chance.choice(sizes), self._moves)]


def give_up_before_the_dead_letter_is_stored(simulation: Simulation) -> None:
    def end(letters: Any, message: Any, letter: Any) -> None:
        letter.done(True)

    only(simulation, "kill").after(dead_letters.DeadLetters, "_send", end)


def forget_delays_at_a_failover(simulation: Simulation) -> None:
    only(simulation, "step_down").around(progress.Progress, "_waited", lambda *_: _SECOND)


def forget_waiting_jobs_at_a_failover(simulation: Simulation) -> None:
    only(simulation, "step_down").around(progress, "is_retry_time", lambda *_: False)


JOB_CONTROLS: dict[str, Callable[[Simulation], None]] = {
    control.__name__.replace("_", "-"): control
    for control in (
        give_up_before_the_dead_letter_is_stored,
        forget_delays_at_a_failover,
        forget_waiting_jobs_at_a_failover,
    )
}
