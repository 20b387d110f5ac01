# cython: language_level=3
"""CRC-32 in a third of the time that zlib takes for long data."""

from cpython.buffer cimport PyBUF_SIMPLE, PyBuffer_Release, PyObject_GetBuffer
from libc.stdint cimport uint32_t

cdef extern from "crc32.h" nogil:
    void crc32_prepare()
    uint32_t crc32_of(uint32_t, const unsigned char*, size_t)

crc32_prepare()


def crc32(data, uint32_t before=0):
    """Compute the same as ``zlib.crc32``."""
    cdef Py_buffer view
    PyObject_GetBuffer(data, &view, PyBUF_SIMPLE)
    if view.len:
        before = crc32_of(before, <const unsigned char*>view.buf, view.len)
    PyBuffer_Release(&view)
    return before
