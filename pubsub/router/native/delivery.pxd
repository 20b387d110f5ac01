# cython: language_level=3
from libc.stdint cimport uint64_t

from pubsub.router.native.types cimport (
    COUNTED, ROUTE_KIND, Account, Conn, Core, Message, Sub, Traffic,
)


cdef int publish(Conn* conn, Message* message, bint answer) except -1
cdef int publish_repeated(Conn* conn, Message* message) except -1
cdef int deliver_to_subscriber(Core* core, Conn* origin, Sub* sub, Message* message) except -1
cdef int deliver_to_one(Core* core, Conn* origin, Sub* sub, Message* message) except -1
cdef int flush_early(Conn* dest) noexcept
cdef int stall_publisher(Core* core, Conn* origin, Conn* dest) except -1
cdef int is_refused(Conn* conn, Message* message, uint64_t h) except -1
cdef bint is_ordinary(Conn* conn, Message* message) noexcept
cdef int match_and_deliver(
    Core* core, Account* account, Conn* origin, Message* message
) except -1
cdef int match_and_deliver_parsed(
    Conn* conn, Account* account, Message* message, uint64_t h
) except -1
cdef bytes map_in_account(Account* account, bytes subject)
cdef bytes map_subject(Conn* conn, Message* message)


cdef inline void count_server_message(Conn* conn, Account* account, Message* m) noexcept:
    """Count a message of another server for its account."""
    cdef Traffic* traffic = &account.server_traffic[conn.kind - ROUTE_KIND]
    traffic.in_msgs += 1
    traffic.in_bytes += m.size


cdef inline void count_delivery(Conn* dest, int size) noexcept:
    dest.out_msgs += 1
    dest.out_bytes += size
    if dest.capabilities & COUNTED:
        dest.account.out_msgs += 1
        dest.account.out_bytes += size
