# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Serves the links that wait for a turn: see :mod:`turns`."""

from cpython.ref cimport Py_DECREF, PyObject

from twisted.logger import Logger

from pubsub import errors

from pubsub.router.native.backlog cimport deliver_more
from pubsub.router.native.faults cimport report_fault
from pubsub.router.native.output cimport monotonic
from pubsub.router.native.parser cimport parse_tail
from pubsub.router.native.sockets cimport after_parsing
from pubsub.router.native.turns cimport begin_slice, next_waiting, plan_turn
from pubsub.router.native.types cimport PARSED, Conn, Core
from pubsub.router.native.unsubscribe_all cimport unsubscribe_more

_log = Logger(namespace="pubsub.router.native")


cdef int serve(Conn* conn) except -1:
    """Continue the work of a link: deliver its backlog, remove its ending subscriptions, and
    parse its input."""
    if conn.backlog != NULL:
        begin_slice(conn.core)
        deliver_more(conn)
    if conn.ending != NULL:
        begin_slice(conn.core)
        unsubscribe_more(conn)
    if conn.closed or conn.paused or conn.parsing or not conn.capabilities & PARSED:
        return 0
    begin_slice(conn.core)
    conn.parsing = True
    try:
        parse_tail(conn)
    finally:
        conn.parsing = False
    after_parsing(conn)
    return throttle(conn)


cdef int throttle(Conn* conn) except -1:
    """Have the handler of a link that is fed read no more while it waits."""
    if conn.throttled != conn.waiting and conn.fd < 0 and not conn.closed:
        conn.throttled = conn.waiting
        (<object>conn.handler).throttle(bool(conn.waiting))
    return 0


cdef int serve_waiting(Core* core) except -1:
    """A slice for each of the links that wait, until the turn is over."""
    cdef size_t count = core.waiting_count
    cdef double end = monotonic() + core.turn
    cdef Conn* conn
    cdef PyObject* link
    while count and core.unflushed == NULL:
        count -= 1
        conn = next_waiting(core)
        if conn == NULL:
            break
        link = conn.link
        try:
            serve(conn)
        except Exception:
            _log.failure("Serving {cid} failed", cid=conn.cid)
            report_fault(conn, errors.UnknownProtocolOperation("the server failed on it"))
        finally:
            Py_DECREF(<object>link)
        if monotonic() >= end:
            break
    return plan_turn(core) if core.waiting_head != NULL else 0
