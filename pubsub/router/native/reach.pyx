# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Is anybody listening? See ``IRouter.has_interest``.

This takes the ways of a message without sending one: a new way of delivery belongs here, too.
"""

from libc.string cimport memchr, memcmp

from pubsub.router.native.deferred_free cimport enter_delivery, exit_delivery
from pubsub.router.native.faults cimport log_failure
from pubsub.router.native.gateway_matching cimport Gateway, gateway_matches_of, is_distant
from pubsub.router.native.hashing cimport hash_bytes
from pubsub.router.native.imports cimport PendingRequest
from pubsub.router.native.index cimport members, primary_of, queue_of, subject_of
from pubsub.router.native.large_dicts cimport HashParts
from pubsub.router.native.literal_index cimport find_node
from pubsub.router.native.matching cimport BRIEF, peek
from pubsub.router.native.output cimport monotonic
from pubsub.router.native.prefixes cimport MappedReplies, monotonic_of, prefix_length
from pubsub.router.native.trie cimport child_for
from pubsub.router.native.types cimport (
    ANSWERS, IN_NODE, SERVICE, SUPERCLUSTER, Account, Core, GatewayMatch, GatewayMatches, Node,
    Result, Sub, SubList, TrieNode,
)

cdef enum:
    # as in :mod:`services`
    MAX_HOPS = 32
    # as in :mod:`pubsub.router.python.reach`
    LISTED = 1024

# A search for the subscriptions of one subject, one by one: a result has only their gateways.
cdef struct Search:
    Core* core
    # the subscriptions and paths that it may still look at
    int left
    # whether the subscriptions of other clusters count
    bint far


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


def wildcard_interest(size_t address, bytes subject not None, bytes queue not None):
    """See ``IRouter.wildcard_interest``; ``address`` is that of the account."""
    cdef Account* account = <Account*>address
    cdef Core* core = account.core
    cdef PendingRequest pending
    cdef set found = set()
    for _ in range(MAX_HOPS):
        enter_delivery(core)
        try:
            if not add_wildcards(found, account, subject, queue):
                return None
        finally:
            exit_delivery(core)
        if account.expected_answers == NULL:
            break
        pending = (<HashParts>account.expected_answers).find(subject, None)
        if pending is None or monotonic() - pending.since > pending.service.threshold:
            break
        account, subject = pending.importer, pending.reply
    return found


cdef bint add_wildcards(set found, Account* account, bytes subject, bytes queue) except -1:
    """Add the subscriptions with wildcards; return whether these are all that count."""
    cdef Core* core = account.core
    cdef int length = <int>len(subject)
    cdef Result* result = peek(account, subject, length)
    cdef Search search
    cdef Gateway gateway
    cdef Node* node
    # It has only bytes objects: creating those never runs Python code, which could change the trie.
    cdef list subjects = []
    if result == NULL:
        return False
    search.core, search.left, search.far = core, LISTED, is_far(core, result, queue)
    if not search.far and not is_near(result, queue, True):
        return True
    if search.far and prefix_length(subject, length):
        return False
    if search.far and not queue and core.gateways != NULL:
        for gateway in <tuple>core.gateways:
            if gateway.presumed is not None and not gateway.link.closed:
                if gateway.presumed(<object>account.name, subject):
                    return False
    node = find_node(account, subject, length, hash_bytes(subject, length, &core.hash_key))
    if node != NULL and not add_list(&search, subjects, &node.subs, queue):
        return False
    if account.wildcards and not add_below(&search, subjects, account.root, subject, length, queue):
        return False
    found.update(zip(subjects[::2], subjects[1::2]))
    return True


cdef bint add_below(
    Search* search, list subjects, TrieNode* node, const char* subject, int length, bytes queue
) except -1:
    """:c:func:`add_list` for the patterns that match the tokens left (length -1: none)."""
    cdef const char* dot
    cdef TrieNode* star
    cdef int token
    while length >= 0:
        if not add_list(search, subjects, &node.rest, queue):
            return False
        dot = <const char*>memchr(subject, c'.', length)
        token = length if dot == NULL else <int>(dot - subject)
        star, node = node.star, child_for(node, subject, token, &search.core.hash_key)
        subject += token + 1
        length -= token + 1
        if node == NULL:
            node = star
        elif star != NULL:
            search.left -= 1
            if search.left < 0 or not add_below(search, subjects, star, subject, length, queue):
                return False
        if node == NULL:
            return True
    return add_list(search, subjects, &node.subs, queue)


cdef bint add_list(Search* search, list subjects, SubList* subs, bytes queue) except -1:
    """Append the two subjects of each subscription; return False if anything else counts."""
    cdef Sub* sub = subs.head
    while sub != NULL:
        search.left -= 1
        if search.left < 0:
            return False
        if is_there(sub) and sub.role != ANSWERS and (not queue or is_member(sub, queue)):
            if search.far or not is_distant(sub):
                if sub.role == SERVICE or primary_of(sub).conn == NULL:
                    return False
                if primary_of(sub).where == IN_NODE:
                    return False
                subjects.append(subject_of(sub))
                if sub.conn.capabilities & SUPERCLUSTER:
                    subjects.append(b"")
                else:
                    subjects.append(subject_of(primary_of(sub)))
        sub = sub.next
    return True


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
