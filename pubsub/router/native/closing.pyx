# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Closes connections; if many end in one turn of the reactor, in a thread of its own.

The kernel needs 10 µs or more to close a TCP connection: it sends the last packet, and on the way
it may deliver it to the peer. When thousands of clients reconnect, this is a fifth of the time that
a connection takes. The thread executes no Python code, so it never waits for the interpreter.

Until a descriptor is closed, the system does not assign its number to another connection.
"""

from libc.string cimport memcpy

from pubsub.router.native.threads cimport (
    has_several_processors, pthread_cond_init, pthread_cond_signal, pthread_cond_t,
    pthread_cond_wait, pthread_mutex_init, pthread_mutex_lock, pthread_mutex_t,
    pthread_mutex_unlock, start_detached,
)

cdef extern from "sys/socket.h" nogil:
    int shutdown(int, int)
    int SHUT_RDWR

cdef extern from "unistd.h" nogil:
    int close(int)
    int getpid()

cdef enum:
    # Connections that may wait for the thread; further ones are closed at once.
    ROOM = 4096
    # Waking the thread takes as long as closing one connection.
    FEWEST = 3

cdef struct Descriptors:
    int count
    int numbers[ROOM]

# Those that have ended in this turn.
cdef Descriptors of_turn
cdef bint in_turn = False
# Those that the thread has to close, guarded by the mutex.
cdef Descriptors waiting
cdef pthread_mutex_t mutex
cdef pthread_cond_t filled
# The process that the thread belongs to: a forked child has no threads.
cdef int process = 0
cdef bint has_processors = has_several_processors()


def hang_up(int descriptor):
    """Close a connection whose output was written: now, or soon after this turn.

    The peer gets the end of the stream also if a child process has the descriptor as well, and no
    reset if something that it sent was not read.
    """
    if in_turn and of_turn.count < ROOM:
        of_turn.numbers[of_turn.count] = descriptor
        of_turn.count += 1
    else:
        with nogil:
            close_now(descriptor)


cdef void begin_turn() noexcept nogil:
    """Collect the descriptors that are closed until :func:`end_turn`."""
    global in_turn
    in_turn = has_processors


cdef void end_turn() noexcept nogil:
    """Close the descriptors of this turn, or let the thread do it."""
    global in_turn
    cdef int passed = 0
    in_turn = False
    if of_turn.count >= FEWEST and (process == getpid() or start_thread()):
        pthread_mutex_lock(&mutex)
        passed = min(of_turn.count, ROOM - waiting.count)
        memcpy(&waiting.numbers[waiting.count], of_turn.numbers, passed * sizeof(int))
        waiting.count += passed
        pthread_cond_signal(&filled)
        pthread_mutex_unlock(&mutex)
    while passed < of_turn.count:
        close_now(of_turn.numbers[passed])
        passed += 1
    of_turn.count = 0


cdef void close_now(int descriptor) noexcept nogil:
    shutdown(descriptor, SHUT_RDWR)
    close(descriptor)


cdef bint start_thread() noexcept nogil:
    """Start the thread for this process; return whether that was possible."""
    global process
    waiting.count = 0
    pthread_mutex_init(&mutex, NULL)
    pthread_cond_init(&filled, NULL)
    if not start_detached(close_waiting):
        return False
    process = getpid()
    return True


cdef void* close_waiting(void* nothing) noexcept nogil:
    """Close what is waiting, for ever."""
    cdef Descriptors taken
    cdef int i
    while True:
        pthread_mutex_lock(&mutex)
        while waiting.count == 0:
            pthread_cond_wait(&filled, &mutex)
        memcpy(&taken, &waiting, sizeof(int) * (1 + waiting.count))
        waiting.count = 0
        pthread_mutex_unlock(&mutex)
        for i in range(taken.count):
            close_now(taken.numbers[i])
