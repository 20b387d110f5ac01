"""``STATSZ``: regular statistics on ``$SYS.SERVER.<id>.STATSZ``, and on request.

The interval is short at first, then ten seconds. A new server causes an event at once. Without
subscribers, nothing is sent: if there are other servers, all subscribe to these events
(``heartbeatStatsz`` and ``sendStatsz`` in nats-server's ``events.go``).
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

from pubsub.jetstream.figures import jetstream_block
from pubsub.state.traffic import (
    all_traffic,
    gateway_stats,
    route_stats,
    slow_consumers,
    stale_connections,
)
from pubsub.steps import Slices
from pubsub.system.advisories import counts
from pubsub.system.remote_servers import RemoteServers
from pubsub.wire.gojson import omit_empty
from pubsub.wire.gotime import rfc3339

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall

    from pubsub.state.interfaces import IServerState
    from pubsub.system.account_figures import AccountFigures
    from pubsub.system.bus import SystemBus

__all__ = ["Statsz", "server_stats"]

#: Seconds from the start to the first event, and the final interval between events.
_FIRST = 0.25
_LONGEST = 10.0
#: Minimum time between two events, in seconds.
_RATE = 1.0
#: The number of threads that process messages, on any machine.
_THREADS = 1


def server_stats(
    server: IServerState, active_accounts: int, known: Iterable[str] = ()
) -> dict[str, Any]:
    """Return the statistics, in the order of nats-server's fields (``ServerStats``).

    :param known: the ids of the other known servers, with or without the members of the cluster.
    """
    usage, totals = server.usage(), server.registry.totals
    traffic, of_clients = all_traffic(server), server.router.counters()
    members = server.cluster.members
    slow, stale = slow_consumers(server), stale_connections(server)
    return {
        "start": rfc3339(server.start),
        "mem": usage.rss,
        "cores": usage.cores,
        "cpu": int(usage.cpu) if usage.cpu == int(usage.cpu) else usage.cpu,
        "connections": len(server.registry.open),
        "total_connections": totals.connections,
        "active_accounts": active_accounts,
        "subscriptions": int(server.router.stats()["num_subscriptions"]),
        "sent": counts(traffic.out_msgs, traffic.out_bytes),
        "sent_to_clients": counts(of_clients.out_msgs, of_clients.out_bytes),
        "received": counts(traffic.in_msgs, traffic.in_bytes),
        "received_from_clients": counts(of_clients.in_msgs, of_clients.in_bytes),
        "slow_consumers": sum(slow.values()),
        **omit_empty(
            slow_consumer_stats=slow if any(slow.values()) else {},
            stale_connections=sum(stale.values()),
            stale_connection_stats=stale if any(stale.values()) else {},
            stalled_clients=totals.stalls,
            routes=route_stats(members),
            gateways=gateway_stats(server.gateways.table),
        ),
        "active_servers": 1 + len({*members.remotes, *known}),
        **omit_empty(
            jetstream=jetstream_block(
                server.jetstream, server.options.jetstream, with_directory=False
            )
        ),
        "gomaxprocs": _THREADS,
    }


class Statsz:
    """Publishes the statistics of one server.

    :ivar remotes: the other servers, if this server receives their messages.
    """

    def __init__(self, bus: SystemBus, server: IServerState, figures: AccountFigures) -> None:
        self.remotes = RemoteServers(bus, self.send)
        self._bus = bus
        self._server = server
        self._figures = figures
        self._subject = f"$SYS.SERVER.{bus.server.server_id}.STATSZ"
        self._interval = _FIRST
        self._last: float | None = None
        self._beat: IDelayedCall | None = None
        self._slices = Slices(bus.server.clock)

    def start(self, *, others: bool = False) -> None:
        """Start to publish regularly.

        :param others: there may be other servers, whose messages have to be received.
        """
        if others:
            self.remotes.start()
        self._plan(_FIRST)

    def stop(self) -> None:
        """Stop publishing, and ignore other servers."""
        self.remotes.stop()
        self._slices.stop()
        if self._beat is not None:
            self._beat.cancel()
            self._beat = None

    def send_if_started(self) -> None:
        """Publish the statistics if this process does that regularly."""
        if self._beat is not None:
            self.send()

    def send(self, reply: str = "") -> None:
        """Send the statistics to ``reply``, or publish them (not too often)."""
        # an answer is sent even without a visible subscription, since the requester may be in an
        # importing account
        if not reply and (self._is_too_early() or not self._bus.has_interest(self._subject)):
            return
        subject, workers = reply or self._subject, self._server.workers
        numbers = self._figures.active(), self.remotes.ids()
        if workers is None:
            self._publish(subject, server_stats(self._server, *numbers))
        else:
            combined = self._slices.run(workers.combine("server_stats", *numbers))
            combined.addCallback(lambda stats: self._publish(subject, stats))

    def _publish(self, subject: str, stats: Mapping[str, Any]) -> None:
        self._bus.publish(subject, {"server": self._bus.stamp(), "statsz": stats})

    def send_at_once(self) -> None:
        """Publish the statistics on request, even shortly after the last event."""
        self._last = None
        self.send()

    def _is_too_early(self) -> bool:
        now = self._bus.server.clock.seconds()
        rate = min(_RATE, self._interval)
        if self._last is not None and now - self._last < rate:
            if self._beat is not None:
                self._beat.reset(self._last + rate - now)
            return True
        self._last = now
        return False

    def _plan(self, seconds: float) -> None:
        self._beat = self._bus.server.clock.callLater(seconds, self._beats)

    def _beats(self) -> None:
        self._interval = min(self._interval * 2, _LONGEST)
        self._plan(self._interval)
        self.send()
