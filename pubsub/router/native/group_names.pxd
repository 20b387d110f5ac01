# cython: language_level=3
from pubsub.router.native.types cimport Core, GroupNames, Sub

cdef enum:
    # so many places need no memory of their own
    FEW_PLACES = 16

# Queue groups by name, each represented by a member; open addressing, at most half full.
cdef struct GroupSet:
    Core* core
    # ``first``, or a block of its own for more
    Sub** places
    Sub* first[FEW_PLACES]
    size_t mask

cdef int add_group(GroupNames* names, Sub* sub) except -1
cdef int start_set(GroupSet* groups, Core* core, size_t most) except -1
cdef bint add_if_new(GroupSet* groups, Sub* sub) noexcept
cdef bint has_group(GroupSet* groups, Sub* sub) noexcept
cdef void free_set(GroupSet* groups) noexcept
