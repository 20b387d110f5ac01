# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Sockets that the router reads and writes itself, and the flush at the end of a turn.

Links with a descriptor are in a table by descriptor number, so that the poll loop of ``poller``
finds them without running Python code. With TLS, ``tls_records`` decrypts each read, and encrypts
each flush; the transport does so if its records are not compiled.
"""

from cpython.ref cimport Py_DECREF, Py_INCREF, PyObject
from libc.errno cimport EAGAIN, EINTR, errno
from libc.stdlib cimport realloc
from libc.string cimport memcpy, memset

from twisted.logger import Logger

from pubsub.router.native.batches cimport MessageBatch
from pubsub.router.native.deferred_free cimport assign_object
from pubsub.router.native.output cimport (
    block_data, end_copy, flush_descriptor, make_dirty, pop_output, wall_clock,
)
from pubsub.router.native.parser cimport body_progress, forget_tail, keep_input, parse, parse_input
from pubsub.router.native.sending cimport hand_over, next_returned, next_unsent, start_sending
from pubsub.router.native.tls_records cimport NativeTlsRecords
from pubsub.router.native.turns cimport begin_slice, plan_turn, slice_over, spend, wait_for_turn
from pubsub.router.native.types cimport (
    BATCHED, MQTT, PAUSED_BY_HANDLER, READ_SIZE, Body, Conn, Core,
)


cdef extern from "sys/uio.h" nogil:
    cdef struct iovec:
        void* iov_base
        size_t iov_len
    ssize_t readv(int, const iovec*, int)

cdef extern from "sys/socket.h" nogil:
    ssize_t recv(int, void*, size_t, int)


_log = Logger(namespace="pubsub.router.native")

cdef enum:
    # What a read takes when the turn is over.
    SHORT_READ = 8192
    # A usual and a short read with TLS. A peer can send a record, which takes microseconds, in
    # 23 bytes.
    TLS_READ = 65536
    SHORT_TLS_READ = 1024
    # Units of a write: a call into the kernel takes some microseconds.
    WRITE = 64
    # If more links than this have output, a link that was just served is flushed at once.
    PROMPT = 64
    # From so many links with output on, it is worth waking the thread of ``sending``. A flush
    # without other work writes as many for it.
    MANY = 32
    # Bytes of the answer to a PING.
    PONG = 6
    # Bytes that a handler receives at once for its transport. TLS and WebSocket need a millisecond
    # for them, and a peer that resumes reading can have 64 MB.
    PIECE = 1 << 20
    SMALLEST_PIECE = 1 << 16


cdef PyObject** bound = NULL
cdef int bound_size = 0


cdef int register_link(int fd, object link) except -1:
    global bound, bound_size
    cdef PyObject** grown
    cdef int size
    if fd < 0:
        raise ValueError(f"{fd} is no descriptor: the socket was closed")
    if fd >= bound_size:
        size = fd * 2 + 64
        grown = <PyObject**>realloc(bound, size * sizeof(PyObject*))
        if grown == NULL:
            raise MemoryError("no memory for descriptors")
        memset(grown + bound_size, 0, (size - bound_size) * sizeof(PyObject*))
        bound = grown
        bound_size = size
    bound[fd] = <PyObject*>link
    return 0


cdef void unregister_link(Conn* conn) noexcept:
    if conn.copy != NULL:
        end_copy(conn)
        if conn.pending and not conn.dirty:
            make_dirty(conn)
    if conn.fd >= 0:
        if conn.fd < bound_size and bound[conn.fd] == conn.link:
            bound[conn.fd] = NULL
        conn.fd = -1


cdef PyObject* link_at(int fd) noexcept:
    """The link bound to a descriptor, or NULL."""
    if fd < 0 or fd >= bound_size:
        return NULL
    return bound[fd]


cdef int read_payload(Conn* conn, ssize_t* got) except -1:
    """Read the rest of a payload into its block, and further input into the read buffer."""
    cdef Core* core = conn.core
    cdef Body* body = conn.body
    cdef iovec vectors[2]
    cdef size_t want = body.need - body.filled
    vectors[0].iov_base = block_data(body.block) + body.filled
    vectors[0].iov_len = want
    vectors[1].iov_base = core.rbuf
    vectors[1].iov_len = SHORT_READ if core.short_reads else READ_SIZE
    got[0] = readv(conn.fd, vectors, 2)
    if got[0] <= 0:
        return 0
    if <size_t>got[0] < want:
        body.filled += got[0]
        got[0] = 0
    else:
        body.filled = body.need
        got[0] -= want
    body_progress(conn)
    return 1


cdef int grow_read_buffer(Core* core, size_t n) except -1:
    cdef char* grown
    if n <= core.rcap:
        return 0
    grown = <char*>realloc(core.rbuf, n)
    if grown == NULL:
        raise MemoryError("no memory for reading")
    core.rbuf = grown
    core.rcap = n
    return 0


cdef int read_descriptor(Conn* conn) except? -1:
    """Read once and process the input: 0 success, 1 end of file, a negative errno."""
    cdef int outcome
    if conn.parsing or conn.waiting or conn.core.reading:
        # The buffer is in use, because a handler runs the reactor or reads by itself; or earlier
        # input has to be processed first. The kernel keeps the new input.
        return 0
    if conn.mqtt != NULL and conn.paused & PAUSED_BY_HANDLER:
        # see IRouter.mqtt_link
        (<object>conn.handler).throttle(True)
        return 0
    begin_slice(conn.core)
    conn.parsing = conn.core.reading = True
    try:
        outcome = decrypt_and_parse(conn) if conn.encrypted else read_and_parse(conn)
    finally:
        conn.parsing = conn.core.reading = False
    return after_parsing(conn) or outcome


cdef int after_parsing(Conn* conn) except -1:
    """Process the input that a handler has fed to the link during parsing."""
    cdef Core* core = conn.core
    cdef bytes later
    cdef bint only_pinged
    while conn.fed_while_parsing != NULL:
        later = <bytes>conn.fed_while_parsing
        assign_object(&conn.fed_while_parsing, None)
        conn.parsing = True
        try:
            parse_input(conn, later, len(later))
        finally:
            conn.parsing = False
    only_pinged = not conn.active and conn.pending == PONG
    if conn.active:
        conn.active = False
        conn.last_activity = conn.last_input = wall_clock()
    if core.unflushed != NULL and core.slice_end != 0.0 and not conn.closed:
        # This link took much time, while other links still have output of earlier turns.
        wait_for_turn(conn)
    if conn.dirty and (
        core.dirty_count > PROMPT
        or core.unflushed != NULL
        or (only_pinged and core.dirty_head != conn)
    ):
        # The answer to a PING does not wait until a message is sent to thousands of subscribers, or
        # until a stream has stored a megabyte.
        remove_dirty(conn)
        flush_conn(conn)
    return 0


cdef int read_and_parse(Conn* conn) except? -1:
    cdef Core* core = conn.core
    cdef ssize_t got
    cdef size_t have = 0
    cdef Py_ssize_t used
    conn.stalled = False
    if conn.body != NULL and not conn.paused:
        if not read_payload(conn, &got):
            return read_outcome(got)
    else:
        have = conn.tail_len
        grow_read_buffer(core, have + READ_SIZE)
        got = recv(conn.fd, core.rbuf + have, SHORT_READ if core.short_reads else READ_SIZE, 0)
        if got <= 0:
            return read_outcome(got)
        if have and not conn.paused:
            memcpy(core.rbuf, conn.tail + conn.tail_at, have)
            forget_tail(conn)
    if conn.closed:
        return 0
    if conn.paused:
        keep_input(conn, core.rbuf + have, got)
    elif got:
        used = parse(conn, core.rbuf, have + got)
        if not conn.closed:
            keep_input(conn, core.rbuf + used, have + got - used)
    return 0


cdef int decrypt_and_parse(Conn* conn) except? -1:
    cdef Core* core = conn.core
    cdef bytes clear
    cdef size_t size
    cdef NativeTlsRecords records
    # the buffer has READ_SIZE bytes at least
    cdef ssize_t got = recv(conn.fd, core.rbuf, SHORT_TLS_READ if core.short_reads else TLS_READ, 0)
    if got <= 0:
        return read_outcome(got)
    conn.stalled = False
    transport = <object>conn.transport
    found = getattr(transport, "records", None)
    if isinstance(found, NativeTlsRecords):
        records = <NativeTlsRecords>found
        clear = records.decrypt_into(core.rbuf, got, &size)
        if records.has_control or records.ended is not None:
            transport.attend()
    else:
        clear = transport.decrypt(core.rbuf[:got])
        size = len(clear)
    if size:
        parse_input(conn, clear, size)
    return 0


cdef int read_outcome(ssize_t got) noexcept:
    if got == 0:
        return 1
    if errno == EAGAIN or errno == EINTR:
        return 0
    return -errno


cdef int write_descriptor(Conn* conn) noexcept:
    """0 all written, 1 some left, a negative errno."""
    cdef int outcome = flush_descriptor(conn)
    if outcome < 0:
        return -errno
    if outcome == 0:
        conn.writing = False
    return outcome


cdef int flush_conn(Conn* conn) except -1:
    """Write the output of a link. Its handler receives up to ``PIECE`` bytes for its transport, and
    the rest in later flushes."""
    cdef MessageBatch batch
    cdef size_t piece
    if conn.capabilities & BATCHED:
        batch = <MessageBatch>conn.batch
        if batch.count and not conn.output_paused:
            # The handler may publish messages that belong to the next batch.
            assign_object(&conn.batch, MessageBatch())
            (<object>conn.handler).batch_received(batch)
    elif conn.pending == 0:
        return 0
    elif conn.fd >= 0:
        # A failed write is left to the reactor: it will find the socket writable, the
        # write will fail again, and the transport reports it in the reactor's own way.
        if not conn.writing and flush_descriptor(conn) != 0:
            conn.writing = True
            (<object>conn.transport).startWriting()
    elif not conn.output_paused:
        # See ``_PIECE`` of the Python router.
        piece = min(max(<size_t>conn.core.max_pending // 8, <size_t>SMALLEST_PIECE), <size_t>PIECE)
        (<object>conn.handler).transmit(pop_output(conn, piece))
        if conn.pending and not conn.output_paused:
            if not conn.dirty:
                make_dirty(conn)
            plan_turn(conn.core)
    return 0


cdef int flush_all(Conn* conn) except -1:
    """Write all output of a link, unless its transport is full."""
    if conn.dirty:
        remove_dirty(conn)
    flush_conn(conn)
    while conn.dirty and conn.pending and conn.fd < 0 and not conn.output_paused:
        remove_dirty(conn)
        flush_conn(conn)
    return 0


cdef inline int flush_logged(Conn* conn) except -1:
    spend(conn.core, WRITE + (conn.pending >> 10))
    link = <object>conn.link
    try:
        flush_conn(conn)
    except Exception:
        _log.failure("writing to {cid} failed", cid=conn.cid)
    return 0


cdef int collect_copies(Core* core) except -1:
    """Take back what the thread of ``sending`` is done with; help it if there is no other output."""
    cdef int helped = 0 if core.dirty_head == NULL else MANY
    cdef Conn* conn
    while True:
        conn = next_returned(core)
        if conn == NULL and helped < MANY:
            helped += 1
            conn = next_unsent(core)
        if conn == NULL:
            return 0
        end_copy(conn)
        if conn.pending and not conn.dirty:
            flush_logged(conn)


cdef int flush_core(Core* core) except -1:
    """Write the pending output of all links, until the slice is over."""
    cdef Conn* conn
    begin_slice(core)
    core.spent_at_once = 0
    cdef bint has_many = False
    if core.has_copies:
        collect_copies(core)
    while core.dirty_head != NULL:
        if slice_over(core):
            if core.unflushed == NULL:
                core.unflushed = core.dirty_tail
            start_sending(core)
            return plan_turn(core)
        conn = core.dirty_head
        remove_dirty(conn)
        if conn.capabilities & MQTT:
            has_many = has_many or (core.dirty_count >= MANY and core.scheduler != NULL)
            if (
                has_many and conn.fd >= 0 and not (conn.writing or conn.closed or conn.encrypted)
                and hand_over(conn)
            ):
                core.has_copies = True
                continue
        if has_many:
            # the next link may be a stream, which takes long
            start_sending(core)
        flush_logged(conn)
    if core.has_copies:
        core.has_copies = start_sending(core)
        plan_turn(core)
    if core.depth == 0 and len(<list>core.retired):
        (<list>core.retired).clear()
    return 0


cdef void remove_dirty(Conn* conn) noexcept:
    """Take a link out of the list of those to flush. Its new messages count as activity."""
    cdef Core* core = conn.core
    if conn.flushed_msgs != conn.out_msgs:
        conn.flushed_msgs = conn.out_msgs
        conn.last_activity = wall_clock()
    if conn.dirty_prev == NULL:
        core.dirty_head = conn.dirty_next
    else:
        conn.dirty_prev.dirty_next = conn.dirty_next
    if conn.dirty_next == NULL:
        core.dirty_tail = conn.dirty_prev
    else:
        conn.dirty_next.dirty_prev = conn.dirty_prev
    if core.unflushed == conn:
        core.unflushed = conn.dirty_prev
    core.dirty_count -= 1
    conn.dirty = False
