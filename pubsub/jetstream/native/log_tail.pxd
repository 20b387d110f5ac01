# cython: language_level=3
from cpython.array cimport array
from libc.stdint cimport uint32_t, uint64_t

from pubsub.jetstream.native.records cimport Record


cdef class LogTail:
    cdef object log
    cdef bytearray buffer
    # the buffer: its data, the bytes in use, and its size
    cdef char* data
    cdef size_t used
    cdef size_t room
    # the place in the log where the buffer begins
    cdef uint64_t place
    cdef uint64_t entry
    cdef uint32_t salt
    cdef int first_flags
    cdef int begin(self, object store, size_t expected) except -1
    cdef int end(self) except -1
    cdef size_t counted(self, Record* record) noexcept
    cdef uint64_t prepare(self, Record* record) except? 0
    cdef uint64_t reserve(self, size_t size) except 0
    cdef void append(self, Record* record) noexcept


cdef class MemoryTail(LogTail):
    cdef list messages
    cdef array vacant
