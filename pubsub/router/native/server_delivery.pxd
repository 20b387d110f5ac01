# cython: language_level=3
from cpython.ref cimport PyObject
from libc.stdint cimport int64_t, uint64_t

from pubsub.router.native.delivery cimport flush_early
from pubsub.router.native.group_names cimport GroupSet
from pubsub.router.native.types cimport Account, Conn, Core, GroupNames, Message, Result, Sub

# A server that gets the message, and for which of its queue groups.
cdef struct Target:
    Conn* conn
    # the first of its subscriptions that matched
    Sub* sub
    Account* account
    # the subject in the other account, if it differs (bytes, owned)
    PyObject* subject
    # the bytes that the line has left for queue groups; negative if one did not fit
    int64_t room

cdef struct Pick:
    size_t target
    Sub* sub

cdef enum:
    # so many servers need no memory of their own
    FEW_TARGETS = 3
    # as in pubsub.router.long_lines
    LINE_FACTOR = 15

cdef struct Targets:
    # ``first``, or a block of its own for more
    Target* items
    Target first[FEW_TARGETS]
    size_t count
    size_t room
    Pick* picks
    size_t picked
    size_t picks_room
    # gateways may get the message, too: note the queue groups that have it in ``served``
    bint note_groups
    GroupNames served
    # the queue groups of other clusters, when very many have the message; else NULL
    GroupSet* distant
    # matching.state_of the account when the result was found; only for gateways
    uint64_t state
    # The next subscription without a queue group, the next queue group, and its place in the result.
    size_t plain
    size_t group
    size_t at
    int delivered
    # Units of work for each delivery, if it stops at the end of a slice; else 0.
    int64_t units

cdef void start_targets(Targets* targets, Conn* origin, Result* result, Message* m) noexcept
cdef bint collect_targets(
    Core* core, Conn* origin, Result* result, Message* m, Targets* targets
) except -1
cdef int send_to_targets(
    Core* core, Conn* origin, Result* result, Message* m, Targets* targets
) except -1
cdef void free_targets(Targets* targets) noexcept
cdef int deliver_with_servers(Core* core, Conn* origin, Result* result, Message* m) except -1
cdef int send_to_one_server(
    Core* core, Conn* origin, Conn* dest, Account* account, Message* m
) except -1
cdef void count_frame(Conn* dest, Account* account, size_t size) noexcept
cdef bint server_may_receive(Conn* dest, const char* subject, int slen) except -1
cdef bint is_listed_group(Message* m, Sub* sub) noexcept


cdef inline void flush_if_full(Core* core, Conn* dest) noexcept:
    """If much output is pending, write it now, as far as the socket accepts it."""
    if dest.pending > core.early_flush and dest.fd >= 0 and not dest.writing:
        flush_early(dest)


cdef inline int64_t room_in_line(Core* core, int slen, int rlen) noexcept:
    """The bytes that a line for a server has for queue groups; negative if it is too long."""
    return <int64_t>core.max_control_line * LINE_FACTOR - slen - rlen
