"""Sends a stream to a client as an archive in chunks.

The client acknowledges each chunk. The server sends as many unacknowledged chunks as fit into the
window that the client requested, so that neither side has the whole archive in memory.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import Deferred

from pubsub.jetstream.backups.packing import EncodedChunk
from pubsub.jetstream.names import random_name
from pubsub.jetstream.status import status
from pubsub.store_interfaces import StoreFailed
from pubsub.wire.s2 import frames

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall

    from pubsub.interfaces import IInternalClient, InternalMessage
    from pubsub.jetstream.backups.packing import Archive, Parts
    from pubsub.jetstream.lifecycle.host import HostedStream
    from pubsub.steps import Steps

__all__ = ["Backup"]

#: default bytes of a chunk and of all unacknowledged chunks, and the limits of both
_CHUNK, _WINDOW = 128 * 1024, 8 * 1024 * 1024
_CHUNK_LIMITS, _WINDOW_LIMITS = (1024, 1024 * 1024), (1024, 32 * 1024 * 1024)
#: Seconds without an acknowledgement after which the backup is aborted.
_PATIENCE = 5.0
#: Seconds to wait for the client's subscription, and seconds between two checks.
_SUBSCRIPTION, _CHECK_INTERVAL = 2.0, 0.01
#: Bytes that are collected before a checksum is computed over them, which takes a millisecond.
_PART = 16384


def _within(limits: tuple[int, int], requested: int, default: int) -> int:
    low, high = limits
    return min(max(requested or default, low), high)


class Backup:
    """The backup of one stream to a client.

    :param target: the subject to which the chunks are sent.
    :param archive: the encoded stream, see ``packing``.
    :param chunk: bytes of one chunk, 0 for the default; ``window``: of all unacknowledged chunks.
    :param is_subscribed: whether there is a subscription to exactly that subject.
    :param finished: called at the end with an error text, ``""`` if the whole archive was sent.
    """

    def __init__(
        self,
        hosted: HostedStream,
        client: IInternalClient,
        target: bytes,
        archive: Archive,
        *,
        chunk: int,
        window: int,
        is_subscribed: Callable[[], bool],
        finished: Callable[[str], object],
    ) -> None:
        self._client = client
        self._stream = hosted.stream.context
        self._clock = hosted.stream.context.clock
        self._slices = hosted.stream.context.account.slices
        self._target = target
        self._size = _within(_CHUNK_LIMITS, chunk, _CHUNK)
        self._free = max(1, _within(_WINDOW_LIMITS, window, _WINDOW) // self._size)
        self._is_subscribed = is_subscribed
        self._finished = finished
        self._archive = archive
        self._parts = _compressed(archive)
        self._buffer = b""
        self._sent = 0
        self._timer: IDelayedCall | None = None
        self._waits_for_turn = False
        self._late = self._clock.seconds() + _SUBSCRIPTION
        self._acks = f"$JS.SNAPSHOT.ACK.{hosted.stream.name}.{random_name()}"
        self._sid = client.subscribe(f"{self._acks}.>".encode(), self._acknowledged)
        self._stream.backups += 1
        self._begin()

    def _begin(self) -> None:
        """Wait until the client has subscribed, which it does after the answer to its request. An
        existing subscription with wildcards does not count: it is for other answers.
        """
        if self._is_subscribed() or self._clock.seconds() >= self._late:
            self._go_on()
        else:
            self._clock.callLater(_CHECK_INTERVAL, self._begin)

    def _acknowledged(self, message: InternalMessage) -> None:
        self._free += 1
        if self._timer is not None and not self._waits_for_turn:
            self._go_on()

    def _go_on(self) -> None:
        """Send one chunk in each turn of the reactor, until the window is full."""
        if self._timer is not None and self._timer.active():
            self._timer.cancel()
        self._waits_for_turn = self._free > 0
        if self._waits_for_turn:
            self._timer = self._clock.callLater(0, self._slices.begin, self._send())
        else:
            self._timer = self._clock.callLater(_PATIENCE, self._end, 408, "No Flow Response")

    def _send(self) -> Steps[None]:
        while len(self._buffer) < self._size:
            if self._stream.closed:
                # its remaining messages would be missing in an archive that looks complete
                self._end(500, "stream was deleted, has stopped or has a new leader")
                return
            try:
                part = next(self._parts, None)
            except StoreFailed as error:
                self._end(500, str(error))
                return
            if part is None:
                break
            if isinstance(part, Deferred):
                yield part
                continue
            self._buffer += part
            yield
        chunk, self._buffer = self._buffer[: self._size], self._buffer[self._size :]
        if not chunk:
            self._end(204, "")
            return
        self._sent += 1
        self._free -= 1
        reply = f"{self._acks}.{len(chunk)}.{self._sent}".encode()
        if not self._client.publish(self._target, chunk, reply):
            self._end(408, "No Interest")
            return
        self._go_on()

    def _end(self, code: int, text: str) -> None:
        """End the backup, and send the final status to the client."""
        self._archive.close()
        self._stream.backups -= 1
        self._client.unsubscribe(self._sid)
        self._timer = None
        self._client.publish(self._target, b"", headers=status(code, text))
        self._finished(text)


def _compressed(parts: Parts) -> Iterator[bytes | Deferred[Any]]:
    """Encode the archive as S2 frames. Some parts are empty, so that none takes long."""
    collected = b""
    yield frames(b"", first=True)
    for part in parts:
        if isinstance(part, EncodedChunk):
            yield part.data
            continue
        if not isinstance(part, bytes):
            yield part or b""
            continue
        collected += part
        end = len(collected) // _PART * _PART
        for at in range(0, end, _PART):
            yield frames(collected[at : at + _PART], first=False)
        collected = collected[end:]
    yield frames(collected, first=False)
