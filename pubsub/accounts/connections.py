"""The clients of each account, and the effect of a change on them.

The order is that of nats-server (``updateAccountClaimsWithRefresh``): close the latest clients
above the limit, apply the new limits to the others, then close clients that the account no longer
accepts.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import count

from twisted.logger import Logger

from pubsub.accounts.plugin_values import checked_refusal
from pubsub.errors import (
    AccountAuthenticationExpired,
    AuthorizationViolation,
    ClientFault,
    ClosedState,
    FailedAccountRegistration,
    MaximumAccountConnectionsExceeded,
    UserAuthenticationExpired,
)
from pubsub.grants.logins import permissions_fault
from pubsub.interfaces import IAccountMember
from pubsub.values.accounts import AccountOptions
from pubsub.values.identity import Identity

__all__ = ["AccountMembers"]

_log = Logger()

#: numbers the clients and leaf nodes of accounts in the order of their arrival
_ARRIVALS = count()


def _none(name: str) -> int:
    return 0


class AccountMembers:
    """The clients of each account, in the order of their arrival.

    :param wall: returns epoch seconds.
    :ivar others: returns the number of an account's connections on other servers, which count for
        its limit, too.
    """

    def __init__(self, wall: Callable[[], float]) -> None:
        self._wall = wall
        self.others: Callable[[str], int] = _none
        #: clients by account, with their number in the order of arrival
        self._clients: dict[str, dict[IAccountMember, int]] = {}
        self._account_of: dict[IAccountMember, str] = {}

    def limit(self, account: AccountOptions) -> int:
        """The maximum number of connections of ``account``, -1 for no limit."""
        return account.limits.max_connections

    def count(self, name: str) -> int:
        """Return the number of connections of an account."""
        return len(self._clients.get(name, ()))

    def of(self, name: str) -> Sequence[IAccountMember]:
        """Return all clients of an account."""
        return list(self._clients.get(name, ()))

    def arrivals(self, name: str) -> Sequence[tuple[int, IAccountMember]]:
        """Return all clients of an account, each with a number that increases with the time of
        arrival."""
        return [(number, client) for client, number in self._clients.get(name, {}).items()]

    def excess(self, account: AccountOptions) -> int:
        """The number of connections above the limit of ``account``, including those of other
        servers; negative while more are allowed, -1 without a limit.
        """
        limit = self.limit(account)
        if limit == -1:
            return -1
        return self.count(account.name) + self.others(account.name) - max(limit, 0)

    def register(
        self, client: IAccountMember, identity: Identity, account: AccountOptions | None
    ) -> ClientFault | None:
        """Move ``client`` to ``account``, or return the reason for refusing it.

        A client that is already in that account keeps its place in the order.
        """
        before = self._account_of.get(client)
        if account is None:
            fault: ClientFault | None = FailedAccountRegistration(
                f'Problem registering with account "{identity.account}": account missing'
            )
        elif identity.expires and identity.expires <= self._wall():
            # its timer would fire only after the operations that have arrived with CONNECT
            fault = UserAuthenticationExpired()
        else:
            # If the client is already in the account, the count includes it.
            fault = self._refusal(account, int(before == account.name))
            fault = fault or permissions_fault(identity, account)
            if fault is None and before == account.name:
                return None
        if before is not None:
            self.unregister(client)
        if fault is None and account is not None:
            self._clients.setdefault(account.name, {})[client] = next(_ARRIVALS)
            self._account_of[client] = account.name
        return fault

    def _refusal(self, account: AccountOptions, counted: int) -> ClientFault | None:
        """Return why ``account`` accepts no further client, ``None`` if it does. ``counted`` is 1
        if the client is already in the account."""
        if account.expires and self._is_over(account):
            return AccountAuthenticationExpired()
        if self.limit(account) != -1 and self.excess(account) >= counted:
            return MaximumAccountConnectionsExceeded()
        return None

    def unregister(self, client: IAccountMember) -> None:
        """Remove ``client`` from its account, if it has one."""
        name = self._account_of.pop(client, None)
        if name is None:
            return
        clients = self._clients[name]
        del clients[client]
        if not clients:
            del self._clients[name]

    def changed(self, account: AccountOptions) -> None:
        """Apply the new options of ``account`` to its clients."""
        if self._is_over(account):
            self.fault_all(account.name, AccountAuthenticationExpired())
            return
        limit = self.limit(account)
        for place, client in enumerate(self.of(account.name)):
            if limit != -1 and limit <= place:
                client.fault(MaximumAccountConnectionsExceeded())
                continue
            try:
                client.account_changed(account)
            except Exception:  # noqa: BLE001  the change must still reach the others
                _log.failure("A change could not be applied to connection {cid}", cid=client.cid)
                client.close(ClosedState.AUTHENTICATION_VIOLATION)
                continue
            fault = _objection(client.identity, account)
            if fault is not None:
                client.fault(fault)

    def fault_all(self, name: str, fault: ClientFault) -> None:
        """Send an error to all clients of the account, and close them if it closes."""
        for client in self.of(name):
            client.fault(fault)

    def close_all(self, name: str) -> None:
        """Close all clients without an error: they can reconnect with another identity."""
        for client in self.of(name):
            client.close(ClosedState.CLIENT_CLOSED)

    def _is_over(self, account: AccountOptions) -> bool:
        return 0.0 < account.expires <= self._wall()


def _objection(identity: Identity, account: AccountOptions) -> ClientFault | None:
    """Call ``still_valid``. If it fails, this client is closed, and the others are checked."""
    if identity.still_valid is None:
        return None
    try:
        return checked_refusal(identity.still_valid(account), "the result of still_valid")
    except Exception:  # noqa: BLE001  third-party code
        _log.failure("still_valid failed for the user {user!r}", user=identity.user)
        return AuthorizationViolation("still_valid failed")
