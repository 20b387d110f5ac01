"""Connects to a hub through an HTTP proxy: after ``CONNECT host:port``, the proxy forwards all
bytes.

nats-server: establishHTTPProxyTunnel; the method is RFC 9110's, 9.3.6.
"""

from __future__ import annotations

import base64
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import Deferred

from pubsub.cluster.leafnodes.opening import Opening, open_link
from pubsub.errors import ProxyTunnelFailed

if TYPE_CHECKING:
    from twisted.internet.interfaces import IProtocolFactory

    from pubsub.config.options import LeafProxyOptions, LeafUrl
    from pubsub.connection.deadlines import Deadlines

__all__ = ["connect_through"]

#: maximum bytes of a proxy's answer
_LONGEST_ANSWER = 16 * 1024

#: the same signature as :attr:`pubsub.cluster.leafnodes.context.LeafContext.connect`
Connect = Callable[[str, int, "IProtocolFactory", float], "Deferred[Any]"]


def connect_through(
    proxy: LeafProxyOptions,
    url: LeafUrl,
    factory: IProtocolFactory,
    timeout: float,
    connect: Connect,
    deadlines: Deadlines,
) -> Deferred[Any]:
    """Connect a protocol of ``factory`` to the server at ``url``.

    :param timeout: seconds for the whole operation, unless the proxy has a timeout of its own.
    :returns: the same as from ``connect``; fails with :class:`pubsub.errors.ProxyTunnelFailed`
        if the proxy refuses.
    """
    timeout = proxy.timeout or timeout
    request = _request(proxy, url)
    return open_link(
        lambda: _Tunnel(request, factory),
        lambda tunnels: connect(proxy.host, proxy.port, tunnels, timeout),
        timeout,
        deadlines,
    )


def _request(proxy: LeafProxyOptions, url: LeafUrl) -> bytes:
    lines = [f"CONNECT {url.address} HTTP/1.1", f"Host: {url.address}"]
    if proxy.user:
        secret = f"{proxy.user}:{proxy.password}".encode()
        lines.append(f"Proxy-Authorization: Basic {base64.b64encode(secret).decode('ascii')}")
    return "\r\n".join([*lines, "", ""]).encode("utf-8", "surrogateescape")


class _Tunnel(Opening):
    """Sends CONNECT, and passes the connection to another protocol when the proxy accepts it."""

    purpose = "proxy CONNECT failed"

    def __init__(self, request: bytes, factory: IProtocolFactory) -> None:
        self._request = request
        self._factory: Any = factory
        self._answer = b""

    def connectionMade(self) -> None:
        """Send the request to the proxy."""
        self.transport.write(self._request)

    def dataReceived(self, data: bytes) -> None:
        """Process the proxy's answer, and perhaps the first bytes from the hub."""
        self._answer += data
        head, blank, rest = self._answer.partition(b"\r\n\r\n")
        if not blank:
            if len(self._answer) > _LONGEST_ANSWER:
                self.fail("its answer is too long")
            return
        status = head.partition(b"\r\n")[0].decode("latin-1")
        version, _, reason = status.partition(" ")
        if not version.startswith("HTTP/1."):
            self.fail("its answer is not HTTP")
        elif not reason.startswith("2"):
            self.fail(reason)
        else:
            self._switch_protocol(rest)

    def _switch_protocol(self, rest: bytes) -> None:
        transport = self.transport
        protocol = self._factory.buildProtocol(self.address)
        transport.protocol = protocol
        self.finish(protocol)
        protocol.makeConnection(transport)
        if rest:
            protocol.dataReceived(rest)

    def error(self, text: str) -> ProxyTunnelFailed:
        """Return the exception for a failure."""
        return ProxyTunnelFailed(text)
