# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""The subjects in the index of a stream: the compiled version of ``store/subjects.py``.

A subject has no Python object. It takes 104 bytes besides its text, 56 of them in the tree.
"""

from array import array as make_array
from os import urandom

from cpython.array cimport array, clone
from cpython.mem cimport PyMem_Free
from libc.stdint cimport UINT64_MAX, uint32_t, uint64_t

from pubsub.store_interfaces import SubjectState

from pubsub.jetstream.native.chains cimport (
    chains_nbytes, free_chains, free_pages, head_of, link, link_of, relink, reserve, reserve_link,
    trim_chains, trim_pages, unlink,
)
from pubsub.jetstream.native.columns cimport (
    Column, close_column, count_below, number_at, number_in, open_column,
)
from pubsub.jetstream.native.subject_tree cimport (
    Leaf, Node, hash_of, is_match, is_sparse, leaf_at, oldest_free_slot, text_at,
)
from pubsub.router.native.hashing cimport prefetch_memory

cdef enum:
    # The number of patterns up to which a subject is compared with each.
    QUICK = 16
    # The slots that are examined in one step with such a filter, and with any other.
    QUICK_STEP = 16384
    SLOW_STEP = 256
    # The number of subjects from which on their data is not in the caches of the processor.
    MANY = 4096
    # The texts that ``popitem`` frees.
    POPPED = 128

cdef array NUMBERS = make_array("Q")
# those of any block that is not packed
cdef object ALL_POSITIONS = range(1 << 16)
cdef uint64_t SECRET = int.from_bytes(urandom(8), "little") | 1


cdef class TextFilter:
    """Compares the subjects of a tree with a filter.

    :param selected: ``None`` for all subjects.
    """

    def __init__(self, selected):
        patterns = getattr(selected, "valid_patterns", None)
        self.selected = selected
        if patterns is not None and len(patterns) <= QUICK:
            self.patterns = patterns

    cdef bint matches(self, TokenTree tree, uint32_t slot) except -1:
        cdef Leaf* leaf
        if self.patterns is None:
            return self.selected is None or bool(self.selected.matches(text_at(tree, slot)))
        leaf = leaf_at(tree, slot)
        for pattern in self.patterns:
            if is_match(<bytes?>pattern, leaf.text, leaf.length):
                return True
        return False


cdef class IndexedSubject:
    """Shows a subject of a table to Python code, as long as the table has it."""

    cdef SubjectTable table
    cdef uint32_t slot
    cdef readonly uint64_t number

    cdef Subject* known(self) except NULL:
        if self.table is None:
            raise KeyError(self.number)
        if self.slot > self.table.tree.top or state_at(self.table, self.slot).number != self.number:
            # it has moved, or was removed
            self.slot = self.table.existing(self.number).slot
        return state_at(self.table, self.slot)

    @property
    def text(self):
        cdef uint32_t slot = self.known().slot
        return text_at(self.table.tree, slot)

    @property
    def first(self):
        return self.known().first

    @first.setter
    def first(self, uint64_t seq):
        self.known().first = seq

    @property
    def last(self):
        return self.known().last

    @last.setter
    def last(self, uint64_t seq):
        self.known().last = seq

    @property
    def messages(self):
        return self.known().messages

    @messages.setter
    def messages(self, uint64_t count):
        self.known().messages = count

    def state(self):
        """The first and last message of the subject, and their number."""
        cdef Subject* known = self.known()
        # The constructor of a named tuple is Python code.
        return tuple.__new__(SubjectState, (known.first, known.last, known.messages))


cdef IndexedSubject shown(SubjectTable table, Subject* known):
    cdef IndexedSubject made
    if known == NULL:
        return None
    made = IndexedSubject.__new__(IndexedSubject)
    made.table = table
    made.slot = known.slot
    made.number = known.number
    return made


cdef array checked(array numbers):
    if numbers is None or numbers.typecode != "Q":
        raise TypeError("the numbers of subjects have 64 bits")
    return numbers


cdef int open_rows(Column* numbers, Column* positions, subjects, each_position) except -1:
    """Begin to read the subjects of some rows, and their positions; both have to be closed."""
    open_column(numbers, subjects)
    try:
        open_column(positions, each_position)
    except BaseException:
        close_column(numbers)
        raise
    numbers.length = positions.length = min(numbers.length, positions.length)
    return 0


cdef int count_block(SubjectTable table, uint64_t start, object block) except -1:
    """Add the messages of a block to their subjects, which have no texts yet."""
    cdef Column column, positions
    cdef Subject* known = NULL
    cdef Py_ssize_t row
    cdef uint64_t number
    open_rows(&column, &positions, block.subject, block.each_position())
    try:
        for row in range(column.length):
            number = number_in(&column, row)
            if number == 0:
                continue
            if known == NULL or known.number != number:
                known = numbered(table, number)
            if known == NULL:
                known = table.reserve_number(number, start + number_in(&positions, row))
            else:
                known.last = start + number_in(&positions, row)
                known.messages += 1
    finally:
        close_column(&column)
        close_column(&positions)
    return 0


cdef int name(SubjectTable table, Subject* known, const char* text, size_t length) except -1:
    """Give a counted subject its text. Of two numbers for one text, only the higher is found."""
    cdef uint32_t h = hash_of(text, length)
    cdef Subject* other = table.find(text, length, h)
    table.tree.place(known.slot, text, length, h)
    if other != NULL:
        unlink(&table.tree.by_text, other.slot if other.number < known.number else known.slot)
    return 0


cdef int name_all(SubjectTable table, bytes numbers, bytes lengths, bytes texts) except -1:
    """Give the counted subjects that have none the texts of a ``PackedSubjects``."""
    cdef const char* text = texts
    cdef size_t left = len(texts)
    cdef Py_ssize_t at
    cdef uint64_t number
    cdef uint32_t length
    cdef Py_ssize_t width = 8 if len(numbers) > len(lengths) else 4
    cdef Subject* known
    if len(numbers) != len(lengths) // 4 * width or len(lengths) % 4:
        raise ValueError("the subjects have another number of lengths")
    for at in range(len(lengths) // 4):
        number = number_at(numbers, at, width)
        length = <uint32_t>number_at(lengths, at, 4)
        if length > left:
            raise ValueError("the subjects are shorter than their lengths")
        table.numbers = max(table.numbers, number)
        known = numbered(table, number)
        if length and known != NULL and leaf_at(table.tree, known.slot).text == NULL:
            name(table, known, text, length)
        text += length
        left -= length
    return 0


cdef class Texts:
    """Frees the texts of a tree that nothing else uses, without keeping its lists in order."""

    cdef TokenTree tree

    def __len__(self):
        return 0 if self.tree is None else self.tree.top

    def popitem(self):
        for _ in range(min(len(self), POPPED)):
            PyMem_Free(leaf_at(self.tree, self.tree.top).text)
            self.tree.top -= 1


cdef class Scan:
    """The progress of ``SubjectTable.scan``."""

    # the last slot that it has examined
    cdef uint32_t slot
    # the numbers of subjects that it has yet to examine, but which have moved to earlier slots
    cdef list moved


cdef int shrink(SubjectTable table) except -1:
    """Move the subjects in the highest slots to free ones. A removal takes at most two moves."""
    cdef TokenTree tree = table.tree
    cdef Subject* known
    cdef Scan scan
    cdef uint32_t to
    while is_sparse(tree.used, tree.top):
        known, to = state_at(table, tree.top), oldest_free_slot(tree)
        if known.number:
            if leaf_at(tree, tree.top).text == NULL:
                # ``load`` has not finished
                break
            for scan in table.scans:
                if to <= scan.slot < tree.top:
                    scan.moved.append(known.number)
            relink(&table.by_number, tree.top, to)
            known.slot = to
            state_at(table, to)[0] = known[0]
            known.number = 0
        tree.lower_top()
        trim_pages(&table.states, tree.top)
        trim_chains(&table.by_number, tree.top)
    return 0


cdef class SubjectTable:
    """The subjects that have messages, by their texts and their numbers."""

    def __cinit__(self, uint64_t numbers=0):
        self.tree = TokenTree()
        self.secret = SECRET
        self.scans = []
        self.numbers = numbers

    def __dealloc__(self):
        free_pages(&self.states)
        free_chains(&self.by_number)

    def __len__(self):
        return self.tree.by_text.count

    @property
    def has_old_numbers(self):
        return self.by_number.count != self.tree.by_text.count

    @property
    def nbytes(self):
        cdef TokenTree tree = self.tree
        return (
            tree.text_size + tree.leaves.room * sizeof(Leaf) + tree.nodes.room * sizeof(Node)
            + self.states.room * sizeof(Subject) + chains_nbytes(&self.by_number)
            + chains_nbytes(&tree.by_text) + chains_nbytes(&tree.by_last)
            + chains_nbytes(&tree.by_token)
        )

    def get(self, bytes text not None):
        return shown(self, self.find(text, len(text), 0))

    def numbered(self, uint64_t number):
        return shown(self, numbered(self, number))

    def text_of(self, uint64_t number):
        return text_at(self.tree, self.existing(number).slot)

    def add(self, bytes text not None, uint64_t seq):
        return shown(self, self.insert(text, len(text), seq))

    def remove(self, IndexedSubject known not None):
        self.delete(self.existing(known.number))

    def take_all(self):
        cdef Texts texts = Texts()
        texts.tree, self.tree = self.tree, TokenTree()
        free_pages(&self.states)
        free_chains(&self.by_number)
        return texts

    def subtract(self, numbers, uint64_t start, each_position):
        cdef dict texts = {}
        cdef list without_last = []
        cdef Subject* known = NULL
        cdef Column column, positions
        cdef Py_ssize_t row
        cdef uint64_t number
        open_rows(&column, &positions, numbers, each_position)
        try:
            for row in range(column.length):
                number = number_in(&column, row)
                if number == 0:
                    continue
                if known == NULL or known.number != number:
                    known = self.existing(number)
                    key = number
                    if key not in texts:
                        texts[key] = text_at(self.tree, known.slot)
                known.messages -= 1
                known.first = 0
                if known.messages == 0:
                    self.delete(known)
                    known = NULL
                elif known.last == start + number_in(&positions, row):
                    without_last.append(shown(self, known))
        finally:
            close_column(&column)
            close_column(&positions)
        return texts, without_last

    # search

    def covers(self, selected):
        patterns = getattr(selected, "valid_patterns", None)
        for pattern in patterns if patterns is not None and len(patterns) <= QUICK else ():
            if self.tree.covers(pattern):
                return True
        return False

    def matching(self, selected, Py_ssize_t most):
        cdef array found
        cdef Py_ssize_t at
        cdef Subject* known
        cdef bytes literal = selected.literal
        if literal:
            known = self.find(literal, len(literal), 0)
            return make_array("Q", () if known == NULL else (known.number,))
        patterns = getattr(selected, "valid_patterns", None)
        if patterns is None or len(patterns) > most:
            return None
        cdef array slots = self.tree.slots_matching(patterns, most)
        if slots is None:
            return None
        found = clone(NUMBERS, len(slots), False)
        for at in range(len(slots)):
            found.data.as_ulonglongs[at] = state_at(self, slots.data.as_uints[at]).number
        return found

    def scan(self, selected):
        cdef TextFilter wanted = TextFilter(selected)
        cdef uint32_t step = QUICK_STEP if selected is None or wanted.patterns else SLOW_STEP
        cdef uint64_t highest = self.numbers
        cdef Scan scan = Scan()
        cdef uint32_t end
        cdef Subject* known
        cdef Py_ssize_t count
        cdef array found
        scan.moved = []
        self.scans.append(scan)
        try:
            while scan.moved or scan.slot < self.tree.top:
                end = min(step, len(scan.moved) or self.tree.top - scan.slot)
                found = clone(NUMBERS, end, False)
                count = 0
                for _ in range(end):
                    if scan.moved:
                        known = numbered(self, scan.moved.pop())
                    else:
                        scan.slot += 1
                        known = state_at(self, scan.slot)
                    if known == NULL or not 0 < known.number <= highest:
                        continue
                    if wanted.matches(self.tree, known.slot):
                        found.data.as_ulonglongs[count] = known.number
                        count += 1
                yield found[:count]
        finally:
            self.scans.remove(scan)

    def span(self, array numbers, uint64_t seq):
        cdef array later = clone(NUMBERS, len(checked(numbers)), False)
        cdef uint64_t first = UINT64_MAX
        cdef uint64_t last = 0
        cdef uint64_t messages = 0
        cdef Py_ssize_t at
        cdef Py_ssize_t count = 0
        cdef Subject* known
        for at in range(len(numbers)):
            known = self.existing(numbers.data.as_ulonglongs[at])
            if known.last >= seq:
                later.data.as_ulonglongs[count] = known.number
                count += 1
                first = min(first, known.first)
                last = max(last, known.last)
                messages += known.messages
        return later[:count], SubjectState(first if count else 0, last, messages)

    def lasts(self, array numbers, uint64_t up_to):
        cdef array found = clone(NUMBERS, len(checked(numbers)), False)
        cdef list later = []
        cdef Py_ssize_t at
        cdef Py_ssize_t count = 0
        cdef Subject* known
        for at in range(len(numbers)):
            known = self.existing(numbers.data.as_ulonglongs[at])
            if known.last <= up_to:
                found.data.as_ulonglongs[count] = known.last
                count += 1
            else:
                later.append(text_at(self.tree, known.slot))
        return found[:count], later

    def counts(self, array numbers):
        cdef dict found = {}
        cdef Py_ssize_t at
        cdef Subject* known
        for at in range(len(checked(numbers))):
            known = self.existing(numbers.data.as_ulonglongs[at])
            found[text_at(self.tree, known.slot)] = known.messages
        return found

    def texts_at(self, dict blocks not None, uint64_t length, seqs):
        cdef list found = []
        cdef Column column, positions
        cdef uint64_t seq, number
        cdef uint64_t current = UINT64_MAX
        cdef Py_ssize_t row
        cdef bint is_open = False, is_packed = False
        try:
            for seq in seqs:
                if seq // length != current:
                    if is_open:
                        close_column(&column)
                        close_column(&positions)
                        is_open = False
                    current = seq // length
                    block = blocks.get(current)
                    if block is not None:
                        is_packed = block.positions is not None
                        each_position = block.each_position() if is_packed else ALL_POSITIONS
                        open_rows(&column, &positions, block.subject, each_position)
                        is_open = True
                number = 0
                if is_open:
                    row = count_below(&positions, seq % length) if is_packed else seq % length
                    if row < column.length and number_in(&positions, row) == seq % length:
                        number = number_in(&column, row)
                found.append(text_at(self.tree, self.existing(number).slot) if number else b"")
        finally:
            if is_open:
                close_column(&column)
                close_column(&positions)
        return found

    # files

    def pack(self, numbers):
        cdef array found = make_array("Q")
        cdef array lengths = make_array("I")
        cdef bytearray texts = bytearray()
        cdef bytes text
        cdef Subject* known
        for number in numbers:
            known = numbered(self, number)
            if known != NULL:
                text = text_at(self.tree, known.slot)
                found.append(number)
                lengths.append(len(text))
                texts += text
        return found.tobytes(), lengths.tobytes(), bytes(texts)

    def load(self, blocks, parts, read):
        cdef uint32_t slot
        cdef bytes text
        for start, block in blocks:
            count_block(self, start, block)
        try:
            for numbers, lengths, texts in reversed(parts):
                name_all(self, bytes(numbers), bytes(lengths), bytes(texts))
            for slot in range(1, self.tree.top + 1):
                if state_at(self, slot).number and leaf_at(self.tree, slot).text == NULL:
                    text = read(state_at(self, slot).last)
                    if not text:
                        return False
                    name(self, state_at(self, slot), text, len(text))
            return True
        finally:
            # all other methods rely on each subject having a text
            for slot in range(self.tree.top, 0, -1):
                if slot <= self.tree.top and state_at(self, slot).number:
                    if leaf_at(self.tree, slot).text == NULL:
                        self.delete(state_at(self, slot))

    # for compiled code

    cdef Subject* find(self, const char* text, size_t length, uint32_t h) noexcept:
        """The subject with a text; NULL if there is none.

        :param h: the result of :meth:`expect`, or 0.
        """
        cdef uint32_t slot = self.tree.find(text, length, h if h else hash_of(text, length))
        return state_at(self, slot) if slot else NULL

    cdef Subject* existing(self, uint64_t number) except NULL:
        cdef Subject* known = numbered(self, number)
        if known == NULL:
            raise KeyError(number)
        return known

    cdef Subject* reserve_number(self, uint64_t number, uint64_t seq) except NULL:
        """Add a subject with one message, and no text yet."""
        cdef uint32_t slot = self.tree.top + 1
        cdef Subject* known
        if slot >= self.states.room:
            reserve_link(&self.by_number, slot)
            reserve(&self.states, slot, sizeof(Subject))
        slot = self.tree.reserve_slot()
        known = state_at(self, slot)
        known.first = known.last = seq
        known.messages = 1
        known.number = number
        known.slot = slot
        link(&self.by_number, slot, hash_of_number(self, number))
        self.numbers = max(self.numbers, number)
        return known

    cdef Subject* insert(self, const char* text, size_t length, uint64_t seq) except NULL:
        """Add a subject with its first message."""
        cdef Subject* known
        known = self.reserve_number(self.numbers + 1, seq)
        try:
            self.tree.place(known.slot, text, length, hash_of(text, length))
        except MemoryError:
            self.delete(known)
            raise
        return known

    cdef void delete(self, Subject* known) noexcept:
        unlink(&self.by_number, known.slot)
        known.number = 0
        self.tree.release(known.slot)
        if self.tree.top == 0:
            free_pages(&self.states)
            free_chains(&self.by_number)
        elif is_sparse(self.tree.used, self.tree.top):
            try:
                shrink(self)
            except MemoryError:
                # the table is whole, and the next removal tries again
                pass

    # With 100,000 subjects, each search waits for memory three times. These steps before it, each
    # for several subjects, let the processor load their data at the same time.

    cdef uint32_t expect(self, const char* text, size_t length) noexcept:
        """Return the hash of a subject that will be searched soon; 0 if there are only a few."""
        cdef uint32_t h
        if self.tree.by_text.count < MANY:
            return 0
        h = hash_of(text, length)
        prefetch_memory(head_of(&self.tree.by_text, h))
        return h

    cdef void load_state(self, uint32_t h) noexcept:
        """Load the first subject in the bucket, after :meth:`expect` has returned a hash."""
        cdef uint32_t slot = head_of(&self.tree.by_text, h)[0]
        prefetch_memory(link_of(&self.tree.by_text, slot))
        prefetch_memory(leaf_at(self.tree, slot))
        prefetch_memory(state_at(self, slot))

    cdef void load_text(self, uint32_t h) noexcept:
        """Load the text of the subject with this hash."""
        cdef uint32_t slot = first_with(&self.tree.by_text, h)
        prefetch_memory(state_at(self, slot))
        prefetch_memory(leaf_at(self.tree, slot).text)
