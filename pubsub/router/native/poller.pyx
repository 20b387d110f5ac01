# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""One poll of an epoll reactor: bound descriptors are served without leaving C.

The output is flushed after the events of the turn, so that messages of many publishers to one
subscriber need one write. All other descriptors are served by the reactor.
"""

import sys

from libc.errno cimport EINTR, errno
from libc.string cimport strerror

from twisted.internet import main
from twisted.python import log

from pubsub.values.links import TURN

from cpython.exc cimport PyErr_CheckSignals
from cpython.ref cimport PyObject

from pubsub.router.native.closing cimport begin_turn, end_turn
from pubsub.router.native.engine cimport NativeLink, NativeRouter
from pubsub.router.native.output cimport monotonic
from pubsub.router.native.sockets cimport flush_core, link_at, read_descriptor
from pubsub.router.native.turns cimport plan_turn
from pubsub.router.native.types cimport Conn, Core


# Seconds for the events of one turn, as many as for the work that earlier turns have left.
cdef double TURN_SECONDS = TURN


cdef extern from "sys/epoll.h" nogil:
    ctypedef union epoll_data_t:
        int fd
    cdef struct epoll_event:
        unsigned int events
        epoll_data_t data
    int epoll_wait(int, epoll_event*, int, int)
    int epoll_ctl(int, int, int, epoll_event*)
    unsigned int EPOLLIN, EPOLLOUT, EPOLLHUP, EPOLLERR, EPOLLRDHUP
    int EPOLL_CTL_ADD, EPOLL_CTL_DEL

cdef enum:
    # Events taken in one turn: so many connections may end at once, or take output again, before a
    # PING behind them has to wait for another turn.
    EVENTS = 4096
    # Output is flushed after so many events. Later would let early ones wait for the flush of all.
    FLUSH = 256
    # The number of postponed connections that are served between two looks at the clock.
    TOGETHER = 64
    # The most seconds to wait for events, as their milliseconds have to fit into an int.
    LONGEST = 86400

cdef enum Pass:
    # Input comes first: clients wait for its processing.
    READING = 0
    WRITING = 1
    ENDING = 2


cdef int serve(reactor, NativeLink link, int fd, unsigned int events) except -1:
    """One event of a bound descriptor."""
    cdef Conn* conn = &link.conn
    cdef int outcome = 0
    transport = link._transport
    why = None
    reading = False
    try:
        if conn.closed and events & (EPOLLHUP | EPOLLERR):
            # It only waits for its last bytes to leave, and they will not arrive. Read
            # would find the end of input once more, turn after turn.
            why = main.CONNECTION_LOST
        elif events & (EPOLLIN | EPOLLHUP | EPOLLERR):
            reading = True
            outcome = read_descriptor(conn)
            if outcome == 1:
                transport.input_ended()
            elif outcome:
                why = main.CONNECTION_LOST
        if why is None and events & EPOLLOUT and conn.fd == fd:
            reading = False
            why = transport.doWrite()
    except BaseException:
        why = sys.exc_info()[1]
        log.err()
    if why is not None:
        reactor._disconnectSelectable(transport, why, reading)
    return 0


def watch(int poller, int descriptor, reader, set reads, dict selectables):
    """Register the descriptor of ``reader`` with epoll; False if Twisted has to do it.

    This is the fast path for a descriptor that is not registered yet.

    :param reads: and ``selectables``: tables of Twisted's ``EPollReactor``.
    """
    cdef epoll_event event
    if descriptor in selectables:
        return False
    event.events = EPOLLIN | EPOLLRDHUP
    event.data.fd = descriptor
    if epoll_ctl(poller, EPOLL_CTL_ADD, descriptor, &event) != 0:
        return False
    reads.add(descriptor)
    selectables[descriptor] = reader
    return True


def forget(int poller, int descriptor, set reads, set writes, dict selectables):
    """Remove a descriptor from epoll and from the tables of the reactor."""
    cdef epoll_event event
    if selectables.pop(descriptor, None) is not None:
        reads.discard(descriptor)
        writes.discard(descriptor)
        epoll_ctl(poller, EPOLL_CTL_DEL, descriptor, &event)


def take_turns(reactor, int descriptor, timeout, dict selectables):
    """The compiled ``doPoll``. It takes further turns while Twisted's main loop would find nothing
    to do between them, which takes as long as routing a request.

    :param reactor: a reactor of :mod:`pubsub.transport.reactor`.
    """
    cdef list timers
    cdef list calls
    while True:
        reactor.after_events = calls = []
        try:
            poll(reactor, descriptor, timeout, selectables)
        finally:
            if calls:
                reactor.end_turn(calls)
            reactor.after_events = None
        PyErr_CheckSignals()
        if (
            not reactor.running or reactor._justStopped or reactor._newTimedCalls
            or reactor.threadCallQueue
        ):
            return
        timers = reactor._pendingTimedCalls
        if not timers:
            return
        timeout = min(<double>timers[0].time - monotonic(), <double>LONGEST)
        if timeout <= 0:
            return


cpdef poll(reactor, int descriptor, timeout, dict selectables):
    """Wait for events on an epoll descriptor, at most ``timeout`` seconds, and serve them."""
    cdef epoll_event events[EVENTS]
    cdef int milliseconds = -1 if timeout is None else <int>(timeout * 1000 + 0.999)
    cdef int count
    if reactor.postponed:
        milliseconds = 0
    with nogil:
        count = epoll_wait(descriptor, events, EVENTS, milliseconds)
    if count < 0:
        if errno == EINTR:
            return
        raise OSError(errno, (<bytes>strerror(errno)).decode())
    begin_turn()
    try:
        serve_turn(reactor, events, count, selectables)
    finally:
        end_turn()


cdef int serve_turn(reactor, epoll_event* events, int count, dict selectables) except -1:
    """Serve the events of one turn, those of ended connections last."""
    cdef int i
    cdef int ended = 0
    cdef int writable = 0
    cdef int served = 0
    for i in range(count):
        if is_ended(events[i].events):
            ended += 1
        elif events[i].events & EPOLLOUT:
            writable += 1
    # epoll reports the events that this turn has no time for again in the next one.
    cdef double end = monotonic() + TURN_SECONDS if count > 1 else 0.0
    serve_all(reactor, events, count, selectables, READING, end)
    if writable:
        serve_all(reactor, events, count, selectables, WRITING, end)
    if ended or reactor.postponed:
        # Closed connections can wait. When many clients reconnect, their new connections are more
        # urgent. But they get half a turn of their own: under load, too, thousands end in seconds.
        if end != 0.0 or reactor.postponed:
            end = max(end, monotonic() + TURN_SECONDS / 2)
        serve_postponed(reactor, selectables, end)
        if not reactor.postponed:
            served = serve_all(reactor, events, count, selectables, ENDING, end)
        for i in range(served, count):
            if is_ended(events[i].events):
                reactor.postpone(events[i].data.fd, events[i].events)
    return 0


cdef inline bint is_ended(unsigned int events) noexcept:
    """Whether a peer has closed its connection, or lost it."""
    return events & (EPOLLRDHUP | EPOLLHUP | EPOLLERR) != 0


cdef inline unsigned int part(unsigned int events, Pass which) noexcept:
    """The events of a router's socket that are served in this pass."""
    if is_ended(events):
        return events if which == ENDING else 0
    if which == READING:
        return events & ~EPOLLOUT
    return events & EPOLLOUT if which == WRITING else 0


# The connections whose input needs Python code, in the order in which epoll reports them: those
# that Twisted reads, and those with TLS. All are read in each turn, but only a little when the time
# is over.
cdef struct Readers:
    # those so far, and the last one that was read as usual
    int count
    int full
    # the seconds that they have used
    double used

#: The number of those that were read as usual in busy turns; the next turn begins with the others.
cdef int passed = 0


cdef int call_twisted(reactor, dict selectables, int fd, unsigned int events) except -1:
    """Let Twisted serve the events of a descriptor."""
    selectable = selectables.get(fd)
    if selectable is None:
        return 0
    if events == EPOLLIN and getattr(selectable, "never_fails", False):
        selectable.doRead()
    elif getattr(selectable, "has_log_prefix", True):
        log.callWithLogger(selectable, reactor._doReadOrWrite, selectable, fd, events)
    else:
        reactor._doReadOrWrite(selectable, fd, events)
    return 0


cdef bint serve_reader(
    reactor, dict selectables, int fd, unsigned int events, Readers* readers
) except -1:
    """Serve a connection that Twisted reads, if there is time; return whether there is."""
    cdef double start
    if not admit(readers):
        return False
    start = monotonic()
    call_twisted(reactor, selectables, fd, events)
    readers.used += monotonic() - start
    return True


cdef int serve_encrypted(
    reactor, NativeLink link, int fd, unsigned int events, Readers* readers
) except -1:
    """Serve the input of a bound descriptor with TLS."""
    cdef Core* core = link.conn.core
    cdef bint were_short = core.short_reads
    cdef bint has_time = admit(readers)
    cdef double start = monotonic()
    core.short_reads = not has_time
    serve(reactor, link, fd, events)
    core.short_reads = were_short
    if has_time:
        readers.used += monotonic() - start
    return 0


cdef bint admit(Readers* readers) noexcept:
    """Count the next connection; return whether it is read as usual."""
    readers.count += 1
    if readers.count <= passed or readers.used >= TURN_SECONDS / 2:
        return False
    readers.full = readers.count
    return True


cdef int end_readers(Readers* readers) noexcept:
    """Remember where the next turn has to begin."""
    global passed
    passed = readers.full if readers.full < readers.count else 0
    return 0


cdef int serve_all(
    reactor, epoll_event* events, int count, dict selectables, Pass which, double end
) except -1:
    """Serve the events that belong to this pass; of writing and ending, at least one.

    :param end: when the turn is over, monotonic; 0.0 if there is only one event.
    :return: the number of events up to the last one that was served, ``count`` if there was time for
        all.
    """
    cdef int i
    cdef int fd
    cdef int served = 0
    cdef unsigned int ready_events
    cdef PyObject* at
    cdef NativeLink link
    cdef NativeRouter router = None
    cdef Readers readers
    readers.count = readers.full = 0
    readers.used = 0.0
    cdef list others = None
    for i in range(count):
        fd = events[i].data.fd
        at = link_at(fd)
        if at != NULL:
            ready_events = part(events[i].events, which)
            if ready_events == 0:
                continue
            link = <NativeLink>at
            if router is not link.router:
                if router is not None:
                    flush_more(&router.core)
                router = link.router
                router.core.short_reads = False
            if link.conn.encrypted and which == READING:
                serve_encrypted(reactor, link, fd, ready_events, &readers)
            else:
                serve(reactor, link, fd, ready_events)
            served += 1
            if served % FLUSH == 0:
                flush_more(&router.core)
            if (
                which == READING and router.core.slice_end != 0.0 and end != 0.0
                and monotonic() >= end
            ):
                # A link has used a whole slice: from now on reads are short.
                router.core.short_reads = True
        elif which == (ENDING if is_ended(events[i].events) else READING):
            if which == ENDING:
                call_twisted(reactor, selectables, fd, events[i].events)
            elif not serve_reader(reactor, selectables, fd, events[i].events, &readers):
                if others is None:
                    others = []
                others.append((fd, events[i].events))
        else:
            continue
        if which != READING and end != 0.0 and monotonic() >= end:
            count = i + 1
            break
    if router is not None:
        router.core.short_reads = False
        flush_more(&router.core)
    if which == READING:
        end_readers(&readers)
        if others is not None:
            reactor.serve_briefly(others)
    return count


cdef int serve_postponed(reactor, dict selectables, double end) except -1:
    """Serve connections that earlier turns had no time for, the oldest first."""
    cdef epoll_event events[TOGETHER]
    cdef int count
    cdef int served
    cdef int i
    postponed = reactor.postponed
    while postponed:
        count = 0
        while postponed and count < TOGETHER:
            fd, (selectable, ready) = postponed.popitem(False)
            if selectables.get(fd) is selectable:
                events[count].data.fd = fd
                events[count].events = ready
                count += 1
        served = serve_all(reactor, events, count, selectables, ENDING, end)
        for i in range(served):
            reactor.resume(events[i].data.fd)
        for i in range(count - 1, served - 1, -1):
            fd = events[i].data.fd
            postponed[fd] = selectables.get(fd), events[i].events
            postponed.move_to_end(fd, False)
        if monotonic() >= end:
            break
    return 0


cdef int flush_more(Core* core) except -1:
    """Flush, unless there was no time for all output in this turn already."""
    return flush_core(core) if core.unflushed == NULL else plan_turn(core)
