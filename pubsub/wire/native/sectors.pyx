# cython: language_level=3, cdivision=True
"""The compiled twin of ``pubsub.wire.sectors``: one copy, and no object for each sector."""

from cpython.buffer cimport PyBUF_SIMPLE, PyBuffer_Release, PyObject_GetBuffer
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from libc.string cimport memcpy, memset


def fill_sectors(tuple parts not None, Py_ssize_t room, bytes stamp not None):
    """Spread bytes over sectors."""
    # Python's integers cannot overflow.
    count = -(-sum(map(len, parts)) // <object>room)
    if room < 0:
        raise ValueError("a sector has no room")
    cdef Py_ssize_t sector = <object>room + len(stamp)
    cdef Py_ssize_t total = count * sector
    cdef bytes result = PyBytes_FromStringAndSize(NULL, total)
    cdef char* out = PyBytes_AS_STRING(result)
    cdef Py_ssize_t start = 0, used = 0, at, size
    cdef Py_buffer view
    for part in parts:
        PyObject_GetBuffer(part, &view, PyBUF_SIMPLE)
        at = 0
        while at < view.len and start < total:
            size = min(view.len - at, room - used)
            memcpy(out + start + used, <char*>view.buf + at, size)
            at += size
            used += size
            if used == room:
                memcpy(out + start + room, PyBytes_AS_STRING(stamp), sector - room)
                start += sector
                used = 0
        PyBuffer_Release(&view)
    while start < total:
        memset(out + start + used, 0, room - used)
        memcpy(out + start + room, PyBytes_AS_STRING(stamp), sector - room)
        start += sector
        used = 0
    return result
