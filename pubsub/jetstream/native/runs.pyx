# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Combines consecutive messages: the compiled version of ``store/files/runs.py``."""

from cpython.ref cimport PyObject
from libc.stdint cimport uint64_t

from pubsub.store_interfaces import PendingAck

from pubsub.jetstream.native.named_pairs cimport named_pair
from pubsub.router.native.large_dicts cimport Parts

cdef extern from "Python.h":
    # borrowed; raises an exception if the object is no tuple, or too short
    PyObject* PyTuple_GetItem(object, Py_ssize_t) except NULL

cdef enum:
    # ``_MORE_DELIVERED``, ``_MORE_ACKNOWLEDGED`` and ``_LONGEST`` in ``store/files/runs.py``
    MORE_DELIVERED = 32
    MORE_ACKNOWLEDGED = 48
    LONGEST = 0xFFFF


def pending_ack(consumer_seq, time):
    """A ``PendingAck`` that the garbage collector does not track."""
    return named_pair(PendingAck, consumer_seq, time)


def add_delivered(
    list numbers not None, uint64_t seq, uint64_t consumer_seq, uint64_t time, uint64_t count,
    uint64_t length=1,
):
    """Add deliveries of consecutive messages, if possible to the run at the end."""
    cdef Py_ssize_t end = len(numbers)
    cdef uint64_t last
    cdef uint64_t known
    if end >= 4:
        last = numbers[end - 1]
        known = (last >> MORE_DELIVERED) + 1
        if (
            last - ((known - 1) << MORE_DELIVERED) == count and numbers[end - 2] == time
            and <uint64_t>numbers[end - 3] + known == consumer_seq
            and <uint64_t>numbers[end - 4] + known == seq
        ):
            numbers[end - 1] = last + (length << MORE_DELIVERED)
            return
    numbers += (seq, consumer_seq, time, count + ((length - 1) << MORE_DELIVERED))


cdef struct Run:
    uint64_t seq
    uint64_t consumer_seq
    uint64_t time
    uint64_t last


def pending_runs(pending not None, counts not None):
    """Encode all pending messages, and those whose deliveries are counted."""
    cdef bytearray found = bytearray()
    cdef Run run
    cdef Run next_run
    cdef uint64_t more = 0
    cdef bint counted = len(counts)
    cdef dict part
    run.seq = 0
    for part in parts_of(pending):
        for seq, known in part.items():
            next_run.seq = seq
            # PendingAck is a tuple with two fields
            next_run.consumer_seq = <object>PyTuple_GetItem(known, 0)
            next_run.time = <object>PyTuple_GetItem(known, 1)
            next_run.last = counts.get(seq, 1) if counted else 1
            if (
                run.seq and next_run.seq == run.seq + more + 1 and next_run.time == run.time
                and next_run.consumer_seq == run.consumer_seq + more + 1
                and next_run.last == run.last
            ):
                more += 1
                continue
            add_run(found, &run, more)
            run = next_run
            more = 0
    add_run(found, &run, more)
    run.consumer_seq = run.time = 0
    for part in parts_of(counts):
        for seq, count in part.items():
            if seq not in pending:
                run.seq = seq
                run.last = count
                add_run(found, &run, 0)
    return bytes(found)


cdef object parts_of(items):
    """The plain dictionaries that a mapping consists of."""
    return (<Parts>items).parts.values() if isinstance(items, Parts) else (dict(items),)


cdef int add_run(bytearray found, Run* run, uint64_t more) except -1:
    """Append a run, unless it is the empty one at the beginning."""
    cdef uint64_t[4] numbers
    cdef char[32] text
    cdef int i
    if run.seq:
        numbers[0], numbers[1], numbers[2] = run.seq, run.consumer_seq, run.time
        numbers[3] = run.last + (more << MORE_DELIVERED)
        for i in range(32):
            # little-endian; compilers turn this into a copy where the processor is, too
            text[i] = <char>(numbers[i >> 3] >> (8 * (i & 7)))
        found += text[:32]
    return 0


def acknowledged_runs(seqs not None):
    """Encode the sequences of acknowledged messages, with one number for each run."""
    cdef list found = []
    cdef uint64_t first = 0
    cdef uint64_t last = 0
    cdef uint64_t seq
    for seq in sorted(seqs):
        if last and seq == last + 1 and last - first < LONGEST:
            last = seq
            continue
        if last:
            found.append(first | (last - first) << MORE_ACKNOWLEDGED)
        first = last = seq
    if last:
        found.append(first | (last - first) << MORE_ACKNOWLEDGED)
    return found


def pack_ranges(seqs not None):
    """Encode sequences as the payload of REMOVED; see ``store/files/records.py``."""
    cdef list ordered = sorted(seqs)
    cdef bytearray packed = bytearray(16 * len(ordered))
    cdef unsigned char* data = packed
    cdef size_t end = 0
    cdef uint64_t last = 0
    cdef uint64_t seq
    for seq in ordered:
        if not end or seq != last + 1:
            write_little(data + end, seq)
            end += 16
        write_little(data + end - 8, seq)
        last = seq
    return data[:end]


cdef inline void write_little(unsigned char* out, uint64_t number) noexcept:
    cdef int i
    for i in range(8):
        out[i] = <unsigned char>(number >> 8 * i)
