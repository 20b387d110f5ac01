# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Writes short output to many connections in a thread of its own.

One commit answers a thousand devices, and the kernel takes longer for each PUBACK than the server
for storing the message. The thread gets a *copy* of the output, and tries one write. The link keeps
its output until :c:func:`take_back` tells how much was written. So a full or broken socket is
found by the ordinary write that follows, and nothing depends on the thread's getting any time.

While ``Conn.copy`` is set, nothing may write to the descriptor, close it, or drop output.
"""

import threading

from cpython.pythread cimport PyThread_get_thread_ident
from libc.stdint cimport uint64_t
from libc.stdlib cimport malloc
from libc.string cimport memcpy
from posix.unistd cimport getpid

from pubsub.router.native.threads cimport (
    has_several_processors, pthread_cond_init, pthread_cond_signal, pthread_cond_t,
    pthread_cond_wait, pthread_mutex_init, pthread_mutex_lock, pthread_mutex_t,
    pthread_mutex_unlock, start_detached,
)
from pubsub.router.native.types cimport Conn, Core

cdef extern from "sys/socket.h" nogil:
    # The thread blocks all signals, also SIGPIPE.
    ssize_t send(int, const void*, size_t, int)
    int MSG_DONTWAIT

cdef enum:
    # Copies that may wait: the thread needs some milliseconds for them. Others are written at once.
    ROOM = 1024
    # The bytes of a copy: a dozen acknowledgements.
    LONGEST = 64

cdef struct Copy:
    # NULL if it was taken back; the thread never follows this pointer
    Conn* conn
    int fd
    size_t size
    ssize_t written
    char data[LONGEST]

# A ring, with oldest <= begun <= released <= end. The reactor has taken back the copies
# before ``oldest``. The thread has begun those before ``begun``, and may go on to ``released``.
cdef Copy* ring = NULL
cdef uint64_t oldest = 0, begun = 0, released = 0, end = 0
# the copy that the thread is writing
cdef Copy* current = NULL
# guards ``begun``, ``released``, ``current`` and the released copies
cdef pthread_mutex_t mutex
cdef pthread_cond_t filled, finished
# All copies are of one router: another one may have another reactor, in another thread.
cdef Core* owner = NULL
# The process that the thread belongs to: a forked child has no threads.
cdef int process = 0
cdef bint may_run = has_several_processors()
# The thread never ends, so a server that is embedded in another thread must not start it.
cdef unsigned long main_thread = threading.main_thread().ident


cdef bint hand_over(Conn* conn) noexcept:
    """Copy the output of a link for the thread; return whether that is possible."""
    global end, owner
    if conn.copy != NULL or not 0 < conn.pending <= LONGEST or conn.out_head.next != NULL:
        return False
    if oldest == end:
        if <unsigned long>PyThread_get_thread_ident() != main_thread:
            return False
        if not (may_run and (process == getpid() or start_thread())):
            return False
        owner = conn.core
    elif owner != conn.core or end - oldest == ROOM:
        return False
    cdef Copy* copy = &ring[end % ROOM]
    copy.conn, copy.fd, copy.size, copy.written = conn, conn.fd, conn.pending, 0
    memcpy(copy.data, conn.out_head.data + conn.out_head.start, copy.size)
    conn.copy = copy
    end += 1
    return True


cdef inline bint has_copies(Core* core) noexcept:
    return oldest != end and owner == core


cdef bint start_sending(Core* core) noexcept:
    """Let the thread write the new copies; return whether a router has any to take back."""
    global released
    if released != end:
        pthread_mutex_lock(&mutex)
        released = end
        pthread_mutex_unlock(&mutex)
        pthread_cond_signal(&filled)
    return has_copies(core)


cdef Conn* next_returned(Core* core) noexcept:
    """A link whose copy the thread has tried to write, or NULL."""
    if not has_copies(core):
        return NULL
    cdef Copy* copy = &ring[oldest % ROOM]
    pthread_mutex_lock(&mutex)
    cdef bint is_done = oldest < begun and copy != current
    pthread_mutex_unlock(&mutex)
    return copy.conn if is_done else NULL


cdef Conn* next_unsent(Core* core) noexcept:
    """Let the thread leave out its next copy; return the link, or NULL."""
    global begun
    cdef Conn* conn = NULL
    if has_copies(core):
        pthread_mutex_lock(&mutex)
        while conn == NULL and begun < released:
            conn = ring[begun % ROOM].conn
            begun += 1
        pthread_mutex_unlock(&mutex)
    return conn


cdef size_t take_back(Conn* conn) noexcept:
    """Drop the copy of a link; return the bytes that were written. This may wait for one write."""
    global oldest, begun, released
    cdef Copy* copy = <Copy*>conn.copy
    pthread_mutex_lock(&mutex)
    while current == copy:
        pthread_cond_wait(&finished, &mutex)
    conn.copy = NULL
    copy.conn = NULL
    while oldest < end and ring[oldest % ROOM].conn == NULL:
        oldest += 1
    # the thread must not look at places that are used again
    begun, released = max(begun, oldest), max(released, oldest)
    pthread_mutex_unlock(&mutex)
    return max(copy.written, 0)


cdef bint start_thread() noexcept:
    """Start the thread for this process; return whether that was possible."""
    global may_run, process, ring
    ring = <Copy*>malloc(ROOM * sizeof(Copy))
    pthread_mutex_init(&mutex, NULL)
    pthread_cond_init(&filled, NULL)
    pthread_cond_init(&finished, NULL)
    process = getpid()
    may_run = ring != NULL and start_detached(write_copies)
    return may_run


cdef void* write_copies(void* nothing) noexcept nogil:
    """Write the released copies, for ever."""
    global begun, current
    cdef Copy* copy
    pthread_mutex_lock(&mutex)
    while True:
        while begun == released:
            pthread_cond_wait(&filled, &mutex)
        copy = &ring[begun % ROOM]
        begun += 1
        if copy.conn != NULL:
            current = copy
            pthread_mutex_unlock(&mutex)
            copy.written = send(copy.fd, copy.data, copy.size, MSG_DONTWAIT)
            pthread_mutex_lock(&mutex)
            current = NULL
            pthread_cond_signal(&finished)
