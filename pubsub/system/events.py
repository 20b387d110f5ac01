"""System events about connected, disconnected and refused clients, and their number.

``$SYS.ACCOUNT.<account>.CONNECT`` and ``.DISCONNECT``, ``$SYS.SERVER.<id>.CLIENT.AUTH.ERR``,
``$SYS.ACCOUNT.<account>.SERVER.CONNS``, ``$SYS.SERVER.<id>.LAMEDUCK``, ``.SHUTDOWN`` and
``.OCSP.PEER.*``, are published in the system account, ``$SYS.ACCOUNT.CLIENT.AUTH.ERR`` in the
client's account. The events are those of nats-server, in the same order (``server/events.go``): the
number of connections is published first.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from zope.interface import implementer

from pubsub.errors import AuthorizationViolation, ClosedState
from pubsub.interfaces import GLOBAL_ACCOUNT, IClientObserver
from pubsub.system.advisories import (
    ACCOUNT_CONNECTIONS,
    CLIENT_CONNECT,
    CLIENT_DISCONNECT,
    OCSP_EVENTS,
    client_block,
    counts,
    typed,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from twisted.internet.interfaces import IDelayedCall

    from pubsub.client.protocol import ClientProtocol
    from pubsub.errors import ClientFault
    from pubsub.system.account_figures import AccountFigures
    from pubsub.system.bus import SystemBus

__all__ = ["SystemEvents"]

#: Seconds between two reports of an unchanged number of connections (nats-server:
#: eventsHBInterval).
_HEARTBEAT = 30.0

_SLOW = frozenset(
    {ClosedState.SLOW_CONSUMER_PENDING_BYTES, ClosedState.SLOW_CONSUMER_WRITE_DEADLINE}
)


@implementer(IClientObserver)
class SystemEvents:
    """Publishes events about the clients of this server.

    :param refused_account: returns the account that receives events about refused clients whose
        account is unknown (with auth callout, that of its service).
    """

    def __init__(
        self,
        bus: SystemBus,
        figures: AccountFigures,
        refused_account: Callable[[], str] = lambda: GLOBAL_ACCOUNT,
    ) -> None:
        self._bus = bus
        self._figures = figures
        self._refused_account = refused_account
        self._server_id: str = bus.server.server_id
        #: accounts with clients, and the time of their next report; sorted by time, since the
        #: interval is the same for all
        self._due: dict[str, float] = {}
        self._heartbeat: IDelayedCall | None = None
        #: SHUTDOWN was published, so there are no events about clients that are closed afterwards
        self._silent = False

    # clients (IClientObserver)

    def client_connected(self, client: ClientProtocol) -> None:  # type: ignore[override]
        """Publish the event for an accepted client."""
        if self._silent:
            return
        account = client.link.account if client.link is not None else GLOBAL_ACCOUNT
        if account != GLOBAL_ACCOUNT:
            self.connections_changed(account)
        subject = f"$SYS.ACCOUNT.{account}.CONNECT"
        if self._bus.has_interest(subject):
            self._bus.publish(
                subject,
                {
                    **typed(CLIENT_CONNECT, self._bus.ids.next(), self._bus.now()),
                    "server": self._bus.stamp(),
                    "client": client_block(
                        client,
                        client.describe(),
                        account=account,
                        name_tag=self._figures.name_tag(account),
                    ),
                },
            )

    def client_disconnected(self, client: ClientProtocol) -> None:  # type: ignore[override]
        """Publish the events for a disconnected client."""
        if self._silent:
            return
        account = client.link.account if client.link is not None else GLOBAL_ACCOUNT
        state = client.closed_state or ClosedState.CLIENT_CLOSED
        if state in _SLOW:
            self._figures.slow_consumer(account)
        if account != GLOBAL_ACCOUNT:
            self.connections_changed(account)
        subject = f"$SYS.ACCOUNT.{account}.DISCONNECT"
        if self._bus.has_interest(subject):
            self._bus.publish(subject, self._ended(client, account, state.value))

    def client_refused(self, client: ClientProtocol, fault: ClientFault) -> None:  # type: ignore[override]
        """Publish the events for a refused client, in the system account and in the client's
        account."""
        if (
            self._silent
            or not isinstance(fault, AuthorizationViolation)
            or fault.closed_state is None
        ):
            return
        reason = fault.closed_state.value
        account = client.link.account if client.link is not None else GLOBAL_ACCOUNT
        if account == GLOBAL_ACCOUNT or fault.explanation:
            account = fault.account or self._refused_account() or account
        own = "$SYS.ACCOUNT.CLIENT.AUTH.ERR"
        if self._bus.has_interest(own, account):
            event = self._ended(client, account, fault.explanation or reason)
            self._bus.publish(own, event, account)
        subject = f"$SYS.SERVER.{self._server_id}.CLIENT.AUTH.ERR"
        if self._bus.has_interest(subject):
            self._bus.publish(subject, self._ended(client, GLOBAL_ACCOUNT, reason))
        subject = f"$SYS.ACCOUNT.{GLOBAL_ACCOUNT}.DISCONNECT"
        # After a refused second CONNECT, the event for the first identity follows when the client
        # disconnects.
        if not client.announced and self._bus.has_interest(subject):
            self._bus.publish(subject, self._ended(client, GLOBAL_ACCOUNT, reason))

    def _ended(self, client: ClientProtocol, account: str, reason: str) -> dict[str, Any]:
        """Return a ``client_disconnect`` advisory."""
        now, info = self._bus.now(), client.describe()
        counters = info.counters
        return {
            **typed(CLIENT_DISCONNECT, self._bus.ids.next(), now),
            "server": self._bus.stamp(),
            "client": client_block(
                client, info, account=account, name_tag=self._figures.name_tag(account), stop=now
            ),
            # From the client's point of view: it sent what the server received.
            "sent": counts(counters.in_msgs, counters.in_bytes),
            "received": counts(counters.out_msgs, counters.out_bytes),
            "reason": reason,
        }

    def certificate_refused(self, event: str, fields: Mapping[str, Any], reason: str) -> None:
        """Publish an event about a certificate that OCSP has not confirmed.

        :param event: a key of :data:`~pubsub.system.advisories.OCSP_EVENTS`.
        :param fields: those that describe the certificate.
        """
        subject = f"$SYS.SERVER.{self._server_id}.OCSP.PEER.{event}"
        if self._bus.has_interest(subject):
            self._bus.publish(
                subject,
                {
                    **typed(OCSP_EVENTS[event], self._bus.ids.next(), self._bus.now()),
                    **fields,
                    "server": self._bus.stamp(),
                    "reason": reason,
                },
            )

    # accounts

    def connections_changed(self, account: str) -> None:
        """Publish the number of clients and leaf nodes of the account, now and every 30 seconds
        while there are any.

        As in nats-server, there are no reports for the global account.
        """
        if account == GLOBAL_ACCOUNT:
            return
        self._due.pop(account, None)
        accounts = self._bus.server.accounts
        if accounts.connections(account) or accounts.leafnodes(account):
            self._due[account] = self._bus.server.clock.seconds() + _HEARTBEAT
            self._plan()
        old, new = f"$SYS.SERVER.ACCOUNT.{account}.CONNS", f"$SYS.ACCOUNT.{account}.SERVER.CONNS"
        subjects = [subject for subject in (old, new) if self._bus.has_interest(subject)]
        if subjects:
            event = self.connections_event(account)
            self._bus.publish(subjects.pop(0), event)
            for subject in subjects:
                self._bus.publish(subject, {**event, "server": self._bus.stamp()})

    def connections_event(self, account: str) -> dict[str, Any]:
        """Return the number and traffic of clients in the account (``AccountNumConns``)."""
        return {
            **typed(ACCOUNT_CONNECTIONS, self._bus.ids.next(), self._bus.now()),
            "server": self._bus.stamp(),
            **self._figures.stat(account),
        }

    def _plan(self) -> None:
        if self._due and self._heartbeat is None:
            clock = self._bus.server.clock
            soonest = next(iter(self._due.values()))
            self._heartbeat = clock.callLater(max(0.0, soonest - clock.seconds()), self._beats)

    def _beats(self) -> None:
        self._heartbeat = None
        now = self._bus.server.clock.seconds()
        late = [name for name, due in self._due.items() if due <= now]
        for account in late:
            del self._due[account]
        for account in late:
            self.connections_changed(account)
        self._plan()

    # the server

    def lame_duck(self) -> None:
        """Publish the event for lame duck mode."""
        self._announce("LAMEDUCK")

    def shutdown(self) -> None:
        """Publish the event for a shutdown, before the clients are closed."""
        if self._heartbeat is not None:
            self._heartbeat.cancel()
            self._heartbeat = None
        self._due.clear()
        self._silent = True
        self._announce("SHUTDOWN")
        self._bus.server.router.flush()

    def _announce(self, event: str) -> None:
        subject = f"$SYS.SERVER.{self._server_id}.{event}"
        if self._bus.has_interest(subject):
            self._bus.publish(subject, self._bus.stamp())
