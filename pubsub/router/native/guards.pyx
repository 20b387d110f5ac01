# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""The twin of :mod:`pubsub.router.python.guards`. Each link must have the capability ``GUARDED``.

Python runs only for a destination that a stream stores, and for the requests of the guard.
"""

from cpython.bytes cimport PyBytes_AS_STRING
from libc.string cimport memchr, memcpy

from pubsub.errors import ReplyPermissionViolation
from pubsub.router.guards import response_subject

from pubsub.router.native.faults cimport report_fault
from pubsub.router.native.hashing cimport hash_bytes
from pubsub.router.native.literal_index cimport end_of_token
from pubsub.router.native.permissions cimport may_publish
from pubsub.router.native.text cimport starts_with
from pubsub.router.native.turns cimport spend_all
from pubsub.router.native.types cimport Conn, Message

cdef enum:
    # Bytes of the subject of a Response Topic that is converted here.
    SHORT_TOPIC = 512


cdef class NativeGuard:
    """The attributes of an ``IPublishGuard``, with checked types, for one link."""

    def __cinit__(self, source):
        self.source = source
        self.requests = tuple(map(bytes, source.requests))
        for request in self.requests:
            if len(request) <= TELLING:
                raise ValueError(f"the request {request!r} of a guard is too short")
            self.telling |= 1 << (request[TELLING] & 31)
        self.root, self.version = source.stored.root, source.stored.version
        if self.root is None or self.version is None or len(self.version) != 1:
            raise TypeError("a guard needs StoredSubjects")


cdef bint matches(dict node, const char* subject, int slen, int start, int* compared) except -1:
    """Whether the tokens from ``start`` match below a node. A stream's subject has at most 256
    tokens, which bounds the recursion.

    :param compared: rises to the end of the last token on which the result depends.
    """
    cdef int end = end_of_token(subject, slen, start)
    if b">" in node:
        return True
    compared[0] = max(compared[0], end)
    child, star = node.get(<bytes>subject[start:end]), node.get(b"*")
    if end == slen:
        return (child is not None and None in child) or (star is not None and None in star)
    if child is not None and child is not star and matches(child, subject, slen, end + 1, compared):
        return True
    return star is not None and matches(star, subject, slen, end + 1, compared)


cdef bint is_stored(NativeGuard self, const char* subject, int slen) except -1:
    """The twin of ``StoredSubjects.includes``."""
    cdef int compared = 0
    if starts_with(subject, slen, b"_INBOX", 6) or starts_with(subject, slen, b"_R_.", 4):
        return False
    if matches(self.root, subject, slen, 0, &compared):
        return True
    if compared < slen and compared < FREE_PREFIX:
        self.free_in, self.free_len = self.version[0], compared + 1
        self.is_line_free = False
        memcpy(self.free, subject, compared + 1)
    return False


cdef bint refuses(Conn* conn, const char* subject, int slen) except -1:
    """Whether the link may not have answers sent to a subject; if so, report that."""
    # A predicate may have changed the link.
    if conn.guard == NULL or conn.publish_check == NULL or is_known_free(conn, subject, slen):
        return False
    if not is_stored(<NativeGuard>conn.guard, subject, slen) or may_publish(
        conn, subject, slen, hash_bytes(subject, slen, &conn.core.hash_key)
    ):
        return False
    report_fault(conn, ReplyPermissionViolation(subject[:slen]))
    return True


cdef int convert_topic(const char* topic, int size, char* subject) noexcept:
    """Write the subject of a topic without escapes; return its length, or 0 for other topics."""
    cdef int i
    cdef int n = 0
    cdef char c
    if 2 * size + 1 > SHORT_TOPIC:
        return 0
    for i in range(size + 1):
        c = topic[i] if i < size else c'/'
        if <unsigned char>c <= c' ' or c in b"%*>":
            return 0
        if c == c'.' or (c == c'/' and (i == 0 or topic[i - 1] == c'/')):
            subject[n] = c'/'
            n += 1
        if i < size:
            subject[n] = c'.' if c == c'/' else c'/' if c == c'.' else c
            n += 1
    return n


cdef bint refuses_topic(Conn* conn, const char* value, int size) except -1:
    """The same as :c:func:`refuses` for the value of ``Nmqtt-Response``."""
    cdef char converted[SHORT_TOPIC]
    cdef bytes subject
    if size and value[size - 1] == c'\r':
        size -= 1
    cdef int length = convert_topic(value, size, converted) if size else 0
    if length:
        return refuses(conn, converted, length)
    subject = response_subject(<bytes>value[:size])
    return refuses(conn, subject, <int>len(subject))


cdef inline bint is_space(char c) noexcept:
    return c == c' ' or c'\t' <= c <= c'\r'


cdef bint refuses_target(Conn* conn, const char* value, const char* end) except -1:
    """The same as :c:func:`refuses` for the first word of ``Nats-Schedule-Target``."""
    cdef int size = 0
    while value < end and is_space(value[0]):
        value += 1
    while value + size < end and not is_space(value[size]):
        size += 1
    return size > 0 and refuses(conn, value, size)


cdef bint is_listed_request(NativeGuard self, const char* p, int n) noexcept:
    """Whether ``api_request`` of a subject begins with one of the guard's requests."""
    cdef int at = 10 if starts_with(p, n, b"$MQTT.pub.", 10) else 0
    if not starts_with(p + at, n - at, b"$JS.", 4):
        return False
    at += 3
    if not starts_with(p + at, n - at, b".API.", 5):
        at = end_of_token(p, n, at + 1)
        if not starts_with(p + at, n - at, b".API.", 5):
            return False
    at += 5
    for request in self.requests:
        if starts_with(p + at, n - at, PyBytes_AS_STRING(request), <int>len(<bytes>request)):
            return True
    return False


cdef bint violates_guard(Conn* conn, Message* m) except -1:
    """Whether the guard refuses a message; if so, that has been reported."""
    # an own reference: a predicate may change the link's guard
    cdef NativeGuard self = <NativeGuard>conn.guard
    cdef int hdr = m.hdr if m.hdr > 0 else 0
    cdef const char* end = m.payload + hdr
    cdef const char* line = <const char*>memchr(m.payload, c'\n', hdr) if hdr else NULL
    cdef const char* stop
    cdef int size
    cdef bint is_asked = m.subject[0] == c'$' and is_listed_request(self, m.subject, m.slen)
    if m.rlen and refuses(conn, m.reply, m.rlen):
        return True
    # These names have more bytes than this.
    while line != NULL and end - line > 15:
        line += 1
        stop = <const char*>memchr(line, c'\n', end - line)
        size = <int>((end if stop == NULL else stop) - line)
        if starts_with(line, size, b"Nmqtt-Response:", 15):
            if refuses_topic(conn, line + 15, size - 15):
                return True
        elif starts_with(line, size, b"Nats-Schedule-Target:", 21):
            if refuses_target(conn, line + 21, end):
                return True
        elif starts_with(line, size, b"Nats-Schedule-Source:", 21):
            is_asked = True
        line = stop
    if not is_asked:
        return False
    spend_all(conn.core)
    return not self.source.admit(
        <object>conn.handler, <bytes>m.subject[:m.slen], <bytes>m.reply[:m.rlen],
        <bytes>m.payload[:hdr], <bytes>m.payload[hdr:m.size],
    )
