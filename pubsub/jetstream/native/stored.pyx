# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Reads the messages of a stream by their sequences: the compiled version of ``load``.

Between ``begin`` and ``end``, no other code may change the stream.
"""

from libc.stdint cimport uint32_t, uint64_t

from pubsub.jetstream.native.index_parts cimport BLOCK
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

    cdef uint32_t subject_at(self, uint64_t seq) except? 0:
        """The number of the subject of a message; 0 if there is none."""
        if self.block is None or seq // BLOCK != self.number:
            self.number = seq // BLOCK
            self.block = self.index.readable(self.number)
            if self.block is None:
                return 0
            self.subjects, self.sizes, self.places = (
                self.block.subject, self.block.size, self.block.place
            )
        if seq % BLOCK >= self.block.room:
            return 0
        return self.subjects.data.as_uints[seq % BLOCK]

    cdef bint read(self, uint64_t seq, size_t messages, Record* record) except -1:
        """Read a message, if it exists and is undamaged; return whether that is so.

        The record is valid until the next one is read.

        :param messages: the number of consecutive messages that will probably be read.
        """
        cdef size_t size
        if self.subject_at(seq) == 0:
            return False
        if self.in_memory:
            self.reader.copy(self.messages[self.places.data.as_ulonglongs[seq % BLOCK]], record)
            record.seq = seq
        else:
            size = self.sizes.data.as_uints[seq % BLOCK] + UNCOUNTED
            if not self.reader.read(
                self.places.data.as_ulonglongs[seq % BLOCK], size, messages * (size + 16), record
            ):
                return False
        return record.seq == seq

    cdef size_t locate(self, uint64_t seq, uint64_t* place) except? 0:
        """The size of the record of a message, 0 if there is none; also set its place.

        Unlike ``subject_at``, this makes no copy of a frozen block.
        """
        cdef Py_ssize_t at = seq % BLOCK
        if self.located is None or seq // BLOCK != self.located_number:
            self.located_number = seq // BLOCK
            self.located = self.index._blocks.get(self.located_number)
        if self.located is None or at >= self.located.room or not self.located.subject[at]:
            return 0
        place[0] = self.located.base + <uint64_t>self.located.place[at]
        return <size_t>self.located.size[at] + UNCOUNTED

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
