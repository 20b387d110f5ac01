# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""The index of subscriptions: adding to and removing from the table, the trie and the link.

One table of literal subjects (:mod:`literal_index`) and one trie of wildcards (:mod:`trie`) per
account; :mod:`matching` reads both.

No Python code runs while any of these change: :func:`deferred_free.release_later` releases objects,
and no object is created that the garbage collector tracks. So the index is always consistent.
"""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from cpython.ref cimport Py_DECREF, Py_INCREF, PyObject
from libc.stdint cimport uint32_t, uint64_t
from libc.stdlib cimport calloc, free, malloc, realloc
from libc.string cimport memcmp, memcpy, memset

from pubsub.router.native.deferred_free cimport free_later, release_later
from pubsub.router.native.hashing cimport bucket_of, hash_bytes, prefetch_memory
from pubsub.router.native.imports cimport AccountMapping
from pubsub.router.native.large_dicts cimport HashParts
from pubsub.router.native.literal_index cimport (
    add_node, drop_node, drop_result, find_node, free_nodes,
)
from pubsub.router.native.trie cimport free_trie, prune, touch, trie_place
from pubsub.router.native.types cimport (
    GATEWAY_KIND, IN_NODE, IN_TRIE_REST, ORDINARY, REMOTE, REMOTE_SAME_ACCOUNT, SERVICE, SHADOW,
    Account, Conn, Core, EndingSubs, Node, Sub, SubList, TrieNode,
)

cdef enum:
    FIRST_TABLE = 64
    FIRST_SIDS = 4

# The time of subscriptions whose age does not matter.
cdef double NEVER = -1e300


# --- accounts ---------------------------------------------------------------------------

cdef Account* new_account(Core* core, object name) except NULL:
    cdef Account* account = <Account*>calloc(1, sizeof(Account))
    if account == NULL:
        raise MemoryError("no memory for an account")
    account.core = core
    account.last_subscribed = NEVER
    account.nodes = <Node**>calloc(FIRST_TABLE, sizeof(Node*))
    account.size = FIRST_TABLE
    account.mask = FIRST_TABLE - 1
    account.root = <TrieNode*>calloc(1, sizeof(TrieNode))
    if account.nodes == NULL or account.root == NULL:
        raise MemoryError("no memory for an account")
    Py_INCREF(name)
    account.name = <PyObject*>name
    members = HashParts()
    Py_INCREF(members)
    account.members = <PyObject*>members
    encoded = name.encode("utf-8", "surrogateescape")
    Py_INCREF(encoded)
    account.encoded = <PyObject*>encoded
    token = object()
    Py_INCREF(token)
    account.token = <PyObject*>token
    account.is_system = name == "$SYS"
    return account


cdef void free_account(Account* account) noexcept:
    """Free an account. Its links have been closed already, but for its agent."""
    forget_object(&account.agent)
    free_nodes(account)
    free_trie(account.root)
    free(account.seen)
    Py_DECREF(<object>account.name)
    forget_object(&account.encoded)
    forget_object(&account.mapper)
    forget_object(&account.mapped_subjects)
    forget_object(&account.imports)
    forget_object(&account.expected_answers)
    forget_object(&account.requests)
    forget_object(&account.reply_prefix)
    forget_object(&account.mapped_replies)
    forget_object(&account.members)
    forget_object(&account.token)
    free(account)


cdef void forget_object(PyObject** slot) noexcept:
    cdef PyObject* old = slot[0]
    slot[0] = NULL
    if old != NULL:
        Py_DECREF(<object>old)


# --- lists ------------------------------------------------------------------------------

cdef inline void link_sub(SubList* subs, Sub* sub) noexcept nogil:
    sub.next = NULL
    sub.prev = subs.tail
    if subs.tail == NULL:
        subs.head = sub
    else:
        subs.tail.next = sub
    subs.tail = sub
    subs.count += 1


cdef inline void unlink_sub(SubList* subs, Sub* sub) noexcept nogil:
    if sub.prev == NULL:
        subs.head = sub.next
    else:
        sub.prev.next = sub.next
    if sub.next == NULL:
        subs.tail = sub.prev
    else:
        sub.next.prev = sub.prev
    subs.count -= 1


cdef inline SubList* list_of(Sub* sub) noexcept nogil:
    """The list of subscriptions on the same subject."""
    if sub.where == IN_NODE:
        return &(<Node*>sub.owner).subs
    if sub.where == IN_TRIE_REST:
        return &(<TrieNode*>sub.owner).rest
    return &(<TrieNode*>sub.owner).subs


cdef int by_serial(const void* left, const void* right) noexcept nogil:
    """Compares two Sub* for qsort: the older one comes first."""
    cdef uint64_t a = (<Sub**>left)[0].serial
    cdef uint64_t b = (<Sub**>right)[0].serial
    return (a > b) - (a < b)


# --- members: how many share a subject and a queue group ---------------------------------

cdef int count_member(Account* account, Sub* sub, int change) except -1:
    """Count a subscription. Only those that other servers need to know are counted: not the
    imports of services, nor the subscriptions of other servers."""
    cdef bytes key
    if sub.role == SERVICE or is_remote(sub):
        return 0
    if sub.queue_len == 0:
        list_of(sub).plain += change
        return 0
    key = member_key(sub)
    count = (<HashParts>account.members).find(key, 0) + change
    if count:
        (<HashParts>account.members).put(key, count)
    else:
        (<HashParts>account.members).take(key, None)
    return 0


cdef bytes member_key(Sub* sub):
    """The key of a queue group on a subject; no subject contains a space."""
    return subject_of(sub) + b" " + (queue_of(sub))[:sub.queue_len]


cdef size_t members_of(Sub* sub) except? 0:
    """The number of local subscriptions with the same subject and queue group."""
    if sub.queue_len == 0:
        return list_of(sub).plain
    return (<HashParts>account_of(sub).members).find(member_key(sub), 0)


cdef void convert_to_service(Sub* sub, AccountMapping service):
    """Make a subscription without a queue group, just inserted, the import of a service."""
    list_of(sub).plain -= 1
    sub.role = SERVICE
    Py_INCREF(service)
    sub.extra = <PyObject*>service


# --- subscriptions of a connection, by sid ----------------------------------------------

cdef inline Sub** place_of(Conn* conn, uint32_t sid_hash) noexcept:
    return &conn.sids[bucket_of(sid_hash, conn.sid_mask, conn.sid_size)]


cdef void expect_sid(Conn* conn, uint32_t sid_hash) noexcept:
    """Load the memory that :c:func:`find_sid` will read first."""
    if conn.sids != NULL:
        prefetch_memory(place_of(conn, sid_hash)[0])


cdef Sub* find_sid(Conn* conn, const char* sid, int sid_len, uint32_t sid_hash) noexcept:
    cdef Sub* sub
    if conn.sids == NULL:
        return NULL
    sub = place_of(conn, sid_hash)[0]
    while sub != NULL:
        if sub.sid_hash == sid_hash and sub.sid_len == <uint32_t>sid_len and memcmp(
            sid_of(sub), sid, sid_len
        ) == 0:
            return sub
        sub = sub.sid_next
    return NULL


cdef int grow_sids(Conn* conn) except -1:
    """Add a bucket: see :c:func:`hashing.bucket_of`."""
    cdef size_t room = <size_t>conn.sid_mask + 1 if conn.sids != NULL else 0
    cdef Sub** sids
    cdef Sub** at
    cdef Sub** to
    cdef Sub* sub
    if conn.sid_size == room:
        room = room * 2 if room else FIRST_SIDS
        sids = <Sub**>realloc(conn.sids, room * sizeof(Sub*))
        if sids == NULL:
            raise MemoryError("no memory for subscriptions")
        if conn.sids == NULL:
            memset(sids, 0, FIRST_SIDS * sizeof(Sub*))
            conn.sid_size = FIRST_SIDS
        conn.sids = sids
        conn.sid_mask = room - 1
        if conn.sid_size == room:
            return 0
    to = &conn.sids[conn.sid_size]
    at = &conn.sids[conn.sid_size - room // 2]
    conn.sid_size += 1
    to[0] = NULL
    while at[0] != NULL:
        sub = at[0]
        if sub.sid_hash & (room // 2):
            at[0] = sub.sid_next
            sub.sid_next = to[0]
            to[0] = sub
        else:
            at = &sub.sid_next
    if conn.sid_size < room:
        prefetch_memory(conn.sids[conn.sid_size - room // 2])
    return 0


cdef void add_sid(Conn* conn, Sub* sub) noexcept:
    """Add a subscription to the table of its link, which has a bucket: see :c:func:`grow_sids`."""
    cdef Sub** at = place_of(conn, sub.sid_hash)
    sub.sid_next = at[0]
    at[0] = sub
    conn.sid_count += 1


cdef Sub* new_sub(
    Conn* conn, const char* queue, int qlen, const char* sid, int sid_len, uint32_t sid_hash,
    size_t more,
) except NULL:
    """A subscription in no list yet, with ``more`` bytes behind its queue group."""
    cdef Sub* sub = <Sub*>malloc(sizeof(Sub) + sid_len + qlen + more)
    if sub == NULL:
        raise MemoryError("no memory for a subscription")
    memcpy(sid_of(sub), sid, sid_len)
    sub.sid_len = sid_len
    sub.queue_len = qlen
    memcpy(queue_of(sub), queue, qlen)
    sub.conn = conn
    sub.sid_next = NULL
    sub.ending = False
    sub.sid_hash = sid_hash
    sub.delivered = 0
    sub.max = 0
    sub.role = ORDINARY
    sub.extra = NULL
    sub.since = NEVER
    return sub


cdef int attach(Account* account, Sub* sub, const char* subject, int slen, bint wildcard) except -1:
    """Add a subscription to the index of an account."""
    cdef Node* node
    cdef TrieNode* place
    cdef uint64_t h
    account.core.serial += 1
    sub.serial = account.core.serial
    if wildcard:
        place = trie_place(account, subject, slen, &sub.where)
        sub.owner = place
        link_sub(&place.rest if sub.where == IN_TRIE_REST else &place.subs, sub)
        account.wildcards += 1
        touch(account, subject, slen)
    else:
        h = hash_bytes(subject, slen, &account.core.hash_key)
        node = find_node(account, subject, slen, h)
        if node == NULL:
            node = add_node(account, subject, slen, h)
        elif node.subs.count == 0:
            account.cached -= 1
        drop_result(account, node)
        sub.owner = node
        sub.where = IN_NODE
        link_sub(&node.subs, sub)
    count_member(account, sub, 1)
    if sub.conn.kind == GATEWAY_KIND:
        # Other clusters' interest is not counted as this one's.
        account.epoch += 1
        return 0
    account.subscriptions += 1
    account.inserts += 1
    return 0


cdef Sub* insert(
    Conn* conn, const char* subject, int slen, const char* queue, int qlen,
    const char* sid, int sid_len, uint32_t sid_hash, bint wildcard,
) except NULL:
    """Subscribe. The subject was found valid, the sid not in use."""
    cdef Sub* sub
    if conn.sid_count >= conn.sid_size:
        grow_sids(conn)
    sub = new_sub(conn, queue, qlen, sid, sid_len, sid_hash, 0)
    attach(conn.account, sub, subject, slen, wildcard)
    add_sid(conn, sub)
    return sub


cdef Sub* insert_shadow(
    Sub* primary, AccountMapping mapping, const char* subject, int slen, bint wildcard
) except NULL:
    """Add the shadow of a subscription to another account, for a stream that is imported.

    The cluster of a leaf node is left out: it did not receive the messages of that account.
    """
    cdef int cut = 0
    if primary.role >= REMOTE:
        cut = origin_length(primary)
    cdef Sub* sub = new_sub(
        primary.conn, queue_of(primary), primary.queue_len, sid_of(primary) + cut,
        primary.sid_len - cut,
        primary.sid_hash, sizeof(Sub*),
    )
    cdef Sub* last = <Sub*>primary.extra
    memcpy(queue_of(sub) + sub.queue_len, &primary, sizeof(Sub*))
    sub.role = SHADOW
    sub.max = primary.max
    Py_INCREF(mapping)
    sub.extra = <PyObject*>mapping
    attach(mapping.account, sub, subject, slen, wildcard)
    if last == NULL:
        primary.extra = sub
        return sub
    while last.sid_next != NULL:
        last = last.sid_next
    last.sid_next = sub
    return sub


cdef Sub* insert_remote(
    Conn* conn, AccountMapping mapping, const char* subject, int slen, const char* queue, int qlen,
    const char* key, int key_len, uint32_t key_hash, bint wildcard, int weight,
) except NULL:
    """Add a subscription of another server, in any account."""
    cdef Sub* sub
    if conn.sid_count >= conn.sid_size:
        grow_sids(conn)
    sub = new_sub(conn, queue, qlen, key, key_len, key_hash, 0)
    sub.max = weight
    if mapping.account == conn.account:
        sub.role = REMOTE_SAME_ACCOUNT
    else:
        sub.role = REMOTE
        Py_INCREF(mapping)
        sub.extra = <PyObject*>mapping
    attach(mapping.account, sub, subject, slen, wildcard)
    add_sid(conn, sub)
    return sub


cdef int set_weight(Sub* sub, int weight) except -1:
    """Set the number of members that another server has in a queue group."""
    cdef Account* account = account_of(sub)
    cdef bytes subject
    sub.max = weight
    if sub.where == IN_NODE:
        drop_result(account, <Node*>sub.owner)
    else:
        subject = subject_of(sub)
        touch(account, subject, <int>len(subject))
    return 0


cdef Account* account_of(Sub* sub) noexcept:
    """The account whose index has the subscription."""
    if sub.role == SHADOW or sub.role == REMOTE:
        return (<AccountMapping>sub.extra).account
    if sub.ending:
        return (<EndingSubs*>sub.sid_next).account
    return sub.conn.account


cdef Sub* primary_of(Sub* sub) noexcept nogil:
    """The subscription of the peer: ``sub`` itself, or the one that it is a shadow of. Never NULL.

    The primary subscription is freed after its shadows: ``detach`` defers the freeing of both in
    this order, or frees it when the shadows have left the index already.
    """
    cdef Sub* primary
    if sub.role != SHADOW:
        return sub
    # not aligned, hence copied
    memcpy(&primary, queue_of(sub) + sub.queue_len, sizeof(Sub*))
    return primary


cdef uint64_t delivered_to(Sub* sub) noexcept:
    """The number of deliveries to a subscription and its shadows, as UNSUB counts them."""
    cdef uint64_t count
    sub = primary_of(sub)
    count = sub.delivered
    sub = first_shadow(sub)
    while sub != NULL:
        count += sub.delivered
        sub = sub.sid_next
    return count


cdef void set_max(Sub* sub, uint64_t maximum) noexcept:
    """UNSUB with a maximum, for a subscription and its shadows."""
    sub.max = maximum
    sub = first_shadow(sub)
    while sub != NULL:
        sub.max = maximum
        sub = sub.sid_next


cdef int detach(Account* account, Sub* sub) except -1:
    """Remove a subscription from the index, and free it as soon as possible."""
    cdef Node* node
    cdef TrieNode* place
    cdef bytes subject
    count_member(account, sub, -1)
    if sub.where == IN_NODE:
        node = <Node*>sub.owner
        unlink_sub(&node.subs, sub)
        if node.subs.count == 0:
            drop_node(account, node)
        else:
            drop_result(account, node)
    else:
        subject = subject_of(sub)
        touch(account, subject, <int>len(subject))
        place = <TrieNode*>sub.owner
        unlink_sub(&place.rest if sub.where == IN_TRIE_REST else &place.subs, sub)
        prune(account.core, place)
        account.wildcards -= 1
    if sub.conn.kind == GATEWAY_KIND:
        account.epoch += 1
    else:
        account.subscriptions -= 1
        account.removes += 1
    # Deliveries in progress recognise a removed subscription by this.
    sub.conn = NULL
    if sub.role != ORDINARY and sub.role != REMOTE_SAME_ACCOUNT and sub.extra != NULL:
        release_later(account.core, <PyObject*>sub.extra)
        sub.extra = NULL
    free_later(account.core, sub)
    return 0


cdef int detach_shadows(Sub* sub) except -1:
    """Take the shadows of a subscription out of the index."""
    cdef Sub* shadow = first_shadow(sub)
    cdef Sub* following
    if shadow == NULL:
        return 0
    sub.extra = NULL
    while shadow != NULL:
        following = shadow.sid_next
        detach(account_of(shadow), shadow)
        shadow = following
    return 0


cdef int remove(Sub* sub) except -1:
    """Unsubscribe."""
    cdef Conn* conn = sub.conn
    cdef Sub** at
    if not sub.ending:
        at = place_of(conn, sub.sid_hash)
        # It is there: every subscription with a link, except shadows, is in the table of that link.
        while at[0] != sub:
            at = &at[0].sid_next
        at[0] = sub.sid_next
        conn.sid_count -= 1
    detach_shadows(sub)
    detach(account_of(sub), sub)
    return 0


cdef int remove_all(Conn* conn) except -1:
    """Unsubscribe everything of a connection."""
    cdef Sub** sids = conn.sids
    cdef Sub* sub
    cdef Sub* following
    cdef uint32_t size = conn.sid_size
    cdef uint32_t i
    if sids == NULL:
        return 0
    conn.sids = NULL
    conn.sid_mask = conn.sid_size = conn.sid_count = 0
    for i in range(size):
        sub = sids[i]
        while sub != NULL:
            following = sub.sid_next
            detach_shadows(sub)
            detach(account_of(sub), sub)
            sub = following
    free(sids)
    return 0


cdef bytes subject_of(Sub* sub):
    """The subject of a subscription, joined from its tokens."""
    cdef Node* node
    cdef TrieNode* place
    cdef TrieNode* up
    cdef size_t length
    cdef bytes subject
    cdef char* end
    cdef char* at
    if sub.where == IN_NODE:
        node = <Node*>sub.owner
        return (<char*>(node + 1))[:node.length]
    up = place = <TrieNode*>sub.owner
    # each token and the dot behind it; then a ``>``, or one dot too many
    length = 0
    while up.parent != NULL:
        length += up.length + 1
        up = up.parent
    length = length + 1 if sub.where == IN_TRIE_REST else length - 1
    subject = PyBytes_FromStringAndSize(NULL, length)
    at = end = PyBytes_AS_STRING(subject) + length
    if sub.where == IN_TRIE_REST:
        at -= 1
        at[0] = c'>'
    while place.parent != NULL:
        if at != end:
            at -= 1
            at[0] = c'.'
        at -= place.length
        memcpy(at, <char*>(place + 1), place.length)
        place = place.parent
    return subject
