"""Keeps the durable consumers of a stream in memory in the catalog, so that they outlast it.

The catalog has their configurations only. It follows the stream in the background, so consumers
can be created while the meta group has no leader, and one write covers many of them.
"""

from __future__ import annotations

import base64
import zlib
from typing import TYPE_CHECKING

from twisted.internet.task import deferLater

from pubsub.jetstream.catalog.state import Conflict
from pubsub.jetstream.consumers.record import ConsumerRecord
from pubsub.jetstream.errors import ApiError
from pubsub.steps import awaited
from pubsub.store_interfaces import StoreFailed
from pubsub.wire.gojson import go_json

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime
    from twisted.python.failure import Failure

    from pubsub.jetstream.catalog.meta import MetaGroup
    from pubsub.jetstream.catalog.records import StreamRecord
    from pubsub.jetstream.lifecycle.host import HostedStream
    from pubsub.jetstream.replicas.home import Home
    from pubsub.steps import Slices, Steps
    from pubsub.store_interfaces import IStreamStore

__all__ = ["DurableConsumers", "restore_consumers"]

#: The compressed bytes of one stream's consumers, which each change of its record repeats. That is
#: enough for some ten thousand.
_MOST = 512 * 1024
#: Seconds of rest after a write, for each consumer in it: ten times what encoding one takes.
_REST = 0.001
#: The compressed bytes that are read in one step.
_PIECE = 1024


class DurableConsumers:
    """Writes the consumers of one stream to the catalog, while this server runs it."""

    def __init__(self, home: Home, meta: MetaGroup, clock: IReactorTime, slices: Slices) -> None:
        self._home, self._meta = home, meta
        self._clock, self._slices = clock, slices
        #: the stream and its encoded consumers at the last write; ``None`` after a change
        self._known: tuple[int, str] | None = None
        self._is_writing = self._has_warned = False

    def changed(self) -> None:
        """A durable consumer was added, updated or deleted, or the stream does not run here."""
        self._known = None

    def correct(self, hosted: HostedStream, record: StreamRecord) -> None:
        """Begin a write if the record may differ from the stream."""
        if not self._is_writing and self._known != (id(hosted), record.consumers):
            self._is_writing = True
            self._slices.run(self._write(hosted)).addErrback(self._failed).addBoth(self._ended)

    def _failed(self, failure: Failure) -> None:
        self._known = None
        failure.trap(ApiError, Conflict, StoreFailed)

    def _ended(self, result: Failure | None) -> Failure | None:
        self._is_writing = False
        self._home.wake_later()
        return result

    def _write(self, hosted: HostedStream) -> Steps[None]:
        stream, self._known = hosted.stream, (id(hosted), "")
        # a stream that starts does not have all its consumers yet
        yield from awaited(stream.context.work.run_request(tuple))
        encoded = yield from self._encode(hosted)
        self._known = self._known and (id(hosted), encoded)

        def change(record: StreamRecord | None) -> StreamRecord | None:
            if record is None or record.created != stream.store.created or stream.context.closed:
                return None
            return record._replace(consumers=encoded) if record.consumers != encoded else None

        if change(self._home.record) is not None:
            # a deposed leader must not undo what its successor has written
            yield from awaited(stream.context.commits.outcome())
            yield from awaited(self._meta.update(self._home.account, self._home.name, change))
            yield deferLater(self._clock, len(hosted.consumers) * _REST)

    def _encode(self, hosted: HostedStream) -> Steps[str]:
        packer, packed, is_empty = zlib.compressobj(), bytearray(), True
        for name in [*hosted.listed_consumers]:
            consumer = hosted.consumers.get(name)
            if consumer is None or not consumer.config.durable_name:
                continue
            if len(packed) > _MOST:
                if not self._has_warned:
                    self._home.warn(
                        f"it has too many durable consumers for the catalog; those from {name} on "
                        "are lost if all its servers restart"
                    )
                self._has_warned = True
                break
            record, is_empty = ConsumerRecord(consumer.created, consumer.config), False
            packed += packer.compress(go_json(record.to_json()) + b"\n")
            yield
        return "" if is_empty else base64.b64encode(packed + packer.flush()).decode()


def restore_consumers(record: StreamRecord, store: IStreamStore) -> Steps[None]:
    """Give a store that does not run the consumers that it lacks, without any progress."""
    packed, unpacker, rest = base64.b64decode(record.consumers), zlib.decompressobj(), b""
    present = store.consumers()
    for at in range(0, len(packed), _PIECE):
        *lines, rest = (rest + unpacker.decompress(packed[at : at + _PIECE])).split(b"\n")
        for line in lines:
            name = ConsumerRecord.decode(line).config.durable_name
            if name not in present:
                store.add_consumer(name, line)
            yield
    yield from awaited(store.commit())
