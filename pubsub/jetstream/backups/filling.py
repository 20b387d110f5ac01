"""Fills a new stream with saved contents.

Until everything is there, the stream has an empty configuration. So after a crash, the next start
of the server recognizes and removes it.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from dataclasses import replace
from functools import lru_cache, partial
from typing import TYPE_CHECKING, NamedTuple

from pubsub.jetstream import errors
from pubsub.jetstream.backups.archive import MAGIC, ArchiveReader
from pubsub.jetstream.backups.bounds import (
    LARGEST_JSON,
    PER_DELIVERY,
    Bounds,
    check_size,
    decode_bounded,
)
from pubsub.jetstream.backups.contents import (
    Content,
    Creation,
    InvalidArchive,
    MessageRun,
    Removal,
    SavedConsumer,
    SavedRecord,
    SequenceRange,
)
from pubsub.jetstream.backups.progress import (
    EXACT_STATE,
    has_exact_state,
    read_pending,
    read_redelivered,
    store_progress,
)
from pubsub.jetstream.compiled import is_compiled_store
from pubsub.jetstream.consumers.config import ConsumerConfig
from pubsub.jetstream.consumers.key_updates import check_level
from pubsub.jetstream.consumers.record import MARKS, ConsumerRecord
from pubsub.jetstream.consumers.rules import check_consumer
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.extensions import COMPILED
from pubsub.jetstream.fields import parse_moment
from pubsub.jetstream.limits import MAX_SEQ
from pubsub.jetstream.names import MAX_NAME, is_valid_name
from pubsub.jetstream.origins.identity import add_ancestor
from pubsub.jetstream.store.server_records import InBackup, OwnRecord, is_record
from pubsub.jetstream.streams.config import INCOMPLETE, LIMITS
from pubsub.router.subjects import escape_line_breaks, is_publishable
from pubsub.store_interfaces import ConsumerProgress, StoredMessage
from pubsub.values.levels import LEVEL
from pubsub.wire.gojson import as_json_object, go_json
from pubsub.wire.long_json import decode_long, release

if COMPILED:
    from pubsub.jetstream.native.archiving import store_run

if TYPE_CHECKING:
    from array import array

    from twisted.internet.defer import Deferred
    from twisted.python.failure import Failure

    from pubsub.jetstream.limits import ServerLimits
    from pubsub.jetstream.streams.config import StreamConfig
    from pubsub.steps import Steps
    from pubsub.store_interfaces import IConsumerStore, IStreamStore
    from pubsub.values.jetstream import JetStreamLimits

__all__ = ["INCOMPLETE", "StreamFiller"]

#: many messages have the same subjects; long ones are not remembered
_is_publishable, _SHORT = lru_cache(4096)(is_publishable), 256
#: The memory that a consumer takes without messages, about.
_PER_CONSUMER = 8192
#: nanoseconds since 1970: in the year 2262
_LATEST = 2**63 - 1
#: the subject of a message that is removed at once
_DELETED = b"deleted"
#: The number of messages to search for in one step.
_TOGETHER = 64


def _in_range(time: int) -> int:
    """The nearest time that a store accepts."""
    return min(max(time, 0), _LATEST)


class _ReadConsumer(NamedTuple):
    """A saved consumer, whose lists of messages were taken out of its text."""

    name: str
    text: bytes
    pending: array[int]
    redelivered: array[int]


class StreamFiller:
    """Fills one stream.

    :param config: its configuration, complete and valid.
    :param create: creates the store of the stream, with the configuration :data:`INCOMPLETE`;
        called with the sequence of the first message.
    :param check_space: called with the bytes for each message or run, before its commit; may raise
        an error.
    :param now: returns the time in nanoseconds since 1970.
    :param bounds: those of the backup.
    :param is_restore: the new stream has another time of creation than the saved one.
    :param level: that of the cluster.
    :ivar store: ``None`` until it is created.
    """

    def __init__(
        self,
        config: StreamConfig,
        create: Callable[[int], IStreamStore],
        limits: tuple[JetStreamLimits, ServerLimits],
        check_space: Callable[[int], object],
        now: Callable[[], int],
        bounds: Bounds | None = None,
        *,
        is_restore: bool = False,
        level: int = LEVEL,
    ) -> None:
        self.store: IStreamStore | None = None
        self._config = config
        self._create = create
        self._limits = limits
        self._check_space = check_space
        self._now = now
        self._next, self._last, self._time = 1, MAX_SEQ, 0
        self._bounds = bounds or Bounds()
        self._is_restore, self._level = is_restore, level
        #: Consumers and records are created when all messages are stored.
        self._consumers: dict[str, _ReadConsumer] = {}
        self._records: dict[str, SavedRecord] = {}
        self._created: int | None = None
        #: those whose messages may not all be stored yet
        self._removals: deque[Removal] = deque()
        #: the number of consumers that limits apply to
        self._counted = 0
        self._failure: Failure | None = None

    def add(self, content: Content) -> Steps[None]:
        """Store a part of the contents.

        :raises InvalidArchive: it is invalid.
        """
        if isinstance(content, StoredMessage):
            yield from self._remove_before(content.seq)
            self._append(content)
        elif isinstance(content, MessageRun):
            yield from self._append_run(content)
        elif isinstance(content, SequenceRange):
            self._set_range(content)
        elif isinstance(content, Removal):
            self._removals.append(content)
            yield from self._remove_before(self._next)
        elif isinstance(content, Creation):
            created = _in_range(content.time)
            # our prefix has the time of the stream; nats-server's files have that of one replica
            self._created = self._created or created
        elif isinstance(content, SavedRecord):
            self._records[content.name] = content
        else:
            yield from self._read_consumer(content)

    def _read_consumer(self, saved: SavedConsumer) -> Steps[None]:
        name = saved.name[: MAX_NAME + 1].decode(errors="replace")
        if name in self._consumers and has_exact_state(self._consumers[name].text):
            # the same consumer in the files for nats-server
            return
        if not is_valid_name(name) or len(saved.name) > MAX_NAME or name in self._consumers:
            raise InvalidArchive(f"invalid name of a consumer: {name!r}")
        text, pending = yield from read_pending(saved.text)
        text, again = yield from read_redelivered(text)
        check_size(f"consumer {name}", len(text), LARGEST_JSON)
        values = len(pending) // 3 + len(again) // 2 + text.count(b",") // 2
        self._bounds.hold(_PER_CONSUMER + len(text) + PER_DELIVERY * values)
        self._consumers[name] = _ReadConsumer(name, bytes(text), pending, again)

    def _begin(self, first: int) -> IStreamStore:
        if not 0 < first <= MAX_SEQ:
            raise InvalidArchive("invalid stream state: inconsistent sequence range")
        self.store = self._create(first)
        self._next = first
        return self.store

    def _set_range(self, content: SequenceRange) -> None:
        first, self._last, self._time = content
        if not 0 < first <= self._last + 1 <= MAX_SEQ:
            raise InvalidArchive("invalid stream state: inconsistent sequence range")
        if self.store is None:
            # an empty stream needs its last sequence for the time
            self._begin(max(1, min(first, self._last)))

    def _append(self, message: StoredMessage) -> None:
        seq, time, subject, headers, payload = message
        store = self.store or self._begin(seq)
        if not self._next <= seq < MAX_SEQ:
            raise InvalidArchive(f"message {seq} is out of order or out of range")
        if not (_is_publishable if len(subject) <= _SHORT else is_publishable)(subject):
            subject = escape_line_breaks(subject)
            if not is_publishable(subject):
                raise InvalidArchive(f"message {seq} has an invalid subject")
        self._check_space(store.size + store.size_of(subject, headers, payload))
        if seq > self._next:
            store.skip(seq - self._next)
        store.append(_in_range(time), subject, headers, payload)
        self._next = seq + 1

    def _append_run(self, run: MessageRun) -> Steps[None]:
        store = self.store
        assert store is not None, "an archive begins with its sequences"
        if is_compiled_store(store) and self._next <= run.first and run.last <= self._last:
            store_run(store, run.entries)
            self._next = run.last + 1
            self._check_space(store.size)
            return
        for subject, time, seq, headers, payload in ArchiveReader().feed(MAGIC + run.entries):
            yield from self.add(StoredMessage(seq, time, subject, headers, payload))

    def _remove_before(self, seq: int) -> Steps[None]:
        while self._removals and self._removals[0].last < seq:
            yield from self._remove(self._removals.popleft())
            yield

    def _remove(self, content: Removal) -> Steps[None]:
        store, searches = self.store, 0
        if store is None:
            return
        for first, last in content.ranges:
            seq = first
            while 0 < (seq := store.next_seq(None, seq)) <= last:
                store.remove(seq)
                searches += 1
                if searches % _TOGETHER == 0:
                    yield
            searches += 1
            if searches % _TOGETHER == 0:
                yield

    def complete(self) -> Steps[Deferred[None]]:
        """Create the consumers, and commit everything. Returns a Deferred for the commit.

        :raises InvalidArchive: the contents are not complete, or a consumer is invalid.
        :raises pubsub.jetstream.errors.ApiError: a consumer breaks a rule.
        """
        store = self.store
        if store is None or self._last == MAX_SEQ:
            raise InvalidArchive("the backup is not complete")
        yield from self._remove_before(MAX_SEQ)
        self._end_at_last(store)
        for number, record in enumerate(self._records.values()):
            yield from self._add_record(store, record)
            if number % _TOGETHER == 0:
                self._commit()
            yield
        if self._is_restore:
            add_ancestor(store, self._created)
        for consumer in self._consumers.values():
            yield from self._add_consumer(store, consumer)
        # The store reverts the changes of a commit that fails, and those since, whose commit then
        # fails, too. So the last commit succeeds only if no earlier one is known to have failed.
        if self._failure is not None:
            self._failure.raiseException()
        store.update(go_json(self._config.to_json()))
        return store.commit()

    def _end_at_last(self, store: IStreamStore) -> None:
        """Use all sequences up to the last one. The time of its message is kept, as sources
        continue at that time."""
        missing = self._last - self._next + 1
        if missing > 1:
            store.skip(missing - 1)
        if missing > 0:
            store.append(_in_range(self._time), _DELETED, b"", b"")
            store.remove(self._last)

    def _commit(self) -> None:
        """Commit a part, since a large commit would take long."""
        assert self.store is not None, "there are changes"
        self.store.commit().addErrback(partial(setattr, self, "_failure"))

    def _add_record(self, store: IStreamStore, record: SavedRecord) -> Steps[None]:
        name, data, (number, last), pending = record
        if not is_record(name) or len(name.encode()) > MAX_NAME or not name.isprintable():
            raise InvalidArchive(f"invalid name of a record: {name[:MAX_NAME]!r}")
        check_size(f"record {name}", len(data), LARGEST_JSON)
        kind = OwnRecord.of(name)
        if kind.in_backup is InBackup.NO:
            # earlier releases saved all kinds
            return
        if kind.is_json:
            decode_bounded(f"record {name}", data)
        if reason := kind.refusal(name, data):
            raise InvalidArchive(reason)
        if kind is not OwnRecord.SOURCE and number > MAX_SEQ:
            raise InvalidArchive(f"record {name} has an invalid progress")
        kept = kind.add(store, data, name.removeprefix(kind.prefix))
        for count, at in enumerate(range(0, len(pending), 3), 1):
            seq, delivery, time = pending[at : at + 3]
            kept.delivered(min(delivery, MAX_SEQ), min(seq, MAX_SEQ), _in_range(time), 1)
            if count % _TOGETHER**2 == 0:
                self._commit()
            if count % _TOGETHER == 0:
                yield
        if number or last:
            kept.passed(number, min(last, store.last_seq))

    def _create_consumer(self, store: IStreamStore, name: str, record: bytes) -> IConsumerStore:
        return store.add_consumer(name, record)

    def _add_consumer(self, store: IStreamStore, saved: _ReadConsumer) -> Steps[None]:
        name, text, pending, again = saved
        # No limit for names: the object "redelivered" has one for each message.
        fields = as_json_object((yield from decode_long(text, most_names=len(text))))
        given = fields.get("config")
        config = ConsumerConfig.from_json(given, unknown=lambda name: None)
        if config.direct:
            # of a mirror or a source, which requests a new one
            yield from release(fields)
            return
        self._counted += not config.is_for_copies
        if 0 < self._limits[0].max_consumers < self._counted:
            raise ApiError(errors.MAXIMUM_CONSUMERS_LIMIT)
        replicas = self._config.num_replicas
        fewest = 1 if self._config.retention == LIMITS else replicas
        if not fewest <= config.num_replicas <= replicas:
            # the stream had replicas in a cluster
            config = replace(config, num_replicas=0)
        config = yield from check_consumer(config, self._config, *self._limits)
        check_level(config, None, self._level)
        # only archives of nats-server before 2.15 have the time of the creation
        created = as_json_object(given).get("Created")
        moment = parse_moment(created) if isinstance(created, str) else self._now()
        # in the older format, they are among the fields of the configuration
        seqs = (fields.get(mark) or as_json_object(given).get(mark) for mark in MARKS)
        marks = [seq if type(seq) is int and 0 <= seq <= MAX_SEQ else 0 for seq in seqs]
        consumer = self._create_consumer(
            store, name, go_json(ConsumerRecord(moment, config, marks[0], marks[1]).to_json())
        )
        state = fields.get(EXACT_STATE) or fields.get("state") or {}
        yield from store_progress(state, pending, consumer, self._commit, again)
        if config.opt_start_seq > store.last_seq + 1 and not consumer.progress().delivered[0]:
            # archives end each position at the last message
            start = 0, config.opt_start_seq - 1
            consumer.replace(ConsumerProgress(start, start))
        yield from release(fields)
