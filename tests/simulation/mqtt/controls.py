"""Faults that the test builds into MQTT, with the random faults that expose them soon."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from pubsub.jetstream.api.dispatcher import Dispatcher
from pubsub.mqtt.clients import connect
from pubsub.mqtt.publisher import StreamSubjects
from pubsub.mqtt.store import sessions
from pubsub.mqtt.store.intake import SessionIntake
from pubsub.mqtt.store.retained import RetainedService
from pubsub.mqtt.store.sessions import SessionStore
from pubsub.mqtt.store.state import Sequences
from pubsub.mqtt.store.wills import Wills
from tests.simulation.controls import only
from tests.simulation.mqtt.model import AREAS, STREAMED

if TYPE_CHECKING:
    from pubsub.mqtt.store.state import Attachment, StoredSession
    from tests.simulation.hooks import Hooks
    from tests.simulation.mqtt.simulation import MqttSimulation

__all__ = ["MQTT_CONTROLS"]


def _roaming(simulation: MqttSimulation) -> Hooks:
    simulation.qualities = (2,)
    simulation.actions += [simulation.move, simulation.sleep] * 5
    return only(simulation, "step_down")


def puback_before_the_commit(simulation: MqttSimulation) -> None:
    def send(intake: SessionIntake) -> None:
        for answers in filter(None, (intake._answers, intake._packed)):
            answers.send()

    simulation.qualities = (1,)
    only(simulation, "isolation", "power_cut").before(SessionIntake, "confirm", send)


def puback_without_the_stream(simulation: MqttSimulation) -> None:
    simulation.qualities = (1,)
    only(simulation, "step_down", "kill").around(StreamSubjects, "listens", lambda *_: False)


def forget_retained_messages(simulation: MqttSimulation) -> None:
    def start(service: Any) -> None:
        service.inherited = service.stream.store.last_seq

    def add(add: Any, service: Any, page: Any, wanted: Any, messages: Any) -> None:
        add(service, page, wanted, [each for each in messages if each.seq > service.inherited])

    # The power cuts leave the cluster little time to store one.
    def retain(create: Any, _: MqttSimulation) -> None:
        create(simulation)
        simulation.retained_share = 1.0
        simulation.devices[0].publish(AREAS[0])
        simulation.retained_share = 0.0
        simulation.settle()

    hooks = only(simulation, "power_cut_of_all")
    hooks.around(type(simulation), "_create", retain)
    hooks.before(RetainedService, "start", start)
    hooks.around(RetainedService, "_add", add)


def _write_nothing_for(simulation: MqttSimulation, *operations: str) -> None:
    hooks = only(simulation, "power_cut_of_all")
    for name in operations:
        hooks.after(SessionStore, name, lambda store, *_: store.records.changed.clear())


def connack_without_a_record(simulation: MqttSimulation) -> None:
    _write_nothing_for(simulation, "attach", "subscribe")


def suback_without_a_record(simulation: MqttSimulation) -> None:
    _write_nothing_for(simulation, "subscribe")


def unsuback_without_a_record(simulation: MqttSimulation) -> None:
    # The power cuts leave the cluster no time to answer, so the UNSUBACK has to precede them.
    def unsubscribe(create: Any, _: MqttSimulation) -> None:
        create(simulation)
        simulation.devices[-1].change(AREAS[0], False)
        simulation.settle()

    # a later SUBSCRIBE would write the missing record
    simulation.actions = [each for each in simulation.actions if each != simulation.change]
    simulation.watch.hooks.around(type(simulation), "_create", unsubscribe)
    _write_nothing_for(simulation, "unsubscribe")


def pubcomp_without_a_record(simulation: MqttSimulation) -> None:
    _roaming(simulation).around(SessionStore, "released", lambda *_: None)


def forget_held_packet_ids(simulation: MqttSimulation) -> None:
    hooks = _roaming(simulation)
    hooks.after(
        SessionStore, "go_offline", lambda _, session, *grace: setattr(session, "held", None)
    )


def reserve_nothing(simulation: MqttSimulation) -> None:
    def burst() -> None:
        device = simulation.chance.choice(simulation.devices)
        for _ in range(4):
            device.publish(STREAMED)
        simulation.after(0.02 * simulation.chance.random(), device.move)

    simulation.actions += [burst] * 20
    _roaming(simulation).around(SessionStore, "reserve", lambda *_: None)


def resume_with_new_packet_ids(simulation: MqttSimulation) -> None:
    def renumber(_: SessionStore, session: StoredSession, *grace: int) -> None:
        session.flights = {key + 100 * bool(each[0]): each for key, each in session.flights.items()}

    _roaming(simulation).after(SessionStore, "go_offline", renumber)


def resume_in_reverse(simulation: MqttSimulation) -> None:
    def reverse(_: SessionStore, attachment: Attachment) -> None:
        attachment.repeats.reverse()

    for device in simulation.devices:
        device.slowness = 0.3
    _roaming(simulation).after(SessionStore, "start", reverse)


def send_a_backlog_in_reverse(simulation: MqttSimulation) -> None:
    def reverse(_: SessionStore, attachment: Attachment) -> None:
        if attachment.session.waiting:
            attachment.session.waiting = Sequences(reversed(attachment.session.waiting))

    _roaming(simulation).after(SessionStore, "start", reverse)


def ignore_receive_maximum(simulation: MqttSimulation) -> None:
    _roaming(simulation).around(connect, "window_of", lambda *_: 1000)


def let_any_connect_win(simulation: MqttSimulation) -> None:
    only(simulation, "pause").around(sessions, "_is_contested", lambda *_: False)


def take_any_copy(simulation: MqttSimulation) -> None:
    only(simulation, "isolation").around(SessionStore, "new_name", lambda *_: sessions.new_name())


def create_streams_silently(simulation: MqttSimulation) -> None:
    only(simulation, "step_down").around(Dispatcher, "_inform_services", lambda *given: given[-1]())


def forget_wills(simulation: MqttSimulation) -> None:
    only(simulation, "power_cut_of_all").around(Wills, "read", lambda *_: None)


def never_expire(simulation: MqttSimulation) -> None:
    simulation.actions += [simulation.visit] * 10
    only(simulation, "step_down").around(SessionStore, "_pass_deadline", lambda *_: None)


MQTT_CONTROLS: dict[str, Callable[[Any], None]] = {
    control.__name__.replace("_", "-"): control
    for control in (
        puback_before_the_commit,
        puback_without_the_stream,
        forget_retained_messages,
        connack_without_a_record,
        suback_without_a_record,
        unsuback_without_a_record,
        pubcomp_without_a_record,
        forget_held_packet_ids,
        reserve_nothing,
        resume_with_new_packet_ids,
        resume_in_reverse,
        send_a_backlog_in_reverse,
        ignore_receive_maximum,
        let_any_connect_win,
        take_any_copy,
        create_streams_silently,
        forget_wills,
        never_expire,
    )
}
