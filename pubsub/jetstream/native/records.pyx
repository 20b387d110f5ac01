# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Encodes and decodes the record of a message, like ``store/files/records.py``."""

from libc.stdint cimport uint16_t, uint32_t, uint64_t
from libc.string cimport memcpy

from pubsub.jetstream.native.columns cimport (
    Column, close_column, count_below, number_in, open_column,
)

cdef extern from "crc32.h" nogil:
    void crc32_prepare()
    uint32_t crc32_of(uint32_t, const unsigned char*, size_t)

crc32_prepare()


cdef uint32_t checksum(uint32_t before, const char* data, size_t size) noexcept nogil:
    """The CRC-32 of this data, continued from the checksum ``before``."""
    return crc32_of(before, <const unsigned char*>data, size)


cdef inline void put(char* out, uint64_t value, int size) noexcept nogil:
    """Write a little-endian number; compilers turn this into one store instruction."""
    cdef int i
    for i in range(size):
        out[i] = <char>(value >> (8 * i))


cdef inline uint64_t get(const char* data, int size) noexcept nogil:
    cdef uint64_t value = 0
    cdef int i
    for i in range(size):
        value |= <uint64_t>(<unsigned char>data[i]) << (8 * i)
    return value


cdef int write_record(char* out, Record* record, uint32_t salt) noexcept nogil:
    """Encode the record of a message, :c:func:`record_size` bytes."""
    cdef size_t size = record_size(record.slen, record.hlen, record.plen)
    cdef char* at = out + FIXED
    put(out, size, 4)
    out[8] = MESSAGE
    out[9] = <char>(record.flags | (HAS_HEADERS if record.hlen else 0))
    put(out + 10, <uint16_t>record.slen, 2)
    put(out + 12, record.entry, 4)
    put(out + 16, record.seq, 8)
    put(out + 24, record.time, 8)
    if record.hlen:
        put(at, record.hlen, 4)
        at += HEADERS_LENGTH
    memcpy(at, record.subject, record.slen)
    memcpy(at + record.slen, record.headers, <size_t>record.hlen + record.plen)
    put(out + 4, checksum(salt, out + 8, size - 8), 4)
    return 0


cdef bint read_record(const char* data, size_t size, uint32_t salt, Record* record) noexcept nogil:
    """Decode the record of a message; return whether it is complete and undamaged."""
    cdef size_t length
    cdef size_t texts
    if size < FIXED or data[8] != MESSAGE:
        return False
    length = get(data, 4)
    if length < FIXED or length > size or checksum(salt, data + 8, length - 8) != get(data + 4, 4):
        return False
    record.flags = data[9]
    record.slen = <int>get(data + 10, 2)
    record.entry = <uint32_t>get(data + 12, 4)
    record.seq = get(data + 16, 8)
    record.time = get(data + 24, 8)
    record.subject = data + FIXED
    record.hlen = 0
    texts = length - FIXED
    if record.flags & HAS_HEADERS:
        if texts < HEADERS_LENGTH:
            return False
        record.hlen = <int>get(record.subject, 4)
        record.subject += HEADERS_LENGTH
        texts -= HEADERS_LENGTH
    if record.hlen < 0 or <size_t>record.slen + record.hlen > texts:
        return False
    record.headers = record.subject + record.slen
    record.plen = <int>(texts - record.slen - record.hlen)
    return True


cdef size_t skip_between(
    const char* data, size_t at, size_t size, uint32_t salt, uint64_t first, uint64_t end
) noexcept nogil:
    """The offset behind the undamaged messages whose sequences are in a range."""
    cdef Record record
    while read_record(data + at, size - at, salt, &record) and first <= record.seq < end:
        at += get(data + at, 4)
    return at


cdef uint64_t next_message(subjects, positions, uint64_t at, uint64_t length) except? 0:
    """The first position from ``at`` on with a message; ``length`` if there is none."""
    cdef Column column
    cdef Py_ssize_t row = <Py_ssize_t>at
    if positions is not None:
        open_column(&column, positions)
        row = count_below(&column, at)
        close_column(&column)
    open_column(&column, subjects)
    while row < column.length and not number_in(&column, row):
        row += 1
    close_column(&column)
    if row >= column.length:
        return length
    return <uint64_t>row if positions is None else <uint64_t>positions[row]


def skip_removed(data, size_t at, uint32_t salt, dict rows not None, uint64_t length):
    """See ``Liveness`` in ``store/files/placed.py``.

    :param length: the number of sequences in a block.
    """
    cdef const char* text = data
    cdef size_t size = len(data)
    cdef size_t stop = at
    if at + FIXED > size:
        return at
    cdef uint64_t first = get(text + at + 16, 8)
    cdef uint64_t end = first
    cdef uint64_t live = length
    if text[at + 8] != MESSAGE:
        return at
    found = rows.get(first // length)
    if found is not None:
        subjects, positions = found
        live = next_message(subjects, positions, first % length, length)
    live += first - first % length
    # This trusts the entries only to find the range: none is skipped before it is checked.
    while stop + FIXED <= size and text[stop + 8] == MESSAGE:
        if end >= live or get(text + stop + 16, 8) != end:
            break
        end += 1
        stop += get(text + stop, 4)
    # to get the interpreter back takes longer than a few checksums
    if stop - at < 16384:
        return skip_between(text, at, min(stop, size), salt, first, end)
    with nogil:
        at = skip_between(text, at, size, salt, first, end)
    return at


def has_headers(bytearray data not None, size_t at):
    """Whether there is a message with headers among the whole entries from an offset on."""
    cdef const char* text = data
    cdef size_t size = len(data)
    while at + FIXED <= size:
        if text[at + 8] == MESSAGE and text[at + 9] & HAS_HEADERS:
            return True
        at += max(get(text + at, 4), <uint64_t>FIXED)
    return False
