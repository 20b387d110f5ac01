# cython: language_level=3
from pubsub.router.native.group_names cimport GroupSet
from pubsub.router.native.index cimport is_remote
from pubsub.router.native.types cimport (
    GATEWAY_KIND, Account, Conn, Core, GatewayMatch, GatewayMatches, Result, Sub,
)

cdef enum:
    # as in pubsub.router.long_lines
    MOST_DISTANT_GROUPS = 8192


cdef class Gateway:
    cdef object link
    cdef Conn* conn
    cdef bytes hash
    cdef bytes old_hash
    cdef object presumed


cdef bint leads_to(Gateway gateway, const char* subject, int start) noexcept
cdef Sub** separate_gateways(Core* core, size_t* count) except NULL
cdef GroupSet* new_set_of_groups(GatewayMatches* matches) except NULL
cdef int report_long_line(Account* account, const char* subject, int length) except -1
cdef Result* with_gateways(
    Account* account, Result* result, Sub** remote, size_t n, const char* subject, int length
) except NULL


cdef inline bint is_distant(Sub* sub) noexcept:
    """Whether a subscription, which was not removed, is of another cluster."""
    return sub.conn.kind == GATEWAY_KIND and is_remote(sub)


cdef inline GatewayMatches* gateway_matches_of(Result* result) noexcept nogil:
    """The gateways at the end of a result; only if ``result.gateway_matches`` is not 0."""
    return <GatewayMatches*>(<void**>(result + 1) + result.gateway_matches - 1)


cdef inline size_t count_groups(GatewayMatches* matches) noexcept:
    """The queue groups of all gateways together."""
    cdef GatewayMatch* match = <GatewayMatch*>(matches + 1)
    cdef size_t count = 0
    cdef size_t number
    for number in range(matches.count):
        count += match.groups
        match = <GatewayMatch*>(<Sub**>(match + 1) + match.groups)
    return count
