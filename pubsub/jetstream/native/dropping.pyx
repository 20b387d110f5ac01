# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Applies the removals in a hint: the compiled version of ``Contents.drop_all``."""

from libc.stdint cimport uint32_t, uint64_t

from pubsub.jetstream.native.columns cimport Column, close_column, number_in, open_column
from pubsub.jetstream.native.index_parts cimport (
    BlockFields, any_rows_before, is_thin, place_of, size_of, subject_of, vacate,
)
from pubsub.jetstream.native.records cimport FIXED, checksum

cdef enum:
    # the kind, and the size of a range in its payload: see ``store/files/records.py``
    REMOVED = 3
    RANGE = 16


cdef inline uint64_t number_at(const char* data, int size) noexcept:
    cdef uint64_t value = 0
    cdef int i
    for i in range(size):
        value |= <uint64_t>(<unsigned char>data[i]) << (8 * i)
    return value


cdef size_t removal_size(const char* data, size_t size, uint32_t salt) noexcept:
    """The length of an undamaged entry of the kind REMOVED; 0 for anything else."""
    cdef size_t length
    if size < FIXED or data[8] != REMOVED or number_at(data + 9, 3):
        return 0
    length = number_at(data, 4)
    if length < FIXED or length > size or (length - FIXED) % RANGE:
        return 0
    return length if checksum(salt, data + 8, length - 8) == number_at(data + 4, 4) else 0


cdef bint has_message(BlockFields block, Py_ssize_t row, Py_ssize_t end) except -1:
    """Whether one of some rows of a block, which may be frozen, has a message."""
    cdef Column subjects
    open_column(&subjects, block.subject)
    end = min(end, subjects.length)
    while row < end and not number_in(&subjects, row):
        row += 1
    close_column(&subjects)
    return row < end


cdef int drop(object index, dict live, BlockFields block, uint64_t at, uint64_t last) except -1:
    """Remove the messages in a range of positions; return whether there were any."""
    cdef Py_ssize_t first = any_rows_before(block, at), end = any_rows_before(block, last + 1), row
    cdef uint64_t count = 0, total = 0, size = 0, segment = 0
    if block.frozen:
        if not has_message(block, first, end):
            return False
        block.thaw()
    for row in range(first, min(end, <Py_ssize_t>block.room)):
        if subject_of(block, row):
            if size and place_of(block, row) >> 32 != segment:
                live[segment] -= size
                size = 0
            segment = place_of(block, row) >> 32
            size += size_of(block, row)
            total += size_of(block, row)
            count += 1
            vacate(block, row)
    if count:
        live[segment] -= size
        index.messages -= count
        index.size -= total
    return count != 0


def drop_removed(index, bytes data not None, Py_ssize_t at, uint32_t salt, uint64_t length):
    """Apply consecutive entries of the kind REMOVED; return the offset of the first other one.

    :param length: the number of sequences in a block of the index.
    """
    cdef const char* start = data
    cdef dict blocks = index._blocks, live = index.live
    cdef uint64_t seq, last, number, last_seq = index.last_seq
    cdef BlockFields block
    cdef Py_ssize_t end
    while 0 <= at < len(data):
        end = at + removal_size(start + at, len(data) - at, salt)
        if end == at:
            break
        at += FIXED
        while at < end:
            # later messages were removed before the hint got their columns
            seq, last = number_at(start + at, 8), min(number_at(start + at + 8, 8), last_seq)
            while seq <= last:
                number = seq // length
                block = blocks.get(number)
                if (
                    block is not None
                    and drop(index, live, block, seq % length, last - number * length)
                    and is_thin(block) and number != last_seq // length
                ):
                    index._shrink(number)
                seq = (number + 1) * length
            at += RANGE
    return at
