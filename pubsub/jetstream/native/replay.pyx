# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Reads the messages of a log after a restart: compiled ``Contents.apply_messages``."""

from libc.stdint cimport uint32_t, uint64_t

from pubsub.jetstream.native.index_tail cimport IndexTail
from pubsub.jetstream.native.records cimport FIXED, UNCOUNTED, Record, checksum, read_record

cdef enum:
    # the kind, and the size without members: see ``store/files/positions.py``
    APPLIED = 13
    POSITION = FIXED + 28


cdef inline uint32_t number_at(const char* data) noexcept:
    cdef const unsigned char* at = <const unsigned char*>data
    return at[0] | at[1] << 8 | at[2] << 16 | <uint32_t>at[3] << 24


cdef inline bint is_position(const char* data, size_t size, uint32_t salt, uint32_t entry) noexcept:
    """Whether this is an undamaged position without members or flags, which the next replaces."""
    return (
        size >= POSITION and data[8] == APPLIED and data[9] == 0 and number_at(data) == POSITION
        and number_at(data + 12) == entry
        and number_at(data + 4) == checksum(salt, data + 8, POSITION - 8)
    )


def apply_messages(
    contents, bytes data not None, Py_ssize_t at, uint64_t place, uint32_t salt, uint64_t length,
    bint joined=False,
):
    """Apply a run of consecutive messages; return the offset of the first other entry. In the
    log of a replica, the run includes the positions between them.

    :param place: the place of the first byte of ``data``.
    :param length: the number of sequences in a block of the index.
    :param joined: whether sequences and numbers of entries may have gaps.
    """
    cdef IndexTail index = IndexTail()
    cdef const char* start = data
    cdef const char* end = start + len(data)
    cdef const char* next_entry = start + at
    cdef const char* entry
    cdef const char* position = NULL
    cdef uint64_t number = contents.entry
    cdef uint64_t time = contents.last_time
    cdef Record record
    if at < 0 or next_entry > end:
        return at
    index.begin(contents.index, length)
    try:
        while read_record(next_entry, end - next_entry, salt, &record):
            if joined and record.seq > index.last_seq:
                index.last_seq = record.seq - 1
            elif record.seq != index.last_seq + 1 or record.entry != <uint32_t>number:
                break
            entry = next_entry
            # the payload is the end of the record
            next_entry = record.headers + record.hlen + record.plen
            index.append(
                index.find(record.subject, record.slen), record.subject, record.slen,
                <uint32_t>(next_entry - entry - UNCOUNTED), place + (entry - start),
            )
            number += 1
            time = record.time
            if is_position(next_entry, end - next_entry, salt, <uint32_t>number):
                position = next_entry
                next_entry += POSITION
                number += 1
    finally:
        index.end()
        contents.entry = number
        contents.last_time = time
    if position != NULL:
        contents.apply_position(data, position - start, place, salt)
    return next_entry - start
