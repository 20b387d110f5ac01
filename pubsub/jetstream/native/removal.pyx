# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Removes messages from the index of a stream: the compiled version of ``MessageIndex.remove``.

If a search reaches a frozen block, or the end of a block, Python code continues it.
"""

from cpython.ref cimport Py_INCREF
from cpython.tuple cimport PyTuple_SET_ITEM
from libc.stdint cimport uint32_t, uint64_t

from pubsub.jetstream.store.blocks import Removed

from pubsub.jetstream.native.columns cimport FARTHEST
from pubsub.jetstream.native.index_parts cimport (
    BlockFields, distance_of, is_thin, place_of, position_of, row_of, rows_before, size_of,
    subject_of, vacate,
)
from pubsub.jetstream.native.named_pairs cimport new_tuple
from pubsub.jetstream.native.subject_tree cimport text_at
from pubsub.jetstream.native.subjects cimport Subject, SubjectTable

cdef enum:
    # ``_STEPS`` in ``store/index.py``
    STEPS = 8


cdef inline int set_field(made, Py_ssize_t at, object field) except -1:
    Py_INCREF(field)
    PyTuple_SET_ITEM(made, at, field)
    return 0


cdef class BlockView:
    """The block that was used last.

    :ivar length: the number of sequences in a block.
    :ivar start: the first sequence of the block.
    """

    cdef dict blocks
    cdef uint64_t length
    cdef uint64_t start
    cdef BlockFields block

    def __cinit__(self, dict blocks not None, uint64_t length):
        self.blocks = blocks
        self.length = length

    cdef bint enter(self, uint64_t seq, bint thaw) except -1:
        """Load the block of a sequence; return whether that was possible.

        :param thaw: load the block even if it is frozen.
        """
        cdef BlockFields block = self.block
        if block is None or not self.start <= seq < self.start + self.length:
            self.block = None
            block = self.blocks.get(seq // self.length)
            if block is None or (block.frozen and not thaw):
                return False
            if block.frozen:
                block.thaw()
            self.start = seq - seq % self.length
            self.block = block
        return True

    cdef Py_ssize_t find(self, uint64_t seq, bint thaw) except -2:
        """Do the same; return the row of the sequence, or -1 if it has none."""
        return row_of(self.block, seq - self.start) if self.enter(seq, thaw) else -1

    cdef uint64_t find_from(self, uint64_t seq, uint64_t number) except? 0:
        """The first message of a subject at or after ``seq`` in its block; 0 if there is none.

        The subject number 0 stands for any subject.
        """
        cdef uint64_t found
        cdef Py_ssize_t row
        if not self.enter(seq, False):
            return 0
        cdef BlockFields block = self.block
        for row in range(rows_before(block, seq - self.start), block.room):
            found = subject_of(block, row)
            if found and (found == number or number == 0):
                return self.start + position_of(block, row)
        return 0


cdef class Removal:
    """Removes messages from one index.

    Until ``end`` this object holds some fields of the index, so no other code may change it.
    """

    cdef object index
    cdef BlockView view
    # the block that is searched for other messages of the same subject
    cdef BlockView searched
    cdef SubjectTable subjects
    # None if the index does not have them
    cdef list removed
    cdef dict live
    # the last segment with a removed message, and the bytes that were removed there
    cdef uint64_t segment
    cdef uint64_t dead
    cdef uint64_t freed
    cdef uint64_t first_seq
    cdef uint64_t last_seq
    cdef uint64_t messages
    cdef uint64_t size
    # whether to find the new first message of each subject
    cdef bint firsts

    def __cinit__(self, index, uint64_t length, bint firsts=True):
        self.firsts = firsts
        self.index = index
        self.view = BlockView(index._blocks, length)
        self.searched = BlockView(index._blocks, length)
        self.subjects = index.table
        self.removed = getattr(index, "_removed", None)
        self.live = getattr(index, "live", None)
        self.first_seq = index.first_seq
        self.last_seq = index.last_seq
        self.messages = index.messages
        self.size = index.size

    cdef int end(self) except -1:
        """Write the fields back to the index."""
        index = self.index
        index.first_seq = self.first_seq
        index.messages = self.messages
        index.size = self.size
        if self.live is not None:
            self.end_segment()
            index.freed += self.freed
        return 0

    cdef int end_segment(self) except -1:
        """Subtract the removed bytes from the live ones of their segment."""
        if self.dead and self.segment in self.live:
            self.live[self.segment] -= self.dead
        self.dead = 0
        return 0

    cdef int record(self, uint64_t seq, bytes subject, uint32_t size, uint64_t place) except -1:
        """Keep what is needed to revert the removal, and count the bytes."""
        if self.live is not None:
            if place >> 32 != self.segment:
                self.end_segment()
                self.segment = place >> 32
            self.dead += size
            self.freed += size
        if self.removed is not None:
            made = new_tuple(Removed, 5)
            set_field(made, 0, self.last_seq)
            set_field(made, 1, seq)
            set_field(made, 2, subject)
            set_field(made, 3, size)
            set_field(made, 4, place)
            self.removed.append(made)
        return 0

    cdef bytes remove(self, uint64_t seq):
        """Remove a message; return its subject, ``b""`` if it does not exist."""
        cdef BlockView view = self.view
        cdef Subject* known
        cdef uint32_t size
        cdef bytes text
        cdef Py_ssize_t row = view.find(seq, True)
        cdef BlockFields block = view.block
        if row < 0 or subject_of(block, row) == 0:
            return b""
        known = self.subjects.existing(subject_of(block, row))
        text = text_at(self.subjects.tree, known.slot)
        size = size_of(block, row)
        self.record(seq, text, size, place_of(block, row))
        vacate(block, row)
        self.messages -= 1
        self.size -= size
        known.messages -= 1
        if known.messages == 0:
            self.subjects.delete(known)
        elif known.first == seq:
            # 0 stands for an unknown one, which is searched for when it is needed
            known.first = self.second(seq, known) if self.firsts else 0
        elif known.last == seq:
            known.last = self.before(seq, known, 1)
        # a block that loses its messages in their order will soon be empty
        if (
            (block.live == 0 or (seq != self.first_seq and is_thin(block)))
            and self.last_seq >= view.start + view.length
        ):
            self.index._shrink(seq // view.length)
            view.block = self.searched.block = None
        if seq == self.first_seq:
            self.first_seq = self.next_live(seq + 1)
        return text

    cdef uint64_t next_live(self, uint64_t seq) except? 0:
        """The first sequence at or after ``seq`` with a message, ``last_seq + 1`` if none."""
        cdef uint64_t found
        if self.messages == 0:
            return self.last_seq + 1
        found = self.view.find_from(seq, 0)
        if found == 0:
            self.index.messages = self.messages
            found = self.index._next_live(seq)
        return found

    cdef uint64_t before(self, uint64_t seq, Subject* known, uint64_t steps) except? 0:
        """Go back ``steps`` messages of a subject from ``seq``, which has or had it, too."""
        cdef BlockView view = self.searched
        cdef uint64_t start
        cdef uint32_t way
        cdef Py_ssize_t row
        cdef bint found
        while steps:
            start = seq
            found = False
            row = view.find(seq, False)
            while not found and row >= 0:
                way = distance_of(view.block, row)
                if way == 0 or way == FARTHEST:
                    break
                seq -= way
                row = view.find(seq, False)
                found = row >= 0 and subject_of(view.block, row) == known.number
            if not found:
                seq = self.index._preceding(start, self.subjects.numbered(known.number))
            steps -= 1
        return seq

    cdef uint64_t second(self, uint64_t seq, Subject* known) except? 0:
        """The new first message of a subject after the first one, ``seq``, was removed."""
        cdef uint64_t parts = (known.last - seq) // known.messages // self.view.length + 1
        cdef uint64_t found
        if known.messages > STEPS * parts:
            found = self.searched.find_from(seq + 1, known.number)
            return found or self.index._second(seq, self.subjects.numbered(known.number))
        return self.before(known.last, known, known.messages - 1)


def remove(index, uint64_t seq, uint64_t length):
    """Remove a message; return its subject, ``b""`` if it does not exist.

    :param length: the number of sequences in a block.
    """
    cdef Removal removal = Removal(index, length)
    try:
        return removal.remove(seq)
    finally:
        removal.end()


def remove_each(index, seqs not None, uint64_t length, bint firsts):
    """Remove several existing messages, like :func:`remove` for each.

    :param length: the number of sequences in a block.
    :param firsts: whether to find the new first messages of their subjects now.
    """
    cdef Removal removal = Removal(index, length, firsts)
    try:
        for seq in seqs:
            removal.remove(seq)
    finally:
        removal.end()


def find_firsts(index, subjects, uint64_t most):
    """The first messages of the subjects that have one more than ``most``, and other subjects.

    The messages are in the order of the stream.
    """
    cdef SubjectTable table = index.table
    cdef bytes subject
    cdef uint64_t first_seq = index.first_seq
    cdef Subject* known
    cdef list firsts = []
    cdef list others = []
    for subject in subjects:
        known = table.find(subject, len(subject), 0)
        # lower numbers mean that the first message is unknown
        if known != NULL and known.messages == most + 1 and known.first >= first_seq:
            firsts.append(known.first)
        else:
            others.append(subject)
    firsts.sort()
    return firsts, others
