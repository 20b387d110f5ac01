"""The common part of both ends of a leaf node link.

The states are those of any connection (:mod:`pubsub.connection.base`). In addition, a link passes
through these stages:

* handshake: the accepting end has sent INFO and waits for CONNECT; the other one waits for INFO;
* joining: CONNECT was sent, or is being checked (:mod:`pubsub.cluster.leafnodes.accepting`,
  :mod:`pubsub.cluster.leafnodes.soliciting`);
* linked: the link is registered in its account, and interest is propagated
  (:mod:`pubsub.cluster.leafnodes.propagation`).

The protocol is that of nats-server's ``leafnode.go``.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from twisted.logger import LogLevel
from zope.interface import implementer

from pubsub.client.context import link_options
from pubsub.client.limits import connection_limits
from pubsub.cluster.compression import CompressibleConnection
from pubsub.cluster.interest_lines import interest_fields
from pubsub.cluster.leafnodes.domains import extension_warning
from pubsub.cluster.leafnodes.forbidden import refuse_input, reporting_deliver
from pubsub.cluster.leafnodes.permissions import LOOP_PREFIX, LeafPermissions
from pubsub.cluster.round_trips import SIGNAL, SynchronizedConnection
from pubsub.connection.info import NO_COUNTERS, ConnectionInfo
from pubsub.connection.kinds import LEAFNODE
from pubsub.connection.request_info import brief_info, detailed_info
from pubsub.connection.tls_refusal import tls_refusal
from pubsub.errors import (
    AuthorizationViolation,
    ClientFault,
    ClosedState,
    LeafPayloadViolation,
    LinkRefused,
    MalformedArguments,
    MaximumSubscriptionsExceeded,
    PublishPermissionViolation,
    SlowConsumer,
    StaleConnection,
    TracePermissionViolation,
    UnknownProtocolOperation,
    go_quote,
)
from pubsub.interfaces import GLOBAL_ACCOUNT, IAccountMember, Identity, ILink, ServerPeer
from pubsub.router.long_lines import LINE_FACTOR
from pubsub.router.reserved import ALL_MESSAGES, COPIES
from pubsub.transport.tcp import watch
from pubsub.values.accounts import LARGEST_LIMIT
from pubsub.values.clusters import cluster_name_fault
from pubsub.values.compression import OFF, CompressionOptions
from pubsub.values.digests import short_hash
from pubsub.values.links import HEADER_ROOM
from pubsub.wire.connect import DEFAULT_CONNECT, ConnectOptions
from pubsub.wire.server_lines import LeafConnect, LeafInfo

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

    from pubsub.cluster.leafnodes.context import LeafContext
    from pubsub.cluster.leafnodes.interfaces import Remote
    from pubsub.cluster.leafnodes.table import LeafTable
    from pubsub.config.options import TlsOptions
    from pubsub.values.accounts import AccountOptions

__all__ = ["MIN_VERSION", "SAME_CLUSTER", "LeafProtocol"]

#: nats-server's leafNodeReconnectDelayAfterLoopDetected,
#: leafNodeReconnectDelayAfterClusterNameSame and leafNodeMinVersionReconnectDelay, in seconds
LOOP_DELAY = 30.0
SAME_CLUSTER_DELAY = 30.0
MIN_VERSION_DELAY = 5.0
#: Seconds. TCP doubles its pause after each retransmission, so a link survives at least half.
OUTAGE_TIMEOUT = 30.0
#: Characters of a site's generated cluster name, enough for no two to be equal.
_ORIGIN_LENGTH = 16

SAME_CLUSTER = "remote leafnode has same cluster name"
MIN_VERSION = "connection rejected since minimum version required is"


@implementer(IAccountMember)
class LeafProtocol(CompressibleConnection, SynchronizedConnection):
    """One end of a leaf node link.

    :ivar remote: the entry of ``remotes`` that the link was made for, ``None`` if it was accepted.
    :ivar spoke: this server is a leaf node of the other end.
    :ivar remote_server: the name of the other server; ``remote_cluster``: that of its cluster.
    :ivar account: the account on this server, ``""`` before it is known.
    :ivar linked: the link is registered in its account.
    :ivar refused_by_peer: the other end has sent an error.
    :ivar oversized: the number of messages, in either direction, that were dropped for their size.
    :ivar first_input: the part of the first line that was read, ``None`` after that line.
    """

    kind = LEAFNODE

    context: LeafContext
    table: LeafTable

    remote: Remote | None = None
    #: WebSocket can compress its frames. nats-server would replace them with an S2 stream, which
    #: proxies do not accept.
    is_websocket = False

    def __init__(self, table: LeafTable) -> None:
        context = table.context
        super().__init__(context, table)
        self.nonce = ""
        self.connect: ConnectOptions = DEFAULT_CONNECT
        self.leaf_connect = LeafConnect()
        self.identity = Identity()
        self.account = ""
        self.remote_server = ""
        self.remote_account = ""
        self.remote_cluster = b""
        self.remote_jetstream, self.remote_domain = False, ""
        #: the MQTT sessions of the account are not behind this link
        self.has_own_sessions = False
        self.headers = False
        self.tracing = False
        self.spoke = False
        self.isolated = context.leafnodes.isolate_leafnode_interest
        self.permissions = LeafPermissions()
        self.max_subscriptions = -1
        self.linked = False
        self.announced = False
        self.refused_by_peer = False
        self.first_input: bytes | None = b""
        self._round_trip = 0.0
        self.oversized = 0
        #: ``max_payload`` and ``header_room`` of the other end, and the limit that it was told
        self._peer_limit: tuple[int, int] | None = None
        self._announced_limit: int | None = None
        self.authenticating: Deferred[Any] | None = None

    # methods that each end defines

    def start_handshake(self) -> None:
        """Start the protocol on a new connection: send INFO, wait for it, or begin TLS."""
        raise NotImplementedError

    def tls_options(self) -> TlsOptions | None:
        """The ``tls`` block for this link."""
        raise NotImplementedError

    def configured_compression(self) -> CompressionOptions:
        """``compression`` for this link."""
        raise NotImplementedError

    def compression_options(self) -> CompressionOptions:
        """The options for this link, which depend on its distance."""
        if self.is_websocket:
            return CompressionOptions(OFF)
        return self.configured_compression().at(self._round_trip)

    def first_input_received(self, data: bytes) -> None:
        """Process input before the end of the first line."""
        raise NotImplementedError

    # start and end

    def input_received(self, data: bytes) -> None:
        """Process the first line, or bytes from a transport that the router does not read
        itself."""
        if self.link is not None or self.preamble is not None:
            super().input_received(data)
        elif self.first_input is not None and self.closed_state is None:
            self.first_input_received(data)

    def begin(self) -> None:
        """Begin a new connection."""
        self.table.add(self)
        self._round_trip = self.context.round_trip(self.transport)
        account = f" for account: {self.account}" if self.account else ""
        self.log(LogLevel.info, f"Leafnode connection created{account}", once=True)
        self.start_handshake()

    def peer_name(self) -> str:
        """The name of the other server."""
        return self.remote_server

    def tls_refusal(self) -> str:
        """Return why the current TLS options would refuse the other end, ``""`` if they accept
        it."""
        listener = self.context.leafnodes.tls
        return tls_refusal(
            self.tls,
            self.tls_options(),
            self.context.chain_refusal,
            dialled=self.remote is not None,
            # As in nats-server, these also apply to hubs.
            pinned=listener.pinned_certs if listener is not None else frozenset(),
        )

    def ping_options(self) -> tuple[float, int]:
        """Return the values of ``leafnodes``, or those of all connections."""
        options, leafnodes = self.context.options, self.context.leafnodes
        return (
            leafnodes.ping_interval or options.ping_interval,
            leafnodes.ping_max or options.ping_max,
        )

    def name_origin(self, server_id: str) -> None:
        """Make an isolated site without a cluster name a cluster of its own. Routes carry only that
        name, so the other members would take its messages for those of clients, and pass them to
        their sites. Names of servers need not be unique."""
        if self.isolated and server_id and not (self.spoke or self.remote_cluster):
            self.remote_cluster = short_hash(server_id, _ORIGIN_LENGTH)

    def configure_link(self, link: ILink) -> None:
        """Set the link's options, with the current information about the other end."""
        options = self.context.options
        account = self.context.client.accounts.find(self.account)
        payload, subscriptions = connection_limits(self.identity, account, options)
        # a hub that this server has connected to is not one of its users
        self.max_subscriptions = subscriptions if self.remote is None else -1
        link.options = link_options(False, False, False, self.headers, False, payload, 0)
        # a nats-server that connects does not tell its limit, and closes the link if it is exceeded
        most, room = self._peer_limit or (max(options.max_payload, -1), 0)
        if room and self.linked and self._announced_limit not in (None, payload):
            self.send(
                LeafInfo(max_payload=self.announce_limit(), header_room=HEADER_ROOM).to_bytes()
            )
        link.peer = ServerPeer(
            max_payload=most,
            header_room=room,
            account=self.account or GLOBAL_ACCOUNT,
            headers=self.headers,
            tracing=self.tracing,
            origin=self.remote_cluster.decode("utf-8", "surrogateescape"),
            # this decides whether the router forwards between hubs and routes
            spoke=self.spoke,
            solicited=self.remote is not None,
            isolated=self.isolated,
        )
        permissions = self.permissions
        deliver = self.context.local_acks.excluded_from(
            reporting_deliver(self), self.account or GLOBAL_ACCOUNT
        )
        link.set_permissions(permissions.receive, None, deliver, permissions.responses)

    # the size of messages

    def announce_limit(self) -> int:
        """Return ``max_payload`` for an INFO or CONNECT."""
        account = self.context.client.accounts.find(self.account)
        self._announced_limit, _ = connection_limits(self.identity, account, self.context.options)
        return self._announced_limit

    def learn_limit(self, line: LeafInfo | LeafConnect) -> None:
        """Send no larger messages than the other end accepts."""
        if line.max_payload or line.header_room:
            most = min(max(line.max_payload, -1), LARGEST_LIMIT)
            before, self._peer_limit = self._peer_limit, (most, max(line.header_room, 0))
            if self.linked and self.link is not None and before != self._peer_limit:
                self.configure_link(self.link)

    def message_too_large(self, subject: bytes, size: int) -> None:
        """Log and count a message that the router has not sent."""
        assert self.link is not None
        self.oversized += 1
        where = "there" if self._peer_limit else "on both servers"
        self.log(
            LogLevel.error,
            f"Dropped a message on {go_quote(subject[:100])} for {self.remote_server}: maximum"
            f" payload exceeded: {size} vs {self.link.peer.max_payload}; raise max_payload {where}",
        )

    # errors

    def fault(self, fault: ClientFault) -> None:
        """Log an error of the other end, send it there, and close if the error requires it."""
        # The other end does not check the destination of a trace, which any client can choose.
        is_trace = isinstance(fault, TracePermissionViolation)
        if is_trace or not isinstance(fault, PublishPermissionViolation):
            super().fault(fault)
        elif self.closed_state is None and not (self.spoke or fault.subject.startswith(COPIES)):
            # A nats-server sends the copies of a denied MQTT message.
            refuse_input(self, "Publish", fault.subject)

    def describe_fault(self, fault: ClientFault) -> tuple[LogLevel, str]:
        """Return the log line for an error of the other end."""
        text = fault.detail or fault.wire
        if isinstance(fault, AuthorizationViolation):
            text = fault.detail or "authentication error"
        elif isinstance(fault, LeafPayloadViolation):
            self.oversized += 1
            text = f"Dropped a message: maximum payload exceeded: {text}"
        elif isinstance(fault, SlowConsumer):
            most = self.context.options.max_pending
            text = f"Slow Consumer Detected: MaxPending of {most} Exceeded"
        elif isinstance(fault, StaleConnection):
            text = fault.detail or "Stale Leafnode Connection - Closing"
        elif isinstance(fault, UnknownProtocolOperation):
            text = f"Leafnode parser ERROR: {text}"
        return LogLevel.error, text

    def refused(self, fault: AuthorizationViolation) -> None:
        """Notify the system account."""
        observer = self.context.client.observer
        if observer is not None:
            observer.client_refused(self, fault)

    def refuse(self, text: str, state: ClosedState = ClosedState.PROTOCOL_VIOLATION) -> None:
        """Send the reason to the other end, and close."""
        self.fault(LinkRefused(text, state))

    def checked_info(self, argument: bytes) -> LeafInfo | None:
        """Parse an INFO after the handshake; ``None`` if it is invalid, which closes the link."""
        try:
            info = LeafInfo.parse(argument)
        except MalformedArguments as fault:
            self.fault(fault)
            return None
        if text := cluster_name_fault(info.cluster):
            self.refuse(text)
            return None
        self.learn_limit(info)
        return info

    def error_received(self, argument: bytes) -> None:
        """Process -ERR, which does not close the link, but can determine the delay of the next
        attempt."""
        text = argument.decode("utf-8", "backslashreplace")
        self.log(LogLevel.error, f"Leafnode Error {text}")
        self.refused_by_peer = True
        if SAME_CLUSTER in text:
            self._delay(SAME_CLUSTER_DELAY, "with same cluster name error")
        elif MIN_VERSION in text:
            self._delay(MIN_VERSION_DELAY, "due to minimum version requirement")
        elif "Loop detected" in text:
            self.close_loop(notify=False)

    def _delay(self, seconds: float, cause: str) -> None:
        """Wait before the next attempt to connect."""
        if self.remote is not None:
            self.remote.delay = seconds
        self.log(
            LogLevel.error,
            f"Leafnode connection dropped {cause}. Delaying attempt to reconnect for {seconds:g}s",
        )

    def close_loop(self, *, notify: bool) -> None:
        """Close the link because the connections form a loop, and delay the next attempt."""
        if self.remote is not None:
            self.remote.delay = LOOP_DELAY
        account = go_quote(self.account.encode("utf-8", "surrogateescape"))
        text = (
            f"Loop detected for leafnode account={account}. Delaying attempt to reconnect for"
            f" {LOOP_DELAY:g}s"
        )
        if notify:
            self.refuse(text)
        else:
            self.log(LogLevel.error, text)
            self.close(ClosedState.PROTOCOL_VIOLATION)

    # interest

    def interest_received(self, verb: bytes, argument: bytes) -> None:
        """Process ``LS+ subject [queue weight]`` or ``LS- subject [queue]``."""
        if not self.account:
            self.fault(AuthorizationViolation())
            return
        words = interest_fields(argument)
        if verb == b"LS+":
            if len(words) not in (1, 3):
                self.fault(MalformedArguments(f"processLeafSub Parse Error: {go_quote(argument)}"))
                return
            queue, weight = (words[1], _weight(words[2])) if len(words) == 3 else (b"", 1)
            self._add_interest(words[0], queue, weight)
        elif words[:1] == [SIGNAL] and self.linked:
            self.signal_received(words[-1], self.context.relay)
        elif verb == b"LS-" and 1 <= len(words) <= 2 and self.link is not None:
            queue = words[1] if len(words) == 2 else b""
            self.link.remove_interest(self.account, words[0], queue, self.remote_cluster)

    def _add_interest(self, subject: bytes, queue: bytes, weight: int) -> None:
        link, account = self.link, self.account
        assert link is not None
        if subject.startswith(LOOP_PREFIX) and subject == self.context.propagation.loop_subject(
            account
        ):
            self.close_loop(notify=True)
        elif not self.permissions.may_subscribe(subject):
            allows = self.permissions.user_may_send
            if not (self.spoke or allows is None or allows(subject, b"")):
                refuse_input(self, "Subscription", subject)
        elif self.has_own_sessions and subject in ALL_MESSAGES:
            return  # the other store announces the filters of its sessions, too
        elif len(subject) + len(queue) > LINE_FACTOR * self.context.options.max_control_line:
            # The line for a route or gateway is longer, so the other server could close that link.
            start = go_quote(subject[:100])
            self.log(LogLevel.warn, f"Ignoring a subscription that is too long; it begins {start}")
        elif not link.add_interest(account, subject, queue, weight, self.remote_cluster):
            self.send(b"-ERR 'Invalid Subscription'\r\n")
        elif 0 <= self.max_subscriptions < link.counters().subscriptions:
            # checked afterwards, since the new weight of a queue group is no further subscription
            link.remove_interest(account, subject, queue, self.remote_cluster)
            self.fault(MaximumSubscriptionsExceeded())

    def check_subscriptions(self) -> bool:
        """Close a link that may have no subscriptions, or fewer than it has, as for a client.
        Return whether it stays open."""
        link, most = self.link, self.max_subscriptions
        if link is not None and (most == 0 or 0 < most < link.counters().subscriptions):
            self.fault(MaximumSubscriptionsExceeded())
            self.close(ClosedState.MAX_SUBSCRIPTIONS_EXCEEDED)
        return self.closed_state is None

    def send_interest(self, line: bytes) -> None:
        """Send the interest of this server (LeafLink)."""
        if line and self.closed_state is None and (link := self.link) is not None:
            link.write(line)
            self.table.flush_soon()
            if link.trace:
                for each in line.splitlines():
                    verb, _, argument = each.partition(b" ")
                    self.traced("out", verb.decode(), argument)

    # the account

    def join(self) -> ClientFault | None:
        """Register the link in its account.

        :returns: the error if the account refuses the link, otherwise ``None``.
        """
        context = self.context
        account = context.client.accounts.find(self.account)
        fault = context.members.register(self, self.identity, account)
        if fault is None:
            self.table.linked[self.cid] = self
            self.linked = True
            self.has_own_sessions = context.has_own_sessions(self.account)
            self.watch_network()
        return fault

    @property
    def hub_key(self) -> object:
        """See :class:`~pubsub.jetstream.interfaces.SourceConnection`."""
        return self.spoke and self.closed_state is None and (self.account, self.remote_cluster)

    def share_interest(self) -> None:
        """Begin to propagate interest. Whatever a hub sends because of it passes the fences."""
        if self.spoke and self.context.relay is not None:
            self.context.relay.hub_linked(self)
        self.context.propagation.join(self, self.account)

    def outage_timeout(self) -> float:
        """Return the option. The default also leaves a slow reader its ``write_deadline``."""
        default = max(OUTAGE_TIMEOUT, self.table.write_deadline())
        return self.context.leafnodes.outage_timeout or default

    def watch_network(self) -> None:
        """Apply ``outage_timeout``. On a metered link, the rare PINGs replace TCP's probes."""
        is_metered = bool(self.context.leafnodes.ping_interval)
        watch(self.transport, self.outage_timeout(), probes=not is_metered)

    def leave_account(self) -> None:
        """Remove the link from its account, and notify the system account."""
        context = self.context
        self.table.linked.pop(self.cid, None)
        context.members.unregister(self)
        if self.linked:
            context.propagation.leave(self, self.account)
        observer = context.client.observer
        if self.announced and observer is not None:
            observer.client_disconnected(self)

    def account_changed(self, account: AccountOptions) -> None:
        """Apply the changed limits of the account (IAccountMember)."""
        if self.link is not None and self.closed_state is None:
            self.configure_link(self.link)
            self.check_subscriptions()

    def warn_of_extension(self, domain: str) -> None:
        """Warn if the other end, which has JetStream, seems meant to share it with this one."""
        here, system = self.context.jetstream(), self.context.client.system_account
        if text := extension_warning(here, domain, self.account, system):
            self.log(LogLevel.warn, text, once=True)

    def announce(self) -> None:
        """Announce the new link to the system account and to other clusters."""
        if self.remote is None or self.remote.options.hub:
            self.context.account_linked(self.account)
        observer = self.context.client.observer
        if observer is not None:
            self.announced = True
            observer.client_connected(self)

    # closing

    def leave(self, state: ClosedState) -> None:
        """Remove the link from its account and from the table."""
        name = f" - Remote: {self.remote_server}" if self.remote_server else ""
        text = f"Leafnode connection closed: {state.value}{name}"
        self.log(LogLevel.info, text, once=True)
        self.leave_account()
        self.table.remove(self)
        authenticating, self.authenticating = self.authenticating, None
        if authenticating is not None:
            authenticating.cancel()

    # description

    def describe(self) -> ConnectionInfo:
        """Return the description of the link for events and /leafz."""
        link = self.link
        # Only the end that connects sends CONNECT, so the name and version of a hub are unknown.
        accepted = self.remote is None
        return ConnectionInfo(
            cid=self.cid,
            ip=self.host,
            port=self.port,
            start=self.start,
            last_activity=link.last_activity if link is not None else self.start,
            rtt=self.rtt,
            counters=link.counters() if link is not None else NO_COUNTERS,
            name=self.remote_server if accepted else "",
            version=self.leaf_connect.version if accepted else "",
            user=self.identity.user,
            account=self.account,
            tls=self.tls,
            kind="Leafnode",
            type="",
            reason=self.closed_state,
            proxy_key=self.identity.proxy_key,
        )

    def request_info(self, detailed: bool) -> bytes:
        """Describe this link as the requester, since the other server's information about its
        clients cannot be verified.

        ``server`` names the other server, and ``cluster`` the cluster of this one, as in
        nats-server (processServiceImport, addServerAndClusterInfo).
        """
        if not detailed:
            return brief_info(self.account, self.rtt)
        client = self.context.client
        return detailed_info(
            self.describe(),
            self.identity,
            account=self.account,
            server=self.remote_server,
            cluster=client.info.info.cluster,
            alternates=client.alternates(),
        )


def _weight(digits: bytes) -> int:
    """Parse the number of members of a queue group; invalid text counts as 1."""
    return max(1, int(digits)) if digits.isdigit() and len(digits) < 10 else 1
