# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Reads the messages of a stream by their sequences: the compiled version of ``load``.

Between ``begin`` and ``end``, no other code may change the stream.
"""

from libc.stdint cimport uint64_t

from pubsub.jetstream.native.index_parts cimport (
    BLOCK, BlockFields, any_rows_before, place_of, position_of, row_of, rows_before, size_of,
    subject_of,
)
from pubsub.jetstream.native.reader cimport give_back, take_reader
from pubsub.jetstream.native.records cimport UNCOUNTED, Record

cdef enum:
    # The bytes between two messages that take as long to read as another call, and the most bytes
    # of one call.
    GAP = 16384
    WINDOW = 262144


cdef class StoredRecords:
    """The messages of one stream, in files or in memory.

    :param store: the store of the stream.
    """

    def __init__(self, store):
        self.store = store
        self.in_memory = not hasattr(store, "log")

    @property
    def has_unreadable(self):
        """Whether the store reports unreadable messages. Only its ``load`` ends that report."""
        return not self.in_memory and bool(self.store.losses.unreadable)

    cdef int begin(self) except -1:
        """Prepare to read."""
        self.index = self.store._index
        self.block = self.located = None
        self.messages = self.store._messages if self.in_memory else None
        self.reader = take_reader(None if self.in_memory else self.store.log)
        return 0

    cdef int end(self) except -1:
        """Release what ``begin`` has taken."""
        cdef RecordReader reader = self.reader
        self.block = self.located = self.messages = self.reader = None
        return give_back(reader)

    cdef bint enter(self, uint64_t seq) except -1:
        """Load the block of a sequence; return whether it exists."""
        if self.block is None or seq // BLOCK != self.number:
            self.number = seq // BLOCK
            self.block = self.index.readable(self.number)
        return self.block is not None

    cdef uint64_t first_between(self, uint64_t seq, uint64_t last) except? 0:
        """The first message from one sequence up to another one; 0 if there is none."""
        cdef Py_ssize_t row
        while seq <= last:
            if self.enter(seq):
                for row in range(rows_before(self.block, seq % BLOCK), self.block.room):
                    if subject_of(self.block, row):
                        seq += position_of(self.block, row) - seq % BLOCK
                        return seq if seq <= last else 0
            seq = (seq | BLOCK - 1) + 1
        return 0

    cdef bint read(self, uint64_t seq, size_t messages, Record* record) except -1:
        """Read a message, if it exists and is undamaged; return whether that is so.

        The record is valid until the next one is read.

        :param messages: the number of consecutive messages that will probably be read.
        """
        cdef size_t size
        cdef Py_ssize_t row = row_of(self.block, seq % BLOCK) if self.enter(seq) else -1
        if row < 0 or subject_of(self.block, row) == 0:
            return False
        if self.in_memory:
            self.reader.copy(self.messages[place_of(self.block, row)], record)
            record.seq = seq
        else:
            size = size_of(self.block, row) + UNCOUNTED
            if not self.reader.read(
                place_of(self.block, row), size, messages * (size + 16), record
            ):
                return False
        return record.seq == seq

    cdef size_t locate(self, uint64_t seq, uint64_t* place) except? 0:
        """The size of the record of a message, 0 if there is none; also set its place.

        Unlike ``enter``, this makes no copy of a frozen block.
        """
        if self.located is None or seq // BLOCK != self.located_number:
            self.located_number = seq // BLOCK
            self.located = self.index._blocks.get(self.located_number)
        cdef BlockFields block = self.located
        if block is None:
            return 0
        cdef Py_ssize_t row = any_rows_before(block, seq % BLOCK)
        if row >= block.room or not block.subject[row]:
            return 0
        if block.positions is not None and block.positions[row] != seq % BLOCK:
            return 0
        place[0] = block.base + <uint64_t>block.place[row]
        return <size_t>block.size[row] + UNCOUNTED

    cdef bint read_among(self, list seqs, Py_ssize_t at, Record* record) except -1:
        """The same as ``read`` for one of several messages that may be far apart. The next ones are
        read with it as long as they are near each other.

        :param at: its position among their sorted sequences.
        """
        cdef uint64_t seq = seqs[at]
        cdef uint64_t place
        cdef uint64_t other
        cdef size_t size = self.locate(seq, &place)
        cdef size_t other_size
        if size == 0:
            return False
        if self.in_memory:
            self.reader.copy(self.messages[place], record)
            record.seq = seq
            return True
        cdef uint64_t end = place + size
        if not self.reader.has(place, size):
            for at in range(at + 1, len(seqs)):
                other_size = self.locate(seqs[at], &other)
                if other_size == 0 or not end <= other <= min(end + GAP, place + WINDOW):
                    break
                end = other + other_size
            # the reader does not have to guess how much of the data will be used
            self.reader.length = 0
        return self.reader.read(place, size, end - place, record) and record.seq == seq
