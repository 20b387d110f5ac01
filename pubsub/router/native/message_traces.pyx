# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Messages whose publisher requests a report about their deliveries.

While such a message is being published, ``core.trace`` is its ``IMessageTrace``. Each step of the
delivery tests this pointer, and reports to it. All other messages cost only that test. Steps that
call other code set it to NULL meanwhile, since that code may publish messages of its own.
(nats-server: ``msgtrace.go``.)
"""

from cpython.ref cimport PyObject

from pubsub.router.trace_refusals import is_reserved_destination, refuse_destination
from pubsub.wire import traces

from pubsub.router.native.delivery cimport deliver_to_subscriber, publish
from pubsub.router.native.faults cimport log_failure
from pubsub.router.native.headers cimport replace_headers
from pubsub.router.native.imports cimport AccountMapping
from pubsub.router.native.index cimport delivered_to, queue_of, subject_of
from pubsub.router.native.output cimport release_block
from pubsub.router.native.permissions cimport Decisions, may_receive
from pubsub.router.native.restrictions cimport NativeRestriction
from pubsub.router.native.server_publish cimport publish_routed
from pubsub.router.native.turns cimport spend, spend_all
from pubsub.router.native.types cimport (
    BATCHED, SERVER, SHADOW, Block, Conn, Core, Message, Sub,
)


cdef enum:
    # Units of work for an entry, which takes microseconds.
    PYTHON = 32


cdef inline int publish_parsed(Conn* conn, Message* m) except -1:
    return publish_routed(conn, m) if conn.capabilities & SERVER else publish(conn, m, True)


cdef int refuse(Conn* conn, Message* m, bytes destination) except -1:
    refuse_destination(
        <object>conn.handler,
        None if conn.restriction == NULL else (<NativeRestriction>conn.restriction).source,
        <bytes>m.subject[:m.slen], <bytes>m.reply[:m.rlen], destination,
    )
    return 0


cdef int publish_traced(Conn* conn, Message* m) except -1:
    """Publish a message whose headers request a trace; the number of deliveries."""
    cdef Core* core = conn.core
    cdef object trace = None
    cdef Decisions decisions
    spend_all(core)
    if core.tracer != NULL:
        try:
            trace = (<object>core.tracer).begin(
                <object>conn.link, (<object>conn.handler).peer_name(), <object>m.account.name,
                <bytes>m.subject[:m.slen], <bytes>m.payload[:m.hdr], m.size,
            )
        except Exception:
            log_failure("starting a message trace")
    if trace is None:
        return publish_parsed(conn, m)
    if isinstance(trace, bytes):
        return publish_with_headers(conn, m, trace)
    if not trace.destination:
        return 0
    if is_reserved_destination(trace.destination):
        return refuse(conn, m, trace.destination)
    if conn.publish_check != NULL:
        # an own reference: the predicate may change the link's permissions
        decisions = <Decisions>conn.publish_check
        if not decisions.allows(<char*>(<bytes>trace.destination), <int>len(trace.destination)):
            return refuse(conn, m, trace.destination)
    # Nothing else is being traced: see parser.parse_input.
    core.trace = <PyObject*>trace
    try:
        return publish_parsed(conn, m)
    finally:
        core.trace = NULL
        trace.finish()


cdef int publish_with_headers(Conn* conn, Message* m, bytes headers) except -1:
    """Publish a message that no other server should trace either."""
    cdef Message changed = m[0]
    cdef char digits[48]
    cdef Block* block = replace_headers(&changed, headers, digits)
    try:
        return publish_parsed(conn, &changed)
    finally:
        release_block(block)


cdef str reason_against(Conn* origin, Conn* dest, Sub* sub, Message* m):
    """Why a subscriber does not get the message, ``""`` if it does."""
    if dest == origin and not origin.echo:
        return traces.NO_ECHO
    if dest.deliver_check != NULL and not may_receive(
        dest, m.subject, m.slen, queue_of(sub), sub.queue_len
    ):
        return traces.SUBSCRIPTION_DENIED
    if dest.no_deliveries or sub.conn == NULL:
        return traces.CLOSED
    if sub.max and delivered_to(sub) >= sub.max:
        return traces.UNSUBSCRIBED
    return ""


cdef int deliver_traced(Core* core, Conn* origin, Sub* sub, Message* m) except -1:
    """As ``delivery.deliver_to_subscriber``, with an entry in the trace."""
    cdef PyObject* before = core.trace
    cdef object trace = <object>before
    cdef Conn* dest = sub.conn
    cdef bint delivered = True
    cdef bint stored
    cdef bint allowed
    cdef str reason
    cdef tuple entry
    if dest == NULL:
        return 0
    spend(core, PYTHON)
    stored = dest.capabilities & BATCHED
    if sub.role == SHADOW:
        allowed = (<AccountMapping>sub.extra).allow_trace
        trace.exported(<object>dest.account.name, <bytes>m.subject[:m.slen])
        if not allowed:
            return 1 if trace.only else deliver_untraced(core, origin, sub, m)
    # a subscriber may unsubscribe
    entry = (
        <object>dest.link, (<object>dest.handler).peer_name(), subject_of(sub),
        <bytes>(queue_of(sub))[:sub.queue_len],
    )
    reason = reason_against(origin, dest, sub, m)
    if not reason and (stored or not trace.only):
        core.trace = NULL
        try:
            if stored:
                delivered = deliver_to_stream(core, origin, sub, m, trace)
            else:
                delivered = deliver_to_subscriber(core, origin, sub, m)
        finally:
            core.trace = before
        if not delivered:
            reason = traces.TOO_SLOW
    if not stored:
        trace.delivered(*entry, reason)
    return not reason


cdef int deliver_untraced(Core* core, Conn* origin, Sub* sub, Message* m) except -1:
    """Deliver to a subscriber in another account, where the trace ends."""
    cdef PyObject* before = core.trace
    core.trace = NULL
    try:
        return deliver_to_subscriber(core, origin, sub, m)
    finally:
        core.trace = before


cdef int deliver_to_stream(Core* core, Conn* origin, Sub* sub, Message* m, object trace) except -1:
    """Deliver to a stream, whose handler reports the result."""
    cdef Message changed = m[0]
    cdef char digits[48]
    cdef Block* block = replace_headers(
        &changed, (<object>sub.conn.handler).trace_message(trace, <bytes>m.payload[:m.hdr]), digits
    )
    try:
        return deliver_to_subscriber(core, origin, sub, &changed)
    finally:
        release_block(block)
