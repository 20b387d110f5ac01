# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Removes all subscriptions of a link, in slices of a turn: there may be millions.

Theory of operation. Deliveries to the link stop at once (``Conn.no_deliveries``), and its table of
subscriptions is replaced by an empty one. The subscriptions stay in the index of their account
until a slice removes them. After the last one, the router parses the input of the link again.

Listeners are notified in order of age. Sorting a million would take too long,
so runs of :data:`RUN` subscriptions are sorted when they are gathered, and merged while they end.
"""

from libc.stdint cimport uint64_t
from libc.stdlib cimport free, malloc, qsort

from twisted.logger import Logger

from pubsub.router.native.index cimport remove
from pubsub.router.native.interest cimport end_subscription, has_listeners
from pubsub.router.native.turns cimport begin_slice, slice_over, spend, wait_for_turn
from pubsub.router.native.types cimport PARSED, PAUSED_TO_UNSUBSCRIBE, Aged, Conn, EndingSubs, Sub

_log = Logger(namespace="pubsub.router.native")

cdef enum:
    # Sorting so many takes a quarter of a millisecond.
    RUN = 4096
    # Units of work: removing a subscription from the index, and notifying the listeners.
    REMOVAL = 8
    NOTIFYING = 64


cdef int unsubscribe_all(Conn* conn) except -1:
    """Remove all subscriptions of a link, and notify the listeners; if need be, in later turns."""
    cdef EndingSubs* ending
    if conn.sid_count == 0:
        return 0
    if conn.ending != NULL:
        # subscriptions from before the last change of its account
        finish_unsubscribing(conn)
    ending = <EndingSubs*>malloc(sizeof(EndingSubs))
    if ending == NULL:
        raise MemoryError("no memory for the end of subscriptions")
    ending.account = conn.account
    ending.sids = conn.sids
    ending.size = conn.sid_size
    ending.bucket = 0
    ending.aged = NULL
    ending.count = ending.runs = 0
    ending.busy = 0
    ending.heads = NULL
    if has_listeners(conn.core) or conn.trace or conn.core.pending_requests:
        ending.aged = <Aged*>malloc(conn.sid_count * sizeof(Aged))
        ending.heads = <size_t*>malloc((conn.sid_count // RUN + 1) * sizeof(size_t))
        if ending.aged == NULL or ending.heads == NULL:
            # The link still has its table.
            ending.sids = NULL
            free_ending(ending)
            raise MemoryError("no memory for the end of subscriptions")
    conn.ending = ending
    conn.sids = NULL
    conn.sid_mask = conn.sid_size = conn.sid_count = 0
    conn.no_deliveries = True
    if conn.core.scheduler == NULL or not conn.capabilities & PARSED:
        return finish_unsubscribing(conn)
    conn.paused |= PAUSED_TO_UNSUBSCRIBE
    begin_slice(conn.core)
    return unsubscribe_more(conn)


cdef int unsubscribe_more(Conn* conn) except -1:
    """Remove subscriptions until the slice is over; later turns remove the others."""
    while conn.ending != NULL:
        if slice_over(conn.core):
            return wait_for_turn(conn)
        unsubscribe_next(conn)
    return 0


cdef int finish_unsubscribing(Conn* conn) except -1:
    """Remove all remaining subscriptions at once."""
    while conn.ending != NULL:
        unsubscribe_next(conn)
    return 0


cdef int unsubscribe_next(Conn* conn) except -1:
    """The next step: process one more bucket of the table, or remove the oldest subscription."""
    cdef EndingSubs* ending = conn.ending
    cdef Sub* sub
    if ending.bucket < ending.size:
        if ending.aged == NULL:
            drop_bucket(conn, ending)
        else:
            gather_bucket(conn, ending)
    else:
        # A subscription is left: ``all_removed`` clears ``conn.ending`` after the last one.
        sub = oldest(ending)
        sub.ending = True
        sub.sid_next = <Sub*>ending
        all_removed(conn, ending)
        ending.busy += 1
        spend(conn.core, NOTIFYING)
        try:
            end_subscription(sub)
        except Exception:
            # The others have to be removed all the same.
            _log.failure("Removing a subscription of {cid} failed", cid=conn.cid)
        ending.busy -= 1
    # A listener can remove further ones: the outermost call frees the memory.
    if all_removed(conn, ending) and ending.busy == 0:
        free_ending(ending)
    return 0


cdef bint all_removed(Conn* conn, EndingSubs* ending) noexcept:
    """Whether no subscription is left to remove; then allow deliveries and input again."""
    if ending.bucket < ending.size or ending.runs:
        return False
    if conn.ending == ending:
        conn.ending = NULL
        conn.no_deliveries = conn.closed
        conn.paused &= ~PAUSED_TO_UNSUBSCRIBE
    return True


cdef void free_ending(EndingSubs* ending) noexcept:
    free(ending.sids)
    free(ending.aged)
    free(ending.heads)
    free(ending)


cdef int drop(EndingSubs* ending, Sub* sub) except -1:
    """Remove it without notifications."""
    sub.ending = True
    sub.sid_next = <Sub*>ending
    return remove(sub)


cdef int drop_ending(Conn* conn) except -1:
    """Remove all of them without notifications: the link is about to be freed."""
    cdef EndingSubs* ending = conn.ending
    if ending == NULL:
        return 0
    while ending.bucket < ending.size:
        if ending.aged == NULL:
            drop_bucket(conn, ending)
        else:
            gather_bucket(conn, ending)
    while ending.runs:
        drop(ending, oldest(ending))
    free_ending(ending)
    conn.ending = NULL
    return 0


cdef int drop_bucket(Conn* conn, EndingSubs* ending) except -1:
    """Without notifications, in any order."""
    cdef Sub* sub = ending.sids[ending.bucket]
    cdef Sub* following
    ending.bucket += 1
    spend(conn.core, 1)
    while sub != NULL:
        following = sub.sid_next
        spend(conn.core, REMOVAL)
        drop(ending, sub)
        sub = following
    return 0


# --- by age -----------------------------------------------------------------------------

cdef int by_age(const void* left, const void* right) noexcept nogil:
    cdef uint64_t a = (<Aged*>left).serial
    cdef uint64_t b = (<Aged*>right).serial
    return (a > b) - (a < b)


cdef int gather_bucket(Conn* conn, EndingSubs* ending) except -1:
    cdef Sub* sub = ending.sids[ending.bucket]
    ending.bucket += 1
    spend(conn.core, 1)
    while sub != NULL:
        ending.aged[ending.count].serial = sub.serial
        ending.aged[ending.count].sub = sub
        ending.count += 1
        if ending.count % RUN == 0:
            add_run(conn, ending, RUN)
        sub = sub.sid_next
    if ending.bucket == ending.size and ending.count % RUN:
        add_run(conn, ending, ending.count % RUN)
    return 0


cdef int add_run(Conn* conn, EndingSubs* ending, size_t length) except -1:
    """The last ``length`` that were gathered become a run; the heads of runs are a heap."""
    cdef size_t start = ending.count - length
    cdef size_t at = ending.runs
    cdef size_t up
    qsort(ending.aged + start, length, sizeof(Aged), by_age)
    spend(conn.core, length)
    ending.runs += 1
    while at:
        up = (at - 1) // 2
        if ending.aged[ending.heads[up]].serial < ending.aged[start].serial:
            break
        ending.heads[at] = ending.heads[up]
        at = up
    ending.heads[at] = start
    return 0


cdef Sub* oldest(EndingSubs* ending) noexcept:
    """The oldest of all, taken out of its run."""
    cdef size_t* heads = ending.heads
    cdef size_t head = heads[0]
    cdef Sub* sub = ending.aged[head].sub
    cdef size_t at = 0
    cdef size_t down
    head += 1
    if head % RUN == 0 or head == ending.count:
        # That run is over: the last of the heap takes its place.
        ending.runs -= 1
        head = heads[ending.runs]
    while True:
        down = 2 * at + 1
        if down >= ending.runs:
            break
        if down + 1 < ending.runs and (
            ending.aged[heads[down + 1]].serial < ending.aged[heads[down]].serial
        ):
            down += 1
        if ending.aged[head].serial < ending.aged[heads[down]].serial:
            break
        heads[at] = heads[down]
        at = down
    heads[at] = head
    return sub
