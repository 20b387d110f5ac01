# cython: language_level=3
from cpython.ref cimport PyObject
from libc.stdint cimport uint64_t

from pubsub.router.native.long_matching cimport LongMatching
from pubsub.router.native.server_delivery cimport Targets
from pubsub.router.native.types cimport Account, Block, Conn, Message, Result, Unfinished

# A message whose delivery may take several turns.
cdef struct LongDelivery:
    # the next one in its backlog
    LongDelivery* next
    # the place among all deliveries that had to wait
    uint64_t number
    # whether ``unfinished`` is in the list of the router
    bint begun
    Unfinished unfinished
    Account* account
    # the publisher; NULL for this server
    Conn* origin
    Message message
    # The texts of the message and its payload, once it has to wait; until then they are borrowed.
    char* text
    Block* payload
    # the bytes of these copies and of this structure
    size_t size
    # objects that the message points to: an owned list, or NULL
    PyObject* borrowed
    # the matching in progress; then NULL, and ``result`` is known
    LongMatching* matching
    Result* result
    Targets targets
    # the IMessageTrace of the message, owned; or NULL
    PyObject* trace
    # Its deliveries count for the OpenRequest of the backlog.
    bint counted

cdef LongDelivery* new_delivery(Account* account, Conn* origin, Message* message) except NULL
cdef void begin_delivery(LongDelivery* delivery, uint64_t since, Result* result) noexcept
cdef bint deliver_slice(LongDelivery* delivery) except -1
cdef int own_message(LongDelivery* delivery) except -1
cdef int hold(LongDelivery* delivery, object borrowed) except -1
cdef void free_delivery(LongDelivery* delivery) noexcept
