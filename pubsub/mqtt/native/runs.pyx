# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Stores, sends and settles runs of ordinary messages of persistent sessions.

Each loop is the compiled version of one in ``store/`` or ``clients/deliveries.py``, works on the
same objects, and leaves the rare cases to that code.

This is one file because the loops share the layouts of a message, a flight and a delivery.
"""

from cpython.bytes cimport PyBytes_FromStringAndSize
from libc.stdint cimport int64_t, uint32_t, uint64_t
from libc.string cimport memcmp

from pubsub.mqtt.channel import BY_FILTERS, MOST_BYTES
from pubsub.mqtt.names import MESSAGES
from pubsub.mqtt.store.filters import CACHED, LONGEST_CACHED
from pubsub.mqtt.store.state import RELEASED, UNSTORED
from pubsub.store_interfaces import StoredMessage

from pubsub.jetstream.native.answers cimport PackedAnswers
from pubsub.jetstream.native.records cimport Record
from pubsub.jetstream.native.run_writer cimport RunWriter
from pubsub.jetstream.native.stored cimport StoredRecords
from pubsub.mqtt.native.structures cimport (
    Counts, QueueFields, Sequences, Texts, filters_for, length,
)
from pubsub.router.native.batches cimport Entry, MessageBatch, text_of
from pubsub.router.native.mqtt_codec cimport DUP, FIRST_LINES, QOS_BITS, RETAIN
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
    # millisecond. A search in the tree of filters takes as long as several of them.
    WORK = 2048
    MATCHING = 16
    # ``_FLIGHT`` in ``store/records.py``
    FLIGHT = 15

cdef uint64_t FIRST_UNSTORED = UNSTORED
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

    cdef RunWriter writer
    cdef StoredRecords stored
    # those of the owner, which never replaces them
    cdef Counts counts
    cdef dict cache
    cdef dict unstored
    cdef dict matches
    cdef Texts tables
    cdef dict shapes
    cdef set in_tree
    cdef object search_tree
    cdef object ready
    cdef int64_t overhead
    # of the present run
    cdef int64_t work

    def __init__(self, queues, store, RunWriter writer not None, overhead):
        self.writer = writer
        self.stored = StoredRecords(store)
        self.counts, self.cache, self.ready = queues.counts, queues._cache, queues.ready
        index = queues.index
        self.matches, self.tables, self.shapes = index.cache, index.tables, index.shapes
        self.in_tree, self.search_tree = index.in_tree, index.search_tree
        self.overhead = overhead
        self.unstored = queues._unstored

    cdef list look_up(self, bytes subject):
        cdef list found = filters_for(self.tables, self.shapes, subject)
        self.work += 1 + (len(self.shapes) * (len(subject) + 64) >> 8)
        if self.in_tree:
            found += self.search_tree(subject)
            self.work += MATCHING + (len(subject) >> 2)
        return found

    cdef list filters(self, bytes subject):
        """``FilterIndex.filters``."""
        cdef list found = self.matches.get(subject)
        if found is None:
            found = self.look_up(subject)
            if len(self.matches) >= CACHED:
                self.matches.clear()
            if len(subject) <= LONGEST_CACHED:
                self.matches[subject] = found
        return found

    cdef object queues_of(self, list filters):
        """The queues with any of some filters; None if they are too many for a step."""
        cdef dict found = {}
        cdef Py_ssize_t count = 0
        for each in filters:
            table = as_table(self.tables[each])
            count += len(table)
            if count > FAN_OUT:
                return None
            if len(filters) == 1:
                return table
            for queue in table:
                found[queue] = None
        return found

    def receive(
        self, state, MessageBatch batch not None, uint64_t now, int64_t space,
        PackedAnswers stored not None, PackedAnswers unneeded not None,
    ):
        """``SessionIntake.receive`` for the first messages of a batch; return the space left."""
        cdef bytes prefix = MESSAGES
        cdef int start = <int>len(prefix)
        cdef int64_t cached = 0
        cdef Entry* entry
        cdef Record record
        cdef const char* text
        cdef bytes subject
        cdef PackedAnswers answers
        cdef bint in_memory
        queues = state.queues
        record.time = now
        self.work = 0
        try:
            while batch.count and self.work < WORK:
                entry = <Entry*>(batch.data + batch.start)
                text = text_of(entry) + entry.sid_len
                record.slen = entry.slen - start + 2
                record.headers = text + entry.slen + entry.rlen
                record.hlen, record.plen, record.seq = entry.hlen, entry.plen, 0
                if max(record.slen, record.hlen) > LONGEST:
                    break
                if not starts_with(text, entry.slen, prefix, start):
                    break
                subject = text[start:entry.slen]
                found = self.queues_of(self.filters(subject))
                if found is None or (found and self.writer.counted(&record) > space):
                    break
                in_memory = bool(found) and not has_name(found) and queues._unstored_room > 0
                answers = stored if found and not in_memory else unneeded
                if starts_with(record.headers, record.hlen, b"NATS/1.0\r\nNmqtt-Pub:2", 21):
                    publisher = publisher_of(record.headers[:record.hlen])
                    if publisher:
                        if not self.hold(state, publisher):
                            break
                        answers = stored
                if in_memory:
                    self.keep(queues, &record, subject, found)
                elif found:
                    space -= self.append(&record, subject)
                    cached += self.distribute(queues, &record, subject, found)
                if entry.rlen:
                    answers.add(text + entry.slen, entry.rlen, record.seq, NULL, 0)
                self.work += 1
                batch.skip(entry)
        finally:
            self.writer.end()
            queues._cached += cached
        return space

    cdef bint hold(self, state, list publisher) except -1:
        """``SessionIntake._hold`` for the next message of a session; False for any other."""
        cdef QueueFields session = (<dict>state.named).get(publisher[0])
        if session is None or len(publisher) != 3:
            return False
        cdef uint64_t packet_id = number_in(publisher[1])
        if not 0 < packet_id <= 0xFFFF or number_in(publisher[2]) != session.number + 1:
            return False
        held, records = session.held, state.records
        if held is None:
            held = session.held = set()
        elif packet_id in held:
            return False
        held.add(packet_id)
        session.number += 1
        if records._together is None:
            self.writer.end()
            records.together()
        records.moved[session] = records.urgent[session] = None
        self.work += 2
        return True

    cdef int64_t append(self, Record* record, bytes subject) except -1:
        """Store a message, and set its sequence; return the bytes that it adds to the stream."""
        cdef bytes name = b"m." + subject
        record.subject = name
        return self.writer.append(record)

    cdef int64_t distribute(self, queues, Record* record, bytes subject, found) except -1:
        """Add a new message to queues; return the bytes that it takes in the cache."""
        cdef bint is_due = False
        self.counts.put(record.seq, len(found))
        self.work += len(found) + (record.plen >> 10)
        for queue in found:
            self.enqueue(queues, queue, record.seq)
            is_due = is_due or not is_offline(queue)
        if not is_due:
            return 0
        self.cache[record.seq] = message_of(subject, record)
        return self.overhead + record.hlen + record.plen

    cdef int keep(self, queues, Record* record, bytes subject, found) except -1:
        """``Queues.keep``, and add the message to queues."""
        record.seq = queues._last_unstored = seq = queues._last_unstored + 1
        self.unstored[seq] = message_of(subject, record)
        queues._unstored_room -= self.overhead + len(subject) + record.hlen + record.plen
        self.counts.put(record.seq, len(found))
        self.work += len(found) + (record.plen >> 10)
        for queue in found:
            self.enqueue(queues, queue, record.seq)
        return 0

    cdef int enqueue(self, queues, QueueFields queue, uint64_t seq) except -1:
        """``Queues.add``."""
        if queue.ended or 0 < queue.max_queued <= length(queue.waiting):
            queues.add(seq, (queue,))
            self.work += MATCHING
            return 0
        if not length(queue.waiting):
            queue.waiting = Sequences.__new__(Sequences)
            if not is_offline(queue):
                self.ready[queue] = None
        queue.waiting.append(seq)
        return 0

    def fill(self, queues, list seqs, list subjects, Py_ssize_t at, dict only not None):
        """``recovery._fill`` for the messages from a position on; return that of the next one.

        :param only: collects the subjects whose later messages are all for one queue.
        """
        cdef QueueFields queue
        cdef bytes subject
        cdef uint64_t seq
        self.work = 0
        while 0 <= at < min(len(seqs), len(subjects)) and self.work < WORK:
            seq, subject = seqs[at], subjects[at]
            queue = only.get(subject)
            if queue is not None:
                self.refill(queues, queue, seq)
                at += 1
                continue
            if not subject.startswith(b"m."):
                break
            filters = self.look_up(subject[2:])
            # Python can go on with a message that some queues have already.
            for text in filters:
                table = as_table(self.tables[text])
                for queue in table:
                    if seq > last_of(queue) and (
                        seq > queue.record_seq or seq > self.start_of(queue, text)
                    ):
                        self.refill(queues, queue, seq)
                        if len(filters) == len(table) == 1 and len(only) < len(self.tables):
                            only[subject] = queue
                    self.work += 1
                    if self.work > 4 * WORK:
                        return at
            if not self.counts.at(seq):
                queues._records.garbage.append(seq)
            at += 1
        return at

    cdef int refill(self, queues, QueueFields queue, uint64_t seq) except -1:
        self.counts.put(seq, self.counts.at(seq) + 1)
        return self.enqueue(queues, queue, seq)

    cdef uint64_t start_of(self, session, bytes text) except? 0:
        self.work += MATCHING
        return session.filters[text, b""][2]

    cdef int read_ahead(self, queues, list seqs) except -1:
        """Put messages into the cache, up to one that needs ``Queues._load``."""
        cdef Record record
        cdef int64_t cached = 0
        cdef int64_t most = MOST_BYTES
        cdef Py_ssize_t at
        if self.stored.has_unreadable:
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

    cdef tuple first_message(self, queues, Sequences waiting, int count):
        """The first of some messages that will be sent; None if it has expired or is lost."""
        seq = waiting[0]
        if <uint64_t>seq >= FIRST_UNSTORED:
            return self.unstored.get(seq)
        cdef tuple message = self.cache.get(seq)
        if message is None:
            seqs = [each for each in waiting.first(count) if <uint64_t>each < FIRST_UNSTORED]
            self.read_ahead(queues, seqs)
            message = self.cache.get(seq) or queues._load(seq)
        return message

    cdef int granted(self, session, dict own, tuple message) except -1:
        """``Queues._granted`` for a session and its filters."""
        cdef int flags = message[3]
        cdef int granted = 0
        cdef int options
        if message[4] != BY_FILTERS:
            return flags
        for each in self.filters(message[0]):
            options = own.get((each, b""), (0,))[0]
            if options & 3 and not (
                options & NO_LOCAL and message[1] is not USUAL
                and publisher_of(message[1])[:1] == [session.name]
            ):
                granted |= options
        if not granted:
            return 0
        return (QOS_2 if granted & 2 and flags & QOS_2 else QOS_1) | (
            flags & RETAIN if granted & RETAIN_AS_PUBLISHED else 0
        )

    def take(self, queues, attachment, list run not None, int count, int64_t least_room):
        """``Queues._take_each``."""
        cdef Window window = Window(attachment, run)
        cdef QueueFields session = attachment.session
        cdef dict own = session.filters
        cdef int flags
        cdef tuple message
        try:
            while count > 0 and window.room > least_room:
                message = self.first_message(queues, session.waiting, count)
                session.cursor = session.waiting.popleft()
                count -= 1
                flags = 0 if message is None else self.granted(session, own, message)
                if flags:
                    window.launch(session.cursor, message, flags, message[4], None)
                else:
                    queues.release(session.cursor)
        finally:
            window.close(queues._records)

    def share(self, queues, QueueFields group not None, int count):
        """``Queues._share`` for a group without returned messages."""
        cdef dict free = group.free
        cdef dict windows = {}
        cdef int64_t left = MOST_BYTES
        cdef Window window
        records = queues._records
        try:
            while count > 0 and left > 0:
                if not free or not length(group.waiting):
                    return
                message = self.first_message(queues, group.waiting, count)
                count -= 1
                session = next(iter(free))
                del free[session]
                window = windows.get(session)
                if window is None:
                    window = windows[session] = Window(session.attachment, [])
                    window.options, window.identifier, _ = session.filters[group.key]
                if len(window.flights) >= window.most or window.room <= 0:
                    window.attachment.groups[group] = None
                    continue
                free[session] = records.moved[group] = None
                group.cursor = group.waiting.popleft()
                if message is None:
                    queues.release(group.cursor)
                else:
                    left -= window.hand_over(records, group, message)
            self.ready[group] = None
        finally:
            for window in windows.values():
                window.close(records)
                if window.run:
                    attachment = window.attachment
                    queues.output[attachment.server].append(("deliver", attachment.cid, window.run))

    def settle(self, queues, attachment, packet_ids, bint final):
        """``Queues._settle_each``."""
        cdef dict flights = attachment.session.flights
        cdef list garbage = queues._records.garbage
        cdef dict moved = queues._records.moved
        cdef int64_t room = 0
        cdef int64_t freed = 0
        cdef uint32_t count
        cdef tuple message
        for packet_id in packet_ids:
            flight = flights.pop(packet_id, None) if final else flights.get(packet_id)
            if flight is None:
                continue
            seq, _, _, size, group = flight
            if not final:
                flights[packet_id] = RELEASED
            if group is not None:
                (<set?>group.unsettled).discard(seq)
                moved[group] = None
            if not seq:
                continue
            room += <int64_t>size
            count = self.counts.at(seq)
            if not count:
                raise KeyError(seq)
            self.counts.put(seq, count - 1)
            if count > 1:
                continue
            if <uint64_t>seq >= FIRST_UNSTORED:
                if self.unstored.pop(seq, None) is not None:
                    queues._unstored_room += self.overhead + <int64_t>size
                continue
            garbage.append(seq)
            # Its memory is used again while the processor still has it.
            message = self.cache.pop(seq, None)
            if message is not None:
                freed += self.overhead + len(message[1]) + len(message[2])
        attachment.room += room
        queues._cached -= freed


cdef class Window:
    """Holds the fields of an attachment during a run, until ``close``."""

    cdef object attachment
    cdef dict flights
    cdef list run
    cdef int64_t room
    cdef int most, last_id, every_flag
    # of its shared subscription
    cdef int options
    cdef object identifier

    def __init__(self, attachment, run):
        self.attachment, self.flights, self.run = attachment, attachment.session.flights, run
        self.room, self.most, self.last_id = attachment.room, attachment.window, attachment.last_id

    cdef int64_t launch(self, seq, tuple message, int flags, identifier, group) except -1:
        """``Queues._launch``; return the size."""
        subject, headers, payload, _, _ = message
        cdef int64_t size = len(subject) + len(headers) + len(payload)
        cdef object packet_id = None
        while packet_id is None or packet_id in self.flights:
            self.last_id = self.last_id % 0xFFFF + 1
            packet_id = self.last_id
        self.room -= size
        self.every_flag |= flags
        self.flights[packet_id] = seq, flags, identifier, size, group
        self.run.append((packet_id, flags, identifier, subject, headers, payload))
        return size

    cdef int64_t hand_over(self, records, QueueFields group, tuple message) except -1:
        """``Queues._hand_over`` for the message at the cursor; return its size."""
        cdef object seq = group.cursor
        cdef int published = message[3]
        cdef int flags = min(published & QOS_BITS, (self.options & 3) << 1)
        if self.options & RETAIN_AS_PUBLISHED:
            flags |= published & RETAIN
        if not flags & QOS_2:
            (<set?>group.unsettled).add(seq)
            return self.launch(seq, message, flags, self.identifier, group)
        if group.name and not self.every_flag & QOS_2:
            records.together()
            records.urgent[group] = records.moved[self.attachment.session] = None
        return self.launch(seq, message, flags, self.identifier, None)

    cdef int close(self, records) except -1:
        self.attachment.room, self.attachment.last_id = self.room, self.last_id
        if self.every_flag & QOS_2:
            records.urgent[self.attachment.session] = None
        return 0


cdef inline object as_table(table):
    return table if type(table) is dict else (table,)


cdef inline bint has_name(queues) except -1:
    for queue in queues:
        if queue.name:
            return True
    return False


cdef inline bint is_offline(queue) except -1:
    """False for a group."""
    return getattr(queue, "attachment", True) is None


cdef inline uint64_t last_of(QueueFields queue) noexcept:
    return queue.waiting.items[queue.waiting.end - 1] if length(queue.waiting) else queue.cursor


cdef list publisher_of(bytes headers):
    """As in ``store/queues.py``."""
    _, mark, rest = headers.rpartition(b"\r\nNmqtt-Session:")
    return rest.split() if mark else []


cdef uint64_t number_in(bytes digits) noexcept:
    """0 if it is no number, or a very long one."""
    cdef uint64_t number = 0
    cdef char digit
    for digit in digits:
        if not c'0' <= digit <= c'9' or number >> 56:
            return 0
        number = number * 10 + (digit - c'0')
    return number


cdef inline char* write_number(char* at, uint64_t number, int size) noexcept:
    cdef int i
    for i in range(size):
        at[i] = <char>(number >> 8 * (size - 1 - i))
    return at + size


def pack_flights(dict flights not None):
    """As in ``store/records.py``."""
    cdef bytes data = PyBytes_FromStringAndSize(NULL, len(flights) * FLIGHT)
    cdef char* at = data
    for packet_id, (seq, flags, identifier, _, group) in flights.items():
        if group is None:
            at = write_number(write_number(at, packet_id, 2), seq, 8)
            at = write_number(write_number(at, flags, 1), identifier, 4)
    return data[:at - <char*>data]


def load_run(store, list seqs not None):
    """``reading.load_first``, up to a message that needs ``load``."""
    cdef StoredRecords stored = StoredRecords(store)
    cdef Record record
    cdef list messages = []
    cdef int64_t left = MOST_BYTES
    cdef Py_ssize_t at
    if stored.has_unreadable:
        return messages
    new = tuple.__new__
    stored.begin()
    try:
        for at in range(len(seqs)):
            if left <= 0 or not stored.read_among(seqs, at, &record):
                break
            left -= record.hlen + record.plen
            # the constructor of a named tuple is Python code
            messages.append(new(StoredMessage, (
                seqs[at], record.time, record.subject[:record.slen], record.headers[:record.hlen],
                (record.headers + record.hlen)[:record.plen],
            )))
    finally:
        stored.end()
    return messages


def send_new(mqtt, waiting, list done not None, bint is_persistent, bint has_identifiers, allows):
    """``Deliveries.add`` without ``ack_wait``, for the first of ``waiting`` that are no repeats.

    :param allows: ``Deliveries._is_allowed``; None if the user may get all messages.
    """
    cdef int room = mqtt.room
    cdef int by_filters = BY_FILTERS
    cdef int flags, identifier
    cdef bytes subject
    cdef tuple identifiers = ()
    send, popleft = mqtt.send, waiting.popleft
    for _ in range(len(waiting)):
        token, flags, identifier, subject, headers, payload = waiting[0]
        if room <= 0 or not subject or flags & DUP or not flags & QOS_BITS:
            return
        if identifier != by_filters:
            if allows is not None and not allows(subject):
                return
            identifiers = (identifier,) if identifier and has_identifiers else ()
        elif has_identifiers:
            identifiers = mqtt.identifiers(subject)
        popleft()
        packet_id = token if is_persistent else 0
        if send(subject, headers, payload, flags, identifiers, token, packet_id) > 0:
            room -= 1
        else:
            done.append(token)
