"""Fills a new stream with saved contents.

Until everything is there, the stream has an empty configuration. So after a crash, the next start
of the server recognizes and removes it.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import lru_cache
from typing import TYPE_CHECKING

from pubsub.gojson import as_json_object, go_json
from pubsub.jetstream.backups.contents import (
    Content,
    InvalidArchive,
    Removal,
    SavedConsumer,
    SequenceRange,
)
from pubsub.jetstream.backups.progress import read_pending, store_progress
from pubsub.jetstream.consumers.config import ConsumerConfig
from pubsub.jetstream.consumers.rules import check_consumer
from pubsub.jetstream.fields import parse_moment
from pubsub.jetstream.limits import MAX_SEQ
from pubsub.jetstream.names import is_valid_name
from pubsub.long_json import decode_long, release
from pubsub.router.subjects import is_publishable
from pubsub.store_interfaces import StoredMessage

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

    from pubsub.jetstream.limits import ServerLimits
    from pubsub.jetstream.streams.config import StreamConfig
    from pubsub.steps import Steps
    from pubsub.store_interfaces import IStreamStore
    from pubsub.values.jetstream import JetStreamLimits

__all__ = ["INCOMPLETE", "StreamFiller"]

#: the stored configuration of a stream whose contents are not complete
INCOMPLETE = b""
#: many messages have the same subjects
_is_publishable = lru_cache(4096)(is_publishable)
#: nanoseconds since 1970: in the year 2262
_LATEST = 2**63 - 1
#: the subject of a message that is removed at once
_DELETED = b"deleted"
#: The number of messages to search for in one step.
_TOGETHER = 64


def _in_range(time: int) -> int:
    """The nearest time that a store accepts."""
    return min(max(time, 0), _LATEST)


class StreamFiller:
    """Fills one stream.

    :param config: its configuration, complete and valid.
    :param create: creates the store of the stream, with the configuration :data:`INCOMPLETE`;
        called with the sequence of the first message.
    :param check_space: called with the bytes before each message is stored; may raise an error.
    :param now: returns the time in nanoseconds since 1970.
    :ivar store: ``None`` until it is created.
    """

    def __init__(
        self,
        config: StreamConfig,
        create: Callable[[int], IStreamStore],
        limits: tuple[JetStreamLimits, ServerLimits],
        check_space: Callable[[int], object],
        now: Callable[[], int],
    ) -> None:
        self.store: IStreamStore | None = None
        self._config = config
        self._create = create
        self._limits = limits
        self._check_space = check_space
        self._now = now
        self._next, self._last, self._time = 1, MAX_SEQ, 0
        self._consumers: list[SavedConsumer] = []

    def add(self, content: Content) -> Steps[None]:
        """Store a part of the contents.

        :raises InvalidArchive: it is invalid.
        """
        if isinstance(content, StoredMessage):
            self._append(content)
        elif isinstance(content, SequenceRange):
            self._set_range(content)
        elif isinstance(content, Removal):
            yield from self._remove(content)
        else:
            # consumers are created when all messages are stored
            self._consumers.append(content)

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
        if not self._next <= seq <= self._last:
            raise InvalidArchive(f"message {seq} is out of order or out of range")
        if not _is_publishable(subject):
            raise InvalidArchive(f"message {seq} has an invalid subject")
        self._check_space(store.size + store.size_of(subject, headers, payload))
        if seq > self._next:
            store.skip(seq - self._next)
        store.append(_in_range(time), subject, headers, payload)
        self._next = seq + 1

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
        self._end_at_last(store)
        for consumer in self._consumers:
            yield from self._add_consumer(store, consumer)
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

    def _add_consumer(self, store: IStreamStore, saved: SavedConsumer) -> Steps[None]:
        text, pending = yield from read_pending(saved.text)
        # No limit for names: the object "redelivered" has one for each message.
        fields = as_json_object((yield from decode_long(text, most_names=len(text))))
        name = saved.name.decode(errors="replace")
        if not is_valid_name(name) or name in store.consumers():
            raise InvalidArchive(f"invalid name of a consumer: {name!r}")
        given = fields.get("config")
        config = ConsumerConfig.from_json(given, unknown=lambda name: None)
        if config.num_replicas != self._config.num_replicas:
            # the stream had replicas in a cluster
            config = replace(config, num_replicas=0)
        config = yield from check_consumer(config, self._config, *self._limits)
        # only archives of nats-server before 2.15 have the time of the creation
        created = as_json_object(given).get("Created")
        moment = parse_moment(created) if isinstance(created, str) else self._now()
        record = go_json({"created": moment, "config": config.to_json()})
        consumer = store.add_consumer(name, record)

        def commit() -> None:
            # if it fails, so does the last commit
            store.commit().addErrback(lambda _: None)

        yield from store_progress(fields.get("state") or {}, pending, consumer, commit)
        yield from release(fields)
