# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Notifies listeners of new and removed subscriptions: routes, gateways and leaf nodes need them.

Without listeners this costs one comparison for each subscription.

Listeners may do anything, also remove the subscription that they are notified of. Callers of
:func:`notify_added`, :func:`notify_change` and :func:`end_shadows` have called ``enter_delivery``:
then a removed subscription can be recognised by its ``conn``, which is NULL. Their errors are
logged, so that a removal never ends halfway.
"""

from twisted.logger import Logger

from libc.stdint cimport uint64_t
from libc.stdlib cimport free, malloc, qsort

from pubsub.router.native.deferred_free cimport enter_delivery, exit_delivery
from pubsub.router.native.index cimport (
    account_of, by_serial, detach, detach_shadows, first_shadow, is_remote, members_of, origin_of,
    queue_of, remove, sid_of, subject_of, weight_of,
)
from pubsub.router.native.pending_requests cimport abandon_unsubscribed
from pubsub.router.native.prefixes cimport monotonic_of
from pubsub.router.native.types cimport ANSWERS, SHADOW, SUPERCLUSTER, Account, Conn, Core, Sub

_log = Logger(namespace="pubsub.router.native")


cdef int notify_interest(
    Core* core, str account, bytes subject, bytes queue, size_t members
) except -1:
    for listener in <list>core.interest_listeners:
        try:
            listener.interest_changed(account, subject, queue, members)
        except Exception:
            _log.failure("An interest listener failed on {subject!r}", subject=subject)
    return 0


cdef int notify_subscription(
    Core* core, link, str account, bytes subject, bytes queue, int change, bytes origin
) except -1:
    for listener in <list>core.subscription_listeners:
        try:
            listener.subscription_changed(link, account, subject, queue, change, origin)
        except Exception:
            _log.failure("A subscription listener failed on {subject!r}", subject=subject)
    return 0


cdef int notify_change(Sub* sub, int change) except -1:
    """Notify the subscription listeners of a change."""
    cdef bytes subject
    cdef bytes queue
    cdef bytes origin = b""
    cdef Account* account
    if sub.conn == NULL or sub.conn.core.subscription_listeners == NULL or change == 0:
        return 0
    account = account_of(sub)
    subject = subject_of(sub)
    queue = (queue_of(sub))[:sub.queue_len]
    if is_remote(sub):
        origin = origin_of(sub)
    link = None if sub.role == ANSWERS else <object>sub.conn.link
    return notify_subscription(
        account.core, link, <object>account.name, subject, queue, change, origin
    )


cdef bint is_local(Sub* sub) noexcept:
    """Whether it belongs to a client of its account, here or at a leaf node."""
    cdef Conn* conn = sub.conn
    if sub.role == SHADOW or conn.capabilities & SUPERCLUSTER:
        return False
    return not conn.spoke


cdef int notify_added(Sub* sub) except -1:
    """Notify the listeners of a new subscription; they may remove it."""
    cdef Account* account = account_of(sub)
    cdef size_t members
    if account.core.gateways != NULL and is_local(sub):
        sub.since = account.last_subscribed = monotonic_of(account.core)
    notify_change(sub, <int>weight_of(sub))
    if account.core.interest_listeners == NULL or sub.conn == NULL or is_remote(sub):
        return 0
    members = members_of(sub)
    if sub.queue_len or members == 1:
        notify_interest(
            account.core, <object>account.name, subject_of(sub), (queue_of(sub))[:sub.queue_len],
            members,
        )
    return 0


cdef class RemovedSubscription:
    """The data of a subscription that is being removed, for the listeners."""

    cdef str account
    cdef bytes subject
    cdef bytes queue
    cdef bytes origin
    cdef object link
    cdef size_t members
    cdef int change
    cdef bint remote


cdef RemovedSubscription describe_removed(Sub* sub):
    """The data of a subscription for after its removal; None if it is removed already."""
    # The only object that the garbage collector tracks is made first: it may run Python code.
    cdef RemovedSubscription removed = RemovedSubscription.__new__(RemovedSubscription)
    if sub.conn == NULL:
        return None
    removed.account = <object>account_of(sub).name
    removed.subject = subject_of(sub)
    removed.queue = (queue_of(sub))[:sub.queue_len]
    removed.remote = is_remote(sub)
    removed.origin = origin_of(sub) if removed.remote else b""
    removed.link = None if sub.role == ANSWERS else <object>sub.conn.link
    removed.change = -<int>weight_of(sub)
    removed.members = 0 if removed.remote else members_of(sub) - 1
    return removed


cdef int notify_removed(Core* core, RemovedSubscription removed) except -1:
    if core.subscription_listeners != NULL:
        notify_subscription(
            core, removed.link, removed.account, removed.subject, removed.queue, removed.change,
            removed.origin,
        )
    if removed.remote or (removed.members and not removed.queue):
        return 0
    if core.interest_listeners != NULL:
        notify_interest(core, removed.account, removed.subject, removed.queue, removed.members)
    return 0


cdef bint has_listeners(Core* core) noexcept:
    """Whether there are subscription listeners."""
    return core.interest_listeners != NULL or core.subscription_listeners != NULL


cdef int end_shadows(Sub* sub) except -1:
    """Remove the shadows of a subscription, and notify the listeners."""
    cdef Sub* shadow = first_shadow(sub)
    cdef Sub* following
    cdef Core* core
    cdef RemovedSubscription removed
    if shadow == NULL:
        return 0
    core = sub.conn.core
    if not has_listeners(core):
        return detach_shadows(sub)
    # From here on they belong to this call alone.
    sub.extra = NULL
    while shadow != NULL:
        following = shadow.sid_next
        removed = describe_removed(shadow)
        detach(account_of(shadow), shadow)
        notify_removed(core, removed)
        shadow = following
    return 0


cdef inline bint is_taken(Sub* sub) noexcept:
    """Whether a subscription is removed, or waits for that with all others of its link.

    Then it is in no table of the link, and ``unsubscribe_all`` still points to it.
    """
    return sub.conn == NULL or (sub.conn.ending != NULL and not sub.ending)


cdef int end_subscription(Sub* sub) except -1:
    """Remove a subscription, unless it is removed already, and notify the listeners."""
    cdef Core* core
    if is_taken(sub):
        return 0
    core = sub.conn.core
    if not sub.conn.trace and not has_listeners(core) and core.pending_requests == 0:
        return remove(sub)
    enter_delivery(core)
    try:
        return end_with_notifications(core, sub)
    finally:
        exit_delivery(core)


cdef int end_with_notifications(Core* core, Sub* sub) except -1:
    """As :c:func:`end_subscription`, with notifications."""
    cdef Conn* conn = sub.conn
    try:
        if conn.trace and not is_remote(sub):
            (<object>conn.handler).traced("both", "DELSUB", <bytes>(sid_of(sub))[:sub.sid_len])
    finally:
        # also after an error, since the caller frees what the subscription points to
        if not is_taken(sub):
            remove_and_notify(core, sub)
    return 0


cdef int remove_and_notify(Core* core, Sub* sub) except -1:
    cdef Account* account
    cdef bytes subject
    cdef RemovedSubscription removed = None
    account = account_of(sub)
    subject = subject_of(sub)
    if has_listeners(core):
        removed = describe_removed(sub)
        end_shadows(sub)
        if is_taken(sub):
            return 0  # a listener has removed it already
    remove(sub)
    if removed is not None:
        notify_removed(core, removed)
    return abandon_unsubscribed(account, subject) if core.pending_requests else 0


cdef Sub** subscriptions_by_age(Conn* conn, size_t limit) except NULL:
    """The subscriptions of a link, the oldest first; the caller frees the array.

    Its length is ``conn.sid_count`` or ``limit``: then these are not necessarily the oldest.
    """
    cdef size_t most = min(limit, <size_t>conn.sid_count)
    cdef Sub** subs = <Sub**>malloc((most + 1) * sizeof(Sub*))
    cdef Sub* sub
    cdef size_t n = 0
    cdef size_t i = 0
    if subs == NULL:
        raise MemoryError("no memory for subscriptions")
    while n < most:
        sub = conn.sids[i]
        i += 1
        while sub != NULL and n < most:
            subs[n] = sub
            n += 1
            sub = sub.sid_next
    qsort(subs, n, sizeof(Sub*), by_serial)
    return subs
