# cython: language_level=3
from libc.stdint cimport uint64_t

from pubsub.jetstream.native.index_parts cimport BlockFields
from pubsub.jetstream.native.reader cimport RecordReader
from pubsub.jetstream.native.records cimport Record


cdef class StoredRecords:
    cdef object store
    # the packed messages by their places, if they are in memory
    cdef object messages
    cdef bint in_memory
    cdef RecordReader reader
    # the index, and the block that was used last, which is not frozen
    cdef object index
    cdef BlockFields block
    cdef uint64_t number
    # the block that ``locate`` has used last, which may be frozen
    cdef BlockFields located
    cdef uint64_t located_number
    cdef int begin(self) except -1
    cdef int end(self) except -1
    cdef bint enter(self, uint64_t seq) except -1
    cdef uint64_t first_between(self, uint64_t seq, uint64_t last) except? 0
    cdef bint read(self, uint64_t seq, size_t messages, Record* record) except -1
    cdef size_t locate(self, uint64_t seq, uint64_t* place) except? 0
    cdef bint read_among(self, list seqs, Py_ssize_t at, Record* record) except -1
