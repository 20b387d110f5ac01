# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Dictionaries that consist of small ones: see ``pubsub/router/large_dicts.py``.

Compiled code calls ``find``, ``put`` and ``take``; the methods of ``dict`` are for Python code.
"""

from cpython.dict cimport PyDict_Next
from cpython.object cimport PyObject_Hash
from cpython.ref cimport PyObject
from libc.stdint cimport uint64_t

cdef extern from *:
    # Cython's own macro: an empty dictionary with room for so many keys
    dict with_room "__Pyx_PyDict_NewPresized"(Py_ssize_t)

cdef enum:
    # A range with this number of keys is dense.
    DENSE = 256
    # With this number of keys, a dictionary is divided by their hashes, which takes 0.5 ms.
    DIVIDE_AT = 4096
    # 256 parts: with ten million keys, each has 40,000, and is enlarged in a few milliseconds.
    HASH_PART_BITS = 8

cdef object MISSING = object()


cdef class Parts:
    """A dictionary in parts. Subclasses select the part of each key.

    :param items: a mapping with the first items.
    """

    def __cinit__(self):
        self.parts = {}

    def __init__(self, items=None):
        if items:
            for part in (<Parts>items).parts.values() if isinstance(items, Parts) else (items,):
                for key, value in part.items():
                    self.put(key, value)

    cdef uint64_t number_of(self, key) except? 0:
        """The number of the part that a key belongs to."""
        return 0

    cdef dict part(self, uint64_t number):
        """The part with this number; None if it has no keys."""
        if self.recent is None or self.recent_number != number:
            self.recent = self.parts.get(number)
            self.recent_number = number
        return self.recent

    cdef dict new_part(self, uint64_t number):
        """Create the dictionary for a part that is about to be added."""
        return {}

    cdef dict add_part(self, uint64_t number):
        """Add a part, to which the caller adds a key."""
        cdef dict part = self.new_part(number)
        self.parts[number] = part
        self.recent = part
        self.recent_number = number
        return part

    cdef int grown(self, dict part) except -1:
        """Continue after a key was added to a part."""
        return 0

    cdef int shrunk(self, uint64_t number, dict part) except -1:
        """Continue after a key was removed from a part."""
        if not part:
            del self.parts[number]
            self.recent = None
        return 0

    cdef object find(self, key, default):
        """The value of a key, or the default."""
        cdef dict part = self.part(self.number_of(key))
        return default if part is None else part.get(key, default)

    cdef int put(self, key, value) except -1:
        """Set the value of a key."""
        cdef uint64_t number = self.number_of(key)
        cdef dict part = self.part(number)
        cdef Py_ssize_t before
        if part is None:
            part = self.add_part(number)
        before = len(part)
        part[key] = value
        if len(part) > before:
            self.size += 1
            self.grown(part)
        return 0

    cdef object take(self, key, default):
        """Remove a key; return its value, or the default."""
        cdef uint64_t number = self.number_of(key)
        cdef dict part = self.part(number)
        value = MISSING if part is None else part.pop(key, MISSING)
        if value is MISSING:
            return default
        self.size -= 1
        self.shrunk(number, part)
        return value

    def __len__(self):
        return self.size

    def __contains__(self, key):
        return self.find(key, MISSING) is not MISSING

    def __getitem__(self, key):
        value = self.find(key, MISSING)
        if value is MISSING:
            raise KeyError(key)
        return value

    def __setitem__(self, key, value):
        self.put(key, value)

    def __delitem__(self, key):
        if self.take(key, MISSING) is MISSING:
            raise KeyError(key)

    def __iter__(self):
        for part in self.parts.values():
            yield from part

    def __reduce__(self):
        return type(self), (dict(self),)

    def __repr__(self):
        return f"{type(self).__name__}({dict(self)!r})"

    def get(self, key, default=None):
        """The value of a key, or the default."""
        return self.find(key, default)

    def pop(self, key, default=MISSING):
        """Remove a key; return its value, or the default.

        :raises KeyError: there is no such key, and no default.
        """
        value = self.take(key, default)
        if value is MISSING:
            raise KeyError(key)
        return value

    def current_items(self):
        """The same as ``pubsub.steps.current_items``, with the keys of one part at a time."""
        for number in list(self.parts):
            for key in list(self.parts.get(number, ())):
                value = self.find(key, MISSING)
                if value is not MISSING:
                    yield key, value

    def popitem(self):
        """Remove any item, and return it.

        :raises KeyError: there is none.
        """
        cdef dict part = self.recent
        if part is None:
            # the only way to find a part at once after many were removed
            number, part = self.parts.popitem()
            self.parts[number] = part
            self.recent = part
            self.recent_number = number
        item = part.popitem()
        self.size -= 1
        self.shrunk(self.recent_number, part)
        return item


cdef class RangeParts(Parts):
    """A dictionary with one part for each range of numbers."""

    @property
    def ranges(self):
        """The parts, which must not be changed, by ``key >> RANGE_BITS``."""
        return self.parts

    cdef uint64_t number_of(self, key) except? 0:
        # A client can send any number. Those outside of 64 bits are in the parts of other ones.
        return low_bits(key) >> RANGE_BITS

    cdef dict new_part(self, uint64_t number):
        cdef dict before = self.parts.get(self.newest)
        self.compact(self.newest)
        self.newest = number
        # If the last range is dense, this one will be, too, and would be enlarged seven times.
        return with_room(1 << RANGE_BITS) if before is not None and len(before) >= DENSE else {}

    cdef int grown(self, dict part) except -1:
        if part is self.front:
            # the keys may have moved to another table
            self.front_at = 0
        return 0

    cdef int shrunk(self, uint64_t number, dict part) except -1:
        # The newest range would be copied again and again while messages come and go.
        if len(part) == FEW and number != self.newest:
            return self.compact(number)
        if not part and part is self.front:
            self.front = None
        return Parts.shrunk(self, number, part)

    cdef int compact(self, uint64_t number) except -1:
        """Copy a part to a smaller table, if it has only a few keys."""
        cdef dict part = self.parts.get(number)
        if part is not None and len(part) <= FEW:
            self.parts[number] = {key: value for key, value in part.items()}
            self.recent = self.front = None
        return 0

    def drop_range(self):
        """Remove all items of one range.

        :raises KeyError: there is none.
        """
        part = self.parts.popitem()[1]
        self.size -= len(part)
        self.recent = self.front = None

    cpdef object first(self):
        """The lowest key, if the keys were added in ascending order; 0 if there is none."""
        cdef Py_ssize_t at
        cdef PyObject* key
        if self.size == 0:
            return 0
        if self.front is None:
            self.front = next(iter(self.parts.values()))
            self.front_at = 0
        at = self.front_at
        if not PyDict_Next(self.front, &at, &key, NULL):
            raise AssertionError("no part is empty")
        # the search passes each removed key only once
        self.front_at = at - 1
        return <object>key


cdef class HashParts(Parts):
    """A dictionary whose parts are selected by the hashes of the keys, as soon as it is large.

    A client cannot fill one part, since the hashes of bytes have a secret seed.
    """

    cdef uint64_t number_of(self, key) except? 0:
        if not self.divided:
            return 0
        # the highest bits of the hash, since a dictionary uses the lowest ones
        return <size_t>PyObject_Hash(key) >> (8 * sizeof(size_t) - HASH_PART_BITS)

    cdef int grown(self, dict part) except -1:
        if not self.divided and self.size >= DIVIDE_AT:
            self.divided = True
            self.parts = {}
            self.recent = None
            self.size = 0
            for key, value in part.items():
                self.put(key, value)
        return 0
