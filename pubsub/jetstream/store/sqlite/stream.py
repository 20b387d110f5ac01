"""One stream in a database.

An index in memory, which is read at the start, finds the messages. Their text is in the database;
new messages are also in memory until they are written.
"""

from __future__ import annotations

import sqlite3
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from twisted.internet.defer import Deferred, fail, succeed
from zope.interface import implementer

from pubsub.jetstream.store.indexed import IndexedStream
from pubsub.jetstream.store.revocable import RevocableIndex
from pubsub.jetstream.store.sqlite.consumer import SqliteConsumer
from pubsub.jetstream.store.sqlite.transactions import Changes, store_failed
from pubsub.store_interfaces import (
    ConsumerProgress,
    IStreamStore,
    PendingAck,
    StoredMessage,
    StoreFailed,
)

if TYPE_CHECKING:
    from pubsub.jetstream.store.revocable import Mark
    from pubsub.jetstream.store.sqlite.transactions import Statement, Transactions

__all__ = ["SqliteStream"]

#: The bytes that nats-server counts for each message besides its text, and for headers.
_OVERHEAD = 30
_HEADERS_OVERHEAD = 4

_INSERT = "INSERT INTO messages VALUES (?, ?, ?, ?, ?, ?)"
_SELECT = "SELECT time, subject, headers, payload FROM messages WHERE stream = ? AND seq = ?"
_SIZES = (
    "SELECT seq, time, subject, length(headers), length(payload) FROM messages"
    " WHERE stream = ? ORDER BY seq"
)


class _Committing(NamedTuple):
    """The state that is needed when a commit ends."""

    mark: Mark
    last_seq: int
    undo: list[Callable[[], object]]


@implementer(IStreamStore)
class SqliteStream(IndexedStream):
    """The messages and consumers of one stream in a database.

    :param key: the id of the stream.
    :param reader: a connection that only the reactor thread uses.
    """

    #: always empty: SQLite reports damage when a message is read
    lost: Sequence[int] = ()

    def __init__(
        self,
        key: int,
        name: str,
        config: bytes,
        created: int,
        first_seq: int,
        reader: sqlite3.Connection,
        transactions: Transactions,
    ) -> None:
        self.name = name
        self.config = config
        self.created = created
        self.last_time = 0
        self._key = key
        self._reader = reader
        self._transactions = transactions
        self._index: RevocableIndex = RevocableIndex(first_seq)
        #: messages that are not written to the database yet
        self._fresh: dict[int, StoredMessage] = {}
        self._consumers: dict[str, SqliteConsumer] = {}
        self._statements: list[Statement] = []
        self._erase = False
        self._changed: dict[SqliteConsumer, None] = {}
        self._undo: list[Callable[[], object]] = []
        self._committing: deque[_Committing] = deque()
        #: last sequence and time, as the commits so far will write them
        self._written = (0, 0)
        #: the account of a new stream that is not in the database yet
        self._account: str | None = None
        #: the reason why the next commit has to fail
        self._refused: StoreFailed | None = None

    def insert(self, account: str) -> None:
        """Add the stream to the database with the next commit."""
        self._account = account
        values = (self._key, account, self.name, self.config, self.created, self.last_seq, 0)
        self._statements.append(("INSERT INTO streams VALUES (?, ?, ?, ?, ?, ?, ?)", values))

    def read(self, last_seq: int, last_time: int) -> None:
        """Read the messages and consumers from the database."""
        index = self._index = RevocableIndex()
        key = (self._key,)
        for seq, time, subject, headers, payload in self._reader.execute(_SIZES, key):
            if seq > index.last_seq + 1:
                index.skip(seq - index.last_seq - 1)
            index.append(subject, _size(len(subject), headers, payload), time)
        index.skip(last_seq - index.last_seq)
        index.keep()
        self.last_time = last_time
        self._written = (last_seq, last_time)
        deliveries: dict[str, tuple[dict[int, PendingAck], dict[int, int]]] = {}
        sql = "SELECT consumer, seq, number, time, count FROM deliveries WHERE stream = ?"
        for consumer, seq, number, time, count in self._reader.execute(sql, key):
            pending, redelivered = deliveries.setdefault(consumer, ({}, {}))
            if number:
                pending[seq] = PendingAck(number, time)
            if count > 1 or not number:
                redelivered[seq] = count
        sql = (
            "SELECT name, config, delivered, delivered_seq, floor, floor_seq FROM consumers"
            " WHERE stream = ?"
        )
        for name, config, *numbers in self._reader.execute(sql, key):
            one, two, three, four = numbers
            known = deliveries.get(name, ({}, {}))
            progress = ConsumerProgress((one, two), (three, four), *known)
            self._new_consumer(name, config).restore(progress)

    # changes

    def append(self, time: int, subject: bytes, headers: bytes, payload: bytes) -> int:
        """Store a message; return its sequence."""
        seq = self._index.append(subject, self.size_of(subject, headers, payload), time)
        self._fresh[seq] = StoredMessage(seq, time, subject, headers, payload)
        self._statements.append((_INSERT, (self._key, seq, time, subject, headers, payload)))
        self.last_time = time
        return seq

    def skip(self, count: int = 1) -> None:
        """Skip sequences that have no message."""
        self._index.skip(count)

    def remove(self, seq: int, erase: bool = False) -> bytes:
        """Remove a message; return its subject, ``b""`` if it does not exist."""
        subject = self._index.remove(seq)
        if subject:
            sql = "DELETE FROM messages WHERE stream = ? AND seq = ?"
            self._statements.append((sql, (self._key, seq)))
            self._erase = self._erase or erase
        return subject

    def remove_all(self, seqs: Sequence[int]) -> None:
        """Remove several messages, which are in the order of the stream."""
        self._index.remove_all(seqs)
        self._delete(seqs)

    def remove_each(self, seqs: Sequence[int], firsts: bool = True) -> None:
        """Do the same, see :meth:`IndexedStream.remove_each`."""
        self._forget_each(seqs, firsts)
        self._delete(seqs)

    def _delete(self, seqs: Sequence[int]) -> None:
        sql = "DELETE FROM messages WHERE stream = ? AND seq = ?"
        self._statements += [(sql, (self._key, seq)) for seq in seqs]

    def remove_before(self, seq: int) -> int:
        """Remove all messages below a sequence; return how many were removed."""
        removed = self._index.remove_before(seq)
        if removed:
            sql = "DELETE FROM messages WHERE stream = ? AND seq < ?"
            self._statements.append((sql, (self._key, seq)))
        return removed

    def update(self, config: bytes) -> None:
        """Replace the configuration."""
        before = self.config
        self._undo.append(lambda: setattr(self, "config", before))
        self.config = config
        sql = "UPDATE streams SET config = ? WHERE id = ?"
        self._statements.append((sql, (config, self._key)))

    def commit(self) -> Deferred[None]:
        """Make all earlier changes durable."""
        if self._refused is not None:
            failure, self._refused = self._refused, None
            self._revert()
            return fail(failure)
        # a deleted consumer, or one that could not be stored, may still be in use
        written = [each for each in self._changed if self._consumers.get(each.key[1]) is each]
        for consumer in written:
            consumer.write()
        self._changed.clear()
        state = (self.last_seq, self.last_time)
        if state != self._written:
            sql = "UPDATE streams SET last_seq = ?, last_time = ? WHERE id = ?"
            self._statements.append((sql, (*state, self._key)))
        if not self._statements and not self._committing:
            return succeed(None)
        before = self._written
        self._undo.append(lambda: self._rewind(before))
        self._written = state
        done: Deferred[None] = Deferred()
        mark = self._index.mark()
        self._committing.append(_Committing(mark, self.last_seq, self._undo))
        self._transactions.add(Changes(self, self._statements, done, self._erase))
        self._statements, self._undo, self._erase = [], [], False
        return done

    def kept(self) -> None:
        """The oldest pending commit has succeeded."""
        self._account = None
        ended = self._committing.popleft()
        self._index.keep(ended.mark)
        for seq in [*self._fresh]:
            if seq > ended.last_seq:
                break
            del self._fresh[seq]

    def revert(self, failure: StoreFailed) -> None:
        """Revert all changes that are not in the database."""
        last = self._committing[-1].mark
        if self._statements or self._changed or self._index.mark() != last:
            # changes that are not committed yet are also reverted, so their commit has to fail
            self._refused = failure
        self._revert()

    def _revert(self) -> None:
        """Restore the state that the database contains."""
        lost = self._committing
        self._committing = deque()
        self._index.revert()
        self._fresh = {}
        for undo in reversed([*(undo for each in lost for undo in each.undo), *self._undo]):
            undo()
        self.last_time = self._written[1]
        self._statements, self._undo, self._erase = [], [], False
        if self._account is not None:
            self.insert(self._account)
        # consumers continue: their changes stay in ``_changed`` until writes succeed again

    def _rewind(self, written: tuple[int, int]) -> None:
        self._written = written

    # reading

    def size_of(self, subject: bytes, headers: bytes, payload: bytes) -> int:
        """The bytes that a message adds to the stream, as nats-server counts them."""
        return _size(len(subject), len(headers), len(payload))

    def load(self, seq: int) -> StoredMessage | None:
        """Load a message by its sequence."""
        if seq not in self._index:
            return None
        fresh = self._fresh.get(seq)
        if fresh is not None:
            return fresh
        try:
            rows = self._reader.execute(_SELECT, (self._key, seq)).fetchall()
        except sqlite3.Error as error:
            raise store_failed("read the database", error) from error
        if not rows:
            raise StoreFailed(f"message {seq} of stream {self.name} is not in the database")
        return StoredMessage(seq, *rows[0])

    def time_of(self, seq: int) -> int:
        """The time when a message was stored."""
        found = self._index.find(seq)
        return 0 if found is None else found[1]

    def seq_at(self, time: int) -> int:
        """The first message stored at or after a time."""
        return self._index.seq_at(time, self.time_of)

    # consumers

    def _new_consumer(self, name: str, config: bytes) -> SqliteConsumer:
        key = (self._key, name)
        consumer = SqliteConsumer(key, config, self._add_statement, self._changed, self._add_undo)
        consumer.forget = lambda: self._forget_consumer(consumer)
        self._consumers[name] = consumer
        return consumer

    def _add_statement(self, statement: Statement) -> None:
        self._statements.append(statement)

    def _add_undo(self, undo: Callable[[], object]) -> None:
        self._undo.append(undo)

    def _forget_consumer(self, consumer: SqliteConsumer) -> None:
        if self._consumers.get(consumer.key[1]) is consumer:
            del self._consumers[consumer.key[1]]
            self._undo.append(lambda: self._restore_consumer(consumer))

    def _restore_consumer(self, consumer: SqliteConsumer) -> None:
        self._consumers[consumer.key[1]] = consumer
        self._changed[consumer] = None

    def add_consumer(self, name: str, config: bytes) -> SqliteConsumer:
        """Add a new consumer."""
        values = (self._key, name, config, 0, 0, 0, 0)
        self._statements.append(("INSERT INTO consumers VALUES (?, ?, ?, ?, ?, ?, ?)", values))
        self._undo.append(lambda: self._consumers.pop(name))
        return self._new_consumer(name, config)

    def consumers(self) -> Mapping[str, tuple[bytes, SqliteConsumer]]:
        """The configuration and progress of each consumer."""
        return {name: (consumer.config, consumer) for name, consumer in self._consumers.items()}

    # shutdown

    def close(self) -> Deferred[None]:
        """Commit all changes."""
        return self.commit()

    def destroy(self) -> Deferred[None]:
        """Delete the stream."""
        deletions: list[Statement] = [
            (f"DELETE FROM {table} WHERE stream = ?", (self._key,))
            for table in ("messages", "deliveries", "consumers")
        ]
        deletions.append(("DELETE FROM streams WHERE id = ?", (self._key,)))
        self._statements += deletions
        # The name is free even if this commit fails, and a restart must not find it twice.
        self._transactions.repeat_until_written(deletions)
        return self.commit()


def _size(subject: int, headers: int, payload: int) -> int:
    return subject + payload + _OVERHEAD + (headers + _HEADERS_OVERHEAD if headers else 0)
