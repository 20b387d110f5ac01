# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""The messages that a SINK link gets in a turn, side by side in memory.

Python code sees a sequence of tuples, which are created when it reads them. Compiled code reads the
entries and makes no object at all.
"""

from collections.abc import Sequence

from libc.stdlib cimport free, realloc
from libc.string cimport memcpy

from pubsub.router.native.types cimport Message

cdef enum:
    SMALLEST = 4096
    # Entries begin at a multiple of this.
    ALIGNED = 8
    # A larger batch is the backlog of a burst, and its memory is not kept.
    LARGEST_SPARE = 16777216

#: The memory of the batch that was read last. Most turns have only one large batch, and the kernel
#: takes as long to provide fresh pages as the messages take to be copied.
cdef char* spare = NULL
cdef size_t spare_room = 0


cdef class MessageBatch:
    """Messages: sid, subject, reply, headers and payload of each."""

    def __dealloc__(self):
        self.reset()

    cdef int reset(self) noexcept:
        """Have no messages."""
        global spare, spare_room
        if spare_room < self.room <= LARGEST_SPARE:
            free(spare)
            spare = self.data
            spare_room = self.room
        else:
            free(self.data)
        self.data = NULL
        self.room = self.start = self.end = 0
        self.count = 0
        return 0

    cdef int grow(self, size_t room) except -1:
        """Make room for so many bytes."""
        global spare, spare_room
        cdef size_t capacity
        cdef char* grown
        if self.data == NULL and spare_room >= room:
            self.data = spare
            self.room = spare_room
            spare = NULL
            spare_room = 0
            return 0
        capacity = max(2 * room, <size_t>SMALLEST)
        grown = <char*>realloc(self.data, capacity)
        if grown == NULL:
            raise MemoryError("no memory for messages")
        self.data = grown
        self.room = capacity
        return 0

    cdef int add(self, const char* sid, int sid_len, Message* m, bint strip) except -1:
        """Copy a message; without its headers if ``strip``."""
        cdef int hlen = m.hdr if m.hdr > 0 else 0
        cdef int plen = m.size - hlen
        cdef size_t size
        cdef Entry* entry
        cdef char* at
        if strip:
            hlen = 0
        size = sizeof(Entry) + <size_t>sid_len + m.slen + m.rlen + hlen + plen
        size = (size + ALIGNED - 1) & ~<size_t>(ALIGNED - 1)
        if self.end + size > self.room:
            self.grow(self.end + size)
        entry = <Entry*>(self.data + self.end)
        entry.size = <uint32_t>size
        entry.sid_len = sid_len
        entry.slen = m.slen
        entry.rlen = m.rlen
        entry.hlen = hlen
        entry.plen = plen
        at = <char*>(entry + 1)
        memcpy(at, sid, sid_len)
        at += sid_len
        memcpy(at, m.subject, m.slen)
        at += m.slen
        memcpy(at, m.reply, m.rlen)
        at += m.rlen
        # headers and payload are adjacent, and the payload is the end of the message
        memcpy(at, m.payload + (m.size - hlen - plen), hlen + plen)
        self.end += size
        self.count += 1
        return 0

    cdef int skip(self, Entry* entry) noexcept:
        """Remove the first message."""
        self.start += entry.size
        self.count -= 1
        return 0

    def popleft(self):
        """Remove and return the first message."""
        cdef Entry* entry = <Entry*>(self.data + self.start)
        if self.count == 0:
            raise IndexError("the batch is empty")
        self.skip(entry)
        return fields_of(entry)

    def __len__(self):
        return self.count

    def contains(self, bytes text not None):
        """Whether a text is anywhere in the messages; faster than looking at each of them."""
        return text in self.data[self.start:self.end]

    def __iter__(self):
        cdef size_t place = self.start
        cdef Entry* entry
        while place < self.end:
            entry = <Entry*>(self.data + place)
            place += entry.size
            yield fields_of(entry)

    def __getitem__(self, index):
        return list(self)[index]


cdef tuple fields_of(Entry* entry):
    """A message as Python objects."""
    cdef const char* sid = text_of(entry)
    cdef const char* subject = sid + entry.sid_len
    cdef const char* reply = subject + entry.slen
    cdef const char* headers = reply + entry.rlen
    cdef const char* payload = headers + entry.hlen
    return (
        sid[:entry.sid_len], subject[:entry.slen], reply[:entry.rlen], headers[:entry.hlen],
        payload[:entry.plen],
    )


Sequence.register(MessageBatch)
