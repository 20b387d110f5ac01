"""The routes between the workers of one server.

They are ordinary routes of a cluster whose members are the workers. The supervisor connects each
worker with each other one, so that there is no listener, no address and no discovery. Clients and
monitoring pages do not see this cluster.
"""

from __future__ import annotations

import os
from dataclasses import replace
from random import Random
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import Deferred, gatherResults
from twisted.internet.protocol import connectionDone
from twisted.logger import LogLevel

from pubsub.cluster.names import ClusterName
from pubsub.cluster.routes.context import ClusterContext
from pubsub.cluster.routes.gossip import GOSSIP_DISABLED
from pubsub.cluster.routes.members import ClusterMembers
from pubsub.cluster.routes.protocol import RouteProtocol, Target
from pubsub.config.options import ClusterOptions, RouteUrl
from pubsub.connection.backpressure import FULL, WORKER_ROUTE_FULL
from pubsub.interfaces import ServerPeer
from pubsub.transport.unix import connect_pair

if TYPE_CHECKING:
    from collections.abc import Callable

    from twisted.python.failure import Failure

    from pubsub.client.context import ClientContext
    from pubsub.config.options import Options
    from pubsub.launch.workers.interest import WorkerInterest
    from pubsub.parts.access import ServerAccess

__all__ = ["WorkerRoute", "WorkerRoutes"]

#: One connection to each worker carries all accounts: a pool would only help if other servers had
#: threads to read it. All workers have the same configuration, so there are no permissions. No
#: stranger can reach a socket pair.
_CLUSTER = ClusterOptions(
    name="workers", port=-1, no_advertise=True, pool_size=-1, timeout=30.0, allow_anonymous=True
)
#: has no meaning, since no worker ever connects by itself
_NOWHERE = RouteUrl("worker", 0)
_NEVER = 1e9
#: Seconds that the answer to a PING may wait for messages on their way to other workers.
_PATIENCE = 0.01


class WorkerRoute(RouteProtocol):
    """The connection to another worker. Its log lines interest only developers.

    :param lost: called with the process id of the other worker when the route has ended.
    """

    def __init__(
        self, members: ClusterMembers, lost: Callable[[int], None], *, dialled: bool
    ) -> None:
        target = Target(_NOWHERE, False, gossip_mode=GOSSIP_DISABLED) if dialled else None
        super().__init__(members, target)
        self.no_reconnect = True
        self._lost = lost

    def first_peer(self) -> ServerPeer:
        """The other end is a worker of this server."""
        return ServerPeer(worker=True)

    def fill(self) -> float:
        """Count as full early, since its backlog may all be for one slow client."""
        return super().fill() * FULL / WORKER_ROUTE_FULL

    def describe_peer(self) -> str:
        """Name the other worker."""
        return f"the route to {self.peer_name()}"

    def log(self, level: LogLevel, text: str, *, once: bool = False) -> None:
        """Log information at debug level."""
        super().log(LogLevel.debug if level is LogLevel.info else level, text, once=once)

    def synchronize(self) -> Deferred[None]:
        """Return a Deferred that fires when the other worker has processed everything that was sent
        so far, or has ended."""
        if self.pool_idx >= 0:
            return super().synchronize()
        self.unanswered.append(Deferred())
        return self.unanswered[-1]

    def info_received(self, argument: bytes) -> None:
        """Process INFO. The first one ends the handshake, and all interest was sent after it."""
        first = self.info is None
        super().info_received(argument)
        if first:
            self.send(b"PING\r\n" * len(self.unanswered))

    def ping_postponed(self) -> float:
        """Send no PINGs for other reasons: the kernel closes the connection when a worker ends."""
        return _NEVER

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        """Clean up after the other worker has ended."""
        super().connectionLost(reason)
        while self.unanswered:
            self.unanswered.popleft().callback(None)
        if self.dialled and self.remote_name and not self.members.closing:
            self._lost(int(self.remote_name.rpartition("-")[2]))


class WorkerRoutes:
    """The routes of one worker.

    :param index: the number of this worker. Its name in the cluster also has the process id, since
        a worker that starts again is another member.
    :param lost: called with the process id of another worker when the route to it was lost.
    :ivar interest: the interest of this worker and of the others.
    :ivar members: the table of the routes.
    """

    def __init__(
        self,
        index: int,
        lost: Callable[[int], None],
        reactor: Any,
        access: ServerAccess,
        clients: ClientContext,
        interest: WorkerInterest,
    ) -> None:
        name = f"worker-{index}-{os.getpid()}"
        self._reactor = reactor
        self._lost = lost
        self.interest = interest
        self._routes: list[WorkerRoute] = []
        #: the number of messages that the other workers have processed
        self._messages_known = 0
        self.context = ClusterContext(
            options=_with_cluster(clients.options),
            router=clients.router,
            deadlines=clients.deadlines,
            server_id=name,
            server_name=lambda: name,
            interest=interest,
            next_cid=clients.registry.next_cid,
            connect=_no_connection,
            name=ClusterName(_CLUSTER.name, Random()),
            workers=True,
            defer_to_thread=access.defer_to_thread,
            system_account=access.system_account,
        )
        self.context.overloads = clients.overloads
        self.members = ClusterMembers(self.context)
        clients.synchronize = self._synchronized
        interest.add_view(self.members.propagation)

    def connect(self, descriptor: int, *, dialled: bool) -> None:
        """Add the route to another worker.

        :param descriptor: one end of a socket pair.
        :param dialled: whether this end begins the handshake.
        """
        route = WorkerRoute(self.members, self._lost, dialled=dialled)
        self._routes = [other for other in self._routes if other.closed_state is None]
        self._routes.append(route)
        connect_pair(self._reactor, descriptor, route, self.context.router.flush)
        self.context.router.flush()

    def synchronize(self) -> Deferred[Any]:
        """Return a Deferred that fires when the other workers know all interest of this one."""
        routes = [route.synchronize() for route in self._routes if route.closed_state is None]
        return gatherResults(routes)

    def _synchronized(self, later: Callable[[], None]) -> bool:
        """Return whether the other workers have processed the subscriptions and messages of this
        one; if not, call ``later`` when they have.

        A client of a single server knows that its subscriptions are in force, and that its messages
        are on their way to the subscribers, when its PING is answered.
        """
        interest, routes = self.interest, list(self.members.routes())
        links = [route.link for route in routes if route.link is not None]
        changes, messages = interest.changes, sum(link.counters().out_msgs for link in links)
        if changes == interest.known and messages == self._messages_known:
            return True
        answered = self.synchronize()
        if answered.called:
            # the only other worker has just ended
            interest.known, self._messages_known = changes, messages
            return True
        # Messages can have to wait, since there may be many. Subscriptions must be known.
        waiting = self._reactor.callLater(_PATIENCE, later) if changes == interest.known else None

        def synchronized(_: object) -> None:
            interest.known = max(changes, interest.known)
            self._messages_known = messages
            if waiting is None:
                later()
            elif waiting.active():
                waiting.cancel()
                later()

        answered.addCallback(synchronized)
        return False

    def reload(self, options: Options) -> None:
        """Use the new options for all connections."""
        self.context.options = _with_cluster(options)

    def close(self) -> Deferred[None]:
        """Close all routes. The Deferred fires when nothing is left open."""
        return self.members.close_all()


def _with_cluster(options: Options) -> Options:
    return replace(options, cluster=_CLUSTER)


def _no_connection(host: str, port: int, factory: Any) -> Deferred[Any]:
    raise ConnectionRefusedError("workers are connected by their supervisor")
