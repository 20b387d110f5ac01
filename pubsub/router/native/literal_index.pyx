# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""The table of literal subjects: their subscriptions, and the cached result."""

from libc.stdint cimport uint32_t, uint64_t
from libc.stdlib cimport calloc, free, realloc
from libc.string cimport memcpy

from pubsub.router.native.deferred_free cimport free_later
from pubsub.router.native.hashing cimport bucket_of, prefetch_memory
from pubsub.router.native.types cimport GENERATIONS, Account, Node


cdef int grow_nodes(Account* account) except -1:
    """Add a bucket: see :c:func:`hashing.bucket_of`."""
    cdef size_t room = account.mask + 1
    cdef Node** nodes
    cdef Node** at
    cdef Node** to
    cdef Node* node
    if account.size == room:
        nodes = <Node**>realloc(account.nodes, room * 2 * sizeof(Node*))
        if nodes == NULL:
            raise MemoryError("no memory for the index")
        account.nodes = nodes
        room *= 2
        account.mask = room - 1
    to = &account.nodes[account.size]
    at = &account.nodes[account.size - room // 2]
    account.size += 1
    to[0] = NULL
    while at[0] != NULL:
        node = at[0]
        if node.hash & (room // 2):
            at[0] = node.next
            node.next = to[0]
            to[0] = node
        else:
            at = &node.next
    if account.size < room:
        prefetch_memory(account.nodes[account.size - room // 2])
    return 0


cdef Node* add_node(Account* account, const char* subject, int length, uint64_t h) except NULL:
    cdef Node* node
    cdef Node** place
    while account.count * 4 >= account.size * 3:
        # Messages look up subjects here, so the buckets are kept short.
        grow_nodes(account)
    node = <Node*>calloc(1, sizeof(Node) + length)
    if node == NULL:
        raise MemoryError("no memory for the index")
    memcpy(<char*>(node + 1), subject, length)
    node.hash = h
    node.length = length
    node.bucket1 = NO_BUCKET
    place = &account.nodes[bucket_of(h, account.mask, account.size)]
    node.next = place[0]
    place[0] = node
    account.count += 1
    return node


cdef void choose_generations(Account* account, Node* node) noexcept:
    """Hash the first token and the first two, for the first result. Most inboxes get none."""
    cdef const char* subject = <char*>(node + 1)
    cdef int length = <int>node.length
    cdef int first = end_of_token(subject, length, 0)
    cdef int second = length if first == length else end_of_token(subject, length, first + 1)
    # Of a whole subject the hash is known.
    node.bucket1 = node.bucket2 = node.hash & (GENERATIONS - 1)
    if first < length:
        node.bucket1 = generation_of(subject, first, &account.core.hash_key)
    if second < length:
        node.bucket2 = generation_of(subject, second, &account.core.hash_key)


cdef int drop_result(Account* account, Node* node) except -1:
    if node.result != NULL:
        free_later(account.core, node.result)
        node.result = NULL
        account.results -= 1
        account.epoch += 1
    return 0


cdef int drop_node(Account* account, Node* node) except -1:
    cdef Node** at = &account.nodes[bucket_of(node.hash, account.mask, account.size)]
    # A node is in the chain of its hash from its creation until here, so the walk ends at it.
    while at[0] != node:
        at = &at[0].next
    at[0] = node.next
    account.count -= 1
    drop_result(account, node)
    free_later(account.core, node)
    return 0


cdef int sweep_cached(Account* account, size_t keep) except -1:
    """Drop results of subjects without a literal subscription until only ``keep`` are left."""
    cdef Node* node
    cdef Node* following
    while account.cached > keep:
        account.sweep = account.sweep + 1 if account.sweep + 1 < account.size else 0
        node = account.nodes[account.sweep]
        while node != NULL:
            following = node.next
            if node.subs.count == 0:
                drop_node(account, node)
                account.cached -= 1
            node = following
    return 0


cdef int forget_results(Account* account) except -1:
    """Keep no result at all (``disable_sublist_cache``)."""
    cdef Node* node
    cdef size_t i
    sweep_cached(account, 0)
    for i in range(account.size):
        node = account.nodes[i]
        while node != NULL:
            drop_result(account, node)
            node = node.next
    return 0


cdef void free_nodes(Account* account) noexcept:
    cdef Node* node
    cdef Node* following
    cdef size_t i
    for i in range(account.size):
        node = account.nodes[i]
        while node != NULL:
            following = node.next
            free(node.result)
            free(node)
            node = following
    free(account.nodes)
