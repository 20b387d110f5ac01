# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Subscriptions of clients (SUB and UNSUB) and of other servers."""

from cpython.ref cimport Py_INCREF, PyObject
from libc.stdint cimport uint32_t, uint64_t
from libc.string cimport memcmp

from pubsub import errors

from pubsub.router.native.deferred_free cimport enter_delivery, exit_delivery
from pubsub.router.native.faults cimport report_fault
from pubsub.router.native.hashing cimport hash_bytes, prefetch_memory
from pubsub.router.native.imports cimport AccountMapping
from pubsub.router.native.index cimport (
    delivered_to, expect_sid, find_sid, first_shadow, insert, insert_remote, set_max, set_weight,
)
from pubsub.router.native.interest cimport end_subscription, notify_added, notify_change
from pubsub.router.native.literal_index cimport expect_node
from pubsub.router.native.output cimport queue_bytes
from pubsub.router.native.reserved cimport is_for_mqtt
from pubsub.router.native.restrictions cimport in_namespace
from pubsub.router.native.shadows cimport add_shadows
from pubsub.router.native.text cimport classify_pattern, count_tokens, has_line_break, starts_with
from pubsub.router.native.types cimport (
    GATEWAY_KIND, LIMITED, REMOTE, RESTRICTED, Conn, Core, Node, Sub,
)
from pubsub.router.native.unsubscribe_all cimport finish_unsubscribing


cdef int write_ok(Conn* conn) except -1:
    if conn.verbose and not conn.closed:
        if conn.trace:
            (<object>conn.handler).traced("out", "OK", b"")
        queue_bytes(conn, b"+OK\r\n", 5)
    return 0


cdef int add_subscription(
    Conn* conn, const char* subject, int slen, const char* queue, int qlen,
    const char* sid, int sid_len,
) except -1:
    """1 if there is a subscription with that sid now, 0 if the subject is bad."""
    cdef int tokens
    cdef int kind
    cdef Sub* sub
    cdef uint32_t h = <uint32_t>hash_bytes(sid, sid_len, &conn.core.hash_key)
    # The tables by sid and by subject are both too large for the cache: load from both at once.
    cdef Node** place = expect_node(conn.account, subject, slen)
    expect_sid(conn, h)
    prefetch_memory(place[0])
    if find_sid(conn, sid, sid_len, h) != NULL:
        return 1
    kind = classify_pattern(subject, slen, &tokens)
    if kind < 0 or has_line_break(subject, slen) or has_line_break(queue, qlen):
        return 0
    if conn.ending != NULL:
        finish_unsubscribing(conn)
    sub = insert(conn, subject, slen, queue, qlen, sid, sid_len, h, kind)
    enter_delivery(conn.core)
    try:
        notify_added(sub)
        add_shadows(sub, subject, slen)
    finally:
        exit_delivery(conn.core)
    return 1


cdef int subscribe(
    Conn* conn, const char* subject, int slen, const char* queue, int qlen,
    const char* sid, int sid_len,
) except -1:
    """Subscribe as SUB does: 1 if there is such a subscription now, 0 if a fault was raised."""
    cdef bytes inbox
    conn.active = True
    if (
        conn.subscribe_check != NULL
        and not (<object>conn.subscribe_check)(<bytes>subject[:slen], <bytes>queue[:qlen])
    ) or (conn.capabilities & LIMITED and (
        (qlen >= 5 and memcmp(queue, b"_sys_", 5) == 0 and (qlen == 5 or queue[5] == c'.'))
        or is_for_mqtt(subject, slen)
    )):
        report_fault(conn, errors.SubscriptionPermissionViolation(subject[:slen], queue[:qlen]))
        return 0
    if (
        conn.core.max_sub_tokens and conn.capabilities & LIMITED
        and count_tokens(subject, slen) > conn.core.max_sub_tokens
    ):
        report_fault(conn, errors.TooManyTokens(subject[:slen]))
        return 0
    if conn.max_subscriptions > 0 and conn.sid_count >= <uint32_t>conn.max_subscriptions:
        report_fault(conn, errors.MaximumSubscriptionsExceeded())
        return 0
    if conn.closed:
        return 0
    if conn.capabilities & RESTRICTED and starts_with(subject, slen, b"_INBOX.", 7):
        inbox = in_namespace(conn, subject, slen)
        subject = inbox
        slen = <int>len(inbox)
    if not add_subscription(conn, subject, slen, queue, qlen, sid, sid_len):
        report_fault(conn, errors.InvalidSubject(errors.go_quote(subject[:slen])))
        return 0
    return 1


cdef int unsubscribe(Conn* conn, const char* sid, int sid_len, int maximum) except -1:
    """Unsubscribe as UNSUB does; ``maximum`` below 1 is none."""
    cdef Sub* sub
    conn.active = True
    sub = find_sid(conn, sid, sid_len, <uint32_t>hash_bytes(sid, sid_len, &conn.core.hash_key))
    if sub == NULL or sub.role >= REMOTE:
        return 0
    if maximum > 0 and <uint64_t>maximum > delivered_to(sub):
        set_max(sub, maximum)
        return 0
    end_subscription(sub)
    return 0


# --- other servers ----------------------------------------------------------------------

cdef bytes remote_key(str account, bytes subject, bytes queue, bytes origin):
    """The key of a server's subscription; no field contains a space."""
    return b"%b %b %b %b" % (origin, account.encode("utf-8", "surrogateescape"), subject, queue)


cdef int add_interest(
    Conn* conn, str account, bytes subject, bytes queue, int weight, bytes origin
) except -1:
    """Add a subscription of another server, or change its weight; 0 if the subject is invalid."""
    cdef bytes key = remote_key(account, subject, queue, origin)
    cdef uint32_t h = <uint32_t>hash_bytes(key, len(key), &conn.core.hash_key)
    cdef Sub* sub = find_sid(conn, key, <int>len(key), h)
    cdef AccountMapping mapping
    cdef int tokens
    cdef int kind
    weight = max(weight, 1) if queue else 1
    conn.active = True
    if sub != NULL:
        return change_weight(sub, weight)
    kind = classify_pattern(subject, <int>len(subject), &tokens)
    if kind < 0:
        return 0
    if conn.kind == GATEWAY_KIND:
        conn.core.gateways_used = True
    mapping = (<object>conn.core.router).account_mapping(account, None)
    if conn.ending != NULL:
        finish_unsubscribing(conn)
    sub = insert_remote(
        conn, mapping, subject, <int>len(subject), queue, <int>len(queue), key, <int>len(key),
        h, kind, weight,
    )
    enter_delivery(conn.core)
    try:
        notify_added(sub)
        add_shadows(sub, subject, <int>len(subject))
    finally:
        exit_delivery(conn.core)
    return 1


cdef int change_weight(Sub* sub, int weight) except -1:
    """Set the number of members that a subscription and its shadows represent."""
    cdef Core* core = sub.conn.core
    cdef int change = weight - <int>sub.max
    cdef Sub* shadow = first_shadow(sub)
    if change == 0:
        return 1
    enter_delivery(core)
    try:
        set_weight(sub, weight)
        notify_change(sub, change)
        while shadow != NULL:
            # A listener may have removed the shadow, but its memory is still there.
            if shadow.conn != NULL:
                set_weight(shadow, weight)
                notify_change(shadow, change)
            shadow = shadow.sid_next
    finally:
        exit_delivery(core)
    return 1


cdef int remove_interest(
    Conn* conn, str account, bytes subject, bytes queue, bytes origin
) except -1:
    """Remove a subscription of another server."""
    cdef bytes key = remote_key(account, subject, queue, origin)
    cdef uint32_t h = <uint32_t>hash_bytes(key, len(key), &conn.core.hash_key)
    cdef Sub* sub = find_sid(conn, key, <int>len(key), h)
    conn.active = True
    if sub != NULL:
        end_subscription(sub)
    return 0
