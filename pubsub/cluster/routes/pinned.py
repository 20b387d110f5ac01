"""Accounts with dedicated connections to each other server, and their changes by a reload.

These are the accounts of ``accounts``, and the system account. A reload moves an added account from
the pool of connections to a dedicated one (nats-server: reloadClusterPoolAndAccounts)::

    this server                              each other server
      INFO: route_account, request id  ──▶   expects a connection for the account, and drops the
                                             interest that came by the pool
                                       ◀──   INFO: request id
      connects for the account         ──▶

In the meantime, no messages of the account are sent between the two servers.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from twisted.logger import Logger

from pubsub.cluster.routes.protocol import Target
from pubsub.cluster.routes.table import pool_index
from pubsub.errors import ClosedState
from pubsub.wire.server_lines import RouteInfo, info_line

if TYPE_CHECKING:
    from pubsub.cluster.routes.propagation import RoutePropagation
    from pubsub.cluster.routes.protocol import RouteProtocol
    from pubsub.cluster.routes.table import RemoteServer, RouteTable
    from pubsub.config.options import ClusterOptions
    from pubsub.connection.deadlines import Deadline

__all__ = ["PinnedAccounts"]

#: Seconds until the connections are made without the answers of all servers, as in nats-server.
CONFIRMATION_TIMEOUT = 2.0


class PinnedAccounts:
    """Creates and removes the dedicated connections of accounts.

    :param members: the table with the connections, in ``dedicated``.
    """

    _log = Logger()

    def __init__(self, members: RouteTable, propagation: RoutePropagation) -> None:
        self._members = members
        self._propagation = propagation
        self._context = members.context
        self._requests = 0
        self._request = ""
        self._unconfirmed = 0
        self._added: list[str] = []
        self._deadline: Deadline | None = None
        for account in self._dedicated_accounts(self._context.options.cluster):
            members.dedicated.setdefault(account, {})

    def _dedicated_accounts(self, options: ClusterOptions) -> list[str]:
        if options.pool_size < 1:
            return []
        system = (self._context.system_account,) if self._context.system_account else ()
        return [*options.accounts, *system]

    def reloaded(self, old: ClusterOptions) -> None:
        """Apply the options of a reload, which replaced ``old``."""
        before, after = (
            self._dedicated_accounts(old),
            self._dedicated_accounts(self._context.options.cluster),
        )
        for account in before:
            if account not in after:
                self._remove(account)
        added = [account for account in after if account not in before]
        if added:
            self._add(added, max(1, old.pool_size))

    def _remove(self, account: str) -> None:
        members = self._members
        for route in list(members.dedicated.pop(account, {}).values()):
            route.no_reconnect = True
            route.close(ClosedState.ROUTE_REMOVED)
        self._propagation.send_account_interest(account)

    def _add(self, accounts: list[str], pool_size: int) -> None:
        """Move accounts from pools of that size to dedicated connections."""
        self.connect()
        self._requests += 1
        self._request = f"{self._context.server_id}.{self._requests}"
        self._added = accounts
        for account in accounts:
            self._members.dedicated.setdefault(account, {})
            for route in self._pooled(account, pool_size):
                route.send(self._announcement(account, pool_size))
                self._unconfirmed += 1
            for remote in self._members.remotes.values():
                self._forget(remote, account)
        if self._unconfirmed:
            deadlines = self._context.deadlines
            self._deadline = deadlines.add(CONFIRMATION_TIMEOUT, PinnedAccounts._late, self)
        else:
            self.connect()

    def _announcement(self, account: str, pool_size: int) -> bytes:
        return RouteInfo(
            server_id=self._context.server_id,
            pool_size=pool_size,
            account=account,
            account_request=self._request,
        ).to_bytes()

    def _pooled(self, account: str, pool_size: int) -> list[RouteProtocol]:
        """Return the connections of the pools that have carried the account so far."""
        index = pool_index(account, pool_size)
        pools = (remote.pool for remote in self._members.remotes.values())
        found = (pool[index] for pool in pools if index < len(pool))
        return [route for route in found if route is not None and not route.no_pool]

    def _forget(self, remote: RemoteServer, account: str) -> None:
        """Drop the interest of a server in an account; the server sends it again on the dedicated
        connection."""
        for route in remote.connections():
            if not route.no_pool:
                route.forget_account(account)

    def _late(self) -> None:
        self._deadline = None
        self._log.warn(
            "Timed out waiting for confirmation from all routes"
            " regarding per-account routes changes"
        )
        self.connect()

    def connect(self) -> None:
        """Make the connections of the accounts that were added last, unless they exist."""
        deadline, self._deadline = self._deadline, None
        self._context.deadlines.cancel(deadline)
        added, self._added = self._added, []
        self._request, self._unconfirmed = "", 0
        targets = dict.fromkeys(self._members.configured(), True)
        for route in self._members.first_routes():
            # A server that is not configured here may have no reason to connect for the account.
            if route.url is not None and not route.no_pool:
                targets.setdefault(route.url, False)
        for account in added:
            for url, explicit in targets.items():
                self._members.solicit(Target(url, explicit, account))

    def info_received(self, route: RouteProtocol, info: RouteInfo) -> None:
        """Process INFO by which another server moves an account, or confirms a request."""
        if not info.account:
            if info.account_request == self._request and self._unconfirmed:
                self._unconfirmed -= 1
                if not self._unconfirmed:
                    self.connect()
            return
        self._members.dedicated.setdefault(info.account, {})
        remote = self._members.remotes.get(route.remote_id)
        if remote is not None:
            self._forget(remote, info.account)
        answer = {name: value for name, value in info.members.items() if name != "route_account"}
        route.send(info_line(answer))
