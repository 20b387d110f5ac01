"""One stream in a database.

An index in memory, which is read at the start, finds the messages. Their text is in the database;
new messages are also in memory until they are written.
"""

from __future__ import annotations

import sqlite3
from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace as replaced
from functools import partial
from heapq import nsmallest
from itertools import islice
from typing import TYPE_CHECKING, Any, NamedTuple

from twisted.internet.defer import Deferred, fail, succeed
from zope.interface import implementer

from pubsub.jetstream.store.indexed import IndexedStream
from pubsub.jetstream.store.interfaces import IMarkableStream
from pubsub.jetstream.store.sqlite import rows
from pubsub.jetstream.store.sqlite.consumer import SqliteConsumer
from pubsub.jetstream.store.sqlite.errors import is_damage, store_failed
from pubsub.jetstream.store.sqlite.reading import StreamDamage, StreamState, counted_size
from pubsub.jetstream.store.sqlite.transactions import Changes
from pubsub.jetstream.store.sqlite.upkeep import PAGE
from pubsub.store_interfaces import (
    ConsumerProgress,
    StoredMessage,
    StoreFailed,
    StoreProblem,
)

if TYPE_CHECKING:
    from pubsub.jetstream.store.revocable import Mark, RevocableIndex
    from pubsub.jetstream.store.sqlite.findings import DatabaseFindings
    from pubsub.jetstream.store.sqlite.reading import FoundStream
    from pubsub.jetstream.store.sqlite.rows import Row, Statement
    from pubsub.jetstream.store.sqlite.transactions import Transactions

__all__ = ["SqliteStream"]

#: The bytes, about, up to which a commit deletes the rows of removed messages itself. They have to
#: fit into the reserve.
_AT_ONCE = 256 * 1024
#: The number of small messages to load one by one, and the most to read ahead after them.
_STREAK, _AHEAD = 4, 64
#: The number of sequences and of consumers that the text of a problem names.
_NAMED = 5

_SELECT = "SELECT time, subject, text_sum, headers, payload FROM messages WHERE stream=? AND seq=?"
_SMALL = (
    "SELECT seq, time, subject, text_sum, headers, payload FROM messages"
    " WHERE stream = ? AND seq >= ? AND seq < ? AND length(headers) + length(payload) <= 1024"
)
_DELETE = "DELETE FROM messages WHERE stream = ? AND seq BETWEEN ? AND ?"


class _Committing(NamedTuple):
    """The state that is needed when a commit ends."""

    mark: Mark
    #: the number of new ones
    messages: int
    undo: list[Callable[[], object]]


@implementer(IMarkableStream)
class SqliteStream(IndexedStream):
    """The messages and consumers of one stream in a database.

    :param reader: a connection that only the reactor thread uses.
    :param transactions: ``None`` for a stream that is only read.
    """

    def __init__(
        self,
        found: FoundStream,
        reader: sqlite3.Connection,
        transactions: Transactions | None,
        findings: DatabaseFindings,
    ) -> None:
        self.name = found.name
        self.config = found.config
        self.created = found.created
        self.last_time = found.last_time
        self._key = found.key
        self._account = found.account
        self._reader = reader
        self._transactions = transactions
        self._findings = findings
        self._index: RevocableIndex = found.index
        #: A lost message is not in the index, but counts in the row of ``states``.
        self._damage = found.damage
        #: messages that are not written to the database yet
        self._fresh: dict[int, tuple[int, bytes, bytes, bytes]] = {}
        #: rows that were read ahead, the last one that was loaded, and how many in a row before it
        self._ahead: dict[int, Any] = {}
        self._read_last = self._streak = 0
        self._consumers: dict[str, SqliteConsumer] = {}
        self._changed: dict[SqliteConsumer, None] = {}
        self._committing: deque[_Committing] = deque()
        #: the state as the commits so far will write it, and the time that belongs to it
        self._written, self._written_time = found.state, found.last_time
        #: whether the stream is not in the database yet, and whether it is deleted from it
        self._is_new = self._is_destroyed = False
        #: whether :meth:`mark_deleted` has begun, and has not failed
        self._is_marked = False
        #: the reason why the next commit has to fail
        self._refused: StoreFailed | None = None
        self._begin_commit()
        self._statements += [(rows.MARK_LOST, (self._key, rows.stored(s))) for s in found.absent]
        for name, (config, progress, damaged) in found.consumers.items():
            self._new_consumer(name, config).restore(progress, damaged)
        self._report()

    def _begin_commit(self) -> None:
        """Begin to collect the changes for a commit."""
        self._rows: list[Row] = []
        self._statements: list[Statement] = []
        self._undo: list[Callable[[], object]] = []
        self._erase = False
        #: the removed messages: all below a sequence, and others
        self._below, self._removed = 0, list[int]()
        #: the size of the stream before, the bytes of new messages, and the number of removed ones
        self._size_before, self._added, self._removals = self.size, 0, 0

    def insert(self) -> None:
        """Add the stream to the database with the next commit."""
        self._is_new = True
        self._write_config()

    def _write_config(self) -> None:
        self._statements.append(self._config_row(bytes(self.config)))

    def _config_row(self, config: bytes) -> Statement:
        return rows.replace("streams", self._key, self._account, self.name, config, self.created)

    # changes

    def append(self, time: int, subject: bytes, headers: bytes, payload: bytes) -> int:
        """Store a message; return its sequence."""
        size = counted_size(len(subject), len(headers), len(payload))
        seq = self._index.append(subject, size, time)
        self._fresh[seq] = time, subject, headers, payload
        self._rows.append(rows.message_row(self._key, seq, time, subject, headers, payload))
        self._added += size
        self.last_time = time
        return seq

    def skip(self, count: int = 1) -> None:
        """Skip sequences that have no message."""
        self._index.skip(count)

    def remove(self, seq: int, erase: bool = False) -> bytes:
        """Remove a message; return its subject, ``b""`` if it does not exist."""
        subject = self._index.remove(seq)
        if subject and erase:
            self._statements.append((_DELETE, (self._key, rows.stored(seq), rows.stored(seq))))
            self._erase = True
        elif subject:
            self._removed.append(seq)
        return subject

    def remove_all(self, seqs: Sequence[int]) -> None:
        """Remove several messages, which are in the order of the stream."""
        self._index.remove_all(seqs)
        self._removed += seqs

    def remove_each(self, seqs: Sequence[int], firsts: bool = True) -> None:
        """Do the same, see :meth:`IndexedStream.remove_each`."""
        self._forget_each(seqs, firsts)
        self._removed += seqs

    def remove_before(self, seq: int) -> int:
        """Remove all messages below a sequence, also lost ones; return the number of the others."""
        removed = self._index.remove_before(seq)
        # later messages may get sequences below it
        seq = min(seq, self.last_seq + 1)
        damage = self._damage
        lost = {each for each in damage.lost if each >= seq}
        missing = damage.missing if self.messages else 0
        gone = removed + len(damage.lost) - len(lost) + abs(damage.missing - missing)
        if gone:
            self._below, self._removals = max(self._below, seq), self._removals + gone
        if gone > removed:
            self._change_damage(replaced(damage, lost=lost, missing=missing))
        return removed

    def update(self, config: bytes) -> None:
        """Replace the configuration."""
        self._undo.append(partial(setattr, self, "config", self.config))
        self.config = config
        self._write_config()

    def commit(self) -> Deferred[None]:
        """Make all earlier changes durable."""
        transactions = self._transactions
        assert transactions is not None, "the stream can be written"
        removed = self._size_before + self._added - self.size
        if self._refused is not None:
            failure, self._refused = self._refused, None
            self._revert()
            return fail(failure)
        state = None
        if not self._is_destroyed:
            self._write_consumers()
            if self._below or self._removed:
                self._write_removals(removed)
            state = self._new_state()
        if not (state or self._statements or self._committing):
            return succeed(None)
        done: Deferred[None] = Deferred()
        self._committing.append(_Committing(self._index.mark(), len(self._rows), self._undo))
        # even an empty stream takes space
        removed += self._is_destroyed or self._is_marked
        written = self._rows, state, self._statements
        transactions.add(Changes(self, *written, done, self._erase, self._added, removed))
        self._begin_commit()
        return done

    def _write_consumers(self) -> None:
        # a deleted consumer, or one that could not be stored, may still be in use
        written = [each for each in self._changed if self._consumers.get(each.key[1]) is each]
        for consumer in written:
            consumer.write()
        self._changed.clear()

    def _write_removals(self, removed: int) -> None:
        """Add the statements that remove messages of so many bytes."""
        # each row may be in another page
        is_large = removed + PAGE * (self._removals + len(self._removed)) > _AT_ONCE
        start = self._written.first_seq if self._written is not None else 0
        for first, last in _ranges(range(start, self._below), self._removed):
            if is_large:
                self._statements.append(rows.replace("removals", self._key, first, last))
            else:
                self._statements.append((_DELETE, (self._key, *map(rows.stored, (first, last)))))

    def _new_state(self) -> Row | None:
        """The values for the row in ``states``, if this commit changes them."""
        damage = self._damage
        first = min(self.first_seq, *damage.lost) if damage.lost else self.first_seq
        count = self.messages + len(damage.lost) + damage.missing
        state = StreamState(first, self.last_seq, self.last_time, count)
        if state == self._written:
            return None
        self._undo.append(partial(self._rewind, self._written, self._written_time))
        self._rewind(state, self.last_time)
        return self._key, self._account, self.name, *state

    def kept(self) -> None:
        """The oldest pending commit has succeeded."""
        self._is_new = False
        ended = self._committing.popleft()
        self._index.keep(ended.mark)
        for seq in [*islice(self._fresh, ended.messages)]:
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
        self.last_time = self._written_time
        # a lost sequence may have been restored, or will be used again
        self._damage.lost = {seq for seq in self._damage.lost if seq <= self.last_seq}
        for seq in self._damage.lost:
            self._index.remove(seq)
        self._index.keep()
        self._begin_commit()
        if self._is_new and not self._is_destroyed:
            self.insert()
        # consumers continue: their changes stay in ``_changed`` until writes succeed again

    def _rewind(self, written: StreamState | None, time: int) -> None:
        self._written, self._written_time = written, time

    # damage

    @property
    def lost(self) -> Sequence[int]:
        """The sequences of the messages that are damaged or missing."""
        return sorted(self._damage.lost)

    def _change_damage(self, damage: StreamDamage) -> None:
        """Forget damage, as what it has hit is removed or replaced with the next commit."""
        before = self._damage

        def undo() -> None:
            before.lost |= self._damage.lost
            self._damage = before
            self._report()

        self._undo.append(undo)
        self._damage = damage
        self._report()

    def _report(self) -> None:
        if self._damage and not self._is_destroyed:
            problem = StoreProblem(_describe(self._damage), self._account, self.name)
            self._findings.report(self._key, problem)
        else:
            self._findings.end(self._key)

    def _lose(self, seq: int) -> StoreFailed:
        """Treat a message as lost from now on."""
        if seq in self._index:
            self._size_before -= self._index.size_at(seq)
            self._index.remove(seq)
            self._damage.lost.add(seq)
            self._report()
        return StoreFailed(f"message {seq} of stream {self.name} is damaged")

    # reading

    def size_of(self, subject: bytes, headers: bytes, payload: bytes) -> int:
        """The bytes that a message adds to the stream, as nats-server counts them."""
        return counted_size(len(subject), len(headers), len(payload))

    def load(self, seq: int) -> StoredMessage | None:
        """Load a message by its sequence."""
        if seq not in self._index:
            if seq in self._damage.lost:
                raise self._lose(seq)
            return None
        fresh = self._fresh.get(seq)
        if fresh is not None:
            return StoredMessage(seq, *fresh)
        if self._is_destroyed:
            # its missing rows are no damage
            raise StoreFailed(f"stream {self.name} is deleted")
        try:
            found = self._read(seq)
        except sqlite3.Error as error:
            if not is_damage(error):
                raise store_failed("read the database", error) from error
            found = []
        if not found:
            # rebuilding the database may find it
            self._findings.suspect(f"message {seq} of stream {self.name} cannot be found")
            raise self._lose(seq)
        time, subject, checksum, headers, payload = found[0]
        if type(headers) is bytes and type(payload) is bytes:
            time = rows.number(time)
            head = rows.head_sum(self._key, seq, time, subject, len(headers), len(payload))
            if checksum == rows.text_sum(head, headers, payload):
                return StoredMessage(seq, time, subject, headers, payload)
        # so that the next start knows it without reading all large messages
        self._statements.append((rows.MARK_LOST, (self._key, rows.stored(seq))))
        raise self._lose(seq)

    def _read(self, seq: int) -> list[Any]:
        """The row of a message. While they are loaded in order, small ones are read in groups: to
        begin a read takes longer than a row."""
        self._streak = self._streak + 1 if seq == self._read_last + 1 else 0
        self._read_last = seq
        if seq not in self._ahead and self._streak >= _STREAK:
            values = self._key, rows.stored(seq), rows.stored(seq + min(self._streak, _AHEAD))
            # the damage may be in the row of another message
            with suppress(sqlite3.DatabaseError):
                self._ahead = {row[0]: row[1:] for row in self._reader.execute(_SMALL, values)}
        row = self._ahead.pop(seq, None)
        if row is not None:
            return [row]
        if self._streak >= _STREAK:
            # a large message
            self._streak = 0
        return self._reader.execute(_SELECT, (self._key, rows.stored(seq))).fetchall()

    def time_of(self, seq: int) -> int:
        """The time when a message was stored."""
        found = self._index.find(seq)
        return 0 if found is None else found[1]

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

    def _forget_consumer(self, consumer: SqliteConsumer) -> bool:
        name = consumer.key[1]
        if self._consumers.get(name) is not consumer:
            return False
        del self._consumers[name]
        self._undo.append(lambda: self._restore_consumer(consumer))
        self._forget_damage_of(name)
        return True

    def _forget_damage_of(self, name: str) -> None:
        known = self._damage.consumers
        if name in known:
            others = {other: text for other, text in known.items() if other != name}
            self._change_damage(replaced(self._damage, consumers=others))

    def _restore_consumer(self, consumer: SqliteConsumer) -> None:
        self._consumers[consumer.key[1]] = consumer
        self._changed[consumer] = None

    def add_consumer(self, name: str, config: bytes) -> SqliteConsumer:
        """Add a new consumer."""
        self._statements.append(rows.replace("consumers", self._key, name, bytes(config)))
        self._undo.append(lambda: self._consumers.pop(name))
        consumer = self._new_consumer(name, config)
        # a consumer whose configuration was damaged may have left rows
        consumer.replace(ConsumerProgress())
        self._forget_damage_of(name)
        return consumer

    def consumers(self) -> Mapping[str, tuple[bytes, SqliteConsumer]]:
        """The configuration and progress of each consumer."""
        return {name: (consumer.config, consumer) for name, consumer in self._consumers.items()}

    # shutdown

    def close(self) -> Deferred[None]:
        """Commit all changes."""
        return self.commit()

    def mark_deleted(self) -> Deferred[None]:
        """Store the empty configuration of an unfinished restore, which a start deletes."""
        self._is_marked = True
        self._undo.append(partial(setattr, self, "_is_marked", False))
        self._statements.append(self._config_row(b""))
        return self.commit()

    def unmark_deleted(self) -> Deferred[None]:
        """Store the configuration again, with each transaction until one succeeds."""
        assert self._transactions is not None, "the stream can be written"
        self._is_marked = False
        self._write_config()
        self._transactions.repeat_until_written(self._statements[-1:])
        return self.commit()

    def destroy(self) -> Deferred[None]:
        """Delete the stream."""
        assert self._transactions is not None, "the stream can be written"
        deletions: list[Statement] = [
            (f"DELETE FROM {table} WHERE stream = ?", (self._key,))
            for table in ("states", "deliveries", "positions", "consumers")
        ]
        deletions.append(("DELETE FROM streams WHERE id = ?", (self._key,)))
        deletions.append(rows.replace("removals", self._key, 0, rows.END))
        # its other changes would only take space
        self._rows, self._statements, self._added, self._is_destroyed = [], [*deletions], 0, True
        self._size_before = self.size
        self._report()
        # The name is free even if this commit fails, and a restart must not find it twice.
        self._transactions.repeat_until_written(deletions)
        done = self.commit()
        # with the mark, the deletion is durable already
        return done.addErrback(lambda _: None) if self._is_marked else done


def _ranges(oldest: range, seqs: Sequence[int]) -> Iterator[tuple[int, int]]:
    """The first and the last one of each run among the oldest sequences, and some later ones."""
    first, last = oldest.start, max(oldest.start, oldest.stop) - 1
    for seq in sorted(seqs):
        if seq > last + 1:
            if first <= last:
                yield first, last
            first = seq
        last = max(last, seq)
    if first <= last:
        yield first, last


def _describe(damage: StreamDamage) -> str:
    parts = []
    if damage.lost:
        seqs = ", ".join(map(str, nsmallest(_NAMED, damage.lost)))
        more = ", ..." if len(damage.lost) > _NAMED else ""
        parts.append(f"damaged or missing messages: {len(damage.lost)} ({seqs}{more})")
    if damage.missing > 0:
        parts.append(f"missing messages whose sequences are not known: {damage.missing}")
    elif damage.missing:
        parts.append(f"removed messages that exist again: {-damage.missing}")
    if damage.has_no_state:
        parts.append(
            "its state was damaged, so the sequences of removed messages may be used again"
        )
    parts += [f"consumer {name} {text}" for name, text in [*damage.consumers.items()][:_NAMED]]
    return "; ".join([*parts, "pubsub-admin repair accepts the loss"])
