"""A device that publishes on a server without its session."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from pubsub.mqtt.names import STATE_STREAM
from tests.simulation.machine import Machine
from tests.simulation.mqtt.model import STREAMED
from tests.simulation.mqtt.simulation import MqttSimulation


class Situation(MqttSimulation):
    """A device of MQTT 5 publishes with QoS 2 on ``edge``, which does not have the store."""

    _SERVERS = (3,)

    def __init__(self, script: Callable[[Situation], None], seed: int = 1) -> None:
        super().__init__(seed, details=True)
        self._script = script
        self._has_small_segments = self.late.is_chosen = False
        self.cluster.network.latency = self.thread_delay = 0.0002
        self.qualities, self.retained_share = (2,), 0.0
        self.device = self._fickle[0]
        self.device.version = 5

    def _sizes(self, size: int) -> Sequence[int]:
        return [3]

    def _disturb(self) -> None:
        self.leader = self.cluster.leader_of(STATE_STREAM)
        self.edge = self.cluster.others(self.leader, self.cluster.leader_of(STREAMED))[0]
        self.move_to(self.edge)
        self._script(self)
        self.cluster.heal()
        self.run(0.5)
        self.settle()
        self._probe(self.device, STREAMED)

    def move_to(self, machine: Machine) -> None:
        """Let the servers work for a moment, and then resume on one."""
        self.run(0.05)
        self.device.move(machine)
        self.wait(lambda: not self.device.trouble(), self.device.trouble)

    def lose_leader(self) -> None:
        """After a moment, lose all that the leader has written or sent since it was cut off."""
        self.run(0.05)
        self.leader.wipe()
        for other in self.cluster.others(self.leader):
            self.cluster.network.reset(self.leader.address, other.address)
        self.faults.start(self.leader)
