# cython: language_level=3
"""The twin of :mod:`pubsub.router.on_behalf` and :mod:`pubsub.router.python.on_behalf`."""

from libc.string cimport memchr

from pubsub.router.native.headers cimport replace_headers
from pubsub.router.native.prefixes cimport monotonic_of, prefix_length
from pubsub.router.native.restrictions cimport forbids_rename
from pubsub.router.native.text cimport starts_with
from pubsub.router.native.types cimport COUNTED, ON_BEHALF, Account, Block, Conn, Message

cdef extern from "string.h" nogil:
    void* memmem(const void* text, size_t size, const void* wanted, size_t wanted_size)

cdef enum Control:
    NO_CONTROL = 0
    API_REQUEST = 1
    OTHER_CONTROL = 2


cdef inline bint is_token(const char* p, int n, const char* token, int length) noexcept nogil:
    """Whether this is the first token of a subject."""
    return starts_with(p, n, token, length) and (n == length or p[length] == c'.')


cdef inline Control control_of(const char* p, int n) noexcept nogil:
    cdef const char* dot
    if not starts_with(p, n, b"$JS.", 4):
        return API_REQUEST if starts_with(p, n, b"$SYS.REQ.", 9) else NO_CONTROL
    p += 4
    n -= 4
    if (
        is_token(p, n, b"ACK", 3) or is_token(p, n, b"FC", 2) or is_token(p, n, b"SNAPSHOT", 8)
        or is_token(p, n, b"EVENT", 5)
    ):
        return OTHER_CONTROL
    if is_token(p, n, b"API", 3):
        return API_REQUEST
    dot = <const char*>memchr(p, c'.', n)
    if dot != NULL and dot != p and is_token(dot + 1, n - <int>(dot + 1 - p), b"API", 3):
        return API_REQUEST
    return NO_CONTROL


cdef inline int prefixes_length(const char* p, int n) noexcept nogil:
    """The length of all prefixes of gateways in front of a subject."""
    cdef int start = 0
    while prefix_length(p + start, n - start):
        start += prefix_length(p + start, n - start)
    return start


cdef inline bint has_forged_reply(Message* m) noexcept nogil:
    """Whether the answer to another server's message would be a request or an acknowledgement."""
    if m.rlen == 0:
        return False
    cdef int start = prefixes_length(m.reply, m.rlen)
    if m.reply[start] != c'$':
        return False
    if control_of(m.reply + start, m.rlen - start) == API_REQUEST:
        return True
    if not starts_with(m.reply + start, m.rlen - start, b"$JS.", 4):
        return False
    start = prefixes_length(m.subject, m.slen)
    return control_of(m.subject + start, m.slen - start) != NO_CONTROL


cdef inline bint is_own_request(Message* m) noexcept nogil:
    cdef int start = prefixes_length(m.reply, m.rlen)
    return (
        m.rlen != 0 and not starts_with(m.reply + start, m.rlen - start, b"$JS.", 4)
        and (m.hdr <= 0 or memmem(m.payload, m.hdr, b"\nDead-Letter-Stream:", 20) == NULL)
        and (m.hdr <= 0 or memmem(m.payload, m.hdr, b"\nSent-On-Behalf:", 16) == NULL)
    )


cdef inline bint is_on_behalf(Conn* origin, Message* m) noexcept:
    """Whether a message must not get a control subject in place of its present one."""
    if not (m.answer or m.gateway_flags & ON_BEHALF) and (
        m.via != NULL or (origin != NULL and origin.capabilities & COUNTED) or is_own_request(m)
    ):
        return False
    return control_of(m.subject, m.slen) == NO_CONTROL


cdef inline bint needs_mark(Message* m) noexcept nogil:
    """Whether another server would take a message on a user's behalf for a request."""
    if m.rlen == 0 or not (m.answer or m.gateway_flags & ON_BEHALF) or not is_own_request(m):
        return False
    cdef int start = prefixes_length(m.subject, m.slen)
    return (
        control_of(m.subject + start, m.slen - start) == NO_CONTROL
        and not starts_with(m.subject + start, m.slen - start, b"_R_.", 4)
    )


cdef inline Block* add_mark(Message* m, char* digits) except NULL:
    """Give a copy of a message the mark, as :c:func:`replace_headers` does."""
    cdef bytes headers = <bytes>m.payload[:m.hdr] if m.hdr > 0 else b"NATS/1.0\r\n\r\n"
    status, _, rest = headers.partition(b"\r\n")
    return replace_headers(m, status + b"\r\nSent-On-Behalf: 1\r\n" + rest, digits)


cdef inline int report_request(Account* account, Message* m, bytes subject) except -1:
    """Log that a message was dropped, since it would have led to one on ``subject``; return 0."""
    (<object>account.core.router).long_lines.report_request(
        <object>account.name, <bytes>m.subject[:m.slen], subject, monotonic_of(account.core)
    )
    return 0


cdef inline bint drops_renamed(Account* account, Conn* origin, Message* m, bytes subject) except -1:
    """Whether a message is dropped instead of getting ``subject``, which is None for the same."""
    if subject is None or control_of(subject, <int>len(subject)) == NO_CONTROL:
        return False
    if not (is_on_behalf(origin, m) or forbids_rename(origin, m, subject)):
        return False
    report_request(account, m, subject)
    return True
