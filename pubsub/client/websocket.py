"""Clients over WebSocket, which differ from others only in a few options and in INFO."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, cast

from pubsub.client.context import ClientContext
from pubsub.client.listeners import ListenerContext, listener_options
from pubsub.client.protocol import ClientProtocol
from pubsub.connection.kinds import CLIENT
from pubsub.values.connection_type import ConnectionType
from pubsub.wire.info import InfoRenderer

if TYPE_CHECKING:
    from pubsub.config.options import Options
    from pubsub.connection.handshake import PreambleSettings
    from pubsub.connection.handshake_settings import TlsDetails
    from pubsub.wire.connect import ConnectOptions

__all__ = ["WebSocketClient", "WebSocketContext", "websocket_options"]

#: Maximum bytes of input whose output is sent together with that of other clients.
_SHORT = 4096


def websocket_options(options: Options) -> Options:
    """Return the options as they apply to clients over WebSocket."""
    return replace(
        listener_options(options, options.websocket),
        allow_non_tls=False,
        proxy_protocol=False,
        ping_interval=options.websocket.ping_interval or options.ping_interval,
    )


class WebSocketContext(ListenerContext):
    """The context of clients over WebSocket, which also have their own INFO.

    :ivar port: the actual port.
    """

    def __init__(self, shared: ClientContext) -> None:
        super().__init__(shared, websocket_options)
        self._common_info: tuple[InfoRenderer, int] | None = None
        self._info = shared.info
        self.port = 0

    @property
    def info(self) -> InfoRenderer:
        """INFO with the address of the WebSocket listener."""
        common = (self._shared.info, self.port)
        if self._common_info != common:
            self._common_info = common
            websocket = self._shared.options.websocket
            encrypted = websocket.tls is not None
            info = replace(
                self._shared.info.info,
                host=websocket.host,
                port=self.port,
                connect_urls=self._shared.info.info.ws_connect_urls,
                auth_required=self.required,
                tls_required=encrypted,
                tls_available=encrypted,
            )
            self._info = InfoRenderer(info)
        return self._info


class WebSocketClient(ClientProtocol):
    """A client whose connection has begun with an HTTP request.

    :param tls: the result of the TLS handshake, ``None`` without TLS.
    :param forwarded_for: the client's address according to a proxy, ``""`` without one; only for
        the log.
    :param cookies: values for fields that CONNECT does not contain, by their attributes.
    """

    __slots__ = ("_cookies", "_forwarded_for")

    kind = replace(CLIENT, id_tag="wid")

    def __init__(
        self,
        context: WebSocketContext,
        tls: TlsDetails | None,
        forwarded_for: str = "",
        cookies: Mapping[str, str] | None = None,
    ) -> None:
        super().__init__(cast("ClientContext", context), ConnectionType.WEBSOCKET)
        if tls is not None:
            self.tls = tls
        self._forwarded_for = forwarded_for
        self._cookies = cookies

    def dataReceived(self, data: bytes) -> None:
        """Process the payload of frames.

        If it is short, the output waits until other clients were read in the same turn, so that one
        frame contains the messages of all of them.
        """
        if self.link is None or len(data) > _SHORT:
            super().dataReceived(data)
        else:
            self.link.feed(data)
            self.table.flush_soon()

    def begin(self) -> None:
        """Begin with INFO, unless the certificate is not one of ``pinned_certs``."""
        options = self.context.options.tls
        if options is not None and not self.tls.is_pinned(options.pinned_certs):
            self.check_tls()
        else:
            super().begin()

    def preamble_settings(self) -> PreambleSettings | None:
        """Return ``None``: TLS is complete."""
        return None

    def read_connect(self, argument: bytes) -> ConnectOptions:
        """Return the options of CONNECT, with credentials from cookies where it has none."""
        options = super().read_connect(argument)
        return options.completed(self._cookies) if self._cookies else options

    def label(self) -> str:
        """``203.0.113.7/127.0.0.1:1234 - wid:5``; a proxy has sent the first address."""
        text = super().label()
        forwarded = self._forwarded_for
        if not forwarded:
            return text
        return f"[{forwarded}]/{text}" if ":" in forwarded else f"{forwarded}/{text}"
