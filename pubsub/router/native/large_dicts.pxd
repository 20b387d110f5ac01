# cython: language_level=3
from libc.stdint cimport uint64_t

cdef extern from "Python.h":
    # the lowest 64 bits of an integer; raises an exception if the object is no integer
    uint64_t low_bits "PyLong_AsUnsignedLongLongMask"(object) except? -1

cdef enum:
    # A range has 1,024 keys, whose table takes 36 KB.
    RANGE_BITS = 10
    # Python keeps the table of a dictionary when keys are removed. So a range with this number of
    # remaining keys is copied to a smaller one.
    FEW = 32


cdef class Parts:
    # the parts by their numbers; none of them is empty
    cdef dict parts
    cdef Py_ssize_t size
    # the part that was used last, or None
    cdef dict recent
    cdef uint64_t recent_number
    cdef uint64_t number_of(self, key) except? 0
    cdef dict part(self, uint64_t number)
    cdef dict new_part(self, uint64_t number)
    cdef dict add_part(self, uint64_t number)
    cdef int grown(self, dict part) except -1
    cdef int shrunk(self, uint64_t number, dict part) except -1
    cdef object find(self, key, default)
    cdef int put(self, key, value) except -1
    cdef object take(self, key, default)


cdef class RangeParts(Parts):
    # the number of the part that was added last
    cdef uint64_t newest
    # the first part, or None if it is unknown, and where its first key was found
    cdef dict front
    cdef Py_ssize_t front_at
    cdef int compact(self, uint64_t number) except -1
    cpdef object first(self)


cdef class HashParts(Parts):
    # false as long as all keys are in one part
    cdef bint divided


# Shortcuts for loops over consecutive sequences, which are mostly in the recent part. ``seq`` is
# ``low_bits(key)``. No value may be None, or run Python code when it is freed.

cdef inline bint is_recent(RangeParts items, uint64_t seq) noexcept:
    return items.recent is not None and items.recent_number == seq >> RANGE_BITS


cdef inline object find_seq(RangeParts items, uint64_t seq, key):
    """The same as ``items.find(key, None)``."""
    return items.recent.get(key) if is_recent(items, seq) else items.find(key, None)


cdef inline int put_seq(RangeParts items, uint64_t seq, key, value) except -1:
    """The same as ``items.put(key, value)``."""
    cdef Py_ssize_t before
    if not is_recent(items, seq):
        return items.put(key, value)
    before = len(items.recent)
    items.recent[key] = value
    items.size += len(items.recent) - before
    items.front_at = 0
    return 0


cdef inline object take_seq(RangeParts items, uint64_t seq, key):
    """The same as ``items.take(key, None)``."""
    if not is_recent(items, seq) or len(items.recent) <= FEW + 1:
        return items.take(key, None)
    value = items.recent.pop(key, None)
    if value is not None:
        items.size -= 1
    return value
