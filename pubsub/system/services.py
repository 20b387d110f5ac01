"""Combines the services of the system account: events, requests and statistics."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from pubsub.interfaces import GLOBAL_ACCOUNT
from pubsub.state.interfaces import IServerState, PageRequest
from pubsub.system.account_requests import AccountRequests
from pubsub.system.bus import SystemBus
from pubsub.system.events import SystemEvents
from pubsub.system.message_traces import MessageTracer
from pubsub.system.remote_connections import RemoteConnections
from pubsub.system.requests import ServerRequests, ZRequests
from pubsub.system.statsz import Statsz

if TYPE_CHECKING:
    from pubsub.accounts.remote_latency import RemoteLatency
    from pubsub.client.context import ClientContext
    from pubsub.interfaces import IServerAccess
    from pubsub.steps import Steps
    from pubsub.system.account_figures import AccountFigures

__all__ = ["SystemServices"]


class SystemServices:
    """Events and requests of the system account.

    :param server: the server, with ``system_account`` and ``server_id``.
    :param measured: the source of the statistics in STATSZ.
    :param figures: the statistics of accounts.
    :param context: the clients, the current options and INFO.
    :param pages: the monitoring pages, by the last token of their request subject
        (:func:`pubsub.monitor.requests.page_requests`).
    :param reload: reads the configuration again, or raises
        :class:`pubsub.errors.PubSubError`.
    :param latency: exchanges measurements of services with other servers.
    :ivar events: the observer of clients (``ClientContext.observer``).
    :ivar tracer: reports about messages (``IRouter.set_message_tracer``).
    """

    def __init__(
        self,
        server: IServerAccess,
        measured: IServerState,
        figures: AccountFigures,
        context: ClientContext,
        pages: Mapping[str, PageRequest],
        reload: Callable[[], Steps[None] | None],
        latency: RemoteLatency,
        wall: Callable[[], float] = time.time,
    ) -> None:
        self._bus = SystemBus(server, wall)
        self.tracer = MessageTracer(self._bus, server.accounts.find)
        self._statsz = Statsz(self._bus, measured, figures)
        self._remote_connections = RemoteConnections(self._bus, self._statsz.remotes)

        def refused_account() -> str:
            callout = context.options.authorization.auth_callout
            return callout.account if callout is not None else GLOBAL_ACCOUNT

        self.events = SystemEvents(self._bus, figures, refused_account)
        self._requests = requests = ZRequests(self._bus, context)
        self._server_requests = ServerRequests(requests, self._statsz, pages, reload, measured)
        self._account_requests = AccountRequests(requests, self.events, figures, pages, measured)
        self._latency = latency
        self._running = False

    def start(self, *, answers: bool = True, process: str = "") -> None:
        """Answer requests and publish statistics. INFO must have its final form.

        :param answers: otherwise, publish only the events of clients.
        :param process: distinguishes this process from others of the same server.
        """
        self._running = True
        if not answers:
            self._measure_together(process)
            return
        self._server_requests.start()
        self._account_requests.start()
        self._measure_together(process)
        others = self._bus.server.may_be_linked()
        if others:
            self._remote_connections.start()
        self._statsz.start(others=others)

    def _measure_together(self, process: str) -> None:
        """Exchange latency measurements with other servers."""
        bus, latency = self._bus, self._latency
        subject = latency.start(f"{bus.server.server_name}{process}", bus.client.publish)
        bus.client.subscribe(subject, lambda message: latency.received(message.payload))
        bus.server.router.set_tracker(latency)

    def described_anew(self) -> None:
        """Publish statistics, as a reload has changed the description of the server."""
        self._statsz.send_if_started()

    def lame_duck(self) -> None:
        """Publish the event for lame duck mode."""
        if self._running:
            self.events.lame_duck()

    def stop(self) -> None:
        """Publish the event for a shutdown, before the clients are closed."""
        if self._running:
            self._running = False
            self._statsz.stop()
            self._server_requests.stop()
            self._remote_connections.stop()
            self._account_requests.stop()
            self.events.shutdown()

    def close(self) -> None:
        """Stop all services, after the disconnect events of all clients were published."""
        self._requests.slices.stop()
        self._latency.stop()
        self._bus.close()
