# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Messages that later turns deliver, because they have very many subscriptions.

Theory of operation. Such a message waits in the *backlog* of a link, and the link waits for a later
turn (see :mod:`turns`). Further messages for the same backlog wait behind it. So subscribers get
the messages of one publisher in order, while the reactor serves all other connections in between.

* The message of a peer is in the backlog of its link, also after an import has forwarded it. The
  input of the link is not parsed meanwhile, which bounds the backlog. A publisher that closes its
  connection stays in memory until the end: its message was accepted.
* A message of this server is in the backlog of the *agent* of the account in which it is delivered.
  So an account does not hold up the server's answers to other accounts. Streams and consumers wait
  for this backlog (``IRouter.waiting_messages``). Above ``max_pending`` bytes, further messages are
  dropped: their subscribers would be slow consumers if they got them at once.

A message that waits counts as one delivery for its publisher.
"""

from libc.stdint cimport uint64_t
from libc.stdlib cimport calloc, free

from twisted.logger import Logger

from pubsub.values.links import BACKLOG_IS_FULL

from pubsub.router.native.deferred_free cimport assign_object, enter_delivery, exit_delivery
from pubsub.router.native.long_delivery cimport (
    LongDelivery, begin_delivery, deliver_slice, free_delivery, hold, new_delivery, own_message,
)
from pubsub.router.native.no_responders cimport close_request
from pubsub.router.native.pending_requests cimport abandon
from pubsub.router.native.turns cimport plan_turn, slice_over, spend, wait_for_turn
from pubsub.router.native.types cimport (
    PARSED, PAUSED_TO_DELIVER, Account, Conn, Core, Message, Result,
)

_log = Logger(namespace="pubsub.router.native")

cdef enum:
    # Units of work to copy a message, and to free it.
    COPYING = 8


cdef int deliver_long(
    Conn* conn, Account* account, Message* m, uint64_t since, Result* result
) except -1:
    """Deliver a message that the parser has read; later turns do what this one has no time for.

    :param since: ``core.deferred_total`` before the matching.
    :param result: the result of matching; NULL if matching takes long, too.
    :returns: the number of deliveries.
    """
    cdef Backlog* backlog
    cdef LongDelivery* delivery
    cdef int delivered
    if conn.backlog != NULL:
        # a hook has published for this link
        return postpone(account, conn, m)
    backlog = backlog_of(conn)
    try:
        delivery = new_delivery(account, conn, m)
        begin_delivery(delivery, since, result)
        delivered = run(backlog, delivery)
        if delivered >= 0:
            return delivered
        delivery.counted = True
        return 1
    finally:
        settle(conn)


cdef int postpone(Account* account, Conn* origin, Message* m) except -1:
    """Leave a message to later turns: 1, or 0 if it is dropped."""
    cdef Core* core = account.core
    cdef Conn* conn = origin
    cdef Backlog* backlog
    if origin == NULL or not origin.capabilities & PARSED:
        conn = <Conn*><size_t>(<object>core.router).agent_address(<object>account.name)
    backlog = backlog_of(conn)
    if conn != origin and backlog.size > core.max_pending:
        if not backlog.overflowed:
            backlog.overflowed = True
            _log.warn(BACKLOG_IS_FULL, account=<object>account.name, size=core.max_pending)
        return 0
    try:
        append(backlog, conn, new_delivery(account, origin, m))
    finally:
        settle(conn)
    spend(core, COPYING + (m.size >> 9))
    return 1


cdef int deliver_more(Conn* conn) except -1:
    """Continue with the backlog of a link until the slice is over."""
    cdef Backlog* backlog = <Backlog*>conn.backlog
    if backlog.running:
        return 0
    try:
        while backlog.first != NULL:
            if run(backlog, take_first(backlog, conn)) < 0:
                break
            spend(conn.core, COPYING)
            if slice_over(conn.core):
                break
    finally:
        settle(conn)
    return 0


cdef bint advance_interrupted(Core* core) except -1:
    """Continue one delivery that has begun; return whether there was one.

    Its link keeps its place among the waiting ones, and settles the backlog in its turn.
    """
    cdef Conn* conn = core.waiting_head
    cdef Backlog* backlog = NULL
    while conn != NULL:
        backlog = <Backlog*>conn.backlog
        if backlog != NULL and backlog.first != NULL and backlog.first.begun:
            break
        conn = conn.waiting_next
    if conn == NULL:
        return False
    core.units = core.units_per_clock_read
    try:
        run(backlog, take_first(backlog, conn))
    finally:
        note_waiting(conn, backlog.first != NULL)
    return True


cdef object waiting_numbers(Conn* conn):
    """The range of the numbers of the messages that wait in the backlog of a link; some do."""
    cdef Backlog* backlog = <Backlog*>conn.backlog
    return range(backlog.first.number, backlog.last.number + 1)


cdef void drop_backlog(Conn* conn) noexcept:
    """Free the backlog of a link, delivered or not, and allow the link to be parsed again."""
    cdef Backlog* backlog = <Backlog*>conn.backlog
    cdef LongDelivery* delivery
    if backlog == NULL:
        return
    conn.backlog = NULL
    conn.paused &= ~PAUSED_TO_DELIVER
    while backlog.first != NULL:
        delivery = backlog.first
        backlog.first = delivery.next
        free_delivery(delivery)
    assign_object(&backlog.request.subjects, None)
    free(backlog)


# --- the list ---------------------------------------------------------------------------

cdef Backlog* backlog_of(Conn* conn) except NULL:
    """The backlog of a link; after a change to it, call :c:func:`settle`."""
    if conn.backlog == NULL:
        conn.backlog = calloc(1, sizeof(Backlog))
        if conn.backlog == NULL:
            raise MemoryError("no memory for a delivery")
        conn.paused |= PAUSED_TO_DELIVER
    return <Backlog*>conn.backlog


cdef void note_waiting(Conn* conn, bint some) noexcept:
    """Note whether further messages have to wait behind others."""
    conn.behind = some
    if not conn.capabilities & PARSED:
        conn.account.behind = some


cdef LongDelivery* take_first(Backlog* backlog, Conn* conn) noexcept:
    """Take the first delivery out of the list, which has one."""
    cdef LongDelivery* delivery = backlog.first
    backlog.first = delivery.next
    backlog.size -= delivery.size
    note_waiting(conn, backlog.first != NULL)
    return delivery


cdef int settle(Conn* conn) except -1:
    """Plan the next turn for the backlog of a link, or free it if it is empty."""
    cdef Backlog* backlog = <Backlog*>conn.backlog
    note_waiting(conn, backlog.first != NULL)
    if backlog.running:
        # Its caller will.
        return 0
    if backlog.first != NULL:
        return wait_for_turn(conn)
    backlog.running = True
    try:
        close_request(conn, &backlog.request)
    finally:
        backlog.running = False
        assign_object(&backlog.request.subjects, None)
    if backlog.first != NULL:
        # Python code has published meanwhile.
        return wait_for_turn(conn)
    drop_backlog(conn)
    # to free the memory that the deliveries have kept
    return plan_turn(conn.core) if conn.core.deferred_len else 0


cdef int append(Backlog* backlog, Conn* conn, LongDelivery* delivery) except -1:
    """Let a delivery wait behind all others of the link ``conn``."""
    cdef Core* core = conn.core
    try:
        own_message(delivery)
        if delivery.origin != conn and delivery.origin != NULL:
            hold(delivery, <object>delivery.origin.link)
    except BaseException:
        free_delivery(delivery)
        raise
    core.serial += 1
    delivery.number = core.serial
    delivery.counted = delivery.message.via != NULL
    if backlog.first == NULL:
        backlog.first = delivery
    else:
        backlog.last.next = delivery
    backlog.last = delivery
    backlog.size += delivery.size
    return 0


cdef int run(Backlog* backlog, LongDelivery* delivery) except -2:
    """Continue a delivery that is in no list until the slice is over.

    :returns: the number of deliveries if it is finished; then it is freed. Otherwise -1; then it
        is the first of the backlog.
    """
    cdef Core* core = delivery.account.core
    cdef bint waits = False
    backlog.running = True
    enter_delivery(core)
    try:
        if deliver_slice(delivery):
            return conclude(backlog, delivery)
        own_message(delivery)
        waits = True
        delivery.next = backlog.first
        if backlog.first == NULL:
            backlog.last = delivery
        backlog.first = delivery
        backlog.size += delivery.size
        return -1
    finally:
        if not waits:
            free_delivery(delivery)
        backlog.running = False
        exit_delivery(core)


cdef int conclude(Backlog* backlog, LongDelivery* delivery) except -1:
    """Correct the assumption that a finished delivery has reached one subscriber; their number."""
    cdef Message* m = &delivery.message
    cdef int delivered = delivery.targets.delivered
    if delivery.counted:
        backlog.request.delivered += delivered - 1
    if delivered == 0 and m.via != NULL and m.rlen:
        abandon(delivery.account, <bytes>m.reply[:m.rlen], "no responders")
    return delivered
