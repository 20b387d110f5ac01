"""One random history of a cluster: clients, faults, and the checks of these invariants.

1. What was acknowledged or confirmed is synced on a quorum, and is in every later leader.
2. Segments contain only committed entries. Replicas at one index have equal messages and consumers.
3. No client sees an uncommitted change, and no refused message is ever stored.
4. A term, vote or entry is synced before a message depends on it. A term has one leader.
5. Publishes with conditions, and reads from the leader, are linearizable. An id is stored once.
6. A work queue removes a message only with a committed acknowledgement. No pull gets a message
   whose acknowledgement was confirmed before.
7. Damage on a minority loses nothing. An id never returns without its log. Only a committed
   deletion removes data.
8. When faults end, each group with a quorum commits again in bounded time, and each change of
   members ends.
9. Memory and the Raft log are bounded, whatever a follower does.
17. During a fault of one server, a healthy and connected quorum makes progress within 10 seconds.
18. Without a fault, no election happens that was not planned, however slow links and disks are.
19. Clients notice no step-down, scaling, lame duck mode or SIGTERM of a healthy cluster.

No server may log an exception either. ``workloads`` and ``model`` check what clients see, and
``watch`` what happens inside the servers; ``trials`` has 17 and 18, and ``routine`` 19.
``mqtt.simulation`` has the invariants 10 to 16, for devices, ``fleet.simulation`` 20 to 24, and
``jobs`` 25 to 27, for retries and dead letters. ``late_arrivals`` has 28 to 30, and ``volumes`` 31
and 32.
"""

from __future__ import annotations

import hashlib
import itertools
import json
import shutil
from collections import Counter
from collections.abc import Callable, Sequence
from random import Random
from typing import TYPE_CHECKING, Any

from tests.jetstream.store.interleavings import use_small_segments
from tests.simulation.client import Connection
from tests.simulation.cluster import Cluster
from tests.simulation.faults import Faults
from tests.simulation.late_arrivals import LateArrivals
from tests.simulation.lifetimes import Lifetimes
from tests.simulation.model import Violation, require
from tests.simulation.routine import OPERATIONS, Routine
from tests.simulation.sizes import use_small_sizes
from tests.simulation.trials import FAULTS, STRAINS, Trial
from tests.simulation.watch import Watch
from tests.simulation.workloads import WORKLOADS, Workload

if TYPE_CHECKING:
    from tests.jetstream.world import Received
    from tests.simulation.machine import Machine, Process
    from tests.simulation.model import Sent

__all__ = ["Simulation"]

#: Seconds in which a cluster has to recover when the faults have ended.
_RECOVERY = 60.0
#: Seconds in which messages and requests are delayed.
_DELAYS = 15.0
#: Bytes a second of the narrow links of a trial, in proportion to the small sizes.
_NARROW = 12_000


class Simulation:
    """The history of one seed, which also decides the size of the cluster and all settings.

    :param details: whether the log shows the answers to clients and the entries, too.
    :ivar totals: how often what has happened.
    :ivar sent: all published messages by their tokens.
    :ivar trial: the condition that lasts for a while before the random faults; ``""`` for none.
    """

    #: the sizes of clusters to choose from, and the actions of clients in a second
    _SERVERS = (3,) * 7 + (4, 4, 4, 5, 5, 5, 7)
    _PACE = 40

    def __init__(self, seed: int, *, details: bool = False) -> None:
        self.chance = chance = Random(seed)
        self.totals: Counter[str] = Counter()
        self.sent: dict[bytes, Sent] = {}
        self.count = itertools.count(1).__next__
        self._trace = hashlib.sha256()
        self.has_porcupine = shutil.which("go") is not None
        self.is_encrypted = chance.random() < 0.2
        key = 'encryption_key: "a key that is long enough"' if self.is_encrypted else ""
        size = chance.choice(self._SERVERS)
        self._has_python_router = chance.random() < 0.15
        router = "router: python" if self._has_python_router else ""
        more = f"lame_duck_grace_period: 500ms\n{router}"
        self.cluster = Cluster(size, chance.getrandbits(64), key, more, start=False)
        self.after = self.cluster.scheduler.after
        self.cluster.scheduler.passes = chance.choice((0.0, 0.0, 1e-6, 2e-5))
        self.cluster.network.latency = chance.choice((0.0002, 0.0002, 0.002, 0.01))
        self.thread_delay = chance.choice((0.0002, 0.001, 0.005))
        self.seconds = chance.choice((5, 10, 15))
        self.faults = Faults(self)
        self.workloads = self._choose_workloads(self._sizes(size))
        self.lifetimes = Lifetimes(self)
        self.watch = Watch(self)
        self._details = details
        self._has_small_segments = True
        self._clients = [*self.workloads, *[self.lifetimes] * (chance.random() < 0.4)]
        self.trial = Random(f"trial {seed}").choice(
            (*FAULTS, *STRAINS, *OPERATIONS * 2, *[""] * 10)
        )
        names = [each.name for each in self.workloads]
        self.late = LateArrivals(self, seed, self.cluster.machines, names)
        self.late.start = self.faults.start
        self._watchers = [each for each in self.cluster if self.late.chance.random() < 0.3]
        self._connections: dict[tuple[Process, str], Connection] = {}
        self._subscriptions: dict[str, Callable[[Received], object]] = {}

    def _sizes(self, size: int) -> Sequence[int]:
        return [3, 3, *[5] * (size >= 5), *[1] * self.faults.scales_to_one]

    def _choose_workloads(self, sizes: Sequence[int]) -> list[Workload]:
        chance = self.chance
        return [
            kind(self, chance.choice(("file",) * 4 + ("memory",)), chance.choice(sizes))
            for kind in chance.sample(WORKLOADS, chance.choice((1, 1, 2, 2, 3)))
        ]

    def __str__(self) -> str:
        streams = (
            f"{each.name} ({each.config['storage']}, {each.config['num_replicas']})"
            for each in self.workloads
        )
        return (
            f"{len(self.cluster.machines)} {'encrypted ' * self.is_encrypted}servers, "
            f"{self.seconds} s of faults, victim {self.faults.victim}, {', '.join(streams)}"
        )

    @property
    def now(self) -> float:
        """The simulated seconds since the beginning."""
        return self.cluster.scheduler.now

    def note(self, text: str, name: str = "--") -> None:
        """Add a detail to the log."""
        if self._details:
            self.cluster.note(text, name)

    # the course of a run

    def live(self, prepare: Callable[[Simulation], object] = id) -> None:
        """Run the history.

        :param prepare: called before the servers start.
        :raises Violation: an invariant does not hold.
        """
        with self.cluster as cluster:
            if self._has_small_segments:
                use_small_segments(cluster.patch, self._has_python_router)
            self.watch.install(*use_small_sizes(cluster.patch, self.chance))
            prepare(self)
            self.late.configure()
            for machine in cluster:
                self.faults.start(machine)
            self.wait(cluster.is_settled, "the cluster is founded")
            self._create()
            if self.trial:
                self._try()
            if self.late.is_chosen:
                self._delay()
            self._disturb()
            self._finish()
            cluster.note(f"THE END; digest of all answers and times: {self._trace.hexdigest()}")

    def run(self, seconds: float, until: Callable[[], object] = bool) -> bool:
        """Let time pass, at most until a condition holds; return whether it does."""
        findings, failures = self.watch.findings, self.cluster.failures
        ended = self.cluster.scheduler.run(seconds, lambda: findings or failures or until())
        if findings:
            raise findings[0]
        if failures:
            raise Violation(0, failures[0])
        return ended

    def wait(self, condition: Callable[[], object], what: str | Callable[[], str]) -> None:
        """Let time pass until a condition holds, which it must."""
        end = self.now + _RECOVERY
        while not condition():
            if self.now > end:
                text = f"waited {_RECOVERY:g} s in vain until {what() if callable(what) else what}"
                raise Violation(8, "\n".join([text, *self.watch.describe()]))
            self.run(0.1)

    def _create(self) -> None:
        for workload in self.workloads:
            workload.create()

    def _try(self) -> None:
        self.totals[f"trial: {self.trial.replace('_', ' ')}"] += 1
        self.watch.wait_until_well()
        if self.trial in OPERATIONS:
            routine = Routine(self.cluster, self.chance, self.run, "B")
            routine.start = self.faults.start
            routine.perform(self.trial)
            routine.end()
            self.watch.wait_until_well()
            return
        trial = Trial(self.cluster, self.chance, _NARROW, self.run)
        trial.meanwhile = lambda: self.chance.choice(self.chance.choice(self._clients).actions())()
        trial.hold(self.trial)
        trial.mend()
        self.wait(self.cluster.is_settled, "the cluster is whole again")
        self.run(2)
        trial.end()

    def _delay(self) -> None:
        def act() -> None:
            self.chance.choice(self.chance.choice(self._clients).actions())()
            if self.now < end:
                self.after(self.chance.expovariate(self._PACE / 8), act)

        self.watch.wait_until_well()
        end = self.now + _DELAYS
        act()
        self.late.live(_DELAYS, self.leader_store)

    def _disturb(self) -> None:
        self.faults.begin()
        self._act()
        self.run(self.seconds)
        self.faults.end()
        self._recover()

    def _act(self) -> None:
        if self.faults.is_active:
            if self.chance.random() < 0.03:
                self.burst()
            self.chance.choice(self.chance.choice(self._clients).actions())()
            # in a long silence, groups fall asleep
            pause = 4.0 if self.chance.random() < 0.002 else self.chance.expovariate(self._PACE)
            self.after(pause, self._act)

    def burst(self) -> None:
        """Begin many requests within some milliseconds."""
        for _ in range(self.chance.choice((0, 5, 20))):
            action = self.chance.choice(self.chance.choice(self._clients).actions())
            self.after(self.chance.random() / 50, action)

    def _recover(self) -> None:
        """First with one server missing, then with all."""
        cluster, faults = self.cluster, self.faults
        absent = faults.victim or self.chance.choice(cluster.machines)
        cluster.note("THE FAULTS HAVE ENDED, but this server stays away", absent.name)
        self.chance.choice((absent.crash, absent.power_cut))()
        # a shutdown may be under way
        self.wait(lambda: not any(each.is_stopping for each in cluster), "shutdowns end")
        for machine in cluster.others(absent):
            if not machine.is_up:
                faults.start(machine)
        for workload in self.workloads:
            if not workload.model.was_single and not workload.is_excused:
                self._require_commit(workload)
        faults.start(absent)
        for workload in self.workloads:
            self._require_commit(workload)
        self.watch.wait_until_well()

    def _require_commit(self, workload: Any) -> None:
        answers: list[Any] = []

        def is_acknowledged() -> bool:
            workload.probe(answers.append)
            return any("error" not in answer for answer in answers)

        self.wait(is_acknowledged, f"{workload.name} acknowledges a message")

    def _check_workloads(self) -> None:
        workloads = [each for each in self.workloads if not each.is_excused]
        for drained in (False, True):
            self.watch.compare_replicas()
            for workload in workloads:
                workload.model.check_messages(self.leader_store(workload.name), "the last leader")
                workload.finish() if drained else workload.drain()

    def _finish(self) -> None:
        self._check_workloads()
        if self.chance.random() < 0.3:
            self.cluster.note("A LAST POWER CUT OF ALL")
            self.faults.power_cut_of_all(self.cluster["n1"])
            for machine in self.cluster:
                self.faults.start(machine)
            self.watch.compare_replicas()
        self.lifetimes.finish()
        self.watch.wait_until_well()
        self.run(0.1)

    def leader_store(self, stream: str) -> Any:
        """The store of a stream's leader."""
        self.wait(lambda: len(self.cluster.serving(stream)) == 1, f"{stream} has one leader")
        (machine,) = self.cluster.serving(stream)
        return machine.server.jetstream.accounts["A"].streams[stream].stream.store

    def require_erased(self, token: bytes) -> None:
        """Wait until no file has a token, except those that were put aside for the operator."""

        def files() -> list[str]:
            return [
                f"{machine}:{path}"
                for machine in self.cluster
                for path, file in machine.disk.tree.items()
                if file and "lost+found" not in path and token in file
            ]

        self.wait(lambda: not files(), lambda: f"{token.decode()} is erased in {files()}")

    # what clients use

    def connection(self, account: str = "A") -> Connection | None:
        """A connection to any server; ``None`` if none is ready."""
        ready: list[Machine] = [each for each in self.cluster if each.is_ready]
        if not ready:
            return None
        key = self.chance.choice(ready).process, account
        if key not in self._connections or not self._connections[key].is_open:
            if key[0].is_stopping:
                return None
            self._connections[key] = connection = Connection(*key, f"_INBOX.{self.count()}")
            for subject, got in self._subscriptions.items() if account == "A" else ():
                connection.subscribe(subject, got, "all")
            if account == "A" and key[0].machine in self._watchers:
                # A server with a plain subscriber gets copies before it leads the stream.
                for workload in self.workloads:
                    if not workload.name.startswith("$"):
                        connection.subscribe(f"{workload.name}.>", id)
        return self._connections[key]

    def subscribe(self, subject: str, got: Callable[[Received], object]) -> None:
        """Let all connections join the queue group ``all``."""
        self._subscriptions[subject] = got
        for (_, account), connection in self._connections.items():
            if account == "A":
                connection.subscribe(subject, got, "all")

    def send(
        self,
        subject: str,
        payload: bytes,
        headers: Sequence[str] = (),
        got: Callable[[Received], object] | None = None,
        connection: Connection | None = None,
    ) -> None:
        """Publish a message; with ``got``, as a request."""

        def traced(message: Received) -> None:
            self._trace.update(repr((self.now, message)).encode())
            got(message)  # type: ignore[misc]

        connection = connection or self.connection()
        if connection is None:
            return
        is_reading = ".GET." in subject or ".INFO." in subject
        if connection.process.machine is self.faults.read_only and not is_reading:
            return
        self.note(
            f"{subject} {' '.join(headers)} {payload[:20]!r}", connection.process.machine.name
        )
        if got is None:
            connection.publish(subject, payload, headers)
        else:
            connection.request(subject, payload, headers, traced)

    def ask(self, api: str, body: Any, answered: Callable[[Any], Any], account: str = "A") -> None:
        """Send a request to ``$JS.API.<api>``, and pass on each answer of a server."""

        def got(message: Received) -> None:
            if message.payload:
                answer = message.json
                self.note(f"{api}: {answer.get('error') or answer.get('state') or 'answered'}")
                answered(answer)

        payload = b"" if body is None else json.dumps(body).encode()
        if connection := self.connection(account):
            self.send(f"$JS.API.{api}", payload, (), got, connection)

    def insist(self, api: str, body: Any = None) -> Any:
        """Repeat a request until it succeeds, which it must; return the answer."""
        end = self.now + _RECOVERY
        while True:
            answers: list[Any] = []
            self.ask(api, body, answers.append)
            if self.run(3, answers.__len__) and "error" not in answers[0]:
                return answers[0]
            require(self.now < end, 8, f"{api} does not succeed: {answers}")
            self.run(0.2)
