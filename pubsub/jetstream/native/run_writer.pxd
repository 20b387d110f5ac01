# cython: language_level=3
from libc.stdint cimport int64_t, uint64_t

from pubsub.jetstream.native.records cimport Record


cdef class RunWriter:
    cdef object store
    # An ``IndexTail`` and a ``LogTail``. Without their types, services do not depend on them.
    cdef object index
    cdef object log
    # whether these two hold fields of the store
    cdef bint is_open
    cdef uint64_t last_time
    cdef int64_t counted(self, Record* record) noexcept
    cdef int64_t append(self, Record* record) except -1
    cdef int end(self) except -1
