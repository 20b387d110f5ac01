# cython: language_level=3
from libc.stdint cimport int64_t, uint64_t

from pubsub.router.native.hashing cimport hash_bytes
from pubsub.router.native.types cimport Account, Core, Node, Result

cdef enum:
    # Units of work for matching that cannot be interrupted: a tenth of a millisecond in the trie.
    BRIEF = 2048

cdef Result* make_result(Core* core) except NULL
cdef Result* lookup_within(
    Account* account, const char* subject, int length, uint64_t h, int64_t units
) except? NULL
cdef Result* keep_result(
    Account* account, Node* node, const char* subject, int length, uint64_t h, Result* result
) except NULL


cdef inline Result* peek(Account* account, const char* subject, int length) except? NULL:
    """As :c:func:`lookup_within` with :data:`BRIEF`; not counted in the statistics of /subsz."""
    cdef uint64_t matches = account.matches
    cdef uint64_t hits = account.hits
    try:
        return lookup_within(
            account, subject, length, hash_bytes(subject, length, &account.core.hash_key), BRIEF
        )
    finally:
        account.matches = matches
        account.hits = hits


cdef inline uint64_t state_of(Account* account) noexcept nogil:
    """Changes with each subscription, and with whatever else outdates results."""
    return account.inserts + account.removes + account.generation + account.epoch
