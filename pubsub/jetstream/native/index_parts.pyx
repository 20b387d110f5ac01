# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""The blocks of a message index, with fields that compiled code accesses directly."""

from libc.stdint cimport uint64_t

from pubsub.jetstream.native.columns cimport Column, close_column, count_below, open_column


cdef class BlockFields:
    """The fields of ``store/blocks.py:Block``."""


cdef Py_ssize_t any_rows_before(BlockFields block, uint64_t at) except -1:
    """The same as ``rows_before``, also for a frozen block."""
    cdef Column positions
    cdef Py_ssize_t count
    if not block.frozen or block.positions is None:
        return rows_before(block, at)
    open_column(&positions, block.positions)
    count = count_below(&positions, at)
    close_column(&positions)
    return count
