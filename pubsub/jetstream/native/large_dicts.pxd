# cython: language_level=3
from libc.stdint cimport uint64_t


cdef class Parts:
    # the parts by their numbers; none of them is empty
    cdef dict parts
    cdef Py_ssize_t size
    # the part that was used last, or None
    cdef dict recent
    cdef uint64_t recent_number
    cdef uint64_t number_of(self, key) except? 0
    cdef dict part(self, uint64_t number)
    cdef dict add_part(self, uint64_t number)
    cdef int grown(self, dict part) except -1
    cdef int shrunk(self, uint64_t number, dict part) except -1
    cdef object find(self, key, default)
    cdef int put(self, key, value) except -1
    cdef object take(self, key, default)


cdef class RangeParts(Parts):
    # the number of the part that was added last
    cdef uint64_t newest
    # the first part, or None if it is unknown, and where its first key was found
    cdef dict front
    cdef Py_ssize_t front_at
    cdef int compact(self, uint64_t number) except -1
    cpdef object first(self)


cdef class HashParts(Parts):
    # false as long as all keys are in one part
    cdef bint divided
