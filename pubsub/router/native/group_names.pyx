# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Lists and sets of queue groups. A member of a group stands for its name."""

from libc.stdlib cimport calloc, free, realloc
from libc.string cimport memcmp, memset

from pubsub.router.native.hashing cimport hash_bytes
from pubsub.router.native.index cimport queue_of
from pubsub.router.native.types cimport Core, GroupNames, Sub


cdef int add_group(GroupNames* names, Sub* sub) except -1:
    """Append to a list."""
    cdef Sub** grown
    if names.count == names.room:
        grown = <Sub**>realloc(names.items, (names.room * 2 + 8) * sizeof(Sub*))
        if grown == NULL:
            raise MemoryError("no memory for routing")
        names.items = grown
        names.room = names.room * 2 + 8
    names.items[names.count] = sub
    names.count += 1
    return 0


cdef int start_set(GroupSet* groups, Core* core, size_t most) except -1:
    """Begin an empty set, to which at most ``most`` groups are added."""
    cdef size_t size = FEW_PLACES
    while size < 2 * most:
        size *= 2
    groups.core = core
    groups.mask = size - 1
    if size == FEW_PLACES:
        memset(groups.first, 0, sizeof(groups.first))
        groups.places = groups.first
        return 0
    groups.places = <Sub**>calloc(size, sizeof(Sub*))
    if groups.places == NULL:
        raise MemoryError("no memory for queue groups")
    return 0


cdef inline Sub** place_of(GroupSet* groups, Sub* sub) noexcept:
    """The place of the group of ``sub``, or the empty place where it belongs."""
    cdef size_t at = 0
    cdef Sub* other
    if groups.places != groups.first:
        # Comparing with a few names takes less time than hashing.
        at = hash_bytes(queue_of(sub), sub.queue_len, &groups.core.hash_key) & groups.mask
    while groups.places[at] != NULL:
        other = groups.places[at]
        if other.queue_len == sub.queue_len and memcmp(
            queue_of(other), queue_of(sub), sub.queue_len
        ) == 0:
            break
        at = (at + 1) & groups.mask
    return groups.places + at


cdef bint add_if_new(GroupSet* groups, Sub* sub) noexcept:
    """Add the group of ``sub``; False if the set has it already."""
    cdef Sub** place = place_of(groups, sub)
    if place[0] != NULL:
        return False
    place[0] = sub
    return True


cdef bint has_group(GroupSet* groups, Sub* sub) noexcept:
    return place_of(groups, sub)[0] != NULL


cdef void free_set(GroupSet* groups) noexcept:
    if groups.places != groups.first:
        free(groups.places)
