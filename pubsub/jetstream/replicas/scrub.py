"""Reads all messages of a server's replicas from time to time.

A follower never reads its messages, and a leader only those that clients want. So without this,
damage would add up unnoticed until no replica is whole. A store reports damage by itself when a
read finds it. The groups take no part, so idle ones go on sleeping.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING

from pubsub.jetstream.store.files.placed import segment_of
from pubsub.jetstream.store.files.stream import FileStream
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime

    from pubsub.jetstream.replicas.interfaces import IRecoveringReplica

__all__ = ["Scrub"]

#: Bytes per second: a few percent of a slow disk, and a terabyte in three days.
RATE = 4 * 1024 * 1024
#: The bytes of one read, and the least that a read or a stream counts for.
_PIECE = 128 * 1024
#: Seconds from the start of the server to the first pass, and from one pass to the next.
FIRST, INTERVAL = 600.0, 24 * 3600.0


class Scrub:
    """The slow reader of one server, which has one timer.

    :param replicas: returns the present ones.
    """

    def __init__(
        self, clock: IReactorTime, replicas: Callable[[], Iterable[IRecoveringReplica]]
    ) -> None:
        self._clock = clock
        self._replicas = replicas
        self._pauses = self._passes()
        self._timer = clock.callLater(FIRST, self._step)

    def _step(self) -> None:
        self._timer = self._clock.callLater(next(self._pauses), self._step)

    def _passes(self) -> Iterator[float]:
        """Do all work, and yield the seconds of each pause."""
        while True:
            began = self._clock.seconds()
            for replica in [*self._replicas()]:
                yield from (max(size, _PIECE) / RATE for size in _read(replica))
            yield max(began + INTERVAL - self._clock.seconds(), 0.0)

    def stop(self) -> None:
        """Read no more."""
        if self._timer.active():
            self._timer.cancel()


def _read(replica: IRecoveringReplica) -> Iterator[int]:
    """Read the messages that a replica has now; yield the bytes of each piece."""
    seq, end = 0, 0
    # it may have another store after each pause, or none
    while isinstance(store := replica.store, FileStream) and not store.damage:
        seq, end = store.next_seq(None, seq), end or store.last_seq + 1
        if not 0 < seq < end:
            return
        piece = b""
        if passed := _distant_until(store, seq):
            # an archive behind a network guards its copies itself, and may charge for reads
            seq = passed + 1
        else:
            try:
                piece, following = store.read_messages(seq, _PIECE, end)
            except StoreFailed:
                # the store has reported it
                return
            if following == seq and (ready := store.fetch(seq)) is not None:
                outcome: list[StoreFailed | None] = []
                ready.addCallback(outcome.append)
                while not outcome:
                    yield 0
                if outcome[0] is not None:
                    return
                continue
            seq = following
        yield len(piece)


def _distant_until(store: FileStream, seq: int) -> int:
    """The last sequence in the segment of a message if that is in a distant archive; else 0."""
    files, found = store.log.files, store.message_index.find(seq)
    if found is None or not files.disk.distant:
        return 0
    segment = store.log.segments[segment_of(found[1])]
    # the first fetch only opens the file
    descriptor = files.peek(segment.path)
    is_distant = descriptor is not None and files.disk.is_distant(descriptor)
    return max(seq, segment.last_seq) if is_distant else 0
