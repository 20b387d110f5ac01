"""A message with QoS 2 is stored once, whatever its publisher sends first after a reconnect.

Each situation also runs without the rule that it needs.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

import pytest

from pubsub.mqtt.clients.session import ClientSession
from pubsub.mqtt.clients.takeovers import Takeovers
from pubsub.mqtt.store import recovery
from pubsub.mqtt.store.sessions import SessionStore
from tests.simulation.machine import Machine
from tests.simulation.model import require
from tests.simulation.mqtt.model import STREAMED
from tests.simulation.mqtt.situation import Situation
from tests.simulation.search import is_exposed
from tests.support.needs.engine import needs_engine

pytestmark = needs_engine


def _resume_without_repeats(it: Situation, machine: Machine) -> None:
    it.device.resend = lambda packet_ids: None
    it.device.move(machine)
    it.wait(lambda: it.device.is_connected, it.device.trouble)
    del it.device.resend


def _leave_a_message_only_in_the_stream(it: Situation) -> None:
    store = it.leader_store(STREAMED)
    before, message = store.last_seq, it.device.publish(STREAMED)
    it.run(1, lambda: store.last_seq > before)
    it.cluster.partition(it.edge)
    _resume_without_repeats(it, it.leader)
    assert (store.last_seq, message.acknowledged) == (before + 1, 0)


def new_messages_and_a_power_cut_precede_a_repeat(it: Situation) -> None:
    _leave_a_message_only_in_the_stream(it)
    for _ in range(3):
        it.device.publish(STREAMED)
        it.run(0.1)
    for machine in it.cluster:
        machine.power_cut()
    for machine in it.cluster:
        it.faults.start(machine)


def a_repeat_is_refused_and_its_packet_id_used_again(it: Situation) -> None:
    _leave_a_message_only_in_the_stream(it)
    it.cluster.heal()
    config = it.workloads[0].config
    it.insist(f"STREAM.UPDATE.{STREAMED}", config | {"max_msg_size": 1})
    it.device.repeat(1)
    it.settle()
    assert it.totals["refusals"] == 1
    it.insist(f"STREAM.UPDATE.{STREAMED}", config)


def copies_arrive_after_the_last_of_them_was_repeated(it: Situation) -> None:
    it.cluster.partition(it.edge)
    it.device.publish("a")
    it.device.publish("a")
    it.run(0.05)
    _resume_without_repeats(it, it.leader)
    it.device.repeat(2)
    it.run(0.1)
    it.cluster.heal()
    it.run(1)
    it.device.repeat(1)


def a_device_returns_to_its_server_during_a_commit(it: Situation) -> None:
    """Each publication on the subject reaches the subscribers without a stored session, too."""
    seen: list[object] = []
    publisher = it.edge.server.mqtt.broker.accounts["A"].publisher
    it.edge.process.arrive(publisher.subscribe, f"{STREAMED}.*".encode(), seen.append)
    it.run(0.05)
    message = it.device.publish(STREAMED)
    it.run(1, lambda: seen)
    it.cluster.partition(it.edge)
    it.after(0.1, it.cluster.heal)
    it.device.silence = 1.0
    it.move_to(it.edge)
    assert message.attempts == 2
    require(len(seen) == 1, 12, f"a subscriber gets {message} twice")


def _take_over_at_once(it: Situation) -> None:
    it.watch.hooks.around(Takeovers, "begin", lambda *given: given[-1]())


def _forget_reservations(it: Situation) -> None:
    it.watch.hooks.after(recovery, "read_progress", lambda s, _: setattr(s, "reserved", None))


def _release_only_held_ids(it: Situation) -> None:
    def released(release: Any, store: SessionStore, attachment: Any, packet_ids: bytes) -> None:
        if attachment.session.held:
            release(store, attachment, packet_ids)

    it.watch.hooks.around(SessionStore, "released", released)


def _take_late_copies(it: Situation) -> None:
    it.watch.hooks.around(SessionStore, "_fence", lambda *_: None)


@pytest.mark.parametrize(
    ("script", "control", "finding"),
    [
        (new_messages_and_a_power_cut_precede_a_repeat, _forget_reservations, "12: the stream"),
        (a_repeat_is_refused_and_its_packet_id_used_again, _release_only_held_ids, "10: the str"),
        (copies_arrive_after_the_last_of_them_was_repeated, _take_late_copies, "12: d. .* twice"),
        (a_device_returns_to_its_server_during_a_commit, _take_over_at_once, "12: a subscriber"),
    ],
)
def test_a_message_is_stored_once_if(
    script: Callable[[Situation], None], control: Callable[[Any], None], finding: str
) -> None:
    Situation(script).live()
    assert is_exposed(control, f"invariant {finding}", partial(Situation, script), [1])


def test_with_the_store_of_an_old_hub_repeats_in_order_are_stored_once() -> None:
    def script(it: Situation) -> None:
        for name in ("reserve", "_fence"):
            it.cluster.patch.setattr(SessionStore, name, lambda *_: None)
        it.watch.hooks.count(ClientSession, "reserved", "reservations")
        _leave_a_message_only_in_the_stream(it)
        it.device.repeat(1)

    situation = Situation(script)
    situation.live()
    assert not situation.totals["reservations"]
    assert any("Until all servers are upgraded" in line for line in situation.cluster.log)
