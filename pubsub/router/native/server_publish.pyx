# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Publishes messages of other servers, and those of this server itself."""

from cpython.ref cimport PyObject
from libc.string cimport memcmp

from pubsub import errors
from pubsub.plugin_support.objects import is_accepted

from pubsub.router.native.delivery cimport (
    count_server_message, map_subject, match_and_deliver, match_and_deliver_parsed, publish,
)
from pubsub.router.native.faults cimport report_fault
from pubsub.router.native.gateway_delivery cimport (
    deliver_gateway_reply, report_missing_interest, send_gateway_reply,
)
from pubsub.router.native.hashing cimport hash_bytes
from pubsub.router.native.headers cimport concerns_editors, edit_headers
from pubsub.router.native.on_behalf cimport drops_renamed, has_forged_reply, report_request
from pubsub.router.native.permissions cimport AllowedReplies, Decisions
from pubsub.router.native.prefixes cimport (
    ack_end, find_mapped_reply, has_prefix, monotonic_of, prefix_length,
)
from pubsub.router.native.text cimport has_line_break, starts_with
from pubsub.router.native.types cimport (
    ENCODED_ACK, LEAF_KIND, ON_BEHALF, PREFIXED_REPLY, Account, Conn, Core, Message,
)


cdef bint is_dropped(Core* core, Message* m) except -1:
    """Whether a message that no parser has checked has a line break in a subject; log that."""
    if not (has_line_break(m.subject, m.slen) or has_line_break(m.reply, m.rlen)):
        return False
    (<object>core.router).long_lines.report_line_break(
        m.subject[:m.slen] + b" " + m.reply[:m.rlen], monotonic_of(core)
    )
    return True


cdef int publish_as_peer(Conn* conn, Message* m) except -1:
    """Publish a message that the handler of a link has created; the number of deliveries.

    The router may be delivering another message, which is traced.
    """
    cdef Core* core = conn.core
    cdef PyObject* trace = core.trace
    core.trace = NULL
    try:
        return 0 if is_dropped(core, m) else publish(conn, m, False)
    finally:
        core.trace = trace


cdef int publish_as_server(Core* core, Account* account, Message* m) except -1:
    """Publish a message of the server itself, likewise."""
    cdef PyObject* trace = core.trace
    core.trace = NULL
    try:
        return 0 if is_dropped(core, m) else publish_own(core, account, m)
    finally:
        core.trace = trace


cdef int publish_own(Core* core, Account* account, Message* m) except -1:
    cdef bytes subject
    if account.mapped_replies != NULL:
        subject = find_mapped_reply(NULL, account, m)
        if subject is not None:
            m.subject = subject
            m.slen = <int>len(subject)
            return max(1, send_gateway_reply(core, NULL, account, m))
    if has_prefix(m.reply, m.rlen):
        m.gateway_flags = PREFIXED_REPLY
    if m.rlen and ack_end(m.reply, m.rlen):
        m.gateway_flags |= ENCODED_ACK
    return match_and_deliver(core, account, NULL, m)


cdef bint server_may_publish(Conn* conn, Message* m) except -1:
    """Whether another server may publish a message; prefixes of reply subjects are ignored.

    Answers of services always may: their subjects cannot be guessed. So may mapped replies from a
    hub that this server has chosen; a leaf node that calls itself a hub was not chosen.
    """
    cdef int start = prefix_length(m.subject, m.slen)
    cdef const char* subject = m.subject + start
    cdef int slen = m.slen - start
    # a reference of its own: the predicate may change the link's permissions
    cdef Decisions decisions = <Decisions>conn.publish_check
    cdef AllowedReplies replies
    if (start and conn.spoke and conn.solicited) or starts_with(subject, slen, b"_R_.", 4):
        return True
    if decisions.allows(subject, slen):
        return True
    if conn.allowed_replies == NULL:
        return False
    replies = <AllowedReplies>conn.allowed_replies
    m.gateway_flags |= ON_BEHALF
    return replies.allowed(<bytes>m.subject[:m.slen])


cdef bint is_for_servers(const char* subject, int length) noexcept:
    """Whether a subject is below ``$NRG.``, with or without the prefix of a gateway."""
    cdef int start = prefix_length(subject, length) if length else 0
    return starts_with(subject + start, length - start, b"$NRG.", 5)


cdef void show_stored_subject(Core* core, Message* m) noexcept:
    """Give a consumer's delivery the subject that receivers see, if only that one has editors."""
    cdef int at = ack_end(m.reply, m.rlen) if m.rlen else 0
    if not at:
        return
    cdef Message bare = m[0]
    bare.hdr = 0
    if concerns_editors(core, &bare):
        return
    bare.subject, bare.slen = m.reply + at + 1, m.rlen - at - 1
    if concerns_editors(core, &bare):
        m.subject, m.slen = bare.subject, bare.slen


cdef bint is_refused_by_hook(Conn* conn, Message* m) except -1:
    """Ask the hooks that want the messages of leaf nodes."""
    hook = (<object>conn.core.router).leaf_hook
    cdef int hdr = m.hdr if m.hdr > 0 else 0
    return hook is not None and not is_accepted(hook.publishing(
        <object>conn.link, m.subject[:m.slen], m.reply[:m.rlen] if m.rlen else b"",
        <bytes>m.payload[:hdr], <bytes>m.payload[hdr:m.size],
    ))


cdef int publish_routed(Conn* conn, Message* m) except -1:
    """Publish a complete message of another server; the number of deliveries."""
    cdef bytes subject = None
    cdef bytes edited = None
    cdef char digits[48]
    cdef bint refused = False
    cdef Message shown
    conn.in_msgs += 1
    conn.in_bytes += m.size
    count_server_message(conn, m.account, m)
    conn.active = True
    if conn.publish_check != NULL:
        refused = not server_may_publish(conn, m)
    if conn.kind == LEAF_KIND and conn.account.mapper != NULL:
        subject = map_subject(conn, m)
        # The other server has chosen queue groups for the old subject.
        m.any_queue = len(subject) != m.slen or memcmp(<char*>subject, m.subject, m.slen) != 0
    if conn.trace and m.size:
        (<object>conn.handler).traced("in", "MSG_PAYLOAD", <bytes>m.payload[:m.size])
    if refused:
        # The hub does not know the permissions, which are checked here: no error for it.
        if not conn.spoke:
            report_fault(conn, errors.PublishPermissionViolation(m.subject[:m.slen]))
        return 0
    if m.account == conn.core.empty_account:
        return 0
    if has_forged_reply(m):
        return report_request(m.account, m, m.reply[:m.rlen])
    if subject is not None:
        if drops_renamed(m.account, conn, m, subject):
            return 0
        m.subject = subject
        m.slen = <int>len(subject)
    if conn.kind == LEAF_KIND and m.account.is_system and (
        is_for_servers(m.subject, m.slen) or is_for_servers(m.reply, m.rlen)
    ):
        return 0
    if conn.kind == LEAF_KIND and conn.core.editors != NULL:
        shown = m[0]
        show_stored_subject(conn.core, &shown)
        if concerns_editors(conn.core, &shown):
            edited = edit_headers(conn, &shown, digits)
            if edited is None:
                return 0
            shown.subject, shown.slen = m.subject, m.slen
            m[0] = shown
    if conn.kind == LEAF_KIND and conn.core.hook != NULL and is_refused_by_hook(conn, m):
        return 0
    if m.rlen and has_prefix(m.reply, m.rlen):
        m.gateway_flags |= PREFIXED_REPLY
    if m.rlen and ack_end(m.reply, m.rlen):
        m.gateway_flags |= ENCODED_ACK
    if conn.core.gateways != NULL and conn.kind != LEAF_KIND and prefix_length(m.subject, m.slen):
        return deliver_gateway_reply(conn, m)
    if conn.optimistic:
        report_missing_interest(conn, m)
    if conn.closed:
        return 0
    return match_and_deliver_parsed(
        conn, m.account, m, hash_bytes(m.subject, m.slen, &conn.core.hash_key)
    )
