"""Reads the streams of a database, and compares the checksums and the counts of their rows."""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from pubsub.jetstream.store.revocable import RevocableIndex
from pubsub.jetstream.store.sqlite.errors import is_damage
from pubsub.jetstream.store.sqlite.rows import TABLES, head_sum, is_intact, number, text_sum
from pubsub.store_interfaces import ConsumerProgress, PendingAck

__all__ = [
    "FoundConsumer",
    "FoundStream",
    "StreamDamage",
    "StreamReader",
    "StreamState",
    "Unopened",
    "counted_size",
]

#: The bytes that nats-server counts for each message besides its text, and for headers.
_OVERHEAD = 30
_HEADERS_OVERHEAD = 4
#: The bytes up to which the text of a message is checked at the start: it is in the page that is
#: read anyway. Longer ones are checked when they are loaded.
_SMALL = 4000

_MESSAGES = """SELECT seq, time, subject, head_sum, text_sum, length(headers), length(payload),
    CASE WHEN length(headers) + length(payload) <= ?1 THEN headers END,
    CASE WHEN length(headers) + length(payload) <= ?1 THEN payload END
FROM messages WHERE stream = ?2 ORDER BY seq"""


def counted_size(subject: int, headers: int, payload: int) -> int:
    """The bytes that a message with parts of these sizes adds to its stream."""
    return subject + payload + _OVERHEAD + (headers + _HEADERS_OVERHEAD if headers else 0)


class StreamState(NamedTuple):
    """The numbers in a row of ``states``. Lost messages count as messages."""

    first_seq: int
    last_seq: int
    last_time: int
    messages: int


class FoundConsumer(NamedTuple):
    """A consumer; ``damaged``: its progress is not complete."""

    config: bytes
    progress: ConsumerProgress
    damaged: bool


@dataclass
class StreamDamage:
    """What a stream has lost.

    :ivar lost: the sequences of damaged or missing messages.
    :ivar missing: the number of further missing messages, whose sequences are not known. It is
        negative if removed messages exist again.
    :ivar consumers: what is wrong with consumers, by their names.
    :ivar has_no_state: its row in ``states`` was damaged.
    """

    lost: set[int] = field(default_factory=set)
    missing: int = 0
    consumers: dict[str, str] = field(default_factory=dict)
    has_no_state: bool = False

    def __bool__(self) -> bool:
        return bool(self.lost or self.missing or self.consumers or self.has_no_state)


@dataclass
class FoundStream:
    """A stream.

    :ivar state: as the database has it, ``None`` if it does not.
    :ivar absent: the lost messages that have no row.
    """

    key: int
    account: str
    name: str
    config: bytes
    created: int
    index: RevocableIndex
    last_time: int = 0
    state: StreamState | None = None
    consumers: dict[str, FoundConsumer] = field(default_factory=dict)
    damage: StreamDamage = field(default_factory=StreamDamage)
    absent: list[int] = field(default_factory=list)


class Unopened(NamedTuple):
    """A stream that cannot be opened."""

    key: int
    account: str
    name: str
    reason: str


class StreamReader:
    """Reads all streams. Its methods raise ``sqlite3.Error``.

    :param thorough: check the text of large messages, too.
    :param progress: called with the size of each message.
    """

    def __init__(
        self,
        database: sqlite3.Connection,
        thorough: bool = False,
        progress: Callable[[int], object] | None = None,
    ) -> None:
        self._database = database
        self._checked = 2**62 if thorough else _SMALL
        self._progress = progress

    def read(self) -> tuple[list[FoundStream], list[Unopened]]:
        """Return the streams that can be opened, and the others."""
        defined = {sql for (sql,) in self._database.execute("SELECT sql FROM sqlite_master")}
        if not defined.issuperset(TABLES):
            raise sqlite3.OperationalError("the definitions of its tables are damaged")
        rows = self._database.execute("SELECT * FROM streams").fetchall()
        states = {
            row[0]: row for row in self._database.execute("SELECT * FROM states") if is_intact(row)
        }
        found, unopened = [], {}
        for key, account, name, config, created, _ in filter(is_intact, rows):
            stream = FoundStream(key, account, name, config, number(created), RevocableIndex())
            state = states.pop(key, None)
            stream.state = StreamState(*map(number, state[3:-1])) if state else None
            try:
                self._read_consumers(stream)
                self._read_messages(stream)
            except sqlite3.Error as error:
                if not is_damage(error):
                    raise
                unopened[account, name] = Unopened(key, account, name, str(error))
            else:
                found.append(stream)
        # the row with the state has the right name, whatever was changed in the other one
        damaged = [row for row in rows if not is_intact(row) and row[0] not in states]
        opened = {(each.account, each.name) for each in found}
        for key, *names in (row[:3] for row in (*states.values(), *damaged)):
            account, name = map(str, names)
            if (account, name) not in opened:
                reason = "its configuration is damaged"
                unopened.setdefault((account, name), Unopened(key, account, name, reason))
        return found, [*unopened.values()]

    def _rows(self, table: str, key: int) -> sqlite3.Cursor:
        return self._database.execute(f"SELECT * FROM {table} WHERE stream = ?", (key,))

    # messages

    def _existing(self, stream: FoundStream) -> Iterator[Any]:
        """The rows of the messages that were not removed."""
        removals = filter(is_intact, self._rows("removals", stream.key))
        ranges = sorted(((number(row[1]), number(row[2])) for row in removals), reverse=True)
        removed = stream.state.first_seq - 1 if stream.state else 0
        for row in self._database.execute(_MESSAGES, (self._checked, stream.key)):
            seq = number(row[0])
            while ranges and ranges[-1][0] <= seq:
                removed = max(removed, ranges.pop()[1])
            if seq > removed:
                yield seq, row

    def _read_messages(self, stream: FoundStream) -> None:
        index, state, damage, key = stream.index, stream.state, stream.damage, stream.key
        for seq, row in self._existing(stream):
            _, time, subject, head, text, headed, filled, headers, payload = row
            time = number(time)
            if (
                head != head_sum(key, seq, time, subject, headed, filled)
                or (payload is not None and text != text_sum(head, headers, payload))
                or seq <= index.last_seq
            ):
                if seq not in index and (state is None or seq <= state.last_seq):
                    damage.lost.add(seq)
                continue
            size = counted_size(len(subject), headed, filled)
            index.skip(seq - index.last_seq - 1)
            index.append(subject, size, time)
            stream.last_time = time
            if self._progress is not None:
                self._progress(size)
        if state is None:
            damage.has_no_state = True
            # the dot marks records of the server, whose numbers are not sequences of this stream
            used = [c.progress.delivered[1] for n, c in stream.consumers.items() if "." not in n]
            index.skip(max(index.last_seq, *damage.lost, *used, 0) - index.last_seq)
        else:
            index.skip(max(state.last_seq - index.last_seq, 0))
            stream.last_time = state.last_time
            self._find_missing(stream, state)
        index.keep()

    def _find_missing(self, stream: FoundStream, state: StreamState) -> None:
        """Compare the number of messages. Which are missing is known if none was removed."""
        damage = stream.damage
        damage.missing = state.messages - stream.index.messages - len(damage.lost)
        if damage.missing > 0 and state.messages == state.last_seq - state.first_seq + 1:
            seqs = range(state.first_seq, state.last_seq + 1)
            stream.absent = [s for s in seqs if s not in stream.index and s not in damage.lost]
            damage.lost.update(stream.absent)
            damage.missing = 0

    # consumers

    def _read_consumers(self, stream: FoundStream) -> None:
        deliveries: dict[str, tuple[dict[int, PendingAck], dict[int, int]]] = {}
        for row in filter(is_intact, self._rows("deliveries", stream.key)):
            _, consumer, seq, delivery, time, count, _ = row
            pending, redelivered = deliveries.setdefault(consumer, ({}, {}))
            if delivery is not None:
                pending[number(seq)] = PendingAck(number(delivery), number(time))
            if count is not None:
                redelivered[number(seq)] = number(count)
        positions = {row[1]: row for row in filter(is_intact, self._rows("positions", stream.key))}
        rows = self._rows("consumers", stream.key).fetchall()
        for _, name, config, _ in filter(is_intact, rows):
            known, position = deliveries.get(name, ({}, {})), positions.pop(name, None)
            if position is None:
                found = FoundConsumer(config, ConsumerProgress(), True)
            else:
                one, two, three, four, *counts = map(number, position[2:-1])
                progress = ConsumerProgress((one, two), (three, four), *known)
                found = FoundConsumer(config, progress, counts != [len(known[0]), len(known[1])])
            stream.consumers[name] = found
            if found.damaged:
                stream.damage.consumers[name] = "has lost progress, and delivers messages again"
        for name in positions or [str(row[1]) for row in rows if not is_intact(row)]:
            if name not in stream.consumers:
                stream.damage.consumers[name] = "has lost its configuration: create it again"
