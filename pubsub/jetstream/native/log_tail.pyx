# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Adds many messages to the buffer of a log: the compiled version of ``StreamLog.add``.

Between ``begin`` and ``end`` the buffer is longer than its contents, so no other code may use the
log.
"""

from cpython.array cimport resize_smart
from cpython.bytearray cimport PyByteArray_AS_STRING, PyByteArray_Resize
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from libc.stdint cimport uint32_t, uint64_t
from libc.string cimport memcpy

from pubsub.jetstream.native.packed cimport PackedHead
from pubsub.jetstream.native.records cimport ALL_SYNCED, UNCOUNTED, Record, record_size, write_record

cdef enum:
    # ``_OVERHEAD`` in ``store/memory.py``
    IN_MEMORY = 16


cdef class LogTail:
    """Appends to the end of one log."""

    cdef int begin(self, object store, size_t expected) except -1:
        """Load the buffer of a stream's log.

        :param expected: the number of bytes that will probably be added.
        """
        log = store.log
        active = log.active
        self.log = log
        self.buffer = log._buffer
        self.used = self.room = len(self.buffer)
        self.data = PyByteArray_AS_STRING(self.buffer)
        self.place = <uint64_t>active.key << 32 | <uint64_t>active.size
        self.entry = log.entry
        self.salt = log.salt
        self.first_flags = ALL_SYNCED if self.used == 0 and log.ends_synced else 0
        self.reserve(expected)
        return 0

    cdef int end(self) except -1:
        """Truncate the buffer to its contents, and write the fields back to the log."""
        PyByteArray_Resize(self.buffer, self.used)
        self.log.entry = self.entry
        self.buffer = None
        self.data = NULL
        return 0

    cdef size_t counted(self, Record* record) noexcept:
        """The bytes that a message adds to the stream."""
        return record_size(record.slen, record.hlen, record.plen) - UNCOUNTED

    cdef uint64_t prepare(self, Record* record) except? 0:
        """Reserve room for a message; return its place. After that, ``append`` cannot fail."""
        return self.reserve(record_size(record.slen, record.hlen, record.plen))

    cdef uint64_t reserve(self, size_t size) except 0:
        """Reserve room for ``size`` more bytes; return their place."""
        cdef size_t room = self.used + size
        if room > self.room:
            PyByteArray_Resize(self.buffer, room + self.room // 2)
            self.room = room + self.room // 2
            self.data = PyByteArray_AS_STRING(self.buffer)
        return self.place + self.used

    cdef void append(self, Record* record) noexcept:
        """Add a message for which room was reserved."""
        record.entry = <uint32_t>self.entry
        record.flags = self.first_flags
        write_record(self.data + self.used, record, self.salt)
        self.first_flags = 0
        self.entry += 1
        self.used += record_size(record.slen, record.hlen, record.plen)


cdef class MemoryTail(LogTail):
    """Stores messages in memory: the compiled version of ``MemoryStream.append``."""

    cdef int begin(self, object store, size_t expected) except -1:
        """Load the list of messages."""
        self.messages, self.vacant = store._messages, store._vacant
        return 0

    cdef int end(self) except -1:
        """Release the list."""
        self.messages = self.vacant = None
        return 0

    cdef size_t counted(self, Record* record) noexcept:
        """The bytes that a message adds to the stream."""
        return <size_t>record.slen + record.hlen + record.plen + IN_MEMORY

    cdef uint64_t prepare(self, Record* record) except? 0:
        """Store a message; return its place."""
        cdef PackedHead head = PackedHead(record.time, record.slen, record.hlen)
        cdef size_t rest = <size_t>record.hlen + record.plen
        cdef bytes packed = PyBytes_FromStringAndSize(NULL, sizeof(head) + record.slen + rest)
        cdef char* out = PyBytes_AS_STRING(packed)
        cdef Py_ssize_t last = len(self.vacant) - 1
        cdef uint64_t place
        memcpy(out, &head, sizeof(head))
        memcpy(out + sizeof(head), record.subject, record.slen)
        memcpy(out + sizeof(head) + record.slen, record.headers, rest)
        if last < 0:
            self.messages.append(packed)
            return len(self.messages) - 1
        # A vacant place is always within the list, since both are only replaced together.
        place = self.vacant.data.as_uints[last]
        resize_smart(self.vacant, last)
        self.messages[place] = packed
        return place

    cdef void append(self, Record* record) noexcept:
        """Do nothing: ``prepare`` has stored the message."""
