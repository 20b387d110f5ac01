# cython: language_level=3
from cpython.list cimport PyList_GET_ITEM
from cpython.ref cimport PyObject
from libc.stdint cimport uint32_t
from libc.string cimport memchr

from pubsub.router.native.text cimport starts_with
from pubsub.router.native.types cimport Conn, Message

cdef enum:
    # Bytes of a prefix that a link remembers.
    FREE_PREFIX = 64
    # The offset of a byte in which the guard's requests differ from pulls and most others.
    TELLING = 9


cdef class NativeGuard:
    cdef object source
    cdef tuple requests
    # a bit for the byte at TELLING of each request, by its lowest five bits
    cdef uint32_t telling
    # those of ``StoredSubjects``
    cdef dict root
    cdef list version
    # No stream stores a subject that begins with ``free``, while this is the item of ``version``.
    cdef object free_in
    cdef int free_len
    cdef char free[FREE_PREFIX]
    # whether the reply subject of the link's cached line begins with ``free``
    cdef bint is_line_free

cdef bint violates_guard(Conn* conn, Message* m) except -1


cdef inline bint is_current(Conn* conn) noexcept:
    """Whether the streams are still those for which the link has found its free prefix."""
    return (
        <PyObject*>(<NativeGuard>conn.guard).free_in
        == PyList_GET_ITEM((<NativeGuard>conn.guard).version, 0)
    )


cdef inline bint is_known_free(Conn* conn, const char* subject, int slen) noexcept:
    """Whether a destination needs no look-up. A client's inboxes share their first tokens."""
    cdef int i
    if starts_with(subject, slen, b"_INBOX", 6):
        return True
    if slen < (<NativeGuard>conn.guard).free_len or not is_current(conn):
        return False
    for i in range((<NativeGuard>conn.guard).free_len):
        if subject[i] != (<NativeGuard>conn.guard).free[i]:
            return False
    return True


cdef inline bint has_free_reply(Conn* conn, const char* line) noexcept:
    """The same for the reply subject of the link's cached line, which is no ``_INBOX``."""
    if (<NativeGuard>conn.guard).is_line_free and is_current(conn):
        return True
    (<NativeGuard>conn.guard).is_line_free = is_known_free(
        conn, line + conn.line_reply, conn.line_rlen
    )
    return (<NativeGuard>conn.guard).is_line_free


cdef inline bint may_be_listed(Conn* conn, const char* p, int n) noexcept:
    """False for most subjects that are no request of the guard: acknowledgements, pulls, keys."""
    if p[0] != c'$' or n <= 8 + TELLING:
        return False
    if starts_with(p, n, b"$JS.API.", 8):
        return (<NativeGuard>conn.guard).telling >> (p[8 + TELLING] & 31) & 1
    if starts_with(p, n, b"$JS.ACK.", 8):
        # a domain may have that name
        return starts_with(p + 8, n - 8, b"API.", 4)
    return p[1] == c'J' or p[1] == c'M'


cdef inline bint may_have_listed_header(const char* p, int n) noexcept:
    """False for most headers without ``Nmqtt-Response`` or a name with ``Nats-Schedule-``."""
    # The first byte begins the version, and those names have more than 14.
    cdef const char* last = p + n - 14
    while last - p > 1:
        p = <const char*>memchr(p + 1, c'N', last - p - 1)
        if p == NULL:
            return False
        if p[1] == c'm' or (p[5] == c'S' and p[6] == c'c'):
            return True
    return False


cdef inline bint concerns_guard(Conn* conn, Message* m) noexcept:
    """Whether a message needs :c:func:`violates_guard`."""
    return (
        may_be_listed(conn, m.subject, m.slen)
        or (m.rlen and not is_known_free(conn, m.reply, m.rlen))
        or (m.hdr > 14 and may_have_listed_header(m.payload, m.hdr))
    )
