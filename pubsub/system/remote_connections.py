"""The numbers of clients and leaf nodes that other servers report for each account.

Theory of operation. Each server reports the number after each change and every half minute
(:mod:`pubsub.system.events`). All servers subscribe to these reports, which count for the limits of
the account (:meth:`pubsub.accounts.registry.Accounts.connections_elsewhere`). This server requests
reports if the next ones could be late: for each new account, and, after the first message of
another server, for all accounts with limits. It removes the reports of a server that stops or is
silent for too long (:mod:`pubsub.system.remote_servers`). (nats-server: ``remoteConnsUpdate``,
``enableAccountTracking``, ``processRemoteServerShutdown``; it does not request reports from a new
server.)
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from pubsub.interfaces import GLOBAL_ACCOUNT
from pubsub.wire.gojson import Fields, InvalidJson, decode_object, go_json

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall

    from pubsub.interfaces import InternalMessage
    from pubsub.system.bus import SystemBus
    from pubsub.system.remote_servers import RemoteServers

__all__ = ["RemoteConnections"]

#: the older of nats-server's two subjects for reports; every server publishes on both
_REPORTS = b"$SYS.SERVER.ACCOUNT.*.CONNS"
#: Number of accounts that are requested in one batch, and seconds between batches, so that
#: thousands of accounts do not occupy this server and the responders.
_AT_ONCE = 100
_PAUSE = 0.1
#: valid numbers of clients or leaf nodes: Go's int32
_COUNTS = range(2**31)


class RemoteConnections:
    """Receives the reports of other servers, and requests missing ones.

    :param servers: the known servers; each sender of a report is added.
    """

    def __init__(self, bus: SystemBus, servers: RemoteServers) -> None:
        self._bus = bus
        self._servers = servers
        self._inbox = f"$SYS._INBOX_.{bus.server.server_id}".encode()
        #: accounts that were not requested yet, in order
        self._not_requested: dict[str, None] = {}
        self._next_request: IDelayedCall | None = None

    def start(self) -> None:
        """Subscribe to the reports until the bus closes."""
        accounts = self._bus.server.accounts
        self._bus.client.subscribe(_REPORTS, self._report_received)
        self._bus.client.subscribe(self._inbox, self._report_received)
        self._servers.watch(self._found, accounts.server_gone)
        accounts.appeared = self._appeared

    def stop(self) -> None:
        """Send no more requests."""
        self._bus.server.accounts.appeared = None
        self._not_requested.clear()
        if self._next_request is not None:
            self._next_request.cancel()
            self._next_request = None

    def _report_received(self, message: InternalMessage) -> None:
        report = _read(message.payload)
        if report is None:
            return
        server_id, account, clients, leafnodes = report
        accounts = self._bus.server.accounts
        # ignore accounts that this server does not know
        if accounts.find(account) is not None and self._servers.record_message(server_id):
            accounts.connections_elsewhere(server_id, account, clients, leafnodes)

    def _found(self) -> None:
        """Request reports after the first message of a server, which may have sent earlier ones."""
        for account in self._bus.server.accounts.names():
            self._plan_request(account)

    def _appeared(self, account: str) -> None:
        """Request reports about a new account, since other servers may have clients in it."""
        if self._servers.ids():
            self._plan_request(account)

    def _plan_request(self, account: str) -> None:
        options = self._bus.server.accounts.find(account)
        if options is None or account == GLOBAL_ACCOUNT:  # it has no reports
            return
        if options.limits.max_connections < 0 and options.limits.max_leafnodes < 0:
            return
        self._not_requested[account] = None
        if self._next_request is None:
            self._next_request = self._bus.server.clock.callLater(0, self._send_requests)

    def _send_requests(self) -> None:
        self._next_request = None
        for account in list(self._not_requested)[:_AT_ONCE]:
            del self._not_requested[account]
            request = go_json({"server": self._bus.stamp(), "acc": account})
            subject = f"$SYS.REQ.ACCOUNT.{account}.CONNS".encode()
            self._bus.client.publish(subject, request, self._inbox)
        if self._not_requested:
            self._next_request = self._bus.server.clock.callLater(_PAUSE, self._send_requests)


def _read(payload: bytes) -> tuple[str, str, int, int] | None:
    """Parse server id, account, clients and leaf nodes (``AccountNumConns``); return ``None`` if
    malformed."""
    try:
        event = Fields(decode_object(payload))
        server_id, account = event.struct("server").text("id"), event.text("acc")
        clients, leafnodes = event.integer("conns"), event.integer("leafnodes")
    except InvalidJson:
        return None
    if not server_id or not account or clients not in _COUNTS or leafnodes not in _COUNTS:
        return None
    return server_id, account, clients, leafnodes
