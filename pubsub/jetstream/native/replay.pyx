# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Reads the messages of a log after a restart: compiled ``Contents.apply_messages``."""

from libc.stdint cimport uint32_t, uint64_t

from pubsub.jetstream.native.index_tail cimport IndexTail
from pubsub.jetstream.native.records cimport FIXED, UNCOUNTED, Record, checksum, read_record

cdef enum:
    # kinds and a flag: see ``store/files/records.py``
    PROGRESS_CHANGED = 10
    SYNCED = 11
    APPLIED = 13
    ALL_SYNCED = 2
    # the size of a mark, and of a position without members: see ``store/files/positions.py``
    MARK = FIXED + 8
    POSITION = FIXED + 28


cdef inline uint32_t number_at(const char* data) noexcept:
    cdef const unsigned char* at = <const unsigned char*>data
    return at[0] | at[1] << 8 | at[2] << 16 | <uint32_t>at[3] << 24


cdef inline uint64_t long_at(const char* data) noexcept:
    return number_at(data) | <uint64_t>number_at(data + 4) << 32


cdef size_t size_of(const char* data, size_t left, uint32_t salt, uint32_t entry) noexcept:
    """The size of an undamaged entry with this number and without headers; otherwise 0."""
    if left < FIXED or data[9] & ~ALL_SYNCED or number_at(data + 12) != entry:
        return 0
    cdef size_t size = number_at(data)
    if size < FIXED or size > left or number_at(data + 4) != checksum(salt, data + 8, size - 8):
        return 0
    return size


def apply_messages(
    contents, bytes data not None, Py_ssize_t at, uint64_t place, uint32_t salt, uint64_t length,
    bint joined=False,
):
    """Apply a run of consecutive messages; return the offset of the first other entry. The run
    includes what most commits add: marks, the progress of consumers, and positions of a replica.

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
    cdef size_t size, text
    if at < 0 or next_entry > end:
        return at
    index.begin(contents.index, length)
    try:
        while True:
            entry = next_entry
            if read_record(entry, end - entry, salt, &record):
                if joined and record.seq > index.last_seq:
                    index.last_seq = record.seq - 1
                elif record.seq != index.last_seq + 1 or record.entry != <uint32_t>number:
                    break
                # the payload is the end of the record
                size = record.headers + record.hlen + record.plen - entry
                index.append(
                    index.find(record.subject, record.slen), record.subject, record.slen,
                    <uint32_t>(size - UNCOUNTED), place + (entry - start),
                )
                time = record.time
            else:
                size = 0 if joined else size_of(entry, end - entry, salt, <uint32_t>number)
                if not size:
                    break
                text = FIXED + (number_at(entry + 8) >> 16)
                if entry[8] == PROGRESS_CHANGED and text <= size:
                    contents.consumers.apply_changes(entry[FIXED:text], entry[text:size])
                elif (
                    entry[8] == SYNCED and size == MARK and text == FIXED
                    and long_at(entry + FIXED) <= index.last_seq
                ):
                    if position != NULL:
                        contents.apply_position(data, position - start, place, salt)
                        position = NULL
                    contents.apply_mark(
                        long_at(entry + 16), long_at(entry + 24), place + (entry - start), size
                    )
                elif entry[8] == APPLIED and size == POSITION and not entry[9]:
                    # it has no members or flags, so the next one replaces it
                    position = entry
                else:
                    break
            next_entry += size
            number += 1
    finally:
        index.end()
        contents.entry = number
        contents.last_time = time
    if position != NULL:
        contents.apply_position(data, position - start, place, salt)
    return next_entry - start
