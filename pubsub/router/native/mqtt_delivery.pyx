# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Messages to an MQTT client: PUBLISH packets, and the window of those without acknowledgement.

:mod:`pubsub.router.python.mqtt_delivery` has the table of the window's states, and
:mod:`pubsub.router.mqtt_filters` the layout of a sid.

This is one file because each packet is written and entered into the window in one step.
"""

from collections import deque

cimport cython
from cpython.bytes cimport PyBytes_FromStringAndSize
from libc.stdint cimport UINT32_MAX, int64_t
from libc.string cimport memchr, memcmp, memcpy

from pubsub.router.mqtt_faults import too_large
from pubsub.router.mqtt_filters import PARENT
from pubsub.wire.mqtt.packets import name_of

from pubsub.router.native.backpressure cimport is_congested, report_client
from pubsub.router.native.delivery cimport count_delivery, flush_early, stall_publisher
from pubsub.router.native.faults cimport report_slow_consumer
from pubsub.router.native.index cimport sid_of
from pubsub.router.native.latency_tracking cimport is_tracked, track_request
from pubsub.router.native.mqtt_codec cimport (
    DUP, FIRST_LINES, MESSAGE_EXPIRY, PUBACK, PUBCOMP, PUBLISH, PUBREC, PUBREL, QOS_AT, QOS_BITS,
    RETAIN, SUBSCRIPTION_IDENTIFIER, TOPIC_ALIAS, Buffer, Span, behind, close_buffer, expires_at,
    open_buffer, put, put_number, put_properties, put_topic, room_for, span, span_of, take,
)
from pubsub.router.native.output cimport (
    block_data, commit, queue_block, queue_bytes, release_block, reserve, reserve_line, wall_clock,
)
from pubsub.router.native.permissions cimport expect_answer, may_receive
from pubsub.router.native.text cimport count_tokens, starts_with
from pubsub.router.native.turns cimport slice_over, spend
from pubsub.router.native.types cimport (
    LIMITED, MQTT, SERVER, WHOLE_FRAME, Block, Conn, Core, Message, Sub,
)

cdef enum:
    LAST_ID = 0xFFFF
    # Bytes of the first chunk for acknowledgements.
    SOME_ACKS = 64
    # The memory of a message that waits for the window, besides its bytes.
    HELD = 192
    # The flags in the second digit of a sid.
    NOT_OWN = 1
    AS_PUBLISHED = 2
    STORED = 4

cdef struct Outgoing:
    Span subject
    Span reply
    Span headers
    Span payload
    # as properties
    Span identifiers
    # has the headers and the payload, if they are shared
    Block* block
    int flags

# The sum of the subscriptions that match.
cdef struct Grant:
    int qos
    int flags
    Buffer identifiers


@cython.final
@cython.no_gc
cdef class Held:
    """A message that waits for the window, and the owner of its bytes."""

    cdef Outgoing message
    cdef bytes text
    # only for the last one of a run on the same subject
    cdef bytes subject

    def __dealloc__(self):
        if self.message.block != NULL:
            release_block(self.message.block)


cdef class HeldMessages:
    """The messages that wait, and by subject the number of their runs."""

    cdef object messages
    cdef dict runs

    def __cinit__(self):
        self.messages, self.runs = deque(), {}


cdef class MqttOutput:
    """The members of ``IMqttLink`` for receiving messages."""

    def subscribe(self, wanted, options, identifier=0, stored=False):
        cdef Conn* conn = self.conn
        allows = None if conn.subscribe_check == NULL else <object>conn.subscribe_check
        refusal = self.filters.refusal(wanted, (<object>conn.core.router).settings, allows)
        reason = refusal or self.filters.add(wanted, options, identifier, stored)
        self.may_overlap, self.matched = self.filters.may_overlap, None
        return reason

    def unsubscribe(self, wanted):
        existed = self.filters.remove(wanted)
        self.may_overlap, self.matched = self.filters.may_overlap, None
        return existed

    def granted(self, subject):
        return self.filters.granted(subject)

    def identifiers(self, bytes subject not None):
        cdef list found = []
        cdef bytes sid
        for sid in matching(self, subject, False):
            identifier = int(sid[2:sid.index(b":")])
            if identifier:
                found.append(identifier)
        return tuple(found)

    def send(
        self, bytes subject, bytes headers, bytes payload, int flags, identifiers=(),
        int64_t token=0, int packet_id=0,
    ):
        cdef Buffer encoded
        cdef Outgoing message
        cdef int result = -1
        message.subject = span_of(subject)
        message.reply = span(b"", 0)
        message.headers = span_of(headers)
        message.payload = span_of(payload)
        message.block = NULL
        message.flags = flags
        if self.conn.deliver_check == NULL or may_receive(self.conn, subject, len(subject), b"", 0):
            open_buffer(&encoded)
            try:
                for identifier in identifiers:
                    put_identifier(&encoded, identifier)
                message.identifiers = span(encoded.data, encoded.size)
                result = offer(self, &message, token, packet_id)
            finally:
                close_buffer(&encoded)
        if result < 0 and self.window.pop(packet_id, None):
            send_held(self)
        return result

    @property
    def room(self):
        return room_of(self)

    def reserve(self, int packet_id=0):
        packet_id = packet_id or free_id(self)
        self.window[packet_id] = <int>PUBLISH
        return packet_id

    def release(self, int packet_id, int64_t token):
        send_release(self, packet_id, token)


cdef int64_t seconds_of(Core* core) except? -1:
    """Since the epoch."""
    return <int64_t>(wall_clock() if core.clock == NULL else <double>(<object>core.clock)())


cdef inline char* write_varint(char* at, size_t value) noexcept:
    while value >= 0x80:
        at[0] = <char>(value | 0x80)
        at += 1
        value >>= 7
    at[0] = <char>value
    return at + 1


cdef inline size_t varint_size(size_t value) noexcept:
    return 1 if value < 1 << 7 else 2 if value < 1 << 14 else 3 if value < 1 << 21 else 4


cdef inline char* write_short(char* at, size_t value) noexcept:
    at[0] = <char>(value >> 8)
    at[1] = <char>value
    return at + 2


cdef int put_identifier(Buffer* out, unsigned int identifier) except -1:
    cdef char* at = room_for(out, 6)
    at[0] = SUBSCRIPTION_IDENTIFIER
    out.size += write_varint(at + 1, identifier) - at
    return 0


# --- subscriptions ----------------------------------------------------------------------

cdef inline int add_options(Grant* grant, const char* sid, size_t size) except -1:
    """Add those of a sid; return the first byte of its subject."""
    cdef unsigned int identifier = 0
    cdef size_t at = 2
    while at < size and sid[at] != c':':
        identifier = identifier * 10 + (sid[at] & 15)
        at += 1
    if at + 1 >= size:
        raise ValueError("an MQTT link subscribes by IMqttLink.subscribe")
    grant.qos = max(grant.qos, sid[0] & 3)
    grant.flags |= sid[1]
    if identifier:
        put_identifier(&grant.identifiers, identifier)
    return <unsigned char>sid[at + 1]


cdef bytes in_shape(Span subject, bytes shape):
    """A subject, which has enough tokens, with the wildcards of a shape."""
    cdef Buffer key
    cdef Span token
    cdef const char* dot
    cdef char kind
    open_buffer(&key)
    try:
        for kind in shape:
            dot = <const char*>memchr(subject.data, c'.', subject.size)
            token = take(&subject, subject.size if dot == NULL else <size_t>(dot - subject.data))
            take(&subject, 1)
            if kind != c'=':
                token = span(&kind, 1)
            put(&key, token.data, token.size)
            put(&key, b".", 1)
        return key.data[:key.size - 1]
    finally:
        close_buffer(&key)


cdef list matching(MqttOutput client, bytes subject, bint is_own):
    """As ``MqttFilters.matching``. Each of those subscriptions asks for the same."""
    cdef tuple last = client.matched
    if last is not None and last[0] == subject and last[1] == is_own:
        return last[2]
    cdef dict sids = client.filters.sids
    cdef Py_ssize_t tokens = count_tokens(subject, <int>len(subject))
    cdef list found = []
    cdef bytes shape
    cdef bytes sid
    for shape in <dict>client.filters.shapes:
        spend(client.conn.core, 2 + (len(subject) >> 5))
        if (len(shape) <= tokens + 1 if shape.endswith(b">") else len(shape) == tokens) and (
            shape.startswith(b"=") or not subject.startswith(b"$")
        ):
            sid = sids.get(in_shape(span_of(subject), shape))
            if sid is not None and not (is_own and (<char*>sid)[1] & NOT_OWN):
                found.append(sid)
    client.matched = (subject, is_own, found)
    return found


cdef bint add_overlapping(
    MqttOutput client, Grant* grant, Sub* sub, Message* m, bint is_own
) except -1:
    """Add the other filters that match; False if one of them writes the PUBLISH."""
    cdef list sids = matching(client, m.subject[:m.slen], is_own)
    cdef bytes sid = (sid_of(sub))[:sub.sid_len]
    if sid.endswith(PARENT):
        sid = sid[:len(sid) - len(PARENT)]
    # It is missing if a consumer delivers a message under its stored subject.
    if sid in sids:
        if sids[0] != sid:
            return False
        for sid in sids[1:]:
            add_options(grant, sid, len(sid))
    return True


cdef int send_to_mqtt(Conn* origin, Conn* dest, Sub* sub, Message* m) except -1:
    """Deliver a message that has matched a subscription; 0 if the client gets none."""
    if dest.mqtt == NULL:
        return 0
    cdef MqttOutput client = <MqttOutput>dest.mqtt
    cdef Grant grant
    cdef int first
    grant.qos = grant.flags = 0
    open_buffer(&grant.identifiers)
    try:
        first = add_options(&grant, sid_of(sub), sub.sid_len)
        if (
            (origin == dest and grant.flags & NOT_OWN)
            or ((first == c'*' or first == c'>') and m.subject[0] == c'$')
            or (
                client.may_overlap and not sub.queue_len
                and not add_overlapping(client, &grant, sub, m, origin == dest)
            )
        ):
            sub.delivered -= 1
            return 0
        return send_granted(client, origin, &grant, sub, m)
    finally:
        close_buffer(&grant.identifiers)


cdef inline int qos_of(Span headers) noexcept:
    """-1 for the message of a NATS client."""
    cdef const char* p = headers.data
    if (
        headers.size >= FIRST_LINES and memcmp(p, b"NATS/1.0\r\nNmqtt-Pub:", QOS_AT) == 0
        and c'0' <= p[QOS_AT] <= c'2' and p[QOS_AT + 1] == c'\r' and p[QOS_AT + 2] == c'\n'
    ):
        return p[QOS_AT] - c'0'
    return -1


cdef inline bint is_passed_on(Message* m) noexcept:
    """``headers.is_passed_on``, or the delivery of a consumer."""
    return starts_with(m.reply, m.rlen, b"$JS.ACK.", 8) or m.hdr > FIRST_LINES + 2 and (
        behind(span(m.payload, m.hdr), b"\r\nNats-Stream: ").data != NULL
        or behind(span(m.payload, m.hdr), b"\r\nNats-Request-Info: ").data != NULL
    )


cdef inline int send_granted(
    MqttOutput client, Conn* origin, Grant* grant, Sub* sub, Message* m
) except -1:
    cdef Conn* dest = client.conn
    cdef Core* core = dest.core
    cdef int source = 0 if origin == NULL else origin.capabilities
    cdef Outgoing message
    message.payload = span(m.payload, m.size)
    message.headers = take(&message.payload, max(m.hdr, 0))
    cdef int qos = qos_of(message.headers)
    message.flags = min(grant.qos, max(qos, 0)) << 1
    if message.flags and grant.flags & STORED:
        # The store has no copy of what comes from a NATS client, a service import or a stream.
        if m.via == NULL and source & (LIMITED | MQTT) != LIMITED and not is_passed_on(m):
            return 1
        message.flags = 0
    if (
        dest.pending > core.early_flush and dest.fd >= 0 and not dest.writing
        and not slice_over(core)
    ):
        flush_early(dest)
    if dest.pending + client.held_bytes > core.stall_pending and source & LIMITED:
        if not stall_publisher(core, origin, dest):
            return 0
    # The reply subject of an MQTT client's message is a ticket, or repeats its Response Topic.
    message.reply = span(m.reply, m.rlen if client.version == 5 and qos < 0 else 0)
    if message.reply.size:
        if dest.allowed_replies != NULL:
            expect_answer(dest, m.reply, m.rlen)
        if source & SERVER and is_tracked(m.reply, m.rlen):
            track_request(dest, m)
    if grant.flags & AS_PUBLISHED and qos >= 0 and starts_with(
        m.payload + <int>FIRST_LINES, m.hdr - FIRST_LINES, b"Nmqtt-Retain:1\r\n", 16
    ):
        message.flags |= RETAIN
    message.subject = span(m.subject, m.slen)
    message.identifiers = span(grant.identifiers.data, grant.identifiers.size)
    message.block = m.block
    cdef size_t before = dest.pending + client.held_bytes
    cdef int result = offer(client, &message, 0, 0)
    if not dest.closed and is_congested(dest, dest.pending + client.held_bytes):
        report_client(origin, sub, m, before, dest.pending + client.held_bytes)
    # A dropped message counts as delivered, unless another member of a group can have it.
    return result >= 0 or not sub.queue_len


# --- PUBLISH ----------------------------------------------------------------------------

cdef inline int offer(MqttOutput client, Outgoing* message, int64_t token, int packet_id) except -2:
    """Write a message, or let it wait; for the result see ``IMqttLink.send``."""
    cdef Conn* conn = client.conn
    cdef int result = 0
    if conn.closed:
        return -1
    if not (token or packet_id) and must_wait(client, message):
        hold(client, message)
    else:
        result = write_message(client, message, token, packet_id)
    if conn.pending + client.held_bytes > conn.core.max_pending:
        report_slow_consumer(conn)
    return result


cdef int write_message(
    MqttOutput client, Outgoing* message, int64_t token, int packet_id
) except -2:
    cdef Conn* conn = client.conn
    cdef bint is_plain = message.headers.size == 0 or (
        message.headers.size == FIRST_LINES + 2 and qos_of(message.headers) >= 0
        and memcmp(message.headers.data + <int>FIRST_LINES, b"\r\n", 2) == 0
    )
    cdef int64_t expires = 0 if is_plain else expires_at(message.headers)
    cdef int64_t left = expires - seconds_of(conn.core) if expires else 0
    # the topic, then the properties
    cdef Buffer fields
    cdef size_t topic_size
    cdef bytes new_topic = None
    cdef int alias = 0
    # The delivery of a repeated message has begun, and the client may hold its packet id.
    if left < 0 and not message.flags & DUP:
        return -1
    open_buffer(&fields)
    try:
        if not put_topic(&fields, message.subject):
            return -1
        if client.most_aliases_out:
            new_topic = fields.data[:fields.size]
            alias = client.aliases_out.get(new_topic, 0)
            if alias:
                fields.size = 0
            elif len(client.aliases_out) < client.most_aliases_out:
                alias = <int>len(client.aliases_out) + 1
        topic_size = fields.size
        if client.version == 5:
            if not is_plain or message.reply.size:
                spend(conn.core, message.headers.size >> 4)
                put_properties(&fields, message.headers, message.reply)
            put(&fields, message.identifiers.data, message.identifiers.size)
            if expires:
                put_number(&fields, MESSAGE_EXPIRY, 1)
                put_number(&fields, min(max(left, 0), <int64_t>UINT32_MAX), 4)
            if alias:
                put_number(&fields, TOPIC_ALIAS << 16 | alias, 3)
        packet_id = (packet_id or free_id(client)) if message.flags & QOS_BITS else 0
        if not write_packet(client, message, &fields, topic_size, packet_id):
            return -1
    finally:
        close_buffer(&fields)
    if alias and topic_size:
        client.aliases_out[new_topic] = alias
    if packet_id:
        client.window[packet_id] = token << 3 | (PUBACK if message.flags & 2 else PUBREC)
        if client.copies is not None:
            keep_copy(client, message, token, packet_id)
    count_delivery(conn, <int>message.payload.size)
    if conn.trace:
        payload = message.payload.data[:message.payload.size]
        trace_publish(conn, "out", message.subject, message.flags, packet_id)
        if payload:
            (<object>conn.handler).traced("out", "MSG_PAYLOAD", payload)
    return packet_id


cdef int keep_copy(MqttOutput client, Outgoing* m, int64_t token, int packet_id) except -1:
    if held_size(m) * client.most_in_flight > client.conn.core.max_pending:
        return 0
    if not client.copies:
        client.handler.copy_kept()
    client.copies[packet_id] = (
        m.subject.data[:m.subject.size], m.payload.data[:m.payload.size], m.flags, token
    )
    return 0


cdef inline bint write_packet(
    MqttOutput client, Outgoing* message, Buffer* fields, size_t topic_size, int packet_id
) except -1:
    """False if the packet is too large for the client."""
    cdef Conn* conn = client.conn
    cdef Span payload = message.payload
    cdef size_t properties = fields.size - topic_size
    cdef size_t body = 2 + fields.size + (2 if packet_id else 0) + payload.size
    cdef char* at
    if client.version == 5:
        body += varint_size(properties)
    cdef size_t size = 1 + varint_size(body) + body
    if size > client.max_packet_out:
        if not client.has_left_out:
            client.has_left_out = True
            (<object>conn.handler).fault(too_large(message.subject.data[:message.subject.size]))
        return False
    if payload.size <= WHOLE_FRAME:
        at = reserve(conn, size)
    else:
        size -= payload.size
        at = reserve(conn, size) if message.block == NULL else reserve_line(conn, size)
    at[0] = <char>(PUBLISH << 4 | message.flags)
    at = write_short(write_varint(at + 1, body), topic_size)
    memcpy(at, fields.data, topic_size)
    at += topic_size
    if packet_id:
        at = write_short(at, packet_id)
    if client.version == 5:
        at = write_varint(at, properties)
        memcpy(at, fields.data + topic_size, properties)
        at += properties
    commit(conn, size)
    if payload.size <= WHOLE_FRAME:
        memcpy(at, payload.data, payload.size)
    elif message.block != NULL:
        queue_block(conn, message.block, payload.data - block_data(message.block), payload.size)
    else:
        queue_bytes(conn, payload.data, payload.size)
    return True


cdef int trace_publish(Conn* conn, str direction, Span subject, int flags, int packet_id) except -1:
    (<object>conn.handler).traced(direction, "PUBLISH", b"%b QoS=%d retain=%d pi=%d" % (
        subject.data[:subject.size], flags >> 1 & 3, flags & RETAIN, packet_id
    ))
    return 0


# --- the window -------------------------------------------------------------------------

cdef inline int room_of(MqttOutput client) except -1:
    return 0 if client.held is not None else max(0, client.most_in_flight - <int>len(client.window))


cdef inline bint must_wait(MqttOutput client, Outgoing* m) except -1:
    """QoS 0 does not overtake others on its subject: the last state of a device counts."""
    if m.flags & QOS_BITS:
        return not room_of(client)
    if client.held is None:
        return False
    return m.subject.data[:m.subject.size] in (<HeldMessages>client.held).runs


cdef int free_id(MqttOutput client) except -1:
    if len(client.window) >= LAST_ID:
        raise ValueError("all packet ids are in use")
    while True:
        client.last_id = client.last_id % LAST_ID + 1
        if client.last_id not in client.window:
            return client.last_id


cdef inline size_t held_size(Outgoing* m) noexcept:
    return HELD + m.subject.size + m.reply.size + m.headers.size + m.payload.size


cdef char* move(Span* field, char* at) noexcept:
    if field.size:
        memcpy(at, field.data, field.size)
    field.data = at
    return at + field.size


cdef int hold(MqttOutput client, Outgoing* message) except -1:
    cdef Held held = Held.__new__(Held)
    cdef Outgoing* own = &held.message
    cdef size_t size = message.subject.size + message.reply.size + message.identifiers.size
    cdef char* at
    own[0] = message[0]
    if own.block != NULL:
        own.block.refs += 1
    else:
        size += own.headers.size + own.payload.size
    held.text = PyBytes_FromStringAndSize(NULL, size)
    at = move(&own.identifiers, move(&own.reply, move(&own.subject, held.text)))
    if own.block == NULL:
        move(&own.payload, move(&own.headers, at))
    if client.held is None:
        client.held = HeldMessages()
    cdef HeldMessages line = <HeldMessages>client.held
    cdef Held last = line.messages[len(line.messages) - 1] if line.messages else None
    if (
        last is not None and last.message.subject.size == own.subject.size
        and memcmp(last.message.subject.data, own.subject.data, own.subject.size) == 0
    ):
        held.subject, last.subject = last.subject, None
    else:
        held.subject = own.subject.data[:own.subject.size]
        line.runs[held.subject] = line.runs.get(held.subject, 0) + 1
    line.messages.append(held)
    client.held_bytes += held_size(own)
    return 0


cdef int send_held(MqttOutput client) except -1:
    cdef Held held
    cdef HeldMessages line
    while client.held is not None:
        line = <HeldMessages>client.held
        held = line.messages[0]
        if held.message.flags & QOS_BITS and len(client.window) >= client.most_in_flight:
            break
        line.messages.popleft()
        if held.subject is not None:
            line.runs[held.subject] -= 1
            if not line.runs[held.subject]:
                del line.runs[held.subject]
        if not line.messages:
            client.held = None
        client.held_bytes -= held_size(&held.message)
        spend(client.conn.core, 2 + (held.message.payload.size >> 9))
        write_message(client, &held.message, 0, 0)
    return 0


cdef int send_release(MqttOutput client, int packet_id, int64_t token) except -1:
    client.window[packet_id] = token << 3 | PUBCOMP
    if client.copies is not None:
        if not client.copies:
            client.handler.copy_kept()
        client.copies[packet_id] = (b"", b"", 0, token)
    return acknowledge(client, PUBREL, packet_id, 0)


cdef int acknowledge(MqttOutput client, int kind, int packet_id, int reason) except -1:
    """Write PUBACK, PUBREC, PUBREL or PUBCOMP."""
    cdef Conn* conn = client.conn
    if conn.closed:
        return 0
    # One commit can answer thousands of devices, more than the pool has chunks.
    cdef char* at = reserve_line(conn, SOME_ACKS) if conn.out_tail == NULL else reserve(conn, 5)
    at[0] = <char>(kind << 4 | (2 if kind == PUBREL else 0))
    at[1] = 3 if reason and client.version == 5 else 2
    write_short(at + 2, packet_id)
    at[4] = <char>reason
    commit(conn, 2 + at[1])
    if conn.trace:
        (<object>conn.handler).traced("out", name_of(kind), b"pi=%d" % packet_id)
    return 0


cdef int acknowledged(MqttOutput client, int kind, int packet_id, bint refused) except -1:
    """Process PUBACK, PUBREC or PUBCOMP."""
    cdef object key = packet_id
    cdef int64_t token = client.window.get(key, 0)
    cdef int state = token & 7
    token >>= 3
    if state != kind:
        if kind == PUBREC and state == PUBACK and not refused:
            send_release(client, packet_id, token)
        elif kind == PUBREC and (state == 0 or state == PUBCOMP) and not refused:
            acknowledge(client, PUBREL, packet_id, 0)
        return 0
    if client.copies is not None:
        client.copies.pop(key, None)
    if kind == PUBREC and refused:
        kind = PUBCOMP
    if client.events is None:
        client.events = []
    if token:
        client.events.append((kind, key, token))
    if kind != PUBREC:
        del client.window[key]
        send_held(client)
    elif token:
        client.window[key] = token << 3 | PUBREL
    else:
        send_release(client, packet_id, 0)
    return 0


cdef int report_acknowledged(MqttOutput client) except -1:
    cdef list events = client.events
    if events is None:
        return 0
    client.events = None
    if not client.window:
        # frees its table
        client.window.clear()
    if client.wants_room and room_of(client):
        client.wants_room = False
    elif not events:
        return 0
    client.handler.acknowledged(events)
    return 0
