# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Appends many messages to an index: the compiled version of ``MessageIndex.append``.

Between ``begin`` and ``end`` this object holds some fields of the index, so no other code may use
the index.
"""

from cpython.array cimport array
from libc.stdint cimport UINT32_MAX, uint32_t, uint64_t
from libc.string cimport memcmp

from pubsub.jetstream.native.columns cimport FARTHEST
from pubsub.jetstream.native.index_parts cimport BLOCK, BlockFields
from pubsub.jetstream.native.subject_tree cimport Leaf, leaf_at, text_at
from pubsub.jetstream.native.subjects cimport Subject


cdef class IndexTail:
    """Appends to the end of one index."""

    cdef int begin(self, object index, uint64_t length=BLOCK) except -1:
        """Load the fields of the index.

        :param length: the number of sequences in a block.
        """
        self.index = index
        self.length = length
        self.subjects = index.table
        self.first_seq = index.first_seq
        self.last_seq = index.last_seq
        self.messages = index.messages
        self.size = index.size
        self.block = None
        self.recent = NULL
        self.start = 0
        self.room = 0
        return 0

    cdef int end(self) except -1:
        """Write the fields back to the index."""
        self.index.first_seq = self.first_seq
        self.index.last_seq = self.last_seq
        self.index.messages = self.messages
        self.index.size = self.size
        self.block = None
        self.recent = NULL
        self.room = 0
        return 0

    cdef Subject* find(self, const char* subject, int length, uint32_t h=0) noexcept:
        """The entry of a subject, until a new one is added; NULL if it has no messages.

        :param h: what ``SubjectTable.expect`` has returned for the subject, or 0.
        """
        cdef Leaf* recent
        if self.recent != NULL:
            recent = leaf_at(self.subjects.tree, self.recent.slot)
            if recent.length == <uint32_t>length and memcmp(recent.text, subject, length) == 0:
                return self.recent
        return self.subjects.find(subject, length, h)

    cdef bytes text_of(self, Subject* known):
        return text_at(self.subjects.tree, known.slot)

    cdef int enter_block(self, uint64_t seq) except -1:
        """Load the columns of the block for a sequence."""
        cdef uint64_t number = seq // self.length
        cdef uint32_t at = <uint32_t>(seq % self.length)
        cdef BlockFields block = <BlockFields?>self.index._appendable(number, at)
        cdef array subject, preceding, size, place
        if self.subjects.numbers >= UINT32_MAX:
            block.widen()
        self.block = block
        self.start = number * self.length
        self.room = block.room
        subject, preceding = block.subject, block.preceding
        size, place = block.size, block.place
        self.numbers, self.wide_numbers = NULL, NULL
        if subject.ob_descr.itemsize == 4:
            self.numbers = subject.data.as_uints
        else:
            self.wide_numbers = <uint64_t*>subject.data.as_ulonglongs
        self.preceding = preceding.data.as_uints
        self.sizes = size.data.as_uints
        self.places = <uint64_t*>place.data.as_ulonglongs
        return 0

    cdef int append(
        self, Subject* known, const char* subject, int length, uint32_t size, uint64_t place
    ) except -1:
        """Add a message.

        :param known: the result of :meth:`find` for the subject.
        """
        cdef uint64_t seq = self.last_seq + 1
        cdef uint64_t at = seq - self.start
        # ``room`` is 0 if no block is loaded, and at most ``length``.
        if seq < self.start or at >= self.room:
            self.enter_block(seq)
            at = seq - self.start
        if known == NULL:
            if self.subjects.numbers == UINT32_MAX:
                # the next number needs a wider column
                self.enter_block(seq)
            # the entries may move
            self.recent = NULL
            known = self.subjects.insert(subject, length, seq)
        else:
            self.preceding[at] = <uint32_t>min(seq - known.last, <uint64_t>FARTHEST)
            known.last = seq
            known.messages += 1
        self.recent = known
        if self.numbers != NULL:
            self.numbers[at] = <uint32_t>known.number
        else:
            self.wide_numbers[at] = known.number
        self.sizes[at] = size
        self.places[at] = place
        self.block.live += 1
        if self.messages == 0:
            self.first_seq = seq
        self.last_seq = seq
        self.messages += 1
        self.size += size
        return 0
