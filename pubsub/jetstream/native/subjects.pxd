# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
from libc.stdint cimport uint32_t, uint64_t

from pubsub.jetstream.native.chains cimport Chains, Pages, first_with, item_at, next_with
from pubsub.jetstream.native.subject_tree cimport TokenTree

# The messages of a subject. A pointer to it is valid until a subject is added or removed.
# Padding would add 4 bytes to each key.
cdef packed struct Subject:
    uint64_t first
    uint64_t last
    uint64_t messages
    # 0 if the slot is free
    uint64_t number
    uint32_t slot


cdef class SubjectTable:
    cdef TokenTree tree
    # the subjects by their slots in the tree
    cdef Pages states
    cdef Chains by_number
    cdef uint64_t secret
    # the ``Scan`` of each unfinished ``scan``
    cdef list scans
    cdef readonly uint64_t numbers
    cdef Subject* find(self, const char* text, size_t length, uint32_t h) noexcept
    cdef Subject* existing(self, uint64_t number) except NULL
    cdef Subject* reserve_number(self, uint64_t number, uint64_t seq) except NULL
    cdef Subject* insert(self, const char* text, size_t length, uint64_t seq) except NULL
    cdef void delete(self, Subject* known) noexcept
    cdef uint32_t expect(self, const char* text, size_t length) noexcept
    cdef void load_state(self, uint32_t h) noexcept
    cdef void load_text(self, uint32_t h) noexcept


cdef class TextFilter:
    # None if only ``selected`` knows the answer
    cdef tuple patterns
    cdef object selected
    cdef bint matches(self, TokenTree tree, uint32_t slot) except -1


cdef inline Subject* state_at(SubjectTable table, uint32_t slot) noexcept:
    return <Subject*>item_at(&table.states, slot, sizeof(Subject))


cdef inline uint32_t hash_of_number(SubjectTable table, uint64_t number) noexcept:
    """Neighbours stay near each other, as they are often used together.

    Clients decide which numbers stay, but do not know where each run of 1,024 is moved to.
    """
    cdef uint64_t high = (number >> 32) * table.secret >> 32
    cdef uint32_t run = <uint32_t>(((number >> 10) + high) * table.secret)
    return ((run & 0x3FFFFF) << 10) | <uint32_t>((number + (run >> 22)) & 1023)


cdef inline Subject* numbered(SubjectTable table, uint64_t number) noexcept:
    """The subject with a number; NULL if there is none."""
    cdef uint32_t slot = first_with(&table.by_number, hash_of_number(table, number))
    while slot and state_at(table, slot).number != number:
        slot = next_with(&table.by_number, slot)
    return state_at(table, slot) if slot else NULL
