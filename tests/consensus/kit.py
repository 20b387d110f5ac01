"""Hosts on the real engine, with one clock, a seeded network, and logs that can crash.

::

    cluster = RaftCluster("abc", seed=1)
    machines = cluster.create(7)  # a settled group of ListMachines, by the name of the server
    cluster.leader(7).group.propose(b"x")
    cluster.until(lambda: all(each.bodies == [b"x"] for each in machines.values()))

Other machines use ``cluster["a"].host`` directly.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from itertools import count
from random import Random
from typing import Any, TypeVar
from zlib import crc32

from twisted.internet.base import DelayedCall
from twisted.internet.defer import Deferred, fail, succeed
from twisted.internet.interfaces import IReactorTime
from twisted.python.failure import Failure
from zope.interface import implementer

from pubsub.consensus.frames import OVERHEAD, RECORD_HEAD
from pubsub.consensus.group import RaftGroup
from pubsub.consensus.host import RaftHost
from pubsub.consensus.interfaces import (
    INetwork,
    IRaftLog,
    IStateMachine,
    LogFailed,
    LoggedEntry,
    LoggedGroup,
    Position,
    server_key,
    server_of,
)
from pubsub.consensus.limits import HostLimits

T = TypeVar("T")


@implementer(IReactorTime)
class EventClock:
    """Like Twisted's ``Clock``, but each call runs at its own time, and many calls stay cheap."""

    def __init__(self) -> None:
        self._now = 0.0
        self._calls: list[tuple[float, int, DelayedCall]] = []
        self._numbers = count()

    def seconds(self) -> float:
        return self._now

    def callLater(self, delay: float, function: Any, *args: Any, **kw: Any) -> DelayedCall:
        call = DelayedCall(self._now + delay, function, args, kw, id, self._push, self.seconds)
        self._push(call)
        return call

    def _push(self, call: DelayedCall) -> None:
        heapq.heappush(self._calls, (call.getTime(), next(self._numbers), call))

    def getDelayedCalls(self) -> list[DelayedCall]:
        return list(dict.fromkeys(call for _, _, call in self._calls if call.active()))

    def step(self, end: float) -> bool:
        """Run the next call, or go to ``end`` if that is earlier."""
        if not self._calls or self._calls[0][0] > end:
            self._now = max(self._now, end)
            return False
        time, _, call = heapq.heappop(self._calls)
        if call.active() and call.getTime() > time:
            self._push(call)
        elif call.active():
            self._now, call.called = max(self._now, time), 1
            call.func(*call.args, **call.kw)
        return True

    def advance(self, seconds: float) -> None:
        end = self._now + seconds
        while self.step(end):
            pass


class _Replica:
    def __init__(self, logged: LoggedGroup) -> None:
        self.logged = logged
        self.entries: dict[int, tuple[LoggedEntry, bytes]] = {}


def _change(replicas: dict[int, _Replica], name: str, group: int, *values: Any) -> None:
    if name == "add":
        replicas[group] = _Replica(LoggedGroup(values[0], 0, 0, 0, values[1:], ()))
    elif name == "remove":
        replicas.pop(group, None)
    elif name == "state":
        fields = dict(zip(("term", "vote", "commit", "restoring"), values, strict=True))
        replicas[group].logged = replicas[group].logged._replace(**fields)
    elif name == "append":
        entries, index = replicas[group].entries, values[0].index
        assert index - 1 in entries or index - 1 == replicas[group].logged.base[0]
        for later in count(index):
            if entries.pop(later, None) is None:
                break
        entries[index] = values
    else:
        replica = replicas[group]
        replica.logged = replica.logged._replace(base=values)
        kept = replica.entries.items() if name == "release" else ()
        replica.entries = {index: entry for index, entry in kept if index > values[0]}


@implementer(IRaftLog)
class CrashingLog:
    """A log whose syncs take time, and of whose unsynced calls a crash keeps only the first ones.
    It caches no body.

    :ivar is_full: syncs fail while this is set.
    :ivar damaged: the groups and indexes of bodies that cannot be read.
    """

    def __init__(self, clock: IReactorTime, delay: Callable[[], float]) -> None:
        self._clock, self.delay = clock, delay
        self.identity = 1
        self.recovered: dict[int, LoggedGroup] = {}
        self.crowded: Callable[[Mapping[int, int]], object] = lambda groups: None
        self.written: dict[int, _Replica] = {}
        self.durable: dict[int, _Replica] = {}
        self.is_full = False
        self.damaged: set[tuple[int, int]] = set()
        self.syncs = self.reads = 0
        self.read_delay, self._fetched = 0.002, (0, range(0))
        self.erased: list[int | None] = []
        self._unsynced: list[tuple[Any, ...]] = []
        self._waiting: list[Deferred[None]] = []

    def reopened(self, clock: IReactorTime, random: Random) -> CrashingLog:
        """The log that the next process finds."""
        found = CrashingLog(clock, self.delay)
        for call in self._unsynced[: 0 if self.is_full else random.randint(0, len(self._unsynced))]:
            _change(self.durable, *call)
        found.durable = self.durable
        for group, replica in self.durable.items():
            found.written[group] = _Replica(replica.logged)
            found.written[group].entries = dict(replica.entries)
            entries = [entry for entry, _ in replica.entries.values()]
            found.recovered[group] = replica.logged._replace(entries=entries)
        return found

    def _call(self, *call: Any) -> None:
        _change(self.written, *call)
        self._unsynced.append(call)

    def add(self, group: int, replica: int, index: int, term: int) -> None:
        self._call("add", group, replica, index, term)

    def write_state(
        self, group: int, term: int, vote: int, commit: int, restoring: bool = False
    ) -> None:
        self._call("state", group, term, vote, commit, restoring)

    def append(self, group: int, entry: LoggedEntry, body: bytes | memoryview) -> None:
        self._call("append", group, entry, bytes(body))

    def body(self, group: int, index: int, term: int, wait: bool = True) -> bytes | None:
        if not wait and not (self._fetched[0] == group and index in self._fetched[1]):
            raise BlockingIOError
        self.reads += 1
        if (group, index) in self.damaged:
            raise LogFailed("a wrong checksum")
        entry, body = self.written[group].entries.get(index, (None, None))
        return body if entry is not None and entry.term == term else None

    def fetch(self, group: int, first: int, last: int, then: Callable[[], object]) -> None:
        def end() -> None:
            self._fetched = group, range(first, last + 1)
            then()
            self._fetched = 0, range(0)

        self._clock.callLater(self.read_delay, end)

    def release(self, group: int, index: int, term: int) -> None:
        self._call("release", group, index, term)

    def reset(self, group: int, index: int, term: int) -> None:
        self._call("reset", group, index, term)

    def remove(self, group: int) -> None:
        self._call("remove", group)

    def erase(self, group: int | None) -> Deferred[None]:
        self.erased.append(group)
        return self.sync()

    def sync(self) -> Deferred[None]:
        result: Deferred[None] = Deferred()
        self._waiting.append(result)
        if len(self._waiting) == 1:
            self._begin()
        return result

    def sync_then(self, ended):
        self.sync().addBoth(ended)

    def _begin(self) -> None:
        self.syncs += 1
        self._clock.callLater(self.delay(), self._end, len(self._unsynced), len(self._waiting))

    def _end(self, calls: int, waiting: int) -> None:
        if not self.is_full:
            for call in self._unsynced[:calls]:
                _change(self.durable, *call)
            del self._unsynced[:calls]
        results, self._waiting = self._waiting[:waiting], self._waiting[waiting:]
        if self._waiting:
            self._begin()
        for result in results:
            result.errback(LogFailed("no space left")) if self.is_full else result.callback(None)

    def close(self) -> Deferred[None]:
        return self.sync()

    def crowd(self, keep: int = 0) -> None:
        """Ask all groups to release all entries but the last ones."""
        self.crowded(
            {
                group: max(each.entries) - keep
                for group, each in self.written.items()
                if each.entries
            }
        )


@implementer(IStateMachine)
class ListMachine:
    """The list of all bodies. It checks the host's promises, and catches up from any replica.

    :ivar stored: the position and the bodies that survive a crash.
    """

    def __init__(self, node: RaftNode, number: int, durable: bool = True) -> None:
        self.node, self.id, self.is_durable = node, number, durable
        self.position: Position | None
        self.position, stored = node.stores.get(number, (None, ()))
        self.bodies = list(stored)
        self.group: RaftGroup
        self.leads = self.is_catching_up = False
        self.calls: list[str] = []
        self.runs: list[int] = []
        self.end: str | None = None

    def store(self, position: Position) -> Deferred[Any]:
        self.position = position
        if self.is_durable:
            self.node.stores[self.id] = position, tuple(self.bodies)
        return succeed(None)

    def apply(self, position: Position, bodies: Sequence[bytes | memoryview]) -> None:
        assert len(bodies) == 1 or all(bodies)
        self.runs.append(len(bodies))
        for index, body in enumerate(bodies, position.index - len(bodies) + 1):
            self._apply(position._replace(index=index), body)

    def _apply(self, position: Position, body: bytes | memoryview) -> None:
        assert self.position is not None
        assert position.index == self.position.index + 1
        history = self.node.cluster.history.setdefault(self.id, {})
        found = position, len(self.bodies), bytes(body)
        assert history.setdefault(position.index, found) == found
        self.position = position
        if body:
            self.bodies.append(bytes(body))

    def lead(self) -> None:
        assert not self.leads
        leaders = self.node.cluster.leaders
        assert leaders.setdefault((self.id, self.group.term), self) is self
        self.leads = True
        self.calls.append("lead")

    def follow(self) -> None:
        assert self.leads
        self.leads = False
        self.calls.append("follow")

    def changed(self) -> None:
        self.calls.append("changed")

    def resign(self) -> None:
        self.calls.append("resign")
        self.group.transfer()

    def sync(self) -> Deferred[int]:
        assert self.position is not None
        self.store(self.position)
        self.calls.append("sync")
        return succeed(self.position.index)

    def catch_up(self) -> None:
        self.calls.append("catch_up")
        if not self.is_catching_up:
            self.is_catching_up = True
            cluster = self.node.cluster
            others = [node.key for node in cluster.nodes.values() if node is not self.node]
            source = server_of(self.group.leader) or cluster.random.choice(others)
            self.group.request(source, b"state").addBoth(self._caught_up)

    def _caught_up(self, answer: bytes | Failure) -> None:
        self.is_catching_up = False
        if isinstance(answer, bytes) and not self.group.is_closed:
            position, bodies = self.node.cluster.states[int(answer)]
            if position.index >= self.group.log_range[0]:
                self.bodies = list(bodies)
                self.store(position)
                self.node.later(self.node.cluster.sync_time(), self._restored, position)
                self.group.pause(True)
                self.is_catching_up = True

    def _restored(self, position: Position) -> None:
        self.is_catching_up = False
        self.group.restored(position)
        self.group.pause(False)

    def answer(self, replica: int, request: bytes) -> Deferred[bytes]:
        if request != b"state":
            return succeed(request[::-1])
        if self.position is None or self.position != self.group.applied:
            return fail(LookupError("no state"))
        states = self.node.cluster.states
        states.append((self.group.keep_log(replica), tuple(self.bodies)))
        return succeed(b"%d" % (len(states) - 1))

    def ended(self, reason: str) -> None:
        self.end, self.leads = reason, False
        if not reason:
            self.node.stores.pop(self.id, None)


@implementer(INetwork, IReactorTime)
class RaftNode:
    """One server. It is the network and the clock of its host, so that it can crash and stall."""

    def __init__(self, cluster: RaftCluster, name: str) -> None:
        self.cluster, self.name, self.key = cluster, name, server_key(name)
        self.log = CrashingLog(self, cluster.sync_time)
        self.stores: dict[int, tuple[Position, tuple[bytes, ...]]] = {}
        self.machines: dict[int, ListMachine] = {}
        self.is_up = False
        self._life = 0
        #: what waits for the end of a stall
        self._stalled: list[Callable[[], object]] | None = None
        self.start()

    def seconds(self) -> float:
        return self.cluster.clock.seconds()

    def callLater(self, delay: float, function: Any, *args: Any, **kw: Any) -> DelayedCall:
        life = self._life
        return self.cluster.clock.callLater(delay, self._run, life, lambda: function(*args, **kw))

    later = callLater

    def getDelayedCalls(self) -> list[DelayedCall]:
        return self.cluster.clock.getDelayedCalls()

    def _run(self, life: int, call: Callable[[], object]) -> None:
        if life == self._life and self.is_up:
            call() if self._stalled is None else self._stalled.append(call)

    def send(self, server: int, frame: bytes) -> None:
        self.cluster.carry(self, server, frame)

    def flush(self) -> None:
        """Frames are on their way at once."""

    def is_receiving(self, server: int) -> bool:
        return False

    def deliver(self, frame: bytes) -> None:
        self._run(self._life, lambda: self.host.received(frame))

    def start(self) -> None:
        """Start a host without groups."""
        assert not self.is_up
        cluster = self.cluster
        self.is_up, self._stalled, self.machines = True, None, {}
        self.log = self.log.reopened(self, cluster.random)
        random = Random(cluster.random.getrandbits(64))
        self.host = RaftHost(self.key, self.log, self, self, random, cluster.limits)

    def crash(self, noticed: bool = True) -> None:
        """:param noticed: whether the connections of the others close, as after ``kill -9``."""
        self.is_up = False
        self._life += 1
        self.machines = {}
        if self.host.engine is not None:
            self.host.engine.close()
        for node in self.cluster.nodes.values() if noticed else ():
            node.later(self.cluster.latency(), lambda node=node: node.host.disconnected(self.key))

    def wipe(self) -> None:
        """Lose the log and the stores of a server that is down."""
        assert not self.is_up
        self.log, self.stores = CrashingLog(self, self.log.delay), {}

    def stall(self, seconds: float) -> None:
        """Run nothing for a while; frames and timers wait."""
        if self._stalled is None:
            self._stalled = []
            self.cluster.clock.callLater(seconds, self._resume, self._life)

    def _resume(self, life: int) -> None:
        if life == self._life:
            calls, self._stalled = self._stalled or [], None
            for call in calls:
                self._run(life, call)

    def open(self, number: int, wanted: Iterable[str] = (), durable: bool = True) -> ListMachine:
        """Open a ListMachine with what is stored of it; all servers are wanted by default."""
        machine = self.machines[number] = ListMachine(self, number, durable)
        machine.group = self.host.open(number, machine, machine.position, durable)
        machine.group.want(self.cluster.keys(wanted))
        return machine

    def found(self, number: int, wanted: Iterable[str] = (), durable: bool = True) -> ListMachine:
        machine = self.machines[number] = ListMachine(self, number, durable)

        def opened(group: Any) -> None:
            machine.group = group
            group.want(self.cluster.keys(wanted))

        self.cluster.wait(
            self.host.found(number, machine, machine.store, durable).addCallback(opened)
        )
        return machine


class RaftCluster:
    """Servers, and the network between them.

    :ivar cut: the pairs of names between which no frame passes, in that direction.
    :ivar loss: the share of frames that is lost; ``repetition`` and ``disorder`` are those that
        arrive twice, and late.
    """

    def __init__(
        self, names: Iterable[str] = "abc", seed: int = 0, limits: HostLimits | None = None
    ) -> None:
        self.clock, self.random, self.limits = EventClock(), Random(seed), limits
        self.cut: set[tuple[str, str]] = set()
        self.loss = self.repetition = self.disorder = 0.0
        self.latency: Callable[[], float] = lambda: 0.001
        #: called with the names of sender and receiver, and each frame
        self.tap: Callable[[str, str, bytes], object] = lambda sender, receiver, frame: None
        #: a checksum of all frames and their times
        self.trace = 0
        #: what ListMachines share: the applied entries, the leader of each term, offered states
        self.history: dict[int, dict[int, tuple[Position, int, bytes]]] = {}
        self.leaders: dict[tuple[int, int], ListMachine] = {}
        self.states: list[tuple[Position, tuple[bytes, ...]]] = []
        self.nodes = {name: RaftNode(self, name) for name in names}
        self._by_key = {node.key: node for node in self.nodes.values()}

    def __getitem__(self, name: str) -> RaftNode:
        return self.nodes[name]

    def keys(self, names: Iterable[str] = ()) -> list[int]:
        return [server_key(name) for name in names or self.nodes]

    def sync_time(self) -> float:
        return self.random.uniform(0.001, 0.003)

    def carry(self, sender: RaftNode, server: int, frame: bytes) -> None:
        receiver, chance = self._by_key.get(server), self.random.random
        if receiver is None or not sender.is_up:
            return
        self.trace = crc32(frame, crc32(repr(self.clock.seconds()).encode(), self.trace))
        self.tap(sender.name, receiver.name, frame)
        if (sender.name, receiver.name) not in self.cut and chance() >= self.loss:
            for _ in range(1 + (chance() < self.repetition)):
                late = self.random.expovariate(3) if chance() < self.disorder else 0
                self.clock.callLater(self.latency() + late, receiver.deliver, frame)

    def isolate(self, names: Collection[str]) -> None:
        """Cut these servers off from the others, silently; ``cut.clear()`` heals."""
        pairs = {(one, other) for one in names for other in self.nodes if other not in names}
        self.cut |= pairs | {(other, one) for one, other in pairs}

    def run(self, seconds: float) -> None:
        self.clock.advance(seconds)

    def busy_frames(self, seconds: float) -> int:
        """Run, and count the frames that are more than the heartbeat between two servers."""
        sizes: list[int] = []
        tap, self.tap = self.tap, lambda sender, receiver, frame: sizes.append(len(frame))
        self.run(seconds)
        self.tap = tap
        return sum(size > OVERHEAD + RECORD_HEAD.size for size in sizes)

    def until(self, condition: Callable[[], object], limit: float = 30) -> float:
        """Run until a condition holds, and return the seconds that this took."""
        start = self.clock.seconds()
        while not condition():
            assert self.clock.step(start + limit), f"not within {limit} s"
        return self.clock.seconds() - start

    def wait(self, deferred: Deferred[T], limit: float = 30) -> T:
        """Run until there is a result, and return or raise it."""
        results: list[T | Failure] = []
        deferred.addBoth(results.append)
        self.until(lambda: results, limit)
        if isinstance(results[0], Failure):
            results[0].raiseException()
        return results[0]

    def create(
        self, number: int, names: Iterable[str] = (), durable: bool = True
    ) -> dict[str, ListMachine]:
        """Found a group on the first server, and run until the others vote."""
        first, *others = names = list(names or self.nodes)
        machines = {first: self[first].found(number, names, durable)}
        machines |= {name: self[name].open(number, names, durable) for name in others}
        self.until(lambda: all(each.group.is_settled for each in machines.values()))
        self.leader(number)
        return machines

    def machines(self, number: int) -> list[ListMachine]:
        found = (node.machines.get(number) for node in self.nodes.values())
        return [each for each in found if each is not None and not each.group.is_closed]

    def leader(self, number: int, limit: float = 30) -> ListMachine:
        """Run until a machine leads; of several, return that of the highest term."""
        self.until(lambda: any(each.leads for each in self.machines(number)), limit)
        return max(
            (each for each in self.machines(number) if each.leads), key=lambda m: m.group.term
        )

    def commit(self, number: int, *bodies: bytes) -> None:
        """Propose bodies, and run until the leader has applied them."""
        leader = self.leader(number)
        for body in bodies:
            leader.group.propose(body)
        size = len(leader.bodies) + len(bodies)
        self.until(lambda: len(leader.bodies) >= size)
