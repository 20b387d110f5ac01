# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Converts the columns of an index: the compiled version of ``store/columns.py``."""

from array import array as make_array

from cpython.array cimport array, clone
from cpython.buffer cimport PyBUF_SIMPLE, PyBuffer_Release, PyObject_CheckBuffer, PyObject_GetBuffer
from cpython.bytes cimport PyBytes_FromStringAndSize
from libc.stdint cimport int64_t, uint16_t, uint32_t, uint64_t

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
    cdef int64_t number = column.start
    cdef Py_ssize_t i
    number += <int64_t>base
    for i in range(count):
        if wide:
            made.data.as_ulonglongs[i] = <uint64_t>number
        else:
            made.data.as_uints[i] = <uint32_t>number
        number += step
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


def differences(array numbers not None):
    """Each number minus the one before it, modulo 2**32."""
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
    cdef Py_ssize_t count = len(subjects)
    cdef uint64_t live = 0
    cdef uint64_t total = 0
    if len(sizes) != count or subjects.itemsize != 4 or sizes.itemsize != 4:
        raise ValueError("the columns have another size")
    for i in range(count):
        if subjects.data.as_uints[i]:
            live += 1
            total += sizes.data.as_uints[i]
    return live, total


def is_even(array numbers not None):
    """Whether the numbers are evenly spaced."""
    cdef Py_ssize_t i
    cdef Py_ssize_t count = len(numbers)
    cdef uint32_t* each = numbers.data.as_uints
    cdef int64_t step
    if count == 0 or numbers.itemsize != 4:
        raise ValueError("the column has another size")
    step = <int64_t>each[1] - each[0] if count > 1 else 0
    for i in range(1, count):
        if <int64_t>each[i] - each[i - 1] != step:
            return False
    return True


def pack(array numbers not None):
    """The numbers with the fewest bytes that fit all of them, and the type code of that width."""
    cdef Py_ssize_t i
    cdef Py_ssize_t count = len(numbers)
    cdef uint32_t* each = numbers.data.as_uints
    cdef uint32_t highest = 0
    cdef bytes packed
    cdef char* out
    if numbers.itemsize != 4:
        raise ValueError("the column has another size")
    for i in range(count):
        highest = max(highest, each[i])
    if highest > 0xFFFF:
        return "I", numbers.tobytes()
    packed = PyBytes_FromStringAndSize(NULL, count * (1 if highest <= 0xFF else 2))
    out = packed
    if highest <= 0xFF:
        for i in range(count):
            out[i] = <char>each[i]
        return "B", packed
    for i in range(count):
        (<uint16_t*>out)[i] = <uint16_t>each[i]
    return "H", packed
