# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Stores the messages of a turn: the compiled version of ``Intake.store`` for ordinary messages.

An ordinary message only has to be appended to the stream. ``Intake`` handles the others: those with
unusual headers, and those that exceed a limit. Both use the same index and the same log. A *run* is
a sequence of ordinary messages; during a run, this object holds some fields of the index and the
log.

Limits and rollups remove messages only at the end of a run. So a message that depends on the last
one of its subject needs a new run if that one may have to go.

This is one file because all steps of a run share those fields, without a call between modules.
"""

from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.fields import render_moment
from pubsub.jetstream.streams.config import INTEREST, NEW
from pubsub.jetstream.streams.headers import MSG_ID, read_ttl
from pubsub.jetstream.streams.schedules import first_firing, is_target

from cpython.bytearray cimport PyByteArray_AS_STRING, PyByteArray_Resize
from cpython.list cimport PyList_GET_SIZE
from libc.stdint cimport int64_t, uint32_t, uint64_t
from libc.string cimport memchr, memcmp, memcpy, memset

from pubsub.jetstream.native.answers cimport PackedAnswers
from pubsub.jetstream.native.atomic_batches cimport AtomicTail
from pubsub.jetstream.native.fast_batches cimport FastTail, is_fast
from pubsub.jetstream.native.headers cimport Wishes, read_wishes
from pubsub.jetstream.native.id_table cimport IdTable
from pubsub.jetstream.native.index_tail cimport IndexTail, memory_bound
from pubsub.jetstream.native.log_tail cimport LogTail, MemoryTail
from pubsub.jetstream.native.prefixes cimport PrefixTable
from pubsub.jetstream.native.records cimport UNCOUNTED, Record
from pubsub.jetstream.native.republishing cimport RepublishedMessages
from pubsub.jetstream.native.subjects cimport Subject, SubjectTable
from pubsub.router.native.batches cimport Entry, MessageBatch, text_of
from pubsub.router.native.engine cimport NativeLink

cdef enum:
    # as in ``streams/headers.py``
    LARGEST = 33554432
    MAX_HEADERS = 65535
    # the maximum length that a record can store
    MAX_SUBJECT = 65535
    # The number of messages whose subjects are loaded together.
    AHEAD = 16
    # The number of ordinary messages after which the clock is read.
    TOGETHER = 256
    # The most messages of a run with a quota: ``Retention`` removes as many at once.
    TRIMMED = 1024
    # the maximum size of a buffer that each stream keeps
    KEPT = 65536
    # The most messages that an ordinary rollup replaces. A bucket keeps at most 64 for a key.
    REPLACED = 64
    # The most counters whose totals are cached: 1 MiB.
    COUNTERS = 65536
    # A TTL of up to this many characters is parsed in microseconds.
    SHORT_TTL = 12

# the maximum number of subjects of which the conversion or the interest is remembered
REMEMBERED = 100_000
# Any increment of ``Wishes`` can be added to a total up to this one without an overflow.
cdef int64_t LARGEST_TOTAL = 8_000_000_000_000_000_000
cdef bytes ROLLUP_END = b"Nats-Rollup: sub\r\n\r\n"


# The total in the message with a sequence. It needs no update when that message is removed.
cdef struct Total:
    uint64_t seq
    int64_t value


# Whether a stream exceeds ``max_bytes``; that or ``max_msgs``; and ``max_msgs_per_subject``.
cdef struct Reached:
    bint size
    bint any
    bint of_subject


cdef inline dict given_of(message):
    """The instructions in the headers of a ``WaitingMessage``, which is a tuple of four."""
    return (<tuple>message)[3]


cdef inline bint has_effects(Wishes* wishes) noexcept:
    """Whether the headers have more than conditions, an id and a batch."""
    return (
        wishes.rolls_up or wishes.has_increment or wishes.ttl.length or wishes.schedule.length
        or wishes.target.length or wishes.is_marker
    )


cdef inline bint is_storable(Record* record) noexcept:
    return (
        <size_t>record.slen + record.hlen + record.plen <= LARGEST
        and record.slen <= MAX_SUBJECT and record.hlen <= MAX_HEADERS
    )


cdef class CompiledIntake:
    """Stores the messages of one stream, in files or in memory.

    :param intake: handles all other messages.
    :param stream: the StreamContext.
    :param link: the link of the client that publishes the answers.
    :param head: the start of the answer for a stored message.
    """

    cdef object intake
    cdef object stream
    cdef object store
    cdef NativeLink link
    cdef bytes head
    cdef IndexTail index
    cdef LogTail log
    cdef bint running
    # the last sequence before the run
    cdef uint64_t before
    # when the messages arrived
    cdef uint64_t now
    # limits; -1 stands for no limit
    cdef int64_t max_msg_size
    cdef int64_t max_msgs
    cdef int64_t max_bytes
    cdef int64_t max_msgs_per_subject
    # the size of the stream above which the intake has to check the limits of the account
    cdef int64_t ceiling
    # the bytes up to that at the start of the turn
    cdef int64_t free_space
    # the memory that messages may still take in this turn; the intake checks those that need more
    cdef int64_t free_memory
    cdef bint in_memory
    # the ids of recent messages, None until a message of the turn has one; and whether any count
    cdef IdTable known_ids
    cdef bint has_window
    # whether new messages are discarded at a limit of the stream, instead of old ones
    cdef bint refuses
    # whether they are discarded at ``max_msgs_per_subject``, instead of replacing the oldest one
    cdef bint refuses_each
    # subjects that exceed their limit after the run, and whether the stream may exceed one
    cdef dict crowded
    cdef bint full
    # the PrefixQuota, or None; and during a run its table, unless that is incomplete
    cdef object quota
    cdef PrefixTable prefixes
    # whether rollups are allowed, and the subjects of those whose earlier messages the run removes
    cdef bint allows_rollups
    cdef dict rolled
    # converts subjects, None if they are stored as published; and the converted ones
    cdef object transform
    cdef dict converted
    # the converted subject of the current message
    cdef bytes subject
    # publishes messages again, None if that is not configured; and those of the run
    cdef object republisher
    cdef RepublishedMessages again
    # With the retention ``interest``: subjects that consumers select, else None. That holds while
    # ``selection`` is the same as that of the stream.
    cdef set wanted
    cdef object selection
    # the hashes of the subjects of the next messages
    cdef uint32_t hashes[AHEAD]
    cdef FastTail batches
    cdef AtomicTail waiting
    # the headers and the payload of a message that is changed, or belongs to an atomic batch
    cdef bytearray text
    # whether messages can be schedules
    cdef bint scheduled
    cdef object schedules
    # the sequences and first times of the run's schedules, by subject
    cdef dict planned
    # the first times of the patterns in this turn, and its valid targets
    cdef dict firings
    cdef set targets
    # whether Python code has parsed a header since the clock was read, which can take long
    cdef bint has_parsed
    # the shortest TTL that is stored unchanged, None if TTLs are not allowed
    cdef object shortest_ttl
    # the sequences and TTLs of the run's messages that have one
    cdef list ttls
    # a ``Total`` for each slot of the subject table; None unless the messages are counters
    cdef bytearray totals
    # the total of the current message
    cdef int64_t total
    # the id of the last message of the run
    cdef bytes last_id
    cdef bytes name

    def __init__(self, intake, stream, NativeLink link not None, bytes head not None):
        config = stream.config
        self.intake = intake
        self.stream = stream
        self.store = stream.store
        self.link = link
        self.head = head
        self.name = config.name.encode()
        self.refuses = config.discard == NEW
        self.refuses_each = self.refuses and config.discard_new_per_subject
        self.crowded = {}
        self.quota = stream.quota
        self.allows_rollups = config.allow_rollup_hdrs and not config.deny_purge
        self.rolled = {}
        self.index = IndexTail()
        self.in_memory = not hasattr(self.store, "log")
        self.log = MemoryTail() if self.in_memory else LogTail()
        self.max_msg_size = config.max_msg_size
        self.max_msgs = config.max_msgs or -1
        self.max_bytes = config.max_bytes or -1
        self.max_msgs_per_subject = config.max_msgs_per_subject or -1
        self.transform = intake.transform
        self.converted = {}
        self.republisher = intake.republisher
        self.wanted = set() if config.retention == INTEREST else None
        self.batches = FastTail(intake.fast_batches)
        self.waiting = AtomicTail(intake.atomic_batches, stream.account.open_batches)
        self.text = bytearray()
        self.scheduled = config.allow_msg_schedules
        self.planned = {}
        self.firings = {}
        self.targets = set()
        self.shortest_ttl = intake.expiry.shortest_ttl if config.allow_msg_ttl else None
        self.ttls = []
        self.totals = bytearray() if config.allow_msg_counter else None

    def store_all(self, MessageBatch messages not None, uint64_t now, double end):
        """Store the first messages of a batch, and remove them from it.

        :param now: nanoseconds since 1970.
        :param end: when to stop, in seconds of the reactor's clock.
        :return: the answers, to send when the messages are durable.
        """
        cdef PackedAnswers answers = PackedAnswers(self.stream.outlet, self.link, self.head)
        cdef const char* reply
        cdef const char* at
        cdef const char* last = messages.data + messages.end
        cdef const char* ahead = messages.data + messages.start
        cdef Entry* entry
        cdef bytes text
        cdef int number = 0
        cdef int stored = 0
        cdef bint fast
        seconds = self.stream.clock.seconds
        self.now = now
        self.batches.time = self.waiting.time = now
        self.load_state()
        try:
            while messages.count:
                at = messages.data + messages.start
                if at == ahead:
                    ahead = self.look_ahead(at, last)
                    number = 0
                entry = <Entry*>at
                messages.skip(entry)
                reply = text_of(entry) + entry.sid_len + entry.slen
                number += 1
                fast = is_fast(reply, entry.rlen)
                if (not fast or self.batches.follows(reply, entry.rlen)) and self.append(
                    entry, last - at, self.hashes[number - 1], fast
                ):
                    if fast:
                        self.batches.stored(self.index.last_seq)
                    elif entry.rlen:
                        self.acknowledge(answers, reply, entry.rlen)
                    if self.full and (
                        self.max_msgs_per_subject >= 0 or self.republisher is not None
                        or self.quota is not None
                    ):
                        # The order of both limits determines which messages to remove, and a
                        # republished message names the previous one of its subject.
                        self.end_run()
                    stored += 1
                    if stored % TOGETHER == 0 or self.has_parsed:
                        self.has_parsed = False
                        if seconds() >= end:
                            break
                else:
                    self.end_run()
                    self.batches.release()
                    self.waiting.release()
                    text = self.leave_to_intake(entry)
                    self.free_memory = self.stream.memory.free_bytes(in_memory=True)
                    if entry.rlen and text:
                        answers.add(reply, entry.rlen, 0, text, len(text))
                    if self.intake.held is not None or seconds() >= end:
                        break
        finally:
            self.end_run()
            self.batches.release()
            self.waiting.release()
            self.end_turn()
        return answers

    def store_markers(self, list subjects not None, bytes headers not None, uint64_t now):
        """Store a delete marker on each subject, up to the first that is not ordinary; return the
        number of stored ones."""
        cdef Py_ssize_t count = 0
        cdef Record record
        cdef Wishes wishes
        self.now = now
        self.load_state()
        try:
            for subject in subjects:
                if not (
                    self.load((subject, headers, b""), &record) and self.fits(&record)
                    and read_wishes(headers, record.hlen, &wishes)
                    and self.append_record(&record, &wishes, record.hlen, 0, False)
                ):
                    break
                count += 1
        finally:
            self.end_run()
            self.end_turn()
        return count

    cdef int acknowledge(self, PackedAnswers answers, const char* reply, int length) except -1:
        """Add the answer for the last message."""
        if self.totals is None:
            return answers.add(reply, length, self.index.last_seq, NULL, 0)
        cdef bytes text = b'%b%d,"val":"%d"}' % (self.head, self.index.last_seq, self.total)
        return answers.add(reply, length, 0, text, len(text))

    cdef int end_turn(self) except -1:
        """Drop what is valid or useful only in this turn."""
        self.forget_duplicates()
        self.firings.clear()
        self.targets.clear()
        if len(self.text) > KEPT:
            self.text = bytearray()
        return 0

    cdef int load_state(self) except -1:
        """Read what may have changed since the last turn."""
        self.ceiling = self.intake.space.ceiling()
        self.free_space = self.ceiling - <int64_t>self.stream.counted
        self.free_memory = self.stream.memory.free_bytes(in_memory=True)
        if self.scheduled:
            self.schedules = self.intake.scheduler.subjects
        if self.wanted is not None and self.selection != self.stream.selection:
            self.wanted.clear()
            self.selection = self.stream.selection
        return 0

    cdef const char* look_ahead(self, const char* at, const char* end) except NULL:
        """Load what the index has about the subjects of the next messages; return their end."""
        cdef SubjectTable subjects = self.index.subjects
        cdef Entry* entry
        cdef int count = 0
        cdef int i
        while at < end and count < AHEAD:
            entry = <Entry*>at
            at += entry.size
            self.hashes[count] = 0 if subjects is None else subjects.expect(
                text_of(entry) + entry.sid_len, entry.slen
            )
            count += 1
        if count and self.hashes[0]:
            for i in range(count):
                subjects.load_state(self.hashes[i])
            for i in range(count):
                subjects.load_text(self.hashes[i])
        return at

    cdef bytes leave_to_intake(self, Entry* entry):
        """Let the intake store a message; return the answer to its publisher."""
        cdef const char* subject = text_of(entry) + entry.sid_len
        cdef const char* reply = subject + entry.slen
        cdef const char* headers = reply + entry.rlen
        self.forget_duplicates()
        return self.intake.answer(
            subject[:entry.slen], reply[:entry.rlen], headers[:entry.hlen],
            (headers + entry.hlen)[:entry.plen], self.now,
        )

    cdef int begin_run(self, size_t expected) except -1:
        """Load the fields of the index and the log."""
        if self.quota is not None:
            self.prefixes = self.quota.index.table()
        self.log.begin(self.store, expected)
        self.index.begin(self.store._index)
        self.before = self.index.last_seq
        self.last_id = b""
        self.full = False
        self.running = True
        if self.republisher is not None:
            self.again = RepublishedMessages(
                self.republisher, self.link, self.stream.outlet, self.name,
                render_moment(self.now).encode(),
            )
        return 0

    cdef int end_run(self) except -1:
        """Write the fields back to the index and the log."""
        if self.running:
            self.write_back()
            self.finish_run()
        return 0

    cdef int write_back(self) except -1:
        self.running = False
        self.log.end()
        self.index.end()
        return 0

    cdef int finish_run(self) except -1:
        """Apply the limits to the stored messages, and publish them again if that is configured."""
        if self.index.last_seq != self.before:
            self.store.last_time = self.now
            crowded = self.crowded
            self.crowded = {}
            rolled = None
            if self.rolled:
                rolled, self.rolled = self.rolled, {}
            if self.ttls:
                ttls, self.ttls = self.ttls, []
                self.intake.expiry.add_all(ttls, self.now)
            if self.planned:
                planned, self.planned = self.planned, {}
                self.intake.scheduler.set_all(planned)
            self.intake.run_stored(self.last_id, crowded, self.full or self.exceeds_quota())
            if rolled is not None:
                # that module needs to know whether this one can be imported
                from pubsub.jetstream.streams.removal import keep_last
                keep_last(self.stream, rolled)
        if self.again:
            self.stream.commits.changed()
            self.stream.commits.after(self.again.send)
        return 0

    cdef int forget_duplicates(self) except -1:
        """Drop the reference, as other code may replace the ids."""
        self.known_ids = None
        return 0

    cdef int find_duplicates(self) except -1:
        """Load the ids of recent messages. That may read the stream, so it ends the run."""
        self.end_run()
        duplicates = self.intake.known_ids()
        duplicates.forget(self.now)
        self.known_ids, self.has_window = duplicates.table, duplicates.window > 0
        return 0

    cdef int convert(self, const char* subject, int length) except -1:
        """Set ``subject`` to the subject under which to store a message."""
        cdef bytes published = subject[:length]
        self.subject = self.converted.get(published)
        if self.subject is None:
            if len(self.converted) >= REMEMBERED:
                self.converted.clear()
            self.subject = self.transform.match(published) or published
            self.converted[published] = self.subject
        return 0

    cdef bint is_wanted(self, Record* record) except -1:
        """Whether a consumer selects the subject of a message."""
        cdef bytes subject = record.subject[:record.slen]
        if subject in self.wanted:
            return True
        # That can change: a consumer may begin with a sequence that the stream has not reached.
        if not self.intake.has_interest(subject):
            return False
        if len(self.wanted) >= REMEMBERED:
            self.wanted.clear()
        self.wanted.add(subject)
        return True

    cdef bint is_fulfilled(self, Record* record, Wishes* wishes, Subject* known) except -1:
        """Whether the stream meets the conditions in the headers."""
        if wishes.stream_length and (
            wishes.stream_length != len(self.name)
            or memcmp(wishes.stream, <const char*>self.name, wishes.stream_length)
        ):
            return False
        if wishes.has_last_seq and wishes.last_seq != self.index.last_seq:
            return False
        # the intake handles subjects with wildcards
        return not wishes.has_last_subject_seq or (
            wishes.last_subject_seq == (0 if known == NULL else known.last)
            and not self.exceeds_limits()
            and memchr(record.subject, c'*', record.slen) == NULL
            and memchr(record.subject, c'>', record.slen) == NULL
        )

    cdef inline bint exceeds_limits(self) noexcept:
        """Whether the oldest messages have yet to be removed."""
        return self.exceeds_quota() or not self.refuses and (
            0 <= self.max_msgs < <int64_t>self.index.messages
            or 0 <= self.max_bytes < <int64_t>self.index.size
        )

    cdef inline bint exceeds_quota(self) noexcept:
        """Whether those of a prefix may have to."""
        return self.prefixes is not None and PyList_GET_SIZE(self.prefixes.crowded) > 0

    cdef bint add_to_quota(
        self, Record* record, Wishes* wishes, Subject* known, bint replaces
    ) except -1:
        """Count a message that passed all other checks, if it is ordinary; return whether it is."""
        if self.prefixes is None or wishes.rolls_up or wishes.is_marker:
            return False
        if record.hlen and b"\r\nKV-Operation:" in record.headers[:record.hlen]:
            return False
        return self.prefixes.admit(
            record.subject, record.slen, self.index.last_seq + 1,
            0 if known == NULL else known.last, replaces,
        )

    cdef bint read(self, Entry* entry, Record* record, Wishes* wishes) except -1:
        """Read a message; return whether it is small enough, with ordinary headers."""
        record.subject = text_of(entry) + entry.sid_len
        record.slen = entry.slen
        record.headers = record.subject + entry.slen + entry.rlen
        record.hlen = entry.hlen
        record.plen = entry.plen
        return (
            self.is_small(record) and self.fits(record)
            and read_wishes(record.headers, record.hlen, wishes)
        )

    cdef inline bint fits(self, Record* record) noexcept:
        """Whether a message is within ``max_msg_size``."""
        return self.max_msg_size < 0 or record.hlen + <int64_t>record.plen <= self.max_msg_size

    cdef bint is_small(self, Record* record) except -1:
        """Convert the subject of a message; return whether a record can store the message."""
        record.time = self.now
        if self.transform is not None:
            self.convert(record.subject, record.slen)
            record.subject = self.subject
            record.slen = <int>len(self.subject)
        return is_storable(record)

    cdef bint append(self, Entry* entry, size_t left, uint32_t h, bint fast) except -1:
        """Store a message if it is ordinary, or keep it for its batch; return whether it is done.

        :param left: the bytes of this entry and all later ones in the batch.
        :param h: the hash of the subject, see ``IndexTail.find``.
        :param fast: whether it belongs to a fast batch.
        """
        cdef size_t counted
        cdef Wishes wishes
        cdef Record record
        if not self.read(entry, &record, &wishes):
            return False
        if wishes.batch_id != NULL or wishes.has_batch_number or wishes.commits:
            if has_effects(&wishes) or self.totals is not None:
                return False
            record.slen = entry.slen
            counted = self.log.counted(&record)
            return <int64_t>counted <= self.free_space and self.waiting.keep(entry, &wishes)
        return self.append_record(&record, &wishes, left, h, fast)

    cdef inline bint append_record(
        self, Record* record, Wishes* wishes, size_t left, uint32_t h, bint fast
    ) except -1:
        """Store a single message if it is ordinary; return whether it is."""
        cdef size_t counted
        cdef Subject* known
        cdef bytes message_id = b""
        ttl = firing = None
        if wishes.ttl.length and (ttl := self.find_ttl(wishes)) is None:
            return False
        if wishes.schedule.length or wishes.target.length:
            if (firing := self.prepare_schedule(record, wishes)) is None:
                return False
        if wishes.message_id_length:
            message_id = wishes.message_id[:wishes.message_id_length]
            if self.known_ids is None and not self.stream.ids.are_used:
                # The first id adds a record to the log, unless an earlier check refuses it.
                return False
            if not self.is_new(message_id):
                return False
        if self.needs_new_run(record, wishes):
            self.end_run()
        if not self.running:
            self.begin_run(left)
        known = self.index.find(record.subject, record.slen, h if self.transform is None else 0)
        if wishes.has_increment or self.totals is not None:
            if fast or not self.add_increment(record, wishes, known):
                return False
        counted = self.log.counted(record)
        cdef bint adds = self.in_memory or known == NULL or len(message_id) or ttl is not None
        cdef int64_t cost = memory_bound(counted, adds)
        cdef Reached limits = self.reached(counted, known)
        if cost > self.free_memory and (adds or not (limits.any or limits.of_subject)):
            return False
        if <int64_t>(self.index.size + counted) > self.ceiling:
            return False
        if firing is None and self.ends_schedule(known):
            return False
        # in a fast batch, a message must not replace an older one of its subject
        if self.refuses and (
            limits.size or (self.refuses_each if limits.of_subject else limits.any)
            or (fast and limits.any)
        ):
            return False
        if record.hlen and not self.is_fulfilled(record, wishes, known):
            return False
        if self.wanted is not None and not self.is_wanted(record):
            return False
        if self.quota is not None:
            if not self.add_to_quota(record, wishes, known, limits.of_subject):
                return False
        elif (wishes.rolls_up or self.rolled) and (
            fast or limits.any or not self.follow_rollups(record, wishes.rolls_up, known)
        ):
            return False
        self.put(record, known, counted, limits, message_id)
        self.free_memory -= cost
        if ttl is not None:
            self.ttls.append((record.seq, ttl))
        if firing is not None:
            self.planned[record.subject[:record.slen]] = record.seq, firing
        if wishes.has_increment:
            self.cache_total(self.index.recent, self.total)
        return True

    cdef inline bint needs_new_run(self, Record* record, Wishes* wishes) except -1:
        """Whether a message depends on the work at the end of the run, or that is much already."""
        if self.full and (wishes.has_last_subject_seq or wishes.has_increment):
            return True
        if self.exceeds_quota() and (
            wishes.has_last_subject_seq or wishes.has_increment or self.republisher is not None
            or self.index.last_seq - self.before >= TRIMMED
        ):
            return True
        if self.scheduled and self.planned:
            if len(self.planned) >= TOGETHER or record.subject[:record.slen] in self.planned:
                return True
        return len(self.ttls) >= TOGETHER

    cdef bint follow_rollups(self, Record* record, bint rolls_up, Subject* known) except -1:
        """Note the rollup of a message, if it has one; return whether that is ordinary, and the
        message does not depend on the earlier rollups of the run."""
        cdef bytes subject = record.subject[:record.slen]
        if subject in self.rolled:
            return False
        if not rolls_up:
            return True
        if not self.allows_rollups or b"*" in subject or b">" in subject:
            return False
        if known != NULL and known.messages > REPLACED:
            return False
        # a limit of one message has the same effect
        if known != NULL and self.max_msgs_per_subject != 1:
            self.rolled[subject] = None
        return True

    cdef inline bint ends_schedule(self, Subject* known) except -1:
        """Whether the subject of a message has a schedule."""
        return self.scheduled and known != NULL and self.index.text_of(known) in self.schedules

    cdef bint is_new(self, bytes message_id) except -1:
        """Whether no recent message has this id."""
        if self.known_ids is None:
            self.find_duplicates()
        # Python code checks whether a known one has expired
        return self.has_window and not self.known_ids.row_of(message_id)

    cdef Reached reached(self, size_t counted, Subject* known) noexcept:
        """The limits that the stream exceeds with one more message.

        :param counted: the bytes that the message adds to the stream.
        :param known: its subject, NULL if that has no messages.
        """
        cdef Reached limits
        limits.size = (
            self.max_bytes >= 0 and <int64_t>(self.index.size + counted) > self.max_bytes
        )
        limits.any = limits.size or (
            self.max_msgs >= 0 and <int64_t>self.index.messages >= self.max_msgs
        )
        limits.of_subject = (
            self.max_msgs_per_subject >= 0 and known != NULL
            and <int64_t>known.messages >= self.max_msgs_per_subject
        )
        return limits

    cdef int put(
        self, Record* record, Subject* known, size_t counted, Reached limits, bytes message_id
    ) except -1:
        """Store a message.

        :param limits: the result of :meth:`reached`.
        :param message_id: its id, ``b""`` if it has none.
        """
        cdef uint64_t place
        record.seq = self.index.last_seq + 1
        if self.republisher is not None:
            self.again.add(
                record, record.subject[:record.slen], 0 if known == NULL else known.last
            )
        place = self.log.prepare(record)
        self.index.append(known, record.subject, record.slen, counted, place)
        self.log.append(record)
        self.last_id = message_id
        if limits.any and not self.refuses:
            self.full = True
        if limits.of_subject:
            self.crowded[record.subject[:record.slen]] = None
        if message_id:
            self.known_ids.append(message_id, record.seq, self.now)
        return 0

    # TTLs, schedules and counters

    cdef object find_ttl(self, Wishes* wishes):
        """The result of ``read_ttl`` for a message; None if its TTL is not ordinary."""
        if self.shortest_ttl is None:
            return None
        try:
            ttl = read_ttl(wishes.ttl.text[:wishes.ttl.length])
        except ApiError:
            return None
        self.has_parsed |= wishes.ttl.length > SHORT_TTL
        return ttl if ttl < 0 or ttl >= self.shortest_ttl else None

    cdef object prepare_schedule(self, Record* record, Wishes* wishes):
        """Add the rollup to a schedule; return its first time, None if it is not ordinary."""
        # The first schedule also adds the scheduler's record to the log.
        if not (self.schedules and wishes.schedule.length and wishes.target.length):
            return None
        cdef bytes pattern = wishes.schedule.text[:wishes.schedule.length]
        cdef bytes target = wishes.target.text[:wishes.target.length]
        if target == record.subject[:record.slen]:
            return None
        if target not in self.targets:
            self.has_parsed = True
            if not is_target(target, self.stream):
                return None
            self.targets.add(target)
        if pattern not in self.firings:
            self.has_parsed = True
            self.firings[pattern] = first_firing(pattern, self.now)
        if not wishes.rolls_up:
            wishes.rolls_up = True
            # The headers have at least the line of the pattern.
            self.splice(record, record.hlen - 2, ROLLUP_END)
            record.hlen += <int>len(ROLLUP_END) - 2
        return self.firings[pattern] if is_storable(record) and self.fits(record) else None

    cdef int splice(self, Record* record, size_t kept, bytes added) except -1:
        """Copy a published message to ``text``, with other bytes after the first of its headers.
        The caller corrects the lengths."""
        cdef size_t size = kept + len(added) + record.plen
        if size > <size_t>len(self.text):
            PyByteArray_Resize(self.text, size)
        cdef char* text = PyByteArray_AS_STRING(self.text)
        memcpy(text, record.headers, kept)
        memcpy(text + kept, <const char*>added, len(added))
        memcpy(text + kept + len(added), record.headers + record.hlen, record.plen)
        record.headers = text
        return 0

    cdef bint add_increment(self, Record* record, Wishes* wishes, Subject* known) except -1:
        """Make the new total the payload of a message; return whether that is an ordinary
        increment of a new or cached counter."""
        cdef Total* before
        if self.totals is None or not wishes.has_increment or record.plen or self.exceeds_limits():
            return False
        if (
            wishes.rolls_up or wishes.stream_length or wishes.has_last_seq
            or wishes.has_last_subject_seq
        ):
            return False
        self.total = wishes.increment
        if known != NULL:
            before = self.total_of(known)
            if before.seq != known.last:
                return False
            self.total += before.value
        cdef bytes payload = b'{"val":"%d"}' % self.total
        self.splice(record, record.hlen, payload)
        record.plen = <int>len(payload)
        return -LARGEST_TOTAL <= self.total <= LARGEST_TOTAL and self.fits(record)

    cdef Total* total_of(self, Subject* known) except NULL:
        """The place of a counter in the cache, until the next call. Another one may have it."""
        cdef size_t end = (known.slot % COUNTERS + 1) * sizeof(Total)
        cdef size_t size = len(self.totals)
        if end > size:
            PyByteArray_Resize(self.totals, end)
            memset(PyByteArray_AS_STRING(self.totals) + size, 0, end - size)
        return <Total*>(PyByteArray_AS_STRING(self.totals) + end) - 1

    cdef int cache_total(self, Subject* known, int64_t value) except -1:
        cdef Total* total = self.total_of(known)
        total.seq = known.last
        total.value = value
        return 0

    def total_stored(self, bytes subject not None, uint64_t seq, value):
        """The intake has stored a total that has no sources."""
        cdef SubjectTable subjects = self.store._index.table
        cdef Subject* known
        if abs(value) <= LARGEST_TOTAL:
            known = subjects.find(subject, len(subject), 0)
            if known != NULL and known.last == seq:
                self.cache_total(known, value)

    def revert(self):
        """Forget the totals: the store has lost messages, and uses their sequences again."""
        if self.totals is not None:
            self.totals = bytearray()

    # atomic batches

    def store_together(self, list messages not None, uint64_t now=0):
        """Store the messages of an atomic batch if all are ordinary; return whether they are.

        :param messages: each a ``WaitingMessage``.
        :param now: nanoseconds since 1970; by default the time of the last turn.
        """
        if self.totals is not None or self.quota is not None:
            return False
        # the intake also calls this outside of ``store_all``, for a message that had to wait
        if now:
            self.now = now
        self.load_state()
        cdef Py_ssize_t size = self.check_together(messages)
        cdef Subject* known
        cdef Record record
        cdef size_t counted
        if size:
            with self.store.together():
                self.begin_run(size + UNCOUNTED * len(messages))
                try:
                    for message in messages:
                        self.load(message, &record)
                        counted = self.log.counted(&record)
                        known = self.index.find(record.subject, record.slen)
                        self.put(
                            &record, known, counted, self.reached(counted, known),
                            given_of(message).get(MSG_ID, b""),
                        )
                finally:
                    self.write_back()
            self.finish_run()
        self.end_turn()
        return size > 0

    cdef Py_ssize_t check_together(self, list messages) except -1:
        """Check the messages of an atomic batch; return the bytes that they add to the stream, 0 if
        they are not ordinary.

        The conditions in their headers apply to the stream as it will be with the earlier messages.
        ``Staging`` checks the same, and finds the error if one is not met.
        """
        cdef size_t total = 0
        cdef size_t count = 0
        cdef size_t counted
        cdef int64_t cost = 0
        cdef Subject* known
        cdef Record record
        cdef set ids = set()
        # the number of messages of each subject, if a check needs it
        cdef dict subjects = None
        if self.refuses_each or any([given_of(message) for message in messages]):
            subjects = {}
        self.index.begin(self.store._index)
        for message in messages:
            if not self.load(message, &record):
                return 0
            known = self.index.find(record.subject, record.slen)
            if self.ends_schedule(known):
                return 0
            if given_of(message) and not self.meets(&record, known, subjects, ids):
                return 0
            if self.wanted is not None and not self.is_wanted(&record):
                return 0
            if subjects is not None:
                subject = record.subject[:record.slen]
                subjects[subject] = subjects.get(subject, 0) + 1
                if self.refuses_each and self.max_msgs_per_subject < <int64_t>(
                    <uint64_t>subjects[subject] + (0 if known == NULL else known.messages)
                ):
                    return 0
            counted = self.log.counted(&record)
            cost += memory_bound(counted, self.in_memory or known == NULL or bool(ids))
            total += counted
            count += 1
        # Python code applies the limits after each of these messages. The result differs if a later
        # message replaces one that made the stream too large.
        cdef bint is_trimmed = self.max_msgs_per_subject >= 0 and (
            subjects is not None or self.wanted is not None
        )
        if self.refuses or is_trimmed or self.republisher is not None:
            # A republished message names the previous one of its subject, which has to stay.
            if 0 <= self.max_msgs < <int64_t>(self.index.messages + count):
                return 0
            if 0 <= self.max_bytes < <int64_t>(self.index.size + total):
                return 0
        if <int64_t>(self.index.size + total) > self.ceiling or cost > self.free_memory:
            return 0
        self.free_memory -= cost
        return total

    cdef bint load(self, message, Record* record) except -1:
        """Load a ``WaitingMessage``; return whether it is small enough.

        The record points to the subject, which belongs to the message or to ``self.subject``.
        """
        cdef bytes subject = (<tuple>message)[0]
        cdef bytes headers = (<tuple>message)[1]
        cdef bytes payload = (<tuple>message)[2]
        cdef size_t size = len(headers) + len(payload)
        cdef char* text
        if size > <size_t>len(self.text):
            PyByteArray_Resize(self.text, size)
        text = PyByteArray_AS_STRING(self.text)
        memcpy(text, <const char*>headers, len(headers))
        memcpy(text + len(headers), <const char*>payload, len(payload))
        record.subject = subject
        record.slen = <int>len(subject)
        record.headers = text
        record.hlen = <int>len(headers)
        record.plen = <int>len(payload)
        return self.is_small(record)

    cdef bint meets(
        self, Record* record, Subject* known, dict subjects, set ids
    ) except -1:
        """Whether the stream meets the conditions of a message in an atomic batch.

        :param subjects: the subjects of the earlier messages.
        :param ids: their ids, to which this method adds that of the message.
        """
        cdef Wishes wishes
        cdef bytes message_id
        if self.scheduled or not read_wishes(record.headers, record.hlen, &wishes):
            return False
        if has_effects(&wishes):
            return False
        if wishes.message_id_length:
            message_id = wishes.message_id[:wishes.message_id_length]
            if message_id in ids or not self.is_new(message_id):
                return False
            ids.add(message_id)
        if (wishes.has_last_seq and subjects) or (
            wishes.has_last_subject_seq and record.subject[:record.slen] in subjects
        ):
            return False
        return self.is_fulfilled(record, &wishes, known)
