# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Delivers many messages of a stream at once: the compiled version of ``Sender._send``.

A *run* ends when anything but the next message is due: then Python code continues. No other Python
code may run during a run. So if a subscriber is in this process, its run has only one message,
unless it gets its messages in batches, as streams do.
"""

from libc.stdint cimport UINT64_MAX, int64_t, uint64_t
from libc.string cimport memcpy, memset

from pubsub.jetstream.native.index_parts cimport BLOCK
from pubsub.jetstream.native.records cimport Record
from pubsub.jetstream.native.stored cimport StoredRecords
from pubsub.router.native.backpressure cimport is_congested
from pubsub.router.native.batches cimport MessageBatch
from pubsub.router.native.deferred_free cimport enter_delivery, exit_delivery
from pubsub.router.native.delivery cimport deliver_to_one, publish
from pubsub.router.native.engine cimport NativeLink
from pubsub.router.native.index cimport members
from pubsub.router.native.matching cimport peek, state_of
from pubsub.router.native.message cimport init_message
from pubsub.router.native.text cimport has_line_break, write_number
from pubsub.router.native.types cimport (
    BATCHED, CALLED_BACK, COUNTED, ORDINARY, REMOTE, REMOTE_SAME_ACCOUNT, SERVER, Account, Conn,
    Core, Message, Result, Sub,
)

cdef enum:
    # The number of missing messages that a run may skip before it ends.
    PASSED = 65536
    # The waiting bytes at which a stream that stores the deliveries gets no more for now.
    MAX_UNSTORED = 2097152
    # The bytes of a run for a congested connection: enough for the router to report the consumer.
    SHORT_RUN = 65536
    # Bits of the result of ``survey``; see the attributes of ``CompiledDelivery``.
    FULL = 1
    CONGESTED = 2
    # The router counts the work of larger messages.
    SMALL = 4096
    # The most deliveries of a run, to all subscribers together.
    DELIVERIES = 131072
    # room for five numbers, their leading zeros, and the dots between them
    NUMBERS = 105 + 4 * 31
    # The bytes of payloads that a run of ``headers_only`` may read without sending them.
    OMITTED = 1048576
    # How many sequences a run first asks its cursor for. It may end early, so it doubles that.
    PORTION = 32
    # The mean distance of sequences from which on a run reads only near its messages.
    APART = 4
    # Each block of the index may have to be decompressed. After so many, a run asks its cursor for
    # no further sequences; after the second number, it also leaves those that it has.
    BLOCKS = 8
    MOST_BLOCKS = 40

cdef bytes FIRST_LINE = b"NATS/1.0\r\n"
cdef bytes SIZE_FIELD = b"Nats-Msg-Size: "


cdef inline bint may_run_python(Sub* sub) noexcept:
    """Whether a delivery to this subscription can run Python code that uses streams."""
    return sub.conn == NULL or (sub.conn.capabilities & (CALLED_BACK | BATCHED)) == CALLED_BACK or (
        sub.role != ORDINARY and sub.role != REMOTE and sub.role != REMOTE_SAME_ACCOUNT
    )


cdef inline char* pad(bytes zeros, char* at, int number) noexcept:
    """Write the leading zeros of one number of an ack subject; return their end."""
    if zeros is None or number >= len(zeros):
        return at
    cdef int count = (<const char*>zeros)[number] & 31
    memset(at, c'0', count)
    return at + count


cdef inline int state_of_queue(Conn* conn) noexcept:
    """FULL, CONGESTED or 0."""
    cdef MessageBatch batch
    if not conn.capabilities & BATCHED:
        return CONGESTED if is_congested(conn, conn.pending) else 0
    batch = <MessageBatch>conn.batch
    return FULL if batch is not None and batch.end - batch.start > MAX_UNSTORED else 0


cdef int survey(Account* account, bytes target, size_t* most_messages, Sub** only) except -1:
    """The combined states of the queues of all subscribers to a subject.

    :param most_messages: lowered to the length that a run may have. This is 1 if a subscriber is in
        this process, or behind an import, or if matching takes long.
    :param only: set to the subscription if there is no other one, else to NULL. It is valid while
        ``state_of`` the account is the same.
    """
    cdef Result* result
    cdef Sub** subs
    cdef size_t i
    cdef size_t group
    cdef size_t place
    cdef int states = 0
    enter_delivery(account.core)
    try:
        result = peek(account, target, <int>len(target))
        only[0] = NULL
        if result == NULL:
            most_messages[0] = 1
            return 0
        subs = members(result)
        if (
            result.plain == 1 and result.groups == 0 and not result.remote
            and account.mapped_replies == NULL and subs[0].role == ORDINARY
        ):
            only[0] = subs[0]
        for i in range(result.plain):
            if may_run_python(subs[i]):
                most_messages[0] = 1
            else:
                states |= state_of_queue(subs[i].conn)
        place = result.plain
        for group in range(result.groups):
            for i in range((<size_t*>subs)[place]):
                if may_run_python(subs[place + 1 + i]):
                    most_messages[0] = 1
                else:
                    states |= state_of_queue(subs[place + 1 + i].conn)
            place += 1 + (<size_t*>subs)[place]
        most_messages[0] = min(most_messages[0], 1 + DELIVERIES // (1 + place))
        return states
    finally:
        exit_delivery(account.core)


cdef class Delivered:
    """The sequences of a run. They are objects only if some are missing in between."""

    cdef Py_ssize_t count
    cdef uint64_t first
    cdef uint64_t last
    cdef list each

    cdef int add(self, uint64_t seq) except -1:
        """Add a sequence."""
        if self.count == 0:
            self.first = seq
        elif self.each is None and seq != self.last + 1:
            self.each = list(range(self.first, self.last + 1))
        if self.each is not None:
            self.each.append(seq)
        self.last = seq
        self.count += 1
        return 0

    cdef object sequences(self):
        """The sequences in their order."""
        if self.each is not None:
            return self.each
        return range(self.first, self.last + 1) if self.count else ()


cdef class CompiledDelivery:
    """Delivers the messages of a stream to one consumer.

    :param store: the store of the stream.
    :param outlet: the client that publishes in the account.
    :param link: the link of that client.
    :param headers_only: whether a header with its size replaces each payload.
    :param answers: the AnswerSubjects of the consumer.
    :ivar full: whether the last run was empty, because a stream that stores the deliveries is
        behind. A stream requests no holds.
    :ivar congested: whether the last run was short, because a connection may request a hold.
    """

    cdef StoredRecords stored
    cdef object outlet
    cdef NativeLink link
    cdef readonly bint full
    cdef readonly bint congested
    # with ``headers_only``: the headers of the current message, and the bytes of the run's payloads
    cdef bytearray headers
    cdef size_t omitted
    # the cursor, which finds the messages up to ``listed``; those that it has found, and the next
    cdef object cursor
    cdef uint64_t listed
    cdef list found
    cdef Py_ssize_t at
    # whether the current message is one of these, and they are far apart
    cdef bint apart
    # the state of the current run, with the prefix of the reply subjects
    cdef bytes head
    cdef uint64_t consumer_seq
    cdef uint64_t times
    cdef int64_t left
    cdef bytearray reply
    # the only subscription to the only target, if known, and the state of the account then
    cdef Sub* only
    cdef uint64_t state
    # the time of the last message, which most messages share with others, and its digits
    cdef uint64_t time
    cdef char digits[20]
    cdef int digit_count
    # see ``OwnDeliveries``; the last two are None if they are not used
    cdef object answers
    cdef bytes zeros
    cdef dict own_times

    def __init__(self, store, outlet, NativeLink link not None, bint headers_only, answers):
        self.answers = answers
        self.stored = StoredRecords(store)
        self.outlet = outlet
        self.link = link
        self.reply = bytearray()
        self.headers = bytearray() if headers_only else None

    def run(
        self, cursor, uint64_t seq, uint64_t visible, uint64_t consumer_seq, list targets,
        Py_ssize_t most, int64_t credit, bytes head not None, list chosen=None,
        int64_t passed=0, list counts=None,
    ):
        """Deliver messages to the targets in rotation.

        :param cursor: the cursor of the consumer, which this method moves.
        :param seq: the first message, which must exist.
        :param visible: the last sequence that may be delivered.
        :param consumer_seq: the consumer sequence of the last delivery.
        :param most: the maximum number of messages.
        :param credit: the maximum number of bytes; the message that exceeds it is still delivered.
        :param head: the prefix of the reply subjects.
        :param chosen: the messages to deliver, from ``seq`` on and in any order, instead of those
            of the cursor, which then does not move.
        :param passed: the number of undelivered messages that the cursor does not count.
        :param counts: if ``chosen`` are delivered again, the number of each one's delivery.
        :return: the sequences, and the total bytes of subjects, headers, and payloads.
        """
        cdef Delivered done = Delivered()
        cdef Py_ssize_t count = len(targets)
        cdef int64_t size
        cdef int64_t total = 0
        cdef int blocks = 0
        cdef Core* core = self.link.conn.core
        most = min(most, <Py_ssize_t>self.longest_run(targets))
        if self.full:
            return (), 0
        if self.congested:
            credit = min(credit, <int64_t>SHORT_RUN)
        self.head = head
        self.begin(cursor, seq, consumer_seq)
        if chosen is not None:
            self.found, self.listed, self.apart = chosen, UINT64_MAX, False
            self.left += passed
            most = min(most, len(chosen))
        if counts is not None:
            most = min(most, len(counts))
        # ``only`` stays valid during the run
        enter_delivery(core)
        try:
            while seq and most > 0 and total <= credit and self.omitted <= OMITTED:
                if counts is not None:
                    self.times = counts[done.count]
                    # the message is none of those that are left
                    self.left += 1
                size = self.deliver(seq, <bytes>targets[done.count % count], most)
                if size == 0:
                    break
                total += size
                most -= 1
                self.left -= 1
                self.consumer_seq += 1
                blocks += seq // BLOCK != done.last // BLOCK
                done.add(seq)
                if blocks >= BLOCKS and (blocks >= MOST_BLOCKS or self.at == len(self.found)):
                    break
                if seq >= visible and chosen is None:
                    break
                if most:
                    seq = self.next_after(seq, visible, min(most, done.count + PORTION))
        finally:
            exit_delivery(core)
            self.stored.end()
            self.cursor = self.found = self.own_times = None
            if done.count:
                self.outlet.flush_later()
            if done.count and chosen is None:
                cursor.seq = done.last + 1
                cursor.left = max(self.left, 0)
        return done.sequences(), total

    cdef size_t longest_run(self, list targets) except 0:
        """The number of messages that the subscribers allow in a run; also note their states."""
        cdef size_t most = DELIVERIES
        cdef int states = 0
        for target in targets:
            states |= survey(self.link.conn.account, target, &most, &self.only)
        self.full, self.congested = states & FULL != 0, states & CONGESTED != 0
        self.end_survey(targets)
        return most

    cdef int end_survey(self, list targets) noexcept:
        """Keep the only subscription only if messages go straight to it."""
        cdef Conn* conn = &self.link.conn
        self.state = state_of(conn.account)
        if len(targets) != 1 or conn.closed or conn.capabilities & (COUNTED | SERVER):
            self.only = NULL
        return 0

    cdef int begin(self, cursor, uint64_t seq, uint64_t consumer_seq) except -1:
        own = self.answers.own
        if own is not None:
            self.own_times = own.times
            self.zeros = (own.zeros and self.answers.zeros) or None
        self.stored.begin()
        self.consumer_seq = consumer_seq
        self.times = 1
        self.left = cursor.left
        self.cursor = cursor
        self.listed = 0 if cursor.lasts is None else cursor.lasts.end
        if cursor.selected is not None:
            self.listed = UINT64_MAX
        self.found = [seq]
        self.at = 1
        self.apart = seq <= self.listed
        self.omitted = 0
        return 0

    cdef uint64_t next_after(self, uint64_t seq, uint64_t visible, Py_ssize_t portion) except? 0:
        """The next message for this consumer; 0 if there is none within the search limit.

        :param portion: the number of messages to ask the cursor for.
        """
        cdef uint64_t end = min(visible, seq + PASSED)
        if seq < self.listed:
            if self.at == len(self.found):
                self.found = self.cursor.upcoming(portion, seq + 1)
                self.at = 0
                if not self.found:
                    return 0
                self.apart = self.found[len(self.found) - 1] - seq >= APART * len(self.found)
            seq = self.found[self.at]
            self.at += 1
            return seq if seq <= visible else 0
        self.apart = False
        return self.stored.first_between(seq + 1, end)

    cdef int64_t deliver(
        self, uint64_t seq, bytes target, size_t messages
    ) except -1:
        """Deliver a message; return its size in bytes, 0 if it could not be delivered."""
        cdef Message m
        cdef Record record
        cdef char digits[48]
        cdef int rlen
        if self.apart:
            if not self.stored.read_among(self.found, self.at - 1, &record):
                return 0
        elif not self.stored.read(seq, messages, &record):
            return 0
        if has_line_break(record.subject, record.slen):
            # Python code escapes it
            return 0
        if self.headers is not None:
            self.omit_payload(&record)
        init_message(&m, NULL)
        rlen = self.write_reply(&record)
        if self.own_times is not None:
            self.own_times[seq] = record.time
        m.payload = record.headers
        m.size = record.hlen + record.plen
        if record.hlen:
            m.hdr = record.hlen
            m.hdb = digits
            m.hdb_len = write_number(digits, record.hlen)
        m.szb = digits + 24
        m.szb_len = write_number(digits + 24, m.size)
        if not self.send(&m, &record, target, rlen):
            return 0
        return rlen + record.slen + m.size

    cdef int omit_payload(self, Record* record) except -1:
        """Replace the payload of a record by a header with its size, as ``add_headers`` does."""
        cdef const char* before = record.headers
        cdef size_t size = max(record.hlen - 2, 0)
        if record.hlen == 0:
            before = FIRST_LINE
            size = len(FIRST_LINE)
        if <size_t>len(self.headers) < size + len(SIZE_FIELD) + NUMBERS:
            self.headers = bytearray(size + len(SIZE_FIELD) + NUMBERS)
        cdef char* start = self.headers
        memcpy(start, before, size)
        memcpy(start + size, <const char*>SIZE_FIELD, len(SIZE_FIELD))
        size += len(SIZE_FIELD)
        size += write_number(start + size, record.plen)
        # the last line break follows the message, as the router requires
        memcpy(start + size, b"\r\n\r\n\r\n", 6)
        self.omitted += record.plen
        record.headers = start
        record.hlen = <int>size + 4
        record.plen = 0
        return 0

    cdef int send(self, Message* m, Record* record, bytes target, int rlen) except -1:
        """Publish a message; the number of deliveries.

        :param rlen: the length of the ack subject in ``reply``.
        """
        cdef Conn* conn = &self.link.conn
        m.reply = self.reply
        if (
            self.only == NULL or self.state != state_of(conn.account) or m.size > SMALL
            or conn.account.behind
        ):
            m.subject = target
            m.slen = <int>len(target)
            m.rlen = rlen + 1 + record.slen
            return publish(conn, m, False)
        # The same as ``publish`` does with a subject that it has just looked up.
        m.subject = record.subject
        m.slen = record.slen
        m.rlen = rlen
        conn.in_msgs += 1
        conn.in_bytes += m.size
        conn.active = True
        conn.account.matches += 1
        conn.account.hits += 1
        return deliver_to_one(conn.core, conn, self.only, m)

    cdef int write_reply(self, Record* record) except -1:
        """Write the ack subject, an ``@``, and the original subject, which clients see.

        :return: the length of the ack subject.
        """
        cdef size_t head = len(self.head)
        if <size_t>len(self.reply) < head + NUMBERS + record.slen:
            self.reply = bytearray(2 * (head + NUMBERS + record.slen))
        cdef char* start = self.reply
        cdef char* at = start + head
        if record.time != self.time or self.digit_count == 0:
            self.time = record.time
            self.digit_count = write_number(self.digits, record.time)
        memcpy(start, <const char*>self.head, head)
        at = pad(self.zeros, at, 0)
        if self.times == 1:
            at[0] = c'1'
            at += 1
        else:
            at += write_number(at, self.times)
        at[0] = c'.'
        at = pad(self.zeros, at + 1, 1)
        at += write_number(at, record.seq)
        at[0] = c'.'
        at = pad(self.zeros, at + 1, 2)
        at += write_number(at, self.consumer_seq + 1)
        at[0] = c'.'
        at += 1
        memcpy(at, self.digits, self.digit_count)
        at += self.digit_count
        at[0] = c'.'
        at = pad(self.zeros, at + 1, 3)
        at += write_number(at, max(self.left - 1, 0))
        at[0] = c'@'
        memcpy(at + 1, record.subject, record.slen)
        return <int>(at - start)
