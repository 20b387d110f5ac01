# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Sorts many sequences: the compiled version of ``sequence_sets.py``, with a bit for each."""

from array import array as make_array

from cpython.array cimport array, clone
from libc.stdint cimport uint64_t

from pubsub.router.native.text cimport trailing_zeros

cdef enum:
    # as in ``sequence_sets.py``
    RANGE = 4096

cdef enum:
    WORDS = RANGE // 64

cdef array SEQUENCES = make_array("Q")


cdef class SequenceSorter:
    """Sequences that are added in any order, and read in ascending order."""

    cdef dict ranges

    def __cinit__(self):
        self.ranges = {}

    def add(self, array seqs not None):
        cdef array bits = None
        cdef uint64_t current = 0
        cdef uint64_t seq
        cdef Py_ssize_t at
        if seqs.typecode != "Q":
            raise TypeError("sequences have 64 bits")
        for at in range(len(seqs)):
            seq = seqs.data.as_ulonglongs[at]
            if bits is None or seq // RANGE != current:
                current = seq // RANGE
                bits = self.ranges.get(current)
                if bits is None:
                    bits = clone(SEQUENCES, WORDS, True)
                    self.ranges[current] = bits
            bits.data.as_ulonglongs[seq % RANGE // 64] |= <uint64_t>1 << seq % 64

    def take(self):
        cdef array found = clone(SEQUENCES, RANGE, False)
        cdef array bits
        cdef uint64_t number, word, seq
        cdef Py_ssize_t at, count
        for number in sorted(self.ranges):
            bits = self.ranges.pop(number)
            count = 0
            for at in range(WORDS):
                word = bits.data.as_ulonglongs[at]
                while word:
                    seq = number * RANGE + 64 * at + trailing_zeros(word)
                    found.data.as_ulonglongs[count] = seq
                    count += 1
                    word &= word - 1
            yield found[:count]
