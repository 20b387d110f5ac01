# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
from cpython.array cimport array
from libc.stdint cimport int64_t, uint8_t, uint16_t, uint32_t, uint64_t
from libc.string cimport memcpy

cdef enum:
    # the value of ``preceding`` for a distance that does not fit
    FARTHEST = 0xFFFFFFFF

# A column of a block while it is read, frozen or not.
cdef struct Column:
    Py_buffer view
    Py_ssize_t length
    # the bytes of a number; 0 for evenly spaced numbers
    Py_ssize_t width
    uint64_t start
    int64_t step


cdef int open_column(Column* column, object numbers) except -1
cdef void close_column(Column* column) noexcept


cdef inline uint64_t number_at(const char* data, Py_ssize_t at, Py_ssize_t width) noexcept nogil:
    """A number of a column; those in files may not be aligned."""
    cdef uint16_t two
    cdef uint32_t four
    cdef uint64_t eight
    if width == 4:
        memcpy(&four, data + 4 * at, 4)
        return four
    if width == 1:
        return <uint8_t>data[at]
    if width == 2:
        memcpy(&two, data + 2 * at, 2)
        return two
    memcpy(&eight, data + 8 * at, 8)
    return eight


cdef inline uint64_t number_in(const Column* column, Py_ssize_t row) noexcept nogil:
    """The number in a row below ``length``."""
    if column.width == 0:
        return column.start + <uint64_t>(row * column.step)
    return number_at(<const char*>column.view.buf, row, column.width)


cdef inline Py_ssize_t count_below(const Column* column, uint64_t number) noexcept nogil:
    """How many numbers of an ascending column are lower than one."""
    cdef Py_ssize_t low = 0, high = column.length, middle
    while low < high:
        middle = (low + high) >> 1
        if number_in(column, middle) < number:
            low = middle + 1
        else:
            high = middle
    return low


cdef inline uint64_t subject_in(array subjects, Py_ssize_t row) noexcept:
    """A number of an array whose items have 32 or 64 bits."""
    if subjects.ob_descr.itemsize == 4:
        return subjects.data.as_uints[row]
    return subjects.data.as_ulonglongs[row]


cdef inline void set_subject(array subjects, Py_ssize_t row, uint64_t number) noexcept:
    """Change such a number to one that fits."""
    if subjects.ob_descr.itemsize == 4:
        subjects.data.as_uints[row] = <uint32_t>number
    else:
        subjects.data.as_ulonglongs[row] = number
