# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Finds the message ids from before a start. A dictionary takes several times as long to fill, and
publishers wait for that."""

from cpython.array cimport array
from libc.stdint cimport uint64_t
from libc.stdlib cimport calloc, free

cdef enum:
    # The number of ids that are hashed first, so that the processor loads their slots in parallel.
    BATCH = 64

# A slot with the sequence 0 is empty.
cdef struct Slot:
    uint64_t hashed
    uint64_t seq


cdef class IdTable:
    """Sequences by the hashes of ids. Their secret seed keeps clients from causing collisions.

    :param room: the number of ids that can be added.
    """

    cdef Slot* slots
    cdef size_t size
    cdef size_t room

    def __cinit__(self, unsigned int room):
        # each search ends at an empty slot
        self.room, self.size = room, <size_t>room + room // 2 + 1
        self.slots = <Slot*>calloc(self.size, sizeof(Slot))
        if self.slots == NULL:
            raise MemoryError("no memory for message ids")

    def __dealloc__(self):
        free(self.slots)

    cdef inline Slot* slot_of(self, uint64_t hashed) noexcept:
        cdef size_t at = hashed % self.size
        while self.slots[at].seq and self.slots[at].hashed != hashed:
            at = at + 1 if at + 1 < self.size else 0
        return self.slots + at

    def add(self, list ids not None, array seqs not None):
        """Add ids; a later use of one replaces the earlier."""
        cdef uint64_t hashes[BATCH]
        cdef Py_ssize_t start = 0, at, some, count = len(ids)
        cdef bytes each
        if seqs.itemsize != 8 or len(seqs) != count or <size_t>count > self.room:
            raise ValueError("the ids do not fit")
        self.room -= count
        while start < count:
            some = min(count - start, <Py_ssize_t>BATCH)
            for at in range(some):
                each = ids[start + at]
                hashes[at] = <uint64_t>hash(each)
            for at in range(some):
                self.slot_of(hashes[at])[0] = Slot(hashes[at], seqs.data.as_ulonglongs[start + at])
            start += some

    def get(self, bytes message_id not None):
        """The last sequence of an id with the same hash; 0 if there is none."""
        return self.slot_of(<uint64_t>hash(message_id)).seq
