# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Reads many stored messages at once: the compiled version of ``OpenFiles.read``.

A reader discards its data after each use, as files may change in between.
"""

import os

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from libc.errno cimport EAGAIN, errno
from libc.stdint cimport uint32_t, uint64_t
from libc.stdlib cimport free, realloc
from libc.string cimport memcpy

from pubsub.jetstream.native.packed cimport PackedHead
from pubsub.jetstream.native.records cimport Record, read_record

cdef extern from *:
    """
    #include <errno.h>
    #include <sys/uio.h>
    #include <unistd.h>
    #ifdef __linux__
    #include <sys/syscall.h>
    #endif
    /* Portable builds have the headers of a system from before Linux 4.14. */
    #if defined(__linux__) && !defined(SYS_preadv2) && defined(__x86_64__)
    #define SYS_preadv2 327
    #elif defined(__linux__) && !defined(SYS_preadv2) && defined(__aarch64__)
    #define SYS_preadv2 286
    #endif
    static ssize_t pread_nowait(int descriptor, char *data, size_t size, uint64_t offset) {
    #ifdef SYS_preadv2
        struct iovec part = {data, size};
        return syscall(SYS_preadv2, (long)descriptor, &part, 1L, (long)offset,
                       (long)(offset >> 32), 8L /* RWF_NOWAIT */);
    #else
        errno = ENOSYS;
        return -1;
    #endif
    }
    """
    ssize_t pread_nowait(int descriptor, char* data, size_t size, uint64_t offset)

cdef enum:
    # The maximum number of bytes to read at once. More would not stay in the CPU cache until sent.
    MOST = 262144
    CRLF = 2
    # how many times more to read than was used of the data before
    SPARSE = 4

#: The last used reader, for reuse.
cdef RecordReader spare = None


def read_nowait(int descriptor, Py_ssize_t size, uint64_t offset):
    """The compiled ``disk.read_nowait``. Many builds of Python lack the flag for that."""
    cdef bytes data = PyBytes_FromStringAndSize(NULL, size)
    cdef ssize_t got = pread_nowait(descriptor, PyBytes_AS_STRING(data), size, offset)
    cdef int error = errno
    if got < 0 and error != EAGAIN:
        raise OSError(error, os.strerror(error))
    return data if got == size else data[:max(got, 0)]


cdef RecordReader take_reader(object log):
    """Get a reader for exclusive use, as a delivery may cause other deliveries.

    :param log: the log to read, None for messages in memory.
    """
    global spare
    cdef RecordReader reader = spare
    spare = None
    if reader is None:
        reader = RecordReader()
    reader.begin(log)
    return reader


cdef int give_back(RecordReader reader) except -1:
    """Return a reader for reuse."""
    global spare
    reader.log = None
    if reader.room <= 2 * MOST:
        spare = reader
    return 0


cdef class RecordReader:
    """A read buffer for parts of segments."""

    def __dealloc__(self):
        free(self.data)

    cdef int begin(self, object log) except -1:
        """Discard the buffered data, and read this log from now on; None for no log."""
        self.length = self.used = 0
        self.changed = NULL
        self.log = log
        self.salt = 0 if log is None else log.salt
        return 0

    cdef bint has(self, uint64_t place, size_t size) noexcept:
        """Whether the buffer has the bytes at a place."""
        cdef uint64_t offset = <uint32_t>place
        return (
            self.length != 0 and self.segment == place >> 32 and offset >= self.start
            and offset - self.start + size <= self.length
        )

    cdef bint read(self, uint64_t place, size_t size, size_t expected, Record* record) except -1:
        """Read the record of a message; return whether it is undamaged.

        A CRLF follows the payload, as the router requires. The record is valid until the next one
        is read.

        :param expected: the number of bytes that will probably be read from this place on.
        """
        cdef char* at
        cdef uint64_t offset = <uint32_t>place
        if self.changed != NULL:
            self.changed[0] = self.before[0]
            self.changed[1] = self.before[1]
            self.changed = NULL
        if not self.has(place, size):
            self.fill(place, size, expected)
            if self.length < size:
                return False
        at = self.data + (offset - self.start)
        if not read_record(at, size, self.salt, record):
            return False
        at += size
        self.used += size
        self.changed = at
        self.before[0] = at[0]
        self.before[1] = at[1]
        at[0] = c'\r'
        at[1] = c'\n'
        return True

    cdef int make_room(self, size_t size) except -1:
        """Grow the buffer to ``size`` bytes and a CRLF."""
        cdef char* grown
        if size + CRLF > self.room:
            grown = <char*>realloc(self.data, size + CRLF)
            if grown == NULL:
                raise MemoryError("no memory to read messages")
            self.data = grown
            self.room = size + CRLF
        return 0

    cdef int copy(self, object message, Record* record) except -1:
        """Copy a message of a stream in memory into the buffer; the caller sets its sequence. The
        record is valid until the next one is read."""
        cdef bytes packed = <bytes?>message
        cdef PackedHead head
        # Only ``MemoryStream`` and ``MemoryTail`` make these objects, so the lengths are right.
        cdef size_t size = len(packed) - sizeof(head)
        memcpy(&head, <const char*>packed, sizeof(head))
        self.length = 0
        self.make_room(size)
        record.time = head.time
        record.slen = <int>head.slen
        record.hlen = <int>head.hlen
        record.plen = <int>(size - head.slen - head.hlen)
        record.subject = self.data
        record.headers = self.data + record.slen
        memcpy(self.data, <const char*>packed + sizeof(head), size)
        memcpy(self.data + size, b"\r\n", CRLF)
        return 0

    cdef int fill(self, uint64_t place, size_t size, size_t expected) except -1:
        """Read ``expected`` bytes from a place on, within the limit, but at least ``size``."""
        cdef size_t wanted = min(expected, <size_t>MOST)
        cdef uint64_t offset = <uint32_t>place
        cdef uint64_t end
        cdef bytes data
        if self.length:
            # The messages may be far apart: then most of the data would be read in vain.
            wanted = min(wanted, SPARSE * self.used)
        # The next message is probably as large, and a part of it would be read again.
        wanted = size if size > MOST // 2 else max(wanted, size)
        self.length = self.used = 0
        held = self.log.held
        segment = self.log.segments[place >> 32]
        # places with the number of a segment can have more than 64 bits
        start = segment.number << 32
        written = held.end - start
        data = None if offset < written else held.read(start + offset, wanted)
        if data is None:
            end = max(min(written, segment.size), 0)
            if offset + size > end:
                return 0
            # After a miss or an error, the Python code fetches the message.
            data = self.log.files.cached(
                segment.path, size, min(wanted, <size_t>(end - offset)), offset,
                segment is self.log.active,
            )
        if not data:
            return 0
        self.make_room(len(data))
        memcpy(self.data, <const char*>data, len(data))
        self.segment = place >> 32
        self.start = offset
        self.length = len(data)
        return 0
