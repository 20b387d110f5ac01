# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
from libc.stdint cimport uint32_t

from pubsub.jetstream.native.chains cimport PAGE, Chains, Pages, item_at

# A subject, whose id is called its slot. Lists end with 0.
cdef struct Leaf:
    # NULL if the slot is free or only reserved
    char* text
    uint32_t length
    uint32_t node
    # in the ``ends`` of its node, or in the ring of the free slots, which begins at the slot 0
    uint32_t next
    uint32_t previous
    # in the list for its last token, whose first leaf is in ``by_last``
    uint32_t next_alike
    uint32_t previous_alike

cdef struct Node:
    # 0 for the root, and if the node is free
    uint32_t parent
    uint32_t children
    # among the children of its parent, or in the ring of the free nodes, which begins at 0
    uint32_t next
    uint32_t previous
    uint32_t ends
    uint32_t tail


cdef uint32_t hash_of(const char* text, size_t length) noexcept
cdef bint is_match(bytes pattern, const char* text, size_t length) noexcept


cdef class TokenTree:
    cdef Pages leaves
    cdef Pages nodes
    cdef Chains by_text
    cdef Chains by_last
    # the nodes by their parent and token
    cdef Chains by_token
    # the number of slots in use, and the highest one that is in use or free
    cdef uint32_t used
    cdef uint32_t top
    cdef uint32_t top_node
    # the bytes of all subjects, each rounded up to 16 as by the allocator
    cdef size_t text_size
    # what all subjects begin with; None before the first one
    cdef bytes shared
    cdef uint32_t find(self, const char* text, size_t length, uint32_t h) noexcept
    cdef uint32_t reserve_slot(self) except 0
    cdef int place(self, uint32_t slot, const char* text, size_t length, uint32_t h) except -1
    cdef void release(self, uint32_t slot) noexcept
    cdef void lower_top(self) noexcept
    cdef void free_all(self) noexcept
    cdef object slots_matching(self, patterns, Py_ssize_t most)


cdef inline Leaf* leaf_at(TokenTree tree, uint32_t slot) noexcept:
    return <Leaf*>item_at(&tree.leaves, slot, sizeof(Leaf))


cdef inline bint is_sparse(uint32_t used, uint32_t top) noexcept:
    """Whether over a third of the ids are free. A page of them stays, for the next burst."""
    return top - used > PAGE and top - used > used // 2


cdef inline uint32_t oldest_free_slot(TokenTree tree) noexcept:
    """The slot to which ``lower_top`` moves a subject. In a queue, it is also the lowest."""
    return leaf_at(tree, 0).previous


cdef inline bytes text_at(TokenTree tree, uint32_t slot):
    cdef Leaf* leaf = leaf_at(tree, slot)
    return leaf.text[:leaf.length]
