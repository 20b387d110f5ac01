"""Messages to an MQTT client: PUBLISH packets, and the window of those without acknowledgement.

MQTT repeats a message only in a resumed session, from the session store. So the window keeps no
message, only the state of each packet id, which is named after the next packet:

========  ==================================  =========================================
state     waits for                           then
========  ==================================  =========================================
PUBLISH   ``send`` or ``release``             PUBACK, PUBREC or PUBCOMP
PUBACK    the client                          the id is free
PUBREC    the client                          PUBREL with a token, otherwise PUBCOMP
PUBREL    ``release``, after a commit         PUBCOMP
PUBCOMP   the client                          the id is free
========  ==================================  =========================================

Any other acknowledgement is ignored: some clients repeat those of an earlier connection, whose ids
may be in use again. A PUBREC always gets its PUBREL. For a message with QoS 1, only the PUBCOMP
after that shows that the client has read the message.
"""

from __future__ import annotations

from collections import Counter, deque
from typing import TYPE_CHECKING, NamedTuple

from pubsub.errors import SlowConsumer
from pubsub.router.mqtt_faults import too_large
from pubsub.router.mqtt_filters import NOT_OWN, PARENT, MqttFilters, grant_of
from pubsub.router.mqtt_interfaces import Grant, IMqttHandler, MqttSettings
from pubsub.router.python.backpressure import report_client
from pubsub.router.python.delivery import stall_limit, stall_publisher, traced_payload
from pubsub.router.python.latency_tracking import is_tracked, track_request
from pubsub.values.links import LIMITED, MQTT, SERVER
from pubsub.wire.mqtt.fields import MAX_VARINT
from pubsub.wire.mqtt.headers import (
    expires_at,
    is_from_mqtt,
    is_passed_on,
    is_retained,
    qos_of,
    to_properties,
)
from pubsub.wire.mqtt.packets import (
    DUP,
    PUBACK,
    PUBCOMP,
    PUBLISH,
    PUBREC,
    PUBREL,
    acknowledgement,
    name_of,
    publish_head,
)
from pubsub.wire.mqtt.properties import Properties, Property
from pubsub.wire.mqtt.reasons import Reason
from pubsub.wire.mqtt.topics import Filter, to_topic

if TYPE_CHECKING:
    from pubsub.router.python.link import PythonLink
    from pubsub.router.python.message import Message
    from pubsub.router.python.state import Link
    from pubsub.router.python.subscription import Subscription

__all__ = ["MqttOutput"]

_LAST_ID = 0xFFFF
#: The memory of a message that waits for the window, besides its bytes.
_HELD = 192


class _Outgoing(NamedTuple):
    subject: bytes
    reply: bytes
    #: with the headers, and shared by all subscribers
    data: bytes
    header_size: int
    flags: int
    identifiers: tuple[int, ...]

    @property
    def size(self) -> int:
        return _HELD + len(self.subject) + len(self.reply) + len(self.data)


class MqttOutput:
    """The members of :class:`~pubsub.router.mqtt_interfaces.IMqttLink` for receiving messages."""

    def __init__(self, link: PythonLink, handler: IMqttHandler) -> None:
        self.link = link
        self.handler = handler
        # AUTH can arrive before the version is known here.
        self.settings = MqttSettings(version=5)
        self.held_bytes = 0
        self.wants_room = False
        self.copies: dict[int, tuple[bytes, bytes, int, int]] | None = None
        self._filters = MqttFilters(link)
        #: the state and the token of each packet id
        self._window: dict[int, tuple[int, int]] = {}
        self._last_id = 0
        self._held: deque[_Outgoing] = deque()
        #: QoS 0 does not overtake these on their subjects: the last state of a device counts
        self._held_subjects: Counter[bytes] = Counter()
        self._has_left_out = False
        self._aliases_out: dict[bytes, int] = {}
        #: for the handler; None if no acknowledgement has arrived since the last report
        self._events: list[tuple[int, int, int]] | None = None

    def subscribe(
        self, wanted: Filter, options: int, identifier: int = 0, stored: bool = False
    ) -> Reason:
        """Add or replace a subscription; return the code for SUBACK."""
        link = self.link
        refusal = self._filters.refusal(wanted, link.router.settings, link.subscribe_check)
        return refusal or self._filters.add(wanted, options, identifier, stored)

    def unsubscribe(self, wanted: Filter) -> bool:
        """Remove a subscription; return whether it existed."""
        return self._filters.remove(wanted)

    def granted(self, subject: bytes) -> Grant | None:
        """How the client receives ``subject``."""
        return self._filters.granted(subject)

    def identifiers(self, subject: bytes) -> tuple[int, ...]:
        """The subscription ids with which the client receives ``subject``."""
        grant = self._filters.granted(subject)
        return grant.identifiers if grant is not None else ()

    def link_closed(self) -> None:
        """Free the messages that wait."""
        self._held.clear()
        self._held_subjects.clear()
        self.held_bytes = 0

    # --- PUBLISH ------------------------------------------------------------------------

    def deliver(
        self, publisher: Link | None, sub: Subscription, message: Message, data: bytes
    ) -> bool:
        """Deliver a message that has matched a subscription; False if the client gets none."""
        link, headers = self.link, data[: message.header_size]
        sids = self._sids_for(sub, message.subject, publisher is link)
        if not sids:
            sub.delivered -= 1
            return False
        grant = grant_of(sids)
        qos = min(grant.qos, qos_of(headers))
        origin = 0 if publisher is None else publisher.capabilities
        if qos and grant.stored:
            # The store has no copy of what comes from a NATS client, a service import or a stream.
            is_direct = message.via or origin & (LIMITED | MQTT) == LIMITED
            if not (is_direct or message.reply.startswith(b"$JS.ACK.") or is_passed_on(headers)):
                return True
            qos = 0
        settings = link.router.settings
        if origin & LIMITED and link.pending_bytes + self.held_bytes > stall_limit(settings):
            if settings.no_fast_producer_stall:
                return False
            assert publisher is not None
            stall_publisher(publisher, link)
        # The reply subject of an MQTT client's message is a ticket, or repeats its Response Topic.
        reply = message.reply if self.settings.version == 5 and not is_from_mqtt(headers) else b""
        link.expect_answer(reply)
        if origin & SERVER and is_tracked(reply):
            track_request(link, message.subject, reply)
        flags = qos << 1 | (grant.retain_as_published and is_retained(headers))
        outgoing = _Outgoing(message.subject, reply, data, len(headers), flags, grant.identifiers)
        before = link.pending_bytes + self.held_bytes
        result = self._offer(outgoing, 0, 0)
        report_client(publisher, sub, message, before, link.pending_bytes + self.held_bytes)
        # A dropped message counts as delivered, unless another member of a group can have it.
        return result >= 0 or not sub.queue

    def _sids_for(self, sub: Subscription, subject: bytes, is_own: bool) -> list[bytes]:
        """The subscriptions for which this one writes a PUBLISH."""
        sid = sub.sid.removesuffix(PARENT)
        if (is_own and sid[1] & NOT_OWN) or (
            subject[:1] == b"$" and sid[sid.index(b":") + 1] in b"*>"
        ):
            return []
        if self._filters.may_overlap and not sub.queue:
            sids = self._filters.matching(subject, is_own)
            # It is missing if a consumer delivers a message under its stored subject.
            if sid in sids:
                return sids if sids[0] == sid else []
        return [sid]

    def send(
        self,
        subject: bytes,
        headers: bytes,
        payload: bytes,
        flags: int,
        identifiers: tuple[int, ...] = (),
        token: int = 0,
        packet_id: int = 0,
    ) -> int:
        """Write a PUBLISH; return its packet id, 0 without one, or -1 if it is dropped."""
        allows, result = self.link.deliver_check, -1
        if allows is None or allows(subject, b""):
            outgoing = _Outgoing(subject, b"", headers + payload, len(headers), flags, identifiers)
            result = self._offer(outgoing, token, packet_id)
        if result < 0 and packet_id in self._window:
            del self._window[packet_id]
            self._send_held()
        return result

    def _offer(self, outgoing: _Outgoing, token: int, packet_id: int) -> int:
        link, result = self.link, 0
        if link.closed:
            return -1
        must_wait = not self.room if outgoing.flags & 6 else outgoing.subject in self._held_subjects
        if must_wait and not (token or packet_id):
            self._held_subjects[outgoing.subject] += 1
            self._held.append(outgoing)
            self.held_bytes += outgoing.size
        else:
            result = self._write(outgoing, token, packet_id)
        pending = link.pending_bytes + self.held_bytes
        if pending > link.router.settings.max_pending:
            link.handler.fault(SlowConsumer(f"{pending} bytes are pending"))
        return result

    def _write(self, outgoing: _Outgoing, token: int, packet_id: int) -> int:
        link, settings, qos = self.link, self.settings, outgoing.flags >> 1 & 3
        headers = outgoing.data[: outgoing.header_size]
        payload = outgoing.data[outgoing.header_size :]
        topic, expires = to_topic(outgoing.subject), expires_at(headers)
        left = expires - int(link.router.clock()) if expires else None
        if left is not None and left < 0 and outgoing.flags & DUP:
            # Its delivery has begun, and the client may hold its packet id.
            left = 0
        if topic is None or (left is not None and left < 0):
            return -1
        known = alias = self._aliases_out.get(topic, 0)
        if not known and len(self._aliases_out) < settings.aliases_out:
            alias = len(self._aliases_out) + 1
        properties = _properties(outgoing, headers, left, alias) if settings.version == 5 else None
        packet_id = (packet_id or self._free_id()) if qos else 0
        named = b"" if known else topic
        head = publish_head(outgoing.flags, named, packet_id, properties, len(payload))
        if len(head) + len(payload) > min(settings.max_packet_out or MAX_VARINT, MAX_VARINT):
            if not self._has_left_out:
                self._has_left_out = True
                link.handler.fault(too_large(outgoing.subject))
            return -1
        if alias:
            self._aliases_out[topic] = alias
        if qos:
            self._window[packet_id] = (PUBACK if qos == 1 else PUBREC, token)
            fits = outgoing.size * settings.window <= link.router.settings.max_pending
            if self.copies is not None and fits:
                if not self.copies:
                    self.handler.copy_kept()
                self.copies[packet_id] = outgoing.subject, payload, outgoing.flags, token
        link.write(head + payload)
        link.out_msgs += 1
        link.out_bytes += len(payload)
        if link.trace:
            self._trace_publish("out", outgoing.subject, outgoing.flags, packet_id)
            traced_payload(link, "out", payload)
        return packet_id

    def _trace_publish(self, direction: str, subject: bytes, flags: int, packet_id: int) -> None:
        text = b"%b QoS=%d retain=%d pi=%d" % (subject, flags >> 1 & 3, flags & 1, packet_id)
        self.link.handler.traced(direction, "PUBLISH", text)

    # --- the window ---------------------------------------------------------------------

    @property
    def room(self) -> int:
        """How many more messages the window takes."""
        return 0 if self._held else max(0, self.settings.window - len(self._window))

    def _free_id(self) -> int:
        if len(self._window) >= _LAST_ID:
            raise ValueError("all packet ids are in use")
        while True:
            self._last_id = self._last_id % _LAST_ID + 1
            if self._last_id not in self._window:
                return self._last_id

    def reserve(self, packet_id: int = 0) -> int:
        """Take a packet id, and return it."""
        packet_id = packet_id or self._free_id()
        self._window[packet_id] = (PUBLISH, 0)
        return packet_id

    def release(self, packet_id: int, token: int) -> None:
        """Write PUBREL."""
        self._window[packet_id] = (PUBCOMP, token)
        if self.copies is not None:
            if not self.copies:
                self.handler.copy_kept()
            self.copies[packet_id] = b"", b"", 0, token
        self._acknowledge(PUBREL, packet_id)

    def _acknowledge(self, kind: int, packet_id: int, reason: int = 0) -> None:
        link = self.link
        link.write(acknowledgement(kind, packet_id, reason if self.settings.version == 5 else 0))
        if link.trace and not link.closed:
            link.handler.traced("out", name_of(kind), b"pi=%d" % packet_id)

    def _acknowledged(self, kind: int, packet_id: int, refused: bool) -> None:
        """Process PUBACK, PUBREC or PUBCOMP."""
        state, token = self._window.get(packet_id, (0, 0))
        if state != kind:
            if kind == PUBREC and state == PUBACK and not refused:
                self.release(packet_id, token)
            elif kind == PUBREC and state in (0, PUBCOMP) and not refused:
                self._acknowledge(PUBREL, packet_id)
            return
        if self.copies:
            self.copies.pop(packet_id, None)
        if kind == PUBREC and refused:
            kind = PUBCOMP
        if self._events is None:
            self._events = []
        if token:
            self._events.append((kind, packet_id, token))
        if kind != PUBREC:
            del self._window[packet_id]
            self._send_held()
        elif token:
            self._window[packet_id] = (PUBREL, token)
        else:
            self.release(packet_id, 0)

    def _send_held(self) -> None:
        held, subjects = self._held, self._held_subjects
        while held and (len(self._window) < self.settings.window or not held[0].flags & 6):
            outgoing = held.popleft()
            subjects[outgoing.subject] -= 1
            if not subjects[outgoing.subject]:
                del subjects[outgoing.subject]
            self.held_bytes -= outgoing.size
            self._write(outgoing, 0, 0)

    def _report_acknowledged(self) -> None:
        events, self._events = self._events, None
        if events is not None and self.wants_room and self.room:
            self.wants_room = False
        elif not events:
            return
        self.handler.acknowledged(events)


def _properties(outgoing: _Outgoing, headers: bytes, left: int | None, alias: int) -> Properties:
    properties = to_properties(headers)
    if outgoing.reply and (topic := to_topic(outgoing.reply)):
        properties.setdefault(Property.RESPONSE_TOPIC, topic)
    properties[Property.SUBSCRIPTION_IDENTIFIER] = outgoing.identifiers
    if left is not None:
        properties[Property.MESSAGE_EXPIRY_INTERVAL] = min(left, 0xFFFFFFFF)
    if alias:
        properties[Property.TOPIC_ALIAS] = alias
    return properties
