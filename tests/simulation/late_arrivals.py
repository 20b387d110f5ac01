"""Faults that deliver messages and requests late, and the clients that would suffer from them.

28. A message that was sent once is stored at most once, although it has no id.
29. A request that has timed out destroys nothing that was created after its retry has succeeded.
30. A change from a hub or from a server without JetStream runs once, and destroys nothing later.

The simulations of a cluster, of MQTT and of a fleet's hub all use them.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Callable, Generator, Sequence
from functools import partial
from random import Random
from typing import TYPE_CHECKING, Any

from tests.jetstream.store.model import messages_of
from tests.simulation.client import Connection
from tests.simulation.model import require
from tests.simulation.origins import Origins

if TYPE_CHECKING:
    from tests.jetstream.world import Received
    from tests.simulation.machine import Machine, Process

__all__ = ["LateArrivals"]

#: Seconds after which client libraries give up on a request.
_REQUEST_TIMEOUT = 5.0
_POLL_INTERVAL = 0.05
_NOT_FOUND = (10059, 10014)
_WRITTEN = "ONCE"

#: The work of a client, which yields the seconds that it waits.
_Script = Generator[float, None, Any]


def _stream(name: str, **more: Any) -> dict[str, Any]:
    return {"name": name, "subjects": [f"local.{name}"], "num_replicas": 3, **more}


def _is_awake(machine: Machine) -> bool:
    is_running = machine.is_ready and not (machine.process.is_paused or machine.is_stopping)
    return is_running and machine.meta is not None


class LateArrivals:
    """One phase of a history.

    :param streams: the simulation's own streams, whose leaders also step down.
    :ivar kinds: the faults to choose from.
    :ivar changes: one administrator repeats each of these.
    :ivar has_origins: whether most administrators are clients of :class:`Origins`.
    :ivar places: those to choose from then: ``hub``, ``plain``, or ``""`` for any member.
    """

    def __init__(
        self, simulation: Any, seed: int, machines: Sequence[Machine], streams: Sequence[str]
    ) -> None:
        self.simulation, self.chance = simulation, Random(f"late arrivals {seed}")
        self.machines, self.is_active = [*machines], False
        self.is_chosen = self.chance.random() < 0.35
        self.kinds = [self.frozen_server, self.one_way_stall, self.repeated_step_downs] * 2
        self.kinds += [self.broken_route] * self.chance.randrange(2)
        self.changes = self.chance.sample(("delete", "purge", "limit", "consumer"), 2)
        self._cluster, self._after = simulation.cluster, simulation.cluster.scheduler.after
        self._streams = [*streams, *[_WRITTEN] * 2 * len(streams)]
        self._watchers = [each for each in machines if self.chance.random() < 0.7]
        self._connections: dict[Process, Connection] = {}
        self._acknowledged: dict[bytes, int] = {}
        self._remote_changes: list[tuple[str, list[Received]]] = []
        self._scripts = 0
        self.has_origins, self.places = self.chance.random() < 0.7, ["hub", "plain"] * 2 + [""]
        self.origins: Origins | None = None
        self.start: Callable[[Machine], object] = lambda machine: machine.start()
        self.remote_kinds = [self.delayed_origin, self.delayed_origin, self.restarted_meta_leader]

    def configure(self) -> None:
        """Prepare the servers, before their first start."""
        if self.is_chosen and self.has_origins:
            self.origins = Origins(self._cluster, self.machines)
            self.kinds += self.remote_kinds * 2

    def live(self, seconds: float, store_of: Callable[[str], Any]) -> None:
        """Let clients work amid faults, and check their streams when all has arrived."""
        if self.origins is None:
            self._live(seconds, store_of)
            return
        try:
            self.origins.start()
            self.simulation.run(30, self.origins.are_linked)
            require(self.origins.are_linked(), 8, "the servers without JetStream have no links")
            self._live(seconds, store_of)
        finally:
            self.origins.end()
            self._connections.clear()

    def _live(self, seconds: float, store_of: Callable[[str], Any]) -> None:
        administrators = [_Administrator(self, each) for each in self.changes]
        self._start(self.insist(f"STREAM.CREATE.{_WRITTEN}", _stream(_WRITTEN)))
        self._join(*(each.restore() for each in administrators))
        self.is_active = True
        self._after(seconds, setattr, self, "is_active", False)
        self._join(self._write(), self._disturb(), *(each.work() for each in administrators))
        self.simulation.run(_REQUEST_TIMEOUT)
        self._join(*(each.check() for each in administrators))
        for name, answers in self._remote_changes:
            successes = sum(bool(each.payload) and "error" not in each.json for each in answers)
            require(successes <= 1, 30, f"{name} has run {successes} times")
        stored = {seq: each.payload for seq, each in messages_of(store_of(_WRITTEN)).items()}
        twice = [each for each, count in Counter(stored.values()).items() if count > 1]
        require(not twice, 28, f"{len(twice)} messages are stored twice, first {twice[:1]}")
        lost = [each for each, seq in self._acknowledged.items() if stored.get(seq) != each]
        require(not lost, 1, f"{_WRITTEN} has lost {lost[:5]}")
        self.simulation.totals["acks without an id or a retry"] += len(self._acknowledged)
        for each in administrators:
            each.recover()
        names = [_WRITTEN, *(each.name for each in administrators)]
        self._join(*(self.insist(f"STREAM.DELETE.{each}") for each in names))

    def _start(self, script: _Script) -> None:
        def step() -> None:
            if (seconds := next(script, None)) is None:
                self._scripts -= 1
            else:
                self._after(seconds, step)

        self._scripts += 1
        step()

    def _join(self, *scripts: _Script) -> None:
        for each in scripts:
            self._start(each)
        while self._scripts:
            self.simulation.run(1, lambda: not self._scripts)

    # clients

    def _connection(self, machine: Machine) -> Connection:
        if (process := machine.process) not in self._connections:
            self._connections[process] = Connection(process, "A", f"local.inbox.{machine}")
            if machine in self._watchers:
                # Its server gets a copy of each message, long before it leads the stream.
                self._connections[process].subscribe(f"local.{_WRITTEN}", id)
        return self._connections[process]

    def _awake(self) -> Machine:
        return self.chance.choice([*filter(_is_awake, self.machines)])

    def ask(self, subject: str, body: Any = None, origin: Machine | None = None) -> _Script:
        """Return the answer, ``None`` after a timeout; and whether invariant 29 covers the request.
        It does not if the client's own server is frozen, which alone knows the request's age."""
        machine, end = origin or self._awake(), self.simulation.now + _REQUEST_TIMEOUT
        got: list[Received] = []
        is_covered = True
        if origin is not None:
            subject = subject.replace("$JS.API", self.origins.prefixes[origin])
            self.simulation.totals[f"requests from the {origin} server"] += 1
            # Two servers may compare a creation with the stream that exists.
            if ".INFO." not in subject and ".STREAM.CREATE." not in subject:
                self._remote_changes.append((f"{subject} of {self.simulation.now:.3f}", got))
        payload = b"" if body is None else json.dumps(body).encode()
        self._connection(machine).request(subject, payload, (), got.append)
        while not got and self.simulation.now < end:
            yield _POLL_INTERVAL
            is_covered &= not machine.process.is_paused
        answer = got[0].json if got and got[0].payload else None
        if answer is None or "error" in answer or "DELETE" in subject or "PURGE" in subject:
            self._cluster.note(f"{subject} of {end - _REQUEST_TIMEOUT:.3f}: {answer}", machine.name)
        return answer, is_covered or bool(got)

    def insist(self, api: str, body: Any = None, origin: Machine | None = None) -> _Script:
        """Retry a request until it succeeds, or finds nothing; return as :meth:`ask` does."""
        are_covered, end = True, self.simulation.now + 120
        while True:
            answer, is_covered = yield from self.ask(f"$JS.API.{api}", body, origin)
            are_covered &= is_covered
            if answer and ("error" not in answer or answer["error"]["err_code"] in _NOT_FOUND):
                return answer, are_covered
            require(self.simulation.now < end, 8, f"{api} does not succeed: {answer}")
            self.simulation.totals["retries of administrators"] += 1
            yield 0.2

    def _write(self) -> _Script:
        while self.is_active:
            # A stopped process accepts no new connection.
            machines = [
                each
                for each in self.machines
                if _is_awake(each) or (each.is_up and each.process in self._connections)
            ]
            connections = [*map(self._connection, machines)]
            payload = b"%d at %.4f" % (self.simulation.count(), self.simulation.now)

            def got(message: Received, payload: bytes = payload) -> None:
                if message.payload and "error" not in message.json:
                    self._acknowledged[payload] = message.json["seq"]

            self.chance.choice(connections).request(f"local.{_WRITTEN}", payload, (), got)
            accounts = (each.server.jetstream.accounts.get("A") for each in machines)
            is_moving = any(each and _WRITTEN in each.in_handover for each in accounts)
            yield self.chance.expovariate(25 if is_moving else 6)

    # faults

    def _disturb(self) -> _Script:
        while self.is_active:
            self._after(self.chance.random(), self._strike)
            yield self.chance.uniform(1, 6)

    def _strike(self) -> None:
        kind, (one, other) = self.chance.choice(self.kinds), self.chance.sample(self.machines, 2)
        if kind == self.frozen_server and self.changes and self.chance.random() < 0.7:
            one = [*self._cluster.serving(f"ADMIN_{self.chance.choice(self.changes)}"), one][0]
        name = kind.__name__.replace("_", " ")
        self.simulation.totals[f"fault: {name}"] += 1
        self._cluster.note(f"FAULT: {name} ({other})", one.name)
        self._start(kind(one, other))

    def frozen_server(self, one: Machine, other: Machine) -> _Script:
        if all(map(_is_awake, self.machines)):
            one.pause()
            yield self.chance.uniform(2, 12)
            self._cluster.note("CONTINUES", one.name)
            one.pause(False)

    def one_way_stall(self, one: Machine, other: Machine) -> _Script:
        self._cluster.block([one], [other])
        if self.chance.random() < 0.6:
            self._after(self.chance.random(), self._start, self.repeated_step_downs(other, other))
        yield self.chance.uniform(1, 12)
        self._cluster.note(f"REACHES {other}", one.name)
        self._cluster.network.unblock(one.address, other.address)

    def delayed_origin(self, one: Machine, other: Machine) -> _Script:
        origin = self.chance.choice([self.origins.hub, self.origins.hub, self.origins.plain])
        members = [one, other][: self.chance.randint(1, 2)]
        self._cluster.note(f"DELAYS ITS DATA FOR {members}", origin.name)
        for each in members:
            self._cluster.network.block(origin.address, each.address)
        seconds = self.chance.uniform(1, 12)
        if self.chance.random() < 0.7:
            fault = self.chance.choice((self.restarted_meta_leader, self._lead_all, self._lead_all))
            self._after(self.chance.uniform(0.3, 0.9) * seconds, self._start, fault(one, other))
        yield seconds
        self._cluster.note(f"REACHES {members}", origin.name)
        for each in members:
            self._cluster.network.unblock(origin.address, each.address)

    def _lead_all(self, one: Machine, other: Machine) -> _Script:
        for each in self.changes:
            subject = f"$JS.API.STREAM.LEADER.STEPDOWN.ADMIN_{each}"
            self._start(self.ask(subject, {"placement": {"preferred": one.name}}))
        yield 0

    def restarted_meta_leader(self, one: Machine, other: Machine) -> _Script:
        if self.is_active and all(map(_is_awake, self.machines)):
            leader = next((each for each in self.machines if each.meta.leads), one)
            end = self.chance.choice((leader.stop, leader.crash))
            self._cluster.note(end.__name__.upper(), leader.name)
            end()
            yield self.chance.random()
            while leader.is_up:
                yield 0.1
            self.start(leader)
            while not leader.is_ready:
                yield 0.1

    def broken_route(self, one: Machine, other: Machine) -> _Script:
        self._cluster.network.reset(one.address, other.address)
        yield 0

    def repeated_step_downs(self, one: Machine, other: Machine) -> _Script:
        chance, subject = self.chance, "$JS.API.STREAM.LEADER.STEPDOWN."
        subject += chance.choice(self._streams)
        for _ in range(chance.randint(1, 4)):
            if self.is_active and chance.random() < 0.2:
                # This one strikes between the steps of the handover.
                self._after(chance.uniform(0, 20 * self._cluster.network.latency), self._strike)
            preferred = {"placement": {"preferred": chance.choice((one, other)).name}}
            yield from self.ask(subject, chance.choice((None, preferred)))
            yield chance.random() ** 2


class _Administrator:
    """Destroys something in a stream of its own, restores it, and expects it to stay."""

    def __init__(self, phase: LateArrivals, change: str) -> None:
        self.name = name = f"ADMIN_{change}"
        self._phase, self._change = phase, change
        place = phase.chance.choice(phase.places) if phase.origins else ""
        self._origin = getattr(phase.origins, place) if place else None
        config = partial(_stream, num_replicas=phase.chance.choice((1, 3, 3)) if place else 3)
        consumer = {"stream_name": name, "config": {"durable_name": "c"}}
        create, update = f"STREAM.CREATE.{name}", f"STREAM.UPDATE.{name}"
        self._destroy, *self._restore = {
            "delete": [(f"STREAM.DELETE.{name}", None), (create, config(name))],
            "purge": [(f"STREAM.PURGE.{name}", None)],
            "limit": [(update, config(name, max_msgs=1)), (update, config(name))],
            "consumer": [
                (f"CONSUMER.DELETE.{name}.c", None),
                (f"CONSUMER.CREATE.{name}.c", consumer),
            ],
        }[change]
        self._missing = [(create, config(name))]
        #: The payloads of the acknowledged messages, by sequence.
        self._seqs: dict[int, bytes] = {}
        self._is_covered = True
        #: What a deleted stream may have acknowledged, with the finding if it is not set aside.
        self._strays: dict[bytes, tuple[int, str]] = {}

    def restore(self) -> _Script:
        for request in (*self._missing, *self._restore):
            origin = self._phase.chance.choice((None, self._origin))
            yield from self._phase.insist(*request, origin)
        self._missing, self._seqs = [], {}
        for _ in range(2):
            text = f"new {self._phase.simulation.count()}"
            answer, _ = yield from self._phase.ask(f"local.{self.name}", text)
            if answer and "error" not in answer:
                self._seqs[answer["seq"]] = json.dumps(text).encode()

    def work(self) -> _Script:
        phase = self._phase
        while phase.is_active and self._is_covered:
            yield phase.chance.expovariate(3 if self._origin else 1)
            began = phase.simulation.now
            _, self._is_covered = yield from phase.insist(*self._destroy, self._origin)
            has_waited = phase.simulation.now - began > 1
            has_waited |= self._origin is not None and phase.chance.random() < 0.05
            yield from self.restore()
            # The next change would hide what a late request does.
            yield 10 * has_waited
            yield from self.check()

    def check(self) -> _Script:
        name = self.name
        api = f"CONSUMER.INFO.{name}.c" if self._change == "consumer" else f"STREAM.INFO.{name}"
        answer, _ = yield from self._phase.insist(api)
        if not self._is_covered:
            return
        self._phase.simulation.totals["checks of administrators"] += 1
        number, cause = (
            (30, f"a change from {self._origin}") if self._origin else (29, "a late request")
        )
        require("error" not in answer, number, f"{cause} has deleted it: {api} gets {answer}")
        lost = []
        # While there is no leader, the members describe their own copies.
        if "state" in answer and answer.get("cluster", {}).get("leader"):
            state = answer["state"]
            lost = [seq for seq in self._seqs if not state["first_seq"] <= seq <= state["last_seq"]]
        text = f"{cause} has removed {lost} from {name}"
        require(not lost or self._change == "delete", number, text)
        self._strays.update((self._seqs[seq], (number, text)) for seq in lost)

    def recover(self) -> None:
        """Find in ``lost+found`` what a server has acknowledged while it could not know of a
        deletion, and remove its notice."""
        simulation, machines = self._phase.simulation, self._phase.machines
        if self._change != "delete":
            return
        key = "A", self.name
        simulation.run(30, lambda: not any(key in m.meta.catalog.tombstones for m in machines))
        kept = []
        for machine in machines:
            tree = machine.disk.tree
            notices = [path for path in tree if f"/set-aside/{self.name}." in path]
            if notices:
                kept += [file for path, file in tree.items() if file and "lost+found" in path]
                simulation.totals["deleted streams set aside"] += len(notices)
            for path in notices:
                machine.disk.remove(path)
                machine.disk.sync_directory(path.rpartition("/")[0])
        for payload, finding in self._strays.items():
            require(any(payload in file for file in kept), *finding)
