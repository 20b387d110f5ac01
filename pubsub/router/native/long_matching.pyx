# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Matching in steps, for subjects that match very many subscriptions or trie nodes.

Theory of operation. One subject can lead through the whole trie, and match a million
subscriptions. Matching then takes several slices (see :mod:`turns`), and subscriptions come and go
in between. This is possible because

* only nodes of the trie and subscriptions are remembered from step to step, and an unfinished
  delivery keeps their memory (see :mod:`deferred_free`);
* a removed subscription has no link, and still points to the one after it in its list; that one is
  in the list, or was removed later and is kept, too;
* a removed node of the trie has neither subscriptions nor children.

The lists are in order of age, so they are merged instead of sorted.
"""

from libc.stdint cimport uint64_t
from libc.stdlib cimport calloc, free, realloc
from libc.string cimport memchr

from pubsub.router.native.gateway_matching cimport MOST_DISTANT_GROUPS, is_distant, with_gateways
from pubsub.router.native.group_names cimport add_group
from pubsub.router.native.grouping cimport (
    add_to_result, finish_grouping, free_grouping, start_grouping, start_groups, write_member,
)
from pubsub.router.native.literal_index cimport find_node
from pubsub.router.native.matching cimport keep_result, state_of
from pubsub.router.native.deferred_free cimport free_later
from pubsub.router.native.trie cimport child_for
from pubsub.router.native.turns cimport slice_over, spend
from pubsub.router.native.types cimport Account, Core, Node, Result, Sub, SubList, TrieNode


cdef LongMatching* start_matching(
    Account* account, const char* subject, int length, uint64_t h
) except NULL:
    """Begin to match a valid subject, which has to stay in place until the end."""
    cdef LongMatching* matching = <LongMatching*>calloc(1, sizeof(LongMatching))
    cdef Node* node = find_node(account, subject, length, h)
    if matching == NULL:
        raise MemoryError("no memory for matching")
    matching.account = account
    matching.subject = subject
    matching.length = length
    matching.hash = h
    matching.newest = account.core.serial
    matching.state = state_of(account)
    try:
        if node != NULL:
            add_list(matching, &node.subs)
        add_visit(matching, account.root, 0)
    except MemoryError:
        free_matching(matching)
        raise
    return matching


cdef void free_matching(LongMatching* matching) noexcept:
    if matching != NULL:
        free_grouping(&matching.grouping)
        free(matching.visits)
        free(matching.heads)
        free(matching.distant.items)
        free(matching)


cdef Result* match_more(LongMatching* matching) except? NULL:
    """Continue until the slice is over: NULL, or the result, valid as long as the delivery."""
    cdef Core* core = matching.account.core
    while not slice_over(core):
        spend(core, 1)
        if matching.phase == WALKING:
            if matching.visit_count:
                visit_next(matching)
            else:
                start_grouping(&matching.grouping, core, matching.total)
                matching.phase = MERGING
        elif matching.phase == MERGING:
            if matching.head_count:
                merge_next(matching)
            else:
                start_groups(&matching.grouping)
                matching.phase = GROUPING
        elif not write_member(&matching.grouping):
            return finish(matching)
    return NULL


cdef Result* finish(LongMatching* matching) except NULL:
    cdef Account* account = matching.account
    cdef Result* result = finish_grouping(&matching.grouping)
    account.core.presumption_made = False
    if account.core.gateways != NULL:
        result = with_gateways(
            account, result, matching.distant.items, matching.distant.count, matching.subject,
            matching.length,
        )
    if matching.state != state_of(account):
        # Subscriptions have changed meanwhile, so the result may be incomplete for later messages.
        free_later(account.core, result)
        return result
    return keep_result(
        account, find_node(account, matching.subject, matching.length, matching.hash),
        matching.subject, matching.length, matching.hash, result,
    )


# --- the trie ---------------------------------------------------------------------------

cdef int add_visit(LongMatching* matching, TrieNode* node, int at) except -1:
    cdef Visit* grown
    cdef size_t room = matching.visit_room * 2 + 16
    if matching.visit_count == matching.visit_room:
        grown = <Visit*>realloc(matching.visits, room * sizeof(Visit))
        if grown == NULL:
            raise MemoryError("no memory for matching")
        matching.visits = grown
        matching.visit_room = room
    matching.visits[matching.visit_count].node = node
    matching.visits[matching.visit_count].at = at
    matching.visit_count += 1
    return 0


cdef int visit_next(LongMatching* matching) except -1:
    """Visit a node of the trie, as :c:func:`matching.match_trie` does."""
    cdef const char* dot
    cdef const char* start
    cdef TrieNode* node
    cdef TrieNode* child
    cdef int at
    cdef int left
    cdef int token
    matching.visit_count -= 1
    node = matching.visits[matching.visit_count].node
    at = matching.visits[matching.visit_count].at
    if at > matching.length:
        return add_list(matching, &node.subs)
    add_list(matching, &node.rest)
    start = matching.subject + at
    left = matching.length - at
    dot = <const char*>memchr(start, c'.', left)
    token = left if dot == NULL else <int>(dot - start)
    child = child_for(node, start, token, &matching.account.core.hash_key)
    if child != NULL:
        add_visit(matching, child, at + token + 1)
    if node.star != NULL:
        add_visit(matching, node.star, at + token + 1)
    return 0


# --- merging ----------------------------------------------------------------------------

cdef int add_list(LongMatching* matching, SubList* subs) except -1:
    """Add a list to the heap."""
    cdef Head* heads = matching.heads
    cdef Sub* sub = subs.head
    cdef size_t at = matching.head_count
    cdef size_t up
    cdef size_t room = matching.head_room * 2 + 16
    if sub == NULL or sub.serial > matching.newest:
        return 0
    if at == matching.head_room:
        heads = <Head*>realloc(heads, room * sizeof(Head))
        if heads == NULL:
            raise MemoryError("no memory for matching")
        matching.heads = heads
        matching.head_room = room
    matching.total += subs.count
    matching.head_count += 1
    while at:
        up = (at - 1) // 2
        if heads[up].serial < sub.serial:
            break
        heads[at] = heads[up]
        at = up
    heads[at].serial = sub.serial
    heads[at].sub = sub
    return 0


cdef int merge_next(LongMatching* matching) except -1:
    """Add the oldest subscription of all lists to the result."""
    cdef Head* heads = matching.heads
    cdef Sub* sub = heads[0].sub
    cdef Head head
    cdef size_t at = 0
    cdef size_t down
    if sub.conn != NULL and is_distant(sub):
        matching.distant_groups += sub.queue_len != 0
        # one more than the limit, so that ``with_gateways`` reports it
        if sub.queue_len == 0 or matching.distant_groups <= MOST_DISTANT_GROUPS + 1:
            add_group(&matching.distant, sub)
    elif sub.conn != NULL:
        add_to_result(&matching.grouping, sub)
    head.sub = sub.next
    if head.sub != NULL and head.sub.serial <= matching.newest:
        head.serial = head.sub.serial
    else:
        # That list is over: the last of the heap takes its place.
        matching.head_count -= 1
        head = heads[matching.head_count]
    while True:
        down = 2 * at + 1
        if down >= matching.head_count:
            break
        if down + 1 < matching.head_count and heads[down + 1].serial < heads[down].serial:
            down += 1
        if head.serial < heads[down].serial:
            break
        heads[at] = heads[down]
        at = down
    heads[at] = head
    return 0
