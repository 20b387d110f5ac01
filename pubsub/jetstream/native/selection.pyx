# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Applies a filter to the blocks of an index: the compiled version of ``store/selection.py``."""

from array import array as make_array
from os import urandom

from cpython.array cimport array, clone
from cpython.mem cimport PyMem_Calloc, PyMem_Free
from libc.stdint cimport uint8_t, uint16_t, uint32_t, uint64_t

from pubsub.jetstream.native.columns import expand

from pubsub.jetstream.native.columns cimport (
    Column, close_column, number_in, open_column, subject_in,
)
from pubsub.jetstream.native.subjects cimport SubjectTable, TextFilter

cdef enum:
    # The messages that take about a millisecond: if their subjects are decided, if they are
    # compared by compiled code, and by Python code.
    FAR = 262144
    QUICK = 8192
    SLOW = 512
    # The subjects whose results are remembered, a power of two.
    REMEMBERED = 512
    # The bits for each selected subject if there cannot be one for each number.
    SPARSE = 256
    # The most bits of all, so that ``mask`` can number them.
    MOST_BITS = 1 << 30

cdef array NUMBERS = make_array("Q")
# Which numbers are in use depends on clients.
cdef uint64_t SECRET = int.from_bytes(urandom(8), "little") | 1


cdef class SelectedNumbers:
    """The numbers of the subjects that a filter selects.

    The decided ones have a bit at their number modulo the number of bits. Unless that is higher
    than all these numbers, a subject with its bit set still has to be compared with the filter.
    """

    cdef readonly SubjectTable subjects
    cdef TextFilter wanted
    cdef bint is_all
    cdef uint64_t decided
    cdef uint32_t room
    cdef uint8_t* bits
    cdef uint32_t mask
    cdef uint64_t compared[REMEMBERED]
    cdef uint8_t results[REMEMBERED]

    def __cinit__(self, SubjectTable subjects not None, selected, room=None):
        cdef uint64_t count = 1024
        cdef uint64_t needed
        self.subjects = subjects
        self.wanted = TextFilter(selected)
        self.is_all = selected is None
        if room is not None:
            self.room = room
            needed = min(subjects.numbers + 1, SPARSE * <uint64_t>self.room, MOST_BITS)
            while count < needed:
                count *= 2
            self.bits = <uint8_t*>PyMem_Calloc(count // 8, 1)
            if self.bits == NULL:
                raise MemoryError("no memory for subjects")
            self.mask = <uint32_t>(count - 1)
            self.decided = subjects.numbers

    def __dealloc__(self):
        PyMem_Free(self.bits)

    @property
    def reach(self):
        cdef uint32_t compared = SLOW if self.wanted.patterns is None else QUICK
        if self.is_all:
            return FAR
        if self.subjects.numbers - self.decided > compared // 16:
            return compared
        # the results for a few subjects are remembered
        return FAR if self.decided <= self.mask or self.room <= compared // 16 else 4 * compared

    def add(self, array numbers not None):
        cdef Py_ssize_t at
        cdef uint32_t bit
        if self.bits == NULL or numbers.typecode != "Q":
            raise TypeError("the selection has no room for these numbers")
        for at in range(len(numbers)):
            bit = numbers.data.as_ulonglongs[at] & self.mask
            self.bits[bit >> 3] |= 1 << (bit & 7)

    def positions(self, subjects, Py_ssize_t at, Py_ssize_t end, uint64_t start, Py_ssize_t most):
        cdef list found = []
        cdef Column column
        open_column(&column, subjects)
        try:
            for at in range(max(at, 0), min(end, column.length) if most > 0 else 0):
                if has(self, number_in(&column, at)):
                    found.append(start + at)
                    if len(found) == most:
                        break
        finally:
            close_column(&column)
        return found

    def last(self, subjects, Py_ssize_t at, Py_ssize_t end):
        cdef Column column
        open_column(&column, subjects)
        try:
            for end in range(min(end, column.length) - 1, max(at, 0) - 1, -1):
                if has(self, number_in(&column, end)):
                    return end
        finally:
            close_column(&column)
        return -1

    def count(self, subjects, Py_ssize_t at, Py_ssize_t end):
        cdef Py_ssize_t count = 0
        cdef Column column
        open_column(&column, subjects)
        try:
            for at in range(max(at, 0), min(end, column.length)):
                count += has(self, number_in(&column, at))
        finally:
            close_column(&column)
        return count

    def total(self, array counts not None):
        cdef uint64_t total = 0
        cdef Py_ssize_t at
        if counts.typecode not in ("I", "Q"):
            raise TypeError("the counts have 32 or 64 bits")
        for at in range(1, len(counts), 2):
            if has(self, subject_in(counts, at - 1)):
                total += subject_in(counts, at)
        return total


cdef inline bint has(SelectedNumbers own, uint64_t number) except -1:
    """1 if a number is that of a selected subject, otherwise 0."""
    cdef uint32_t bit = number & own.mask
    cdef bint is_set
    # not for 0, which stands for no message
    if number - 1 < own.decided:
        is_set = own.bits[bit >> 3] >> (bit & 7) & 1
        if own.decided <= own.mask or not is_set:
            return is_set
    if own.is_all or number == 0:
        return number != 0
    if own.compared[number & (REMEMBERED - 1)] != number:
        compare(own, number)
    return own.results[number & (REMEMBERED - 1)]


cdef int compare(SelectedNumbers own, uint64_t number) except -1:
    cdef uint32_t slot = own.subjects.existing(number).slot
    own.results[number & (REMEMBERED - 1)] = own.wanted.matches(own.subjects.tree, slot)
    own.compared[number & (REMEMBERED - 1)] = number
    return 0


def count_numbers(columns, uint16_t most):
    """Each number of some columns but 0, followed by how often it occurs; ``None`` if there are
    more than ``most``."""
    cdef uint32_t mask = 3
    cdef uint32_t place
    cdef uint64_t number, bits = 0
    cdef Py_ssize_t at
    cdef Py_ssize_t different = 0
    cdef Column column
    cdef array table, found
    cdef uint64_t* pairs
    # most places stay empty
    while mask + 1 < 4 * <uint32_t>most:
        mask = 2 * mask + 1
    table = clone(NUMBERS, 2 * (mask + 1), True)
    pairs = <uint64_t*>table.data.as_ulonglongs
    for subjects in columns:
        open_column(&column, subjects)
        for at in range(column.length):
            number = number_in(&column, at)
            if number == 0:
                continue
            place = <uint32_t>(number * SECRET >> 47) & mask
            while pairs[2 * place] != number and pairs[2 * place]:
                place = (place + 1) & mask
            if pairs[2 * place] == 0:
                different += 1
                if different > most:
                    break
                pairs[2 * place] = number
            pairs[2 * place + 1] += 1
        close_column(&column)
        if different > most:
            return None
    found = clone(NUMBERS, 2 * different, False)
    at = 0
    for place in range(mask + 1):
        if pairs[2 * place]:
            found.data.as_ulonglongs[at] = pairs[2 * place]
            found.data.as_ulonglongs[at + 1] = pairs[2 * place + 1]
            bits |= pairs[2 * place]
            at += 2
    return found if bits >> 32 else expand(found, 0, False)
