# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""The structures of ``store/state.py`` and ``store/filters.py`` without an object for each number."""

import struct

cimport cython
from cpython.mem cimport PyMem_Calloc, PyMem_Free, PyMem_Malloc, PyMem_Realloc
from cpython.ref cimport Py_INCREF, Py_XDECREF, PyObject
from libc.stdint cimport uint32_t, uint64_t
from libc.string cimport memchr, memcmp, memcpy, memmove

from pubsub.router.native.mqtt_codec cimport Buffer, close_buffer, open_buffer, put

cdef enum:
    # ``_FILTER`` in ``store/state.py``
    FILTER = 21


cdef class QueueFields:
    """See ``store/state.py``."""


@cython.final
cdef class Sequences:
    """The members of ``deque`` that a queue needs. That takes 760 bytes even for one item."""

    def __init__(self, seqs=()):
        for seq in seqs:
            self.append(seq)

    def __dealloc__(self):
        PyMem_Free(self.items)

    def __len__(self):
        return length(self)

    def __getitem__(self, Py_ssize_t at):
        cdef size_t place = at + (self.end if at < 0 else self.start)
        if not self.start <= place < self.end:
            raise IndexError(at)
        return self.items[place]

    cpdef append(self, uint64_t seq):
        cdef size_t count = length(self)
        cdef size_t room = count + count // 2 + 4
        cdef void* items
        if self.end == self.room:
            if self.start:
                memmove(self.items, self.items + self.start, count * sizeof(uint64_t))
                self.start, self.end = 0, count
            items = PyMem_Realloc(self.items, room * sizeof(uint64_t))
            if items == NULL:
                raise MemoryError("no memory for the queue of an MQTT session")
            self.items, self.room = <uint64_t*>items, room
        self.items[self.end] = seq
        self.end += 1

    cpdef uint64_t popleft(self) except? 0:
        if self.start == self.end:
            raise IndexError("the queue is empty")
        self.start += 1
        return self.items[self.start - 1]

    cdef list first(self, size_t most):
        cdef size_t at
        return [self.items[self.start + at] for at in range(min(most, length(self)))]


@cython.final
cdef class Page:
    """The counts of consecutive sequences."""


@cython.final
cdef class Counts:
    """The members of ``dict`` that ``Queues.counts`` needs. No count is 0."""

    def __cinit__(self):
        self.pages = {}

    cdef uint32_t at(self, uint64_t seq) except? 0xFFFFFFFF:
        """A count, 0 if there is none. This also selects its page."""
        if self.page is None or seq // PAGE != self.number:
            self.number = seq // PAGE
            self.page = self.pages.get(self.number)
        return 0 if self.page is None else self.page.counts[seq % PAGE]

    cdef int put(self, uint64_t seq, uint32_t count) except -1:
        cdef int change = <int>(count != 0) - <int>(self.at(seq) != 0)
        if self.page is None:
            self.pages[self.number] = self.page = Page.__new__(Page)
        self.page.counts[seq % PAGE] = count
        self.page.live += change
        self.live += change
        if not self.page.live:
            del self.pages[self.number]
            self.page = None
        return 0

    def __len__(self):
        return self.live

    def __contains__(self, uint64_t seq):
        return self.at(seq) != 0

    def __getitem__(self, uint64_t seq):
        if not self.at(seq):
            raise KeyError(seq)
        return self.at(seq)

    def __setitem__(self, uint64_t seq, uint32_t count):
        self.put(seq, count)

    def get(self, uint64_t seq, default=None):
        return self.at(seq) or default

    def pop(self, uint64_t seq):
        count = self[seq]
        self.put(seq, 0)
        return count


@cython.final
cdef class Texts:
    """The members of ``dict`` that ``FilterIndex.tables`` needs, without an object for each key.

    It uses the keyed hash of Python. The garbage collector does not look at the values, so none may
    refer to the table once that is out of use.
    """

    def __cinit__(self):
        self.resize(8)

    def __dealloc__(self):
        cdef size_t at
        for at in range(self.mask + 1 if self.count else 0):
            if self.places[at] != NULL:
                Py_XDECREF(self.places[at].value)
                PyMem_Free(self.places[at])
        PyMem_Free(self.places)

    cdef int resize(self, size_t size) except -1:
        cdef Item** places = <Item**>PyMem_Calloc(size, sizeof(Item*))
        cdef size_t at, to
        if places == NULL:
            raise MemoryError("no memory for the filters of MQTT sessions")
        for at in range(self.mask + 1 if self.count else 0):
            if self.places[at] != NULL:
                to = self.places[at].hash & (size - 1)
                while places[to] != NULL:
                    to = (to + 1) & (size - 1)
                places[to] = self.places[at]
        PyMem_Free(self.places)
        self.places, self.mask = places, size - 1
        return 0

    cdef Item** find(self, bytes key) except NULL:
        """The place of a key, or the free one that it would get."""
        cdef uint32_t h = <uint32_t>hash(key)
        cdef size_t size = len(key)
        cdef size_t at = h & self.mask
        cdef Item* item = self.places[at]
        while item != NULL and (
            item.hash != h or item.size != size or memcmp(item + 1, <char*>key, size) != 0
        ):
            at = (at + 1) & self.mask
            item = self.places[at]
        return self.places + at

    def __len__(self):
        return self.count

    def __contains__(self, bytes key):
        return self.find(key)[0] != NULL

    def get(self, bytes key):
        cdef Item* item = self.find(key)[0]
        return None if item == NULL else <object>item.value

    def __getitem__(self, bytes key):
        cdef Item* item = self.find(key)[0]
        if item == NULL:
            raise KeyError(key)
        return <object>item.value

    def __setitem__(self, bytes key, value):
        if 3 * (self.count + 1) > 2 * self.mask:
            self.resize(2 * (self.mask + 1))
        cdef Item** place = self.find(key)
        cdef Item* item = place[0]
        if item == NULL:
            item = <Item*>PyMem_Malloc(sizeof(Item) + len(key))
            if item == NULL:
                raise MemoryError("no memory for the filters of MQTT sessions")
            item.value, item.hash, item.size = NULL, <uint32_t>hash(key), <uint32_t>len(key)
            memcpy(item + 1, <char*>key, item.size)
            place[0] = item
            self.count += 1
        cdef PyObject* former = item.value
        Py_INCREF(value)
        item.value = <PyObject*>value
        Py_XDECREF(former)

    def __delitem__(self, bytes key):
        cdef size_t gap = self.find(key) - self.places
        cdef size_t at = (gap + 1) & self.mask
        cdef Item* item = self.places[gap]
        if item == NULL:
            raise KeyError(key)
        # move the items whose search passes the gap
        while self.places[at] != NULL:
            if (at - self.places[at].hash) & self.mask >= (at - gap) & self.mask:
                self.places[gap] = self.places[at]
                gap = at
            at = (at + 1) & self.mask
        self.places[gap] = NULL
        self.count -= 1
        Py_XDECREF(item.value)
        PyMem_Free(item)


cdef inline uint64_t number_at(const char* at, int size) noexcept:
    cdef uint64_t number = 0
    cdef int i
    for i in range(size):
        number = number << 8 | <unsigned char>at[i]
    return number


def unpack_filters(bytes data not None):
    """As in ``store/state.py``."""
    cdef const char* at = data
    cdef uint64_t left = len(data)
    cdef uint64_t queue, end
    cdef dict filters = {}
    while left >= FILTER:
        queue = FILTER + number_at(at + 13, 4)
        end = queue + number_at(at + 17, 4)
        if end > left:
            break
        filters[at[FILTER:queue], at[queue:end]] = (
            number_at(at, 1), number_at(at + 1, 4), number_at(at + 5, 8)
        )
        at += end
        left -= end
    if left:
        raise struct.error("a filter is incomplete")
    return filters


def shape_of(bytes subject not None):
    """As in ``store/filters.py``."""
    cdef const char* text = subject
    cdef Py_ssize_t start = 0
    cdef Py_ssize_t at
    cdef bint has_wildcard = False
    cdef Buffer shape
    open_buffer(&shape)
    try:
        for at in range(len(subject) + 1):
            if at == len(subject) or text[at] == c'.':
                if at == start + 1 and text[start] in b"*>":
                    has_wildcard = True
                    put(&shape, text + start, 1)
                else:
                    put(&shape, b"=", 1)
                start = at + 1
        return shape.data[:shape.size if has_wildcard else 0]
    finally:
        close_buffer(&shape)


cdef bint put_in_shape(Buffer* key, bytes subject, bytes shape) except -1:
    """Write the filter with a shape that matches a subject, and a dot; False if there is none."""
    cdef const char* token = subject
    cdef const char* end = token + len(subject)
    cdef const char* dot
    cdef char kind
    if token[0] == c'$' and (<char*>shape)[0] != c'=':
        return False
    for kind in shape:
        if kind == c'>':
            put(key, b">.", 2)
            return True
        if token > end:
            return False
        dot = <const char*>memchr(token, c'.', end - token)
        if dot == NULL:
            dot = end
        if kind == c'*':
            put(key, b"*.", 2)
        else:
            put(key, token, dot - token)
            put(key, b".", 1)
        token = dot + 1
    return token > end


cdef list filters_for(Texts tables, dict shapes, bytes subject):
    """``FilterIndex._look_up``."""
    cdef list found = [subject] if subject in tables else []
    cdef Buffer key
    open_buffer(&key)
    try:
        for shape in shapes:
            key.size = 0
            if put_in_shape(&key, subject, shape):
                text = key.data[:key.size - 1]
                if text in tables:
                    found.append(text)
    finally:
        close_buffer(&key)
    return found
