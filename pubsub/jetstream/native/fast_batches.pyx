# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Recognizes messages that only continue a fast batch: the frequent case of
``streams/fast_batches.py``.

Such a message has the next number of its batch, and needs no answer. Between ``follows`` and
``release``, this object holds some fields of the batch.
"""

from libc.stdint cimport uint64_t
from libc.string cimport memcmp

from pubsub.jetstream.native.open_batches cimport OpenBatchFields

cdef extern from "string.h" nogil:
    void* memmem(const void* text, size_t size, const void* wanted, size_t wanted_size)

cdef enum:
    # the number of digits that always fits into 64 bits
    DIGITS = 18
    # the length of ``.1.$FI``, the end of a reply subject of a message in the middle of a batch
    END = 6


cdef const char* last_dot(const char* start, const char* end) noexcept nogil:
    """The last dot in a text, NULL if it has none."""
    while end > start:
        end -= 1
        if end[0] == c'.':
            return end
    return NULL


cdef class FastTail(OpenBatchFields):
    """The open fast batches of one stream."""

    cdef bint follows(self, const char* reply, int length) except -1:
        """Whether a message continues its batch, and needs no answer.

        :param reply: its reply subject, which ends with ``.$FI``.
        """
        cdef const char* end = reply + length - END
        cdef const char* start
        cdef const char* at
        cdef uint64_t number = 0
        cdef int field
        if length <= END or memcmp(end, b".1.$FI", END):
            return False
        start = last_dot(reply, end)
        if start == NULL or end - start - 1 > DIGITS:
            return False
        at = start + 1
        while at < end:
            if not c'0' <= at[0] <= c'9':
                return False
            number = 10 * number + <uint64_t>(at[0] - c'0')
            at += 1
        # two other fields are between the id of the batch and the number
        for field in range(3):
            end = start
            start = last_dot(reply, end)
            if start == NULL:
                return False
        # The ids of a restricted user get its namespace, which ends with a second ``_INBOX``.
        cdef const char* inbox = <const char*>memmem(reply, length, b"_INBOX.", 7)
        if inbox != NULL and memmem(inbox, reply + length - inbox, b"._INBOX.", 8) != NULL:
            return False
        self.select(start + 1, end - start - 1)
        return self.batch is not None and number == self.last + 1 and number < self.due

    cdef int load(self) except -1:
        """Load the fields of ``batch``."""
        self.last = self.batch.last
        self.seq = self.batch.seq
        self.due = self.batch.acknowledged + self.batch.every
        return 0

    cdef void stored(self, uint64_t seq) noexcept:
        """The message was stored."""
        self.last += 1
        self.seq = seq

    cdef int release(self) except -1:
        """Write the fields back to the batch, as other code may use it."""
        if self.batch is not None:
            self.batch.last = self.last
            self.batch.seq = self.seq
            self.batch.time = self.time
            self.batch = None
        return 0
