"""Brings a restored stream up to date with its original, for ``pubsub-admin move``.

The client sends an archive as for a restore, with only the later messages, and two records:

* :data:`REMOVED`: the first and the last sequence of each range to remove, as :data:`RANGE`.
* :data:`POSITIONS`: a JSON object. ``sources`` has the position in each source. ``consumers`` has
  the consumer sequence of each consumer to replace, or to delete if the archive lacks it.

The stream runs meanwhile, so all changes are ordinary commits, also for replicas. The update ends
with an error once a client has published or consumed. What it has stored until then stays, and the
next update continues there.
"""

from __future__ import annotations

import hashlib
from bisect import bisect_right
from collections.abc import Callable, Sequence
from itertools import islice
from struct import Struct
from typing import TYPE_CHECKING, Any

from pubsub.jetstream import errors
from pubsub.jetstream.backups.archive import MAGIC, ArchiveEntry, ArchiveReader, pack_entry
from pubsub.jetstream.backups.bounds import decode_bounded
from pubsub.jetstream.backups.contents import (
    Content,
    InvalidArchive,
    MessageRun,
    SavedConsumer,
    SavedRecord,
    SequenceRange,
)
from pubsub.jetstream.backups.filling import StreamFiller
from pubsub.jetstream.backups.receiving import Restore
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.limits import MAX_SEQ
from pubsub.jetstream.origins.identity import add_ancestor, identity_at, shared_with
from pubsub.jetstream.origins.names import index_name, read_source
from pubsub.jetstream.streams.config import MEMORY
from pubsub.jetstream.streams.fetching import load_now, retrying
from pubsub.jetstream.streams.headers import SOURCE
from pubsub.jetstream.streams.space import NewMessage, Space
from pubsub.router.subjects import is_publishable
from pubsub.steps import awaited
from pubsub.store_interfaces import StoredMessage
from pubsub.values.marks import MOVE_MARK, is_open_copy
from pubsub.wire.headers import get_header

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

    from pubsub.interfaces import InternalMessage
    from pubsub.jetstream.backups.bounds import Bounds
    from pubsub.jetstream.lifecycle.account import JetStreamAccount
    from pubsub.jetstream.lifecycle.host import HostedStream
    from pubsub.steps import Steps
    from pubsub.store_interfaces import IConsumerStore, IStreamStore

__all__ = ["POSITIONS", "RANGE", "REMOVED", "CopyUpdate", "copied_through"]

REMOVED, POSITIONS = "update.removed", "update.positions"
RANGE = Struct("<QQ")
#: The messages to store in one step, and to remove.
_STORED, _DROPPED = 64, 512
#: The bytes after which the update waits for their commit.
_UNCOMMITTED = 2 * 1024 * 1024


def copied_through(hosted: HostedStream, original: int) -> int:
    """The last sequence that a stream has from its original, which was created at that time.

    :raises ApiError: it is no copy that can be updated.
    """
    config, shared = hosted.stream.config, shared_with(hosted.stream.store, identity_at(original))
    if shared is None or MOVE_MARK not in config.metadata or config.sealed or hosted.service:
        raise ApiError(errors.STREAM_NAME_EXIST_RESTORE_FAILED)
    return shared


class _Changes(StreamFiller):
    """Applies the contents to a running stream. ``store`` stays ``None``: it owns none.

    :ivar digest: of the new messages, as the store returns them.
    """

    def __init__(
        self, account: JetStreamAccount, hosted: HostedStream, original: int, bounds: Bounds
    ) -> None:
        config, self._stream = hosted.stream.config, hosted.stream.context
        limits = account.limits.tier(config.num_replicas), account.server_limits
        super().__init__(config, lambda _: hosted.stream.store, limits, int, account.now, bounds)
        self._account, self._hosted, self._original = account, hosted, original
        self._next = copied_through(hosted, original) + 1
        self._begun, self._uncommitted = self._stream.commits.begun, 0
        self._replaced: dict[str, int] = {}
        self._sources: list[int] = []
        self.digest = hashlib.sha256()

    def _check(self) -> None:
        stream = self._stream
        if stream.closed or stream.config.sealed:
            raise InvalidArchive("the stream was stopped or sealed")
        if failure := stream.commits.failure_since(self._begun):
            raise failure
        if stream.store.last_seq != self._next - 1:
            raise InvalidArchive("the stream has got messages of its own")

    def add(self, content: Content) -> Steps[None]:
        """Apply a part of the contents; consumers wait for the end."""
        self._check()
        if isinstance(content, MessageRun):
            entries = ArchiveReader().feed(MAGIC + content.entries)
            while part := [*islice(entries, _STORED)]:
                yield from self._store(part)
        elif isinstance(content, StoredMessage):
            seq, time, subject, headers, payload = content
            yield from self._store([ArchiveEntry(subject, time, seq, headers, payload)])
        elif isinstance(content, SequenceRange):
            if not self._next - 1 <= content.last < MAX_SEQ:
                raise InvalidArchive("invalid stream state: inconsistent sequence range")
            self._last = content.last
        elif isinstance(content, SavedConsumer):
            yield from self._read_consumer(content)
        elif isinstance(content, SavedRecord) and content.name == REMOVED:
            yield from self._drop(content.data)
        elif isinstance(content, SavedRecord) and content.name == POSITIONS:
            self._read_positions(content.data)

    def _read_positions(self, data: bytes) -> None:
        fields = decode_bounded(POSITIONS, data).fields
        consumers, sources = fields.get("consumers"), fields.get("sources")
        if not (isinstance(consumers, dict) and isinstance(sources, list)) or not all(
            type(seq) is int and 0 <= seq < MAX_SEQ for seq in (*consumers.values(), *sources)
        ):
            raise InvalidArchive(f"{POSITIONS} is invalid")
        self._replaced, self._sources = consumers, sources

    def _drop(self, ranges: bytes) -> Steps[None]:
        stream = self._stream
        if len(ranges) % RANGE.size:
            raise InvalidArchive(f"{REMOVED} is invalid")
        yield from stream.ids.prepare_removals()
        for first, last in RANGE.iter_unpack(ranges):
            seq = max(first, 1)
            while 0 < seq <= min(last, self._next - 1):
                self._check()
                found, seq = stream.store.search(None, seq, min(_DROPPED, last - seq + 1))
                stream.remove_all(found[: bisect_right(found, last)])
                stream.count()
                yield from stream.notices.pause()
            yield

    def _store(self, entries: Sequence[ArchiveEntry]) -> Steps[None]:
        stream, store, config = self._stream, self._stream.store, self._stream.config
        yield from stream.ids.prepare()
        self._check()
        size = sum(store.size_of(each.name, each.headers, each.payload) for each in entries)
        self._account.check_space(config.storage, size, config.num_replicas)
        if stream.memory.budget.is_active:
            Space(stream).check_memory(
                [
                    NewMessage(subject, store.size_of(subject, headers, payload), {}, headers)
                    for subject, _, _, headers, payload in entries
                ]
            )
        positions: dict[str, int] = {}
        try:
            for subject, time, seq, headers, payload in entries:
                is_valid = is_publishable(subject) and 0 <= time < 2**63
                if not (is_valid and store.last_seq < seq < MAX_SEQ and self._last < MAX_SEQ):
                    raise InvalidArchive(f"message {seq} is invalid, or out of order")
                message = StoredMessage(seq, time, subject, headers, payload)
                self._hosted.stream.copies.restore(message)
                if config.sources and (origin := read_source(get_header(headers, SOURCE) or b"")):
                    positions[origin.source] = min(origin.seq, MAX_SEQ - 1)
        finally:
            self._hosted.origins.advance(positions.items())
            self._advanced()
        for entry in entries:
            if (kept := (yield from retrying(load_now, store, entry.seq))) is None:
                # it has expired during a cache miss
                self.digest.update(pack_entry(entry))
            else:
                seq, time, subject, headers, payload = kept
                self.digest.update(pack_entry(ArchiveEntry(subject, time, seq, headers, payload)))
        self._uncommitted += size
        if self._uncommitted >= _UNCOMMITTED:
            self._uncommitted = 0
            yield from awaited(stream.commits.outcome(self._begun))
        yield

    def _advanced(self) -> None:
        """Record in the same commit that the new sequences are those of the original."""
        self._next = self._stream.store.last_seq + 1
        add_ancestor(self._stream.store, self._original)
        self._stream.count()
        self._stream.appended()

    def complete(self) -> Steps[Deferred[None]]:
        """Go to the last sequence, and replace the consumers."""
        stream, hosted, account = self._stream, self._hosted, self._account
        yield from stream.ids.prepare()
        self._check()
        if self._last == MAX_SEQ:
            raise InvalidArchive("the backup is not complete")
        stream.ids.skip(max(self._last - stream.store.last_seq, 0))
        hosted.origins.advance(
            zip(map(index_name, stream.config.sources), self._sources, strict=False)
        )
        self._advanced()
        # consumers count only committed messages
        yield from awaited(stream.commits.outcome(self._begun))
        with hosted.stream.retention.postponed():
            for name in self._replaced.keys() - self._consumers.keys():
                self._delete_consumer(name)
                yield
            self._counted = len({*hosted.listed_consumers} - self._consumers.keys())
            try:
                for consumer in self._consumers.values():
                    yield from self._add_consumer(stream.store, consumer)
            except Exception:
                if not stream.closed:
                    yield from account.consumers.resume(hosted)
                raise
            yield from account.consumers.resume(hosted)
        if stream.config.storage == MEMORY:
            account.homes.durables_changed(stream.config.name)
        yield from hosted.stream.retention.apply_limits()
        self._commit()
        return stream.commits.outcome(self._begun)

    def _delete_consumer(self, name: str) -> None:
        if (known := self._hosted.consumers.get(name)) is not None:
            if known.state()["delivered"]["consumer_seq"] != self._replaced.get(name):
                raise InvalidArchive(f"the consumer {name} is in use")
            self._account.consumers.delete(self._hosted, name)

    def _create_consumer(self, store: IStreamStore, name: str, record: bytes) -> IConsumerStore:
        # in one commit, so that a crash leaves no message without its interest
        self._delete_consumer(name)
        return store.add_consumer(name, record)

    def _commit(self) -> None:
        self._stream.commits.changed()


class CopyUpdate(Restore):
    """One update. The answer to its last chunk has the SHA-256 of the new messages.

    :param original: when the original was created, in nanoseconds since 1970.
    :raises ApiError: the update was not announced.
    """

    def __init__(
        self,
        account: JetStreamAccount,
        hosted: HostedStream,
        original: int,
        finished: Callable[[str | ApiError], dict[str, Any]],
    ) -> None:
        def answer(result: str | ApiError) -> dict[str, Any]:
            return finished(result) | {"pubsub_digest": changes.digest.hexdigest()}

        # The permission to restore must not suffice to remove messages and consumers. The mark
        # takes that to update the stream, whose limits can remove messages anyway.
        if not is_open_copy(hosted.stream.config.metadata):
            raise ApiError(errors.STREAM_NAME_EXIST_RESTORE_FAILED)
        super().__init__(account, hosted.stream.config, answer)
        self._filler = changes = _Changes(account, hosted, original, self._bounds)
        self._work = hosted.stream.context.work

    def _read(self, message: InternalMessage) -> Deferred[Any] | None:
        if self._ended:
            return None
        if message.payload:
            done = self._work.run_request(self._store_chunk, message.payload, message.reply)
        else:
            done = self._work.run_request(self._complete).addCallback(self._end, message.reply)
        return done.addErrback(self._refuse, message.reply)

    def _complete(self) -> Steps[None]:
        if not self._backup.is_complete:
            raise InvalidArchive("the backup is not complete")
        self._account.client.unsubscribe(self._sid)
        yield from awaited((yield from self._filler.complete()))

    def _end(self, _: object, reply: bytes) -> None:
        self._stop()
        self._send_answer(reply, self._config.name)
