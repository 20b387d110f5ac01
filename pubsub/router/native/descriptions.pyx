# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Subscriptions as Python sees them: ``SubscriptionInfo``."""

from libc.stdint cimport int64_t, uint64_t

from pubsub.interfaces import SubscriptionInfo

from pubsub.router.native.deferred_free cimport enter_delivery, exit_delivery
from pubsub.router.native.hashing cimport hash_bytes
from pubsub.router.native.index cimport (
    account_of, delivered_to, is_remote, members, queue_of, sid_of, subject_of,
)
from pubsub.router.native.matching cimport BRIEF, lookup_within
from pubsub.router.native.turns cimport UNLIMITED
from pubsub.router.native.types cimport REMOTE, SHADOW, Account, Result, Sub

# The constructors of named tuples are written in Python, and take much longer.
new_tuple = tuple.__new__


cdef inline bint is_there(Sub* sub) noexcept:
    """Whether a subscription is neither removed nor about to be."""
    return sub.conn != NULL and not sub.conn.no_deliveries


cdef object describe(Sub* sub):
    """The description of a subscription; the call may run Python code that removes it."""
    cdef bint remote = is_remote(sub)
    cdef bytes sid = (sid_of(sub))[:sub.sid_len]
    return new_tuple(SubscriptionInfo, (
        <object>account_of(sub).name, sub.conn.cid, b"" if remote else sid,
        subject_of(sub), (queue_of(sub))[:sub.queue_len], delivered_to(sub),
        0 if remote else sub.max, sid.partition(b" ")[0] if remote else b"",
    ))


cdef list describe_matching(Account* account, bytes subject, int most):
    """The subscriptions that match a subject, the oldest first.

    :param most: the result is None if there are more, or if matching takes long; -1 for no limit.
    """
    cdef Result* result
    cdef int length = <int>len(subject)
    # This is not counted in the statistics of /subsz.
    cdef uint64_t matches = account.matches
    cdef uint64_t hits = account.hits
    enter_delivery(account.core)
    try:
        result = lookup_within(
            account, subject, length, hash_bytes(subject, length, &account.core.hash_key),
            <int64_t>UNLIMITED if most < 0 else <int64_t>BRIEF,
        )
        return None if result == NULL else describe_result(result, <size_t>most)
    finally:
        exit_delivery(account.core)
        account.matches = matches
        account.hits = hits


cdef list describe_result(Result* result, size_t most):
    cdef Sub** subs = members(result)
    cdef Sub* sub
    cdef size_t i
    cdef size_t group
    cdef size_t place = result.plain
    cdef size_t count = result.plain
    cdef list found = []
    if count > most:
        return None
    for i in range(result.plain):
        if is_there(subs[i]) and (subs[i].role <= SHADOW or subs[i].role >= REMOTE):
            found.append((subs[i].serial, describe(subs[i])))
    for group in range(result.groups):
        for i in range((<size_t*>subs)[place]):
            sub = subs[place + 1 + i]
            if i and sub == subs[place + i]:
                # a server has an entry for each of its members
                continue
            count += 1
            if count > most:
                return None
            if is_there(sub):
                found.append((sub.serial, describe(sub)))
        place += 1 + (<size_t*>subs)[place]
    return [info for _, info in sorted(found)]
