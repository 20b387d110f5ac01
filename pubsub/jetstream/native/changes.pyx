# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""The work for each message in the entries of a replicated stream.

These are compiled versions of the functions with the same names in ``store/changes.py`` and
``store/files/consumers.py``.
"""

from cpython.bytearray cimport PyByteArray_AS_STRING, PyByteArray_Resize
from libc.stdint cimport uint32_t, uint64_t

from pubsub.store_interfaces import PendingAck

from pubsub.jetstream.native.index_parts cimport (
    BlockFields, place_of, position_of, row_of, rows_before, size_of, subject_of,
)
from pubsub.jetstream.native.index_tail cimport IndexTail
from pubsub.jetstream.native.log_tail cimport LogTail, MemoryTail
from pubsub.jetstream.native.named_pairs cimport named_pair
from pubsub.jetstream.native.reader cimport RecordReader, give_back, take_reader
from pubsub.jetstream.native.records cimport (
    FIXED, UNCOUNTED, Record, checksum, read_record, record_size, write_record,
)
from pubsub.router.native.large_dicts cimport RangeParts, put_seq, take_seq

cdef enum:
    # as in ``store/files/records.py``
    GROUP = 12


cdef inline bint is_group(const unsigned char* data, size_t size, uint32_t salt) noexcept:
    """Whether the next record is the undamaged start of an atomic batch, without any text."""
    if size < FIXED or data[8] != GROUP or data[9]:
        return False
    cdef uint64_t expected = checksum(salt, <const char*>data + 8, FIXED - 8)
    return number_at(data, 0) == FIXED + (expected << 32)


def append_messages(
    store, const unsigned char[::1] data not None, Py_ssize_t at, uint32_t salt, bint ahead,
    list headed not None, uint64_t length,
):
    """Append a run of messages; return the offset of the first other record.

    :param length: the number of sequences in a block of the index.
    """
    cdef Py_ssize_t size = data.shape[0]
    if not 0 <= at < size:
        return at
    cdef const char* start = <const char*>&data[0]
    cdef LogTail log = LogTail() if hasattr(store, "log") else MemoryTail()
    cdef IndexTail index = IndexTail()
    cdef uint64_t time = store.last_time
    cdef uint64_t place
    cdef Record record
    index.begin(store._index, length)
    log.begin(store, 0)
    try:
        while read_record(start + at, size - at, salt, &record) and record.slen:
            if record.seq > index.last_seq:
                if record.hlen:
                    headed.append((
                        record.seq, record.time, record.subject[:record.slen],
                        record.headers[:record.hlen],
                    ))
                place = log.prepare(&record)
                index.last_seq = record.seq - 1
                index.append(
                    index.find(record.subject, record.slen), record.subject, record.slen,
                    <uint32_t>log.counted(&record), place,
                )
                log.append(&record)
                time = record.time
            elif not ahead:
                break
            # the payload is the end of the record
            at = record.headers + record.hlen + record.plen - start
            # An entry is applied as a whole anyway, so short batches need not end the run.
            if is_group(<const unsigned char*>start + at, size - at, salt):
                at += FIXED
    finally:
        index.end()
        log.end()
        store.last_time = time
    return at


def add_existing(index, uint64_t first, uint64_t last, list found not None, uint64_t length):
    """Add the sequences of the messages in a range, which ends at or before the last sequence."""
    cdef BlockFields block
    cdef uint64_t start
    cdef Py_ssize_t row, end
    while first <= last:
        block = index._blocks.get(first // length)
        if block is None:
            number = index._next_block(first // length + 1)
            if number < 0:
                return
            first = number * length
            continue
        if block.frozen:
            block = <BlockFields?>index.readable(first // length)
        start = first - first % length
        end = rows_before(block, min(last - start, length) + 1)
        for row in range(rows_before(block, first - start), end):
            if subject_of(block, row):
                found.append(start + position_of(block, row))
        if last - start < length:
            return
        first = start + length


def encode_messages(
    store, list seqs not None, bytearray out not None, size_t size, int reads, uint64_t length
):
    """Add the records of existing messages; return how many were added."""
    cdef bint in_files = hasattr(store, "log")
    cdef object messages = None if in_files else store._messages
    cdef size_t used = len(out)
    cdef size_t room = used
    cdef size_t stored
    cdef Py_ssize_t count = 0
    cdef uint64_t seq, place, number = 0
    cdef uint64_t filled = 0
    cdef BlockFields block = None
    cdef Py_ssize_t row
    cdef Record record
    cdef RecordReader reader = take_reader(store.log if in_files else None)
    try:
        for key in seqs:
            if used >= size or reads <= 0:
                break
            seq = key
            if block is None or seq // length != number:
                number = seq // length
                block = <BlockFields?>store._index.readable(number)
            row = row_of(block, seq % length)
            if row < 0:
                break
            place = place_of(block, row)
            if in_files:
                stored = size_of(block, row) + UNCOUNTED
                if not reader.read(place, stored, size - used, &record) or record.seq != seq:
                    break
                if filled != reader.segment << 32 | reader.start:
                    filled = reader.segment << 32 | reader.start
                    reads -= 1
            else:
                reader.copy(messages[place], &record)
                record.seq = seq
            stored = record_size(record.slen, record.hlen, record.plen)
            if used + stored > room:
                room = used + stored + room // 2
                PyByteArray_Resize(out, room)
            record.entry = record.flags = 0
            write_record(PyByteArray_AS_STRING(out) + used, &record, 0)
            used += stored
            count += 1
    finally:
        PyByteArray_Resize(out, used)
        give_back(reader)
    return count


cdef inline uint64_t number_at(const unsigned char* data, size_t at) noexcept:
    """One of several little-endian numbers of 64 bits."""
    cdef uint64_t value = 0
    cdef int i
    for i in range(8):
        value |= <uint64_t>data[8 * at + i] << (8 * i)
    return value


def apply_changes(kept, bytes payload not None):
    """Apply the changes of one commit to the progress of a consumer."""
    cdef const unsigned char* data = payload
    cdef size_t count = len(payload) // 8
    cdef size_t at, end
    cdef uint64_t seq, consumer_seq, last, more
    cdef RangeParts pending = kept._pending
    cdef RangeParts counts = kept._redelivered
    if count < 5 or number_at(data, 4) > (count - 5) // 4:
        raise ValueError("the progress of a consumer is incomplete")
    end = 5 + 4 * number_at(data, 4)
    for at in range(5, end, 4):
        seq, consumer_seq = number_at(data, at), number_at(data, at + 1)
        time, last = number_at(data, at + 2), number_at(data, at + 3)
        for more in range((last >> 32) + 1):
            key = seq + more
            if consumer_seq + more:
                put_seq(pending, seq + more, key, named_pair(PendingAck, consumer_seq + more, time))
            else:
                take_seq(pending, seq + more, key)
            if <uint32_t>last > 1 or consumer_seq + more == 0:
                counts.put(key, <uint32_t>last)
    for at in range(end, count):
        last = number_at(data, at)
        seq = last & 0xFFFFFFFFFFFFULL
        for more in range((last >> 48) + 1):
            key = seq + more
            take_seq(pending, seq + more, key)
            if counts.size:
                counts.take(key, None)
    kept._delivered = (number_at(data, 0), number_at(data, 1))
    kept._floor = (number_at(data, 2), number_at(data, 3))
