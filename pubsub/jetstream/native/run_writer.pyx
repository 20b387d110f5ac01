# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Adds a run of messages to a stream: the compiled version of ``ServiceWriter.append``."""

from libc.stdint cimport int64_t, uint64_t

from pubsub.jetstream.native.index_tail cimport IndexTail
from pubsub.jetstream.native.log_tail cimport LogTail, MemoryTail
from pubsub.jetstream.native.records cimport Record


cdef class RunWriter:
    """From the first ``append`` until ``end``, no other code may use the store."""

    def __cinit__(self, store):
        self.store = store
        self.index = IndexTail()
        self.log = LogTail() if hasattr(store, "log") else MemoryTail()

    cdef int64_t counted(self, Record* record) noexcept:
        """The bytes that a message adds to the stream."""
        return (<LogTail>self.log).counted(record)

    cdef int64_t append(self, Record* record) except -1:
        """Store a message, and set its sequence; return ``counted``."""
        cdef IndexTail index = <IndexTail>self.index
        cdef LogTail log = <LogTail>self.log
        cdef size_t counted = log.counted(record)
        if not self.is_open:
            index.begin(self.store._index)
            log.begin(self.store, counted)
            self.is_open = True
        record.seq, self.last_time = index.last_seq + 1, record.time
        cdef uint64_t place = log.prepare(record)
        index.append(
            index.find(record.subject, record.slen), record.subject, record.slen, counted, place
        )
        log.append(record)
        return counted

    cdef int end(self) except -1:
        """End the run, if one has begun."""
        if self.is_open:
            self.is_open = False
            (<LogTail>self.log).end()
            (<IndexTail>self.index).end()
            self.store.last_time = self.last_time
        return 0
