# cython: language_level=3
from libc.stdint cimport uint32_t, uint64_t

from pubsub.jetstream.native.records cimport Record


cdef class RecordReader:
    cdef object log
    cdef uint32_t salt
    cdef char* data
    cdef size_t room
    # the contents of the buffer: segment number, offset in the segment, and length
    cdef uint64_t segment
    cdef uint64_t start
    cdef size_t length
    # the bytes of the messages that were read from this data
    cdef size_t used
    # the two bytes after the last record, which a CRLF has replaced
    cdef char* changed
    cdef char before[2]
    cdef int begin(self, object log) except -1
    cdef bint has(self, uint64_t place, size_t size) noexcept
    cdef bint read(self, uint64_t place, size_t size, size_t expected, Record* record) except -1
    cdef int copy(self, object message, Record* record) except -1
    cdef int make_room(self, size_t size) except -1
    cdef int fill(self, uint64_t place, size_t size, size_t expected) except -1

cdef RecordReader take_reader(object log)
cdef int give_back(RecordReader reader) except -1
