"""The open and closed connections, and their totals.

The source of ``/connz``. Open connections create their description on demand
(:meth:`pubsub.client.protocol.ClientProtocol.describe`). For closed ones, a ring of
``max_closed_clients`` entries stores the data for it.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import TYPE_CHECKING
from weakref import WeakValueDictionary

from pubsub.client.user_connections import UserConnections
from pubsub.connection.limit_rejections import LimitRejections
from pubsub.connection.table import ConnectionTable
from pubsub.errors import AuthorizationViolation, GrantViolation
from pubsub.health.conditions import RecentProblems
from pubsub.health.overloads import Overloads
from pubsub.transport.admission import AdmissionTotals

if TYPE_CHECKING:
    from pubsub.client.context import ClientContext
    from pubsub.client.guard import PublishGuard
    from pubsub.client.interfaces import ClosedConnection
    from pubsub.client.protocol import ClientProtocol  # noqa: F401  the base class names it
    from pubsub.connection.backpressure import Pause
    from pubsub.connection.info import ConnectionInfo
    from pubsub.errors import ClientFault, ClosedState
    from pubsub.interfaces import Permissions, SubscriptionInfo

__all__ = ["ConnectionTotals", "Registry"]

#: Maximum number of stored subscriptions of a closed connection: the size of a page of /connz.
#: 10,000 closed connections must not keep millions of subscriptions in memory.
KEPT_SUBSCRIPTIONS = 1024

#: Memory for the subscriptions of all closed connections; the latest ones keep theirs. Without this
#: limit, any client could fill gigabytes by opening and closing 10,000 connections.
KEPT_BYTES = 32 * 1024 * 1024
#: memory of one subscription, without its subject, queue group and id
_SUBSCRIPTION_BYTES = 250


@dataclass
class ConnectionTotals:
    """Totals since the start of the server; /varz shows them."""

    #: connections accepted, those refused by max_connections included
    connections: int = 0
    #: closed connections that were ever stored in the ring
    closed: int = 0
    #: how often a publisher was slowed down because of a slow subscriber
    stalls: int = 0
    #: connections that were refused because of their credentials
    authentication_failures: int = 0
    #: number of closed connections by reason
    reasons: dict[ClosedState, int] = field(default_factory=dict)
    #: MQTT messages that were acknowledged although a stream refuses them for good
    mqtt_refused: int = 0
    #: of the ports for clients and leaf nodes
    admission: AdmissionTotals = field(default_factory=AdmissionTotals)
    #: messages of users with grants that this server has refused
    grant_denials: int = 0
    #: messages that grants have kept from their permitted subscriptions
    grant_withheld_msgs: int = 0
    #: how often a client was paused for a full queue, and the length of the pauses that have ended
    publisher_pauses: int = 0
    publisher_pause_seconds: float = 0.0


class Registry(ConnectionTable["ClientProtocol"]):
    """The clients of one server, and the ids of its connections of every kind.

    :param max_closed: maximum number of stored closed connections.
    """

    def __init__(self, context: ClientContext, max_closed: int) -> None:
        super().__init__(context)
        #: the accounts for which the log has named a restricted user's wide subscribe permission
        self.warned_accounts: set[str] = set()
        #: by permissions and account, while a connection uses them
        self.guards: WeakValueDictionary[tuple[Permissions, str], PublishGuard] = (
            WeakValueDictionary()
        )
        #: stored without subscriptions; see :meth:`closed_connections`
        self.closed: deque[ClosedConnection] = deque(maxlen=max(0, max_closed))
        #: subscriptions and their size in bytes by connection id, the earliest closed first
        self._subscriptions: dict[int, tuple[tuple[SubscriptionInfo, ...], int]] = {}
        self._kept_bytes = 0
        #: the clients that wait for a full queue, by id
        self.pauses: dict[int, Pause] = {}
        self.totals = ConnectionTotals()
        self.overloads = Overloads(lambda: context.clock.seconds())
        #: see :mod:`pubsub.cluster.deliveries`
        self.late_deliveries = RecentProblems(lambda: context.clock.seconds())
        self.rejections = LimitRejections(lambda: context.clock.seconds())
        self.user_connections = UserConnections()
        self._cid = 0

    def arrived(self) -> None:
        """Count a new client."""
        super().arrived()
        self.totals.connections += 1

    def next_cid(self) -> int:
        """Return a new connection id. The first is 1; clients, routes and leaf nodes share the
        sequence."""
        self._cid += 1
        return self._cid

    def is_full(self, limit: int) -> bool:
        """Whether ``max_connections`` is reached; 0 means no limit, a negative number allows no
        connections."""
        return limit < 0 or 0 < limit <= len(self.open)

    def count(self, fault: ClientFault) -> None:
        """Count an error of a client."""
        super().count(fault)
        if isinstance(fault, AuthorizationViolation):
            self.totals.authentication_failures += 1
        elif isinstance(fault, GrantViolation):
            self.totals.grant_denials += 1

    def was_closed(self, ended: ClosedConnection) -> None:
        """Store the description of a connection that was closed or refused."""
        self.open.pop(ended.cid, None)
        self.user_connections.release(ended.cid)
        if ended.subscriptions:
            if self.closed.maxlen:
                self._keep(ended.cid, ended.subscriptions)
            ended = ended.without_subscriptions()
        if len(self.closed) == self.closed.maxlen:
            self._drop_oldest()
        self.closed.append(ended)
        totals, reason = self.totals, ended.reason
        totals.closed += 1
        if reason is not None:
            totals.reasons[reason] = totals.reasons.get(reason, 0) + 1

    def _keep(self, cid: int, subscriptions: tuple[SubscriptionInfo, ...]) -> None:
        size = sum(
            _SUBSCRIPTION_BYTES + len(sub.subject) + len(sub.queue) + len(sub.sid)
            for sub in subscriptions
        )
        kept = self._subscriptions
        kept[cid] = subscriptions, size
        self._kept_bytes += size
        while self._kept_bytes > KEPT_BYTES:
            self._forget(next(iter(kept)))

    def _drop_oldest(self) -> None:
        """Make room for another closed connection."""
        if self.closed:
            self._forget(self.closed.popleft().cid)

    def _forget(self, cid: int) -> None:
        """Free the subscriptions of a closed connection."""
        _, size = self._subscriptions.pop(cid, ((), 0))
        self._kept_bytes -= size

    def closed_connections(self) -> Iterator[ConnectionInfo]:
        """Return the connections that are closed now, with their subscriptions."""
        return map(self._describe_closed, [*self.closed])

    def _describe_closed(self, ended: ClosedConnection) -> ConnectionInfo:
        info = ended.describe()
        subscriptions, _ = self._subscriptions.get(ended.cid, ((), 0))
        return info._replace(subscriptions=subscriptions) if subscriptions else info

    def resize(self, max_closed: int) -> None:
        """Change the maximum number of stored closed connections; the latest ones are kept."""
        most = max(0, max_closed)
        while len(self.closed) > most:
            self._drop_oldest()
        self.closed = deque(self.closed, maxlen=most)
