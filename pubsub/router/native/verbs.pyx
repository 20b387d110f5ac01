# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""What the router does for each verb but those of messages."""

from pubsub import errors

from pubsub.router.native.faults cimport report_fault
from pubsub.router.native.output cimport queue_bytes, wall_clock
from pubsub.router.native.subscribing cimport subscribe, unsubscribe, write_ok
from pubsub.router.native.text cimport has_line_break, parse_size, split_fields
from pubsub.router.native.turns cimport SUBSCRIBING, spend, spend_all
from pubsub.router.native.types cimport (
    A_REMOVE, CONNECT, ERR, INFO, PING, PONG, RS_ADD, SUB, UNSUB, Conn,
)


cdef int report_malformed(Conn* conn, str what, const char* arg, size_t n) except -1:
    report_fault(conn, errors.MalformedArguments(what + ": " + errors.go_quote(arg[:n])))
    return 0


cdef int process_sub(Conn* conn, const char* arg, size_t n) except -1:
    cdef const char* starts[3]
    cdef int lengths[3]
    cdef int fields = split_fields(arg, <int>n, starts, lengths, 3, NULL)
    cdef int done = 0
    if 2 <= fields <= 3 and has_line_break(arg, <int>(starts[fields - 1] - arg)):
        report_fault(conn, errors.InvalidSubject(errors.go_quote(arg[:n])))
    elif fields == 2:
        done = subscribe(conn, starts[0], lengths[0], b"", 0, starts[1], lengths[1])
    elif fields == 3:
        done = subscribe(
            conn, starts[0], lengths[0], starts[1], lengths[1], starts[2], lengths[2]
        )
    else:
        report_malformed(conn, "processSub Parse Error", arg, n)
    if done:
        write_ok(conn)
    return 0


cdef int process_unsub(Conn* conn, const char* arg, size_t n) except -1:
    cdef const char* starts[2]
    cdef int lengths[2]
    cdef int fields = split_fields(arg, <int>n, starts, lengths, 2, NULL)
    if fields != 1 and fields != 2:
        return report_malformed(conn, "processUnsub Parse Error", arg, n)
    # As nats-server: the answer comes before the removal, which a trace shows.
    write_ok(conn)
    if not conn.closed:
        unsubscribe(
            conn, starts[0], lengths[0], parse_size(starts[1], lengths[1]) if fields == 2 else 0
        )
    return 0


cdef int process_ping(Conn* conn) except -1:
    conn.last_input = wall_clock()
    if conn.trace:
        (<object>conn.handler).traced("in", "PING", b"")
        (<object>conn.handler).traced("out", "PONG", b"")
    if conn.announce_ping:
        conn.announce_ping = False
        (<object>conn.handler).first_ping_received()
        return 0
    return queue_bytes(conn, b"PONG\r\n", 6)


cdef int process_short_line(Conn* conn, int verb) except -1:
    """The end of a PING, PONG or +OK line."""
    if verb == PING:
        return process_ping(conn)
    if verb == PONG:
        spend_all(conn.core)
        if conn.trace:
            (<object>conn.handler).traced("in", "PONG", b"")
        (<object>conn.handler).pong_received()
    return 0


VERBS = (
    "", "CONNECT", "INFO", "PUB", "HPUB", "RMSG", "HMSG", "LMSG", "SUB", "UNSUB", "RS+", "RS-",
    "LS+", "LS-", "A+", "A-", "-ERR",
)


cdef str verb_name(int verb):
    return VERBS[verb]


cdef int process_line(Conn* conn, int verb, const char* arg, size_t n) except -1:
    """A complete line of any verb with an argument but PUB and HPUB."""
    handler = <object>conn.handler
    if conn.trace and verb != INFO and verb != ERR:
        handler.traced("in", verb_name(verb), <bytes>arg[:n])
    if verb == SUB or verb == UNSUB:
        spend(conn.core, SUBSCRIBING)
        return process_sub(conn, arg, n) if verb == SUB else process_unsub(conn, arg, n)
    spend_all(conn.core)
    if RS_ADD <= verb <= A_REMOVE:
        conn.active = True
        handler.interest_received(verb_name(verb).encode("ascii"), <bytes>arg[:n])
    elif verb == CONNECT:
        handler.connect_received(<bytes>arg[:n])
    elif verb == INFO:
        handler.info_received(<bytes>arg[:n])
    else:
        handler.error_received(<bytes>arg[:n])
    return 0
