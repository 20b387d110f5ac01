# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Finds the subjects of a large stream without waiting for memory.

With 100,000 subjects, each search in a dictionary waits for memory five times. Here the processor
can load the data for several messages at the same time, before they are stored.

This is only a cache of ``MessageIndex._subjects``. An entry is valid as long as its subject has
messages: when the last one is removed, the index drops the object, and makes a new one later.
"""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_GET_SIZE
from cpython.ref cimport Py_DECREF, Py_INCREF, PyObject
from libc.stdint cimport uint64_t, uintptr_t
from libc.stdlib cimport calloc, free
from libc.string cimport memcmp

from pubsub.jetstream.native.index_parts cimport IndexedSubject
from pubsub.router.native.hashing cimport hash_bytes, secret_key

cdef extern from *:
    # of GCC and Clang
    void prefetch "__builtin_prefetch"(const void*) noexcept nogil

cdef enum:
    LINE = 64


cdef class SubjectCache:
    """A hash table with a fixed number of slots for each hash; new subjects replace old ones.

    When it is too small, a larger one replaces it, and subjects return as they are used again. With
    ``len`` and :meth:`popitem`, the old one can be emptied in steps, like a dictionary.

    :param subjects: there are at least twice as many slots.
    """

    def __cinit__(self, size_t subjects):
        cdef uint64_t buckets = 256
        while buckets * WAYS < 2 * subjects:
            buckets *= 2
        self.key = secret_key()
        self.memory = calloc(buckets + 1, LINE)
        if self.memory == NULL:
            raise MemoryError("no memory for subjects")
        self.slots = <Slot*>((<uintptr_t>self.memory + LINE - 1) & ~<uintptr_t>(LINE - 1))
        self.mask = buckets - 1
        self.unreleased = buckets

    def __dealloc__(self):
        while self.unreleased:
            self.release()
        free(self.memory)

    def __len__(self):
        return self.unreleased

    def popitem(self):
        """Forget the subjects of one bucket, for ever."""
        if self.unreleased:
            self.release()

    cdef void release(self) noexcept:
        """Forget the subjects of the last bucket that is still used, which has to exist."""
        cdef Slot* slot
        cdef int i
        self.unreleased -= 1
        slot = self.slots + WAYS * self.unreleased
        for i in range(WAYS):
            if slot[i].known != NULL:
                Py_DECREF(<object>slot[i].known)
                slot[i].known = NULL

    cdef bint fits(self, size_t subjects) noexcept:
        """Whether there are at least twice as many slots as subjects."""
        return self.unreleased * WAYS >= 2 * subjects

    cdef Slot* bucket(self, uint64_t h) noexcept:
        return self.slots + WAYS * (h & self.mask)

    cdef IndexedSubject candidate(self, uint64_t h):
        """The subject with this hash; None if there is none."""
        cdef Slot* slot = self.bucket(h)
        cdef int i
        for i in range(WAYS):
            if slot[i].hash == h and slot[i].known != NULL:
                return <IndexedSubject>slot[i].known
        return None

    # The steps before a search, each for several subjects, so that their data is loaded together.

    cdef uint64_t expect(self, const char* subject, int length) noexcept:
        """Return the hash of a subject that will be searched soon."""
        cdef uint64_t h = hash_bytes(subject, length, &self.key)
        prefetch(self.bucket(h))
        return h

    cdef void load(self, uint64_t h) noexcept:
        """Load the object."""
        cdef Slot* slot = self.bucket(h)
        cdef int i
        for i in range(WAYS):
            if slot[i].hash == h:
                prefetch(slot[i].known)
                prefetch(<char*>slot[i].known + LINE)

    cdef void load_text(self, uint64_t h) noexcept:
        """Load the text of the object."""
        cdef IndexedSubject known = self.candidate(h)
        if known is not None:
            prefetch(<void*>known.text)

    cdef IndexedSubject find(self, const char* subject, int length, uint64_t h):
        """The entry of a subject in the index; None if it is not in the cache.

        :param h: the result of :meth:`expect`.
        """
        cdef IndexedSubject known = self.candidate(h)
        if (
            known is None or known.messages == 0 or PyBytes_GET_SIZE(known.text) != length
            or memcmp(PyBytes_AS_STRING(known.text), subject, length)
        ):
            return None
        return known

    cdef int add(self, IndexedSubject known, uint64_t h) except -1:
        """Add a subject; it replaces one that has the same hash, or no messages, or any other."""
        cdef Slot* slot = self.bucket(h)
        cdef Slot* chosen = slot + (h >> 62)
        cdef PyObject* before
        cdef int i
        if (h & self.mask) >= self.unreleased:
            return 0
        for i in range(WAYS):
            if slot[i].known == NULL or slot[i].hash == h:
                chosen = slot + i
                break
        before = chosen.known
        Py_INCREF(known)
        chosen.hash = h
        chosen.known = <PyObject*>known
        if before != NULL:
            Py_DECREF(<object>before)
        return 0
