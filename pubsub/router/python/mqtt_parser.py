"""The input of an MQTT client: splits it into packets, and processes each at once."""

from __future__ import annotations

from typing import TYPE_CHECKING

from zope.interface import implementer

from pubsub.errors import ClientFault, MaximumPayloadViolation, SlowConsumer
from pubsub.router.mqtt_faults import bad_alias, check_levels
from pubsub.router.mqtt_interfaces import IMqttHandler, IMqttLink, ITickets, MqttSettings
from pubsub.router.mqtt_reservations import LOOKAHEAD, begin_reservation
from pubsub.router.python.message import Message
from pubsub.router.python.message_traces import untraced
from pubsub.router.python.mqtt_tickets import MqttPublisher, PythonTickets
from pubsub.values.links import MQTT
from pubsub.wire.mqtt import packets
from pubsub.wire.mqtt.headers import reply_token, to_headers
from pubsub.wire.mqtt.properties import Properties, Property
from pubsub.wire.mqtt.reasons import MqttFault, Reason, malformed, protocol_error
from pubsub.wire.mqtt.topics import to_subject

if TYPE_CHECKING:
    from pubsub.router.python.link import PythonLink

__all__ = ["PythonMqttLink"]


@implementer(IMqttLink)
class PythonMqttLink(MqttPublisher):
    """See :class:`~pubsub.router.mqtt_interfaces.IMqttLink`."""

    def __init__(self, link: PythonLink, handler: IMqttHandler, max_packet: int) -> None:
        super().__init__(link, handler)
        self.max_packet = max_packet
        self._is_new = True
        self._is_started = False
        #: the beginning of a packet, and the size from which more can be said about it
        self._partial = bytearray()
        self._needed = 0
        #: subjects
        self._aliases_in: dict[int, bytes] = {}
        link.mqtt = self
        link.capabilities |= MQTT

    def start(self, settings: MqttSettings, tickets: ITickets) -> None:
        """Accept messages."""
        assert isinstance(tickets, PythonTickets)
        self.settings = settings if settings.version == 5 else settings._replace(aliases_out=0)
        self._tickets = tickets
        self._is_new, self._is_started = False, True

    def parse(self, data: bytes) -> bytes:
        """Parse until the link is closed or paused, or its slice is over; the rest of the input."""
        if self._partial:
            self._partial += data
            if len(self._partial) < self._needed:
                return b""
            data, self._partial = bytes(self._partial), bytearray()
        with untraced(self.link.router):
            rest = self._parse_packets(data)
            self._report()
        link = self.link
        if link.pending_bytes > link.router.settings.max_pending and not link.closed:
            # It does not read its acknowledgements.
            link.handler.fault(SlowConsumer(f"{link.pending_bytes} bytes are pending"))
        return b"" if self._has_failed else rest

    def _parse_packets(self, data: bytes) -> bytes:
        link, pos = self.link, 0
        while pos < len(data) and not (
            self._has_failed or link.closed or link.input_paused or link.waiting or link.ending
        ):
            if pos and link.router.turns.slice_over():
                link.router.turns.wait_for_turn(link)
                break
            try:
                first = data[pos]
                if self._is_new and first >> 4 != packets.CONNECT:
                    raise protocol_error("the first packet is not CONNECT")
                start, end = packets.parse_length(data[pos : pos + 5], self.max_packet) or (0, 0)
                if not end or pos + end > len(data):
                    self._partial, self._needed = bytearray(data[pos:]), end
                    return b""
                body, pos = data[pos + start : pos + end], pos + end
                if packet_id := self._process(first, body):
                    following, pos = data[pos : pos + LOOKAHEAD], pos - end
                    self.handler.reserve(
                        begin_reservation(self.reservations, self._received, packet_id, following)
                    )
            except ClientFault as fault:
                self._fault(fault)
        return data[pos:]

    def _process(self, first: int, body: bytes) -> int:
        """Return 0, or the packet id of a PUBLISH that is read again after its reservation."""
        link, kind = self.link, first >> 4 if self._is_started else 0
        self._is_new = False
        link.last_input = link.router.clock()
        packets.check_first_byte(first, body, self.settings.version)
        if kind == packets.PUBLISH:
            return self._publish_received(first, body)
        if packets.PUBACK <= kind <= packets.PUBCOMP:
            packet_id, reason = packets.parse_acknowledgement(kind, body, self.settings.version)
            if link.trace:
                link.handler.traced("in", packets.name_of(kind), b"pi=%d" % packet_id)
            if kind == packets.PUBREL:
                self._release_received(packet_id)
            else:
                self._acknowledged(kind, packet_id, reason >= Reason.UNSPECIFIED_ERROR)
        elif kind == packets.PINGREQ:
            if body:
                raise malformed("PINGREQ has a body")
            link.write(b"\xd0\0")
            if link.trace:
                link.handler.traced("in", "PINGREQ", b"")
                link.handler.traced("out", "PINGRESP", b"")
        else:
            self._report()
            self.handler.packet_received(first, body)
        return 0

    def _publish_received(self, first: int, body: bytes) -> int:
        link, qos, retain = self.link, first >> 1 & 3, bool(first & packets.RETAIN)
        packet = packets.parse_publish(first, body, self.settings.version)
        subject = self._subject_of(packet)
        if qos > self.settings.max_qos:
            raise MqttFault(Reason.QOS_NOT_SUPPORTED)
        if retain and not self._tickets.retained:
            raise MqttFault(Reason.RETAIN_NOT_SUPPORTED)
        headers = to_headers(qos, retain, packet.properties, link.last_input)
        reply = self._reply_for(packet.properties, len(subject))
        message = Message.of(subject, reply, headers, packet.payload)
        if message.size > link.options.max_payload != -1:
            raise MaximumPayloadViolation(f"{message.size} vs {link.options.max_payload}")
        if qos == 2 and self._needs_reservation(packet.packet_id, subject):
            return packet.packet_id
        if link.trace:
            self._trace_publish("in", subject, first, packet.packet_id)
        self._publish(first, packet.packet_id, message, headers + packet.payload)
        return 0

    def _subject_of(self, packet: packets.Publish) -> bytes:
        subject = to_subject(packet.topic) if packet.topic else b""
        check_levels(subject)
        alias = packet.properties.get(Property.TOPIC_ALIAS)
        if alias is not None:
            subject = subject or self._aliases_in.get(alias, b"")
            if not subject or not 0 < alias <= self.settings.aliases_in:
                raise bad_alias(alias, self.settings.aliases_in)
            self._aliases_in[alias] = subject
        return subject

    def _reply_for(self, properties: Properties, subject_size: int) -> bytes:
        """The reply subject of a request, if a line has room for it; the headers say the same."""
        topic = properties.get(Property.RESPONSE_TOPIC)
        if topic is None or not self.settings.inbox:
            return b""
        token = reply_token(topic, properties.get(Property.CORRELATION_DATA))
        reply = b"%b.%b" % (self.settings.inbox, token)
        fits = subject_size + len(reply) <= self.link.router.settings.max_control_line
        return reply if fits else b""
