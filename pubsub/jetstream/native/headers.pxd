# cython: language_level=3
from libc.stdint cimport int64_t, uint64_t

# The value of a header; its length is 0 if the header is missing.
cdef struct HeaderValue:
    const char* text
    int length

# The instructions in a publisher's headers. A length or flag of 0 stands for a missing header.
cdef struct Wishes:
    const char* message_id
    const char* stream
    int message_id_length
    int stream_length
    # the last sequence of the stream, and of the subject, that the publisher expects
    bint has_last_seq
    bint has_last_subject_seq
    uint64_t last_seq
    uint64_t last_subject_seq
    # whether the message replaces the earlier ones of its subject
    bint rolls_up
    # the atomic batch of the message, and its number in the batch
    const char* batch_id
    int batch_id_length
    bint has_batch_number
    uint64_t batch_number
    # whether the batch ends with the message
    bint commits
    # whether there are instructions that do not concern the batch
    bint others
    bint is_marker
    HeaderValue ttl
    # the pattern of a schedule, and the subject of its messages
    HeaderValue schedule
    HeaderValue target
    # what the message adds to a counter: at most 18 digits
    bint has_increment
    int64_t increment

cdef bint read_wishes(const char* block, int length, Wishes* wishes) noexcept nogil
