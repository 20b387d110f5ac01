"""Connections to a hub that begin with another protocol: that of an HTTP proxy, or WebSocket."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import Deferred
from twisted.internet.protocol import Factory, Protocol, connectionDone
from twisted.python.failure import Failure

from pubsub.connection.handshake_settings import loss_text
from pubsub.errors import HubNotReached

if TYPE_CHECKING:
    from twisted.internet.interfaces import IAddress, IProtocolFactory

    from pubsub.connection.deadlines import Deadlines

__all__ = ["Opening", "open_link"]


def open_link(
    begin: Callable[[], Opening],
    connect: Callable[[IProtocolFactory], Deferred[Any]],
    timeout: float,
    deadlines: Deadlines,
) -> Deferred[Any]:
    """Connect, and wait until the first protocol is complete.

    :param begin: creates the first protocol.
    :param connect: connects a protocol of a factory; cancelling its Deferred ends the attempt.
    :param timeout: seconds for the whole operation.
    :returns: fires with the protocol that follows; fails with the error of ``connect``, or with
        :class:`pubsub.errors.HubNotReached`. Cancelling it ends the attempt.
    """
    done: Deferred[Any] = Deferred(lambda _: cancel())

    def finish(outcome: Any) -> None:
        deadlines.cancel(deadline)
        if not done.called:
            done.callback(outcome)

    def cancel() -> None:
        deadlines.cancel(deadline)
        factory.end()
        dialling.cancel()

    def too_late(argument: object) -> None:
        error = factory.error("no answer in time")
        factory.end()
        finish(Failure(error))
        dialling.cancel()

    deadline = deadlines.add(timeout, too_late, None)
    factory = _OpeningFactory(begin, finish)
    dialling = connect(factory)
    dialling.addErrback(finish)
    return done


class _OpeningFactory(Factory):
    """Creates the first protocol, and reports its result once."""

    noisy = False

    def __init__(self, begin: Callable[[], Opening], finish: Callable[[Any], None]) -> None:
        self._begin = begin
        self._finish = finish
        self._opening: Opening | None = None
        self._over = False

    def buildProtocol(self, addr: IAddress | None) -> Opening:
        """Create the first protocol for the connection."""
        self._opening = opening = self._begin()
        opening.address = addr
        opening.finish = self.finish
        return opening

    def error(self, text: str) -> HubNotReached:
        """Return the error of the first protocol, whether or not it has begun."""
        return (self._opening or self._begin()).error(text)

    def finish(self, outcome: Any) -> None:
        """Fire the Deferred with a protocol or a Failure; only the first call has an effect."""
        if not self._over:
            self._over = True
            self._opening = None
            self._finish(outcome)

    def end(self) -> None:
        """End the connection after a timeout or a cancellation."""
        self._over = True
        opening, self._opening = self._opening, None
        if opening is not None and opening.transport is not None:
            opening.transport.abortConnection()


class Opening(Protocol):
    """The first protocol of a connection.

    :cvar purpose: the beginning of the text of each error.
    :ivar address: the address of the peer.
    :ivar finish: call it with the next protocol before that begins.
    """

    transport: Any
    address: IAddress | None
    finish: Callable[[Any], None]
    purpose: str

    def error(self, text: str) -> HubNotReached:
        """Return the exception for a failure."""
        return HubNotReached(f"{self.purpose}: {text}")

    def fail(self, text: str) -> None:
        """Close the connection, and report why it cannot be used."""
        self.finish(Failure(self.error(text)))
        self.transport.abortConnection()

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        """Fail because the connection was closed too early."""
        text = f"the connection was closed: {loss_text(reason)}"
        self.finish(Failure(self.error(text)))
