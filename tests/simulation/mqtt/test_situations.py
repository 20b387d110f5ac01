"""Histories with one planned fault, which random ones seldom have. All invariants are checked."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

import pytest

from pubsub.mqtt.names import RETAINED_STREAM, STATE_STREAM
from pubsub.mqtt.store import retained
from pubsub.mqtt.store.intake import SessionIntake
from tests.simulation.machine import Machine
from tests.simulation.model import require
from tests.simulation.mqtt.controls import MQTT_CONTROLS
from tests.simulation.mqtt.model import STREAMED
from tests.simulation.mqtt.situation import Situation
from tests.simulation.mqtt.visitor import Visitor
from tests.simulation.search import is_exposed
from tests.support.needs.engine import needs_engine

pytestmark = needs_engine


def a_copy_arrives_after_its_repetition_was_released(it: Situation) -> None:
    it.cluster.partition(it.edge)
    it.device.publish("a")
    it.move_to(it.leader)


def a_clean_start_arrives_after_its_repetition(it: Situation) -> None:
    it.cluster.partition(it.edge)
    it.device.discard(it.edge)
    it.device.change("a", True)
    it.move_to(it.leader)


def _abandon_a_clean_start(it: Situation, silence: float) -> None:
    it.device.silence = silence
    it.device.discard(it.edge)
    it.device.change("a", True)
    it.run(0.25)
    it.move_to(it.leader)
    it.device.publish("a")
    it.run(0.05)


def a_paused_server_reads_a_clean_start_late(it: Situation) -> None:
    it.edge.pause()
    _abandon_a_clean_start(it, 1.0)
    it.wait(lambda: not it.device.trouble(), it.device.trouble)
    it.edge.pause(False)


def a_late_clean_start_has_a_clock_that_is_ahead(it: Situation) -> None:
    it.edge.skew = 50
    it.cluster.partition(it.edge)
    _abandon_a_clean_start(it, 1.0)


def only_its_closed_socket_shows_that_a_clean_start_is_late(it: Situation) -> None:
    it.cluster.partition(it.edge)
    _abandon_a_clean_start(it, 0.0)
    it.leader.process.jump(0.5)


def a_device_comes_from_a_server_whose_clock_is_ahead(it: Situation) -> None:
    it.leader.skew = 5
    it.move_to(it.leader)
    it.device.move(it.edge)
    it.run(0.04)
    assert it.device.is_connected


def a_copy_arrives_after_its_session_was_discarded(it: Situation) -> None:
    a_copy_arrives_after_its_repetition_was_released(it)
    it.device.discard(it.leader)
    it.wait(lambda: not it.device.trouble(), it.device.trouble)


def the_leader_dies_with_its_clients(it: Situation) -> None:
    polite, *others = (Visitor(it, it.leader, *each) for each in ((), (), (5,), (2, 1)))
    it.run(0.05)
    polite.disconnect()
    it.run(0.05)
    it.leader.power_cut()
    it.run(30)
    assert [it.wills.received[each.will] for each in (polite, *others)] == [0, 1, 1, 1]
    it.faults.start(it.leader)


def the_leader_shuts_down_with_its_clients(it: Situation) -> None:
    visitor = Visitor(it, it.leader)
    it.run(0.05)
    it.leader.stop()
    it.run(3)
    # the next store may repeat its delivery, but must not publish it again
    deliveries = it.wills.received[visitor.will]
    it.run(17)
    assert it.wills.received[visitor.will] == deliveries > 0
    it.faults.start(it.leader)


def short_sessions_outlast_their_leader(it: Situation) -> None:
    staying, *polite = (Visitor(it, it.edge, 1, delay) for delay in (1, 1, 0))
    it.run(0.05)
    it.leader.power_cut()
    for each in polite:
        each.disconnect()
    it.run(20)
    assert staying.connection.is_open
    assert not any(each.will in it.wills.received for each in (staying, *polite))
    staying.vanish()
    it.faults.start(it.leader)


def an_attach_with_a_will_is_repeated(it: Situation) -> None:
    it.cluster.block([it.leader], [it.edge])
    visitor = Visitor(it, it.edge)
    it.run(0.05)
    it.edge.process.arrive(it.edge.server.mqtt.broker.accounts["A"].channel._end, "a lost answer")
    it.run(0.01)
    it.cluster.heal()
    it.run(1)
    assert (visitor.connection.is_open, it.wills.received[visitor.will]) == (True, 0)
    visitor.vanish()


def a_server_is_taken_for_dead(it: Situation) -> None:
    visitor = Visitor(it, it.edge)
    it.run(0.05)
    it.edge.pause()
    it.run(13)
    it.edge.pause(False)
    it.wait(lambda: not visitor.connection.is_open, "the client has to announce its return")
    it.run(3)
    assert it.wills.received[visitor.will] == 1


def pings_wait_for_the_disk_of_the_leader(it: Situation) -> None:
    visitor = Visitor(it, it.edge)
    it.run(0.05)
    backlog = it.leader.server.jetstream.stores["file"]._group.backlog
    # the writes of another stream
    backlog.size += backlog.limit + 1
    backlog.is_congested = True
    it.run(13)
    backlog.size -= backlog.limit + 1
    it.leader.process.arrive(backlog.review)
    it.run(3)
    assert (visitor.connection.is_open, it.wills.received[visitor.will]) == (True, 0)
    visitor.vanish()


def a_deposed_leader_wakes_up(it: Situation) -> None:
    it.leader.pause()
    it.run(8)
    channel = it.edge.server.mqtt.broker.accounts["A"].channel
    it.wait(lambda: channel.is_open, "the next store")
    number = channel.number
    it.leader.pause(False)
    it.run(1)
    assert (channel.is_open, channel.number) == (True, number)


def a_stream_was_created_a_moment_ago(it: Situation) -> None:
    for number in range(6):
        it.cluster.block([it.leader], [it.edge])
        it.after(0.2, it.cluster.heal)
        config = {"name": f"S{number}", "subjects": [f"new{number}.*"], "max_msg_size": 1}
        it.insist(f"STREAM.CREATE.S{number}", config)
        message = it.device.publish(f"new{number}")
        it.settle()
        require(not message.acknowledged, 10, f"the new stream lacks {message}")
    for number in range(6):
        it.insist(f"STREAM.DELETE.S{number}")


def leaders_change_between_pages_of_retained_messages(it: Situation) -> None:
    it.cluster.patch.setattr(retained, "_PAGE", 1)
    it.retained_share = 1.0
    topics = {it.device.publish("b").topic for _ in range(12)}
    it.settle()
    for stream in (RETAINED_STREAM, STATE_STREAM):
        it.device.retained.clear()
        it.device.change("b", True)
        it.run(20, lambda: it.device.retained)
        (leader,) = it.cluster.serving(stream)
        leader.power_cut()
        assert len(it.device.retained) < len(topics)
        it.faults.start(leader)
        it.wait(lambda: it.device.retained.keys() == topics, "all have arrived")
        it.settle()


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


def _publish_across(it: Situation, stream: str, event: Callable[[Machine], object]) -> None:
    """No message is refused, so the device has to send none twice."""
    (leader,) = it.cluster.serving(stream)
    it.move_to(it.cluster.others(leader)[0])
    it.qualities, it.retained_share = (1, 2), 1.0
    messages = []
    for step in range(60):
        if step == 5:
            event(leader)
        messages.append(it.device.publish("a"))
        it.run(0.001 * step)
    it.settle()
    assert {(each.attempts, bool(each.acknowledged)) for each in messages if each} == {(1, True)}
    if not leader.is_up:
        it.faults.start(leader)


def the_streams_hand_over_their_leads(it: Situation) -> None:
    for name in (STATE_STREAM, RETAINED_STREAM):
        _publish_across(it, name, lambda _, name=name: it.insist(f"STREAM.LEADER.STEPDOWN.{name}"))


def nothing_is_stored_twice_in_a_handover(it: Situation) -> None:
    arrivals = []
    it.watch.hooks.around(SessionIntake, "receive_run", lambda *_: False)
    it.watch.hooks.before(SessionIntake, "receive", lambda *given: arrivals.append(given[-1]))
    it.qualities = (1,)
    for name in STATE_STREAM, STREAMED, STATE_STREAM:
        answers, messages = [], []
        it.ask(f"STREAM.LEADER.STEPDOWN.{name}", None, answers.append)
        for step in range(80):
            messages.append(it.device.publish(STREAMED))
            it.run(0.0003 if step < 60 else 0.03)
        it.settle()
        assert answers[0]["success"]
        assert {(m.attempts, bool(m.acknowledged)) for m in messages if m} == {(1, True)}
    assert 0 < len({*arrivals}) == len(arrivals)


def wills_become_due_in_a_handover(it: Situation) -> None:
    """Some are delayed, and the CONNACK of a device waits for its own will."""
    delayed = [Visitor(it, it.edge, 5, 1) for _ in range(16)]
    prompt = [Visitor(it, it.edge) for _ in range(16)]
    it.run(0.1)
    for number, pair in enumerate(zip(delayed, prompt, strict=True)):
        it.after(0.0005 * number, pair[0].vanish)
        it.after(1 + 0.0005 * number, pair[1].vanish)
    it.run(0.998)
    it.device.silence = 1.0
    it.device.move(it.leader)
    it.run(0.002)
    it.insist(f"STREAM.LEADER.STEPDOWN.{STATE_STREAM}")
    it.run(0.6)
    assert it.device.is_connected
    it.run(20)
    assert {it.wills.received[each.will] for each in (*delayed, *prompt)} == {1}


def a_connack_waits_for_an_earlier_will_in_a_handover(it: Situation) -> None:
    """The will of the waiting connection is stored, too, and must not pass for the earlier one."""
    earlier = it.device._will
    it.edge.crash()
    it.device.move(it.leader)
    it.run(0.05)
    assert not it.device.is_connected
    it.insist(f"STREAM.LEADER.STEPDOWN.{STATE_STREAM}")
    it.run(3)
    assert it.device.is_connected
    assert it.wills.received[earlier]
    assert not any(
        it.wills.received[will] for will, each in it.wills.accepted.items() if each.is_open
    )
    it.faults.start(it.edge)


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
        nothing_is_stored_twice_in_a_handover,
        a_paused_server_reads_a_clean_start_late,
        a_late_clean_start_has_a_clock_that_is_ahead,
        only_its_closed_socket_shows_that_a_clean_start_is_late,
        a_device_comes_from_a_server_whose_clock_is_ahead,
        a_copy_arrives_after_its_session_was_discarded,
        the_leader_dies_with_its_clients,
        the_leader_shuts_down_with_its_clients,
        short_sessions_outlast_their_leader,
        an_attach_with_a_will_is_repeated,
        a_server_is_taken_for_dead,
        pings_wait_for_the_disk_of_the_leader,
        a_deposed_leader_wakes_up,
        a_stream_was_created_a_moment_ago,
        leaders_change_between_pages_of_retained_messages,
        an_unsubscribe_arrives_after_the_next_subscribe,
        a_stream_stores_a_message_but_its_answer_is_lost,
        a_stream_refuses_a_message_for_good,
        a_leader_dies_with_a_message_that_only_it_has,
        the_streams_hand_over_their_leads,
        wills_become_due_in_a_handover,
        a_connack_waits_for_an_earlier_will_in_a_handover,
        a_clean_session_connects_twice_to_a_leader_that_cannot_commit,
    ],
)
def test_the_guarantees_hold_if(script: Callable[[Situation], None]) -> None:
    Situation(script).live()


def test_a_publisher_waits_for_the_successor_of_a_silent_leader() -> None:
    situation = Situation(lambda it: _publish_across(it, STATE_STREAM, Machine.power_cut))
    for machine in situation.cluster:
        machine.config = machine.config.replace("js_api_timeout: 1s", "js_api_timeout: 5s")
    situation.live()


@pytest.mark.parametrize(
    ("script", "control", "finding"),
    [
        (a_leader_dies_with_a_message_that_only_it_has, "puback-before-the-commit", "10: d. lacks"),
        (a_stream_was_created_a_moment_ago, "create-streams-silently", "10: the new stream"),
        (a_paused_server_reads_a_clean_start_late, "let-any-connect-win", "10: d3 lacks"),
        (a_copy_arrives_after_its_session_was_discarded, "take-any-copy", "12: .* twice"),
    ],
)
def test_a_control_is_found(
    script: Callable[[Situation], None], control: str, finding: str
) -> None:
    situation = partial(Situation, script)
    assert is_exposed(MQTT_CONTROLS[control], f"invariant {finding}", situation, range(1, 9))
