# cython: language_level=3
from libc.stdint cimport uint64_t

from pubsub.router.native.grouping cimport Grouping
from pubsub.router.native.types cimport Account, GroupNames, Result, Sub, TrieNode

cdef enum Phase:
    # looking for lists of subscriptions in the trie
    WALKING = 0
    # adding their subscriptions to the result, the oldest first
    MERGING = 1
    # writing the queue groups
    GROUPING = 2

# A node of the trie to visit, and the place of the remaining tokens in the subject; behind its end:
# none remain.
cdef struct Visit:
    TrieNode* node
    int at

# The next subscription of a list.
cdef struct Head:
    uint64_t serial
    Sub* sub

cdef struct LongMatching:
    Account* account
    # borrowed
    const char* subject
    int length
    uint64_t hash
    # the newest subscription at the beginning; later ones do not get the message
    uint64_t newest
    # matching.state_of the account at the beginning
    uint64_t state
    Phase phase
    Visit* visits
    size_t visit_count
    size_t visit_room
    # a heap of lists, by the age of their next subscription
    Head* heads
    size_t head_count
    size_t head_room
    # the number of subscriptions in these lists
    size_t total
    Grouping grouping
    # those of other clusters, which are not members of the result
    GroupNames distant
    # how many of these have a queue group, including those that were left out
    size_t distant_groups

cdef LongMatching* start_matching(
    Account* account, const char* subject, int length, uint64_t h
) except NULL
cdef Result* match_more(LongMatching* matching) except? NULL
cdef void free_matching(LongMatching* matching) noexcept
