# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Bytes become commands here.

Theory of operation. The input of a connection is always in one of four states:

* between two operations (``conn.verb == 0``, no body, tail empty or the first bytes of a
  verb, at most seven);
* in the argument of a verb (``conn.verb``; the tail is the argument so far, leading
  blanks already dropped, never longer than max_control_line allows);
* in a line whose rest is ignored (``conn.verb`` is PING, PONG or OK; nothing is kept);
* in a payload (``conn.body``: the parsed line and a block the payload is collected in,
  into which the descriptor is read directly).

So the memory is bounded in each state, only the bytes of an unfinished line are read twice, and the
outcome does not depend on the boundaries of the reads.
Behaviour is that of nats-server's parser.go and client.go; the Python backend is the
same, to the byte.
"""

from cpython.ref cimport PyObject
from libc.stdint cimport uint32_t, uint64_t
from libc.stdlib cimport free, malloc
from libc.string cimport memchr, memcmp, memcpy

from pubsub import errors
from pubsub.router.trace_refusals import report_oversized

from pubsub.router.native.delivery cimport publish, publish_repeated
from pubsub.router.native.faults cimport report_fault
from pubsub.router.native.hashing cimport hash_bytes
from pubsub.router.native.headers cimport has_sampled_parent, names_trace
from pubsub.router.native.line_cache cimport recall_line, remember_line
from pubsub.router.native.message cimport init_message
from pubsub.router.native.message_traces cimport publish_traced
from pubsub.router.native.output cimport block_data, monotonic, new_block, release_block
from pubsub.router.native.permissions cimport Decisions
from pubsub.router.native.server_lines cimport parse_routed
from pubsub.router.native.server_publish cimport publish_routed
from pubsub.router.native.text cimport blank, is_literal, parse_size, split_fields
from pubsub.router.native.turns cimport slice_over, spend, unlikely, wait_for_turn
from pubsub.router.native.types cimport (
    CONNECT, HMSG, HPUB, INFO, LMSG, NO_VERB, PARTIAL, PING, PUB, SERVER, SHARED_PAYLOAD, UNKNOWN,
    Body, Conn, Core, Message,
)
from pubsub.router.native.verbs cimport (
    process_line, process_short_line, report_malformed, server_verb_at, verb_at, verb_name,
)

cdef enum:
    # Links between servers may send longer lines: they name accounts, queues and origins.
    SERVER_LINE_FACTOR = 16
    # An unfinished line gets this much room more than it needs, for its next piece.
    GROWTH = 32

# The input of one call of ``parse``.
cdef struct Input:
    const char* data
    size_t size
    # how much of it was consumed
    size_t at
    # the beginning of the current operation; ``size`` if that was in an earlier input
    size_t begin
    # where the router reads the clock again, however little work there was until then
    size_t mark
    # the verb whose argument comes next, or NO_VERB
    int verb


cdef int is_too_long(Conn* conn, int verb, const char* arg, size_t n) except -1:
    """Report an argument over the limit: 1 if it is."""
    cdef size_t limit = conn.core.max_control_line
    if conn.capabilities & SERVER:
        limit *= SERVER_LINE_FACTOR
    if verb == CONNECT and (
        limit < <size_t>conn.core.max_connect_line or not conn.capabilities & SERVER
    ):
        limit = conn.core.max_connect_line
    if n <= limit:
        return 0
    report_fault(conn, errors.MaximumControlLineExceeded(
        "%s %d, argument of %d bytes (snip: %s...)" % (
            "max_connect_line" if verb == CONNECT else "max_control_line", limit, n,
            errors.go_quote(arg[:128 if n > 128 else n]),
        )
    ))
    return 1


# --- PUB and HPUB -----------------------------------------------------------------------

cdef int refuse_oversized(Conn* conn, Message* m, const char* rest, size_t n) except -1:
    """Report a message above ``max_payload``; ``rest`` is the input after its line."""
    if m.hdr > 0 and conn.core.tracer != NULL:
        report_oversized(
            <object>conn.core.tracer, <object>conn.link, <object>conn.handler,
            None if conn.publish_check == NULL else (<Decisions>conn.publish_check).predicate,
            <bytes>m.subject[:m.slen], <bytes>rest[:min(n, <size_t>m.hdr)], m.size,
        )
    report_fault(conn, errors.MaximumPayloadViolation("%d vs %d" % (m.size, conn.max_payload)))
    return 0


cdef int parse_pub(Conn* conn, Input* input, const char* arg, size_t n, Message* m) except -1:
    """Parse the arguments of PUB or HPUB: 1 valid, 2 valid with a fault, 0 closed."""
    cdef const char* starts[4]
    cdef int lengths[4]
    cdef int fields
    cdef int last
    cdef int extra = 1 if input.verb == HPUB else 0
    cdef bint line_break = False
    cdef uint64_t h
    if extra and not conn.headers:
        report_fault(conn, errors.HeadersNotSupported())
        return 0
    fields = split_fields(arg, <int>n, starts, lengths, 3 + extra, &line_break)
    if fields != 2 + extra and fields != 3 + extra:
        report_malformed(
            conn, "processHeaderPub Parse Error" if extra else "processPub Parse Error", arg, n
        )
        return 0
    last = fields - 1
    init_message(m, conn.account)
    m.subject = starts[0]
    m.slen = lengths[0]
    if fields == 3 + extra:
        m.reply = starts[1]
        m.rlen = lengths[1]
    h = hash_bytes(m.subject, m.slen, &conn.core.hash_key)
    conn.line_repeats = h == conn.line_hash and <int>n == conn.line_seen
    conn.line_hash = h
    conn.line_len = 0
    conn.line_seen = <int>n
    m.szb = starts[last]
    m.szb_len = lengths[last]
    m.size = parse_size(starts[last], lengths[last])
    if extra:
        m.hdb = starts[last - 1]
        m.hdb_len = lengths[last - 1]
        m.hdr = parse_size(m.hdb, m.hdb_len)
        if m.hdr < 0:
            report_malformed(conn, "processHeaderPub Bad or Missing Header Size", arg, n)
            return 0
        if m.size < 0:
            report_malformed(conn, "processHeaderPub Bad or Missing Total Size", arg, n)
            return 0
        if m.hdr > m.size:
            report_malformed(conn, "processHeaderPub Header Size larger then TotalSize", arg, n)
            return 0
    elif m.size < 0:
        report_malformed(conn, "processPub Bad or Missing Size", arg, n)
        return 0
    if unlikely(line_break):
        report_fault(conn, errors.LineBreakInSubject(arg[:n]))
        return 0
    if m.size > conn.max_payload and conn.max_payload != -1:
        return refuse_oversized(conn, m, input.data + input.at, input.size - input.at)
    if conn.pedantic and not is_literal(m.subject, m.slen):
        report_fault(conn, errors.InvalidPublishSubject())
        return 0 if conn.closed else 2
    return 1


cdef int report_missing_line_end(Conn* conn) except -1:
    report_fault(conn, errors.UnknownProtocolOperation("no CRLF after a payload"))
    return 0


cdef inline char* append(char* at, const char* text, int n) noexcept:
    """Copy a field of a message; the place of the next one. An empty field may have no value."""
    if n:
        memcpy(at, text, n)
    return at + n


cdef inline int publish_message(Conn* conn, Message* m) except -1:
    if m.hdr > 0 and (
        names_trace(m.payload, m.hdr)
        or (m.account.traceparent and has_sampled_parent(m.payload, m.hdr))
    ):
        return publish_traced(conn, m)
    if conn.capabilities & SERVER:
        return publish_routed(conn, m)
    return publish(conn, m, True)


cdef int start_body(Conn* conn, Message* m, const char* data, size_t n) except -1:
    """The payload is incomplete: store the line, and collect the rest of the payload."""
    cdef Body* body = <Body*>malloc(
        sizeof(Body) + m.slen + m.rlen + m.hdb_len + m.szb_len + m.qlen + m.olen
    )
    cdef char* at
    if body == NULL:
        raise MemoryError("no memory for a payload")
    at = append(<char*>(body + 1), m.subject, m.slen)
    at = append(at, m.reply, m.rlen)
    at = append(at, m.hdb, m.hdb_len)
    at = append(at, m.szb, m.szb_len)
    at = append(at, m.queues, m.qlen)
    append(at, m.origin, m.olen)
    body.qlen = m.qlen
    body.olen = m.olen
    body.account = m.account
    body.slen = m.slen
    body.rlen = m.rlen
    body.hdb_len = m.hdb_len
    body.szb_len = m.szb_len
    body.hdr = m.hdr
    body.size = m.size
    body.need = <size_t>m.size + 2
    body.filled = 0
    try:
        body.block = new_block(body.need)
    except MemoryError:
        free(body)
        raise
    conn.body = body
    fill_body(conn, data, n)
    return 0


cdef size_t fill_body(Conn* conn, const char* data, size_t n) except? 0:
    """Add to the payload; the number of bytes of ``data`` that belong to it."""
    cdef Body* body = conn.body
    n = min(n, body.need - body.filled)
    memcpy(block_data(body.block) + body.filled, data, n)
    body.filled += n
    body_progress(conn)
    return n


cdef int body_progress(Conn* conn) except -1:
    """Check the CRLF as it arrives; publish the message when it is complete."""
    cdef Body* body = conn.body
    cdef char* data = block_data(body.block)
    cdef char* at = <char*>(body + 1)
    cdef Message m
    if body.filled <= <size_t>body.size:
        return 0
    if data[body.size] != c'\r' or (body.filled == body.need and data[body.size + 1] != c'\n'):
        forget_body(conn)
        report_missing_line_end(conn)
        return 0
    if body.filled < body.need:
        return 0
    init_message(&m, body.account)
    m.subject = at
    m.slen = body.slen
    m.reply = at + body.slen
    m.rlen = body.rlen
    m.hdb = at + body.slen + body.rlen
    m.hdb_len = body.hdb_len
    m.szb = m.hdb + body.hdb_len
    m.szb_len = body.szb_len
    m.hdr = body.hdr
    m.size = body.size
    m.payload = data
    if body.size >= SHARED_PAYLOAD:
        m.block = body.block
    m.queues = m.szb + body.szb_len
    m.qlen = body.qlen
    m.origin = m.queues + body.qlen
    m.olen = body.olen
    conn.body = NULL
    try:
        publish_message(conn, &m)
    finally:
        release_block(body.block)
        free(body)
    return 0


cdef void forget_body(Conn* conn) noexcept:
    if conn.body != NULL:
        release_block(conn.body.block)
        free(conn.body)
        conn.body = NULL


cdef int report_unknown(Conn* conn, const char* p, size_t n) except -1:
    report_fault(conn, errors.UnknownProtocolOperation(
        "no such operation: " + errors.go_quote(p[:32 if n > 32 else n])
    ))
    return 0


cdef int accept_before_connect(Conn* conn, char first) except -1:
    """Whether a client that has not sent CONNECT may begin this operation."""
    if first == c'C' or first == c'c':
        return 1
    if (<object>conn.handler).operation_before_connect():
        conn.awaiting_connect = False
        return not conn.closed
    if conn.closed:
        return 0
    report_fault(conn, errors.AuthorizationViolation())
    return 0


# --- the loop ---------------------------------------------------------------------------

cdef inline int stop(Input* input) noexcept nogil:
    """Ignore the rest of the input: the link was closed, or the rest has been stored."""
    input.at = input.size
    return 0


cdef inline bint read_payload(Conn* conn, Input* input, Message* m) except -1:
    """Whether the payload is complete; else store its beginning, or report a missing CRLF."""
    cdef size_t left = input.size - input.at
    m.payload = input.data + input.at
    if left < <size_t>m.size + 2:
        start_body(conn, m, m.payload, left)
        return stop(input)
    if m.payload[m.size] != c'\r' or m.payload[m.size + 1] != c'\n':
        report_missing_line_end(conn)
        return stop(input)
    input.at += <size_t>m.size + 2
    return True


cdef inline int read_verb(Conn* conn, Input* input) except -1:
    """Read the next verb; 0 if it is incomplete or invalid."""
    cdef const char* p = input.data + input.at
    cdef size_t n = input.size - input.at
    cdef int length = 0
    input.begin = input.at
    if conn.capabilities & SERVER:
        input.verb = server_verb_at(p, n, conn.kind, &length)
    elif n > 3 and p[0] == c'P' and p[1] == c'U' and p[2] == c'B':
        input.verb = PUB
        length = 3
    else:
        input.verb = verb_at(p, n, &length)
    if input.verb == PARTIAL:
        input.verb = NO_VERB
        return 0
    if CONNECT < input.verb < PING and input.verb != INFO:
        # a blank has to follow
        if <size_t>length == n:
            input.verb = NO_VERB
            return 0
        if not blank(p[length]):
            input.verb = UNKNOWN
    if input.verb == UNKNOWN:
        report_unknown(conn, p, n)
        return stop(input)
    input.at += length
    return 1


cdef inline int begin_operation(Conn* conn, Input* input) except -1:
    """Publish messages with the cached line, then read the next verb; 0 to stop parsing."""
    cdef Core* core = conn.core
    cdef Message m
    while True:
        if conn.closed:
            return stop(input)
        if input.at >= input.size or conn.paused:
            return 0
        if unlikely(input.at >= input.mark):
            # Many small messages: each is too little work to be counted by itself.
            spend(core, core.units_per_clock_read)
            input.mark = input.at + core.bytes_per_clock_read
        if unlikely(core.units <= 0) and slice_over(core):
            wait_for_turn(conn)
            return 0
        if not recall_line(conn, input.data + input.at, input.size - input.at, &m):
            break
        input.at += conn.line_len
        if not read_payload(conn, input, &m):
            return 0
        publish_repeated(conn, &m)
    if conn.awaiting_connect:
        if not accept_before_connect(conn, input.data[input.at]):
            return stop(input)
        if conn.paused:
            return 0
    return read_verb(conn, input)


cdef inline int skip_line(Conn* conn, Input* input) except -1:
    """The rest of a PING, PONG or +OK line; 0 if it is incomplete."""
    cdef const char* start = input.data + input.at
    cdef const char* end = <const char*>memchr(start, c'\n', input.size - input.at)
    if end == NULL:
        conn.verb = input.verb
        return stop(input)
    input.at = end - input.data + 1
    spend(conn.core, 1)
    process_short_line(conn, input.verb)
    return 1


cdef inline int read_message(
    Conn* conn, Input* input, const char* arg, size_t n, const char* end
) except -1:
    """Parse the line of a message, which ends at ``end``, and publish it; 0 to stop parsing."""
    cdef Message m
    cdef int outcome
    if conn.trace:
        (<object>conn.handler).traced("in", verb_name(input.verb), <bytes>arg[:n])
    input.at = end - input.data + 1
    if conn.capabilities & SERVER:
        outcome = parse_routed(conn, input.verb, arg, n, &m)
    else:
        outcome = parse_pub(conn, input, arg, n, &m)
    if outcome == 0:
        return stop(input)
    if input.verb != HPUB and input.verb != HMSG and outcome == 1 and input.begin < input.at:
        remember_line(conn, input.data + input.begin, input.at - input.begin, &m)
    else:
        conn.line_len = 0
    spend(conn.core, 2)
    if not read_payload(conn, input, &m):
        return 0
    publish_message(conn, &m)
    return 1


cdef inline bint begins_subject(int verb, char before) noexcept nogil:
    """Whether an LF after this byte is no line end: see ``_BEFORE_SUBJECT`` in the Python parser."""
    return HPUB < verb <= LMSG and (before == c' ' or before == c'.' or before == c'@')


cdef inline int read_line(Conn* conn, Input* input) except -1:
    """Process the argument of a verb, and the payload of a message; 0 to stop parsing."""
    cdef const char* arg
    cdef const char* end = NULL
    cdef size_t length
    while input.at < input.size and blank(input.data[input.at]):
        input.at += 1
    arg = input.data + input.at
    length = input.size - input.at
    # The first byte belongs to the argument in any case, even if it is a line feed.
    if length > 1:
        end = <const char*>memchr(arg + 1, c'\n', length - 1)
    while (
        end != NULL and unlikely((end - 1)[0] != c'\r') and begins_subject(input.verb, (end - 1)[0])
    ):
        end = <const char*>memchr(end + 1, c'\n', arg + length - end - 1)
    if end == NULL:
        conn.verb = input.verb
    else:
        length = end - arg
    if length and arg[length - 1] == c'\r':
        length -= 1
    if (
        (length > <size_t>conn.core.max_control_line or input.verb == CONNECT)
        and is_too_long(conn, input.verb, arg, length)
    ):
        return stop(input)
    if end == NULL:
        return 0
    if PUB <= input.verb <= LMSG:
        return read_message(conn, input, arg, length, end)
    process_line(conn, input.verb, arg, length)
    input.at = end - input.data + 1
    return 1


cdef Py_ssize_t parse(Conn* conn, const char* data, size_t size) except -1:
    """Process complete operations; the number of bytes consumed. The caller keeps the rest."""
    cdef Input input
    if unlikely(conn.core.late_at != 0.0) and conn.core.late_at < monotonic():
        (<object>conn.core.router).become_late()
    if unlikely(conn.mqtt != NULL):
        return conn.core.parse_mqtt(conn, data, size)
    input.data = data
    input.size = input.begin = size
    input.at = 0
    input.mark = conn.core.bytes_per_clock_read
    input.verb = conn.verb
    conn.verb = NO_VERB
    while True:
        if input.verb == NO_VERB and not begin_operation(conn, &input):
            return input.at
        if not (skip_line(conn, &input) if input.verb >= PING else read_line(conn, &input)):
            return input.at
        input.verb = NO_VERB


# --- input that has to wait -------------------------------------------------------------

cdef int keep_input(Conn* conn, const char* data, size_t n) except -1:
    """Append to the tail; an empty tail owns no memory."""
    cdef char* grown
    cdef size_t need = conn.tail_len + n
    if n == 0:
        return 0
    if conn.tail_at + need > conn.tail_cap:
        # Double the room if there is a beginning already: the input arrives in pieces.
        grown = <char*>malloc(need + conn.tail_len + GROWTH)
        if grown == NULL:
            raise MemoryError("no memory for input")
        if conn.tail_len:
            memcpy(grown, conn.tail + conn.tail_at, conn.tail_len)
        free(conn.tail)
        conn.tail = grown
        conn.tail_cap = need + conn.tail_len + GROWTH
        conn.tail_at = 0
    memcpy(conn.tail + conn.tail_at + conn.tail_len, data, n)
    conn.tail_len = need
    return 0


cdef void forget_tail(Conn* conn) noexcept:
    free(conn.tail)
    conn.tail = NULL
    conn.tail_at = conn.tail_len = conn.tail_cap = 0


cdef void forget_input(Conn* conn) noexcept:
    forget_tail(conn)
    conn.verb = NO_VERB
    forget_body(conn)


cdef Py_ssize_t parse_all(Conn* conn, const char* data, size_t n) except -1:
    """As :c:func:`parse`, but the input may begin with the rest of a payload."""
    cdef size_t consumed = 0
    if conn.body != NULL:
        consumed = fill_body(conn, data, n)
        if conn.closed:
            return n
        if consumed == n or conn.paused:
            return consumed
    return consumed + parse(conn, data + consumed, n - consumed)


cdef int parse_tail(Conn* conn) except -1:
    """Parse the stored input in place, so that a long rest is not copied each time."""
    cdef char* kept = conn.tail
    cdef size_t at = conn.tail_at
    cdef size_t n = conn.tail_len
    cdef size_t room = conn.tail_cap
    cdef size_t used = 0
    if n == 0:
        return 0
    conn.tail = NULL
    conn.tail_at = conn.tail_len = conn.tail_cap = 0
    try:
        used = parse_all(conn, kept + at, n)
        n -= used
        at += used
        if not conn.closed and n and n > room // 4:
            conn.tail, kept = kept, NULL
            conn.tail_at = at
            conn.tail_len = n
            conn.tail_cap = room
        elif not conn.closed:
            keep_input(conn, kept + at, n)
    finally:
        free(kept)
    return 0


cdef int parse_input(Conn* conn, const char* data, size_t n) except -1:
    """Parse ``data`` after the input that is waiting already; store the incomplete rest."""
    cdef size_t used
    if conn.closed:
        return 0
    if conn.core.trace != NULL:
        return parse_untraced(conn, data, n)
    if conn.paused or conn.waiting:
        return keep_input(conn, data, n)
    if conn.tail_len:
        keep_input(conn, data, n)
        return parse_tail(conn)
    used = parse_all(conn, data, n)
    if not conn.closed:
        keep_input(conn, data + used, n - used)
    return 0


cdef int parse_untraced(Conn* conn, const char* data, size_t n) except -1:
    """Likewise, when a handler feeds this link while a traced message of another one is
    delivered."""
    cdef PyObject* trace = conn.core.trace
    conn.core.trace = NULL
    try:
        return parse_input(conn, data, n)
    finally:
        conn.core.trace = trace
