# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
from libc.stdint cimport int64_t, uint8_t, uint16_t, uint32_t, uint64_t
from libc.string cimport memcpy

# A column of a block while it is read, frozen or not.
cdef struct Column:
    Py_buffer view
    Py_ssize_t length
    # the bytes of a number; 0 for evenly spaced numbers
    Py_ssize_t width
    int64_t start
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


cdef inline uint32_t number_in(const Column* column, Py_ssize_t at) noexcept nogil:
    """The number at a position below ``length``."""
    if column.width == 0:
        return <uint32_t>(column.start + at * column.step)
    return <uint32_t>number_at(<const char*>column.view.buf, at, column.width)
