# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""The compiled version of ``streams/id_table.py``: an id takes its own bytes and 40 more.

Rows and their texts are in pages, which are freed as they expire. The hash table grows and shrinks
by a bucket, so nothing large is ever copied. It uses Python's hash, which has a secret key and is
cached in each ``bytes``. A chain has an id only once, so a client cannot lengthen it by repeating
one.
"""

from cpython.array cimport array, clone
from cpython.mem cimport PyMem_Calloc, PyMem_Free, PyMem_Realloc
from libc.stdint cimport UINT32_MAX, uint32_t, uint64_t
from libc.string cimport memcmp, memcpy, memset

from pubsub.jetstream.native.chains cimport free_pages, item_at, reserve, trim_pages
from pubsub.router.native.hashing cimport bucket_of, prefetch_memory

cdef enum:
    # A page has 256 rows.
    ROW_BITS = 8
    ROWS = 1 << ROW_BITS
    # The number of ids that are hashed first, so that the processor loads their chains in parallel.
    BATCH = 32
    # Chains get longer only beyond this number of ids.
    MOST_BUCKETS = 1 << 30
    # The number of buckets that a removal frees, besides those of its own rows.
    SPARE_BUCKETS = 4096

cdef array NUMBERS = array("Q")


cdef inline RowPage* page_of(IdTable table, uint64_t number) noexcept:
    return table.pages + ((number >> ROW_BITS) & (table.slots - 1))


cdef inline Row* row_at(IdTable table, uint64_t number) noexcept:
    """A row from ``start`` to ``end``, or an earlier one of their pages."""
    return page_of(table, number).rows + (number & (ROWS - 1))


cdef inline uint32_t text_start(IdTable table, uint64_t number) noexcept:
    return row_at(table, number - 1).end if number & (ROWS - 1) else 0


cdef inline bytes text_of(IdTable table, uint64_t number):
    return page_of(table, number).text[text_start(table, number):row_at(table, number).end]


cdef inline uint64_t* bucket_at(IdTable table, size_t bucket) noexcept:
    return <uint64_t*>item_at(&table.heads, <uint32_t>bucket, sizeof(uint64_t))


cdef inline uint64_t* head_of(IdTable table, uint32_t h) noexcept:
    """The bucket of a hash, in a table that has one."""
    return bucket_at(table, bucket_of(h, table.mask, table.size))


cdef inline uint64_t* reference_to(IdTable table, bytes message_id, uint32_t h) noexcept:
    """The field that has the number of an id's row; the end of its chain if there is none."""
    cdef uint64_t* place = head_of(table, h)
    cdef size_t length = len(message_id)
    cdef uint32_t at
    cdef Row* row
    while place[0] >= table.start:
        row = row_at(table, place[0])
        if row.hash == h:
            at = text_start(table, place[0])
            if row.end - at == length and memcmp(
                page_of(table, place[0]).text + at, <const char*>message_id, length
            ) == 0:
                break
        place = &row.older
    return place


cdef inline void prefetch_row(IdTable table, uint64_t number) noexcept:
    if number >= table.start:
        prefetch_memory(row_at(table, number))


cdef int add_bucket(IdTable table) except -1:
    """Add a bucket, which takes over about half of the rows of another one."""
    cdef uint32_t added = table.size
    cdef Row* row
    if added >= table.heads.room:
        reserve(&table.heads, added, sizeof(uint64_t))
    cdef uint64_t* tail = bucket_at(table, added)
    cdef uint64_t* place
    table.size += 1
    if added > table.mask:
        table.mask = 2 * table.mask + 1
    cdef uint32_t divided = added & (table.mask >> 1)
    if added:
        if divided + 8 < added:
            prefetch_row(table, bucket_at(table, divided + 8)[0])
        place = bucket_at(table, divided)
        while place[0] >= table.start:
            row = row_at(table, place[0])
            if (row.hash & table.mask) == added:
                tail[0] = place[0]
                place[0] = row.older
                tail = &row.older
            else:
                place = &row.older
    tail[0] = 0
    return 0


cdef void remove_bucket(IdTable table) noexcept:
    """Undo the last ``add_bucket``, in a table with several buckets. Chains stay in order."""
    cdef uint32_t removed = table.size - 1
    cdef uint64_t other = bucket_at(table, removed)[0]
    cdef uint64_t* place = bucket_at(table, removed & (table.mask >> 1))
    while other >= table.start:
        if other > place[0]:
            place[0], other = other, place[0]
        place = &row_at(table, place[0]).older
    table.size = removed
    if removed == (table.mask >> 1) + 1:
        table.mask >>= 1


cdef inline size_t pages_up_to(IdTable table, uint64_t end) noexcept:
    """The number of pages from that of ``start`` to that of the row before ``end``."""
    return ((end - 1) >> ROW_BITS) + 1 - (table.start >> ROW_BITS)


cdef int resize_ring(IdTable table, size_t slots) except -1:
    """Move the pages to a ring that has room for them."""
    cdef RowPage* pages = <RowPage*>PyMem_Calloc(slots, sizeof(RowPage))
    cdef uint64_t first = table.start >> ROW_BITS
    cdef uint64_t page
    if pages == NULL:
        raise MemoryError("no memory for message ids")
    for page in range(first, first + min(table.slots, slots)):
        pages[page & (slots - 1)] = table.pages[page & (table.slots - 1)]
    PyMem_Free(table.pages)
    table.pages, table.slots = pages, slots
    return 0


cdef void* resized(IdTable table, void* memory, size_t before, size_t after) except NULL:
    memory = PyMem_Realloc(memory, after)
    if memory == NULL:
        raise MemoryError("no memory for message ids")
    table.allocated += after - before
    return memory


cdef int make_room(IdTable table, size_t length) except -1:
    """Allocate the row ``end``, and its text."""
    if pages_up_to(table, table.end + 1) > table.slots:
        resize_ring(table, max(2 * table.slots, <size_t>1))
    cdef RowPage* page = page_of(table, table.end)
    cdef uint32_t count = (table.end & (ROWS - 1)) + 1
    cdef uint32_t room = page.room
    # not 0, so that the text of a page with a row is never NULL
    cdef uint64_t needed = max(text_start(table, table.end) + <uint64_t>length, <uint64_t>1)
    cdef uint64_t text_room = page.text_room
    if needed > UINT32_MAX // 2:
        raise MemoryError("no memory for message ids")
    if count > room:
        # many streams have only a few ids
        room = ROWS if table.end - table.start >= ROWS else max(2 * room, <uint32_t>2)
        page.rows = <Row*>resized(table, page.rows, page.room * sizeof(Row), room * sizeof(Row))
        page.room = room
    if count == ROWS:
        text_room = needed
    elif needed > text_room:
        # most ids are short, and of one length
        text_room = max(2 * needed, <uint64_t>room * min(length, <size_t>128))
    if text_room != page.text_room:
        page.text = <char*>resized(table, page.text, page.text_room, text_room)
        page.text_room = <uint32_t>text_room
    return 0


cdef void free_page(IdTable table, RowPage* page) noexcept:
    table.allocated -= page.room * sizeof(Row) + page.text_room
    PyMem_Free(page.rows)
    PyMem_Free(page.text)
    memset(page, 0, sizeof(RowPage))


cdef void free_all(IdTable table) noexcept:
    cdef size_t slot
    for slot in range(table.slots):
        free_page(table, table.pages + slot)
    PyMem_Free(table.pages)
    free_pages(&table.heads)
    table.pages = NULL
    table.slots = table.size = table.mask = 0
    table.start = table.end = ROWS


cdef int shrink(IdTable table, uint64_t removed) except -1:
    """Free what the table does not need after some rows were removed."""
    cdef uint64_t count = table.end - table.start
    cdef uint64_t most = 2 * removed + SPARE_BUCKETS
    if count == 0:
        free_all(table)
        return 0
    while most and table.size > count + count // 2:
        remove_bucket(table)
        most -= 1
    trim_pages(&table.heads, table.size)
    # one more page may have been allocated for the row ``end``
    while table.slots >= 4 * pages_up_to(table, table.end + 1):
        resize_ring(table, table.slots // 2)
    return 0


cdef uint64_t first_from(IdTable table, uint64_t seq, uint64_t low) noexcept:
    """The first row from ``low`` on that has this sequence or a higher one; else ``end``."""
    cdef uint64_t high = table.end
    cdef uint64_t middle
    if low == high or row_at(table, low).seq >= seq:
        return low
    # Sequences ascend, and usually each message has an id: then this is the row.
    if seq - row_at(table, low).seq < high - low:
        high = low + (seq - row_at(table, low).seq)
        if row_at(table, high - 1).seq < seq:
            return high
    while low < high:
        middle = low + (high - low) // 2
        if row_at(table, middle).seq < seq:
            low = middle + 1
        else:
            high = middle
    return low


cdef tuple columns_of(IdTable table, array numbers):
    """The sequences, the times and the ids of some rows."""
    cdef Py_ssize_t at, count = len(numbers)
    cdef array seqs = clone(NUMBERS, count, False), times = clone(NUMBERS, count, False)
    cdef list ids = []
    cdef uint64_t number
    for at in range(count):
        number = numbers.data.as_ulonglongs[at]
        # making those objects can run the garbage collector, and so any code
        if not table.start <= number < table.end:
            raise RuntimeError("the ids have changed")
        seqs.data.as_ulonglongs[at] = row_at(table, number).seq
        times.data.as_ulonglongs[at] = row_at(table, number).time
        ids.append(text_of(table, number))
    return seqs, times, ids


cdef class IdTable:
    """The same as ``PlainIdTable``, which describes the methods."""

    def __cinit__(self):
        self.start = self.end = ROWS

    def __init__(self, size_t expected=0):
        # Dividing empty buckets is several times as fast, and publishers wait for a start.
        while self.size < min(expected, <size_t>MOST_BUCKETS):
            add_bucket(self)

    def __dealloc__(self):
        free_all(self)

    def __len__(self):
        return self.end - self.start

    @property
    def nbytes(self):
        return self.allocated + self.slots * sizeof(RowPage) + self.heads.room * sizeof(uint64_t)

    cdef uint64_t row_of(self, bytes message_id) except? 0:
        """The number of the last row with an id; 0 if there is none."""
        cdef uint32_t h = <uint32_t>hash(message_id)
        cdef uint64_t number = reference_to(self, message_id, h)[0] if self.size else 0
        return number if number >= self.start else 0

    cdef int append(self, bytes message_id, uint64_t seq, uint64_t time) except -1:
        cdef uint32_t h = <uint32_t>hash(message_id)
        cdef size_t length = len(message_id)
        if self.end - self.start >= self.size and self.size < MOST_BUCKETS:
            add_bucket(self)
        make_room(self, length)
        cdef uint64_t* place = reference_to(self, message_id, h)
        if place[0] >= self.start:
            place[0] = row_at(self, place[0]).older
        place = head_of(self, h)
        cdef uint32_t at = text_start(self, self.end)
        memcpy(page_of(self, self.end).text + at, <const char*>message_id, length)
        row_at(self, self.end)[0] = Row(seq, time, place[0], h, at + <uint32_t>length)
        place[0] = self.end
        self.end += 1
        return 0

    def add(self, bytes message_id not None, uint64_t seq, uint64_t time):
        self.append(message_id, seq, time)

    def add_all(self, seqs, times, ids):
        cdef array own_seqs = array("Q", seqs), own_times = array("Q", times)
        cdef tuple texts = tuple(ids)
        cdef Py_ssize_t start = 0, at, end, count = len(texts)
        cdef uint32_t hashes[BATCH]
        if len(own_seqs) != count or len(own_times) != count:
            raise ValueError("the columns do not match")
        while start < count:
            end = min(count, start + BATCH)
            for at in range(start, end):
                if type(texts[at]) is not bytes:
                    raise TypeError("an id is not bytes")
                hashes[at - start] = <uint32_t>hash(texts[at])
            if self.size:
                for at in range(end - start):
                    prefetch_memory(head_of(self, hashes[at]))
                for at in range(end - start):
                    prefetch_row(self, head_of(self, hashes[at])[0])
            for at in range(start, end):
                self.append(
                    texts[at], own_seqs.data.as_ulonglongs[at], own_times.data.as_ulonglongs[at]
                )
            start = end

    def find(self, bytes message_id not None):
        cdef uint64_t number = self.row_of(message_id)
        return (row_at(self, number).seq, row_at(self, number).time) if number else None

    def first(self):
        if self.start == self.end:
            return None
        return row_at(self, self.start).seq, row_at(self, self.start).time

    def between(self, uint64_t first, uint64_t end, uint64_t most):
        cdef uint64_t start = first_from(self, first, self.start)
        cdef uint64_t at, count = min(first_from(self, end, start) - start, most)
        cdef array numbers = clone(NUMBERS, count, False)
        for at in range(count):
            numbers.data.as_ulonglongs[at] = start + at
        return columns_of(self, numbers)

    def select(self, seqs):
        cdef array numbers = array("Q", seqs)
        cdef uint64_t seq, number = self.start
        cdef Py_ssize_t at, count = 0
        for at in range(len(numbers)):
            seq = numbers.data.as_ulonglongs[at]
            number = first_from(self, seq, number)
            if number < self.end and row_at(self, number).seq == seq:
                numbers.data.as_ulonglongs[count] = number
                count += 1
        return columns_of(self, numbers[:count])

    def expire(self, uint64_t time, uint64_t most):
        cdef uint64_t removed = 0
        while removed < most and self.start < self.end and row_at(self, self.start).time <= time:
            self.start += 1
            removed += 1
            if self.start & (ROWS - 1) == 0:
                free_page(self, page_of(self, self.start - 1))
        shrink(self, removed)

    def revert(self, uint64_t last_seq):
        cdef uint64_t removed = 0
        cdef uint64_t* head
        cdef Row* row
        while self.start < self.end and row_at(self, self.end - 1).seq > last_seq:
            self.end -= 1
            removed += 1
            row = row_at(self, self.end)
            # The newest row begins its chain, unless a later use of its id had replaced it.
            head = head_of(self, row.hash)
            if head[0] == self.end:
                head[0] = row.older
            if self.end & (ROWS - 1) == 0:
                free_page(self, page_of(self, self.end))
        shrink(self, removed)
