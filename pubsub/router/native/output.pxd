# cython: language_level=3
from libc.string cimport memcpy

from pubsub.router.native.types cimport WHOLE_FRAME, Block, Chunk, Conn, Core, Message

cdef enum:
    # Fits the second-level cache together with its neighbours, and a large payload
    # needs few of them; measured against 16 and 64 KiB.
    CHUNK_SIZE = 32768
    # Chunks kept for reuse: 16 MiB, the output of one busy turn.
    FREE_CHUNKS = 512

cdef char* reserve_slow(Conn* conn, size_t n) except NULL
cdef char* reserve_line(Conn* conn, size_t n) except NULL
cdef int queue_bytes(Conn* conn, const char* data, size_t n) except -1
cdef int queue_block(Conn* conn, Block* block, size_t offset, size_t n) except -1
cdef Block* new_block(size_t size) except NULL
cdef void release_block(Block* block) noexcept
cdef void drop_output(Conn* conn) noexcept
cdef int trace_frame(
    Conn* conn, const char* line, size_t n, const char* payload, size_t size
) except -1
cdef void end_copy(Conn* conn) noexcept
cdef int flush_descriptor(Conn* conn) noexcept
cdef bytes pop_output(Conn* conn, size_t most)
cdef void free_pool(Core* core) noexcept
cdef double monotonic() noexcept nogil
cdef double wall_clock() noexcept nogil


cdef inline char* block_data(Block* block) noexcept nogil:
    return <char*>(block + 1)


cdef inline char* reserve(Conn* conn, size_t n) except NULL:
    """Room for ``n`` contiguous bytes at the end of the output; then call :func:`commit`."""
    cdef Chunk* chunk = conn.out_tail
    if chunk != NULL and chunk.cap - chunk.end >= n:
        return chunk.data + chunk.end
    return reserve_slow(conn, n)


cdef inline void make_dirty(Conn* conn) noexcept:
    """It has output: let it take part in the next flush."""
    cdef Core* core = conn.core
    conn.dirty = True
    conn.dirty_next = NULL
    conn.dirty_prev = core.dirty_tail
    if core.dirty_tail == NULL:
        core.dirty_head = conn
    else:
        core.dirty_tail.dirty_next = conn
    core.dirty_tail = conn
    core.dirty_count += 1


cdef inline void commit(Conn* conn, size_t n) noexcept:
    """``n`` bytes were written into the room that :func:`reserve` gave."""
    conn.out_tail.end += n
    conn.pending += n
    if not conn.dirty:
        make_dirty(conn)


cdef inline char* reserve_frame(Conn* conn, Message* m, size_t line, size_t body) except NULL:
    """Room for a line of at most ``line`` bytes, and for the payload if that is short."""
    if body <= WHOLE_FRAME:
        return reserve(conn, line + body)
    return reserve(conn, line) if m.block == NULL else reserve_line(conn, line)


cdef inline int finish_frame(
    Conn* conn, Message* m, char* start, char* at, const char* payload, size_t body
) except -1:
    """End the line that was written from ``start`` to ``at``, and add the payload with its CRLF."""
    at[0] = c'\r'
    at[1] = c'\n'
    at += 2
    if body <= WHOLE_FRAME:
        memcpy(at, payload, body)
        commit(conn, at - start + body)
    else:
        commit(conn, at - start)
        if m.block != NULL:
            queue_block(conn, m.block, payload - block_data(m.block), body)
        else:
            queue_bytes(conn, payload, body)
    # when the frame is complete, since the handler may write or flush
    if conn.trace:
        trace_frame(conn, start, at - start - 2, payload, body - 2)
    return 0
