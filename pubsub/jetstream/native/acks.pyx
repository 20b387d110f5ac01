# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Handles plain acknowledgements: the compiled version of ``Consumer.acknowledged``.

Plain acknowledgements only confirm that a message is processed. They are collected for each
consumer until the end of the turn, or until a message arrives that Python code has to handle. So are
those that postpone messages (``-NAK``, ``+WPI``) without a confirmation; these are applied first.
"""

from twisted.logger import Logger

from libc.stdint cimport uint64_t
from libc.string cimport memcmp

from pubsub.interfaces import InternalMessage
from pubsub.jetstream.consumers.config import ACK_EXPLICIT

from pubsub.jetstream.native.answers cimport PackedAnswers
from pubsub.router.native.batches cimport Entry, MessageBatch, text_of
from pubsub.router.native.engine cimport NativeLink

_log = Logger(namespace="pubsub.jetstream.native")

cdef enum:
    # the number of digits that always fits into 64 bits
    DIGITS = 19
    # The number of plain acknowledgements after which the clock is read.
    TOGETHER = 256
    # The most messages that are postponed at once: each may need an advisory and a dead letter.
    POSTPONED = 64
    # The longest payload of these, since many long delays would take long to parse.
    LONGEST = 64
    # a result of ``take``
    POSTPONING = 2


cdef inline bint skip_zeros(const char** at, const char* end, int zeros) noexcept nogil:
    """Skip the leading zeros of a number; return whether there are exactly so many."""
    cdef const char* p = at[0]
    while p + 1 < end and p[0] == c'0' and p[1] != c'.':
        p += 1
    zeros -= <int>(p - at[0])
    at[0] = p
    return zeros == 0


cdef inline int read_number(
    const char** at, const char* end, int zeros, uint64_t* number
) noexcept nogil:
    """Read a number with its leading zeros, and the dot after it; return whether all are valid."""
    if not skip_zeros(at, end, zeros):
        return False
    cdef const char* p = at[0]
    cdef uint64_t value = 0
    cdef int digits = 0
    while p < end and c'0' <= p[0] <= c'9':
        value = value * 10 + (p[0] - c'0')
        digits += 1
        p += 1
    if digits == 0 or digits > DIGITS or p == end or p[0] != c'.':
        return False
    at[0] = p + 1
    number[0] = value
    return True


cdef inline bint postpones(const char* payload, int length) noexcept:
    """Whether a payload is ``+WPI``, or ``-NAK`` with or without a delay."""
    if length == 4 and memcmp(payload, b"+WPI", 4) == 0:
        return True
    return 4 <= length <= LONGEST and memcmp(payload, b"-NAK", 4) == 0


cdef class CompiledAcks:
    """Collects the acknowledgements of one consumer.

    :param acknowledged: handles all other acknowledgements.
    :param outlet: the client that publishes confirmations, with its link.
    :param start: the length of the common prefix of the subjects.
    """

    cdef object consumer
    cdef object acknowledged
    cdef object outlet
    cdef NativeLink link
    cdef int start
    # only set while acknowledgements are collected
    cdef list seqs
    # the argument of ``Consumer.postponed_all``, or None
    cdef list postponed
    cdef PackedAnswers confirmations
    # Messages below this sequence were delivered; 0 if Python has to handle everything.
    cdef uint64_t first_ahead
    # the pending messages, if others below that sequence wait for their keys
    cdef object pending
    # see ``OwnDeliveries``; ``own`` is None if the consumer can have no namesake
    cdef object own
    cdef int zeros[4]

    def __init__(self, consumer, acknowledged, outlet, NativeLink link not None, int start):
        self.consumer = consumer
        self.acknowledged = acknowledged
        self.outlet = outlet
        self.link = link
        self.start = start
        if start == len(consumer.answers.acks[0]):
            for at, count in enumerate(consumer.answers.own.zeros[:4]):
                self.zeros[at] = count

    def __call__(self, message):
        return self.acknowledged(message)

    cdef int begin(self) except -1:
        """Start to collect acknowledgements."""
        config = self.consumer.config
        self.seqs = []
        self.confirmations = None
        self.first_ahead = 0
        if config.ack_policy == ACK_EXPLICIT and not config.sample_freq:
            self.first_ahead = self.consumer.sender.cursor.seq
        keys = self.consumer.sender.keys
        self.pending = None if keys is None else keys.deliveries
        own = self.consumer.answers.own
        self.own = own if own.namesakes.are_possible else None
        return 0

    cdef bint is_own(self, object seq, const char* at, const char* end) except -1:
        """Whether the last two numbers of a subject are those of a recent delivery."""
        cdef uint64_t time = 0
        cdef dict times = self.own.times
        if not (read_number(&at, end, 0, &time) and skip_zeros(&at, end, self.zeros[3])):
            return False
        known = None if times is None else times.get(seq)
        if known is None:
            times = self.own.older
            known = None if times is None else times.get(seq)
        return known is not None and known == time

    cdef int take(self, Entry* entry) except -1:
        """Collect an acknowledgement if possible; return false, true or ``POSTPONING``."""
        cdef const char* subject = text_of(entry) + entry.sid_len
        cdef const char* reply = subject + entry.slen
        cdef const char* payload = reply + entry.rlen + entry.hlen
        cdef const char* at = subject + self.start
        cdef uint64_t count = 0
        cdef uint64_t seq = 0
        cdef uint64_t consumer_seq = 0
        cdef bint is_plain = not entry.plen or (entry.plen == 4 and not memcmp(payload, b"+ACK", 4))
        if not is_plain and (entry.rlen or not postpones(payload, entry.plen)):
            return False
        if not (
            read_number(&at, reply, self.zeros[0], &count)
            and read_number(&at, reply, self.zeros[1], &seq)
            and read_number(&at, reply, self.zeros[2], &consumer_seq)
        ):
            return False
        if seq == 0 or seq >= self.first_ahead:
            return False
        cdef object number = seq
        if self.pending is not None and number not in self.pending:
            return False
        if self.own is not None and not self.is_own(number, at, reply):
            return False
        if not is_plain:
            return self.postpone(payload[:entry.plen], (number, consumer_seq, count))
        self.seqs.append(number)
        if entry.rlen:
            if self.confirmations is None:
                self.confirmations = PackedAnswers(self.outlet, self.link, b"")
            self.confirmations.add(reply, entry.rlen, 0, NULL, 0)
        return True

    cdef int postpone(self, bytes payload, tuple delivery) except -1:
        """The rest of ``take`` for a ``-NAK`` or ``+WPI``."""
        # it must not overtake an acknowledgement of the same message
        if len(self.seqs) > TOGETHER or delivery[0] in self.seqs:
            return False
        if self.postponed is None:
            self.postponed = []
        if not self.postponed or self.postponed[len(self.postponed) - 1][0] != payload:
            self.postponed.append((payload, []))
        self.postponed[len(self.postponed) - 1][1].append(delivery)
        return POSTPONING

    cdef int end(self) except -1:
        """Pass the collected acknowledgements to the consumer."""
        cdef list seqs = self.seqs
        cdef list postponed = self.postponed
        self.seqs = self.postponed = self.pending = None
        try:
            if postponed:
                self.consumer.postponed_all(postponed)
            if seqs:
                self.consumer.acknowledged_all(seqs, self.confirmations)
        except Exception:
            _log.failure("A consumer failed on acknowledgements")
        return 0


def dispatch(
    MessageBatch messages not None, dict callbacks not None, deliver, seconds, double end,
    dict pulls not None, requests, Py_ssize_t most,
):
    """Pass the first messages of a batch to the consumers of an account, and remove them from it.

    :param callbacks: the callbacks by the sid of their subscription.
    :param deliver: called with the sid and the message if compiled code cannot handle it.
    :param seconds: returns the time, and ``end`` is when to stop.
    :param pulls: has the sids of pull requests. These are only added to ``requests`` with their
        sids, up to ``most`` of them.
    :return: work that the next message has to wait for; ``None`` if there is none.
    """
    cdef Entry* entry
    cdef int plain = 0
    cdef int postponed = 0
    cdef int taken
    cdef bint is_pull = False
    cdef bytes sid = None
    cdef CompiledAcks acks = None
    cdef list collecting = []
    while messages.count:
        entry = <Entry*>(messages.data + messages.start)
        messages.skip(entry)
        if sid is None or len(sid) != entry.sid_len or memcmp(
            <const char*>sid, text_of(entry), entry.sid_len
        ):
            sid = (text_of(entry))[:entry.sid_len]
            callback = callbacks.get(sid)
            acks = callback if type(callback) is CompiledAcks else None
            is_pull = sid in pulls
        if is_pull:
            requests.append((sid, message_of(entry)))
            if len(requests) >= most:
                break
            continue
        if acks is not None:
            if acks.seqs is None:
                acks.begin()
                collecting.append(acks)
            taken = acks.take(entry)
            if taken == POSTPONING:
                postponed += 1
                if postponed % POSTPONED == 0:
                    end_all(collecting)
                    sid = None
                    if seconds() >= end:
                        break
                continue
            if taken:
                plain += 1
                if plain % TOGETHER == 0 and seconds() >= end:
                    break
                continue
        end_all(collecting)
        work = deliver(sid, message_of(entry))
        if work is not None:
            return work
        if seconds() >= end:
            break
        # The callback may have removed the subscription.
        sid = None
    end_all(collecting)


cdef int end_all(list collecting) except -1:
    cdef CompiledAcks acks
    for acks in collecting:
        acks.end()
    collecting.clear()
    return 0


cdef object message_of(Entry* entry):
    """Convert a message for Python code."""
    cdef const char* subject = text_of(entry) + entry.sid_len
    cdef const char* reply = subject + entry.slen
    cdef const char* headers = reply + entry.rlen
    cdef const char* payload = headers + entry.hlen
    # the constructor of a named tuple is Python code
    return tuple.__new__(InternalMessage, (
        subject[:entry.slen], reply[:entry.rlen], headers[:entry.hlen], payload[:entry.plen]
    ))
