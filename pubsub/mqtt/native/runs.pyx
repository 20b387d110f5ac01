# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Stores, sends and settles runs of ordinary messages of persistent sessions.

Each loop is the compiled version of one in ``store/intake.py``, ``store/queues.py`` or
``clients/deliveries.py``, works on the same objects, and leaves the rare cases to that code.
"""

from collections import deque
from itertools import islice

from libc.stdint cimport int64_t, uint64_t
from libc.string cimport memcmp

from pubsub.mqtt.channel import BY_FILTERS, MOST_BYTES
from pubsub.mqtt.names import MESSAGES
from pubsub.mqtt.store.state import RELEASED

from pubsub.jetstream.native.answers cimport PackedAnswers
from pubsub.jetstream.native.index_tail cimport IndexTail
from pubsub.jetstream.native.log_tail cimport LogTail, MemoryTail
from pubsub.jetstream.native.records cimport Record
from pubsub.jetstream.native.stored cimport StoredRecords
from pubsub.router.native.batches cimport Entry, MessageBatch, text_of
from pubsub.router.native.mqtt_codec cimport DUP, FIRST_LINES, QOS_BITS, RETAIN, behind, span
from pubsub.router.native.text cimport starts_with

cdef enum:
    # QoS in the flags of a PUBLISH
    QOS_1 = 2
    QOS_2 = 4
    # options of a subscription
    NO_LOCAL = 4
    RETAIN_AS_PUBLISHED = 8
    # Of an ordinary message: the most bytes of its subject and of its headers, and the most queues.
    LONGEST = 1024
    FAN_OUT = 512
    # A run ends after so many messages, additions to queues, and kilobytes: about half a
    # millisecond. Matching a new subject takes as long as several of them.
    WORK = 2048
    MATCHING = 16

#: Most messages have these headers, and share this object.
cdef bytes USUAL = b"NATS/1.0\r\nNmqtt-Pub:1\r\n\r\n"


cdef tuple message_of(bytes subject, Record* record):
    """A ``_Message`` of ``store/queues.py``."""
    cdef bytes payload = (record.headers + record.hlen)[:record.plen]
    if record.hlen == len(USUAL) and memcmp(record.headers, <char*>USUAL, record.hlen) == 0:
        return subject, USUAL, payload, <int>QOS_1, BY_FILTERS
    cdef bytes headers = record.headers[:record.hlen]
    cdef int flags = 0
    if headers.startswith(b"NATS/1.0\r\nNmqtt-Pub:1\r\n"):
        flags = QOS_1
    elif headers.startswith(b"NATS/1.0\r\nNmqtt-Pub:2\r\n"):
        flags = QOS_2
    elif not headers.startswith(b"NATS/1.0\r\nNmqtt-Pub:0\r\n"):
        return subject, headers, payload, 0, BY_FILTERS
    if headers.startswith(b"Nmqtt-Retain:1\r\n", FIRST_LINES):
        flags |= RETAIN
    return subject, headers, payload, flags, BY_FILTERS


cdef class QueueRuns:
    """The loops for the queues of one account.

    Its methods take the ``Queues`` that owns it, so that the two form no cycle.
    """

    cdef object store
    cdef IndexTail index
    cdef LogTail log
    cdef StoredRecords stored
    # whether ``index`` and ``log`` hold fields of the store
    cdef bint is_writing
    # those of the owner, which never replaces them
    cdef dict counts
    cdef dict cache
    cdef dict matches
    cdef object match
    cdef object ready
    cdef int64_t overhead

    def __init__(self, queues, store, overhead):
        self.store = store
        self.index = IndexTail()
        self.log = LogTail() if hasattr(store, "log") else MemoryTail()
        self.stored = StoredRecords(store)
        self.counts, self.cache, self.ready = queues.counts, queues._cache, queues.ready
        self.matches, self.match = queues.index._cache, queues.index.match
        self.overhead = overhead

    def receive(
        self, queues, MessageBatch batch not None, uint64_t now, int64_t space,
        PackedAnswers stored not None, PackedAnswers unneeded not None,
    ):
        """``SessionIntake.receive`` for the first messages of a batch; return the space left."""
        cdef bytes prefix = MESSAGES
        cdef int start = <int>len(prefix)
        cdef int64_t cached = 0
        cdef int64_t work = 0
        cdef Entry* entry
        cdef Record record
        cdef const char* text
        cdef bytes subject
        cdef list tables
        record.time = now
        try:
            while batch.count and work < WORK:
                entry = <Entry*>(batch.data + batch.start)
                text = text_of(entry) + entry.sid_len
                record.slen = entry.slen - start + 2
                record.headers = text + entry.slen + entry.rlen
                record.hlen, record.plen = entry.hlen, entry.plen
                if not (starts_with(text, entry.slen, prefix, start) and is_ordinary(&record)):
                    break
                subject = text[start:entry.slen]
                tables = self.matches.get(subject)
                if tables is None:
                    tables = self.match(subject)
                    work += MATCHING + (entry.slen >> 2)
                if tables:
                    found = queues_of(tables)
                    if found is None or <int64_t>self.log.counted(&record) > space:
                        break
                    space -= self.append(&record, subject)
                    self.enqueue(queues, record.seq, message_of(subject, &record), found)
                    cached += self.overhead + record.hlen + record.plen
                    work += len(found) + (record.plen >> 10)
                    if entry.rlen:
                        stored.add(text + entry.slen, entry.rlen, record.seq, NULL, 0)
                elif entry.rlen:
                    unneeded.add(text + entry.slen, entry.rlen, 0, NULL, 0)
                work += 1
                batch.skip(entry)
        finally:
            if self.is_writing:
                self.is_writing = False
                self.log.end()
                self.index.end()
                self.store.last_time = now
            queues._cached += cached
        return space

    cdef int64_t append(self, Record* record, bytes subject) except -1:
        """Store a message, and set its sequence; return the bytes that it adds to the stream."""
        cdef bytes name = b"m." + subject
        cdef size_t counted = self.log.counted(record)
        if not self.is_writing:
            self.index.begin(self.store._index)
            self.log.begin(self.store, counted)
            self.is_writing = True
        record.subject = name
        record.seq = self.index.last_seq + 1
        cdef uint64_t place = self.log.prepare(record)
        self.index.append(self.index.find(name, record.slen), name, record.slen, counted, place)
        self.log.append(record)
        return counted

    cdef int enqueue(self, queues, object seq, tuple message, dict found) except -1:
        self.cache[seq] = message
        self.counts[seq] = len(found)
        for queue in found:
            waiting = queue.waiting
            if queue.ended or (waiting and 0 < queue.max_queued <= len(waiting)):
                queues.add(seq, (queue,))
            elif waiting:
                waiting.append(seq)
            else:
                queue.waiting = deque((seq,))
                self.ready[queue] = None
        return 0

    cdef int read_ahead(self, queues, list seqs) except -1:
        """Put messages into the cache, up to one that needs ``Queues._load``."""
        cdef Record record
        cdef int64_t cached = 0
        cdef int64_t most = MOST_BYTES
        cdef Py_ssize_t at
        if not self.stored.in_memory and self.store.losses.unreadable:
            # ``load`` ends that report when it succeeds
            return 0
        queues.trim_cache()
        self.stored.begin()
        try:
            for at in range(len(seqs)):
                if (
                    cached > most or seqs[at] in self.cache
                    or not self.stored.read_among(seqs, at, &record)
                    or not starts_with(record.subject, record.slen, b"m.", 2)
                ):
                    break
                self.cache[seqs[at]] = message_of(record.subject[2:record.slen], &record)
                cached += self.overhead + record.hlen + record.plen
        finally:
            self.stored.end()
            queues._cached += cached
        return 0

    cdef int granted(self, queues, session, tuple message) except -1:
        """``Queues._granted``."""
        cdef list tables = self.matches.get(message[0])
        cdef int flags = message[3]
        cdef int options = 0
        cdef dict table
        if tables is None or message[4] != BY_FILTERS:
            return queues._granted(session, message)
        for table in tables:
            subscription = table.get(session)
            if subscription is not None:
                options |= <int>subscription[0]
        if not options or options & NO_LOCAL:
            return queues._granted(session, message)
        return (QOS_2 if options & 2 and flags & QOS_2 else QOS_1) | (
            flags & RETAIN if options & RETAIN_AS_PUBLISHED else 0
        )

    def take(self, queues, attachment, list run not None, int count, int64_t least_room):
        """``Queues._take_each``."""
        session = attachment.session
        waiting = session.waiting
        cdef dict flights = session.flights
        cdef int64_t room = attachment.room
        cdef int packet_id = attachment.last_id
        cdef int every_flag = 0
        cdef int flags
        cdef Py_ssize_t size
        cdef tuple message
        try:
            while count > 0 and room > least_room:
                seq = waiting[0]
                message = self.cache.get(seq)
                if message is None:
                    self.read_ahead(queues, list(islice(waiting, count)))
                    message = self.cache.get(seq) or queues._load(seq)
                session.cursor = waiting.popleft()
                count -= 1
                flags = 0 if message is None else self.granted(queues, session, message)
                if not flags:
                    queues.release(seq)
                    continue
                subject, headers, payload, _, identifier = message
                size = len(subject) + len(headers) + len(payload)
                packet_id = packet_id % 0xFFFF + 1
                while packet_id in flights:
                    packet_id = packet_id % 0xFFFF + 1
                room -= size
                every_flag |= flags
                flights[packet_id] = seq, flags, identifier, size, None
                run.append((packet_id, flags, identifier, subject, headers, payload))
        finally:
            attachment.room, attachment.last_id = room, packet_id
            if every_flag & QOS_2:
                queues._records.urgent[session] = None

    def settle(self, queues, attachment, packet_ids, bint final):
        """The loop of ``Queues.settle``; return the ids that it leaves, those of groups."""
        cdef dict flights = attachment.session.flights
        cdef list garbage = queues._records.garbage
        cdef list others = []
        cdef int64_t room = 0
        cdef int64_t freed = 0
        cdef Py_ssize_t count
        cdef tuple message
        for packet_id in packet_ids:
            flight = flights.get(packet_id)
            if flight is None:
                continue
            seq, _, _, size, group = flight
            if group is not None:
                others.append(packet_id)
                continue
            if final:
                del flights[packet_id]
            else:
                flights[packet_id] = RELEASED
            if not seq:
                continue
            room += <int64_t>size
            count = self.counts[seq]
            if count > 1:
                self.counts[seq] = count - 1
                continue
            del self.counts[seq]
            garbage.append(seq)
            # Its memory is used again while the processor still has it.
            message = self.cache.pop(seq, None)
            if message is not None:
                freed += self.overhead + len(message[1]) + len(message[2])
        attachment.room += room
        queues._cached -= freed
        return others


cdef bint is_ordinary(Record* record) noexcept:
    """Whether a message is short, and has no packet id that its session has to hold."""
    return record.slen <= LONGEST and record.hlen <= LONGEST and not (
        starts_with(record.headers, record.hlen, b"NATS/1.0\r\nNmqtt-Pub:2", 21)
        and behind(span(record.headers, record.hlen), b"\r\nNmqtt-Session:").data != NULL
    )


cdef dict queues_of(list tables):
    """The queues in the result of ``FilterIndex.match``; None if they are too many for a step."""
    cdef Py_ssize_t count = 0
    for table in tables:
        count += len(table)
    if count > FAN_OUT:
        return None
    return tables[0] if len(tables) == 1 else {queue: None for table in tables for queue in table}


def send_new(mqtt, waiting, list done not None):
    """``Deliveries.add`` for the first of ``waiting``, as long as filters have just selected them.
    Only for a persistent session without subscription ids and ``ack_wait``."""
    cdef int room = mqtt.room
    cdef int flags
    send = mqtt.send
    while room > 0 and waiting:
        token, flags, identifier, subject, headers, payload = waiting[0]
        if not subject or identifier != BY_FILTERS or flags & DUP or not flags & QOS_BITS:
            return
        waiting.popleft()
        if send(subject, headers, payload, flags, (), token, token) > 0:
            room -= 1
        else:
            done.append(token)
