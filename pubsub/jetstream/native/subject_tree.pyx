# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Finds the subjects that match a pattern: the compiled version of ``subject_tree.py``.

Nodes and lists know only the hashes of tokens. Two tokens with the same hash share their node or
list, which does no harm, as each subject that is found there is compared with the pattern.

A tree shrinks by moving its highest leaves and nodes to free ids. A node can have millions of
members, so they move one by one to a *twin*: a node with the same parent and hash. Searches visit
all twins.

This is one file because adding, removing, moving and searching all rely on the same links.
"""

from array import array as make_array

from cpython.array cimport array, clone, resize_smart
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_GET_SIZE
from cpython.mem cimport PyMem_Free, PyMem_Malloc
from libc.stdint cimport UINT32_MAX, uint32_t
from libc.string cimport memcmp, memcpy, memset

from pubsub.jetstream.native.chains cimport (
    PAGE, first_with, free_chains, free_pages, head_of, link, link_of, next_with, relink,
    reserve, reserve_link, trim_chains, trim_pages, unlink,
)
from pubsub.router.native.hashing cimport HashKey, hash_bytes, prefetch_memory, secret_key

cdef enum:
    # as in ``subject_tree.py``
    DEEPEST = 32
    FIRST_TRY = 64

cdef enum:
    ROOT = 1
    # The steps towards fewer nodes after a removal, which can free ``DEEPEST`` of them.
    MOVES = 4 * DEEPEST

cdef array SLOTS = make_array("I")
# One for all trees, so that a hash stays valid when a stream gets a new tree.
cdef HashKey key = secret_key()


cdef uint32_t hash_of(const char* text, size_t length) noexcept:
    return <uint32_t>hash_bytes(text, length, &key)


cdef inline uint32_t spread(uint32_t number) noexcept:
    return number * <uint32_t>0x9E3779B1


cdef inline uint32_t hash_with(const char* token, size_t length, uint32_t number) noexcept:
    """The hash of a token together with its parent, or with its position."""
    return hash_of(token, length) + spread(number)


cdef inline const char* token_end(const char* at, const char* end) noexcept:
    while at < end and at[0] != c'.':
        at += 1
    return at


cdef bint has_empty_token(const char* at, const char* end) noexcept:
    cdef const char* dot
    while True:
        dot = token_end(at, end)
        if dot == at or dot == end:
            return dot == at
        at = dot + 1


cdef uint32_t hash_of_last(const char* text, size_t length) noexcept:
    """The hash of the last token, together with the number of those before it."""
    cdef uint32_t dots = 0
    cdef size_t i
    cdef size_t start = 0
    for i in range(length):
        if text[i] == c'.':
            dots += 1
            start = i + 1
    return hash_with(text + start, length - start, dots)


cdef inline bint is_wildcard(const char* token, const char* end, char which) noexcept:
    return token[0] == which and (token + 1 == end or token[1] == c'.')


cdef bint is_match(bytes pattern, const char* text, size_t length) noexcept:
    """Whether a subject matches a valid pattern."""
    cdef const char* wanted = PyBytes_AS_STRING(pattern)
    cdef const char* wanted_end = wanted + PyBytes_GET_SIZE(pattern)
    cdef const char* end = text + length
    while True:
        if is_wildcard(wanted, wanted_end, c'>'):
            return not has_empty_token(text, end)
        if is_wildcard(wanted, wanted_end, c'*'):
            if text == end or text[0] == c'.':
                return False
            wanted += 1
            text = token_end(text, end)
        else:
            while wanted < wanted_end and wanted[0] != c'.':
                if text == end or text[0] != wanted[0]:
                    return False
                wanted += 1
                text += 1
        if wanted == wanted_end or text == end or text[0] != c'.':
            return wanted == wanted_end and text == end
        wanted += 1
        text += 1


cdef class Matcher:
    """Tells whether a subject matches one of a few valid patterns."""

    cdef tuple patterns

    def __init__(self, patterns):
        self.patterns = tuple(patterns)

    def __call__(self, bytes subject not None):
        for pattern in self.patterns:
            if is_match(<bytes?>pattern, subject, len(subject)):
                return True
        return False


cdef inline Node* node_at(TokenTree tree, uint32_t id) noexcept:
    return <Node*>item_at(&tree.nodes, id, sizeof(Node))


cdef inline uint32_t with_parent(TokenTree tree, uint32_t id, uint32_t parent) noexcept:
    while id and node_at(tree, id).parent != parent:
        id = next_with(&tree.by_token, id)
    return id


cdef uint32_t child_of(TokenTree tree, uint32_t parent, uint32_t h) noexcept:
    return with_parent(tree, first_with(&tree.by_token, h), parent)


cdef uint32_t next_twin(TokenTree tree, uint32_t id) noexcept:
    return with_parent(tree, next_with(&tree.by_token, id), node_at(tree, id).parent)


cdef inline void take_node(TokenTree tree, uint32_t id) noexcept:
    """Take a node out of the ring of the free ones."""
    cdef Node* node = node_at(tree, id)
    node_at(tree, node.previous).next = node.next
    node_at(tree, node.next).previous = node.previous
    memset(node, 0, sizeof(Node))


cdef inline void take_leaf(TokenTree tree, uint32_t slot) noexcept:
    """Take a slot out of the ring of the free ones."""
    cdef Leaf* leaf = leaf_at(tree, slot)
    leaf_at(tree, leaf.previous).next = leaf.next
    leaf_at(tree, leaf.next).previous = leaf.previous
    leaf.next = leaf.previous = 0


cdef inline void attach(TokenTree tree, uint32_t id, uint32_t parent, uint32_t h) noexcept:
    cdef Node* above = node_at(tree, parent)
    cdef Node* node = node_at(tree, id)
    node.parent = parent
    node.previous = 0
    node.next = above.children
    if node.next:
        node_at(tree, node.next).previous = id
    above.children = id
    link(&tree.by_token, id, h)


cdef inline void detach(TokenTree tree, uint32_t id) noexcept:
    cdef Node* node = node_at(tree, id)
    unlink(&tree.by_token, id)
    if node.previous:
        node_at(tree, node.previous).next = node.next
    else:
        node_at(tree, node.parent).children = node.next
    if node.next:
        node_at(tree, node.next).previous = node.previous


cdef uint32_t add_child(TokenTree tree, uint32_t parent, uint32_t h) noexcept:
    """Add a node, for which there has to be room."""
    cdef uint32_t id = node_at(tree, 0).next
    if id:
        take_node(tree, id)
    else:
        tree.top_node += 1
        id = tree.top_node
    attach(tree, id, parent, h)
    return id


cdef inline void add_to_ends(TokenTree tree, uint32_t slot, uint32_t id) noexcept:
    cdef Leaf* leaf = leaf_at(tree, slot)
    cdef Node* node = node_at(tree, id)
    leaf.node = id
    leaf.next = node.ends
    if leaf.next:
        leaf_at(tree, leaf.next).previous = slot
    node.ends = slot


cdef void add_to_node(TokenTree tree, uint32_t slot) noexcept:
    cdef Leaf* leaf = leaf_at(tree, slot)
    cdef const char* at = leaf.text
    cdef const char* end = at + leaf.length
    cdef const char* dot = token_end(at, end)
    cdef uint32_t id = ROOT
    cdef uint32_t child, h
    cdef int depth = 0
    while dot < end and depth < DEEPEST:
        h = hash_with(at, dot - at, id)
        child = child_of(tree, id, h)
        id = child if child else add_child(tree, id, h)
        depth += 1
        at = dot + 1
        dot = token_end(at, end)
        if child == 0 and dot < end:
            leaf.node = id
            node_at(tree, id).tail = slot
            return
    add_to_ends(tree, slot, id)


cdef void remove_from_node(TokenTree tree, uint32_t slot) noexcept:
    cdef Leaf* leaf = leaf_at(tree, slot)
    cdef uint32_t id = leaf.node
    cdef Node* node = node_at(tree, id)
    if node.tail == slot:
        node.tail = 0
    elif leaf.previous:
        leaf_at(tree, leaf.previous).next = leaf.next
    else:
        node.ends = leaf.next
    if leaf.next:
        leaf_at(tree, leaf.next).previous = leaf.previous
    prune(tree, id)


cdef inline void prune(TokenTree tree, uint32_t id) noexcept:
    """Free a node if it has no members, and likewise those above it."""
    cdef Node* node = node_at(tree, id)
    cdef uint32_t parent
    while id != ROOT and not (node.tail or node.ends or node.children):
        detach(tree, id)
        parent = node.parent
        node.parent = node.previous = 0
        node.next = node_at(tree, 0).next
        node_at(tree, node.next).previous = node_at(tree, 0).next = id
        id = parent
        node = node_at(tree, id)


cdef uint32_t twin_for(TokenTree tree, uint32_t id) noexcept:
    """Find or add a twin that can take the next member of a node. There has to be a free node."""
    cdef Node* node = node_at(tree, id)
    cdef uint32_t h = link_of(&tree.by_token, id).hash
    cdef uint32_t twin = child_of(tree, node.parent, h)
    while twin and (twin == id or (node.tail and node_at(tree, twin).tail)):
        twin = next_twin(tree, twin)
    if twin == 0:
        twin = node_at(tree, 0).previous
        take_node(tree, twin)
        attach(tree, twin, node.parent, h)
    return twin


cdef void move_member(TokenTree tree, uint32_t id) noexcept:
    """Move one member of a node to a twin. The node is freed after the last one."""
    cdef Node* node = node_at(tree, id)
    cdef uint32_t twin = twin_for(tree, id)
    cdef uint32_t member, h
    if node.tail:
        leaf_at(tree, node.tail).node = twin
        node_at(tree, twin).tail = node.tail
        node.tail = 0
    elif node.ends:
        member = node.ends
        node.ends = leaf_at(tree, member).next
        if node.ends:
            leaf_at(tree, node.ends).previous = 0
        add_to_ends(tree, member, twin)
    else:
        member = node.children
        h = link_of(&tree.by_token, member).hash - spread(id) + spread(twin)
        detach(tree, member)
        attach(tree, member, twin, h)
    prune(tree, id)


cdef void shrink_nodes(TokenTree tree) noexcept:
    cdef int _
    for _ in range(MOVES):
        if not is_sparse(tree.by_token.count + ROOT, tree.top_node):
            return
        if node_at(tree, tree.top_node).parent:
            move_member(tree, tree.top_node)
            continue
        take_node(tree, tree.top_node)
        tree.top_node -= 1
        trim_pages(&tree.nodes, tree.top_node)
        trim_chains(&tree.by_token, tree.top_node)


cdef void move_leaf(TokenTree tree, uint32_t slot, uint32_t to) noexcept:
    """Move a subject to a slot that was taken from the free ones."""
    cdef Leaf* leaf = leaf_at(tree, to)
    cdef Node* node
    cdef char* text
    leaf[0] = leaf_at(tree, slot)[0]
    memset(leaf_at(tree, slot), 0, sizeof(Leaf))
    # the few texts that are left would each hold a pool of the allocator
    text = <char*>PyMem_Malloc(leaf.length)
    if text != NULL:
        memcpy(text, leaf.text, leaf.length)
        PyMem_Free(leaf.text)
        leaf.text = text
    relink(&tree.by_text, slot, to)
    node = node_at(tree, leaf.node)
    if node.tail == slot:
        node.tail = to
    elif leaf.previous:
        leaf_at(tree, leaf.previous).next = to
    else:
        node.ends = to
    if leaf.next:
        leaf_at(tree, leaf.next).previous = to
    if leaf.previous_alike:
        leaf_at(tree, leaf.previous_alike).next_alike = to
    else:
        relink(&tree.by_last, slot, to)
    if leaf.next_alike:
        leaf_at(tree, leaf.next_alike).previous_alike = to


cdef void add_to_alike(TokenTree tree, uint32_t slot, uint32_t h) noexcept:
    cdef Leaf* leaf = leaf_at(tree, slot)
    cdef uint32_t first = first_with(&tree.by_last, h)
    if first == 0:
        link(&tree.by_last, slot, h)
        return
    leaf.previous_alike = first
    leaf.next_alike = leaf_at(tree, first).next_alike
    leaf_at(tree, first).next_alike = slot
    if leaf.next_alike:
        leaf_at(tree, leaf.next_alike).previous_alike = slot


cdef void remove_from_alike(TokenTree tree, uint32_t slot) noexcept:
    cdef Leaf* leaf = leaf_at(tree, slot)
    if leaf.next_alike:
        leaf_at(tree, leaf.next_alike).previous_alike = leaf.previous_alike
    if leaf.previous_alike:
        leaf_at(tree, leaf.previous_alike).next_alike = leaf.next_alike
        return
    unlink(&tree.by_last, slot)
    if leaf.next_alike:
        link(&tree.by_last, leaf.next_alike, link_of(&tree.by_last, slot).hash)


cdef int share(TokenTree tree, const char* text, size_t length) except -1:
    """Shorten the common beginning of all subjects for a new one."""
    cdef size_t same = 0
    cdef const char* shared
    if tree.shared is None:
        tree.shared = text[:length]
    shared = PyBytes_AS_STRING(tree.shared)
    if PyBytes_GET_SIZE(tree.shared) and not has_empty_token(text, text + length):
        length = min(length, <size_t>PyBytes_GET_SIZE(tree.shared))
        while same < length and shared[same] == text[same]:
            same += 1
    if same < <size_t>PyBytes_GET_SIZE(tree.shared):
        tree.shared = shared[:same]
    return 0


cdef class Lookup:
    """Collects the slots of the subjects that match patterns.

    Its methods return false when they would have to look at more than ``left`` nodes and subjects.
    """

    cdef TokenTree tree
    cdef bytes pattern
    cdef const char* end
    cdef Py_ssize_t left
    cdef array found
    cdef Py_ssize_t count

    cdef bint check(self, uint32_t slot) except -1:
        cdef Leaf* leaf = leaf_at(self.tree, slot)
        self.left -= 1
        if is_match(self.pattern, leaf.text, leaf.length):
            resize_smart(self.found, self.count + 1)
            self.found.data.as_uints[self.count] = slot
            self.count += 1
        return self.left >= 0

    cdef bint walk(self, uint32_t id, const char* token, int depth) except -1:
        """Search from a node, with the token of the pattern that follows it."""
        cdef TokenTree tree = self.tree
        cdef Node* node = node_at(tree, id)
        cdef const char* dot = token_end(token, self.end)
        cdef bint is_rest = is_wildcard(token, self.end, c'>')
        cdef uint32_t each = node.ends if dot == self.end or depth == DEEPEST else 0
        self.left -= 1
        if self.left < 0 or (node.tail and not self.check(node.tail)):
            return False
        while each:
            if not self.check(each):
                return False
            each = leaf_at(tree, each).next
        if dot == self.end and not is_rest:
            return True
        if not is_rest and not is_wildcard(token, self.end, c'*'):
            each = child_of(tree, id, hash_with(token, dot - token, id))
            while each and self.walk(each, dot + 1, depth + 1):
                each = next_twin(tree, each)
            return each == 0
        each = node.children
        while each:
            if not self.walk(each, token if is_rest else dot + 1, depth + 1):
                return False
            each = node_at(tree, each).next
        return True

    cdef bint walk_alike(self) except -1:
        """Search the subjects with the last token of the pattern."""
        cdef uint32_t h = hash_of_last(self.pattern, len(self.pattern))
        cdef uint32_t each = first_with(&self.tree.by_last, h)
        while each:
            if not self.check(each):
                return False
            each = leaf_at(self.tree, each).next_alike
        return True

    cdef bint add(self, bytes pattern) except -1:
        """Search for a valid pattern."""
        cdef const char* start = pattern
        cdef const char* last = start
        cdef const char* dot
        cdef bint has_star = False
        cdef uint32_t slot
        self.pattern = pattern
        self.end = start + len(pattern)
        dot = token_end(last, self.end)
        while dot < self.end:
            has_star = has_star or is_wildcard(last, self.end, c'*')
            last = dot + 1
            dot = token_end(last, self.end)
        if is_wildcard(last, self.end, c'*') or is_wildcard(last, self.end, c'>'):
            return self.walk(ROOT, start, 0)
        if has_star:
            return self.race()
        slot = self.tree.find(start, len(pattern), hash_of(start, len(pattern)))
        return slot == 0 or self.check(slot)

    cdef bint race(self) except -1:
        """Try both ways with growing limits, until one of them ends."""
        cdef Py_ssize_t allowed = self.left
        cdef Py_ssize_t before = self.count
        cdef Py_ssize_t limit = FIRST_TRY
        cdef int way
        while True:
            limit = min(limit, allowed)
            for way in range(2):
                self.left = limit
                self.count = before
                if self.walk(ROOT, self.pattern, 0) if way else self.walk_alike():
                    self.left += allowed - limit
                    return True
            if limit == allowed:
                return False
            limit *= 8


cdef class TokenTree:
    """A set of subjects."""

    def __dealloc__(self):
        cdef uint32_t slot
        for slot in range(self.top):
            PyMem_Free(leaf_at(self, slot + 1).text)
        self.free_all()

    def __len__(self):
        return self.by_text.count

    def add(self, bytes subject not None):
        """Add a subject that the tree does not have."""
        cdef uint32_t slot = self.reserve_slot()
        try:
            self.place(slot, subject, len(subject), hash_of(subject, len(subject)))
        except MemoryError:
            self.release(slot)
            raise

    def remove(self, bytes subject not None):
        """Remove a subject that the tree has."""
        cdef uint32_t slot = self.find(subject, len(subject), hash_of(subject, len(subject)))
        if slot == 0:
            raise KeyError(subject)
        self.release(slot)
        while is_sparse(self.used, self.top):
            self.lower_top()

    def covers(self, bytes pattern not None):
        """Whether all subjects are known to match a valid pattern."""
        cdef Py_ssize_t length = len(pattern) - 1
        return (
            self.shared is not None and 2 <= length <= len(self.shared)
            and pattern[length] == c'>' and pattern[length - 1] == c'.'
            and memcmp(<const char*>pattern, <const char*>self.shared, length) == 0
        )

    def matching(self, patterns, Py_ssize_t most):
        """The subjects that match one of some valid patterns; ``None`` if that needs a look at
        more than ``most`` nodes and subjects."""
        slots = self.slots_matching(patterns, most)
        return None if slots is None else [text_at(self, slot) for slot in slots]

    cdef object slots_matching(self, patterns, Py_ssize_t most):
        """The same as :meth:`matching`, with an array of their slots."""
        cdef Lookup lookup = Lookup()
        lookup.tree = self
        lookup.left = most
        lookup.found = clone(SLOTS, 0, False)
        for pattern in patterns if self.top_node else ():
            if not lookup.add(<bytes?>pattern):
                return None
        resize_smart(lookup.found, lookup.count)
        if len(patterns) > 1:
            return make_array("I", dict.fromkeys(lookup.found))
        return lookup.found

    cdef uint32_t find(self, const char* text, size_t length, uint32_t h) noexcept:
        """The slot of a subject with the hash ``h``; 0 if the tree does not have it."""
        cdef uint32_t slot = first_with(&self.by_text, h)
        cdef Leaf* leaf
        while slot:
            leaf = leaf_at(self, slot)
            if leaf.length == length and memcmp(leaf.text, text, length) == 0:
                break
            slot = next_with(&self.by_text, slot)
        return slot

    cdef uint32_t reserve_slot(self) except 0:
        """Return a slot without a subject. It is at most ``top + 1``."""
        cdef uint32_t slot = 0
        if self.used < self.top:
            slot = leaf_at(self, 0).next
            take_leaf(self, slot)
        else:
            if self.top >= UINT32_MAX >> 1:
                raise MemoryError("too many subjects")
            slot = self.top + 1
            if slot >= self.leaves.room:
                reserve_link(&self.by_text, slot)
                reserve_link(&self.by_last, slot)
                reserve(&self.leaves, slot, sizeof(Leaf))
            self.top = slot
        self.used += 1
        return slot

    cdef int place(self, uint32_t slot, const char* text, size_t length, uint32_t h) except -1:
        """Give a reserved slot its subject, whose hash is ``h``. A failure changes nothing."""
        cdef Leaf* leaf = leaf_at(self, slot)
        cdef uint32_t node = max(self.top_node, <uint32_t>ROOT) + 1
        cdef uint32_t last = hash_of_last(text, length)
        # With a million subjects, each of the two loads takes as long as the work that follows it.
        if self.by_last.count:
            prefetch_memory(head_of(&self.by_last, last))
        if length > UINT32_MAX or node > UINT32_MAX >> 1:
            raise MemoryError("no memory for subjects")
        if node >= self.nodes.room:
            reserve_link(&self.by_token, node)
            reserve(&self.nodes, node, sizeof(Node))
        self.top_node = node - 1
        share(self, text, length)
        leaf.text = <char*>PyMem_Malloc(length)
        if leaf.text == NULL:
            raise MemoryError("no memory for subjects")
        memcpy(leaf.text, text, length)
        leaf.length = <uint32_t>length
        self.text_size += (length + 15) & ~15
        link(&self.by_text, slot, h)
        if self.by_last.count:
            prefetch_memory(link_of(&self.by_last, head_of(&self.by_last, last)[0]))
        add_to_node(self, slot)
        add_to_alike(self, slot, last)
        return 0

    cdef void release(self, uint32_t slot) noexcept:
        """Free a slot that is in use. After the last one, ``top`` may be 0 again."""
        cdef Leaf* leaf = leaf_at(self, slot)
        if leaf.text != NULL:
            unlink(&self.by_text, slot)
            remove_from_node(self, slot)
            remove_from_alike(self, slot)
            PyMem_Free(leaf.text)
            self.text_size -= (<size_t>leaf.length + 15) & ~15
            if is_sparse(self.by_token.count + ROOT, self.top_node):
                shrink_nodes(self)
        memset(leaf, 0, sizeof(Leaf))
        leaf.next = leaf_at(self, 0).next
        leaf_at(self, leaf.next).previous = leaf_at(self, 0).next = slot
        self.used -= 1
        if self.used == 0:
            self.shared = None
            # a work queue is empty again and again
            if self.top >= PAGE:
                self.free_all()

    cdef void lower_top(self) noexcept:
        """Give up the highest slot of a sparse tree, unless it is only reserved.

        Its subject moves to the oldest free slot. Only the owner knows what else refers to a slot,
        so ``release`` does not do this.
        """
        cdef uint32_t to = oldest_free_slot(self)
        if leaf_at(self, self.top).text == NULL:
            take_leaf(self, self.top)
        else:
            take_leaf(self, to)
            move_leaf(self, self.top, to)
        self.top -= 1
        trim_pages(&self.leaves, self.top)
        trim_chains(&self.by_text, self.top)
        trim_chains(&self.by_last, self.top)

    cdef void free_all(self) noexcept:
        """Free all memory but that of the texts."""
        free_pages(&self.leaves)
        free_pages(&self.nodes)
        free_chains(&self.by_text)
        free_chains(&self.by_last)
        free_chains(&self.by_token)
        self.top = self.top_node = 0
