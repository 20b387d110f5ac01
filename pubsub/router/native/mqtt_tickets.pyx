# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Messages from an MQTT client: their copies, and the answers that wait for commits.

:mod:`pubsub.router.python.mqtt_tickets` has the theory of operation.

This is one file because the tickets and the ring of a client change the same answers.
"""

from collections import deque
from itertools import islice

cimport cython
from libc.stdint cimport int64_t, uint64_t
from libc.string cimport memchr, memcmp

from zope.interface import classImplements

from pubsub.errors import MaximumPayloadViolation, PublishPermissionViolation
from pubsub.interfaces import PeerKind
from pubsub.router.mqtt_faults import not_committed, not_kept, wrong_packet
from pubsub.router.mqtt_interfaces import ITickets
from pubsub.router.mqtt_keepers import COPY_OVERHEAD, KEPT_BYTES, is_final, is_over_quota
from pubsub.wire.mqtt.headers import retained_headers, with_message_id
from pubsub.wire.mqtt.reasons import MqttFault, Reason

from pubsub.router.native.batches cimport Entry, MessageBatch, text_of
from pubsub.router.native.delivery cimport is_refused, map_subject, match_and_deliver_parsed
from pubsub.router.native.faults cimport report_fault
from pubsub.router.native.hashing cimport hash_bytes
from pubsub.router.native.headers cimport concerns_editors, edit_headers, set_headers
from pubsub.router.native.latency_tracking cimport is_tracked, track_answer
from pubsub.router.native.message cimport init_message
from pubsub.router.native.mqtt_codec cimport (
    PUBACK, PUBCOMP, PUBLISH, PUBREC, QOS_BITS, RETAIN, Buffer, Span, behind, close_buffer,
    is_header_value, open_buffer, put, put_decimal, put_topic, span, span_of, take,
)
from pubsub.router.native.mqtt_delivery cimport acknowledge, report_acknowledged
from pubsub.router.native.permissions cimport Decisions
from pubsub.router.native.prefixes cimport find_mapped_reply
from pubsub.router.native.restrictions cimport judge
from pubsub.router.native.server_publish cimport publish_as_server
from pubsub.router.native.text cimport starts_with, write_number
from pubsub.router.native.turns cimport spend
from pubsub.router.native.types cimport RESTRICTED, Account, Conn, Message

cdef enum:
    # The keepers, as bits. A ticket ends with the number of its answer, and one of these digits.
    STREAM = 1
    RETAINED = 2
    SESSIONS = 4
    # Messages in one call of ``expire`` or ``resume``: each can close a connection.
    AT_ONCE = 64
    # Units of work for a copy.
    COPYING = 8
    # What the headers of a copy add at most, besides the texts that they repeat.
    ADDED = 48

# pubsub.wire.mqtt.reasons
cdef enum:
    NO_MATCHING_SUBSCRIBERS = 0x10
    UNSPECIFIED_ERROR = 0x80
    NOT_AUTHORIZED = 0x87
    PACKET_IDENTIFIER_NOT_FOUND = 0x92
    QUOTA_EXCEEDED = 0x97

# A message with the room for its two sizes as text.
cdef struct Sized:
    Message m
    char header_digits[20]
    char digits[20]


@cython.final
@cython.freelist(8)
cdef class Answer:
    """A PUBACK, PUBREC or PUBCOMP in the ring; PUBLISH for a copy with QoS 0 that has to wait."""

    cdef MqttPublisher owner
    cdef int kind
    cdef int packet_id
    cdef int reason
    # the keepers that have not answered
    cdef int keepers
    cdef int64_t number
    # why the message was not stored
    cdef bytes failure
    # whether a keeper may have committed the packet id or the running number
    cdef bint is_held
    # whether the store has ended the reservation of a refused message
    cdef bint is_released
    # whether a stream may have the message
    cdef bint is_in_stream
    # for the log, if it is acknowledged although a keeper has refused it
    cdef object refusal


cdef class NativeTickets:
    """See ``ITickets``. It is the handler of a SINK link."""

    def __cinit__(self, router, size_t account, bytes prefix):
        self.sessions = self.retained = self.domain = b""
        self.router = router
        self.account = <Account*>account
        self.account_token = <object>self.account.token
        self.prefix = prefix + b"."
        self.open, self.kept, self.waiting = {}, {}, {}
        self.room_for_copies = KEPT_BYTES
        self.link = router.attach(self, PeerKind.SINK, 0, <object>self.account.name)
        self.link.subscribe(self.prefix + b"*", b"", b"1")

    def set_streams(self, listens):
        self.streams = None
        if listens is not None:
            self.streams = Decisions(listens, False)
            self.streams.key = self.account.core.hash_key

    def peer_name(self):
        return ""

    def trace_message(self, trace, headers):
        return headers

    def batch_received(self, MessageBatch batch not None):
        cdef dict owners = {}
        cdef Entry* entry
        cdef Span rest
        cdef Span subject
        cdef Answer answer
        while batch.count:
            entry = <Entry*>(batch.data + batch.start)
            batch.skip(entry)
            subject = span(text_of(entry) + entry.sid_len, entry.slen)
            rest = span(subject.data + entry.slen + entry.rlen + entry.hlen, entry.plen)
            answer = keeper_answered(self, subject, rest)
            if answer is not None:
                owners[answer.owner] = None
        for owner in owners:
            advance(owner)
            report(owner)

    def expire(self):
        cdef Answer answer
        oldest = islice(self.open.values(), <int>AT_ONCE)
        late = [each for each in oldest if (<Answer>each).number <= self.old]
        if len(late) < AT_ONCE:
            self.old = self.last
        for answer in late:
            fail(answer, b"no answer within js_api_timeout")
        for answer in late:
            advance(answer.owner)
            report(answer.owner)
        return len(late) == AT_ONCE

    def suspend(self, keeper):
        self.waiting.setdefault(keeper, deque())

    def is_suspended(self, keeper):
        return keeper in self.waiting

    def rewind(self, int keeper):
        self.waiting[keeper] = deque([
            each for each in self.open.values()
            if keeper == RETAINED or each is not ((<Answer>each).owner.last_copy or (None,))[0]
        ])

    def resume(self, int keeper):
        cdef Answer answer
        for _ in range(AT_ONCE):
            waiting = self.waiting.get(keeper)
            if not waiting:
                self.waiting.pop(keeper, None)
                return False
            answer = waiting.popleft()
            if not answer.keepers & keeper:
                continue
            ticket = answer.number * 10 + keeper
            copy = self.kept.get(ticket)
            if copy is None or answer.number < answer.owner.stored[keeper == SESSIONS]:
                fail(answer, b"JetStream has changed its leader")
                advance(answer.owner)
                report(answer.owner)
            elif not self.router.publish(
                <object>self.account.name, copy[0], b"%b%d" % (self.prefix, ticket), *copy[1:]
            ):
                waiting.appendleft(answer)
                return False
            elif not may_repeat(answer, keeper):
                forget(answer, keeper)
        return True

    def close(self):
        self.link.close()


classImplements(NativeTickets, ITickets)


cdef class MqttPublisher(MqttOutput):
    """The members of ``IMqttLink`` for publishing."""

    def restore(self, received, number):
        self.received = dict.fromkeys(received, False)
        self.restored = <int>len(self.received)
        self.number, self.is_resumed = number, True

    def complete(self, int packet_id):
        cdef Answer refused = self.refused
        if self.reservations:
            self.reservations.pop(packet_id, None)
        if refused is not None and refused.packet_id == packet_id:
            refused.is_released, self.refused = True, None
            advance(self)
            report(self)
        else:
            complete(self, packet_id)


# --- tickets ----------------------------------------------------------------------------

cdef int put_bytes(Buffer* out, bytes data) except -1:
    return put(out, data, len(data))


cdef int64_t ticket_of(Answer answer, int keeper) except -1:
    cdef NativeTickets tickets = answer.owner.tickets
    if not answer.number:
        tickets.last += 1
        answer.number = tickets.last
        tickets.open[answer.number] = answer
    return answer.number * 10 + keeper


cdef int put_ticket(Buffer* out, Answer answer, int keeper) except -1:
    put_bytes(out, answer.owner.tickets.prefix)
    return put_decimal(out, ticket_of(answer, keeper))


cdef inline bint may_repeat(Answer answer, int keeper) noexcept:
    return keeper == RETAINED or answer.kind == PUBACK or answer.is_held


cdef inline int64_t size_of(tuple copy) except -1:
    return len(copy[0]) + len(copy[1]) + len(copy[2]) + <int64_t>COPY_OVERHEAD


cdef int forget(Answer answer, int keeper) except -1:
    cdef NativeTickets tickets = answer.owner.tickets
    cdef tuple copy = tickets.kept.pop(answer.number * 10 + keeper, None) if tickets.kept else None
    if copy is not None:
        tickets.room_for_copies += size_of(copy)
    return 0


cdef bint is_from_domain(Span text, bytes domain) except -1:
    cdef Span name = behind(text, b',"domain":"')
    if name.data == NULL:
        return not domain
    cdef const char* end = <const char*>memchr(name.data, c'"', name.size)
    return name.data[:name.size if end == NULL else <size_t>(end - name.data)] == domain


cdef Answer keeper_answered(NativeTickets tickets, Span subject, Span text):
    """Process a message on a ticket. NATS services see tickets, too, and may send anything."""
    cdef int64_t number = 0
    cdef size_t i
    if take(&subject, len(tickets.prefix)).data == NULL or subject.size > 18:
        return None
    for i in range(subject.size):
        if not c'0' <= subject.data[i] <= c'9':
            return None
        number = number * 10 + (subject.data[i] - c'0')
    cdef int keeper = number % 10
    cdef object key = number // 10
    cdef Answer answer = tickets.open.get(key)
    if answer is None or keeper & (keeper - 1) or not answer.keepers & keeper:
        return None
    # the refusal of a stream names no domain
    if not is_from_domain(text, tickets.domain) and (
        keeper != STREAM or starts_with(text.data, <int>text.size, b'{"stream":', 10)
    ):
        return None
    if starts_with(text.data, <int>text.size, b'{"error":', 9):
        refuse(answer, key, keeper, text.data[:text.size])
    elif starts_with(text.data, <int>text.size, b'{"stream":', 10):
        if keeper != STREAM and memcmp(text.data + text.size - 8, b'"seq":0}', 8) != 0:
            answer.owner.stored[keeper == SESSIONS] = answer.number
            if keeper == SESSIONS:
                answer.reason = 0
        settle(answer, key, keeper)
    return answer


cdef int settle(Answer answer, object key, int keeper) except -1:
    answer.keepers &= ~keeper
    forget(answer, keeper)
    if not answer.keepers:
        del answer.owner.tickets.open[key]
    return 0


cdef int refuse(Answer answer, object key, int keeper, bytes cause) except -1:
    cdef bint for_good = is_final(keeper, cause)
    cdef bint has_codes = answer.owner.version == 5
    if keeper == STREAM:
        answer.is_in_stream = False
    cdef bint is_first = keeper != SESSIONS and not answer.is_in_stream
    if answer.is_held and has_codes and is_first and (
        for_good or cause.startswith(b'{"code":400', 9) or is_over_quota(cause)
    ):
        # No keeper has the number. The input has paused, so it is still the last one.
        answer.is_held = False
        answer.owner.number -= 1
    if for_good and (answer.is_held or not has_codes):
        answer.refusal = not_kept(cause)
        return settle(answer, key, keeper)
    return fail(answer, cause)


cdef int fail(Answer answer, bytes cause) except -1:
    """Wait for no more keepers of a message."""
    answer.owner.tickets.open.pop(answer.number, None)
    forget(answer, RETAINED)
    forget(answer, SESSIONS)
    answer.keepers, answer.failure = 0, cause
    answer.reason = QUOTA_EXCEEDED if is_over_quota(cause) else UNSPECIFIED_ERROR
    return 0


# --- publishing -------------------------------------------------------------------------

cdef inline void set_data(Sized* sized, const char* data, size_t headers, size_t payload) noexcept:
    cdef Message* m = &sized.m
    m.payload = data
    m.hdr = <int>headers
    m.size = <int>(headers + payload)
    m.hdb = sized.header_digits
    m.hdb_len = write_number(sized.header_digits, m.hdr)
    m.szb = sized.digits
    m.szb_len = write_number(sized.digits, m.size)


cdef inline void fill(Sized* sized, Account* account, Incoming* message) noexcept:
    cdef Message* m = &sized.m
    init_message(m, account)
    m.subject, m.slen = message.subject.data, <int>message.subject.size
    m.reply, m.rlen = message.reply.data, <int>message.reply.size
    set_data(sized, message.headers.data, message.headers.size, message.payload.size)


cdef bint needs_reservation(MqttPublisher client, Incoming* message) except -1:
    """Whether a message with QoS 2 has to wait. A mapping may lead any subject to a stream."""
    cdef Decisions streams = client.tickets.streams
    if streams is None or not client.session:
        return False
    if message.packet_id in client.received or message.packet_id in client.reservations:
        return False
    if client.conn.account.mapper != NULL:
        return True
    return streams.allows(message.subject.data, <int>message.subject.size)


cdef int publish_received(MqttPublisher client, Incoming* message) except -1:
    """Process a valid PUBLISH."""
    if not message.packet_id:
        if not admit(client, None, message):
            (<object>client.conn.handler).take_failure()
        return 0
    cdef Answer answer = new_answer(
        client, PUBACK if message.flags & 2 else PUBREC, message.packet_id
    )
    if client.received and message.packet_id in client.received:
        if answer.kind == PUBACK:
            raise wrong_packet(<int>PUBLISH, message.packet_id)
    elif client.version == 5 and len(client.received) - client.restored >= client.receive_maximum:
        raise MqttFault(Reason.RECEIVE_MAXIMUM_EXCEEDED)
    elif not admit(client, answer, message):
        answer.reason = NOT_AUTHORIZED
        cause = (<object>client.conn.handler).take_failure()
        if cause:
            fail(answer, cause)
    return enqueue(client, answer)


cdef bint admit(MqttPublisher client, Answer answer, Incoming* message) except -1:
    """The steps of ``delivery.publish``, with the keepers in between; False if it is refused."""
    cdef Conn* conn = client.conn
    cdef Sized sized
    cdef Message* m = &sized.m
    # The message points to these until it is delivered.
    cdef bytes mapped
    cdef bytes edited
    cdef bytes scoped
    cdef char digits[48]
    fill(&sized, conn.account, message)
    if m.subject[0] == c'$' and starts_with(m.subject, m.slen, b"$MQTT.", 6):
        report_fault(conn, PublishPermissionViolation(m.subject[:m.slen]))
        return False
    conn.in_msgs += 1
    conn.in_bytes += m.size
    conn.account.in_msgs += 1
    conn.account.in_bytes += m.size
    conn.active = True
    if conn.account.mapper != NULL:
        mapped = map_subject(conn, m)
        message.subject = span_of(mapped)
        fill(&sized, conn.account, message)
    cdef uint64_t h = hash_bytes(m.subject, m.slen, &conn.core.hash_key)
    if conn.trace:
        (<object>conn.handler).traced("in", "MSG_PAYLOAD", <bytes>m.payload[:m.size])
    if conn.core.editors != NULL and concerns_editors(conn.core, m):
        edited = edit_headers(conn, m, digits)
        if edited is None:
            return False
        # The editors never remove the header block.
        message.headers = span(m.payload, m.hdr)
        message.payload = span(m.payload + m.hdr, m.size - m.hdr)
    verdict = judge(conn, m, m.subject, m.slen) if conn.capabilities & RESTRICTED else True
    if not verdict or is_refused(conn, m, h):
        return False
    if verdict is not True:
        # An MQTT client makes no labelled request, so only the headers differ.
        scoped = set_headers(m, verdict[1], digits)
        message.headers = span(<const char*>scoped, m.hdr)
        message.payload = span(m.payload + m.hdr, m.size - m.hdr)
    if message.flags:
        check_copies(client, message)
    if answer is not None:
        distribute(client, answer, message, &sized, h)
    else:
        route(conn, m, h)
        if message.flags & RETAIN:
            answer = new_answer(client, PUBLISH, 0)
            answer.keepers = RETAINED
            copy_retained(client, answer, message)
            if answer.keepers or answer.failure is not None:
                enqueue(client, answer)
    return True


cdef int check_copies(MqttPublisher client, Incoming* message) except -1:
    """Apply ``max_payload`` to the copies: a larger one would end a leaf node's connection."""
    cdef size_t size = message.headers.size + message.payload.size
    if message.flags & QOS_BITS and client.session:
        size += ADDED + len(client.session)
    if message.flags & RETAIN:
        size += ADDED + message.subject.size
        # that header is quoted
        if behind(message.headers, b"\r\nNats-Msg-Id:").data != NULL:
            size += 2 * message.headers.size
    if size > <size_t>client.conn.max_payload:
        raise MaximumPayloadViolation(f"{size} vs {client.conn.max_payload}")
    return 0


cdef inline int route(Conn* conn, Message* m, uint64_t h) except -1:
    """The number of deliveries. The message cannot be used afterwards."""
    cdef bytes whole
    if conn.closed:
        return 0
    if is_tracked(m.subject, m.slen):
        track_answer(conn, m)
    if conn.mapped_replies != NULL:
        whole = find_mapped_reply(conn, conn.account, m)
        if whole is not None:
            m.subject = whole
            m.slen = <int>len(whole)
            return max(1, conn.core.send_gateway_reply(conn.core, conn, conn.account, m))
    return match_and_deliver_parsed(conn, conn.account, m, h)


cdef int distribute(
    MqttPublisher client, Answer answer, Incoming* message, Sized* sized, uint64_t h
) except -1:
    """Publish a message with QoS 1 or 2 for its subscribers and its keepers."""
    # an own reference: the test may replace itself
    cdef Decisions streams = client.tickets.streams
    cdef int keepers = RETAINED if message.flags & RETAIN else 0
    if streams is not None and streams.allows(sized.m.subject, sized.m.slen):
        keepers |= STREAM
    if client.tickets.sessions:
        keepers |= SESSIONS
    answer.keepers = keepers
    if answer.kind == PUBREC:
        client.received[answer.packet_id] = False
        client.number += 1
        answer.is_held = len(client.session) > 0
    if keepers & STREAM:
        answer.is_in_stream = True
        if not route_with_ticket(client, answer, sized, h):
            fail(answer, b"JetStream is not available")
    elif not route(client.conn, &sized.m, h) and answer.kind == PUBACK:
        answer.reason = NO_MATCHING_SUBSCRIBERS
    if keepers & RETAINED and answer.failure is None:
        copy_retained(client, answer, message)
    if keepers & SESSIONS and answer.failure is None:
        copy_for_sessions(client, answer, message, keepers == SESSIONS)
    return 0


cdef int route_with_ticket(MqttPublisher client, Answer answer, Sized* sized, uint64_t h) except -1:
    cdef Message* m = &sized.m
    cdef Buffer ticket
    cdef bytes data
    if answer.kind == PUBREC and client.session:
        number = client.reservations.pop(answer.packet_id, 0) or client.number
        own = with_message_id(m.payload[:m.hdr], client.session, answer.packet_id, number)
        data = own + m.payload[m.hdr:m.size + 2]
        set_data(sized, data, len(own), m.size - m.hdr)
    open_buffer(&ticket)
    try:
        put_ticket(&ticket, answer, STREAM)
        m.reply, m.rlen = ticket.data, <int>ticket.size
        return route(client.conn, m, h)
    finally:
        close_buffer(&ticket)


cdef int publish_copy(
    NativeTickets tickets, Answer answer, int keeper, Buffer* out, Span subject, Span payload
) except -1:
    """Publish the copy for a keeper, or let it wait; ``out`` has its headers."""
    cdef Incoming copy
    cdef Sized sized
    cdef size_t headers = out.size
    put(out, payload.data, payload.size)
    put(out, b"\r\n", 2)
    cdef size_t subject_at = out.size
    cdef bytes prefix = tickets.retained if keeper == RETAINED else tickets.sessions
    put_bytes(out, prefix)
    put(out, subject.data, subject.size)
    cdef size_t reply_at = out.size
    if answer.kind != PUBLISH:
        put_ticket(out, answer, keeper)
    copy.headers = span(out.data, headers)
    copy.payload = span(out.data + headers, payload.size)
    copy.subject = span(out.data + subject_at, reply_at - subject_at)
    copy.reply = span(out.data + reply_at, out.size - reply_at)
    fill(&sized, NULL, &copy)
    spend(tickets.account.core, COPYING)
    cdef bint is_sent = (
        len(prefix) > 0 and not (tickets.waiting and keeper in tickets.waiting)
        and publish_as_server(tickets.account.core, tickets.account, &sized.m) > 0
    )
    cdef bint may_keep = len(prefix) > 0 and tickets.is_patient and tickets.room_for_copies > 0
    if is_sent and answer.kind == PUBLISH:
        answer.keepers = 0
    elif not is_sent and not may_keep:
        fail(answer, b"JetStream is not available")
    elif may_keep and answer.keepers and (not is_sent or may_repeat(answer, keeper)):
        kept = tickets.kept[ticket_of(answer, keeper)] = (
            out.data[subject_at:reply_at], out.data[:headers], copy.payload.data[:payload.size]
        )
        tickets.room_for_copies -= size_of(kept)
        if not is_sent:
            tickets.waiting.setdefault(keeper, deque()).append(answer)
    return 0


cdef int put_retained_headers(Buffer* out, Incoming* message) except -1:
    cdef Span headers = message.headers
    cdef Span subject = message.subject
    if behind(headers, b"\r\nNats-Msg-Id:").data != NULL:
        return put_bytes(out, retained_headers(
            headers.data[:headers.size], subject.data[:subject.size], not message.payload.size
        ))
    put(out, headers.data, headers.size - 2)
    put_bytes(out, b"Nmqtt-RTopic:")
    cdef size_t start = out.size
    if put_topic(out, subject) and is_header_value(span(out.data + start, out.size - start)):
        put_bytes(out, b"\r\n")
    else:
        out.size = headers.size - 2
    put_bytes(out, b"Nmqtt-RFlags:" if message.payload.size else b"Nmqtt-RFlags:-")
    put_decimal(out, message.flags & (QOS_BITS | RETAIN))
    return put_bytes(out, b"\r\n\r\n")


cdef int copy_retained(MqttPublisher client, Answer answer, Incoming* message) except -1:
    cdef Buffer out
    open_buffer(&out)
    try:
        put_retained_headers(&out, message)
        return publish_copy(
            client.tickets, answer, RETAINED, &out, message.subject, message.payload
        )
    finally:
        close_buffer(&out)


cdef int copy_for_sessions(
    MqttPublisher client, Answer answer, Incoming* message, bint is_only_keeper
) except -1:
    cdef bint is_held = answer.kind == PUBREC and len(client.session) > 0
    cdef Span subject = message.subject
    cdef Span payload = message.payload
    cdef Buffer out
    open_buffer(&out)
    try:
        put(&out, message.headers.data, message.headers.size - 2)
        if client.session:
            put_bytes(&out, b"Nmqtt-Session:")
            put_bytes(&out, client.session)
            if is_held:
                put_bytes(&out, b" ")
                put_decimal(&out, answer.packet_id)
                put_bytes(&out, b" ")
                put_decimal(&out, client.number)
            put_bytes(&out, b"\r\n")
        put_bytes(&out, b"\r\n")
        if is_held and not is_only_keeper:
            client.last_copy = (
                answer, subject.data[:subject.size], out.data[:out.size], payload.data[:payload.size]
            )
            return 0
        return publish_copy(client.tickets, answer, SESSIONS, &out, subject, payload)
    finally:
        close_buffer(&out)


cdef int publish_last_copy(MqttPublisher client) except -1:
    cdef Answer answer
    cdef Buffer out
    answer, subject, headers, payload = client.last_copy
    if answer.keepers & ~SESSIONS:
        return 0
    client.last_copy = None
    if not answer.keepers or client.conn.closed:
        return 0
    open_buffer(&out)
    try:
        put_bytes(&out, headers)
        return publish_copy(
            client.tickets, answer, SESSIONS, &out, span_of(subject), span_of(payload)
        )
    finally:
        close_buffer(&out)


# --- the ring ---------------------------------------------------------------------------

cdef inline Answer new_answer(MqttPublisher client, int kind, int packet_id):
    cdef Answer answer = Answer.__new__(Answer)
    answer.owner, answer.kind, answer.packet_id = client, kind, packet_id
    return answer


cdef int release_received(MqttPublisher client, int packet_id) except -1:
    """Process PUBREL, behind the PUBREC, for which a client might not have waited."""
    cdef object key = packet_id
    cdef object is_repeat = client.received.get(key)
    if is_repeat:
        # One PUBCOMP answers both. A second release could hit the next message with this id.
        return 0
    cdef Answer answer = new_answer(client, PUBCOMP, packet_id)
    if is_repeat is not None:
        client.received[key] = answer.is_held = True
    return enqueue(client, answer)


cdef int release_later(MqttPublisher client, int packet_id) except -1:
    if client.released is None:
        client.released = []
    client.released.append(packet_id)
    return 0


cdef inline bint is_due(MqttPublisher client, Answer answer) except -1:
    """Whether the next answer may leave. For a refusal, release its packet id first."""
    if answer.keepers:
        return False
    if answer.kind != PUBREC or not answer.reason or answer.is_held or answer.is_released:
        return True
    if not client.session or client.has_failed or client.conn.closed:
        return True
    if client.refused is None:
        client.refused = answer
        release_later(client, answer.packet_id)
    return False


cdef int enqueue(MqttPublisher client, Answer answer) except -1:
    if client.ring is None:
        if is_due(client, answer):
            return write_answer(client, answer)
        # Most devices have one message in flight, and a deque takes as long as storing that.
        client.ring = answer
    elif type(client.ring) is Answer:
        client.ring = deque((client.ring, answer))
    else:
        client.ring.append(answer)
    return advance(client)


cdef inline Py_ssize_t ring_size(MqttPublisher client) except -1:
    return 0 if client.ring is None else 1 if type(client.ring) is Answer else len(client.ring)


cdef int advance(MqttPublisher client) except -1:
    """Write the answers that are due, and pause or resume the input."""
    cdef Answer answer
    if client.last_copy is not None:
        publish_last_copy(client)
    while client.ring is not None:
        answer = client.ring if type(client.ring) is Answer else client.ring[0]
        if not is_due(client, answer):
            break
        if ring_size(client) > 1:
            client.ring.popleft()
        else:
            client.ring = None
        write_answer(client, answer)
    cdef int most = client.receive_maximum // 2 if client.is_congested else client.receive_maximum
    cdef bint congested = client.last_copy is not None or ring_size(client) > most
    if congested != client.is_congested and not client.conn.closed:
        client.is_congested = congested
        client.handler.congested(congested)
    return 0


cdef int complete(MqttPublisher client, int packet_id) except -1:
    client.received.pop(packet_id, None)
    return acknowledge(client, PUBCOMP, packet_id, 0)


cdef int write_answer(MqttPublisher client, Answer answer) except -1:
    cdef int packet_id = answer.packet_id
    cdef int reason = answer.reason
    if client.has_failed or client.conn.closed:
        return 0
    if answer.kind == PUBCOMP:
        if not (answer.is_held and client.received.get(packet_id)):
            reason = 0 if client.is_resumed else PACKET_IDENTIFIER_NOT_FOUND
            return acknowledge(client, PUBCOMP, packet_id, reason)
        return release_later(client, packet_id) if client.session else complete(client, packet_id)
    if answer.kind == PUBLISH:
        if answer.failure is None and answer.refusal is None:
            return 0
        return fail_client(client, answer.refusal or not_committed(answer.failure, False))
    if answer.failure is not None:
        # After a reason code, the client would use the id again while a keeper may hold it.
        fail_client(client, not_committed(answer.failure, client.version < 5 or answer.is_held))
        if answer.kind == PUBREC:
            client.received.pop(packet_id, None)
    elif answer.kind == PUBREC and not reason and packet_id not in client.received:
        # the repetition of a message that has failed
        reason = UNSPECIFIED_ERROR
    elif answer.refusal is not None:
        fail_client(client, answer.refusal)
    if answer.kind == PUBREC and reason:
        client.is_resumed = False
    return 0 if client.has_failed else acknowledge(client, answer.kind, packet_id, reason)


cdef int report(MqttPublisher client) except -1:
    """Give the handler what was collected for it."""
    report_acknowledged(client)
    if client.released is not None:
        released, client.released = client.released, None
        client.handler.released(released)
    return 0


cdef int fail_client(MqttPublisher client, object fault) except -1:
    if fault.closes:
        client.has_failed = True
    report(client)
    return report_fault(client.conn, fault)
