# cython: language_level=3
from pubsub.router.native.types cimport Conn, Message, Sub


cdef class NativeRestriction:
    cdef object source
    cdef bytes inbox
    cdef tuple allowed
    cdef tuple denied
    cdef tuple plain_headers

cdef bint is_labelled(const char* p, int n) noexcept nogil
cdef bint is_from_restricted(Conn* origin, Message* m) noexcept
cdef bint forbids_rename(Conn* origin, Message* m, bytes subject) except -1
cdef object judge(Conn* conn, Message* m, const char* written, int wlen)
cdef bytes in_namespace(Conn* conn, const char* subject, int slen)
cdef int namespace_length(Conn* conn, const char* subject, int slen) noexcept
cdef bint is_own_inbox(Sub* sub) noexcept
cdef bint is_visible(Sub* sub, Message* m) noexcept
