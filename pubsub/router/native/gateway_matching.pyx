# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""The gateways in the results of matching.

The subscriptions of other clusters are in the same index as all others, but separate in the
results, since they do not belong to this cluster. For each gateway with subscriptions, a result has
whether some are without a queue group, and the queue groups. Assumptions about old gateways are
computed and cached with the result.
"""

from libc.stdlib cimport free, malloc, qsort, realloc
from libc.string cimport memcmp, memcpy

from pubsub.router.native.faults cimport log_failure
from pubsub.router.native.group_names cimport GroupSet, add_if_new, free_set, start_set
from pubsub.router.native.index cimport by_serial, members
from pubsub.router.native.prefixes cimport (
    CLUSTER_AT, CLUSTER_LENGTH, OLD_CLUSTER_AT, OLD_CLUSTER_LENGTH, PREFIX_LENGTH, monotonic_of,
    prefix_length,
)
from pubsub.router.native.types cimport Account, Core, GatewayMatch, GatewayMatches, Result, Sub


cdef class Gateway:
    """A link to another cluster; it is not freed as long as results refer to it."""


cdef size_t words_of(Result* result) noexcept:
    """The number of words after the structure."""
    cdef size_t at = result.plain
    cdef size_t group
    for group in range(result.groups):
        at += 1 + (<size_t*>members(result))[at]
    return at


cdef bint leads_to(Gateway gateway, const char* subject, int start) noexcept:
    """Whether the prefix of a subject is that of the gateway's cluster."""
    cdef bytes theirs = gateway.hash if start == PREFIX_LENGTH else gateway.old_hash
    cdef int at = CLUSTER_AT if start == PREFIX_LENGTH else OLD_CLUSTER_AT
    cdef int length = CLUSTER_LENGTH if start == PREFIX_LENGTH else OLD_CLUSTER_LENGTH
    return len(theirs) == length and memcmp(<char*>theirs, subject + at, length) == 0


cdef bint is_presumed(Gateway gateway, Account* account, const char* subject, int length) noexcept:
    """Whether to assume subscriptions of an old gateway that has announced none."""
    if gateway.presumed is None:
        return False
    account.core.presumption_made = True
    try:
        return bool(gateway.presumed(<object>account.name, <bytes>subject[:length]))
    except Exception:
        log_failure("Making an assumption about an old gateway")
        return False


cdef void** add_gateway_match(
    void** at, Gateway gateway, Account* account, Sub** remote, size_t n, const char* subject,
    int length, int start,
) except NULL:
    """Write the match of one gateway, if there is one; the place of the next one."""
    cdef GatewayMatch* match = <GatewayMatch*>at
    cdef Sub** groups = <Sub**>(match + 1)
    cdef GroupSet known
    cdef size_t i
    match.conn = gateway.conn
    match.plain = match.groups = 0
    if gateway.conn.closed:
        return at
    if start:
        match.plain = leads_to(gateway, subject, start)
        return <void**>groups if match.plain else at
    start_set(&known, account.core, n)
    for i in range(n):
        if remote[i].conn != gateway.conn:
            continue
        if remote[i].queue_len == 0:
            match.plain = True
        elif add_if_new(&known, remote[i]):
            groups[match.groups] = remote[i]
            match.groups += 1
    free_set(&known)
    if not match.plain:
        match.plain = is_presumed(gateway, account, subject, length)
    return <void**>(groups + match.groups) if match.plain or match.groups else at


cdef int report_long_line(Account* account, const char* subject, int length) except -1:
    """Log that a message does not reach all subscribers of other servers."""
    (<object>account.core.router).long_lines.report(
        <object>account.name, <bytes>subject[:length], monotonic_of(account.core)
    )
    return 0


cdef size_t keep_oldest_groups(Sub** remote, size_t n) noexcept:
    """Remove the queue subscriptions above the limit from a list; its new length."""
    cdef size_t kept = 0
    cdef size_t groups = 0
    cdef size_t i
    for i in range(n):
        groups += remote[i].queue_len != 0
        if remote[i].queue_len == 0 or groups <= MOST_DISTANT_GROUPS:
            remote[kept] = remote[i]
            kept += 1
    return kept


cdef GroupSet* new_set_of_groups(GatewayMatches* matches) except NULL:
    """The queue groups of all gateways. The caller frees the set, and then its structure."""
    cdef GroupSet* found = <GroupSet*>malloc(sizeof(GroupSet))
    cdef GatewayMatch* match = <GatewayMatch*>(matches + 1)
    cdef Sub** groups
    cdef size_t number
    cdef size_t i
    if found == NULL:
        raise MemoryError("no memory for queue groups")
    try:
        start_set(found, matches.account.core, MOST_DISTANT_GROUPS)
    except MemoryError:
        free(found)
        raise
    for number in range(matches.count):
        groups = <Sub**>(match + 1)
        for i in range(match.groups):
            add_if_new(found, groups[i])
        match = <GatewayMatch*>(groups + match.groups)
    return found


cdef Result* with_gateways(
    Account* account, Result* result, Sub** remote, size_t n, const char* subject, int length
) except NULL:
    """The result with the gateways that have subscriptions for the subject at its end.

    :param remote: the ``n`` subscriptions of other clusters, the oldest first. This removes
        some of them from the list.
    """
    cdef Core* core = account.core
    cdef tuple gateways = <tuple>core.gateways
    cdef int start = prefix_length(subject, length)
    cdef GatewayMatches* matches
    cdef Result* grown
    cdef void** at
    cdef void** after
    cdef size_t used
    cdef size_t size
    cdef size_t found = n
    if n > MOST_DISTANT_GROUPS:
        n = keep_oldest_groups(remote, n)
    matches = <GatewayMatches*>malloc(
        sizeof(GatewayMatches) + (len(gateways) + 1) * sizeof(GatewayMatch) + n * sizeof(Sub*)
    )
    if matches == NULL:
        free(result)
        raise MemoryError("no memory for matching")
    matches.account = account
    matches.epoch = core.gateways_epoch
    matches.count = 0
    at = <void**>(matches + 1)
    try:
        for gateway in gateways:
            after = add_gateway_match(
                at, <Gateway>gateway, account, remote, n, subject, length, start
            )
            matches.count += after != at
            at = after
        if n < found:
            report_long_line(account, subject, length)
    except BaseException:
        free(matches)
        free(result)
        raise
    if matches.count:
        used = <char*>at - <char*>matches
        size = words_of(result)
        grown = <Result*>realloc(result, sizeof(Result) + size * sizeof(void*) + used)
        if grown == NULL:
            free(matches)
            free(result)
            raise MemoryError("no memory for matching")
        result = grown
        memcpy(<void**>(result + 1) + size, matches, used)
        result.gateway_matches = size + 1
        result.remote = True
    free(matches)
    return result


cdef Sub** separate_gateways(Core* core, size_t* count) except NULL:
    """Take the subscriptions of other clusters out of the gathered ones; the caller frees them."""
    cdef Sub** separated = <Sub**>malloc((core.scratch_len + 1) * sizeof(Sub*))
    cdef size_t kept = 0
    cdef size_t i
    cdef Sub* sub
    if separated == NULL:
        raise MemoryError("no memory for matching")
    count[0] = 0
    for i in range(core.scratch_len):
        sub = core.scratch[i]
        if is_distant(sub):
            separated[count[0]] = sub
            count[0] += 1
        else:
            core.scratch[kept] = sub
            kept += 1
    core.scratch_len = kept
    qsort(separated, count[0], sizeof(Sub*), by_serial)
    return separated
