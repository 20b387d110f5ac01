"""SUBSCRIBE and UNSUBSCRIBE, and the filters of a session that resumes.

Each filter is a subscription of the link. If the store has it, too, the link leaves out the
messages with QoS 1 and 2. The client's later packets wait until it has its answer.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

from twisted.logger import Logger, LogLevel

from pubsub.errors import ClosedState, go_quote
from pubsub.mqtt.clients.retained import RetainedReader
from pubsub.mqtt.sparkplug import SPARKPLUG
from pubsub.router.long_lines import LINE_FACTOR
from pubsub.transport.tcp import is_reset
from pubsub.wire.mqtt import packets
from pubsub.wire.mqtt.reasons import MqttFault, Reason
from pubsub.wire.mqtt.topics import Filter, parse_filter

if TYPE_CHECKING:
    from twisted.python.failure import Failure

    from pubsub.config.options import Options
    from pubsub.mqtt.clients.session import ClientSession
    from pubsub.steps import Steps

__all__ = ["resume", "subscribe", "unsubscribe", "when_parsed"]

_log = Logger()

#: The filters of one session, and their bytes. All are written with each change, which takes some
#: milliseconds for so many.
MAX_FILTERS, _MAX_FILTER_BYTES = 10_000, 1024 * 1024
#: filters in one step, and their bytes
_PART, _PART_BYTES = 32, 2048
#: So few take less time than planning steps for them.
_AT_ONCE = 4
_SYSTEM = b"$SYS."


def _size(item: Any) -> int:
    return len(item) if isinstance(item, bytes) else len(item[0])


def _each_part(
    session: ClientSession,
    items: Sequence[Any],
    act: Callable[[Sequence[Any]], object],
    then: Callable[[], object],
) -> None:
    """Process the filters of a packet, in steps if they are many."""
    client = session.client
    client.pause_input(client.WAITING)
    if len(items) <= _AT_ONCE and sum(map(_size, items)) <= _PART_BYTES:
        act(items)
        if not session.is_closed:
            then()
        return

    def steps() -> Steps[None]:
        first = size = 0
        for end, item in enumerate(items, 1):
            size += _size(item)
            if end - first == _PART or size > _PART_BYTES or end == len(items):
                if first:
                    yield
                if session.is_closed:
                    return
                act(items[first:end])
                first, size = end, 0
        if not session.is_closed:
            then()

    def failed(failure: Failure) -> None:
        if isinstance(failure.value, MqttFault):
            client.fault(failure.value)
        else:
            _log.failure("{peer} - Subscribing has failed", failure, peer=client.label())
            client.close(ClosedState.SESSION_UNAVAILABLE, Reason.UNSPECIFIED_ERROR)

    client.context.slices.begin(steps()).addErrback(failed)


def when_parsed(
    session: ClientSession, parsing: Steps[Any], act: Callable[[ClientSession, Any], object]
) -> None:
    """Process a packet: at once, unless parsing it takes several steps."""
    try:
        next(parsing)
    except StopIteration as parsed:
        act(session, parsed.value)
        return

    def steps() -> Steps[None]:
        try:
            request = yield from parsing
            if not session.is_closed:
                act(session, request)
        except MqttFault as fault:
            session.client.fault(fault)

    session.client.pause_input(session.client.WAITING)
    session.client.context.slices.run(steps())


def _is_stored(session: ClientSession, wanted: Filter) -> bool:
    return bool(session.name or wanted.queue)


def _reaches_other_servers(options: Options, wanted: Filter) -> bool:
    """Another server would close its link for a longer line."""
    fits = len(wanted.subject) + len(wanted.queue) <= LINE_FACTOR * options.max_control_line
    return fits or not (options.has_links or options.workers != 1)


def _parse(session: ClientSession, text: bytes) -> Filter | None:
    """``None`` for an invalid filter in MQTT 3, which fails alone, as with nats-server. Such a
    client would not learn why it is disconnected, and would reconnect for ever."""
    try:
        return parse_filter(text)
    except MqttFault:
        if session.client.version == 5 or not text:
            raise
    session.client.log(LogLevel.error, f"Invalid topic filter {go_quote(text[:256])}")
    return None


def _implied_options(session: ClientSession, wanted: Filter) -> int:
    """Sparkplug wants RETAIN on each certificate, which a client of MQTT 3 cannot ask for."""
    is_implied = session.client.version < 5 and wanted.subject.startswith(SPARKPLUG)
    return packets.RETAIN_AS_PUBLISHED if is_implied else 0


def _add(session: ClientSession, wanted: Filter, options: int, identifier: int) -> int:
    """Subscribe the link, and return the reason code."""
    is_stored, is_new = _is_stored(session, wanted), wanted not in session.filters
    size = session.filter_bytes + is_new * (len(wanted.subject) + len(wanted.queue))
    count = len(session.filters) + len(session.withheld) + is_new
    if wanted.queue and not session.name and session.deliveries is None:
        session.attach()
    if not _reaches_other_servers(session.client.context.options, wanted):
        reason = Reason.TOPIC_FILTER_INVALID
    elif is_stored and (count > MAX_FILTERS or size > _MAX_FILTER_BYTES):
        reason = Reason.QUOTA_EXCEEDED
    elif is_stored and not (session.is_stored or session.is_attached):
        reason = Reason.UNSPECIFIED_ERROR
    else:
        # the store chooses among all members of a group, also those with QoS 0
        of_link = options | 1 if wanted.queue and not options & 3 else options
        reason = session.mqtt.subscribe(wanted, of_link, identifier, is_stored)
    if reason >= Reason.UNSPECIFIED_ERROR:
        why = Reason(reason).name.lower().replace("_", " ")
        if reason == Reason.NOT_AUTHORIZED and wanted.subject.endswith(b".>"):
            why += f" (a filter that ends in # also needs {go_quote(wanted.subject[:-2][:256])})"
        text = f"Subscription Violation - Subject {go_quote(wanted.subject[:256])}: {why}"
        session.client.log(LogLevel.error, text)
        return reason
    session.filters[wanted], session.filter_bytes = (options, identifier), size
    session.has_identifiers |= identifier > 0
    return options & 3


def subscribe(session: ClientSession, request: packets.Subscribe) -> None:
    """Process SUBSCRIBE."""
    client, identifier = session.client, request.identifier
    highest = 1 if client.context.options.mqtt.downgrade_qos2_subscribe else 2
    reasons: list[int] = []
    reader = RetainedReader(session)

    def add(part: Sequence[tuple[bytes, int]]) -> None:
        stored = []
        for text, requested in part:
            wanted, handling = _parse(session, text), requested >> 4
            if wanted is None:
                reasons.append(Reason.TOPIC_FILTER_INVALID)
                continue
            requested |= _implied_options(session, wanted)
            if session.is_bridge and not wanted.queue:
                requested |= packets.NO_LOCAL | packets.RETAIN_AS_PUBLISHED
            options, is_new = (
                requested & 12 | min(requested & 3, highest),
                wanted not in session.filters,
            )
            reasons.append(_add(session, wanted, options, identifier))
            if reasons[-1] >= Reason.UNSPECIFIED_ERROR:
                continue
            if _is_stored(session, wanted):
                stored.append((*wanted, options, identifier))
            is_system = wanted.subject.startswith(_SYSTEM)
            statistics = session.account.statistics.watch(session, wanted) if is_system else []
            can_receive = options & 3 or not is_reset(client.transport)
            if can_receive and not wanted.queue and (handling == 0 or (handling == 1 and is_new)):
                reader.add(wanted)
                reader.statistics += statistics
        if stored:
            session.use_store()
            if any(each[1] for each in stored):
                session.send_denied(has_changed=True)
            session.send("subscribe", stored)

    def answer() -> None:
        if not session.is_closed:
            reader.start(packets.suback(client.version, request.packet_id, reasons))

    # Until the other servers know a filter, they replace retained messages without sending them.
    after_routes, name = client.broker.after_routes, session.account.publisher.link.account
    then = answer if after_routes is None else partial(after_routes, name, answer)
    _each_part(session, request.filters, add, partial(_when_effective, session, then))


def unsubscribe(session: ClientSession, request: packets.Unsubscribe) -> None:
    """Process UNSUBSCRIBE."""
    client = session.client
    reasons: list[int] = []

    def remove(part: Sequence[bytes]) -> None:
        stored = []
        # UNSUBACK of MQTT 3 has no reasons
        for wanted in filter(None, map(partial(_parse, session), part)):
            if wanted in session.withheld:
                session.withheld -= {wanted}
                session.filter_bytes -= len(wanted.subject) + len(wanted.queue)
                reasons.append(Reason.SUCCESS)
                stored.append(wanted)
                continue
            if session.filters.pop(wanted, None) is None:
                reasons.append(Reason.NO_SUBSCRIPTION_EXISTED)
                continue
            reasons.append(Reason.SUCCESS)
            session.mqtt.unsubscribe(wanted)
            if session.watch is not None:
                session.watch.remove(wanted)
            session.filter_bytes -= len(wanted.subject) + len(wanted.queue)
            if _is_stored(session, wanted):
                stored.append(wanted)
        if stored:
            session.send("unsubscribe", stored)
            if session.name:
                session.use_store()

    def answer() -> None:
        if not session.is_closed:
            client.send(packets.unsuback(client.version, request.packet_id, reasons))
            session.go_on()

    _each_part(session, request.filters, remove, partial(_when_effective, session, answer))


def _when_effective(session: ClientSession, then: Callable[[], None]) -> None:
    """Call a function when the store has committed the filters, and all workers know them."""
    synchronize = session.client.context.synchronize

    def committed() -> None:
        if synchronize is None or synchronize(then):
            then()

    if session.deliveries is None:
        committed()
    else:
        session.sync(committed)


def resume(session: ClientSession, filters: Sequence[Any], readings: Sequence[Any]) -> None:
    """Subscribe to the filters of a session. Those that this user may not have are withheld, and
    those beyond a limit removed."""
    withheld: list[Filter] = []

    def add(part: Sequence[Any]) -> None:
        refused = []
        for subject, queue, options, identifier in part:
            wanted = Filter(subject, queue)
            reason = _add(session, wanted, options | _implied_options(session, wanted), identifier)
            if reason == Reason.NOT_AUTHORIZED:
                withheld.append(wanted)
                session.filter_bytes += len(subject) + len(queue)
            elif reason >= Reason.UNSPECIFIED_ERROR:
                refused.append(wanted)
            elif subject.startswith(_SYSTEM):
                session.account.statistics.watch(session, wanted)
        if refused:
            session.send("unsubscribe", refused)

    def start() -> None:
        if withheld:
            session.withheld = frozenset(withheld)
        session.use_store()
        # a reading would pass over the withheld filters for good
        for each in () if withheld and not session.filters else readings:
            session.client.context.slices.start(RetainedReader(session).resume(*each))
        session.go_on()

    _each_part(session, filters, add, start)
