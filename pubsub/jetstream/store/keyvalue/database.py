"""Everything that calls the database. It all runs in the database's thread."""

from __future__ import annotations

import errno
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from itertools import islice
from typing import TYPE_CHECKING, NamedTuple

from pubsub.jetstream.store.keyvalue import layout
from pubsub.jetstream.store.keyvalue.layout import Corrupt, end_of, numbered, sealed, unsealed
from pubsub.jetstream.store.revocable import RevocableIndex
from pubsub.store_interfaces import ConsumerProgress, PendingAck, StoredMessage, StoreFailed

if TYPE_CHECKING:
    from pubsub.jetstream.store.keyvalue.interfaces import Changes, IOrderedDatabase

__all__ = ["CommitChanges", "Database", "SavedStream", "counted_size", "failure_of"]


def counted_size(subject: bytes, headers: bytes, payload: bytes) -> int:
    """The bytes that a message adds to its stream, as nats-server counts them."""
    return 30 + len(subject) + len(payload) + (len(headers) + 4 if headers else 0)


def failure_of(action: str, error: BaseException | None) -> StoreFailed:
    """Convert an exception of a plugin."""
    if isinstance(error, StoreFailed):
        return error
    full = isinstance(error, OSError) and error.errno in (errno.ENOSPC, errno.EDQUOT)
    return StoreFailed(f"cannot {action} the database: {type(error).__name__}: {error}", full=full)


class CommitChanges(NamedTuple):
    """The changes of one commit of a stream. Their values have no checksums yet."""

    stream_id: bytes
    messages: Sequence[StoredMessage]
    #: these follow the messages, which they may delete
    changes: Changes


@dataclass
class SavedStream:
    """A stream as the database has it."""

    id: bytes
    account: str
    name: str
    config: bytes
    created: int
    index: RevocableIndex
    last_time: int = 0
    #: id, name, configuration and progress
    consumers: list[tuple[bytes, str, bytes, ConsumerProgress]] = field(default_factory=list)


class Database:
    """Reads and writes the format of :mod:`~pubsub.jetstream.store.keyvalue.layout`."""

    def __init__(self, plugin: IOrderedDatabase) -> None:
        self._plugin = plugin
        self._writes = 0
        #: whether the last write has raised an exception; its changes may exist nevertheless
        self._is_in_doubt = False

    def open(self, directory: str, missing: str) -> list[SavedStream]:
        """Connect, and return the streams.

        :param missing: the error for an empty database; ``""`` if it may be new.
        """
        self._plugin.connect(directory)
        try:
            self._check_version(missing)
            return [self._stream(key[1:], value) for key, value in [*self._each(layout.STREAM)]]
        except BaseException:
            self.close()
            raise

    def close(self) -> None:
        """Disconnect."""
        self._plugin.close()

    def _check_version(self, missing: str) -> None:
        version = self._plugin.get(layout.VERSION_KEY)
        if version is None:
            if self._first(b"\x00", end_of(b""), 1):
                raise StoreFailed("the database has other data than streams; use an empty one")
            if missing:
                raise StoreFailed(missing)
            first = {layout.VERSION_KEY: b"%d" % layout.VERSION, layout.WRITES_KEY: b"0"}
            self._plugin.write(first.items())
        elif int(version) > layout.VERSION:
            raise StoreFailed(
                f"the database has format {int(version)}, of a newer version of the server; "
                f"this one reads format {layout.VERSION}"
            )
        self._writes = self._stored_writes()

    def _stored_writes(self) -> int:
        return int(self._plugin.get(layout.WRITES_KEY) or b"-1")

    def _first(self, start: bytes, end: bytes, count: int) -> list[tuple[bytes, bytes]]:
        found = iter(self._plugin.scan(start, end))
        try:
            return [(bytes(key), bytes(value)) for key, value in islice(found, count)]
        finally:
            # a generator may hold a transaction
            getattr(found, "close", bool)()

    def _each(self, prefix: bytes, start: bytes = b"") -> Iterator[tuple[bytes, bytes]]:
        for key, value in self._plugin.scan(start or prefix, end_of(prefix)):
            yield bytes(key), unsealed(key, value)

    def _numbers(self, key: bytes) -> list[int]:
        return [*map(int, unsealed(key, self._plugin.get(key)).split())]

    def _stream(self, stream_id: bytes, value: bytes) -> SavedStream:
        config, (account, name, created) = layout.described(value)
        try:
            index, last_time = self._index(stream_id)
            saved = SavedStream(stream_id, account, name, config, created, index, last_time)
            for key, described in [*self._each(layout.CONSUMER + stream_id)]:
                config, (consumer,) = layout.described(described)
                saved.consumers.append((key[1:], consumer, config, self._progress(key[1:])))
        except Corrupt as error:
            raise Corrupt(f"stream '{account} > {name}': {error}; restore a backup") from None
        return saved

    def _index(self, stream_id: bytes) -> tuple[RevocableIndex, int]:
        first, last, last_time, count = self._numbers(layout.STATE + stream_id)
        index, prefix, head = RevocableIndex(first), layout.INDEX + stream_id, layout.INDEX_HEAD
        for key, value in self._each(prefix, numbered(prefix, first)) if count else ():
            seq = int.from_bytes(key[-8:], "big")
            if not index.last_seq < seq <= last:
                raise Corrupt(f"message {seq} is out of order")
            time, size = head.unpack_from(value)
            index.skip(seq - index.last_seq - 1)
            index.append(value[head.size :], size, time)
        if index.messages != count:
            raise Corrupt(f"it has {index.messages} messages instead of {count}")
        index.skip(last - index.last_seq)
        index.keep()
        return index, last_time

    def _progress(self, consumer_id: bytes) -> ConsumerProgress:
        number, seq, floor_number, floor = self._numbers(layout.POSITION + consumer_id)
        pending, redelivered = {}, {}
        for key, value in self._each(layout.DELIVERY + consumer_id):
            is_pending, first_number, time, count = map(int, value.split())
            if is_pending:
                pending[int.from_bytes(key[-8:], "big")] = PendingAck(first_number, time)
            if count:
                redelivered[int.from_bytes(key[-8:], "big")] = count
        return ConsumerProgress((number, seq), (floor_number, floor), pending, redelivered)

    def _settle_doubt(self) -> None:
        """A database behind a network can apply a write whose answer is lost. The streams have
        reverted it, so any further write would mix two histories."""
        if self._is_in_doubt and self._stored_writes() != self._writes:
            raise StoreFailed(
                "the database has applied a write that it reported as failed; restart the server"
            )
        self._is_in_doubt = False

    def contents(self, key: bytes) -> tuple[bytes, bytes] | StoreFailed:
        """The headers and the payload of a message, or why they cannot be read."""
        try:
            self._settle_doubt()
            value = unsealed(key, self._plugin.get(key))
        except Exception as error:  # noqa: BLE001  each database has its own
            return failure_of("read", error)
        end = 4 + int.from_bytes(value[:4], "big")
        return value[4:end], value[end:]

    def write(
        self, streams: Sequence[Sequence[CommitChanges]], repeated: Changes
    ) -> list[StoreFailed | None]:
        """Write the commits of several streams at once; return the failure of each stream.

        :param repeated: changes for the end of each write.
        """
        failure = self._attempt([batch for each in streams for batch in each], repeated)
        if failure is None or len(streams) == 1:
            return [failure] * len(streams)
        # In an outage, each further attempt would wait for its timeout.
        try:
            self._settle_doubt()
        except Exception:  # noqa: BLE001  the first failure says more
            return [failure] * len(streams)
        # One stream may be the cause, with a value that is too large.
        return [self._attempt(each, repeated) for each in streams]

    def _attempt(self, batches: Sequence[CommitChanges], repeated: Changes) -> StoreFailed | None:
        changes: Changes = {}
        pack = layout.INDEX_HEAD.pack
        for stream_id, messages, others in batches:
            for seq, time, subject, headers, payload in messages:
                end, size = numbered(stream_id, seq), counted_size(subject, headers, payload)
                changes[layout.INDEX + end] = pack(time, size) + subject
                changes[layout.CONTENTS + end] = len(headers).to_bytes(4, "big") + headers + payload
            changes |= others
        try:
            self._write(changes | repeated if repeated else changes)
        except Exception as error:  # noqa: BLE001  each database has its own
            return failure_of("write", error)
        return None

    def _write(self, changes: Changes) -> None:
        self._settle_doubt()
        for key, value in changes.items():
            if value is not None:
                changes[key] = sealed(key, value)
        changes[layout.WRITES_KEY] = b"%d" % (self._writes + 1)
        self._is_in_doubt = True
        self._plugin.write(changes.items())
        self._writes, self._is_in_doubt = self._writes + 1, False

    def sweep(self, most: int) -> bool:
        """Delete some garbage; return whether there was any."""
        for record, value in self._first(layout.GARBAGE, end_of(layout.GARBAGE), 1):
            keys = [key for key, _ in self._first(unsealed(record, value), record[1:], most)]
            changes: Changes = dict.fromkeys(keys)
            if record[1:2] == layout.INDEX:
                changes |= dict.fromkeys([layout.CONTENTS + key[1:] for key in keys])
            changes[record] = keys[-1] if len(keys) == most else None
            self._write(changes)
            return True
        return False
