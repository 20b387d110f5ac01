"""The limits of accounts for connections, which apply to all workers together.

Each worker reports the number of an account's clients and leaf nodes when it has changed. As
between servers, the limit can be exceeded for a moment; then the latest clients are closed (see
:meth:`pubsub.accounts.registry.Accounts.connections_elsewhere`).
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

from zope.interface import implementer

from pubsub.interfaces import IClientObserver

if TYPE_CHECKING:
    from collections.abc import Iterable

    from twisted.internet.interfaces import IDelayedCall

    from pubsub.client.protocol import ClientProtocol
    from pubsub.errors import ClientFault
    from pubsub.interfaces import IAccounts, IInternalClient, InternalMessage

__all__ = ["AccountReports"]

_SUBJECT = b"connections"
#: Seconds between a change and its report, which then has all changes of that time.
_DELAY = 0.02


@implementer(IClientObserver)
class AccountReports:
    """Exchanges the numbers of connections with the other workers.

    :param index: the number of this worker.
    :param client: of the server itself, in the account of the workers.
    :param clock: the reactor.
    :param observer: also notified of all clients, ``None`` without a system account.
    """

    def __init__(
        self,
        index: int,
        client: IInternalClient,
        clock: Any,
        accounts: IAccounts,
        observer: IClientObserver | None,
    ) -> None:
        self._index = index
        self._client = client
        self._clock = clock
        self._accounts = accounts
        self._observer = observer
        self._changed: dict[str, None] = {}
        self._next: IDelayedCall | None = None
        #: the accounts with a reported connection
        self._reported: set[str] = set()
        client.subscribe(_SUBJECT, self._received)

    def start(self) -> None:
        """Replace the reports of an earlier process with the same number, and request those of the
        other workers."""
        self._publish((), new=True)

    # clients (IClientObserver)

    def client_connected(self, client: ClientProtocol) -> None:  # type: ignore[override]
        """Report a new client."""
        self._count(client)
        if self._observer is not None:
            self._observer.client_connected(client)

    def client_disconnected(self, client: ClientProtocol) -> None:  # type: ignore[override]
        """Report the end of a client."""
        self._count(client)
        if self._observer is not None:
            self._observer.client_disconnected(client)

    def client_refused(self, client: ClientProtocol, fault: ClientFault) -> None:  # type: ignore[override]
        """Notify the other observer."""
        if self._observer is not None:
            self._observer.client_refused(client, fault)

    # reports

    def _count(self, client: ClientProtocol) -> None:
        account = client.identity.account
        options = self._accounts.find(account)
        if options is None or options.limits.max_connections < 0:
            return
        self._changed[account] = None
        if self._next is None:
            self._next = self._clock.callLater(_DELAY, self._report_changes)

    def _report_changes(self) -> None:
        self._next = None
        changed, self._changed = self._changed, {}
        self._publish(changed)

    def _publish(self, names: Iterable[str], *, new: bool = False) -> None:
        accounts = self._accounts
        rows = [(name, accounts.connections(name), accounts.leafnodes(name)) for name in names]
        for name, clients, leafnodes in rows:
            (self._reported.add if clients or leafnodes else self._reported.discard)(name)
        report = {"worker": self._index, "new": new, "accounts": rows}
        self._client.publish(_SUBJECT, json.dumps(report).encode())

    def _received(self, message: InternalMessage) -> None:
        report = json.loads(message.payload)
        if report["worker"] == self._index:
            return
        worker = f"worker {report['worker']}"
        if report["new"]:
            self._accounts.server_gone(worker)
            if self._reported:
                self._publish(list(self._reported))
        for name, clients, leafnodes in report["accounts"]:
            self._accounts.connections_elsewhere(worker, name, clients, leafnodes)
