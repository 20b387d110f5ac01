"""A source: its messages are stored among others, with new sequences and times."""

from __future__ import annotations

from typing import TYPE_CHECKING

from twisted.logger import Logger
from zope.interface import implementer

from pubsub.jetstream import errors
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.fields import render_moment
from pubsub.jetstream.limits import MAX_SEQ
from pubsub.jetstream.origins.interfaces import ICopier
from pubsub.jetstream.origins.names import index_name, split_source, write_source
from pubsub.jetstream.origins.requests import OriginStart
from pubsub.jetstream.origins.rollback import NO_LANDMARK, Landmark
from pubsub.jetstream.origins.runs import CopiedRun, CopyRuns
from pubsub.jetstream.origins.transforms import OriginTransforms
from pubsub.jetstream.streams import headers as h

if TYPE_CHECKING:
    from collections.abc import Sequence

    from pubsub.jetstream.origins.names import Delivered
    from pubsub.jetstream.origins.positions import StoredPosition
    from pubsub.jetstream.origins.predecessors import Predecessor
    from pubsub.jetstream.streams.config import StreamSource
    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.jetstream.streams.copies import Copies
    from pubsub.jetstream.streams.epochs import Epochs
    from pubsub.router_interfaces import Batch

__all__ = ["SourceCopier"]


@implementer(ICopier)
class SourceCopier:
    """Stores the messages of one source of a stream.

    :param position: where to continue, and where to store the position.
    :param is_new: the stream cannot have removed any copies of this origin.
    :param predecessors: the sources that have copied some of the messages after the position.
    """

    _log = Logger()

    #: always empty: a source returns to the first message that it does not have
    obstacle = ""

    def __init__(
        self,
        stream: StreamContext,
        copies: Copies,
        source: StreamSource,
        position: StoredPosition,
        is_new: bool = False,
        predecessors: Sequence[Predecessor] = (),
    ) -> None:
        self._stream = stream
        self._copies = copies
        self.source = source
        self._position = position
        #: A position, and the last of the sequences after it that the origin does not deliver. The
        #: position stays before them until the next copy, as a restore may bring them back.
        self._gap = 0, 0
        self._predecessors = predecessors
        #: those of them that have read the present origin, each with its reach
        self._reaches: list[tuple[int, Predecessor]] = []
        self._index = index_name(source)
        self._transforms = OriginTransforms(source)
        self._runs = CopyRuns(stream, copies, self._transforms)
        # a local origin is on the same disks, so that the write is not worth its cost
        position.stores_landmark = source.external is not None
        if not position.is_known:
            self._begin_position(is_new)
        elif predecessors:
            self.end_batch()

    def _begin_position(self, is_new: bool) -> None:
        """Decide where a new source begins, before other messages change the stream."""
        source, position, store = self.source, self._position, self._stream.store
        # Earlier copies may have been among removed messages. nats-server does the same.
        may_have_copies = not is_new and (store.first_seq > 1 or bool(source.opt_start_time))
        if may_have_copies and not position.seq and not source.opt_start_seq:
            position.since = min(store.last_time, self._stream.present())
        if position.since > source.opt_start_time:
            self._log.warn(
                "Stream {account} > {stream}: the new source {origin} begins at {time}, the time of"
                " the stream's last message. Earlier messages are skipped, because they may have"
                " been copied before; set opt_start_seq to copy them",
                account=self._stream.account.name,
                stream=self._stream.config.name,
                origin=source.name,
                time=render_moment(position.since),
            )
        position.is_known = True
        self.end_batch()

    @property
    def seq(self) -> int:
        """The origin's sequence up to which everything is copied or skipped."""
        before, last = self._gap
        return last if before == self._position.seq else self._position.seq

    @property
    def identity(self) -> str:
        """The identity of the origin at the last request."""
        return self._position.identity

    @property
    def landmark(self) -> Landmark:
        """The copied message with the latest time."""
        found = Landmark(*self._position.landmark)
        return found if found.seq <= self.seq else NO_LANDMARK

    @property
    def epochs(self) -> Epochs:
        """The latest known epochs of the origin."""
        return self._position.epochs

    def learn(self, epochs: Epochs) -> None:
        """Store the epochs of the origin, ahead of their messages."""
        self._position.epochs = epochs
        self._find_reaches()
        self._position.commit(self._stream.commits)

    def start(self) -> OriginStart:
        """The next message; at first the one that the configuration says."""
        if self._position.seq:
            return OriginStart(self._position.seq + 1)
        source, since = self.source, self._position.since
        if source.opt_start_seq:
            return OriginStart(source.opt_start_seq)
        return OriginStart(
            time=since if since > max(source.opt_start_time, 0) else source.opt_start_time
        )

    def begin(self, delivered: int, identity: str) -> None:
        """Record the position and the identity of the origin."""
        if delivered > max(MAX_SEQ, self.source.opt_start_seq - 1):
            raise ApiError(errors.SOURCE_CONSUMER_SETUP_FAILED, "invalid sequence of the origin")
        position = self._position
        position.seq, position.identity = position.seq or delivered, identity
        self._gap = position.seq, max(position.seq, delivered)
        self._find_reaches()
        self._runs.name_source(*split_source(self._index, identity))
        self.end_batch()

    def _find_reaches(self) -> None:
        self._reaches = [(each.reach(self._position), each) for each in self._predecessors]

    def copy(self, delivered: Delivered, subject: bytes, headers: bytes, payload: bytes) -> None:
        """Store a message, unless a predecessor has, or it is a duplicate by id and payload."""
        for reach, each in self._reaches:
            if delivered.seq <= reach and each.selects(delivered, subject):
                break
        else:
            self._store(delivered, subject, headers, payload)
        self._position.seq = delivered.seq
        if delivered.time >= self._position.landmark[1]:
            self._position.landmark = delivered.seq, delivered.time

    def _store(self, delivered: Delivered, subject: bytes, headers: bytes, payload: bytes) -> None:
        origin = write_source(self._index, delivered.seq, subject, self.identity)
        if b"\r\nNats-Stream-Source:" in headers:
            headers = h.without_headers(headers, [h.SOURCE])
        headers = h.add_headers(headers, [(h.SOURCE, origin)])
        if (identified := self._copies.identify(headers, payload)) is not None:
            converted = self._transforms.convert(subject)
            self._copies.store(converted, identified, payload, self._stream.stamp())

    def copy_run(self, batch: Batch, consumer: bytes, consumer_seq: int, end: float) -> CopiedRun:
        """Store ordinary messages at the beginning of a batch."""
        if self._reaches and any(self.seq < reach for reach, _ in self._reaches):
            return CopiedRun(consumer_seq, self.seq)
        run = self._runs.copy(batch, consumer, consumer_seq, self.seq, end)
        if run.consumer_seq != consumer_seq:
            self._position.seq = run.seq
        if run.time >= self._position.landmark[1]:
            self._position.landmark = run.latest, run.time
        return run

    def end_batch(self) -> None:
        """Store the position. It is durable with the messages."""
        self._position.commit(self._stream.commits)

    def forget_origin(self, shared: int = 0) -> None:
        """Return to the last message that the new origin shares with the old one."""
        position = self._position
        self._gap = min(position.seq, shared), min(self.seq, shared)
        position.seq, position.identity = self._gap[0], ""
        position.since = position.since if shared else 0
        position.landmark = NO_LANDMARK
