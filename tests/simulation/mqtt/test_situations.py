"""Histories with one planned fault, which random ones seldom have. All invariants are checked."""

from __future__ import annotations

from collections.abc import Callable, Sequence

import pytest

from pubsub.mqtt.names import STATE_STREAM
from tests.consensus.kit import needs_engine
from tests.simulation.machine import Machine
from tests.simulation.model import Violation
from tests.simulation.mqtt.controls import MQTT_CONTROLS
from tests.simulation.mqtt.model import STREAMED
from tests.simulation.mqtt.simulation import MqttSimulation

pytestmark = needs_engine


class Situation(MqttSimulation):
    """A device of MQTT 5 publishes with QoS 2 on ``edge``, which does not have the store."""

    _SERVERS = (3,)

    def __init__(self, script: Callable[[Situation], None]) -> None:
        super().__init__(1, details=True)
        self._script = script
        self._has_small_segments = False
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


def a_copy_arrives_after_its_repetition_was_released(it: Situation) -> None:
    it.cluster.partition(it.edge)
    it.device.publish("a")
    it.move_to(it.leader)


def a_clean_start_arrives_after_its_repetition(it: Situation) -> None:
    it.cluster.partition(it.edge)
    it.device.discard(it.edge)
    it.device.change("a", True)
    it.move_to(it.leader)


def an_unsubscribe_arrives_after_the_next_subscribe(it: Situation) -> None:
    it.cluster.partition(it.edge)
    it.device.change("a", False)
    it.device.change("a", True)
    it.move_to(it.leader)


def a_stream_stores_a_message_but_its_answer_is_lost(it: Situation) -> None:
    it.cluster.block(it.cluster.others(it.edge), [it.edge])
    it.device.publish(STREAMED)
    it.wait(lambda: not it.device.trouble(), it.device.trouble)
    it.move_to(it.leader)


def a_stream_refuses_a_message_for_good(it: Situation) -> None:
    config = it.workloads[0].config
    it.insist(f"STREAM.UPDATE.{STREAMED}", config | {"max_msg_size": 1})
    refused, following = it.device.publish(STREAMED), it.device.publish("a")
    it.settle()
    assert (refused.attempts, refused.acknowledged, following.attempts) == (1, 0, 1)
    it.insist(f"STREAM.UPDATE.{STREAMED}", config)


def a_leader_dies_with_a_message_that_only_it_has(it: Situation) -> None:
    it.move_to(it.leader)
    it.cluster.partition(it.leader)
    it.device.publish("a")
    it.lose_leader()


def a_clean_session_connects_twice_to_a_leader_that_cannot_commit(it: Situation) -> None:
    it.move_to(it.leader)
    it.cluster.partition(it.leader)
    it.device.version = 4
    it.device.discard(it.leader)
    it.run(0.05)
    it.device.move(it.leader)
    it.lose_leader()


@pytest.mark.parametrize(
    "script",
    [
        a_copy_arrives_after_its_repetition_was_released,
        a_clean_start_arrives_after_its_repetition,
        an_unsubscribe_arrives_after_the_next_subscribe,
        a_stream_stores_a_message_but_its_answer_is_lost,
        a_stream_refuses_a_message_for_good,
        a_leader_dies_with_a_message_that_only_it_has,
        a_clean_session_connects_twice_to_a_leader_that_cannot_commit,
    ],
)
def test_the_guarantees_hold_if(script: Callable[[Situation], None]) -> None:
    Situation(script).live()


def test_a_puback_before_the_commit_is_found() -> None:
    situation = Situation(a_leader_dies_with_a_message_that_only_it_has)
    with pytest.raises(Violation, match="invariant 10: d0 lacks"):
        situation.live(MQTT_CONTROLS["puback-before-the-commit"])
