# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Notifies a requester that no subscriber has received its request: status 503.

If later turns deliver the request, here or behind imports, this is known only after the last of
these deliveries.
"""

from pubsub.router.native.deferred_free cimport assign_object, enter_delivery, exit_delivery
from pubsub.router.native.hashing cimport hash_bytes
from pubsub.router.native.index cimport members, sid_of
from pubsub.router.native.matching cimport lookup_within
from pubsub.router.native.output cimport queue_bytes
from pubsub.router.native.restrictions cimport is_own_inbox, namespace_length
from pubsub.router.native.turns cimport spend
from pubsub.router.native.types cimport RESTRICTED, Conn, Core, Message, Result, Sub

cdef enum:
    # Units of work to find the inbox of a requester, a millisecond. A reply subject that takes more
    # to match is no inbox: it would hold up all connections.
    INBOX = 16384


cdef int notify_if_undelivered(Conn* conn, Message* m, int delivered) except -1:
    """Notify a requester now if ``delivered`` is 0; else store the request with its backlog."""
    cdef OpenRequest* request = <OpenRequest*>conn.backlog
    if delivered == 0:
        notify(conn, m.subject, m.slen, m.reply, m.rlen)
    elif request != NULL and request.subjects == NULL:
        assign_object(&request.subjects, (<bytes>m.subject[:m.slen], <bytes>m.reply[:m.rlen]))
        request.delivered += delivered
    return 0


cdef int close_request(Conn* conn, OpenRequest* request) except -1:
    """Notify the requester if its backlog, which is empty now, has reached no subscriber."""
    cdef bytes subject
    cdef bytes reply
    if request.subjects != NULL and request.delivered == 0 and not conn.closed:
        subject, reply = <tuple>request.subjects
        notify(conn, subject, <int>len(subject), reply, <int>len(reply))
    return 0


cdef int notify(Conn* conn, const char* subject, int slen, const char* reply, int rlen) except -1:
    """Send the status, if the requester itself subscribes to the reply subject."""
    cdef Core* core = conn.core
    cdef Result* result
    cdef Sub** subs
    cdef size_t count
    cdef size_t i
    cdef bytes line
    cdef int cut = namespace_length(conn, reply, rlen) if conn.capabilities & RESTRICTED else 0
    enter_delivery(core)
    try:
        result = lookup_within(
            conn.account, reply, rlen, hash_bytes(reply, rlen, &core.hash_key), INBOX
        )
        if result == NULL:
            return 0
        # a cached result can have any size
        count = min(result.plain, <size_t>INBOX << 3)
        spend(core, count >> 3)
        subs = members(result)
        for i in range(count):
            if subs[i].conn == conn and (cut == 0 or is_own_inbox(subs[i])):
                line = b"HMSG %b %b %d %d\r\nNATS/1.0 503\r\nNats-Subject: %b\r\n\r\n\r\n" % (
                    reply[cut:rlen], (sid_of(subs[i]))[:subs[i].sid_len],
                    32 + slen, 32 + slen, subject[:slen],
                )
                queue_bytes(conn, line, len(line))
                break
    finally:
        exit_delivery(core)
    return 0
