"""The common part of the transports between a TCP connection and a protocol.

Such a transport decodes the input and encodes the output. The input is bounded: a protocol receives
it in pieces, other clients are served after some milliseconds, and the connection below reads
nothing more in the meantime.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

from twisted.internet.interfaces import IConsumer, IPushProducer, IReactorTime, ITransport
from zope.interface import implementer

__all__ = ["READ", "TransportLayer"]

#: Seconds after which other clients are served. A read from the socket can contain thousands of
#: frames, or megabytes after decompression.
_SLICE = 0.004
#: Bytes to pass to the protocol at once, as many as a read from a socket returns.
READ = 64 * 1024


@implementer(ITransport, IConsumer, IPushProducer)
class TransportLayer:
    """A transport above another one.

    :param below: the connection with the encoded data.
    :param deliver: receives the decoded input.
    """

    def __init__(self, below: Any, deliver: Callable[[bytes], None], clock: IReactorTime) -> None:
        self._below = below
        self._deliver = deliver
        self._clock: Any = clock
        #: decoded input that the protocol has not received yet
        self._payload: bytes | memoryview = b""
        self._paused = False
        #: the rest of the input is processed in the next turn
        self._next_slice: Any = None
        #: the socket takes no more output
        self._full = False
        self._producer: Any = None
        self.disconnecting = False
        below.registerProducer(_Output(self), True)

    @property
    def below(self) -> Any:
        """The connection with the encoded data."""
        return self._below

    # methods that the subclasses define

    def add_input(self, data: bytes) -> None:
        """Store input of the connection below."""
        raise NotImplementedError

    def has_encoded_input(self) -> bool:
        """Whether :meth:`decode` can continue with the stored input."""
        raise NotImplementedError

    def decode(self, end: float) -> bytes:
        """Decode about :data:`READ` bytes of the stored input, but return after ``end``, a time of
        the clock."""
        raise NotImplementedError

    def input_processed(self) -> None:
        """Continue after all input was processed, or the protocol is paused."""

    def write(self, data: bytes) -> None:
        """Encode and send data."""
        raise NotImplementedError

    # input

    def received(self, data: bytes) -> None:
        """Process bytes from the connection."""
        if self.disconnecting:
            return
        self.add_input(data)
        if self._next_slice is None:
            self._process()

    def _process(self) -> None:
        """Process input until the protocol is paused, or other clients have to be served."""
        clock = self._clock
        end = clock.seconds() + _SLICE
        while self._has_input():
            if clock.seconds() >= end:
                self._below.pauseProducing()
                self._next_slice = clock.callLater(0, self._continue)
                return
            if self._payload:
                data, self._payload = self._payload[:READ], self._payload[READ:]
                self._deliver(bytes(data))
            else:
                # a view, because the rest of a large frame would be copied again and again
                self._payload = memoryview(self.decode(end))
        self.input_processed()

    def _has_input(self) -> bool:
        """Whether there is input that the protocol can receive now."""
        if self._paused or self.disconnecting:
            return False
        return bool(self._payload or self.has_encoded_input())

    def _continue(self) -> None:
        self._next_slice = None
        if not self._paused:
            self._below.resumeProducing()
            self._process()

    def pauseProducing(self) -> None:
        """Stop passing input to the protocol."""
        self._paused = True
        self._below.pauseProducing()

    def resumeProducing(self) -> None:
        """Continue passing input to the protocol, beginning with what was read already."""
        self._paused = False
        if self._next_slice is None:
            self._next_slice = self._clock.callLater(0, self._continue)

    def stopProducing(self) -> None:
        """Close the connection."""
        self.loseConnection()

    # output

    def write_now(self, data: bytes) -> None:
        """Send the output of a turn at once."""
        self.write(data)

    def writeSequence(self, data: Iterable[bytes]) -> None:
        """Encode and send several pieces as one."""
        self.write(b"".join(data))

    def _send(self, encoded: bytes) -> None:
        getattr(self._below, "write_now", self._below.write)(encoded)

    def registerProducer(self, producer: Any, streaming: bool) -> None:
        """Pause ``producer``, which must be a push producer, while the socket takes no output."""
        self._producer = producer
        if self._full:
            producer.pauseProducing()

    def unregisterProducer(self) -> None:
        """Remove the producer."""
        self._producer = None

    def output_paused(self) -> None:
        """Pause the producer, since the socket takes no more output."""
        self._full = True
        if self._producer is not None:
            self._producer.pauseProducing()

    def output_resumed(self) -> None:
        """Resume the producer."""
        self._full = False
        if self._producer is not None:
            self._producer.resumeProducing()

    # end

    def loseConnection(self) -> None:
        """Close the connection after all output is sent."""
        raise NotImplementedError

    def abortConnection(self) -> None:
        """Close the connection at once."""
        self.disconnecting = True
        self._below.abortConnection()

    def ended(self) -> None:
        """Process no more input, because the connection below is closed."""
        self.disconnecting = True
        call, self._next_slice = self._next_slice, None
        if call is not None:
            call.cancel()
        self._producer = None

    def getPeer(self) -> Any:
        """The address of the peer."""
        return self._below.getPeer()

    def getHost(self) -> Any:
        """The address of the listener."""
        return self._below.getHost()


@implementer(IPushProducer)
class _Output:
    """The producer of the connection below. The transport itself is one for the input."""

    def __init__(self, transport: TransportLayer) -> None:
        self.pauseProducing = transport.output_paused
        self.resumeProducing = transport.output_resumed

    def stopProducing(self) -> None:
        """Do nothing: the connection is lost, which its protocol learns, too."""
