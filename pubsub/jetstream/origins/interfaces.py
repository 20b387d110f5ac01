"""The interface between the consumer of an origin and the stream that copies its messages."""

from __future__ import annotations

from typing import TYPE_CHECKING

from zope.interface import Attribute, Interface

if TYPE_CHECKING:
    from pubsub.jetstream.origins.names import Delivered
    from pubsub.jetstream.origins.requests import OriginStart
    from pubsub.jetstream.origins.runs import CopiedRun
    from pubsub.jetstream.streams.epochs import Epochs
    from pubsub.router_interfaces import Batch

__all__ = ["ICopier"]


class ICopier(Interface):
    """Stores the messages of one origin in a stream."""

    seq = Attribute("int: the origin's sequence up to which everything is copied or skipped")
    identity = Attribute("str: the last known identity of the origin, '' if it is unknown")
    landmark = Attribute("Landmark: a copied message, after whose time no earlier one was stored")
    epochs = Attribute("Epochs: the latest ones of the history that the copies belong to")
    source = Attribute("StreamSource: the configuration")
    obstacle = Attribute("str: why messages of the origin are passed over, '' if none are")

    def start() -> OriginStart:
        """Return where a new consumer of the origin has to begin."""

    def begin(delivered: int, identity: str) -> None:
        """A consumer was created that delivers the messages after a sequence.

        :raises pubsub.jetstream.errors.ApiError: the stream cannot continue there.
        """

    def learn(epochs: Epochs) -> None:
        """Store the epochs of an origin that agrees with all copies up to ``seq``."""

    def copy(delivered: Delivered, subject: bytes, headers: bytes, payload: bytes) -> None:
        """Store the next message.

        :raises pubsub.jetstream.errors.ApiError: the stream has no room for it.
        """

    def copy_run(batch: Batch, consumer: bytes, consumer_seq: int, end: float) -> CopiedRun:
        """Store ordinary messages at the beginning of a batch, and remove them from it, if there is
        a fast way to do that.

        :param consumer: the consumer that has sent them.
        :param consumer_seq: the consumer sequence of the last copied message.
        :param end: when to stop, in seconds of the reactor's clock.
        """

    def end_batch() -> None:
        """Record the position: the messages of a turn were copied."""

    def forget_origin(shared: int = 0) -> None:
        """The origin was created again, or restored.

        :param shared: the last sequence up to which it is the stream that it was before.
        """
