# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
from cpython.array cimport array
from libc.stdint cimport uint16_t, uint32_t, uint64_t

from pubsub.jetstream.native.columns cimport set_subject, subject_in

cdef enum:
    # The number of sequences in one block, as in ``store/index.py``.
    BLOCK = 4096


cdef class BlockFields:
    # Arrays of ``room`` numbers, unless the block is frozen. Only a packed block has positions.
    cdef public object positions
    cdef public object subject
    cdef public object preceding
    cdef public object size
    cdef public object place
    cdef public uint64_t base
    cdef public uint64_t version
    cdef public uint32_t room
    cdef public uint32_t live
    cdef public bint frozen


cdef Py_ssize_t any_rows_before(BlockFields block, uint64_t at) except -1


# The following functions need a block that is not frozen, and a row below its ``room``.

cdef inline Py_ssize_t rows_before(BlockFields block, uint64_t at) noexcept:
    """The number of rows before a position."""
    cdef const uint16_t* positions
    cdef Py_ssize_t low = 0, count = block.room, half
    if block.positions is None or count == 0:
        return <Py_ssize_t>min(at, <uint64_t>count)
    positions = (<array>block.positions).data.as_ushorts
    # without a branch that the processor would have to guess
    while count > 1:
        half = count >> 1
        low += half * (positions[low + half - 1] < at)
        count -= half
    return low + (positions[low] < at)


cdef inline uint64_t position_of(BlockFields block, Py_ssize_t row) noexcept:
    if block.positions is None:
        return <uint64_t>row
    return (<array>block.positions).data.as_ushorts[row]


cdef inline Py_ssize_t row_of(BlockFields block, uint64_t at) noexcept:
    """The row for a position, with or without a message; -1 if there is none."""
    cdef Py_ssize_t row = rows_before(block, at)
    return row if row < block.room and position_of(block, row) == at else -1


cdef inline uint64_t subject_of(BlockFields block, Py_ssize_t row) noexcept:
    return subject_in(<array>block.subject, row)


cdef inline uint32_t distance_of(BlockFields block, Py_ssize_t row) noexcept:
    return (<array>block.preceding).data.as_uints[row]


cdef inline uint32_t size_of(BlockFields block, Py_ssize_t row) noexcept:
    return (<array>block.size).data.as_uints[row]


cdef inline uint64_t place_of(BlockFields block, Py_ssize_t row) noexcept:
    return (<array>block.place).data.as_ulonglongs[row]


cdef inline void vacate(BlockFields block, Py_ssize_t row) noexcept:
    """Remove the message of a row."""
    set_subject(<array>block.subject, row, 0)
    block.version += 1
    block.live -= 1


cdef inline bint is_thin(BlockFields block) noexcept:
    return 2 * block.live <= block.room
