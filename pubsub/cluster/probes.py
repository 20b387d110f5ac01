"""Asks the server of a link for a new TLS handshake, after the link's authority was removed.

At the end of a correct rotation, each link still has the certificate of its first handshake, and
closing it would lose the messages in flight. So a second connection, the *probe*, reads the
server's current certificate and its INFO. It sends no CONNECT, and works with any kind of server.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

from twisted.internet.defer import Deferred
from twisted.internet.protocol import Factory, Protocol, connectionDone

from pubsub.cluster.attempts import ATTEMPT_DELAY, Attempts
from pubsub.connection.handshake_settings import TlsDetails
from pubsub.wire.server_lines import RouteInfo

if TYPE_CHECKING:
    from twisted.python.failure import Failure

    from pubsub.cluster.context import LinkContext
    from pubsub.config.options import TlsOptions
    from pubsub.connection.deadlines import Deadline

__all__ = ["GRACE", "ProbeTarget", "Probes"]

#: Seconds for which a link stays without a new handshake: enough for a slow network, and for the
#: other server to be reloaded a little later.
GRACE = 25.0
#: An INFO lists the addresses of a cluster, which take far less.
_LONGEST_INFO = 256 * 1024
#: Seconds for the handshake and INFO, so that a silent address leaves time for the others.
_TIMEOUT = 4.0


class ProbeTarget(NamedTuple):
    """An address at which the other server may listen."""

    host: str
    port: int
    tls: TlsOptions
    #: the names that its certificate may have
    names: tuple[str, ...]


class Probes(Attempts):
    """The probes for one link, in rounds through its targets.

    :param answered: called with a server's id and its handshake. Returns why that does not count,
        or ``""`` after it has stopped these probes.
    :param expired: called with the last failure after :data:`GRACE`.
    """

    def __init__(
        self,
        context: LinkContext,
        targets: Callable[[], Sequence[ProbeTarget]],
        answered: Callable[[str, TlsDetails], str],
        expired: Callable[[str], None],
    ) -> None:
        super().__init__(context, again=False)
        self._targets, self._answered = targets, answered
        self._left: list[ProbeTarget] = []
        self._answer = "", TlsDetails()
        self._failure = "its address is unknown"
        self._end = context.deadlines.add(GRACE, lambda it: expired(it._failure), self)
        # One reload concerns all links, whose handshakes together would delay the clients.
        self.wait(context.random.random() * ATTEMPT_DELAY)

    def attempt(self) -> None:
        """Probe the next address."""
        self._left = self._left or [*self._targets()]
        if self._left:
            self.connect(self._probe, self._left.pop(0))
        else:
            self.wait(ATTEMPT_DELAY)

    def _probe(self, target: ProbeTarget) -> Deferred[Any]:
        factory = Factory.forProtocol(lambda: _Probe(self.context, target))
        factory.noisy = False
        connected = self.context.connect(target.host, target.port, factory)
        return connected.addCallback(lambda probe: probe.done).addCallback(self._keep)

    def _keep(self, answer: tuple[str, TlsDetails]) -> None:
        self._answer = answer

    def succeeded(self) -> None:
        """Pass on the answer of a probe."""
        if refusal := self._answered(*self._answer):
            self.failed(refusal)

    def failed(self, reason: str) -> None:
        """Try the next address, or all of them again later."""
        self._failure = reason
        self.wait(0.0 if self._left else ATTEMPT_DELAY)

    def stop(self) -> None:
        """Make no more probes."""
        super().stop()
        self.context.deadlines.cancel(self._end)


class _Probe(Protocol):
    """One connection.

    :ivar done: fires with the id of the server and the details of the handshake.
    """

    transport: Any

    def __init__(self, context: LinkContext, target: ProbeTarget) -> None:
        self._context, self._target = context, target
        self._input = b""
        self._deadline: Deadline | None = None
        self.done: Deferred[tuple[str, TlsDetails]] = Deferred(self._cancel)

    def connectionMade(self) -> None:
        self._deadline = self._context.deadlines.add(_TIMEOUT, _Probe._late, self)
        try:
            self._context.probe_tls(self.transport, self, self._target.tls, self._target.names)
        except Exception as error:  # noqa: BLE001  the files may be gone since the reload
            self._fail(error)

    def dataReceived(self, data: bytes) -> None:
        if self.done.called:
            return
        self._input += data
        line, newline, _ = self._input.partition(b"\n")
        if not newline and len(line) <= _LONGEST_INFO:
            return
        try:
            # The id has the same name in the INFO of a gateway.
            server_id = RouteInfo.parse(line.removeprefix(b"INFO")).server_id
            details = self._context.tls_details(self.transport)
        except Exception as error:  # noqa: BLE001  whatever a peer sends only fails the probe
            self._fail(error)
            return
        self.transport.loseConnection()
        self.done.callback((server_id, details))

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        self._context.deadlines.cancel(self._deadline)
        if not self.done.called:
            self.done.errback(reason)

    def _late(self) -> None:
        self._deadline = None
        self._fail(TimeoutError("timeout"))

    def _fail(self, error: Exception) -> None:
        if not self.done.called:
            self.done.errback(error)
        self.transport.abortConnection()

    def _cancel(self, done: object) -> None:
        self._fail(ConnectionAbortedError("cancelled"))
