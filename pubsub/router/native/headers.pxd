# cython: language_level=3
from libc.stdint cimport uint64_t

from pubsub.router.native.types cimport Block, Conn, Core, Message

cdef bint names_trace(const char* payload, int hdr) noexcept nogil
cdef bint has_sampled_parent(const char* payload, int hdr) noexcept nogil
cdef Block* replace_headers(Message* m, bytes headers, char* digits) except NULL
cdef uint64_t starts_of(tuple patterns) except? 0
cdef bint matches_editors(Core* core, Message* m) noexcept
cdef bytes edit_headers(Conn* conn, Message* m, char* digits)
cdef bytes set_headers(Message* m, bytes headers, char* digits)


cdef inline uint64_t start_bit(const char* subject, int slen) noexcept nogil:
    """One of 64 bits for the first two bytes of a subject; all of them if it is shorter."""
    if slen < 2:
        return ~<uint64_t>0
    return <uint64_t>1 << ((<unsigned char>subject[0] * 5 + <unsigned char>subject[1]) & 63)


cdef inline bint concerns_editors(Core* core, Message* m) noexcept:
    """Whether the header editors get a message; there are some. Most messages need no call."""
    return (
        (m.hdr > 0 or core.edited_starts & start_bit(m.subject, m.slen) != 0)
        and matches_editors(core, m)
    )
