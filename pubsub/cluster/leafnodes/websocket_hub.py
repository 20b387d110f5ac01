"""Hubs that this server connects to over WebSocket: ``url: "wss://hub.example:443"``.

nats-server: leafNodeSolicitWSConnection. TLS and the HTTP request come first, so that INFO and all
that follows are in frames.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from twisted.internet.interfaces import IHandshakeListener
from twisted.internet.protocol import connectionDone
from twisted.python.failure import Failure
from zope.interface import implementer

from pubsub.cluster.leafnodes.opening import Opening, open_link
from pubsub.cluster.leafnodes.soliciting import SolicitedLeaf
from pubsub.config.options import TlsOptions
from pubsub.connection.handshake_settings import TlsDetails
from pubsub.connection.kinds import LEAFNODE
from pubsub.errors import PubSubError
from pubsub.transport.websocket import WebSocketTransport
from pubsub.values.connection_type import ConnectionType
from pubsub.wire.frames import LARGEST_FRAME
from pubsub.wire.upgrade_request import UpgradeRequest

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred
    from twisted.internet.interfaces import IProtocolFactory

    from pubsub.cluster.leafnodes.interfaces import Remote
    from pubsub.cluster.leafnodes.table import LeafTable
    from pubsub.wire.server_lines import LeafInfo

__all__ = ["WebSocketHub", "connect_websocket"]

#: added to the path of the URL, so that the hub expects a leaf node and no client
_PATH = "/leafnode"


def connect_websocket(
    table: LeafTable,
    remote: Remote,
    connect: Callable[[IProtocolFactory], Deferred[Any]],
    timeout: float,
) -> Deferred[Any]:
    """Connect to the current URL of a remote.

    :param connect: connects a protocol of a factory to the hub, perhaps through a proxy.
    :param timeout: seconds for ``connect``.
    :returns: fires with the link; fails with :class:`pubsub.errors.HubNotReached` if the hub
        refuses the request.
    """
    options = remote.options
    total = timeout + options.first_info_timeout * remote.patience
    tls = options.tls or (TlsOptions() if options.needs_tls else None)
    if tls is not None:
        total += tls.timeout * remote.patience
    return open_link(lambda: _Request(table, remote, tls), connect, total, table.context.deadlines)


@implementer(IHandshakeListener)
class _Request(Opening):
    """Begins TLS if necessary, sends the request, and passes all later input to the frames."""

    purpose = "invalid websocket connection"

    def __init__(self, table: LeafTable, remote: Remote, tls: TlsOptions | None) -> None:
        self._table = table
        self._remote = remote
        self._tls = tls
        self._details = TlsDetails()
        self._upgrade: UpgradeRequest | None = None
        self._frames: WebSocketTransport | None = None

    def connectionMade(self) -> None:
        """Begin TLS, or send the request."""
        if self._tls is None:
            self._send_request()
            return
        names = self._remote.certificate_names()
        try:
            self._table.context.join_tls(self.transport, self, self._tls, names)
        except PubSubError as error:
            self.fail(str(error))

    def handshakeCompleted(self) -> None:
        """Send the request after the TLS handshake (IHandshakeListener)."""
        self._details = self._table.context.tls_details(self.transport)
        self._send_request()

    def _send_request(self) -> None:
        url, options = self._remote.url, self._remote.options
        self._upgrade = UpgradeRequest(
            (url.host, url.port, url.path.rstrip("/") + _PATH),
            encrypted=self._tls is not None,
            compression=options.ws_compression,
            masking=not options.ws_no_masking,
            max_frame=LARGEST_FRAME,
            max_decompressed=LARGEST_FRAME,
        )
        self.transport.write(self._upgrade.to_bytes())

    def dataReceived(self, data: bytes) -> None:
        """Process the answer of the hub, and then frames."""
        if self._frames is not None:
            self._frames.received(data)
            return
        if self._upgrade is None:
            return
        try:
            answer = self._upgrade.receive(data)
        except ValueError as error:
            self._upgrade = None
            self.fail(str(error))
            return
        if answer is not None:
            codec, frames = answer
            link: Any = WebSocketHub(self._table, self._remote, self._details)
            clock = self._table.context.client.clock
            self._frames = WebSocketTransport(
                self.transport, link, codec, clock, lambda _: LARGEST_FRAME
            )
            self.finish(link)
            link.makeConnection(self._frames)
            if frames:
                self._frames.received(frames)

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        """Notify the link, or fail because there is none yet."""
        frames, self._frames = self._frames, None
        if frames is not None:
            frames.lost(reason)
        else:
            super().connectionLost(reason)


class WebSocketHub(SolicitedLeaf):
    """A link to a hub over WebSocket.

    :param tls: the result of the TLS handshake.
    """

    kind = replace(LEAFNODE, id_tag="lid_ws")
    connection_type = ConnectionType.LEAFNODE_WS
    tls_follows_info = False
    is_websocket = True

    def __init__(self, table: LeafTable, remote: Remote, tls: TlsDetails) -> None:
        super().__init__(table, remote)
        self.tls = tls

    def await_info(self) -> None:
        """Wait for INFO, unless the certificate of the hub is refused."""
        if self.check_tls():
            super().await_info()

    def discovered(self, info: LeafInfo) -> None:
        """Add the addresses for WebSocket that the hub has announced."""
        scheme = "wss" if self.tls.version else "ws"
        self.remote.discovered([f"{scheme}://{url}" for url in info.ws_connect_urls])
