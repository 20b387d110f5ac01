"""A mirror: it has the messages of its origin with the same sequences and times."""

from __future__ import annotations

from typing import TYPE_CHECKING

from zope.interface import implementer

from pubsub.jetstream import errors
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.limits import MAX_SEQ
from pubsub.jetstream.origins.interfaces import ICopier
from pubsub.jetstream.origins.requests import OriginStart
from pubsub.jetstream.origins.rollback import NO_LANDMARK, Landmark
from pubsub.jetstream.origins.runs import CopiedRun, CopyRuns
from pubsub.jetstream.origins.transforms import OriginTransforms
from pubsub.jetstream.streams.timeline import Setback

if TYPE_CHECKING:
    from pubsub.jetstream.origins.names import Delivered
    from pubsub.jetstream.origins.positions import StoredPosition
    from pubsub.jetstream.streams.config import StreamSource
    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.jetstream.streams.copies import Copies
    from pubsub.jetstream.streams.epochs import Epochs
    from pubsub.router_interfaces import Batch

__all__ = ["MirrorCopier", "divergence"]


def divergence(seq: int) -> str:
    """The error of a mirror that has diverged at a sequence; ``""`` for 0."""
    if not seq:
        return ""
    return (
        "the mirror has diverged: the origin was replaced, and its new messages up to sequence"
        f" {seq} are not copied: create the mirror again, but first save any messages that only"
        " it has"
    )


@implementer(ICopier)
class MirrorCopier:
    """Stores the messages of the origin of a mirror.

    The position is the last sequence of the stream, so it survives a crash with the messages.

    :param position: has the identity of the origin. Its ``seq`` is the last sequence that the
        mirror had when the origin was replaced by a stream with other messages, otherwise 0.
    """

    def __init__(
        self, stream: StreamContext, copies: Copies, source: StreamSource, position: StoredPosition
    ) -> None:
        self._position = position
        self._stream = stream
        self._copies = copies
        self.source = source
        self._transforms = OriginTransforms(source)
        self._runs = CopyRuns(stream, copies, self._transforms)

    @property
    def seq(self) -> int:
        """The last sequence."""
        return int(self._stream.store.last_seq)

    @property
    def identity(self) -> str:
        """The identity of the origin at the last request."""
        return self._position.identity

    @property
    def landmark(self) -> Landmark:
        """The last message, if the mirror still has it, and its times are in order."""
        store = self._stream.store
        if self._stream.timeline.setbacks or self.obstacle or not store.subject_of(self.seq):
            return NO_LANDMARK
        return Landmark(self.seq, store.last_time)

    @property
    def obstacle(self) -> str:
        """Why the mirror differs from its origin. Later messages do not change that."""
        return divergence(self._position.seq)

    @property
    def epochs(self) -> Epochs:
        """The latest known epochs of the origin."""
        return self._position.epochs

    def learn(self, epochs: Epochs) -> None:
        """Store the epochs of the origin, ahead of their messages."""
        self._position.epochs = epochs
        self._position.commit(self._stream.commits)
        self._stream.epochs.follow(epochs, has_diverged=bool(self.obstacle))

    def start(self) -> OriginStart:
        """The next sequence; for a new stream as the configuration says."""
        if not self.seq:
            source = self.source
            return OriginStart(source.opt_start_seq, source.opt_start_time)
        return OriginStart(self.seq + 1)

    def begin(self, delivered: int, identity: str) -> None:
        """Skip the sequences before the first message."""
        if delivered > max(MAX_SEQ, self.source.opt_start_seq - 1):
            raise ApiError(errors.MIRROR_CONSUMER_SETUP_FAILED, "invalid sequence of the origin")
        # a start that no stream reaches leaves the mirror empty
        if delivered <= MAX_SEQ:
            self._skip_to(delivered)
        self._position.identity = identity
        self._position.commit(self._stream.commits)

    def _skip_to(self, seq: int) -> None:
        """Skip sequences up to this one: the origin has no messages there."""
        missing = seq - self.seq
        if missing > 0:
            self._stream.store.skip(missing)
            self._stream.commits.changed()

    def copy(self, delivered: Delivered, subject: bytes, headers: bytes, payload: bytes) -> None:
        """Store a message with the sequence and the time of the origin."""
        self._skip_to(delivered.seq - 1)
        if self._transforms:
            subject = self._transforms.convert(subject)
        if delivered.time < (last := self._stream.store.last_time):
            self._stream.set_back(Setback(self.seq, last, delivered.time))
        self._copies.store(subject, headers, payload, delivered.time)

    def copy_run(self, batch: Batch, consumer: bytes, consumer_seq: int, end: float) -> CopiedRun:
        """Store ordinary messages at the beginning of a batch."""
        return self._runs.copy(batch, consumer, consumer_seq, self.seq, end)

    def end_batch(self) -> None:
        """Remove the messages that have arrived too late."""
        if self._position.is_outdated:
            self.learn(self.epochs)
        self._copies.expiry.catch_up_if_late()

    def forget_origin(self, shared: int = 0) -> None:
        """Go on after the last sequence, as nats-server does: none can be used twice."""
        self._position.identity = ""
        if self.seq > max(shared, self.source.opt_start_seq - 1):
            self._position.seq = self.seq
            self._position.commit(self._stream.commits)
