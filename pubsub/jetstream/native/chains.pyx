# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Arrays and hash tables for millions of small items, which change size without a pause.

An array grows or shrinks by a page, and a table by a bucket, so nothing large is ever copied. Items
refer to each other by ids of 32 bits: a table takes 12 bytes for each.
"""

from cpython.mem cimport PyMem_Calloc, PyMem_Free, PyMem_Realloc
from libc.stdint cimport uint32_t
from libc.string cimport memset

from pubsub.router.native.hashing cimport prefetch_memory

cdef enum:
    # From this number of buckets on, a table does not stay in the processor's nearest caches.
    LARGE = 16384
    # The number of links of a bucket that are loaded before it is divided; few have more.
    LOADED = 4


cdef int reserve(Pages* pages, uint32_t at, size_t size) except -1:
    """Make room for the items up to ``at``, each of ``size`` bytes."""
    cdef size_t count, room
    cdef void* grown
    while at >= pages.room:
        count = pages.room >> PAGE_BITS
        if pages.pages == NULL or count:
            grown = PyMem_Realloc(pages.pages, (count + 1) * sizeof(char*))
            if grown == NULL:
                raise MemoryError("no memory for subjects")
            pages.pages = <char**>grown
            pages.pages[count] = NULL
        if count:
            room = pages.room + PAGE
            grown = PyMem_Calloc(PAGE, size)
        else:
            # most streams have only a few subjects
            room = 4 * pages.room if pages.room else 4
            grown = PyMem_Realloc(pages.pages[0], room * size)
            if grown != NULL:
                memset(<char*>grown + pages.room * size, 0, (room - pages.room) * size)
        if grown == NULL:
            raise MemoryError("no memory for subjects")
        pages.pages[count] = <char*>grown
        pages.room = room
    return 0


cdef void trim_pages(Pages* pages, uint32_t top) noexcept:
    """Free the pages after the one with the item ``top``."""
    while pages.room > <size_t>top + PAGE:
        pages.room -= PAGE
        PyMem_Free(pages.pages[pages.room >> PAGE_BITS])


cdef void free_pages(Pages* pages) noexcept:
    cdef size_t i
    for i in range((pages.room + PAGE - 1) >> PAGE_BITS):
        PyMem_Free(pages.pages[i])
    PyMem_Free(pages.pages)
    pages.pages = NULL
    pages.room = 0


cdef int reserve_link(Chains* chains, uint32_t id) except -1:
    """Make room, so that ``link`` cannot fail for the ids up to this one."""
    # there are never more buckets than ids
    if id >= chains.heads.room:
        reserve(&chains.links, id, sizeof(Link))
        reserve(&chains.heads, id, 4)
    return 0


cdef void link(Chains* chains, uint32_t id, uint32_t h) noexcept:
    """Add an id that the table does not have, after ``reserve_link``."""
    cdef Link* own = link_of(chains, id)
    cdef uint32_t* head
    chains.count += 1
    if chains.count > chains.size:
        add_bucket(chains)
    head = head_of(chains, h)
    own.hash = h
    own.next = head[0]
    head[0] = id


cdef inline Link* link_in(Chains* chains, uint32_t bucket, int depth) noexcept:
    """A link of a bucket; after its last one that of the id 0, which is all zero."""
    cdef Link* each = link_of(chains, (<uint32_t*>item_at(&chains.heads, bucket, 4))[0])
    cdef int _
    for _ in range(depth):
        each = link_of(chains, each.next)
    return each


cdef void add_bucket(Chains* chains) noexcept:
    """Add a bucket, which takes over about half of the ids of another one."""
    cdef uint32_t added = chains.size
    cdef uint32_t id
    cdef uint32_t* place
    cdef uint32_t* head = <uint32_t*>item_at(&chains.heads, added, 4)
    cdef Link* each
    chains.size += 1
    if added == 0:
        return
    if added > chains.mask:
        chains.mask = 2 * chains.mask + 1
    cdef uint32_t divided = added & (chains.mask >> 1)
    cdef int depth
    if added >= LARGE:
        # one more link for each of the buckets that are divided next
        for depth in range(LOADED):
            prefetch_memory(link_in(chains, divided + 2 * (LOADED - depth), depth))
    place = <uint32_t*>item_at(&chains.heads, divided, 4)
    while place[0]:
        id = place[0]
        each = link_of(chains, id)
        if (each.hash & chains.mask) == added:
            place[0] = each.next
            each.next = head[0]
            head[0] = id
        else:
            place = &each.next


cdef void remove_bucket(Chains* chains) noexcept:
    """Undo the last ``add_bucket``, in a table with several buckets."""
    cdef uint32_t removed = chains.size - 1
    cdef uint32_t* head = <uint32_t*>item_at(&chains.heads, removed, 4)
    cdef uint32_t* other = <uint32_t*>item_at(&chains.heads, removed & (chains.mask >> 1), 4)
    cdef uint32_t id
    while head[0]:
        id = head[0]
        head[0] = link_of(chains, id).next
        link_of(chains, id).next = other[0]
        other[0] = id
    chains.size = removed
    if removed == (chains.mask >> 1) + 1:
        chains.mask >>= 1


cdef void trim_chains(Chains* chains, uint32_t top) noexcept:
    """Free the room for the ids above ``top``, which is not 0. The table has none of them."""
    while chains.size > top:
        remove_bucket(chains)
    trim_pages(&chains.heads, top)
    trim_pages(&chains.links, top)


cdef inline uint32_t* reference_to(Chains* chains, uint32_t id) noexcept:
    """The field that has an id; the end of a chain if the table, which is not empty, lacks it."""
    cdef uint32_t* place = head_of(chains, link_of(chains, id).hash)
    while place[0] and place[0] != id:
        place = &link_of(chains, place[0]).next
    return place


cdef void relink(Chains* chains, uint32_t id, uint32_t to) noexcept:
    """Replace an id, if the table has it, by one that it does not have. Both have room."""
    cdef uint32_t* place
    if chains.count == 0:
        return
    place = reference_to(chains, id)
    if place[0]:
        place[0] = to
        link_of(chains, to)[0] = link_of(chains, id)[0]


cdef void unlink(Chains* chains, uint32_t id) noexcept:
    """Remove an id for which room was reserved, if the table has it."""
    cdef uint32_t* place
    if chains.count == 0:
        return
    place = reference_to(chains, id)
    if place[0]:
        place[0] = link_of(chains, id).next
        chains.count -= 1


cdef void free_chains(Chains* chains) noexcept:
    free_pages(&chains.heads)
    free_pages(&chains.links)
    chains.count = chains.size = chains.mask = 0
