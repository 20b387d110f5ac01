# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Stores the messages of an origin: the compiled version of ``Copies.store`` for ordinary ones.

An ordinary message is the next one of its consumer, has no headers with instructions, and exceeds no
limit. All others are left to ``OriginReader``.
"""

from libc.stdint cimport int64_t, uint64_t
from libc.string cimport memchr, memcmp, memcpy

from cpython.bytearray cimport PyByteArray_AS_STRING, PyByteArray_Resize

from pubsub.jetstream.streams.config import NEW

from pubsub.jetstream.native.index_tail cimport IndexTail, memory_bound
from pubsub.jetstream.native.log_tail cimport LogTail, MemoryTail
from pubsub.jetstream.native.records cimport Record
from pubsub.jetstream.native.subjects cimport Subject
from pubsub.router.native.batches cimport Entry, MessageBatch, text_of


cdef extern from "string.h" nogil:
    void* memmem(const void*, size_t, const void*, size_t)

cdef enum:
    # as ``LARGEST`` and ``MAX_HEADERS`` in ``headers.py``
    LARGEST = 33554432
    MAX_HEADERS = 65535
    MAX_SUBJECT = 65535
    # the length of the first line and the empty line of a header block
    SHORTEST = 12
    # the number of messages after which the clock is read
    TOGETHER = 256
    # the numbers of tokens of a reply subject, without and with the domain
    SHORT = 9
    LONG = 11
    # the number of digits that always fits into 64 bits
    DIGITS = 19
    # the maximum number of subjects of which the conversion is remembered
    REMEMBERED = 100000

# ``MAX_SEQ`` in ``limits.py``, and the last time with a sign
cdef uint64_t LAST_SEQ = <uint64_t>1 << 62
cdef uint64_t LAST_TIME = (<uint64_t>1 << 63) - 1

# What the reply subject of a message says, see ``origins/names.py``.
cdef struct Delivery:
    const char* consumer
    int consumer_length
    # times, sequence, consumer sequence, time, pending messages
    uint64_t numbers[5]


cdef bint read_number(const char* at, const char* end, uint64_t* number) noexcept nogil:
    """Parse a number; return whether it is valid."""
    if at == end or end - at > DIGITS:
        return False
    number[0] = 0
    while at < end:
        if not c'0' <= at[0] <= c'9':
            return False
        number[0] = number[0] * 10 + (at[0] - c'0')
        at += 1
    return True


cdef bint read_delivery(const char* reply, int length, Delivery* delivery) noexcept nogil:
    """Parse a reply subject; return whether it is that of a delivered message."""
    cdef const char* tokens[LONG + 1]
    cdef const char* at = reply
    cdef const char* end = reply + length
    cdef int count = 0
    cdef int first
    cdef int i
    if length < 8 or memcmp(reply, b"$JS.ACK.", 8) != 0:
        return False
    while count < LONG:
        tokens[count] = at
        count += 1
        at = <const char*>memchr(at, c'.', end - at)
        if at == NULL:
            at = end + 1
            break
        at += 1
    tokens[count] = at
    if count != SHORT and count != LONG:
        return False
    first = count - 6
    delivery.consumer = tokens[first]
    delivery.consumer_length = <int>(tokens[first + 1] - tokens[first] - 1)
    for i in range(5):
        if not read_number(tokens[first + 1 + i], tokens[first + 2 + i] - 1, &delivery.numbers[i]):
            return False
    return delivery.numbers[1] <= LAST_SEQ and delivery.numbers[3] <= LAST_TIME


cdef class CompiledCopies:
    """Stores the copied messages of one stream, in files or in memory.

    :param stream: the StreamContext.
    :param intake: applies the limits after the messages were stored.
    :param convert: converts subjects; None if they are stored as they are.
    """

    cdef object stream
    cdef object store
    cdef object intake
    cdef IndexTail index
    cdef LogTail log
    cdef bint running
    cdef uint64_t before
    # the time of the last message
    cdef uint64_t time
    # limits; -1 stands for no limit
    cdef int64_t max_msg_size
    cdef int64_t max_msgs
    cdef int64_t max_bytes
    cdef int64_t max_msgs_per_subject
    # the size of the stream above which the limits of the account have to be checked
    cdef int64_t ceiling
    # the memory that messages may still take in this batch; the intake checks those that need more
    cdef int64_t free_memory
    cdef bint in_memory
    cdef bint refuses
    # subjects that exceed their limit after the run, and whether the stream may exceed one
    cdef dict crowded
    cdef bint full
    # converts subjects, and the converted ones
    cdef object convert
    cdef dict converted
    # for a source: the header that names the origin, before and after the sequence, and its end
    cdef bytes head
    cdef bytes middle
    cdef bytes tail
    # the headers and the payload of a message from a source
    cdef bytearray changed

    def __init__(self, stream, intake, convert=None):
        self.stream = stream
        self.store = stream.store
        self.intake = intake
        self.convert = convert
        self.converted = {}
        self.index = IndexTail()
        self.in_memory = not hasattr(self.store, "log")
        self.log = MemoryTail() if self.in_memory else LogTail()
        self.crowded = {}
        self.changed = bytearray()

    def name_source(self, bytes head not None, bytes middle not None, bytes tail not None):
        """Store messages as those of a source, with a header ``Nats-Stream-Source``.

        :param head: the line before the sequence.
        :param middle: the line between the sequence and the subject.
        :param tail: the rest of the line.
        """
        self.head = head
        self.middle = middle
        self.tail = tail

    def copy(
        self, MessageBatch messages not None, bytes consumer not None, uint64_t consumer_seq,
        uint64_t seq, uint64_t now, double end,
    ):
        """Store the first messages of a batch, and remove them from it.

        :param consumer: the name of the consumer that has sent them.
        :param consumer_seq: the number of messages that it has sent before.
        :param seq: the origin's sequence up to which everything is copied.
        :param now: nanoseconds since 1970, the time of messages from a source.
        :param end: when to stop, in seconds of the reactor's clock.
        :return: the new consumer sequence, the new sequence, the number of messages that the
            origin had after the last one, and the sequence and time of the one with the latest time.
        """
        cdef const char* data
        cdef Entry* entry
        cdef Delivery delivery
        cdef uint64_t pending = 0
        cdef uint64_t latest = 0
        cdef uint64_t time = 0
        cdef int stored = 0
        seconds = self.stream.clock.seconds
        self.load_limits()
        try:
            while messages.count:
                data = messages.data + messages.start
                entry = <Entry*>data
                if (
                    not read_delivery(text_of(entry) + entry.sid_len + entry.slen, entry.rlen, &delivery)
                    or delivery.consumer_length != len(consumer)
                    or memcmp(delivery.consumer, <const char*>consumer, len(consumer)) != 0
                    or delivery.numbers[0] != 1 or delivery.numbers[1] <= seq
                    or delivery.numbers[2] != consumer_seq + 1
                    or not self.append(entry, &delivery, messages.end - messages.start, now)
                ):
                    break
                messages.skip(entry)
                consumer_seq += 1
                seq = delivery.numbers[1]
                pending = delivery.numbers[4]
                if delivery.numbers[3] >= time:
                    latest, time = seq, delivery.numbers[3]
                stored += 1
                if self.full and self.max_msgs_per_subject >= 0:
                    # the order of both limits determines which messages to remove
                    self.end_run()
                if stored % TOGETHER == 0 and seconds() >= end:
                    break
        finally:
            self.end_run()
        return consumer_seq, seq, pending, latest, time

    cdef int load_limits(self) except -1:
        """Read the limits, which may have changed since the last batch."""
        config = self.stream.config
        self.max_msg_size = config.max_msg_size
        self.max_msgs = config.max_msgs or -1
        self.max_bytes = config.max_bytes or -1
        self.max_msgs_per_subject = config.max_msgs_per_subject or -1
        self.refuses = config.discard == NEW
        self.ceiling = self.intake.space.ceiling()
        self.free_memory = self.stream.memory.free_bytes(in_memory=True)
        return 0

    cdef int begin_run(self, size_t expected) except -1:
        """Load the fields of the index and the log."""
        self.log.begin(self.store, expected)
        self.index.begin(self.store._index)
        self.before = self.index.last_seq
        self.full = False
        self.running = True
        return 0

    cdef int end_run(self) except -1:
        """Write the fields back to the index and the log."""
        if self.running:
            self.running = False
            self.log.end()
            self.index.end()
            if self.index.last_seq != self.before:
                self.store.last_time = self.time
                crowded = self.crowded
                self.crowded = {}
                self.intake.run_stored(b"", crowded, self.full)
        return 0

    cdef bytes find_subject(self, Record* record):
        """The subject under which to store a message."""
        cdef bytes subject = record.subject[:record.slen]
        cdef bytes found = self.converted.get(subject)
        if found is None:
            if len(self.converted) >= REMEMBERED:
                self.converted.clear()
            found = self.convert(subject)
            self.converted[subject] = found
        return found

    cdef int add_source(self, Record* record, uint64_t seq) except -1:
        """Add the header that names the origin."""
        cdef bytes number = b"%d" % seq
        cdef bytes line = b"%b%b%b%b%b" % (
            self.head, number, self.middle, record.subject[:record.slen], self.tail
        )
        cdef bytes start = b"NATS/1.0\r\n" if record.hlen == 0 else b""
        cdef int kept = record.hlen - 2 if record.hlen else 0
        cdef size_t size = len(start) + kept + len(line) + record.plen
        cdef char* out
        if size > <size_t>len(self.changed):
            PyByteArray_Resize(self.changed, size)
        out = PyByteArray_AS_STRING(self.changed)
        memcpy(out, <const char*>start, len(start))
        memcpy(out + len(start), record.headers, kept)
        memcpy(out + len(start) + kept, <const char*>line, len(line))
        memcpy(out + size - record.plen, record.headers + record.hlen, record.plen)
        record.headers = out
        record.hlen = <int>(size - record.plen)
        return 0

    cdef inline bint is_too_large(self, Record* record) noexcept:
        """Whether a message exceeds ``max_msg_size``, or what a record can store."""
        return (
            <size_t>record.slen + record.hlen + record.plen > LARGEST or record.slen > MAX_SUBJECT
            or record.hlen > MAX_HEADERS
            or (self.max_msg_size >= 0 and record.hlen + <int64_t>record.plen > self.max_msg_size)
        )

    cdef bint append(
        self, Entry* entry, Delivery* delivery, size_t left, uint64_t now
    ) except -1:
        """Store a message if it is ordinary; return whether it is.

        :param left: the bytes of this entry and all later ones in the batch.
        """
        cdef size_t counted
        cdef Subject* known
        cdef Record record
        cdef bytes subject
        cdef uint64_t place
        cdef bint full
        cdef int64_t cost
        record.subject = text_of(entry) + entry.sid_len
        record.slen = entry.slen
        record.headers = record.subject + entry.slen + entry.rlen
        record.hlen = entry.hlen
        record.plen = entry.plen
        # A client can send any text as headers, even one that is too short for an empty line.
        if record.hlen and (
            record.hlen < SHORTEST or memmem(record.headers, record.hlen, b"\r\nNats-", 7) != NULL
        ):
            return False
        if self.head is not None:
            self.add_source(&record, delivery.numbers[1])
        if self.convert is not None:
            subject = self.find_subject(&record)
            record.subject = subject
            record.slen = <int>len(subject)
        if self.is_too_large(&record):
            return False
        if not self.running:
            self.begin_run(left)
            self.time = self.store.last_time
        record.seq = self.index.last_seq + 1 if self.head is not None else delivery.numbers[1]
        record.time = now if self.head is not None else delivery.numbers[3]
        if self.head is None and record.time < self.time:
            # the timeline of the stream has to know
            return False
        counted = self.log.counted(&record)
        full = (
            (self.max_bytes >= 0 and <int64_t>(self.index.size + counted) > self.max_bytes)
            or (self.max_msgs >= 0 and <int64_t>self.index.messages >= self.max_msgs)
        )
        if <int64_t>(self.index.size + counted) > self.ceiling or (full and self.refuses):
            return False
        known = self.index.find(record.subject, record.slen)
        cost = memory_bound(counted, self.in_memory or known == NULL)
        if cost > self.free_memory:
            return False
        if (
            self.max_msgs_per_subject >= 0 and known != NULL
            and <int64_t>known.messages >= self.max_msgs_per_subject
        ):
            if self.refuses:
                return False
            self.crowded[record.subject[:record.slen]] = None
        place = self.log.prepare(&record)
        # the sequence of the record implies that those before it have no message
        self.index.last_seq = record.seq - 1
        self.index.append(known, record.subject, record.slen, counted, place)
        self.log.append(&record)
        self.free_memory -= cost
        self.time = record.time
        self.full = self.full or full
        return True
