"""Connects to other servers by plain TCP, with sockets that the router can read and write itself.

:class:`ClientConnection` extends Twisted's ``tcp.Client`` as
:class:`~pubsub.transport.tcp.AcceptedConnection` extends ``tcp.Server``.
"""

from __future__ import annotations

import random
import socket
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from twisted.internet import tcp
from twisted.internet.defer import Deferred
from twisted.internet.error import ConnectError, DNSLookupError
from twisted.internet.protocol import ClientFactory
from twisted.python.failure import Failure

from pubsub.runtime.lookups import look_up
from pubsub.runtime.portable_sockets import MOST_SOCKETS, SelectRoom
from pubsub.runtime.windows import missing_on_windows
from pubsub.transport.tcp import NativeConnection
from pubsub.values.addresses import is_address

if TYPE_CHECKING:
    from twisted.internet.interfaces import IAddress, IProtocolFactory

__all__ = ["ClientConnection", "connect_tcp", "resolve"]

#: Seconds that an attempt may take: nats-server's DEFAULT_ROUTE_DIAL, also used for leaf nodes
DIAL_TIMEOUT = 1.0


class ClientConnection(NativeConnection, tcp.Client):
    """A TCP connection that this server opened."""

    #: the router's flush, set by the connector
    _flush: Callable[[], None] = staticmethod(lambda: None)

    def flush_router(self) -> None:
        """Flush the router's output; called after each read of a socket that the router reads
        itself."""
        self._flush()


class _Connector(tcp.Connector):
    """Creates :class:`ClientConnection` objects in place of Twisted's connections."""

    flush: Callable[[], None] = staticmethod(lambda: None)

    def _makeTransport(self) -> tcp.Client:
        made = ClientConnection(  # type: ignore[no-untyped-call]
            self.host, self.port, self.bindAddress, self, self.reactor
        )
        made._flush = self.flush
        if hasattr(made, "socket"):
            # Without this, small answers would wait for the peer's delayed acknowledgement.
            made.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return made


class _Dialling(ClientFactory):
    """The factory for one attempt, which uses the protocol of another factory."""

    noisy = False

    def __init__(self, factory: IProtocolFactory, done: Deferred[Any]) -> None:
        self._factory: Any = factory
        self._done: Deferred[Any] | None = done

    def buildProtocol(self, addr: IAddress | None) -> Any:
        """Create the protocol, and fire the Deferred with it."""
        done, self._done = self._done, None
        protocol = self._factory.buildProtocol(addr)
        if done is not None:
            done.callback(protocol)
        return protocol

    def clientConnectionFailed(self, connector: Any, reason: Failure) -> None:
        """Fire the Deferred with the failure."""
        done, self._done = self._done, None
        if done is not None:
            done.errback(reason)


def connect_tcp(
    reactor: Any,
    host: str,
    port: int,
    factory: IProtocolFactory,
    *,
    timeout: float = DIAL_TIMEOUT,
    flush: Callable[[], None] | None = None,
    choose: Callable[[list[str]], str] = random.choice,
) -> Deferred[Any]:
    """Connect a protocol of ``factory`` to ``host``:``port``; if a name has several addresses, to
    the first that accepts.

    :param flush: the router's function, called after each read of a socket that the router reads.
    :param choose: chooses the next one of the addresses of a name.
    :returns: fires with the protocol just before its ``connectionMade``; fails with the error of
        the system. Cancelling it ends the attempt.
    """
    is_cancelled = False
    #: the lookup or the connection that is under way
    step: Deferred[Any]

    def cancel(_: object) -> None:
        nonlocal is_cancelled
        is_cancelled = True
        step.cancel()

    def dial(addresses: list[str]) -> None:
        nonlocal step
        if MOST_SOCKETS and SelectRoom(reactor, 0.5).is_full:
            text = missing_on_windows(f"serving more than {MOST_SOCKETS} sockets")
            done.errback(ConnectError(string=text))
            return
        address = choose(addresses) if len(addresses) > 1 else addresses[0]
        step = Deferred(lambda _: connector.stopConnecting())
        others = [each for each in addresses if each != address]
        step.addCallbacks(done.callback, failed, errbackArgs=(others,)).addErrback(done.errback)
        connector = _Connector(address, port, _Dialling(factory, step), timeout, None, reactor)
        if flush is not None:
            connector.flush = flush
        connector.connect()

    def failed(failure: Failure, others: list[str]) -> None:
        if others and not is_cancelled:
            dial(others)
        else:
            done.errback(failure)

    done: Deferred[Any] = Deferred(cancel)
    if is_address(host):
        dial([host])
    else:
        step = resolve(reactor, host)
        step.addCallback(dial).addErrback(done.errback)
    return done


def resolve(reactor: Any, host: str) -> Deferred[list[str]]:
    """Look up all addresses of a host name, in a thread.

    :raises twisted.internet.error.DNSLookupError: (by the Deferred) it has none.
    """
    done: Deferred[list[str]] = Deferred()
    lookup = look_up(host)

    def report() -> None:
        # A Deferred that was cancelled ignores its result.
        if (error := lookup.exception()) is None:
            done.callback([*lookup.result()])
        else:
            done.errback(DNSLookupError(f"{host}: {getattr(error, 'strerror', '') or error}"))

    lookup.add_done_callback(lambda _: reactor.callFromThread(report))
    return done
