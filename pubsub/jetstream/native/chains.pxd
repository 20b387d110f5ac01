# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
from libc.stdint cimport uint32_t

from pubsub.router.native.hashing cimport bucket_of

cdef enum:
    # A page has 4,096 items.
    PAGE_BITS = 12
    PAGE = 1 << PAGE_BITS

# An array that is all zero at first. Only the first page moves, until it has its full size.
cdef struct Pages:
    char** pages
    # the number of items
    size_t room

cdef struct Link:
    uint32_t hash
    uint32_t next

# A hash table of ids, which begin at 1. The owner has their keys, and compares them.
cdef struct Chains:
    # the first id of each bucket, and a link for each id
    Pages heads
    Pages links
    uint32_t count
    # see ``bucket_of``; ``size`` is 0 until the first id is added
    uint32_t size
    uint32_t mask


cdef int reserve(Pages* pages, uint32_t at, size_t size) except -1
cdef void trim_pages(Pages* pages, uint32_t top) noexcept
cdef void free_pages(Pages* pages) noexcept
cdef int reserve_link(Chains* chains, uint32_t id) except -1
cdef void link(Chains* chains, uint32_t id, uint32_t h) noexcept
cdef void unlink(Chains* chains, uint32_t id) noexcept
cdef void relink(Chains* chains, uint32_t id, uint32_t to) noexcept
cdef void trim_chains(Chains* chains, uint32_t top) noexcept
cdef void free_chains(Chains* chains) noexcept


cdef inline void* item_at(const Pages* pages, uint32_t at, size_t size) noexcept:
    """An item for which room was reserved."""
    return pages.pages[at >> PAGE_BITS] + (at & (PAGE - 1)) * size


cdef inline Link* link_of(const Chains* chains, uint32_t id) noexcept:
    return <Link*>item_at(&chains.links, id, sizeof(Link))


cdef inline uint32_t* head_of(const Chains* chains, uint32_t h) noexcept:
    """The bucket of a hash, in a table whose ``size`` is not 0."""
    return <uint32_t*>item_at(&chains.heads, bucket_of(h, chains.mask, chains.size), 4)


cdef inline uint32_t with_hash(const Chains* chains, uint32_t id, uint32_t h) noexcept:
    """The first id with a hash in a chain, from ``id`` on; 0 if there is none."""
    while id and link_of(chains, id).hash != h:
        id = link_of(chains, id).next
    return id


cdef inline uint32_t first_with(const Chains* chains, uint32_t h) noexcept:
    """The first id with a hash; 0 if there is none."""
    return with_hash(chains, head_of(chains, h)[0], h) if chains.count else 0


cdef inline uint32_t next_with(const Chains* chains, uint32_t id) noexcept:
    """The next id with the same hash; 0 if there is none."""
    return with_hash(chains, link_of(chains, id).next, link_of(chains, id).hash)


cdef inline size_t chains_nbytes(const Chains* chains) noexcept:
    return chains.heads.room * 4 + chains.links.room * sizeof(Link)
