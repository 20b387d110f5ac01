# cython: language_level=3
from cpython.ref cimport PyObject
from libc.stdint cimport uint64_t

from pubsub.jetstream.native.index_parts cimport IndexedSubject
from pubsub.router.native.hashing cimport HashKey

cdef enum:
    # The slots of a bucket, which fill a cache line.
    WAYS = 4

# A subject with the hash of its text. The reference is owned.
cdef struct Slot:
    uint64_t hash
    PyObject* known


cdef class SubjectCache:
    cdef Slot* slots
    # the memory that contains the slots, which begin at a cache line
    cdef void* memory
    # the number of buckets, less one
    cdef uint64_t mask
    # the number of buckets that may have subjects: all, until the cache is emptied
    cdef uint64_t unreleased
    cdef HashKey key
    cdef Slot* bucket(self, uint64_t h) noexcept
    cdef IndexedSubject candidate(self, uint64_t h)
    cdef void release(self) noexcept
    cdef bint fits(self, size_t subjects) noexcept
    cdef uint64_t expect(self, const char* subject, int length) noexcept
    cdef void load(self, uint64_t h) noexcept
    cdef void load_text(self, uint64_t h) noexcept
    cdef IndexedSubject find(self, const char* subject, int length, uint64_t h)
    cdef int add(self, IndexedSubject known, uint64_t h) except -1
