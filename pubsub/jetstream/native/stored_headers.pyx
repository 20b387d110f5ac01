# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Reads headers of many messages in a log: compiled ``streams/stored_headers.py`` and
``store/files/header_pages.py``."""

from cpython.array cimport array
from cpython.bytearray cimport PyByteArray_AS_STRING
from libc.stdint cimport uint16_t, uint32_t, uint64_t
from libc.string cimport memchr, memcmp, memcpy

from pubsub.jetstream.native.index_parts cimport (
    BlockFields, place_of, position_of, rows_before, size_of, subject_of,
)
from pubsub.jetstream.native.reader cimport RecordReader, give_back, take_reader
from pubsub.jetstream.native.records cimport (
    FIXED, HAS_HEADERS, MESSAGE, UNCOUNTED, Record, read_record
)

cdef extern from "Python.h":
    int PyByteArray_Resize(object, Py_ssize_t) except -1

cdef enum:
    # The number of messages and of bytes after which a call ends: about half a millisecond.
    MESSAGES = 1024
    BYTES = 1 << 20
    # the bytes before the id in ``Pubsub-Scoped-Id``
    SCOPE = 39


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


cdef Py_ssize_t value_of(
    Record* record, const char* name, Py_ssize_t length, const char** value
) noexcept:
    """The same as ``find_value``, but for an id, the result of ``message_ids.id_key``."""
    cdef const char* scoped = NULL
    cdef Py_ssize_t size = find_value(record, name, length, value)
    if (
        size and record.hlen > 2 * size + SCOPE
        and length == 11 and memcmp(name, b"Nats-Msg-Id", 11) == 0
        and find_value(record, b"Pubsub-Scoped-Id", 16, &scoped) == size + SCOPE
        and memcmp(scoped + SCOPE, value[0], size) == 0
    ):
        value[0] = scoped
        return size + SCOPE
    return size


cdef Py_ssize_t find_value(
    Record* record, const char* name, Py_ssize_t length, const char** value
) noexcept:
    """Find the value of the first header with a name; return its length, 0 if there is none."""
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
            value[0] = line
            return stop - line
    return 0


cdef inline bint is_space(char c) noexcept:
    """Whether ``bytes.strip`` removes the character."""
    return c == c' ' or 9 <= c <= 13


cdef int append(bytearray out, const void* data, Py_ssize_t size) except -1:
    cdef Py_ssize_t end = len(out)
    PyByteArray_Resize(out, end + size)
    memcpy(PyByteArray_AS_STRING(out) + end, data, size)
    return 0


def copy_headers(
    bytes data not None, uint64_t offset, uint32_t salt, columns, uint64_t start, Py_ssize_t at,
    tuple names not None, list out not None,
):
    """See ``_copy_headers``. Messages without headers are not checked for damage."""
    cdef array positions, subjects, sizes, places
    cdef const char* text
    cdef const char* value = NULL
    cdef uint64_t place, size
    cdef uint16_t distance
    cdef Py_ssize_t end, number, length
    cdef Record record
    cdef bytes name
    positions, subjects, sizes, places = columns
    if at < 0 or [each.itemsize for each in columns] != [2, 8, 4, 4]:
        raise ValueError("the columns have another size")
    if len(out) != 3 * len(names):
        raise ValueError("each name needs three buffers")
    end = min(len(positions), len(subjects), len(sizes), len(places))
    for at in range(at, end):
        if not subjects.data.as_ulonglongs[at]:
            continue
        place, size = places.data.as_uints[at], <uint64_t>sizes.data.as_uints[at] + UNCOUNTED
        if place < offset or size < FIXED or place - offset + size > <uint64_t>len(data):
            return at
        text = <const char*>data + (place - offset)
        if text[8] == MESSAGE and not text[9] & HAS_HEADERS:
            continue
        distance = positions.data.as_ushorts[at]
        if not read_record(text, size, salt, &record) or record.seq != start + distance:
            return at
        for number in range(len(names)):
            name = names[number]
            length = value_of(&record, name, len(name), &value)
            if length:
                append(out[3 * number], &distance, 2)
                append(out[3 * number + 1], &record.time, 8)
                append(out[3 * number + 2], value, length)
                append(out[3 * number + 2], <const char*>b"\r\n", 2)
    return end


def read_header(
    log, BlockFields block not None, uint64_t start, uint64_t at, uint64_t below,
    bytes name not None,
):
    """Read a header of the first messages in a part of a block, up to one that is damaged, distant
    or not written yet.

    :param block: has arrays as columns.
    :param start: the sequence at position 0.
    :param at: the first position.
    :param below: the sequence before which to stop.
    :return: the sequences, times and values of the messages in which the header is not empty, and
        the sequence to continue with.
    """
    cdef list seqs = [], times = [], values = []
    cdef Py_ssize_t row, end, stop, count = 0
    cdef size_t size, left = 0
    cdef RecordReader reader
    cdef Record record
    cdef const char* value = NULL
    cdef Py_ssize_t length
    if block.frozen:
        raise ValueError("the columns are no arrays")
    end = rows_before(block, max(below, start) - start)
    stop = row = rows_before(block, at)
    while stop < end and count < MESSAGES and left < BYTES:
        if subject_of(block, stop):
            count += 1
            left += <size_t>size_of(block, stop) + UNCOUNTED
        stop += 1
    reader = take_reader(log)
    try:
        while row < stop:
            at = position_of(block, row)
            if subject_of(block, row):
                size = <size_t>size_of(block, row) + UNCOUNTED
                if (
                    not reader.read(place_of(block, row), size, left, &record)
                    or record.seq != start + at
                ):
                    break
                left -= size
                length = value_of(&record, name, len(name), &value)
                if length:
                    seqs.append(record.seq)
                    times.append(record.time)
                    values.append(value[:length])
            at += 1
            row += 1
    finally:
        give_back(reader)
    return seqs, times, values, start + at
