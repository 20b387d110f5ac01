# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Delivers a published message: writes frames into the output of its subscribers.

The steps of a message, each a function that calls the next::

    publish                 counters, mapping, editors, permissions, reserved subjects, hook, +OK
    match_and_deliver       find the subscriptions; later turns do what takes long: see backlog
    deliver_to_all          all without a queue group, one of each group
    deliver_to_one          a subscription of any role: forward requests to imported services
    deliver_to_subscriber   echo, permissions, the maximum of UNSUB
    send_to_link            counters, slow consumers
    append_client_frame     MSG or HMSG

Python code runs only if the connection or the account needs it: for traces, permissions and
mappings (the first use of a subject), hooks, header editors, and subscribers inside this process.

This is one file because the C compiler inlines the steps of a delivery only within one unit.
"""

from cpython.ref cimport PyObject
from libc.stdint cimport int64_t, uint32_t, uint64_t
from libc.string cimport memcmp, memcpy

from pubsub import errors
from pubsub.plugin_support.objects import is_accepted
from pubsub.values.links import LONGEST_CACHED

from pubsub.router.native.backpressure cimport is_congested, relief, report_client, report_sink
from pubsub.router.native.batches cimport MessageBatch
from pubsub.router.native.deferred_free cimport enter_delivery, exit_delivery
from pubsub.router.native.faults cimport log_failure, report_fault, report_slow_consumer
from pubsub.router.native.gateway_matching cimport count_groups, gateway_matches_of
from pubsub.router.native.guards cimport concerns_guard, violates_guard
from pubsub.router.native.hashing cimport hash_bytes
from pubsub.router.native.headers cimport concerns_editors, edit_headers, set_headers
from pubsub.router.native.imports cimport AccountMapping
from pubsub.router.native.index cimport (
    account_of, delivered_to, members, primary_of, queue_of, sid_of, subject_of,
)
from pubsub.router.native.interest cimport end_subscription
from pubsub.router.native.latency_tracking cimport is_tracked, track_answer, track_request
from pubsub.router.native.matching cimport BRIEF, lookup_within
from pubsub.router.native.no_responders cimport notify_if_undelivered
from pubsub.router.native.on_behalf cimport drops_renamed, has_forged_reply
from pubsub.router.native.output cimport (
    block_data, finish_frame, flush_descriptor, make_dirty, new_block, queue_bytes, release_block,
    reserve_frame,
)
from pubsub.router.native.permissions cimport Decisions, expect_answer, may_publish, may_receive
from pubsub.router.native.prefixes cimport (
    PREFIX_LENGTH, ack_end, find_mapped_reply, has_prefix, import_reply, prefix_length,
    remember_reply,
)
from pubsub.router.native.random_choice cimport random32
from pubsub.router.native.reserved cimport is_for_mqtt
from pubsub.router.native.restrictions cimport (
    in_namespace, is_labelled, is_visible, judge, namespace_length,
)
from pubsub.router.native.text cimport starts_with, write_field, write_number
from pubsub.router.native.turns cimport UNLIMITED, end_slice, slice_over, spend, spend_all, unlikely
from pubsub.router.native.types cimport (
    ANSWERS, BATCHED, CALLED_BACK, COUNTED, ENCODED_ACK, GUARDED, LEAF_KIND, LIMITED, MQTT,
    ON_BEHALF, ORDINARY, PARSED, PREFIXED_REPLY, RESTRICTED, SERVER, SERVICE, SHARED_PAYLOAD,
    SUPERCLUSTER, Account, Block, Conn, Core, Message, Result, Sub,
)

cdef enum:
    # Delivering a message up to this size, to so many subscribers, takes little more time than
    # parsing it.
    FEW = 8
    SMALL = 4096
    # Matching that takes up to so many units of work is as cheap.
    TRIVIAL = 16
    # What is delivered at once between two flushes, in reads of the clock: about a millisecond.
    AT_ONCE = 128
    # An entry in a trace takes as long as so many deliveries.
    TRACED = 32
    # A list of queue groups from this length on takes long to search.
    LONG_LIST = 256
    # Cached mapped subjects of an account; then the cache is emptied.
    MAPPED = 4096


# --- frames -----------------------------------------------------------------------------

cdef inline char* copy_digits(char* at, const char* text, size_t n) noexcept nogil:
    """Copy a sid or a size; return its end. Most are too short to be worth a call of memcpy."""
    if 0 < n < 4:
        at[0] = text[0]
        at[n >> 1] = text[n >> 1]
        at[n - 1] = text[n - 1]
    else:
        memcpy(at, text, n)
    return at + n


cdef inline int append_client_frame(Conn* dest, Sub* sub, Message* m, bint strip) except -1:
    """``MSG`` or ``HMSG`` for one subscriber; without the headers if ``strip``."""
    cdef const char* payload = m.payload
    cdef size_t body = <size_t>m.size + 2
    cdef char* start
    cdef char* at
    cdef int cut = 0
    if unlikely(dest.capabilities & RESTRICTED):
        cut = namespace_length(dest, m.subject, m.slen)
    if strip:
        payload += m.hdr
        body -= m.hdr
    # 32: the verb, the separators, a computed size and the CRLF
    start = reserve_frame(
        dest, m, 32 + m.slen + sub.sid_len + m.rlen + m.hdb_len + m.szb_len, body
    )
    if m.hdr > 0 and not strip:
        at = write_field(start, b"HMSG", 4)
    else:
        at = write_field(start, b"MSG", 3)
    at = write_field(at, m.subject + cut, m.slen - cut)
    at = copy_digits(at, sid_of(sub), sub.sid_len)
    at[0] = c' '
    at += 1
    if m.rlen:
        at = write_field(at, m.reply, m.rlen)
    if strip:
        at += write_number(at, body - 2)
    else:
        if m.hdr > 0:
            at = write_field(at, m.hdb, m.hdb_len)
        at = copy_digits(at, m.szb, m.szb_len)
    return finish_frame(dest, m, start, at, payload, body)


# --- delivering to one subscription -----------------------------------------------------

# The handler of the link whose message an internal subscriber is receiving; call_internal holds the
# reference. Each embedded server has a thread, which may run while another one is in a subscriber.
cdef extern from *:
    """static _Thread_local PyObject* current_requester;"""
    PyObject* current_requester


def requester():
    """See ``IRouter.requester``."""
    return None if current_requester == NULL else <object>current_requester


cdef int call_internal(Conn* origin, Conn* dest, Sub* sub, Message* m, bint strip) except -1:
    """Call a subscriber inside this process; log its exceptions."""
    global current_requester
    cdef PyObject* before = current_requester
    cdef object handler = <object>origin.handler if origin != NULL else None
    cdef int hdr = m.hdr if m.hdr > 0 else 0
    cdef bytes sid = (sid_of(sub))[:sub.sid_len]
    cdef bytes subject = m.subject[:m.slen]
    cdef bytes reply = m.reply[:m.rlen]
    cdef bytes headers = b"" if strip else <bytes>m.payload[:hdr]
    cdef bytes payload = m.payload[hdr:m.size]
    spend_all(dest.core)
    current_requester = <PyObject*>handler
    try:
        (<object>dest.handler).message_received(sid, subject, reply, headers, payload)
    except Exception:
        log_failure("an internal subscriber")
    finally:
        # a subscriber may publish to another one
        current_requester = before
    return 0


cdef int stall_publisher(Core* core, Conn* origin, Conn* dest) except -1:
    """``dest`` is above 75 % of max_pending: 1 to deliver all the same, 0 to drop the message."""
    if core.no_stall:
        return 0
    if not origin.stalled:
        origin.stalled = True
        dest.stalls += 1
        try:
            (<object>origin.handler).stall(0.005 if dest.pending >= core.max_pending else 0.002)
            report = getattr(<object>dest.handler, "publisher_stalled", None)
            if report is not None:
                report(<object>origin.handler)
        except Exception:
            log_failure("holding back a fast producer")
    return 1


cdef int flush_early(Conn* dest) noexcept:
    """Much output is pending in this turn: write it now, if the socket accepts it."""
    spend_all(dest.core)
    if flush_descriptor(dest) != 0:
        dest.writing = True
        try:
            (<object>dest.transport).startWriting()
        except Exception:
            log_failure("writing")
    return 0


cdef int send_without_prefix(Core* core, Conn* origin, Conn* dest, Sub* sub, Message* m) except -1:
    """As :c:func:`send_to_link`, with the reply subject without the prefix for gateways."""
    cdef Message shown = m[0]
    remember_reply(dest, m)
    shown.gateway_flags = 0
    shown.reply += PREFIX_LENGTH
    shown.rlen -= PREFIX_LENGTH
    return send_to_link(core, origin, dest, sub, &shown)


cdef bint admits_sender(Conn* sink, Conn* origin) except -1:
    """See ``ILink.filter_senders``. The handler only switches the filter, so no link ends."""
    if origin == NULL or not origin.capabilities & SERVER:
        return True
    if not sink.has_sender or sink.sender != origin.cid:
        if not (<object>sink.handler).admits_sender(<object>origin.handler):
            return False
        sink.sender, sink.has_sender = origin.cid, True
    return True


cdef int send_to_link(Core* core, Conn* origin, Conn* dest, Sub* sub, Message* m) except -1:
    cdef bint strip = m.hdr > 0 and not dest.headers
    cdef int size = m.size - m.hdr if strip else m.size
    if m.gateway_flags & PREFIXED_REPLY:
        return send_without_prefix(core, origin, dest, sub, m)
    if dest.capabilities & (CALLED_BACK | MQTT):
        if dest.capabilities & MQTT:
            return core.send_to_mqtt(origin, dest, sub, m)
        count_delivery(dest, size)
        if dest.allowed_replies != NULL and m.rlen:
            expect_answer(dest, m.reply, m.rlen)
        if dest.capabilities & BATCHED:
            if unlikely(dest.reports_senders) and not admits_sender(dest, origin):
                return 1
            (<MessageBatch>dest.batch).add(sid_of(sub), sub.sid_len, m, strip)
            if not dest.dirty:
                # The next flush calls batch_received.
                make_dirty(dest)
            if dest.output_paused:
                end_slice(core)
                report_sink(origin, sub, m)
        else:
            call_internal(origin, dest, sub, m, strip)
        return 1
    count_delivery(dest, size)
    if (
        dest.pending > core.early_flush and dest.fd >= 0 and not dest.writing
        and not slice_over(core)
    ):
        flush_early(dest)
    if dest.pending > core.stall_pending and origin != NULL and origin.capabilities & LIMITED:
        if not stall_publisher(core, origin, dest):
            return 0
    if origin != NULL and origin.capabilities & SERVER and is_tracked(m.reply, m.rlen):
        track_request(dest, m)
    cdef size_t before = dest.pending
    append_client_frame(dest, sub, m, strip)
    if dest.allowed_replies != NULL and m.rlen:
        expect_answer(dest, m.reply, m.rlen)
    if unlikely(is_congested(dest, dest.pending)):
        if dest.pending > core.max_pending and dest.capabilities & LIMITED:
            report_slow_consumer(dest)
        else:
            report_client(origin, sub, m, before, dest.pending)
    return 1


cdef int deliver_to_one(Core* core, Conn* origin, Sub* sub, Message* m) except -1:
    """Deliver to one subscription: 1 delivered, 0 not."""
    if sub.role != ORDINARY and sub.conn != NULL:
        return deliver_through_import(core, origin, sub, m)
    return deliver_to_subscriber(core, origin, sub, m)


cdef int deliver_through_import(Core* core, Conn* origin, Sub* sub, Message* m) except -1:
    """Deliver to a subscription that is part of an import."""
    cdef Message changed
    cdef AccountMapping mapping
    cdef bytes subject
    if m.gateway_flags & PREFIXED_REPLY and (sub.role == SERVICE or sub.role == ANSWERS):
        remember_reply(sub.conn, m)
    if sub.role == SERVICE:
        return core.forward_request(core, origin, sub, m)
    if sub.role == ANSWERS:
        return core.forward_answer(core, origin, sub, m)
    if m.via != NULL:
        # A message that an account has imported as a service is not exported as a stream.
        return 0
    # an own reference: the mapper may remove the subscription, and the import
    mapping = <AccountMapping>sub.extra
    subject = mapping.map(m.subject, m.slen)
    if subject is None and not m.gateway_flags & PREFIXED_REPLY:
        return deliver_to_subscriber(core, origin, sub, m)
    if sub.conn == NULL or drops_renamed(account_of(sub), origin, m, subject):
        return 0
    changed = m[0]
    import_reply(&changed)
    if subject is not None:
        changed.subject = subject
        changed.slen = <int>len(subject)
    return deliver_to_subscriber(core, origin, sub, &changed)


cdef int deliver_on_ack_subject(Core* core, Conn* origin, Sub* sub, Message* m) except -1:
    """As :c:func:`deliver_to_subscriber`, on the subject after the ``@`` of the reply subject."""
    cdef Message shown = m[0]
    cdef int end = ack_end(m.reply, m.rlen)
    shown.gateway_flags &= ~ENCODED_ACK
    if end:
        shown.subject = m.reply + end + 1
        shown.slen = m.rlen - end - 1
        shown.rlen = end
    return deliver_to_subscriber(core, origin, sub, &shown)


cdef int note_denial(Conn* origin, Sub* sub, Message* m) except -1:
    """See ``InternalClient.delivery_denied`` and ``RegisteredClient.delivery_withheld``."""
    if origin != NULL and origin.capabilities & CALLED_BACK:
        denied = getattr(<object>origin.handler, "delivery_denied", None)
        if denied is not None:
            denied()
    elif origin != NULL and origin.capabilities & SERVER and sub.conn != NULL:
        if m.rlen > 8 and memcmp(m.reply, b"$JS.ACK.", 8) == 0:
            withheld = getattr(<object>sub.conn.handler, "delivery_withheld", None)
            if withheld is not None:
                withheld(subject_of(sub), m.reply[:m.rlen])
    return 0


cdef int deliver_to_subscriber(Core* core, Conn* origin, Sub* sub, Message* m) except -1:
    cdef Conn* dest = sub.conn
    cdef uint64_t count
    cdef uint64_t maximum
    cdef int delivered
    if core.trace != NULL:
        return core.deliver_traced(core, origin, sub, m)
    if m.gateway_flags & ENCODED_ACK:
        return deliver_on_ack_subject(core, origin, sub, m)
    if dest == NULL or (dest == origin and not origin.echo):
        return 0
    if unlikely(dest.capabilities & RESTRICTED) and not is_visible(sub, m):
        return 0
    if dest.deliver_check != NULL and not may_receive(
        dest, m.subject, m.slen, queue_of(sub), sub.queue_len
    ):
        return note_denial(origin, sub, m)
    if dest.no_deliveries or sub.conn == NULL:
        return 0
    sub.delivered += 1
    if sub.max == 0:
        return send_to_link(core, origin, dest, sub, m)
    maximum = sub.max
    count = delivered_to(sub)
    delivered = 0
    if count <= maximum:
        delivered = send_to_link(core, origin, dest, sub, m)
    if count >= maximum and sub.conn != NULL:
        end_subscription(primary_of(sub))
    return delivered


# --- matching and delivering ------------------------------------------------------------

cdef int deliver_to_groups(Core* core, Conn* origin, Result* result, Message* m) except -1:
    """Deliver to one member of each queue group: a random one, or the next that accepts it."""
    cdef Sub** subs = members(result)
    cdef size_t at = result.plain
    cdef size_t count
    cdef size_t chosen
    cdef size_t i
    cdef size_t group
    cdef int delivered = 0
    for group in range(result.groups):
        count = (<size_t*>subs)[at]
        # The whole delivery waits for this division, so it is the only one, and has 32 bits.
        chosen = <uint32_t>random32(core) % <uint32_t>count
        if m.rlen:
            chosen = relief(subs + at + 1, count, chosen, m, False)
        for i in range(count):
            if deliver_to_one(core, origin, subs[at + 1 + chosen], m):
                delivered += 1
                break
            chosen = chosen + 1 if chosen + 1 < count else 0
        at += 1 + count
    return delivered


cdef int deliver_to_all(Core* core, Conn* origin, Result* result, Message* m) except -1:
    """Deliver to all subscriptions of a result; the number of deliveries."""
    cdef Sub** subs = members(result)
    cdef size_t i
    cdef int delivered = 0
    if result.plain + result.groups > FEW or m.size > SMALL:
        # Smaller ones are part of the cost of parsing.
        spend(core, <int64_t>(result.plain + result.groups) * (1 + (m.size >> 9)))
    if result.remote or (result.groups and origin != NULL and origin.capabilities & SERVER):
        # Other servers get the message, or have chosen the groups that get it here.
        return core.deliver_with_servers(core, origin, result, m)
    for i in range(result.plain):
        delivered += deliver_to_one(core, origin, subs[i], m)
    if result.groups:
        delivered += deliver_to_groups(core, origin, result, m)
    return delivered


cdef int deliver_shared_payload(Core* core, Conn* origin, Result* result, Message* m) except -1:
    """As :c:func:`deliver_to_all`, with a large payload copied once for all."""
    cdef Block* block = new_block(<size_t>m.size + 2)
    memcpy(block_data(block), m.payload, <size_t>m.size + 2)
    m.block = block
    m.payload = block_data(block)
    try:
        return deliver_to_all(core, origin, result, m)
    finally:
        release_block(block)


cdef int match_and_deliver(Core* core, Account* account, Conn* origin, Message* m) except -1:
    """Deliver a message of this server, or one that an import forwards; the number of deliveries.

    The caller may have thousands of them, and cannot be interrupted. So those that take much work
    share a budget, which each flush renews; the rest is left to later turns: see :mod:`backlog`.
    """
    cdef Result* result
    cdef int64_t units = core.units
    cdef int64_t left = UNLIMITED
    cdef int64_t matching = UNLIMITED
    cdef int64_t count
    cdef bint behind = (
        origin.behind if origin != NULL and origin.capabilities & PARSED else account.behind
    )
    if core.scheduler != NULL:
        left = 0 if behind else AT_ONCE * core.units_per_clock_read - core.spent_at_once
        matching = BRIEF if left > 0 else TRIVIAL
    enter_delivery(core)
    try:
        result = lookup_within(
            account, m.subject, m.slen, hash_bytes(m.subject, m.slen, &core.hash_key), matching
        )
        if units - core.units > TRIVIAL:
            core.spent_at_once += units - core.units
        if result == NULL or (behind and (result.plain or result.groups or result.remote)):
            return core.postpone(account, origin, m)
        count = result.plain + result.groups
        if result.gateway_matches:
            count += count_groups(gateway_matches_of(result))
        if count > FEW:
            units = count * (1 + (m.size >> 9) + (0 if core.trace == NULL else TRACED))
            if units > left:
                return core.postpone(account, origin, m)
            core.spent_at_once += units
        if m.size >= SHARED_PAYLOAD and m.block == NULL and count > 1:
            return deliver_shared_payload(core, origin, result, m)
        return deliver_to_all(core, origin, result, m)
    finally:
        exit_delivery(core)


cdef int match_and_deliver_parsed(
    Conn* conn, Account* account, Message* m, uint64_t h
) except -1:
    """As :c:func:`match_and_deliver`, for a message that the parser has read.

    The delivery may continue in later turns; the input of the link waits for it.

    :param h: the hash of the subject.
    """
    cdef Core* core = conn.core
    cdef uint64_t since = core.deferred_total
    enter_delivery(core)
    try:
        return deliver_parsed(
            conn, account, m, since,
            lookup_within(account, m.subject, m.slen, h, core.short_matching),
        )
    finally:
        exit_delivery(core)


cdef int deliver_parsed(
    Conn* conn, Account* account, Message* m, uint64_t since, Result* result
) except -1:
    """Deliver now, or in later turns; for the parameters see ``backlog.deliver_long``."""
    cdef Core* core = conn.core
    if result == NULL or result.plain + result.groups > core.short_delivery or (
        result.groups > FEW and m.qlen >= LONG_LIST
    ):
        return core.deliver_long(conn, account, m, since, result)
    if m.size >= SHARED_PAYLOAD and m.block == NULL and result.plain + result.groups > 1:
        return deliver_shared_payload(core, conn, result, m)
    return deliver_to_all(core, conn, result, m)


# --- publishing -------------------------------------------------------------------------

cdef bytes map_in_account(Account* account, bytes subject):
    """The subject after the mapping of an account; cached if it is always the same."""
    cdef dict known = <dict>account.mapped_subjects
    answer = known.get(subject)
    if answer is None:
        answer, always = (<object>account.mapper).map(subject)
        if always and len(subject) <= LONGEST_CACHED:
            if len(known) >= MAPPED:
                known.clear()
            known[subject] = answer
    return answer


cdef bytes map_subject(Conn* conn, Message* m):
    """The subject of a peer's message after the mapping of its account."""
    cdef bytes subject = m.subject[:m.slen]
    cdef bytes answer = map_in_account(conn.account, subject)
    if answer != subject:
        if conn.core.trace != NULL:
            (<object>conn.core.trace).mapped(answer)
        if conn.trace:
            (<object>conn.handler).traced("in", "MAPPING", b"%b -> %b" % (subject, answer))
    return answer


cdef inline bint is_gateway_reply(const char* p, int n) noexcept nogil:
    """Whether a reply subject has a prefix for gateways; the second form is that of old servers."""
    return (n > 5 and starts_with(p, n, b"_GR_.", 5)) or (n > 4 and starts_with(p, n, b"$GR.", 4))


cdef int is_refused(Conn* conn, Message* m, uint64_t h) except -1:
    """Whether the message is not accepted: reserved subjects, permissions, guard, hook.

    The caller has asked the restriction of a restricted link.
    """
    cdef int hdr = m.hdr if m.hdr > 0 else 0
    cdef bint client = conn.capabilities & LIMITED
    cdef bint is_judged = conn.capabilities & RESTRICTED
    cdef Decisions decisions
    if (client and is_gateway_reply(m.subject, m.slen)) or (
        client and is_for_mqtt(m.subject, m.slen)
        and (
            not starts_with(m.subject, m.slen, b"$MQTT.pub.", 10)
            or is_labelled(m.subject + 10, m.slen - 10)
        )
    ) or (client and m.subject[0] == c'$' and is_labelled(m.subject, m.slen)) or (
        conn.publish_check != NULL and not is_judged
        and not may_publish(conn, m.subject, m.slen, h)
    ) or (client and starts_with(m.subject, m.slen, b"$NRG.", 5)):
        report_fault(conn, errors.PublishPermissionViolation(m.subject[:m.slen]))
        return 1
    if conn.allowed_replies != NULL and conn.publish_check != NULL and not is_judged:
        # an own reference: the predicate may change the link's permissions
        decisions = <Decisions>conn.publish_check
        if not decisions.allows(m.subject, m.slen):
            m.gateway_flags |= ON_BEHALF
    if client and m.rlen and (
        starts_with(m.reply, m.rlen, b"_R_.", 4) or starts_with(m.reply, m.rlen, b"$JS.", 4)
        or is_gateway_reply(m.reply, m.rlen) or starts_with(m.reply, m.rlen, b"$NRG.", 5)
        or is_for_mqtt(m.reply, m.rlen) or starts_with(m.reply, m.rlen, b"$SYS.REQ.", 9)
    ):
        report_fault(conn, errors.ReplyPermissionViolation(m.reply[:m.rlen]))
        return 1
    if conn.capabilities & GUARDED and concerns_guard(conn, m) and violates_guard(conn, m):
        return 1
    if client and conn.core.hook != NULL:
        result = (<object>conn.core.hook).publishing(
            <object>conn.link, m.subject[:m.slen], m.reply[:m.rlen],
            <bytes>m.payload[:hdr], <bytes>m.payload[hdr:m.size],
        )
        return result is not True and not is_accepted(result)
    return 0


cdef object admit_restricted(
    Conn* conn, Message* m, const char* written, int wlen, uint64_t* h, char* digits
):
    """Check a message of a restricted client, and give it its reply subject and its label.

    :param written: the subject before the mappings.
    :return: what the message refers to; None if it is refused.
    """
    # The reply subjects of MQTT clients are inboxes of the server.
    cdef bint has_inbox = m.rlen and not conn.capabilities & MQTT
    cdef bytes reply = in_namespace(conn, m.reply, m.rlen) if has_inbox else b""
    cdef bytes subject
    cdef bytes mapped
    verdict = judge(conn, m, written, wlen)
    if not verdict or is_refused(conn, m, h[0]):
        return None
    if has_inbox:
        m.reply = reply
        m.rlen = <int>len(reply)
    if verdict is True:
        return reply
    subject, headers = verdict
    if conn.account.mapper != NULL and is_labelled(subject, <int>len(subject)):
        mapped = map_in_account(conn.account, subject)
        if is_labelled(mapped, <int>len(mapped)):
            subject = mapped
    m.subject = subject
    m.slen = <int>len(subject)
    h[0] = hash_bytes(m.subject, m.slen, &conn.core.hash_key)
    return reply, subject, set_headers(m, headers, digits)


cdef inline bint may_be_reserved(char first) noexcept nogil:
    """Whether a subject may be reserved: all of these begin with ``_`` or ``$``."""
    return first == c'_' or first == c'$'


cdef inline bint may_be_refused(Conn* conn, Message* m) noexcept nogil:
    """Whether a message of a link without a restriction needs :c:func:`is_refused`."""
    return (
        may_be_reserved(m.subject[0]) or (m.rlen and may_be_reserved(m.reply[0]))
        or conn.publish_check != NULL or conn.core.hook != NULL
        or (conn.capabilities & GUARDED and m.hdr > 0)
    )


cdef inline void count_message(Conn* conn, Account* account, Message* m) noexcept:
    conn.in_msgs += 1
    conn.in_bytes += m.size
    if conn.capabilities & COUNTED:
        account.in_msgs += 1
        account.in_bytes += m.size
    elif conn.capabilities & SERVER:
        count_server_message(conn, account, m)
    conn.active = True


cdef int publish(Conn* conn, Message* m, bint answer) except -1:
    """Publish a complete message of a peer; the number of deliveries.

    :param answer: whether to answer ``+OK`` to a verbose client: it sent a PUB line.
    """
    cdef Account* account = conn.account
    # The message points to these until it is delivered.
    cdef bytes subject = None
    cdef bytes whole = None
    cdef bytes edited = None
    cdef char digits[48]
    cdef int delivered
    cdef uint64_t h = conn.line_hash
    cdef const char* written = m.subject
    cdef int wlen = m.slen
    count_message(conn, account, m)
    if account.mapper != NULL and conn.capabilities & (PARSED | SUPERCLUSTER) == PARSED:
        subject = map_subject(conn, m)
        m.subject = subject
        m.slen = <int>len(subject)
    if not answer or subject is not None:
        h = hash_bytes(m.subject, m.slen, &conn.core.hash_key)
    # An empty payload is not worth a line, in either direction.
    if conn.trace and m.size:
        (<object>conn.handler).traced("in", "MSG_PAYLOAD", <bytes>m.payload[:m.size])
    if (
        conn.core.editors != NULL and conn.capabilities & (PARSED | SUPERCLUSTER) == PARSED
        and concerns_editors(conn.core, m)
    ):
        edited = edit_headers(conn, m, digits)
        if edited is None:
            return 0
    if unlikely(conn.capabilities & RESTRICTED):
        confined = admit_restricted(conn, m, written, wlen, &h, digits)
        if confined is None:
            return 0
    elif may_be_refused(conn, m):
        if is_refused(conn, m, h):
            return 0
        if not conn.capabilities & COUNTED and has_prefix(m.reply, m.rlen):
            m.gateway_flags |= PREFIXED_REPLY
        if conn.capabilities & CALLED_BACK and m.rlen and ack_end(m.reply, m.rlen):
            m.gateway_flags |= ENCODED_ACK
    if answer and conn.verbose:
        if conn.trace:
            (<object>conn.handler).traced("out", "OK", b"")
        queue_bytes(conn, b"+OK\r\n", 5)
    if conn.closed:
        return 0
    if is_tracked(m.subject, m.slen):
        track_answer(conn, m)
    if conn.mapped_replies != NULL or account.mapped_replies != NULL:
        whole = find_mapped_reply(conn, account, m)
        if whole is not None:
            m.subject = whole
            m.slen = <int>len(whole)
            return max(1, conn.core.send_gateway_reply(conn.core, conn, account, m))
    if answer:
        delivered = match_and_deliver_parsed(conn, account, m, h)
    else:
        delivered = match_and_deliver(conn.core, account, conn, m)
    if m.rlen and conn.no_responders and (delivered == 0 or conn.backlog != NULL):
        notify_if_undelivered(conn, m, delivered)
    return delivered


cdef int publish_repeated(Conn* conn, Message* m) except -1:
    """As :c:func:`publish`, for a line equal to the last one, which needs no checks."""
    cdef Account* account = conn.account if conn.capabilities & COUNTED else m.account
    cdef Core* core = conn.core
    cdef uint64_t since = core.deferred_total
    cdef Result* known
    cdef int delivered
    count_message(conn, account, m)
    enter_delivery(core)
    try:
        if conn.line_result != NULL and conn.line_epoch == account.epoch:
            known = conn.line_result
            account.matches += 1
            account.hits += 1
        else:
            known = lookup_within(
                account, m.subject, m.slen, hash_bytes(m.subject, m.slen, &core.hash_key),
                core.short_matching,
            )
            conn.line_result = known if core.result_kept else NULL
            conn.line_epoch = account.epoch
        delivered = deliver_parsed(conn, account, m, since, known)
    finally:
        exit_delivery(core)
    if m.rlen and conn.no_responders and (delivered == 0 or conn.backlog != NULL):
        notify_if_undelivered(conn, m, delivered)
    return delivered


cdef bint is_ordinary(Conn* conn, Message* m) noexcept:
    """Whether messages with this line need only matching and delivering."""
    if (
        conn.core.editors != NULL and not conn.capabilities & SUPERCLUSTER
        and concerns_editors(conn.core, m)
    ):
        return False
    if conn.capabilities & SERVER:
        return (
            not conn.trace and m.qlen == 0 and m.olen == 0 and m.hdr <= 0 and not conn.optimistic
            and not prefix_length(m.subject, m.slen) and not has_prefix(m.reply, m.rlen)
            and not ack_end(m.reply, m.rlen) and not has_forged_reply(m)
            and (
                conn.kind != LEAF_KIND
                or (
                    conn.publish_check == NULL and conn.account.mapper == NULL
                    and (conn.core.hook == NULL or (<object>conn.core.router).leaf_hook is None)
                )
            )
        )
    return (
        conn.mapped_replies == NULL and conn.account.mapper == NULL and conn.core.hook == NULL
        and not conn.trace and not conn.verbose and not conn.capabilities & RESTRICTED
        and not may_be_reserved(m.subject[0]) and not (m.rlen and may_be_reserved(m.reply[0]))
        and (
            conn.publish_check == NULL
            or (<Decisions>conn.publish_check).allowed_before(m.subject, m.slen)
        )
    )
