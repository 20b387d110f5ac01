# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Finds the subscriptions for a subject, and caches the results.

A subject's result, a flat array of subscriptions, is cached with the subject. Results are never
searched for to invalidate them: a literal subscription drops the one result of its own subject; a
wildcard subscription raises a generation counter chosen by its leading literal tokens, and a result
whose stamp (the sum of the three counters its subject depends on) differs is recomputed when next
needed. So the inboxes that come and go with every requester (``_INBOX.<id>.*``) leave all other
results alone.

Subjects without a literal subscription get a place in the table only when they occur
twice (the "doorkeeper"), so that one-shot reply subjects do not flood it, and their
number is bounded.

Most one-shot subjects are reply subjects, which differ in their last token only, and the only
subscription has a wildcard there. If no other text of the last token could make a difference, the
result is also cached for all subjects with the same beginning: a *shared result*.

Results list subscriptions by serial number, oldest first; so do the groups in them, by
their oldest member. The Python backend does the same: that is what makes the two
comparable byte for byte.
"""

from libc.stdint cimport INT64_MIN, int64_t, uint32_t, uint64_t
from libc.stdlib cimport calloc, free, malloc, qsort, realloc
from libc.string cimport memchr, memcpy

from pubsub.router.native.deferred_free cimport free_later
from pubsub.router.native.gateway_matching cimport separate_gateways, with_gateways
from pubsub.router.native.grouping cimport (
    Grouping, add_to_result, finish_grouping, free_grouping, start_grouping, start_groups,
    write_member,
)
from pubsub.router.native.hashing cimport hash_bytes
from pubsub.router.native.index cimport by_serial, is_remote
from pubsub.router.native.literal_index cimport (
    NO_BUCKET, add_node, choose_generations, drop_result, find_node, sweep_cached,
)
from pubsub.router.native.reserved cimport is_for_mqtt
from pubsub.router.native.text cimport has_empty_token, starts_with
from pubsub.router.native.trie cimport child_for
from pubsub.router.native.turns cimport spend
from pubsub.router.native.types cimport (
    CALLED_BACK, DOORKEEPER, LIMITED, MAX_CACHED, ORDINARY, SERVICE, SHADOW, SUPERCLUSTER, Account,
    Core, Node, Result, Sub, SubList, TrieNode,
)

cdef enum:
    # The longest common beginning of subjects with a shared result.
    LONGEST_SHARED = 126
    # The topic of an MQTT client can be 50 times as long, and the cache counts only entries.
    LONGEST_CACHED = 4096
    # The results that are dropped from a full cache at once. Each takes up to a microsecond.
    SWEPT = 256

cdef Result NOTHING
NOTHING.plain = 0
NOTHING.groups = 0
NOTHING.remote = False
NOTHING.gateway_matches = 0


cdef int gather(Core* core, SubList* subs) except -1:
    """Add a list to the gathered subscriptions; 1 if matching takes too long."""
    cdef Sub** grown
    cdef Sub* sub
    cdef size_t need = core.scratch_len + subs.count
    if subs.count >= 8:
        spend(core, subs.count >> 3)
        if core.units < core.least_units:
            return 1
    if need > core.scratch_cap:
        grown = <Sub**>realloc(core.scratch, (need * 2 + 64) * sizeof(Sub*))
        if grown == NULL:
            raise MemoryError("no memory for matching")
        core.scratch = grown
        core.scratch_cap = need * 2 + 64
    sub = subs.head
    while sub != NULL:
        core.scratch[core.scratch_len] = sub
        core.scratch_len += 1
        sub = sub.next
    return 0


cdef int match_trie(Account* account, TrieNode* node, const char* subject, int length) except -1:
    """Gather the subscriptions below ``node`` that match the tokens left (length -1: none).

    :returns: 1 if it takes too long.
    """
    cdef Core* core = account.core
    cdef TrieNode* child
    cdef const char* dot
    cdef int token
    while length >= 0:
        if node.rest.count and gather(core, &node.rest):
            return 1
        dot = <const char*>memchr(subject, c'.', length)
        token = length if dot == NULL else <int>(dot - subject)
        child = child_for(node, subject, token, &core.hash_key)
        subject += token + 1
        length -= token + 1
        if node.count:
            core.after_compared = min(core.after_compared, length)
        if node.star != NULL:
            if child == NULL:
                child = node.star
            else:
                # One subject may lead through the whole trie. The length stands for the nodes to
                # the next fork.
                spend(core, 1 + (length >> 3))
                if core.units < core.least_units or match_trie(
                    account, node.star, subject, length
                ):
                    return 1
        if child == NULL:
            return 0
        node = child
    return gather(core, &node.subs) if node.subs.count else 0


cdef Result* make_grouped_result(Core* core) except NULL:
    """The result from the gathered subscriptions, sorted by age, with queue groups."""
    cdef Grouping grouping
    cdef size_t i
    start_grouping(&grouping, core, core.scratch_len)
    try:
        for i in range(core.scratch_len):
            add_to_result(&grouping, core.scratch[i])
        start_groups(&grouping)
    except MemoryError:
        free_grouping(&grouping)
        raise
    while write_member(&grouping):
        pass
    return finish_grouping(&grouping)


cdef int gather_for_servers(
    Account* account, Node* node, const char* subject, int length, bint is_mqtt
) except -1:
    """Gather for a subject below ``$NRG.`` or of MQTT: only what servers have subscribed below
    that token. Those of MQTT also reach leaf nodes and other accounts."""
    cdef int first = 5 if is_mqtt else 4
    cdef Core* core = account.core
    cdef TrieNode* below = child_for(account.root, subject, first, &core.hash_key)
    cdef Sub* sub
    cdef size_t kept = 0
    cdef size_t i
    core.least_units = INT64_MIN
    if node != NULL and node.subs.count:
        gather(core, &node.subs)
    if below != NULL:
        match_trie(account, below, subject + first + 1, length - first - 1)
    for i in range(core.scratch_len):
        sub = core.scratch[i]
        if is_mqtt:
            if sub.role != SERVICE and sub.conn.capabilities & LIMITED:
                continue
        elif sub.role in (SHADOW, SERVICE) or not (
            sub.conn.capabilities & (CALLED_BACK | SUPERCLUSTER)
        ):
            continue
        core.scratch[kept] = sub
        kept += 1
    core.scratch_len = kept
    return 0


cdef Result* compute_result(
    Account* account, Node* node, const char* subject, int length, int64_t units
) except? NULL:
    """The result; NULL if it takes more than so many units of work."""
    cdef Core* core = account.core
    core.scratch_len = 0
    core.after_compared = length
    if account.is_system and starts_with(subject, length, b"$NRG.", 5):
        gather_for_servers(account, node, subject, length, False)
    elif is_for_mqtt(subject, length):
        gather_for_servers(account, node, subject, length, True)
    else:
        if units < 0:
            return NULL
        core.least_units = core.units - units
        if node != NULL and node.subs.count and gather(core, &node.subs):
            return NULL
        if account.wildcards and match_trie(account, account.root, subject, length):
            return NULL
    if core.gateways_used:
        return make_result_with_gateways(account, subject, length)
    return make_result(core)


cdef Result* make_result(Core* core) except NULL:
    """The result from the gathered subscriptions."""
    cdef Result* result
    cdef size_t i
    cdef bint sorted_already = True
    cdef bint queues = False
    cdef bint remote = False
    for i in range(core.scratch_len):
        if core.scratch[i].queue_len:
            queues = True
        if core.scratch[i].role != ORDINARY and is_remote(core.scratch[i]):
            remote = True
        if i and core.scratch[i - 1].serial > core.scratch[i].serial:
            sorted_already = False
    if not sorted_already:
        qsort(core.scratch, core.scratch_len, sizeof(Sub*), by_serial)
    if queues:
        return make_grouped_result(core)
    result = <Result*>malloc(sizeof(Result) + core.scratch_len * sizeof(Sub*))
    if result == NULL:
        raise MemoryError("no memory for matching")
    result.plain = core.scratch_len
    result.groups = 0
    result.gateway_matches = 0
    result.remote = remote
    if core.scratch_len:
        memcpy(result + 1, core.scratch, core.scratch_len * sizeof(Sub*))
    return result


cdef Result* make_result_with_gateways(
    Account* account, const char* subject, int length
) except NULL:
    """As :c:func:`make_result`, with the subscriptions of other clusters by gateway."""
    cdef Core* core = account.core
    cdef size_t count
    cdef Sub** separated = separate_gateways(core, &count)
    cdef Result* result
    try:
        result = make_result(core)
        if core.gateways == NULL:
            return result
        return with_gateways(account, result, separated, count, subject, length)
    finally:
        free(separated)


cdef Result* empty_result(Account* account, const char* subject, int length) except NULL:
    """The result for an invalid subject: only old gateways can match it, by assumption."""
    cdef Core* core = account.core
    cdef Result* result
    if core.gateways == NULL:
        return &NOTHING
    core.scratch_len = 0
    result = make_result_with_gateways(account, subject, length)
    free_later(core, result)
    return result


cdef Result* lookup_within(
    Account* account, const char* subject, int length, uint64_t h, int64_t units
) except? NULL:
    """The subscriptions that a message on ``subject`` reaches.

    :param h: the hash of the subject in the tables of the router.
    :param units: the most work that matching may take.
    :returns: a result that is valid until the outermost ``exit_delivery``; NULL if matching takes
        more work, which cannot happen if ``units`` is ``UNLIMITED``.
    """
    cdef Core* core = account.core
    cdef Node* node = find_node(account, subject, length, h)
    cdef Result* result
    cdef uint64_t state
    account.matches += 1
    if node != NULL and node.result != NULL and node.stamp == (
        account.generation + account.by_first[node.bucket1] + account.by_second[node.bucket2]
    ):
        account.hits += 1
        core.result_kept = True
        return node.result
    if node == NULL and has_empty_token(subject, length):
        result = empty_result(account, subject, length)
        core.result_kept = False
        return result
    if node == NULL and not core.gateways_used:
        result = find_shared(account, subject, length, h)
        if result != NULL:
            core.result_kept = False
            return result
    state = state_of(account)
    core.presumption_made = False
    result = compute_result(account, node, subject, length, units)
    if result == NULL:
        return NULL
    # Not earlier, since the called function can look up other subjects.
    core.result_kept = False
    if core.gateways_used:
        # The called function may have changed anything.
        if state != state_of(account):
            free_later(core, result)
            return result
        node = find_node(account, subject, length, h)
    elif node == NULL and not occurred(account, h):
        return share_result(account, subject, length, result)
    return cache_result(account, node, subject, length, h, result)


cdef int shared_name(char* name, const char* subject, int length) noexcept nogil:
    """Write the name under which subjects like this one share a result; 0 if none is possible.

    It is their common beginning and two control characters, which no subject contains. The beginning ends
    before the last token, or for acknowledgements, before the five numbers of the message. So all
    these subjects have the same number of tokens.
    """
    cdef int end = length
    cdef bint ack = starts_with(subject, length, b"$JS.ACK.", 8)
    cdef int dots = 5 if ack else 1
    while end:
        if subject[end - 1] == c'.':
            dots -= 1
            if dots == 0:
                break
        end -= 1
    if end == 0 or end == length or end > LONGEST_SHARED:
        return 0
    memcpy(name, subject, end)
    name[end] = c'\n' if ack else c'\r'
    name[end + 1] = c'\n'
    return end + 2


cdef Result* find_shared(
    Account* account, const char* subject, int length, uint64_t h
) except? NULL:
    """The result that a subject shares with others, unless the subject itself is worth caching.

    A result of its own is found sooner, and notes who may publish there. When there is no room for
    more of these, the shared result serves repeated subjects, too.
    """
    cdef char name[LONGEST_SHARED + 2]
    cdef int size = shared_name(name, subject, length)
    cdef Node* node
    if size == 0 or account.seen == NULL or (
        account.seen[h & (DOORKEEPER - 1)] == tag_of(h) and account.cached < MAX_CACHED
    ):
        return NULL
    node = find_node(account, name, size, hash_bytes(name, size, &account.core.hash_key))
    if node == NULL or node.result == NULL or node.stamp != (
        account.generation + account.by_first[node.bucket1] + account.by_second[node.bucket2]
    ):
        return NULL
    occurred(account, h)
    return node.result


cdef Result* share_result(
    Account* account, const char* subject, int length, Result* result
) except NULL:
    """Cache a result for all subjects with the same beginning, if it is the same for them."""
    cdef Core* core = account.core
    cdef char name[LONGEST_SHARED + 2]
    cdef int size = shared_name(name, subject, length)
    cdef int rest = length - (size - 2)
    cdef uint64_t h
    # $MQTT.state is only for servers, unlike the subjects beside it
    if size == 0 or core.after_compared < rest or (
        starts_with(subject, length, b"$MQTT.", 6) and memchr(subject + 6, c'.', length - 6) == NULL
    ):
        free_later(core, result)
        core.result_kept = False
        return result
    h = hash_bytes(name, size, &core.hash_key)
    result = cache_result(account, find_node(account, name, size, h), name, size, h, result)
    # A new subscription to the subject itself would not drop it.
    core.result_kept = False
    return result


cdef inline uint32_t tag_of(uint64_t h) noexcept nogil:
    """What the doorkeeper keeps of a hash; never 0."""
    return <uint32_t>(h >> 32) | 1


cdef bint occurred(Account* account, uint64_t h) except -1:
    """Whether a subject has occurred before, as far as the doorkeeper knows; also record it."""
    cdef uint32_t tag = tag_of(h)
    cdef uint32_t* last
    if account.seen == NULL:
        # an account may never have a message
        account.seen = <uint32_t*>calloc(DOORKEEPER, sizeof(uint32_t))
        if account.seen == NULL:
            raise MemoryError("no memory for an account")
    last = &account.seen[h & (DOORKEEPER - 1)]
    if last[0] == tag:
        return True
    if last[0] == 0 or is_heads(account.matches):
        # Only every other time: else two alternating subjects would never be cached.
        last[0] = tag
    return False


cdef Result* keep_result(
    Account* account, Node* node, const char* subject, int length, uint64_t h, Result* result
) except NULL:
    """Cache a new result if the subject is worth it; else free it after the delivery."""
    return cache_result(account, node, subject, length, h, result)


cdef inline bint is_heads(uint64_t number) noexcept nogil:
    """Toss a coin for a number.

    A bit of a simple product would follow a pattern, and subjects that are used in the same rhythm
    would replace each other for ever.
    """
    number *= <uint64_t>0x9E3779B97F4A7C15
    number = (number ^ (number >> 32)) * <uint64_t>0xD6E8FEB86659FD93
    return (number >> 63) != 0


cdef inline Result* cache_result(
    Account* account, Node* node, const char* subject, int length, uint64_t h, Result* result
) except NULL:
    cdef Core* core = account.core
    if node == NULL and core.cache and (
        core.presumption_made or (length <= LONGEST_CACHED and occurred(account, h))
    ):
        if account.cached >= MAX_CACHED:
            sweep_cached(account, MAX_CACHED - SWEPT)
        node = add_node(account, subject, length, h)
        account.cached += 1
    if node == NULL or not core.cache:
        free_later(core, result)
        return result
    if node.bucket1 == NO_BUCKET:
        choose_generations(account, node)
    drop_result(account, node)
    result.permitted = 0
    node.result = result
    account.results += 1
    node.stamp = (
        account.generation + account.by_first[node.bucket1] + account.by_second[node.bucket2]
    )
    core.result_kept = True
    return result
