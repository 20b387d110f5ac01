# cython: language_level=3
cimport cython
from cpython.ref cimport PyObject
from libc.stdint cimport uint32_t, uint64_t

cdef enum:
    # The sequences of a page: few enough that a single remaining message holds only 200 bytes.
    PAGE = 32


@cython.final
cdef class Sequences:
    # the items are those from ``start`` to before ``end``
    cdef uint64_t* items
    cdef size_t start
    cdef size_t end
    cdef size_t room
    cpdef append(self, uint64_t seq)
    cpdef uint64_t popleft(self) except? 0
    cdef list first(self, size_t most)


@cython.final
cdef class Page:
    cdef uint32_t live
    cdef uint32_t counts[PAGE]


@cython.final
cdef class Counts:
    cdef dict pages
    cdef Py_ssize_t live
    # the page that was used last, or None
    cdef Page page
    cdef uint64_t number
    cdef uint32_t at(self, uint64_t seq) except? 0xFFFFFFFF
    cdef int put(self, uint64_t seq, uint32_t count) except -1


# The bytes of its key follow. It owns a reference to its value.
cdef struct Item:
    PyObject* value
    uint32_t hash
    uint32_t size


@cython.final
cdef class Texts:
    # open addressing, with ``mask + 1`` places of which a third at least is NULL
    cdef Item** places
    cdef size_t mask
    cdef size_t count
    cdef Item** find(self, bytes key) except NULL
    cdef int resize(self, size_t size) except -1


cdef class QueueFields:
    cdef public Sequences waiting
    cdef public uint64_t cursor, dropped, max_queued, progress_seq
    cdef public uint64_t expiry, number, offline_since, record_seq, since
    cdef public double connected, due
    cdef public bint ended


cdef inline size_t length(Sequences seqs) noexcept:
    return 0 if seqs is None else seqs.end - seqs.start


cdef list filters_for(Texts tables, dict shapes, bytes subject)
