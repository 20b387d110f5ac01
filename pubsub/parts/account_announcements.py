"""Lets the server with JetStream fetch the accounts that have clients on other servers.

With an operator, a server fetches an account for its first client. But JetStream subscribes to the
API only in accounts that it knows, and may run in another server or worker. So each process
announces the accounts with JetStream that it has fetched, and their first clients wait until the
process with JetStream has them, too.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from twisted.internet.defer import Deferred, succeed
from twisted.internet.task import deferLater

if TYPE_CHECKING:
    from pubsub.interfaces import InternalMessage
    from pubsub.parts.access import ServerAccess

__all__ = ["AccountAnnouncements"]

#: the payload is the name of the account; the answer is empty
_SUBJECT = b"$JS.ACCOUNT.FETCH"
#: Maximum seconds that a client waits; by default, it has two to authenticate.
_PATIENCE = 0.75
#: How often, and after how many seconds, the subscriptions are looked for.
_CHECKS, _PAUSE = 40, 0.005


class AccountAnnouncements:
    """Announces accounts to other processes, and fetches those that they announce."""

    def __init__(self, access: ServerAccess) -> None:
        self._accounts = accounts = access.accounts
        self._client = access.internal_client(access.system_account)
        self._router, self._clock = access.router, access.clock
        self._sid = b""
        self._announced: set[str] = set()
        #: for each announcement without an answer: the request, and the clients that wait for it
        self._open: dict[str, tuple[Deferred[InternalMessage], list[Deferred[None]]]] = {}
        accounts.settling = self._settled
        accounts.listen(self._account_changed)

    def listen(self, enabled: bool) -> None:
        """Fetch the accounts of others from now on, or no longer."""
        if enabled and not self._sid:
            self._sid = self._client.subscribe(_SUBJECT, self._received)
        elif self._sid and not enabled:
            self._client.unsubscribe(self._sid)
            self._sid = b""

    def close(self) -> None:
        """Announce nothing more, and let all clients go on."""
        self._accounts.settling = None
        self._accounts.stop_listening(self._account_changed)
        for request, _ in list(self._open.values()):
            request.cancel()
        self._client.close()

    def _account_changed(self, name: str) -> None:
        if self._accounts.jetstream_limits(name) is None:
            self._announced.discard(name)
        elif name not in self._announced and name not in self._open:
            self._announced.add(name)
            request = self._client.request(_SUBJECT, name.encode(), _PATIENCE)
            self._open[name] = request, []
            request.addCallback(self._await_interest, name, _CHECKS).addBoth(self._answered, name)

    def _await_interest(self, _: object, name: str, checks: int) -> Deferred[None] | None:
        """The subscriptions of the account come on another connection than the answer."""
        if not checks or self._router.has_interest(name, b"$JS.API.INFO", services=False):
            return None
        later: Deferred[None] = deferLater(self._clock, _PAUSE)
        return later.addCallback(self._await_interest, name, checks - 1)

    def _answered(self, _: object, name: str) -> None:
        """Without an answer, there is no server with JetStream, or it is nats-server."""
        for waiting in self._open.pop(name)[1]:
            waiting.callback(None)

    def _settled(self, name: str) -> Deferred[None]:
        if name not in self._open:
            return succeed(None)
        waiting: Deferred[None] = Deferred()
        self._open[name][1].append(waiting)
        return waiting

    def _received(self, message: InternalMessage) -> None:
        name, missing = message.payload.decode(errors="replace"), self._accounts.missing
        fetched: Deferred[object] | None = None
        if missing is not None and self._accounts.jetstream_limits(name) is None:
            fetched = missing(name)  # type: ignore[assignment]
        (fetched or succeed(None)).addBoth(lambda _: self._confirm(message.reply))

    def _confirm(self, reply: bytes) -> None:
        if reply and self._accounts.settling is not None:
            self._client.publish(reply, b"")
