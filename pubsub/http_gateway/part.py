"""The server part of the HTTP gateway: its port, and its connections."""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import Deferred
from twisted.internet.protocol import Factory
from twisted.logger import Logger
from zope.interface import implementer

from pubsub.credentials.nkeys import key_id
from pubsub.errors import ConfigError
from pubsub.http_gateway.answers import HttpError
from pubsub.http_gateway.channel import GatewayChannel
from pubsub.http_gateway.unauthenticated import Unauthenticated
from pubsub.part_interfaces import IServerPartPlugin, PortSettings
from pubsub.parts.part import ServerPart
from pubsub.values.http_limits import LONGEST_TOKEN
from pubsub.values.identity import GLOBAL_ACCOUNT
from pubsub.values.origins import Origin, is_loopback

if TYPE_CHECKING:
    from pubsub.config.options import Options
    from pubsub.http_gateway.session import GatewaySession
    from pubsub.interfaces import IServerAccess
    from pubsub.part_interfaces import IClientPort, Reload

__all__ = ["HttpGateway", "HttpGatewayPlugin"]

_NAME = "http_gateway"
#: Seconds for which a body without credentials keeps its memory against others of its kind.
_GRACE = 5.0
#: Buckets that are remembered as silent. One that is forgotten delays one more read.
_SILENT = 256


def _settings(options: Options) -> PortSettings:
    block = options.http_gateway
    return PortSettings("http" if block.tls is None else "https", block.host, block.port, block.tls)


class _ChannelFactory(Factory):
    noisy = False
    #: see :class:`pubsub.transport.tls_protocol.TlsProtocol`
    speaks_http = True

    def __init__(self, gateway: HttpGateway) -> None:
        self._gateway = gateway

    def buildProtocol(self, addr: object) -> GatewayChannel:
        return GatewayChannel(self._gateway)


class HttpGateway(ServerPart):
    """The block ``http_gateway``.

    :ivar bodies: the bytes of the large bodies that are in memory.
    :ivar anonymous_bodies: when each began that is incomplete and has no credentials, in order.
    :ivar silent_buckets: those that did not answer a direct get; only a hint, for all accounts.
    :ivar is_local: it listens on loopback, and without TLS, which would verify its name.
    :ivar is_leaving: connections end after their next call.
    """

    name = _NAME
    _log = Logger()

    def __init__(self, options: Options, server: IServerAccess) -> None:
        self.clock = server.clock
        self.port: IClientPort = server.client_port(_NAME, _settings, _ChannelFactory(self))
        self.bodies, self.is_leaving = 0, False
        self._channels: set[GatewayChannel] = set()
        self.unauthenticated = Unauthenticated()
        self.anonymous_bodies: dict[GatewayChannel, float] = {}
        self.silent_buckets: deque[bytes] = deque(maxlen=_SILENT)
        self._closed: Deferred[None] | None = None
        self._use(options)

    def _use(self, options: Options) -> None:
        self.options, block = options, options.http_gateway
        self.is_local = block.tls is None and (block.host == "localhost" or is_loopback(block.host))
        self.takes_long_tokens = options.longest_connect > LONGEST_TOKEN
        self.origins = frozenset(map(Origin.parse, options.http_gateway.allowed_origins))
        names = map(str.encode, options.http_gateway.pass_headers)
        self.passed_headers = {name.lower(): name for name in names}
        self._declared = {
            (key_id(each.account) or GLOBAL_ACCOUNT, prefix + each.name)
            for prefix, entries in (("", options.streams), ("KV_", options.buckets))
            for each in entries
        }

    def declares(self, session: GatewaySession, stream: bytes) -> bool:
        """Whether the configuration has a stream for this user, so that its absence will end."""
        return (session.account, stream.decode()) in self._declared

    def make_room(self, channel: GatewayChannel, size: int, *, is_anonymous: bool) -> bool:
        """Whether more bytes of a body fit, if need be in place of bodies without credentials."""
        while self.bodies + size > self.options.max_pending:
            oldest, since = next(iter(self.anonymous_bodies.items()), (channel, 0.0))
            if oldest is channel or (is_anonymous and self.clock.seconds() < since + _GRACE):
                return False
            del self.anonymous_bodies[oldest]
            oldest.refuse(HttpError(503, "the memory for the body was needed for other requests"))
        return True

    def connected(self, channel: GatewayChannel) -> None:
        """Add a connection. There may be twice ``max_connections``, so that those without a login
        are bounded, too, and callers above the limit still learn the reason."""
        self._channels.add(channel)
        self.port.accepted(channel.transport)
        self.unauthenticated.add(channel)
        if 0 < self.options.max_connections < len(self._channels) // 2:
            self.unauthenticated.shed_one()

    def disconnected(self, channel: GatewayChannel) -> None:
        """Remove a connection."""
        self._channels.discard(channel)
        self.unauthenticated.discard(channel)
        if self._closed is not None and not self._channels and not self._closed.called:
            self._closed.callback(None)

    def open(self) -> Deferred[Any] | None:
        """Reserve the port."""
        return self.port.open()

    def start(self) -> Deferred[Any] | None:
        """Accept connections."""
        return self.port.start()

    def tick(self) -> None:
        """Abort the connections that have missed their deadline."""
        self.port.tick()
        now, slow = self.clock.seconds(), 0
        for channel in [each for each in self._channels if each.probe_at <= now]:
            channel.probe()
        for channel in [each for each in self._channels if each.deadline <= now]:
            slow += channel.expire()
        shed, self.unauthenticated.shed = self.unauthenticated.shed, 0
        if slow or shed:
            text = "{name}: closed {slow} connections that did not read, {shed} without a login"
            self._log.info(text, name=_NAME, slow=slow, shed=shed)

    def prepare(self, options: Options) -> Any:
        """Load the certificates."""
        return self.port.prepare(options)

    def apply(self, reload: Reload, prepared: Any) -> None:
        """Use the new options, and end the calls of pages that are no longer allowed."""
        self.port.apply(reload, prepared)
        before = self.origins
        self._use(reload.new)
        if before - self.origins:
            for channel in list(self._channels):
                if any(each.origin for each in channel.requests):
                    channel.transport.abortConnection()

    def discard(self, prepared: Any) -> None:
        """Release the result of :meth:`prepare`."""
        self.port.discard(prepared)

    def enter_lame_duck(self) -> None:
        """Send the callers to other servers."""
        self.is_leaving = True
        self.port.enter_lame_duck()

    def stop(self) -> Deferred[Any] | None:
        """Accept no further connections."""
        self.is_leaving = True
        return self.port.stop()

    def close(self) -> Deferred[None] | None:
        """Close the connections; the server has closed their clients."""
        self.port.close()
        if not self._channels:
            return None
        self._closed = Deferred()
        for channel in list(self._channels):
            channel.transport.abortConnection()
        return self._closed


@implementer(IServerPartPlugin)
class HttpGatewayPlugin:
    """Creates the part for the block ``http_gateway``."""

    name = _NAME

    def create(self, options: Mapping[str, Any], server: IServerAccess) -> HttpGateway:
        """Create the part; ``configuration`` has all options of the server."""
        if "configuration" not in options:
            raise ConfigError(f"write the block {_NAME} in place of this entry")
        return HttpGateway(options["configuration"], server)
