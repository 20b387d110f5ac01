# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Moves messages between a store and an archive: compiled parts of ``backups/archive.py``.

Each function stops before a message that is damaged or unusual, which Python code then handles.
"""

from cpython.bytearray cimport PyByteArray_AS_STRING, PyByteArray_Resize
from libc.stdint cimport INT64_MAX, uint32_t, uint64_t
from libc.string cimport memcpy

from pubsub.jetstream.native.index_tail cimport IndexTail
from pubsub.jetstream.native.log_tail cimport LogTail, MemoryTail
from pubsub.jetstream.native.records cimport Record
from pubsub.jetstream.native.stored cimport StoredRecords

cdef enum:
    # The bytes of an entry's five numbers, at most.
    HEAD = 50
    # The bytes after which packing ends: those of one read.
    PACKED = 262144
    # The bytes of a part of an ordinary message, and after which a run ends; and its messages.
    RUN_BYTES = 65535
    RUN = 256


cdef inline char* put_number(char* out, uint64_t number) noexcept:
    while number > 0x7F:
        out[0] = <char>(number & 0x7F | 0x80)
        out += 1
        number >>= 7
    out[0] = <char>number
    return out + 1


def pack_stored(store, list seqs not None):
    """Encode the first of some messages; return their entries, and their number."""
    cdef StoredRecords stored = StoredRecords(store)
    cdef bytearray packed = bytearray()
    cdef Py_ssize_t count = 0
    cdef size_t used = 0, body, needed
    cdef char* out
    cdef Record record
    stored.begin()
    try:
        while count < len(seqs) and used < PACKED:
            if not stored.read_among(seqs, count, &record) or record.time > <uint64_t>INT64_MAX:
                break
            body = <size_t>record.hlen + record.plen
            needed = used + HEAD + record.slen + body
            if needed > <size_t>len(packed):
                PyByteArray_Resize(packed, needed + used)
            out = put_number(PyByteArray_AS_STRING(packed) + used, record.slen)
            out = put_number(put_number(out, record.time << 1), record.seq)
            out = put_number(put_number(out, record.hlen), record.plen)
            memcpy(out, record.subject, record.slen)
            memcpy(out + record.slen, record.headers, body)
            used = out + record.slen + body - PyByteArray_AS_STRING(packed)
            count += 1
    finally:
        stored.end()
    return PyByteArray_AS_STRING(packed)[:used], count


cdef inline const char* get_number(const char* at, const char* end, uint64_t* number) noexcept:
    """Read a number of up to 63 bits; return its end, NULL if there is none."""
    cdef int shift = 0
    number[0] = 0
    while at < end and shift < 63:
        number[0] |= <uint64_t>(at[0] & 0x7F) << shift
        if not at[0] & 0x80:
            return at + 1
        at += 1
        shift += 7
    return NULL


cdef bint is_plain(const char* subject, int length) noexcept:
    """Whether a subject has no empty token, no control character, space, ``*`` or ``>``."""
    cdef unsigned char c, before = c'.'
    cdef int i
    for i in range(length):
        c = subject[i]
        if c <= c' ' or c == c'*' or c == c'>' or (c == c'.' and before == c'.'):
            return False
        before = c
    return before != c'.'


cdef const char* read_entry(
    const char* at, const char* end, uint64_t after, Record* record
) noexcept:
    """Read an ordinary message with a sequence above ``after``; return its end, or NULL."""
    cdef uint64_t n[5]
    cdef int i
    for i in range(5):
        at = get_number(at, end, &n[i])
        if at == NULL:
            return NULL
    if (
        max(n[0], n[3], n[4]) > RUN_BYTES or n[0] + n[3] + n[4] > <uint64_t>(end - at)
        or n[1] & 1 or n[2] <= after or not is_plain(at, <int>n[0])
    ):
        return NULL
    record.slen, record.hlen, record.plen = <int>n[0], <int>n[3], <int>n[4]
    record.time, record.seq = n[1] >> 1, n[2]
    record.subject, record.headers = at, at + record.slen
    return record.headers + record.hlen + record.plen


def find_run(bytearray data not None, Py_ssize_t at):
    """The fields of a ``MessageRun`` from an offset on; ``None`` without an ordinary message."""
    if not 0 <= at < len(data):
        return None
    cdef const char* start = PyByteArray_AS_STRING(data) + at
    cdef const char* end = PyByteArray_AS_STRING(data) + len(data)
    cdef const char* entry = start
    cdef const char* following
    cdef uint64_t first = 0, last = 0
    cdef int count = 0
    cdef Record record
    while count < RUN and entry - start < RUN_BYTES:
        following = read_entry(entry, end, last, &record)
        if following == NULL:
            break
        first, last, entry = first or record.seq, record.seq, following
        count += 1
    return (start[:entry - start], count, first, last) if count else None


def list_run(bytes entries not None):
    """The sequences, the subjects and the ends of the entries from :func:`find_run`."""
    cdef const char* start = entries
    cdef const char* end = start + len(entries)
    cdef Record record
    cdef const char* at = read_entry(start, end, 0, &record)
    cdef list seqs = [], subjects = [], ends = []
    while at != NULL:
        seqs.append(record.seq)
        subjects.append(record.subject[:record.slen])
        ends.append(at - start)
        at = read_entry(at, end, record.seq, &record)
    return seqs, subjects, ends


def store_run(store, bytes entries not None):
    """Append the entries from :func:`find_run` to a stream in files or in memory.

    :raises ValueError: the stream has later messages.
    """
    cdef LogTail log = LogTail() if hasattr(store, "log") else MemoryTail()
    cdef IndexTail index = IndexTail()
    cdef const char* at = entries
    cdef const char* end = at + len(entries)
    cdef const char* following
    cdef uint64_t last = store.last_seq, time = store.last_time, place
    cdef Record record
    while at < end:
        following = read_entry(at, end, last, &record)
        if following == NULL:
            raise ValueError("the messages are out of order")
        if record.seq > last + 1:
            store.skip(record.seq - last - 1)
        index.begin(store._index)
        log.begin(store, 0)
        try:
            while following != NULL and record.seq == index.last_seq + 1:
                place = log.prepare(&record)
                index.append(
                    index.find(record.subject, record.slen), record.subject, record.slen,
                    <uint32_t>log.counted(&record), place,
                )
                log.append(&record)
                at, last, time = following, record.seq, record.time
                following = read_entry(at, end, last, &record)
        finally:
            log.end()
            index.end()
            store.last_time = time
