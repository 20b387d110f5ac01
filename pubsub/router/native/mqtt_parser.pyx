# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""The input of an MQTT client: splits it into packets, and processes each at once.

Whole packets are parsed in place. Of an incomplete one, the tail of the link keeps at most the first
four bytes; once its length is known, it is collected in memory that grows with what has arrived.
An invalid packet goes to the Python codec, which raises its fault.
"""

from cpython.bytearray cimport PyByteArray_AS_STRING, PyByteArray_Resize
from cpython.ref cimport PyObject
from libc.stdint cimport int64_t, uint8_t
from libc.string cimport memcpy

from zope.interface import classImplements

from pubsub.errors import ClientFault, MaximumPayloadViolation
from pubsub.router.mqtt_faults import bad_alias, check_levels
from pubsub.router.mqtt_filters import MqttFilters
from pubsub.router.mqtt_interfaces import IMqttLink
from pubsub.router.mqtt_reservations import LOOKAHEAD, begin_reservation
from pubsub.wire.mqtt import packets
from pubsub.wire.mqtt.fields import MAX_VARINT
from pubsub.wire.mqtt.reasons import MqttFault, Reason, malformed, protocol_error
from pubsub.wire.mqtt.topics import MAX_LEVELS

from pubsub.router.native.faults cimport report_slow_consumer
from pubsub.router.native.mqtt_codec cimport (
    DUP, FIRST_LINES, PUBACK, PUBCOMP, PUBLISH, PUBREL, QOS_AT, QOS_BITS, RETAIN, Buffer, Routing,
    Span, close_buffer, open_buffer, put, put_base64, put_header_lines, put_subject, span,
    take, take_number, take_prefixed,
)
from pubsub.router.native.mqtt_delivery cimport (
    acknowledged, seconds_of, send_to_mqtt, trace_publish,
)
from pubsub.router.native.mqtt_tickets cimport (
    Incoming, MqttPublisher, NativeTickets, fail_client, needs_reservation, publish_received,
    release_received, report,
)
from pubsub.router.native.output cimport queue_bytes, wall_clock
from pubsub.router.native.turns cimport slice_over, spend, spend_all, wait_for_turn
from pubsub.router.native.types cimport MQTT, Conn

# pubsub.wire.mqtt.packets
cdef enum:
    CONNECT = 1
    SUBSCRIBE = 8
    PINGREQ = 12
    DISCONNECT = 14

cdef size_t most_levels = MAX_LEVELS


cdef class NativeMqttLink(MqttPublisher):
    """See ``IMqttLink``. Made by ``NativeRouter.mqtt_link``."""

    cdef public size_t max_packet
    cdef bint is_new
    # a packet has arrived since ``last_input`` was set
    cdef bint was_heard
    cdef int max_qos
    cdef int most_aliases_in
    # subjects
    cdef dict aliases_in
    cdef bytes inbox
    # an incomplete packet: its first byte, its body so far, and how much of that is missing
    cdef int first
    cdef bytearray partial
    cdef size_t missing

    def __cinit__(self, link, size_t address, handler, size_t max_packet):
        cdef Conn* conn = <Conn*>address
        self.conn, self.link, self.handler = conn, link, handler
        self.max_packet = max_packet
        self.is_new = True
        # AUTH can arrive before the version is known here.
        self.version = 5
        self.filters = MqttFilters(link)
        self.window = {}
        self.received, self.reservations = {}, {}
        conn.core.parse_mqtt = parse_mqtt
        conn.core.send_to_mqtt = send_to_mqtt
        conn.mqtt = <PyObject*>self
        conn.capabilities |= MQTT

    def start(self, settings, NativeTickets tickets not None):
        self.version = settings.version
        self.most_in_flight = settings.window
        self.receive_maximum = settings.receive_maximum
        self.max_packet_out = min(settings.max_packet_out or MAX_VARINT, MAX_VARINT)
        self.most_aliases_in = settings.aliases_in
        if self.version == 5 and settings.aliases_out:
            self.aliases_out, self.most_aliases_out = {}, settings.aliases_out
        self.max_qos = settings.max_qos
        self.session = settings.session
        self.inbox = settings.inbox
        self.tickets = tickets
        self.is_new = False

    def link_closed(self):
        """Free the messages that wait."""
        self.held = self.partial = None
        self.held_bytes = 0


classImplements(NativeMqttLink, IMqttLink)


# --- PUBLISH ----------------------------------------------------------------------------

cdef inline Span take_properties(Span* rest) noexcept:
    """Remove the properties and their length, which must have its shortest form."""
    cdef size_t size = 0
    cdef int64_t byte
    cdef int i
    for i in range(4):
        byte = take_number(rest, 1)
        if byte < 0 or (i and not byte):
            break
        size |= (byte & 0x7F) << 7 * i
        if byte < 0x80:
            return take(rest, size)
    return span(NULL, 0)


cdef inline bint convert(
    NativeMqttLink client, Span rest, Incoming* message, Routing* routing, Buffer* names,
    Buffer* data,
) except -1:
    """Put the subject into ``names`` and the rest into ``data``; False if the packet is invalid."""
    cdef Span topic = take_prefixed(&rest)
    cdef Span properties
    cdef int flags = message.flags
    if flags & QOS_BITS == QOS_BITS or flags & (DUP | QOS_BITS) == DUP:
        return False
    if topic.data == NULL or (topic.size and not put_subject(names, topic)):
        return False
    message.packet_id = 0
    if flags & QOS_BITS:
        message.packet_id = <int>take_number(&rest, 2)
        if message.packet_id <= 0:
            return False
    put(data, b"NATS/1.0\r\nNmqtt-Pub:0\r\n", FIRST_LINES)
    data.data[<int>QOS_AT] += flags >> 1 & 3
    if flags & RETAIN:
        put(data, b"Nmqtt-Retain:1\r\n", 16)
    routing.alias = -1
    routing.response.data = routing.correlation.data = NULL
    if client.version == 5:
        properties = take_properties(&rest)
        if properties.data == NULL or (
            properties.size
            and not put_header_lines(data, properties, seconds_of(client.conn.core), routing)
        ):
            return False
    put(data, b"\r\n", 2)
    put(data, rest.data, rest.size)
    put(data, b"\r\n", 2)
    message.headers = span(data.data, data.size - rest.size - 2)
    message.payload = span(data.data + message.headers.size, rest.size)
    return topic.size != 0 or routing.alias >= 0


cdef int use_alias(NativeMqttLink client, int alias, Buffer* subject) except -1:
    """Store a subject under an alias, or put the stored one into an empty buffer."""
    cdef bytes known
    if client.aliases_in is None:
        client.aliases_in = {}
    if subject.size and 0 < alias <= client.most_aliases_in:
        client.aliases_in[alias] = subject.data[:subject.size]
        return 0
    known = client.aliases_in.get(alias)
    if known is None:
        raise bad_alias(alias, client.most_aliases_in)
    return put(subject, known, len(known))


cdef int put_reply(NativeMqttLink client, Routing* routing, Buffer* names) except -1:
    """The reply subject of a request, if a line has room for it; the headers say the same."""
    cdef size_t start = names.size
    put(names, client.inbox, len(client.inbox))
    put(names, b".", 1)
    put_base64(names, routing.response)
    if routing.correlation.data != NULL:
        put(names, b"-", 1)
        put_base64(names, routing.correlation)
    if names.size > <size_t>client.conn.core.max_control_line:
        names.size = start
    return 0


cdef int read_publish(NativeMqttLink client, int first, Span body) except -1:
    cdef Conn* conn = client.conn
    cdef Incoming message
    cdef Routing routing
    # the subject, then the reply subject
    cdef Buffer names
    cdef Buffer data
    cdef size_t size
    message.flags = first & 15
    open_buffer(&names)
    open_buffer(&data)
    try:
        if not convert(client, body, &message, &routing, &names, &data):
            packets.check_first_byte(first, body.data[:body.size], client.version)
            packets.parse_publish(first, body.data[:body.size], client.version)
            raise AssertionError("the two codecs disagree about a PUBLISH")
        if names.size > 2 * most_levels:
            check_levels(names.data[:names.size])
        if routing.alias >= 0:
            use_alias(client, routing.alias, &names)
            spend(conn.core, names.size >> 6)
        if first >> 1 & 3 > client.max_qos:
            raise MqttFault(Reason.QOS_NOT_SUPPORTED)
        if first & RETAIN and not client.tickets.retained:
            raise MqttFault(Reason.RETAIN_NOT_SUPPORTED)
        # -1 is above all sizes. They fit an int: quoting at most triples a packet of 256 MiB.
        if data.size - 2 > <size_t>conn.max_payload:
            raise MaximumPayloadViolation(f"{data.size - 2} vs {conn.max_payload}")
        size = names.size
        if routing.response.data != NULL and client.inbox:
            put_reply(client, &routing, &names)
        message.subject = span(names.data, size)
        message.reply = span(names.data + size, names.size - size)
        if first & QOS_BITS == 4 and needs_reservation(client, &message):
            return message.packet_id
        if conn.trace:
            trace_publish(conn, "in", message.subject, first, message.packet_id)
        publish_received(client, &message)
        return 0
    finally:
        close_buffer(&names)
        close_buffer(&data)


# --- all packets ------------------------------------------------------------------------

cdef int read_acknowledgement(NativeMqttLink client, int first, Span body) except -1:
    cdef int kind = first >> 4
    cdef Span rest = body
    cdef int packet_id = <int>take_number(&rest, 2)
    cdef int reason = 0
    if packet_id <= 0 or first & 15 != (2 if kind == PUBREL else 0) or (
        rest.size and (client.version < 5 or rest.size > 2 or take_number(&rest, rest.size))
    ):
        spend_all(client.conn.core)
        packets.check_first_byte(first, body.data[:body.size], client.version)
        reason = packets.parse_acknowledgement(kind, body.data[:body.size], client.version)[1]
    if client.conn.trace:
        (<object>client.conn.handler).traced("in", packets.name_of(kind), b"pi=%d" % packet_id)
    if kind == PUBREL:
        return release_received(client, packet_id)
    return acknowledged(client, kind, packet_id, reason >= 0x80)


cdef int read_other(NativeMqttLink client, int first, Span body) except -1:
    cdef Conn* conn = client.conn
    if first not in (PINGREQ << 4, CONNECT << 4, SUBSCRIBE << 4 | 2, DISCONNECT << 4):
        packets.check_first_byte(first, body.data[:body.size], client.version)
    if first >> 4 == PINGREQ and client.tickets is not None:
        if body.size:
            raise malformed("PINGREQ has a body")
        queue_bytes(conn, b"\xd0\0", 2)
        if conn.trace:
            (<object>conn.handler).traced("in", "PINGREQ", b"")
            (<object>conn.handler).traced("out", "PINGRESP", b"")
        return 0
    client.is_new = False
    conn.last_input = wall_clock()
    report(client)
    client.handler.packet_received(first, body.data[:body.size])
    spend_all(conn.core)
    return 0


cdef inline int process(NativeMqttLink client, int first, Span body) except -1:
    """Return 0, or the packet id of a PUBLISH that is read again after its reservation."""
    cdef int kind = 0 if client.tickets is None else first >> 4
    client.was_heard = True
    spend(client.conn.core, 2 + (body.size >> 6))
    if kind == PUBLISH:
        return read_publish(client, first, body)
    if PUBACK <= kind <= PUBCOMP:
        read_acknowledgement(client, first, body)
    else:
        read_other(client, first, body)
    return 0


cdef int reserve(NativeMqttLink client, int packet_id, Span* rest, size_t taken) except -1:
    """Request a reservation, and give back the bytes that its packet has taken from ``rest``."""
    cdef bytes following = rest.data[:min(rest.size, <size_t>LOOKAHEAD)]
    rest[0] = span(rest.data - taken, rest.size + taken)
    client.handler.reserve(
        begin_reservation(client.reservations, client.received, packet_id, following)
    )
    spend_all(client.conn.core)
    return 0


cdef int collect(NativeMqttLink client, Span* rest) except -1:
    """Add to an incomplete packet, and process it when it is complete."""
    cdef bytearray body = client.partial
    cdef Span piece = take(rest, min(rest.size, client.missing))
    cdef size_t size = len(body)
    PyByteArray_Resize(body, size + piece.size)
    memcpy(PyByteArray_AS_STRING(body) + size, piece.data, piece.size)
    client.missing -= piece.size
    if client.missing:
        return 0
    client.partial = None
    cdef int packet_id = process(client, client.first, span(PyByteArray_AS_STRING(body), len(body)))
    if packet_id:
        PyByteArray_Resize(body, size)
        client.partial, client.missing = body, piece.size
        reserve(client, packet_id, rest, piece.size)
    return 0


cdef inline bint read_packet(NativeMqttLink client, Span* rest) except -1:
    """Process the next packet, or begin to collect it; False if its length is incomplete."""
    cdef const uint8_t* p = <const uint8_t*>rest.data
    cdef size_t size = 0
    cdef size_t last = 1
    cdef int packet_id
    if client.is_new and p[0] >> 4 != CONNECT:
        raise protocol_error("the first packet is not CONNECT")
    if p[0] < 0x10:
        packets.parse_length(rest.data[:1], client.max_packet)
    while True:
        if last == rest.size:
            return False
        size |= <size_t>(p[last] & 0x7F) << 7 * (last - 1)
        if p[last] < 0x80 or last == 4:
            break
        last += 1
    if p[last] >= 0x80 or last + 1 + size > client.max_packet:
        packets.parse_length(rest.data[:last + 1], client.max_packet)
        raise AssertionError("the two codecs disagree about a length")
    take(rest, last + 1)
    if size <= rest.size:
        packet_id = process(client, p[0], take(rest, size))
        if packet_id:
            reserve(client, packet_id, rest, last + 1 + size)
    else:
        client.first, client.missing, client.partial = p[0], size, bytearray()
        collect(client, rest)
    return True


cdef int read_packets(NativeMqttLink client, Span* rest) except -1:
    cdef Conn* conn = client.conn
    while rest.size and not (client.has_failed or conn.closed or conn.paused):
        if slice_over(conn.core):
            return wait_for_turn(conn)
        if client.partial is not None:
            collect(client, rest)
        elif not read_packet(client, rest):
            break
    return 0


cdef Py_ssize_t parse_mqtt(Conn* conn, const char* data, size_t size) except -1:
    """As ``parser.parse``: the number of bytes consumed."""
    cdef NativeMqttLink client = <NativeMqttLink>conn.mqtt
    cdef Span rest = span(data, size)
    cdef bint goes_on = True
    while goes_on:
        try:
            read_packets(client, &rest)
        except ClientFault as fault:
            fail_client(client, fault)
            continue
        # The handler may resume the input, which nothing else would parse then.
        goes_on = conn.paused
        report(client)
        goes_on = goes_on and not conn.paused
    if client.was_heard and not conn.active:
        conn.last_input = wall_clock()
    client.was_heard = False
    if conn.pending > conn.core.max_pending and not conn.closed:
        # It does not read its acknowledgements.
        report_slow_consumer(conn)
    return size if client.has_failed else size - rest.size
