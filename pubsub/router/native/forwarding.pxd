# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""The rules that decide to which other servers a message may go, given where it came from."""

from libc.string cimport memcmp

from pubsub.router.native.types cimport (
    LEAF_KIND, RETURNED, ROUTE_KIND, SERVER, SHADOW, SUPERCLUSTER, Conn, Message, Sub,
)


cdef inline bint is_server(Sub* sub) noexcept:
    return sub.conn != NULL and sub.conn.capabilities & SERVER


cdef inline bint is_equal(const char* a, int alen, const char* b, int blen) noexcept:
    return alen == blen and memcmp(a, b, alen) == 0


cdef inline bint is_from_cluster(Conn* origin, Message* m, const char* cluster, int length) noexcept:
    """Whether a message came from a leaf node of that cluster."""
    cdef bytes theirs
    if length == 0 or origin == NULL or m.via != NULL:
        # A message that an account imported through a service was not published there.
        return False
    if origin.kind == ROUTE_KIND:
        return is_equal(m.origin, m.olen, cluster, length)
    if origin.kind == LEAF_KIND and origin.peer_origin != NULL:
        theirs = <bytes>origin.peer_origin
        return is_equal(<char*>theirs, <int>len(theirs), cluster, length)
    return False


cdef inline bint from_hub(Conn* origin, Conn* hub) noexcept:
    """Whether a message came from that hub, or from one that may be the same."""
    cdef bytes theirs
    cdef bytes named
    if origin == NULL or origin.kind != LEAF_KIND or not origin.spoke or not hub.spoke:
        return False
    if origin.peer_origin == NULL or hub.peer_origin == NULL:
        return True
    theirs, named = <bytes>origin.peer_origin, <bytes>hub.peer_origin
    return theirs == named


cdef inline bint is_echo(Conn* origin, Message* m, Sub* sub) noexcept:
    """Whether a message would return to its cluster, or reach an isolated leaf from another leaf.

    An imported message may return, since that cluster has it in another account only; but not to
    the hub that it came from: with imports at both ends there would be a loop. (nats-server:
    ``isLeafEcho``.)
    """
    cdef bytes theirs
    if sub.conn.isolated and origin != NULL and m.via == NULL:
        if origin.kind == LEAF_KIND or m.olen:
            return True
    if m.via != NULL or sub.role == SHADOW:
        return from_hub(origin, sub.conn)
    if sub.conn.peer_origin == NULL:
        return False
    theirs = <bytes>sub.conn.peer_origin
    return is_from_cluster(origin, m, <char*>theirs, <int>len(theirs))


cdef inline bint is_service_answer(Message* m) noexcept:
    return m.slen >= 4 and memcmp(m.subject, b"_R_.", 4) == 0


cdef inline bint accepts_plain(Conn* origin, Sub* sub, Message* m) noexcept:
    """Whether a message goes to the server of a plain subscription."""
    cdef Conn* dest = sub.conn
    if dest.kind == ROUTE_KIND:
        if origin == NULL:
            return True
        if origin.kind == ROUTE_KIND:
            return origin.worker != dest.worker or m.answer or m.gateway_flags & RETURNED
        return not (origin.kind == LEAF_KIND and origin.spoke)
    if dest.kind == LEAF_KIND:
        if dest == origin or (sub.role == SHADOW and m.via != NULL):
            # What an account imported as a service it does not export as a stream.
            return False
        return (
            origin == NULL or origin.kind != ROUTE_KIND or not dest.spoke or m.answer
            or is_service_answer(m)
        )
    return False


cdef inline bint is_for_gateways(Conn* origin, Message* m) noexcept:
    """Whether this server sends the message to other clusters, not the server it came from."""
    if origin == NULL or m.via != NULL:
        return True
    if not origin.capabilities & SUPERCLUSTER:
        return True
    return m.gateway_flags & RETURNED and not is_service_answer(m)
