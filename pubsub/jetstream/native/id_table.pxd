# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
from libc.stdint cimport uint32_t, uint64_t

from pubsub.jetstream.native.chains cimport Pages

cdef struct Row:
    uint64_t seq
    uint64_t time
    # the number of the next row of its bucket, which is lower
    uint64_t older
    uint32_t hash
    # where its id ends in the text of its page
    uint32_t end

cdef struct RowPage:
    Row* rows
    char* text
    # the rows and the bytes that are allocated
    uint32_t room
    uint32_t text_room


cdef class IdTable:
    # A ring of ``slots`` pages, a power of two or 0. Those without a row are all zero.
    cdef RowPage* pages
    cdef size_t slots
    # the bytes that these pages have allocated
    cdef size_t allocated
    # The rows have the numbers from ``start``, which is not 0, up to the one before ``end``. A
    # lower number ends a chain, so a row expires without a search for its bucket.
    cdef uint64_t start
    cdef uint64_t end
    # The newest row of each bucket; see ``bucket_of``. There is a bucket if there is a row.
    cdef Pages heads
    cdef uint32_t size
    cdef uint32_t mask

    cdef uint64_t row_of(self, bytes message_id) except? 0
    cdef int append(self, bytes message_id, uint64_t seq, uint64_t time) except -1
