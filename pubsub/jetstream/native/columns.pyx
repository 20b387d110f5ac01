# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Converts the columns of an index: the compiled version of ``store/columns.py``."""

from array import array as make_array

from cpython.array cimport array, clone
from cpython.buffer cimport PyBUF_SIMPLE, PyBuffer_Release, PyObject_CheckBuffer, PyObject_GetBuffer
from cpython.bytes cimport PyBytes_FromStringAndSize
from libc.stdint cimport int64_t, uint16_t, uint32_t, uint64_t

cdef array POSITIONS = make_array("H")
cdef array NARROW = make_array("I")
cdef array WIDE = make_array("Q")


cdef int open_column(Column* column, object numbers) except -1:
    """Begin to read a column; ``close_column`` has to follow, unless this fails."""
    cdef Py_ssize_t width
    column.length = len(numbers)
    column.width = 0
    if type(numbers) is range:
        column.start = numbers.start
        column.step = numbers.step
        return 0
    if not PyObject_CheckBuffer(numbers):
        # a CompressedColumn; the view keeps its numbers alive
        numbers = numbers.load()
    width = numbers.itemsize
    PyObject_GetBuffer(numbers, &column.view, PyBUF_SIMPLE)
    if column.view.len != column.length * width:
        PyBuffer_Release(&column.view)
        raise ValueError("a column has another size")
    column.width = width
    return 0


cdef void close_column(Column* column) noexcept:
    if column.width:
        PyBuffer_Release(&column.view)


cdef array expand_range(object column, uint64_t base, bint wide):
    """As :func:`expand`, for evenly spaced numbers."""
    cdef Py_ssize_t count = len(column)
    cdef array made = clone(WIDE if wide else NARROW, count, False)
    cdef int64_t step = column.step
    cdef uint64_t number = column.start
    cdef Py_ssize_t i
    number += base
    for i in range(count):
        if wide:
            made.data.as_ulonglongs[i] = number
        else:
            made.data.as_uints[i] = <uint32_t>number
        number += <uint64_t>step
    return made


def expand(column not None, uint64_t base, bint wide):
    """An array with the numbers of a column, each increased by ``base``.

    :param wide: whether the numbers get 64 bits. Otherwise only their lower 32 bits are kept.
    """
    cdef Py_buffer view
    cdef Py_ssize_t i
    cdef Py_ssize_t count = len(column)
    cdef Py_ssize_t width
    cdef array made
    if type(column) is range:
        return expand_range(column, base, wide)
    if not PyObject_CheckBuffer(column):
        column = column.decode()
    width = column.itemsize
    made = clone(WIDE if wide else NARROW, count, False)
    PyObject_GetBuffer(column, &view, PyBUF_SIMPLE)
    try:
        if view.len != count * width:
            raise ValueError("a column has another size")
        for i in range(count):
            if wide:
                made.data.as_ulonglongs[i] = base + number_at(<char*>view.buf, i, width)
            else:
                made.data.as_uints[i] = <uint32_t>(base + number_at(<char*>view.buf, i, width))
    finally:
        PyBuffer_Release(&view)
    return made


def expand_positions(column not None):
    """An array with the numbers of a column, which have 16 bits."""
    cdef array numbers = expand(column, 0, False)
    cdef array made = clone(POSITIONS, len(numbers), False)
    cdef Py_ssize_t i
    for i in range(len(numbers)):
        made.data.as_ushorts[i] = <uint16_t>numbers.data.as_uints[i]
    return made


def shift(array numbers not None, by):
    """The numbers with 64 bits, each but 0 increased by another one, which may be negative."""
    cdef array made = expand(numbers, 0, True)
    cdef uint64_t added = by & 0xFFFFFFFFFFFFFFFF
    cdef Py_ssize_t i
    for i in range(len(made)):
        if made.data.as_ulonglongs[i]:
            made.data.as_ulonglongs[i] += added
    return made


cdef Py_ssize_t checked_length(array subjects) except -1:
    """The length of an array that ``subject_in`` can read."""
    if subjects is None or subjects.ob_descr.itemsize not in (4, 8):
        raise ValueError("the column has another size")
    return len(subjects)


cdef int check(array column, int width, Py_ssize_t count) except -1:
    if column is None or column.ob_descr.itemsize != width or len(column) != count:
        raise ValueError("the columns have another size")
    return 0


def live_rows(array positions, columns):
    """The positions and the four columns of a block, with only the rows that have messages."""
    cdef array subjects, preceding, sizes, places, through
    cdef Py_ssize_t row, count, live = 0, kept = 0
    cdef uint32_t at, end
    cdef uint64_t way
    subjects, preceding, sizes, places = columns
    count = checked_length(subjects)
    check(preceding, 4, count)
    check(sizes, 4, count)
    check(places, 8, count)
    end = <uint32_t>count
    if positions is not None:
        check(positions, 2, count)
        end = positions.data.as_ushorts[count - 1] + 1 if count else 0
    for row in range(count):
        live += subject_in(subjects, row) != 0
    # the distances of the rows without a message, by their positions; an empty array is NULL
    through = clone(NARROW, end + 1, True)
    cdef array new_positions = clone(POSITIONS, live, False)
    cdef array new_subjects = clone(subjects, live, False)
    cdef array new_preceding = clone(NARROW, live, False)
    cdef array new_sizes = clone(NARROW, live, False)
    cdef array new_places = clone(WIDE, live, False)
    for row in range(count):
        at = <uint32_t>row if positions is None else positions.data.as_ushorts[row]
        if at >= end:
            raise ValueError("the positions do not ascend")
        way = preceding.data.as_uints[row]
        if way <= at:
            way = min(way + through.data.as_uints[at - way], <uint64_t>FARTHEST)
        if not subject_in(subjects, row):
            through.data.as_uints[at] = <uint32_t>way
            continue
        new_positions.data.as_ushorts[kept] = <uint16_t>at
        set_subject(new_subjects, kept, subject_in(subjects, row))
        new_preceding.data.as_uints[kept] = <uint32_t>way
        new_sizes.data.as_uints[kept] = sizes.data.as_uints[row]
        new_places.data.as_ulonglongs[kept] = places.data.as_ulonglongs[row]
        kept += 1
    return [new_positions, new_subjects, new_preceding, new_sizes, new_places]


def differences(array numbers not None):
    """Each number of 32 bits minus the one before it, modulo 2**32."""
    cdef array made = expand(numbers, 0, False)
    cdef Py_ssize_t i
    for i in range(len(made) - 1, 0, -1):
        made.data.as_uints[i] -= made.data.as_uints[i - 1]
    return made


def running_sums(array numbers not None):
    """The inverse of :func:`differences`."""
    cdef array made = expand(numbers, 0, False)
    cdef Py_ssize_t i
    for i in range(1, len(made)):
        made.data.as_uints[i] += made.data.as_uints[i - 1]
    return made


def sum_live(array subjects not None, array sizes not None):
    """The number of messages in two columns, and the sum of their sizes."""
    cdef Py_ssize_t i
    cdef Py_ssize_t count = checked_length(subjects)
    cdef uint64_t live = 0
    cdef uint64_t total = 0
    check(sizes, 4, count)
    for i in range(count):
        if subject_in(subjects, i):
            live += 1
            total += sizes.data.as_uints[i]
    return live, total


def is_even(array numbers not None):
    """Whether the numbers are evenly spaced."""
    cdef Py_ssize_t i
    cdef Py_ssize_t count = checked_length(numbers)
    cdef uint64_t step
    if count == 0:
        raise ValueError("the column has another size")
    step = subject_in(numbers, 1) - subject_in(numbers, 0) if count > 1 else 0
    for i in range(1, count):
        if subject_in(numbers, i) - subject_in(numbers, i - 1) != step:
            return False
    return True


def pack(array numbers not None):
    """The numbers with the fewest bytes that fit all of them, and the type code of that width."""
    cdef Py_ssize_t i
    cdef Py_ssize_t count = checked_length(numbers)
    cdef uint64_t bits = 0
    cdef bytes packed
    cdef char* out
    for i in range(count):
        bits |= subject_in(numbers, i)
    if bits >> 32:
        return "Q", numbers.tobytes()
    if bits >> 16:
        return "I", expand(numbers, 0, False).tobytes()
    packed = PyBytes_FromStringAndSize(NULL, count * (2 if bits >> 8 else 1))
    out = packed
    if not bits >> 8:
        for i in range(count):
            out[i] = <char>subject_in(numbers, i)
        return "B", packed
    for i in range(count):
        (<uint16_t*>out)[i] = <uint16_t>subject_in(numbers, i)
    return "H", packed
