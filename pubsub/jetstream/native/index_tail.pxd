# cython: language_level=3
from libc.stdint cimport int64_t, uint32_t, uint64_t

from pubsub.jetstream.native.index_parts cimport BlockFields
from pubsub.jetstream.native.subjects cimport Subject, SubjectTable


cdef class IndexTail:
    cdef object index
    cdef SubjectTable subjects
    cdef BlockFields block
    # the subject of the last message, or NULL
    cdef Subject* recent
    # the number of sequences in a block
    cdef uint64_t length
    # the first sequence and the columns of the block
    cdef uint64_t start
    cdef uint32_t room
    # one of these two is NULL
    cdef uint32_t* numbers
    cdef uint64_t* wide_numbers
    cdef uint32_t* preceding
    cdef uint32_t* sizes
    cdef uint64_t* places
    # fields of the index, which ``end`` writes back
    cdef uint64_t first_seq
    cdef uint64_t last_seq
    cdef uint64_t messages
    cdef uint64_t size
    cdef int begin(self, object index, uint64_t length=*) except -1
    cdef int end(self) except -1
    cdef Subject* find(self, const char* subject, int length, uint32_t h=*) noexcept
    cdef bytes text_of(self, Subject* known)
    cdef int enter_block(self, uint64_t seq) except -1
    cdef int append(
        self, Subject* known, const char* subject, int length, uint32_t size, uint64_t place
    ) except -1


cdef inline int64_t memory_bound(size_t counted, bint adds) noexcept:
    """At most what a message takes if it adds more than a row. When such bounds have used up the
    room in the budget, ``Space`` measures again."""
    return <int64_t>counted + 512 if adds else 0
