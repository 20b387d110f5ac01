"""The session store changes its leader, while devices of all kinds use the other servers.

30. In a handover, they stay connected, and no message is refused. Each subscription, plain or
    shared, gets each message once; a plain one in the order of its publisher and QoS.
31. If the leader crashes, the subscribers stay connected, too. Each subscription gets each message
    that had a PUBACK or PUBREC, and gets it once if both have QoS 2.
"""

from __future__ import annotations

import json
from collections import Counter, defaultdict
from collections.abc import Callable, Sequence
from itertools import product
from typing import TYPE_CHECKING, Any, NamedTuple

from pubsub.mqtt.names import STATE_STREAM
from tests.simulation.model import require
from tests.simulation.mqtt.resident import MANNERS, Resident

if TYPE_CHECKING:
    from random import Random

    from tests.simulation.cluster import Cluster
    from tests.simulation.machine import Machine

__all__ = ["CRASHES", "HANDOVERS", "Continuity"]

HANDOVERS = ("step_down", "scaling", "lame_duck", "sigterm")
CRASHES = ("kill", "power_cut")
#: Only the groups of clean sessions get the last one, so nothing else makes the store keep it.
_TOPICS = ("work/news", "work/jobs", "work/jobs", "chores/jobs")
#: The messages of a burst, which lasts for some round trips.
_BURST = 24


class _Sent(NamedTuple):
    sender: Resident
    topic: str
    qos: int


class Continuity:
    """Connects the devices to all servers but the leader, or to the given ones.

    :param run: lets time pass, like ``Scheduler.run``.
    """

    def __init__(
        self, cluster: Cluster, chance: Random, run: Any = None, machines: Sequence[Machine] = ()
    ) -> None:
        self._cluster, self._chance, self._run = cluster, chance, run or cluster.scheduler.run
        self.start: Callable[[Machine], object] = lambda machine: machine.start()
        self._machines = machines or cluster.others(self.leader)
        self._sent: dict[bytes, _Sent] = {}
        self._newcomers: list[Resident] = []
        sessions = [*product((4, 5), (True, False))]
        self._senders = [self._connect(*each) for each in sessions]
        self.subscribers: list[Resident] = []
        are_mixed = chance.random() < 0.25
        for (version, is_clean), qos in product(sessions, range(3)):
            is_of_clean = version == 5 if are_mixed else is_clean
            shared = f"$share/q{qos}/{'+' if is_of_clean else 'work'}/jobs"
            for filters in ("work/+",), (shared, "work/news"):
                manner = chance.choice([*MANNERS])
                self.subscribers.append(self._connect(version, is_clean, filters, qos, manner))
        self._settle()

    @property
    def leader(self) -> Machine:
        return self._cluster.leader_of(STATE_STREAM)

    @property
    def _residents(self) -> list[Resident]:
        return [*self._senders, *self.subscribers, *self._newcomers]

    def _connect(self, *kind: Any) -> Resident:
        return Resident(self._chance.choice(self._machines), self._chance, *kind)

    def _wait(self, condition: Callable[[], object]) -> None:
        for attempt in range(1, 18):
            if condition():
                return
            self._run(0.2 * attempt)

    def _settle(self) -> None:
        self._wait(lambda: not any(each.is_busy for each in self._residents))
        self._run(0.7)

    def _publish(self) -> None:
        choice, payload = self._chance.choice, b"%d" % len(self._sent)
        sent = _Sent(choice(self._senders), choice(_TOPICS), choice((0, 1, 1, 2, 2)))
        self._sent[payload] = sent
        sent.sender.publish(sent.topic, payload, sent.qos)

    def _arrive(self) -> None:
        choice = self._chance.choice
        filters = (choice(("idle", "$share/new/idle")),)
        self._newcomers.append(self._connect(choice((4, 5)), choice((True, False)), filters, 1))

    def burst(self, seconds: float = 0.0) -> None:
        """Plan messages and new connections, and let the first ones begin."""
        span = seconds or 0.01 + 30 * self._cluster.network.latency
        for action in [self._publish] * _BURST + [self._arrive] * 2:
            self._cluster.scheduler.after(span * self._chance.random(), action)
        self._run(span / 3)

    def _findings(self, is_exact: bool) -> list[str]:
        staying = self._residents if is_exact else self.subscribers
        found = [f"{it} is disconnected" for it in staying if not it.connection.is_open]
        found += [f"{it} waits for an answer" for it in staying if it.is_busy]
        members: defaultdict[tuple[str, object], list[Resident]] = defaultdict(list)
        for each in self.subscribers:
            for wanted in each.filters:
                members[wanted, wanted.startswith("$share") or each].append(each)
        for (wanted, _), group in members.items():
            received = sum((each.received for each in group), Counter[bytes]())
            for payload, (sender, topic, qos) in self._sent.items():
                levels = zip(wanted.split("/")[-2:], topic.split("/"), strict=True)
                if not all(level in ("+", given) for level, given in levels):
                    continue
                if is_exact and qos and payload not in sender.confirmed:
                    found.append(f"{payload!r} of {sender} is refused")
                elif not received[payload] and (is_exact or payload in sender.confirmed):
                    found.append(f"{wanted} of {group[0]} lacks {payload!r}, QoS {qos}")
                elif received[payload] > 1 and (is_exact or qos == group[0].qos == 2):
                    found.append(f"{wanted} of {group[0]} gets {payload!r} twice, QoS {qos}")
        return found

    def check(self, *, is_exact: bool = True) -> None:
        """Publish some more, wait for all deliveries, and check them."""
        self.burst(0.5)
        self._run(0.5)
        for each in self.subscribers:
            each.delays = MANNERS["at once"]
        self._wait(lambda: not self._findings(is_exact))
        self._settle()
        findings = self._findings(is_exact)
        require(not findings, 30 if is_exact else 31, "; ".join(findings[:3]))
        for each in self.subscribers if is_exact else ():
            last: dict[_Sent, int] = {}
            for payload in each.received if len(each.filters) == 1 else ():
                is_next = last.get(self._sent[payload], -1) < int(payload)
                require(is_next, 30, f"{each} gets {payload!r} out of order")
                last[self._sent[payload]] = int(payload)

    def perform(self, name: str) -> None:
        """One of the operations below, and the check."""
        getattr(self, name)(self.leader)
        self.check(is_exact=name not in CRASHES)

    def end(self) -> None:
        for each in self._residents:
            each.leave()

    # operations

    def _ask(self, api: str, body: object = None) -> Any:
        operator = self._cluster.client(self._machines[0])
        subject = f"$JS.API.STREAM.{api}.{STATE_STREAM}"
        answer = operator.send(subject, json.dumps(body or {}).encode())[0].json
        require("error" not in answer, 8, f"{api} gets {answer}")
        return answer

    def step_down(self, leader: Machine) -> None:
        """Twice, so that the store also leaves a server with devices."""
        for _ in range(2):
            self.burst()
            self._ask("LEADER.STEPDOWN")
            self._run(self._chance.choice((0.0, 0.4)))

    def scaling(self, leader: Machine, fewest: int = 2) -> None:
        config = self._ask("INFO")["config"]
        for replicas in fewest, config["num_replicas"]:
            self.burst()
            self._ask("UPDATE", config | {"num_replicas": replicas})
            self._run(0.2)
            self._wait(lambda: leader.meta.catalog.find("A", STATE_STREAM).origin is None)
        self._run(1)
        self.step_down(leader)

    def slow_disk(self, leader: Machine) -> None:
        leader.slow_syncs(1.5)
        for _ in range(20):
            if leader in self._cluster.serving(STATE_STREAM):
                self.burst(3.0)
                self._run(2)
        require(self.leader is not leader, 8, f"{leader} leads with a slow disk")
        leader.slow_syncs(0)

    def _restart(self, leader: Machine, end: Callable[[], object]) -> None:
        self.burst()
        end()
        if not self._run(2, lambda: not leader.is_up):
            leader.stop()
        self._wait(lambda: not leader.is_up)
        self.burst(3.0)
        self._run(2)
        self.start(leader)
        self._wait(self._cluster.is_settled)

    def sigterm(self, leader: Machine) -> None:
        self._restart(leader, leader.stop)

    def lame_duck(self, leader: Machine) -> None:
        self._restart(leader, lambda: leader.stop(gently=True))

    def kill(self, leader: Machine) -> None:
        self._restart(leader, leader.crash)

    def power_cut(self, leader: Machine) -> None:
        self._restart(leader, leader.power_cut)
