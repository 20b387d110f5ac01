"""The work queue of :mod:`tests.simulation.jobs`, whose consumer switches between turns,
priorities, both and neither. Besides its invariants:

33. No job is delivered while a sorted one with a higher priority waits.
34. With turns, no key gets two deliveries in a row while another one of that priority waits.
35. The ack floor stays below each job that no worker has got.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from pubsub.jetstream.consumers import sorted_order
from pubsub.jetstream.consumers.key_progress import KeyProgress
from pubsub.jetstream.consumers.key_rule import ORDER, PRIORITIES, PRIORITY_TOKEN, TOKENS
from pubsub.jetstream.consumers.lanes import LaneQueues
from pubsub.jetstream.consumers.progress import Progress
from pubsub.jetstream.consumers.sorted_order import SortedOrder
from tests.simulation.controls import only
from tests.simulation.jobs import Jobs, JobSimulation
from tests.simulation.model import require
from tests.simulation.simulation import Simulation
from tests.simulation.workloads import Workload

__all__ = ["TURN_CONTROLS", "TurnSimulation"]

_TURNS = {ORDER: "turns", TOKENS: "2"}
_RANKS = {PRIORITIES: "urgent,bulk", PRIORITY_TOKEN: "3"}
_ORDERS = (_TURNS, _RANKS, _TURNS | _RANKS)


class OrderedJobs(Jobs):
    """Jobs of three tenants with three priorities."""

    def create(self) -> None:
        #: the jobs that any leader has begun to deliver
        self._begun: set[int] = set()
        #: the queues and the lane of the last delivery, and the jobs that it has left waiting
        self._last: tuple[object, object, set[int]] = None, None, set()
        hooks = self.simulation.watch.hooks
        hooks.before(SortedOrder, "take", lambda order, seq: self._taking(order, [seq]))
        hooks.before(SortedOrder, "delivered_all", self._taking)
        hooks.before(Progress, "delivered", lambda _, seq, *rest: self._begun.add(seq))
        hooks.before(Progress, "delivered_all", lambda _, seqs, *rest: self._begun.update(seqs))
        super().create()

    def add_consumer(self, name: str, *, push: bool = False, **more: Any) -> None:
        self._config = {"durable_name": name, "ack_policy": "explicit", "ack_wait": 10**9, **more}
        more["metadata"] = more["metadata"] | self.chance.choice(_ORDERS)
        super().add_consumer(name, **more)

    def actions(self) -> Sequence[Callable[[], object]]:
        return [*super().actions(), self.publish_some, self.check_floor, self.switch]

    def publish_some(self) -> None:
        for _ in range(self.chance.choice((1, 1, 6))):
            tenant, priority = (
                self.chance.choice("aaabc"),
                self.chance.choice(("urgent", "bulk", "x")),
            )
            self.send(self.message(f"{tenant}.{priority}"))

    def switch(self) -> None:
        if self.chance.random() < 0.1:
            metadata = self._config["metadata"] | self.chance.choice((*_ORDERS, {}))
            body = {"stream_name": self.name, "config": {**self._config, "metadata": metadata}}
            self.ask("CONSUMER.CREATE.JOBS.pull", body, self._switched)

    def _switched(self, answer: Any) -> None:
        self.simulation.totals["orders switched"] += "error" not in answer

    def check_floor(self) -> None:
        def answered(info: Any) -> None:
            floor = info.get("ack_floor", {}).get("stream_seq", 0)
            passed = [seq for seq in self.model.stored if seq <= floor and seq not in self._begun]
            require(not passed, 35, f"the floor {floor} has passed the jobs {passed}")

        self.ask("CONSUMER.INFO.JOBS.pull", None, answered)

    def _taking(self, order: SortedOrder, seqs: list[int], *_: object) -> None:
        store, rule, totals = order._stream.store, order._rule, self.simulation.totals

        def lane(seq: int) -> tuple[int, bytes]:
            _, key, priority, *_ = (store.subject_of(seq) + b"..").split(b".")
            return [*rule.priorities, priority].index(priority), key

        # A job that was delivered may wait again if that delivery was lost.
        waiting = {*filter(store.subject_of, range(1, order._cursor.seq))} - self._begun
        for seq in seqs:
            self._begun.add(seq)
            waiting.discard(seq)
            rank, key = own = lane(seq)
            if self.is_excused or not store.subject_of(seq):
                continue
            urgent = [each for each in waiting if lane(each)[0] < rank]
            require(not urgent, 33, f"job {seq} overtakes {urgent}")
            rivals = {each for each in waiting if lane(each)[0] == rank and lane(each)[1] != key}
            if rule.has_turns and self._last[:2] == (order._queues, own):
                require(not rivals & self._last[2], 34, f"job {seq} takes the turn of {rivals}")
            self._last = order._queues, own, rivals
            overtakes = [each for each in waiting if each < seq]
            totals["priorities kept"] += any(lane(each)[0] > rank for each in overtakes)
            totals["turns taken"] += any(lane(each)[0] == rank for each in overtakes)


class TurnSimulation(JobSimulation):
    """The history of one seed."""

    def _choose_workloads(self, sizes: Sequence[int]) -> list[Workload]:
        (jobs,) = super()._choose_workloads(sizes)
        return [OrderedJobs(self, jobs.config["storage"], jobs.config["num_replicas"], self._moves)]


def ignore_priorities(simulation: Simulation) -> None:
    only(simulation, "step_down").around(sorted_order, "tokens_within", lambda *_: 0)


def keep_the_turn(simulation: Simulation) -> None:
    only(simulation, "step_down").around(LaneQueues, "end_turn", lambda *_: None)


def forget_sorted_jobs_at_a_failover(simulation: Simulation) -> None:
    only(simulation, "step_down").around(KeyProgress, "store_marks", lambda *_: None)


TURN_CONTROLS: dict[str, Callable[[Simulation], None]] = {
    control.__name__.replace("_", "-"): control
    for control in (ignore_priorities, keep_the_turn, forget_sorted_jobs_at_a_failover)
}
