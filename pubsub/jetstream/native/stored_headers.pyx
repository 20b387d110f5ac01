# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Reads one header of many messages in a log: compiled ``streams/stored_headers.py``."""

from cpython.array cimport array
from libc.stdint cimport uint64_t
from libc.string cimport memchr, memcmp

from pubsub.jetstream.native.reader cimport RecordReader, give_back, take_reader
from pubsub.jetstream.native.records cimport UNCOUNTED, Record

cdef enum:
    # The number of messages and of bytes after which a call ends: about half a millisecond.
    MESSAGES = 1024
    BYTES = 1 << 20


cdef inline const char* end_of_line(const char* at, const char* end) noexcept:
    """The next CRLF; ``end`` if there is none."""
    while end - at >= 2:
        at = <const char*>memchr(at, c'\r', end - at - 1)
        if at == NULL:
            break
        if at[1] == c'\n':
            return at
        at += 1
    return end


cdef bytes value_of(Record* record, const char* name, Py_ssize_t length):
    """The value of the first header with a name; None if there is none."""
    cdef const char* end = record.headers + record.hlen
    cdef const char* stop = end_of_line(record.headers, end)
    cdef const char* line
    while stop != end:
        line = stop + 2
        stop = end_of_line(line, end)
        if stop - line <= length or memcmp(line, name, length) != 0:
            continue
        line += length
        if line[0] == c':':
            line += 1
            while line < stop and is_space(line[0]):
                line += 1
            while line < stop and is_space((stop - 1)[0]):
                stop -= 1
            return line[:stop - line]
    return None


cdef inline bint is_space(char c) noexcept:
    """Whether ``bytes.strip`` removes the character."""
    return c == c' ' or 9 <= c <= 13


def read_header(log, block, uint64_t start, Py_ssize_t at, uint64_t below, bytes name not None):
    """Read a header of the first messages in a part of a block, up to one that is damaged, distant
    or not written yet.

    :param block: has arrays as columns.
    :param start: the sequence at position 0.
    :param at: the first position.
    :param below: the sequence before which to stop.
    :return: the sequences, times and values of the messages in which the header is not empty, and
        the sequence to continue with.
    """
    cdef array subjects = block.subject, sizes = block.size, places = block.place
    cdef list seqs = [], times = [], values = []
    cdef Py_ssize_t end, stop, count = 0
    cdef size_t size, left = 0
    cdef RecordReader reader
    cdef Record record
    cdef bytes value
    if at < 0 or (subjects.itemsize, sizes.itemsize, places.itemsize) != (4, 4, 8):
        raise ValueError("the columns have another size")
    end = min(len(subjects), len(sizes), len(places))
    stop = at
    while stop < end and start + stop < below and count < MESSAGES and left < BYTES:
        if subjects.data.as_uints[stop]:
            count += 1
            left += <size_t>sizes.data.as_uints[stop] + UNCOUNTED
        stop += 1
    reader = take_reader(log)
    try:
        while at < stop:
            if subjects.data.as_uints[at]:
                size = <size_t>sizes.data.as_uints[at] + UNCOUNTED
                if (
                    not reader.read(places.data.as_ulonglongs[at], size, left, &record)
                    or record.seq != start + at
                ):
                    break
                left -= size
                value = value_of(&record, name, len(name))
                if value:
                    seqs.append(record.seq)
                    times.append(record.time)
                    values.append(value)
            at += 1
    finally:
        give_back(reader)
    return seqs, times, values, start + at
