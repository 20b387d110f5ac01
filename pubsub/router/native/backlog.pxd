# cython: language_level=3
from libc.stdint cimport uint64_t

from pubsub.router.native.long_delivery cimport LongDelivery
from pubsub.router.native.no_responders cimport OpenRequest
from pubsub.router.native.types cimport Account, Conn, Core, Message, Result

# The messages of a link that later turns deliver.
cdef struct Backlog:
    # first: no_responders finds it through Conn.backlog
    OpenRequest request
    # those that wait, without the one that is being delivered
    LongDelivery* first
    LongDelivery* last
    # their bytes
    size_t size
    # One is being delivered: a handler can resume the input of the link in the middle.
    bint running
    # A message was dropped, and the log says so.
    bint overflowed

cdef int deliver_long(
    Conn* conn, Account* account, Message* message, uint64_t since, Result* result
) except -1
cdef int postpone(Account* account, Conn* origin, Message* message) except -1
cdef int deliver_more(Conn* conn) except -1
cdef bint advance_interrupted(Core* core) except -1
cdef object waiting_numbers(Conn* conn)
cdef void drop_backlog(Conn* conn) noexcept
