"""A history whose clients are MQTT devices. It adds these invariants to those of replication:

10. A message with a PUBACK or PUBREC reaches each persistent session and shared subscription that
    has had a SUBACK for it, the retained messages, and the stream on its subject.
11. A session exists from its CONNACK until it is discarded. A filter stays away after UNSUBACK, and
    after the CONNACK that discards its session.
12. A message with QoS 2 arrives once in each of them, and keeps its packet id until PUBREL.
    Its publisher may resend in any order.
13. Messages arrive in order, except for those that their publisher had to repeat. A resumed session
    gets its unacknowledged ones first.
14. The servers keep to the protocol: packet ids, QoS, Receive Maximum.
15. The will of a connection is published if, and only if, that ends without DISCONNECT.
16. A session ends after its expiry.

``continuity`` has the invariants 30 and 31, for a change of the store's leader before the faults.
When the faults end, all devices get their answers, and the store is left without messages (8).
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from random import Random
from typing import Any

from pubsub.mqtt.channel import NEARBY
from pubsub.mqtt.clients.session import ClientSession
from pubsub.mqtt.names import RETAINED_STREAM, STATE_STREAM
from pubsub.mqtt.store import recovery
from tests.jetstream.store.model import messages_of
from tests.simulation.model import require
from tests.simulation.mqtt.connection import PORT
from tests.simulation.mqtt.continuity import CRASHES, HANDOVERS, Continuity
from tests.simulation.mqtt.device import Device
from tests.simulation.mqtt.model import (
    AREAS,
    SHARED,
    STREAMED,
    WILLS,
    Inbox,
    Message,
    Wills,
    check_retained,
)
from tests.simulation.mqtt.visitor import Visitor
from tests.simulation.simulation import Simulation
from tests.simulation.workloads import Workload

__all__ = ["MqttSimulation"]


class _Keeper(Workload):
    """A stream that keeps what devices publish. As a workload, it is a target of the faults."""

    simulation: MqttSimulation

    def __init__(self, simulation: MqttSimulation, name: str, replicas: int) -> None:
        self.name = name
        super().__init__(simulation, "file", replicas)

    def actions(self) -> Sequence[Callable[[], object]]:
        return self.simulation.actions


class MqttSimulation(Simulation):
    """Steady devices keep their filters, so they are owed every message. Fickle ones do not.

    :ivar published: all messages by their payloads.
    :ivar group: what the members of the shared subscription have received.
    :ivar mourner: the device that subscribes to the wills.
    :ivar qualities: the QoS with which devices publish.
    :ivar actions: what they may do next; repetitions make an action more likely.
    """

    # A message takes up to ten commits here, so less time goes into what other histories cover.
    _SERVERS = (3,) * 12 + (4, 5)
    _PACE = 10

    def __init__(self, seed: int, *, details: bool = False) -> None:
        super().__init__(seed, details=details)
        choice = self.chance.choice
        self._clients = [*self.workloads]
        self.trial = Random(f"continuity {seed}").choice((*HANDOVERS, *CRASHES, *[self.trial] * 12))
        self._has_small_segments = self.chance.random() < 0.15
        self.published: dict[bytes, Message] = {}
        self.group = Inbox("the shared subscription")
        self.qualities = choice(((1,), (2,), (1, 2), (1, 2)))
        self.retained_share = 0.15
        shared = choice((1, 2, 2))
        self._steady = [
            Device(self, f"d{n}", qos) for n, qos in enumerate((shared, shared, 3 - shared))
        ]
        self._fickle = [Device(self, f"d{n}", choice((1, 2))) for n in range(3, choice((4, 6)))]
        self.devices = [*self._steady, *self._fickle]
        self.wills, self.mourner = Wills(), self._steady[2]
        self.actions: list[Callable[[], object]] = [
            *[self._publish] * 40,
            *[self.change] * 4,
            *[self.move] * choice((0, 2, 8)),
            *[self.sleep] * choice((0, 1)),
        ]
        if choice((False, True)):
            self.actions += [lambda: choice(self._fickle).discard()] * 2
        self.actions += [self.visit] * choice((0, 3))
        block = (
            f"port: {PORT}, stream_replicas: {self.workloads[0].config['num_replicas']}, "
            f"js_api_timeout: {choice((1, 2, 5))}s, max_ack_pending: {choice((8, 1024))}"
        )
        for machine in self.cluster:
            machine.config += f"mqtt {{ {block} }}\n"

    def _choose_workloads(self, sizes: Sequence[int]) -> list[Workload]:
        replicas = self.chance.choice(sizes)
        return [_Keeper(self, name, replicas) for name in (STREAMED, STATE_STREAM, RETAINED_STREAM)]

    # what devices use

    def trace(self, text: str) -> None:
        """Add an event to the digest of the history, and to its details."""
        self._trace.update(f"{self.now} {text}".encode())
        self.note(text)

    def message_with(self, payload: bytes) -> Message:
        """The message that has a payload."""
        require(payload in self.published, 14, f"nobody has sent {payload[:60]!r}")
        return self.published[payload]

    # the course of a run

    def live(self, prepare: Callable[[Simulation], object] = id) -> None:
        others = {*NEARBY}
        try:
            super().live(prepare)
        finally:
            # a real process takes its channels with it
            for key in NEARBY.keys() - others:
                del NEARBY[key]

    def _create(self) -> None:
        hooks = self.watch.hooks
        hooks.count(recovery, "read_session", "sessions recovered")
        hooks.before(ClientSession, "_stop_waiting", self._answering_alone)
        own, *internal = self.workloads
        own.create()
        for device in self._steady[:2]:
            device.change(SHARED, True)
        self.mourner.change(WILLS, True)
        self._join(self.devices)
        for each in internal:
            each.config = self.insist(f"STREAM.INFO.{each.name}")["config"]

    def _try(self) -> None:
        if self.trial not in (*HANDOVERS, *CRASHES):
            super()._try()
        elif self.workloads[0].config["num_replicas"] > 1:
            self.totals[f"continuity: {self.trial.replace('_', ' ')}"] += 1
            self.watch.wait_until_well()
            residents = Continuity(self.cluster, self.chance, self.run)
            residents.start = self.faults.start
            residents.perform(self.trial)
            residents.end()
            self.watch.wait_until_well()

    def _answering_alone(self, session: ClientSession) -> None:
        if session.will is None:
            return
        self.wills.unprotected.add(session.will.payload)
        for device in self.devices:
            device.lacks_store |= device.name.encode() == session.client_id

    def _join(self, devices: Sequence[Device]) -> None:
        for device in devices:
            for area in AREAS:
                device.change(area, True)
            device.stay_connected()
        self.settle()

    def _publish(self) -> None:
        device = self.chance.choice(self.devices)
        for _ in range(self.chance.choice((1, 1, 1, 1, 2, 6))):
            device.publish()

    def visit(self) -> None:
        choice = self.chance.choice
        visitor = Visitor(self, choice(self.cluster.machines), choice((0, 1, 3)), choice((0, 0, 2)))
        self.after(3 * self.chance.random(), visitor.vanish)

    def change(self) -> None:
        choice = self.chance.choice
        choice(self._fickle).change(choice(AREAS), choice((True, False)))

    def move(self) -> None:
        self.chance.choice(self.devices).move()

    def sleep(self) -> None:
        self.chance.choice(self.devices).sleep()

    def _require_commit(self, workload: Any) -> None:
        is_whole = all(each.is_up for each in self.cluster)
        if is_whole or not any(each.model.was_single for each in self.workloads):
            self._probe(self.chance.choice(self.devices), STREAMED)

    def _probe(self, device: Device, area: str) -> None:
        probes: list[Message | None] = []

        def is_acknowledged() -> bool:
            if any(each and each.acknowledged for each in probes):
                return True
            probes.append(device.publish(area))
            return False

        self.wait(is_acknowledged, lambda: f"a message is acknowledged: {device.trouble()}")

    def _trouble(self) -> str:
        if trouble := next(filter(None, (each.trouble() for each in self.devices)), ""):
            return trouble
        store = self.leader_store(STATE_STREAM)
        subjects = map(store.subject_of, range(store.first_seq, store.last_seq + 1))
        kept = [each for each in subjects if each.startswith((b"m.", b"d."))]
        return f"the store keeps {len(kept)} messages, first {kept[0]!r}" if kept else ""

    def settle(self) -> None:
        """Wait until no device and no message waits."""
        self.wait(lambda: not self._trouble(), lambda: f"all is delivered: {self._trouble()}")

    def _unexpired(self) -> str:
        self.leader_store(STATE_STREAM)
        (leader,) = self.cluster.serving(STATE_STREAM)
        state = leader.server.jetstream.accounts["A"].streams[STATE_STREAM].service.state
        if state is None:
            return "the sessions are not read"
        return next((f"{each!r} remains" for each in state.sessions if b"visitor" in each), "")

    def _check_workloads(self) -> None:
        for invariant, trouble in ((16, self._unexpired), (15, self.wills.trouble)):
            end = self.now + 60
            while found := trouble():
                require(self.now < end, invariant, found)
                self.run(0.5)
        # these show which filters the sessions have in the end
        for area in (*AREAS, SHARED):
            self._probe(self.chance.choice(self.devices), area)
        self.settle()
        self.watch.compare_replicas()
        published = self.published.values()
        for device in self.devices:
            device.inbox.check_complete(published)
            device.inbox.check_order()
        self.group.check_complete(published)
        stream = Inbox("the stream")
        stream.subscribed[STREAMED] = stream.unsubscribed.pop(STREAMED)
        for stored in messages_of(self.leader_store(STREAMED)).values():
            message = self.message_with(stored.payload)
            stream.add(message, message.qos)
        stream.check_complete(published)
        stream.check_order()
        self._check_retained()

    def _check_retained(self) -> None:
        newcomer = Device(self, "newcomer", 1)
        self.devices.append(newcomer)
        self._join([newcomer])
        # retained messages may follow their SUBACK at any distance
        topics = {
            each.topic for each in self.published.values() if each.retain and each.acknowledged
        }
        self.run(20, lambda: topics <= newcomer.retained.keys())
        check_retained(newcomer.retained, self.published.values())
        self.totals["retained messages"] += len(topics)
