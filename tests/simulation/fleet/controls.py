"""Faults that the test builds into the servers, to show that the fleet simulation would find them.

Each control also narrows the history to the events that expose it soon.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from pubsub.cluster.leafnodes.local_acks import LocalAcks
from pubsub.cluster.leafnodes.protocol import LeafProtocol
from pubsub.jetstream.consumers.consumer import Consumer
from pubsub.jetstream.consumers.namesakes import OwnDeliveries
from pubsub.jetstream.consumers.push import PushSubject
from pubsub.jetstream.origins.positions import StoredPosition
from pubsub.jetstream.origins.reader import OriginReader
from pubsub.jetstream.origins.requests import OriginRequests
from pubsub.jetstream.origins.rollback import RollbackCheck
from pubsub.jetstream.origins.source import SourceCopier
from pubsub.jetstream.streams.epochs import StreamEpochs
from tests.simulation.fleet.template import MAX_PAYLOAD
from tests.simulation.network import _End

if TYPE_CHECKING:
    from tests.simulation.fleet.simulation import FleetSimulation
    from tests.simulation.hooks import Hooks

__all__ = ["FLEET_CONTROLS"]


def _only(fleet: FleetSimulation, *events: str, large: str = "") -> Hooks:
    fleet.events, fleet.large, fleet.recovery = [*events], large, 30.0
    fleet.long_acks, fleet.has_gaps, fleet.heartbeat = False, False, ""
    fleet.links = ((0.005, 32_000),)
    return fleet.hooks


def _nothing(*_: object, **__: object) -> None:
    pass


def copy_a_message_twice(fleet: FleetSimulation) -> None:
    def twice(copy: Any, *arguments: Any) -> None:
        copy(*arguments)
        copy(*arguments)

    _only(fleet).around(SourceCopier, "copy", twice)


def skip_a_message(fleet: FleetSimulation) -> None:
    def skip(_: Any, copier: SourceCopier, delivered: Any, *__: Any) -> None:
        copier._position.seq = delivered.seq

    _only(fleet).around(SourceCopier, "copy", skip)


def report_no_gap(fleet: FleetSimulation) -> None:
    _only(fleet, "cut", "step_down", "cut").around(OriginReader, "_log_line", _nothing)
    fleet.has_gaps = True


def locate_a_restore_by_times(fleet: FleetSimulation) -> None:
    def set_clock(_: Any, __: Any, machine: Any, *skews: float) -> None:
        machine.skew = 0 if machine.skew < -60 else min(skews)

    hooks = _only(fleet, "step_down", "restore")
    hooks.around(type(fleet), "_set_clock", set_clock)
    hooks.around(RollbackCheck, "locate", lambda _, check, header, known: check.compare(header))
    fleet.recovery = 90.0


def continue_an_epoch_after_a_start(fleet: FleetSimulation) -> None:
    hooks = _only(fleet, "step_down", "restore")
    hooks.around(StreamEpochs, "_add_own", lambda add, epochs: epochs._all or add(epochs))
    fleet.recovery = 90.0


def announce_no_epoch(fleet: FleetSimulation) -> None:
    hooks = _only(fleet, "step_down", *["reshape"] * 3, "reset", "reshape", "reshape")
    hooks.around(PushSubject, "_has_new_epoch", _nothing)


def acknowledge_no_copy(fleet: FleetSimulation) -> None:
    _only(fleet).around(OriginReader, "_confirm", _nothing)


def keep_the_consumers_of_a_removed_source(fleet: FleetSimulation) -> None:
    _only(fleet, "join", "leave").around(OriginRequests, "deletion", _nothing)
    fleet.recovery = 15.0


def name_consumers_by_the_present_sources(fleet: FleetSimulation) -> None:
    hooks = _only(fleet, "join", "step_down")
    hooks.after(StoredPosition, "__init__", lambda position, *_: position.qualify(None, None))


def accept_the_acknowledgements_of_other_sites(fleet: FleetSimulation) -> None:
    _only(fleet, "join", *["reshape"] * 20).around(Consumer, "_is_for_namesake", _nothing)


def let_mirrors_share_acknowledgements(fleet: FleetSimulation) -> None:
    hooks = _only(fleet, "join", *["reshape"] * 20)
    hooks.after(OwnDeliveries, "__init__", lambda own, _: setattr(own, "zeros", b""))


def send_acknowledgements_to_all_sites(fleet: FleetSimulation) -> None:
    hooks = _only(fleet, "join", *["reshape"] * 5)
    hooks.around(LocalAcks, "excluded_from", lambda _, acks, deliver, account: deliver)
    fleet.is_isolated = fleet.is_narrow = False


def repeat_each_heartbeat(fleet: FleetSimulation) -> None:
    _only(fleet).around(
        PushSubject, "_send_heartbeat", lambda send, push: [*map(send, [push] * 99)]
    )


def take_a_long_transfer_for_silence(fleet: FleetSimulation) -> None:
    def give_up(reader: OriginReader) -> None:
        if reader.active >= 9 * 10**9:
            reader.retry()

    _only(fleet, large="LOG").after(OriginReader, "_check_silence", give_up)


def close_the_link_for_a_large_message(fleet: FleetSimulation) -> None:
    def close(end: _End, data: bytes) -> None:
        if isinstance(end.protocol, LeafProtocol) and len(data) > MAX_PAYLOAD // 16:
            end.abortConnection()

    _only(fleet, large="RAW").after(_End, "write", close)


FLEET_CONTROLS: dict[str, Callable[[FleetSimulation], None]] = {
    control.__name__.replace("_", "-"): control
    for control in (
        copy_a_message_twice,
        skip_a_message,
        report_no_gap,
        locate_a_restore_by_times,
        continue_an_epoch_after_a_start,
        announce_no_epoch,
        acknowledge_no_copy,
        keep_the_consumers_of_a_removed_source,
        name_consumers_by_the_present_sources,
        accept_the_acknowledgements_of_other_sites,
        let_mirrors_share_acknowledgements,
        send_acknowledgements_to_all_sites,
        repeat_each_heartbeat,
        take_a_long_transfer_for_silence,
        close_the_link_for_a_large_message,
    )
}
