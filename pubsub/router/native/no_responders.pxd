# cython: language_level=3
from cpython.ref cimport PyObject

from pubsub.router.native.types cimport Conn, Message

# A request whose deliveries are not finished; the first part of a backlog.Backlog.
cdef struct OpenRequest:
    # its subject and its reply subject, an owned tuple; NULL if no requester waits
    PyObject* subjects
    # its deliveries in all accounts; one is assumed for each message that waits
    int delivered

cdef int notify_if_undelivered(Conn* conn, Message* message, int delivered) except -1
cdef int close_request(Conn* conn, OpenRequest* request) except -1
