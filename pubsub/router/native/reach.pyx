# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Is anybody listening? See ``IRouterExtras.has_interest``.

This takes the ways of a message without sending one: a new way of delivery belongs here, too.
"""

from libc.string cimport memcmp

from pubsub.router.native.deferred_free cimport enter_delivery, exit_delivery
from pubsub.router.native.faults cimport log_failure
from pubsub.router.native.gateway_matching cimport gateway_matches_of
from pubsub.router.native.imports cimport PendingRequest
from pubsub.router.native.index cimport members, queue_of
from pubsub.router.native.large_dicts cimport HashParts
from pubsub.router.native.matching cimport BRIEF, peek
from pubsub.router.native.output cimport monotonic
from pubsub.router.native.prefixes cimport MappedReplies, monotonic_of
from pubsub.router.native.types cimport (
    ANSWERS, SERVICE, Account, Core, GatewayMatch, GatewayMatches, Result, Sub,
)

cdef enum:
    # as in :mod:`services`
    MAX_HOPS = 32


cdef bint reaches(Account* account, bytes subject, bytes queue, bint services) except -1:
    """Whether a message would be delivered or passed on; also if finding out would take long."""
    cdef Core* core = account.core
    cdef MappedReplies replies
    cdef PendingRequest pending
    cdef Result* result
    if not queue and account.mapped_replies != NULL:
        replies = <MappedReplies>account.mapped_replies
        if replies.find(subject, monotonic_of(core)) is not None:
            return True
    for _ in range(MAX_HOPS):
        enter_delivery(core)
        try:
            result = peek(account, subject, <int>len(subject))
            if result == NULL or is_near(result, queue, services) or is_far(core, result, queue):
                return True
        finally:
            exit_delivery(core)
        if account.expected_answers == NULL:
            break
        pending = (<HashParts>account.expected_answers).find(subject, None)
        if pending is None or monotonic() - pending.since > pending.service.threshold:
            break
        account, subject = pending.importer, pending.reply
    return False


cdef inline bint is_there(Sub* sub) noexcept:
    return sub.conn != NULL and not sub.conn.no_deliveries


cdef inline bint is_member(Sub* sub, bytes queue) except -1:
    return <size_t>sub.queue_len == <size_t>len(queue) and not memcmp(
        queue_of(sub), <char*>queue, len(queue)
    )


cdef bint is_near(Result* result, bytes queue, bint services) except -1:
    """Whether this cluster or its leaf nodes have a subscriber."""
    cdef Sub** subs = members(result)
    cdef size_t at = result.plain
    cdef size_t count
    cdef size_t group
    cdef size_t i
    if result.plain + result.groups > BRIEF:
        return True
    if not queue:
        for i in range(result.plain):
            if is_there(subs[i]) and subs[i].role != ANSWERS:
                if services or subs[i].role != SERVICE:
                    return True
    for group in range(result.groups):
        count = (<size_t*>subs)[at]
        if not queue or is_member(subs[at + 1], queue):
            for i in range(count):
                if i >= BRIEF or is_there(subs[at + 1 + i]):
                    return True
        at += 1 + count
    return False


cdef bint is_far(Core* core, Result* result, bytes queue) except -1:
    """Whether another cluster has one."""
    cdef GatewayMatches* matches
    cdef GatewayMatch* match
    cdef Sub** groups
    cdef size_t number
    cdef size_t i
    if result.gateway_matches == 0:
        return False
    matches = gateway_matches_of(result)
    if matches.epoch != core.gateways_epoch:
        # The gateways have changed while matching, so their links may be freed.
        return True
    match = <GatewayMatch*>(matches + 1)
    for number in range(matches.count):
        groups = <Sub**>(match + 1)
        if not match.conn.closed:
            if not queue:
                return True
            for i in range(match.groups):
                if is_member(groups[i], queue):
                    return True
        match = <GatewayMatch*>(groups + match.groups)
    return False


cdef int notify_reach(Core* core, object account) except -1:
    """See ``ISubscriptionListener``."""
    if core.subscription_listeners == NULL:
        return 0
    for listener in <list>core.subscription_listeners:
        try:
            if hasattr(listener, "reach_changed"):
                listener.reach_changed(account)
        except Exception:
            log_failure("a subscription listener")
    return 0
