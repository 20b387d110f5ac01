# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""The trie of wildcard subscriptions, and which results a change of it outdates."""

from libc.stdint cimport uint8_t, uint32_t, uint64_t
from libc.stdlib cimport calloc, free, realloc
from libc.string cimport memchr, memcpy

from pubsub.router.native.deferred_free cimport free_later
from pubsub.router.native.hashing cimport HashKey, bucket_of, hash_bytes
from pubsub.router.native.literal_index cimport end_of_token, generation_of
from pubsub.router.native.types cimport IN_TRIE, IN_TRIE_REST, Account, Core, TrieNode


cdef int grow_children(TrieNode* node) except -1:
    """Add a bucket: see :c:func:`hashing.bucket_of`."""
    cdef size_t room = <size_t>node.mask + 1
    cdef TrieNode** children
    cdef TrieNode** at
    cdef TrieNode** to
    cdef TrieNode* child
    if node.children == NULL:
        node.children = <TrieNode**>calloc(FIRST_CHILDREN, sizeof(TrieNode*))
        if node.children == NULL:
            raise MemoryError("no memory for the index")
        node.size = FIRST_CHILDREN
        node.mask = FIRST_CHILDREN - 1
        return 0
    if node.size == room:
        children = <TrieNode**>realloc(node.children, room * 2 * sizeof(TrieNode*))
        if children == NULL:
            raise MemoryError("no memory for the index")
        node.children = children
        room *= 2
        node.mask = room - 1
    to = &node.children[node.size]
    at = &node.children[node.size - room // 2]
    node.size += 1
    to[0] = NULL
    while at[0] != NULL:
        child = at[0]
        if child.hash & (room // 2):
            at[0] = child.next
            child.next = to[0]
            to[0] = child
        else:
            at = &child.next
    return 0


cdef TrieNode* new_trie_node(
    TrieNode* parent, const char* token, int length, uint64_t h
) except NULL:
    cdef TrieNode* node = <TrieNode*>calloc(1, sizeof(TrieNode) + length)
    if node == NULL:
        raise MemoryError("no memory for the index")
    memcpy(<char*>(node + 1), token, length)
    node.parent = parent
    node.hash = h
    node.length = length
    return node


cdef TrieNode* descend(Account* account, TrieNode* node, const char* token, int length) except NULL:
    """The child for one token of a pattern, made if it is not there."""
    cdef TrieNode* child
    cdef TrieNode** place
    cdef uint64_t h
    if length == 1 and token[0] == c'*':
        if node.star == NULL:
            node.star = new_trie_node(node, token, length, 0)
        return node.star
    h = hash_bytes(token, length, &account.core.hash_key)
    child = find_child(node, token, length, h)
    if child == NULL:
        if node.count >= node.size:
            grow_children(node)
        child = new_trie_node(node, token, length, h)
        place = &node.children[bucket_of(h, node.mask, node.size)]
        child.next = place[0]
        place[0] = child
        node.count += 1
    return child


cdef int prune(Core* core, TrieNode* node) except -1:
    """Remove trie nodes without subscriptions and children, upwards.

    An unfinished delivery may look at them once more: it finds neither subscriptions nor children.
    """
    cdef TrieNode* parent
    cdef TrieNode** at
    while (
        node.parent != NULL and node.subs.count == 0 and node.rest.count == 0
        and node.count == 0 and node.star == NULL
    ):
        parent = node.parent
        if parent.star == node:
            parent.star = NULL
        else:
            at = &parent.children[bucket_of(node.hash, parent.mask, parent.size)]
            # Each child but the star is in the chain of its hash, so the walk ends at it.
            while at[0] != node:
                at = &at[0].next
            at[0] = node.next
            parent.count -= 1
        if node.children != NULL:
            free_later(core, node.children)
        free_later(core, node)
        node = parent
    return 0


cdef void touch(Account* account, const char* pattern, int length) noexcept:
    """Outdate the results that a change of this wildcard subscription may concern."""
    cdef int first = end_of_token(pattern, length, 0)
    cdef const HashKey* key = &account.core.hash_key
    cdef const char* token
    cdef int rest
    account.epoch += 1
    if first == 1 and (pattern[0] == c'*' or pattern[0] == c'>'):
        account.generation += 1
        return
    token = pattern + first + 1
    rest = length - first - 1
    # A literal first token and a wildcard in the pattern: there is a second token.
    if (token[0] == c'*' or token[0] == c'>') and (rest == 1 or token[1] == c'.'):
        account.by_first[generation_of(pattern, first, key)] += 1
    else:
        first = end_of_token(pattern, length, first + 1)
        account.by_second[generation_of(pattern, first, key)] += 1


cdef TrieNode* trie_place(
    Account* account, const char* subject, int slen, uint8_t* where
) except NULL:
    """Where a wildcard subscription lives: a trie node, and which of its two lists."""
    cdef TrieNode* node = account.root
    cdef const char* dot
    cdef int token
    while slen >= 0:
        dot = <const char*>memchr(subject, c'.', slen)
        token = slen if dot == NULL else <int>(dot - subject)
        if token == 1 and subject[0] == c'>':
            where[0] = IN_TRIE_REST
            return node
        node = descend(account, node, subject, token)
        subject += token + 1
        slen -= token + 1
    where[0] = IN_TRIE
    return node


cdef void free_trie(TrieNode* node) noexcept:
    cdef TrieNode* child
    cdef TrieNode* following
    cdef uint32_t i
    if node.star != NULL:
        free_trie(node.star)
    if node.children != NULL:
        for i in range(node.size):
            child = node.children[i]
            while child != NULL:
                following = child.next
                free_trie(child)
                child = following
        free(node.children)
    free(node)
