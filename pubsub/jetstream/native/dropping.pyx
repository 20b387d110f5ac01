# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Applies the removals in a hint: the compiled version of ``Contents.drop_all``."""

from cpython.array cimport array
from libc.stdint cimport uint32_t, uint64_t

from pubsub.jetstream.native.index_parts cimport BlockFields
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


cdef int drop(object index, dict blocks, dict live, uint64_t seq, uint64_t length) except -1:
    """The same as ``index.drop``."""
    cdef BlockFields block = blocks.get(seq // length)
    cdef uint32_t at = seq % length
    cdef array subjects, sizes, places
    if block is None or at >= block.room:
        return 0
    if block.frozen:
        if not block.subject[at]:
            return 0
        block.thaw()
    subjects, sizes, places = block.subject, block.size, block.place
    if subjects.data.as_uints[at]:
        subjects.data.as_uints[at] = 0
        block.version += 1
        block.live -= 1
        index.messages -= 1
        index.size -= sizes.data.as_uints[at]
        live[places.data.as_ulonglongs[at] >> 32] -= sizes.data.as_uints[at]
    return 0


def drop_removed(index, bytes data not None, Py_ssize_t at, uint32_t salt, uint64_t length):
    """Apply consecutive entries of the kind REMOVED; return the offset of the first other one.

    :param length: the number of sequences in a block of the index.
    """
    cdef const char* start = data
    cdef dict blocks = index._blocks, live = index.live
    cdef uint64_t seq, last, last_seq = index.last_seq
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
                drop(index, blocks, live, seq, length)
                seq += 1
            at += RANGE
    return at
