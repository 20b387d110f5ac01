"""The interest of another cluster: A+, A-, RS+ and RS- on the gateways that this server has opened.

For each account, the other cluster is in one of these states, which determine whether a message
without an announced subscriber is sent (nats-server: outsie, gatewayInterest):

======================================  ====================================================
unknown                                 it is sent, unless the other server announces all its
                                        interest (``gateway_iom``, since 2.9)
A-: the account has no subscribers      it is not sent
optimistic: RS- has named subjects      it is sent unless its subject was named
without subscribers, RS+ ends that
transitioning: all interest follows     as before
interest-only: all interest was sent    it is not sent
======================================  ====================================================

Interest in queue groups is always announced. Announced interest is in the router. For other
messages the router calls :meth:`RemoteInterest.presumed`, and caches the result until ``link.peer``
is assigned.

With ``gateway_iom``, an unknown account equals one in interest-only mode without subscribers. So
such accounts can be forgotten, although the other server does not switch them again.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from twisted.logger import LogLevel

from pubsub.cluster.gateways.info_lines import ALL_SUBS_COMPLETE, ALL_SUBS_START, command_line
from pubsub.cluster.gateways.modes import SPARE_ACCOUNTS, InterestMode, RemoteAccount
from pubsub.cluster.interest_lines import InterestLine, parse_interest
from pubsub.errors import ClosedState, LinkRefused
from pubsub.router.subjects import has_wildcard, is_subset

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

    from pubsub.cluster.gateways.interfaces import OutboundGateway
    from pubsub.wire.server_lines import GatewayInfo

__all__ = ["RemoteInterest"]


class RemoteInterest:
    """The interest that the other server of one gateway has announced.

    :param present: returns the accounts of the router, which include all with announced interest.
    :ivar accounts: the accounts by name; ``None``: the account has no subscribers there (A-).
    """

    def __init__(self, gateway: OutboundGateway, present: Callable[[], Iterable[str]]) -> None:
        self._gateway = gateway
        self._present = present
        self._most_accounts = SPARE_ACCOUNTS
        self.accounts: dict[str, RemoteAccount | None] = {}
        #: the other server announces all interest (``gateway_iom``)
        self.interest_only = False
        #: the accounts with A+ or RS+ after A-. They are in optimistic mode in spite of
        #: ``gateway_iom``.
        self._announced_again: set[str] = set()

    def presumed(self, account: str, subject: bytes) -> bool:
        """Whether to send a message without announced interest."""
        entry = self.accounts.get(account)
        if entry is None:
            return account not in self.accounts and not self.interest_only
        if entry.no_interest is None or (
            self.interest_only and account not in self._announced_again
        ):
            return False
        return subject not in entry.no_interest

    def received(self, verb: bytes, argument: bytes) -> None:
        """Process one line.

        :raises pubsub.errors.MalformedArguments: if the line has too few or too many fields.
        """
        if verb.startswith(b"A"):
            account = argument.strip().decode("utf-8", "surrogateescape")
            if verb == b"A+":
                self._account_subscribed(account)
            else:
                self._account_unsubscribed(account)
            return
        interest = parse_interest(verb, argument, "", origins=False)
        if self.interest_only and interest.account not in self.accounts:
            self._add_account(interest.account, InterestMode.INTEREST_ONLY)
        if verb == b"RS+":
            self._add_interest(interest)
        else:
            self._remove_interest(interest)

    def lines(self, name: str) -> Iterator[bytes]:
        """Return the lines after which another object has the same interest.

        :param name: the other cluster.
        """
        link = self._gateway.link
        assert link is not None
        for account, entry in self.accounts.items():
            encoded = account.encode("utf-8", "surrogateescape")
            if entry is None or account in self._announced_again:
                yield b"A- %b\r\n" % encoded
            if entry is None:
                continue
            if account in self._announced_again:
                yield b"A+ %b\r\n" % encoded
            for subject in entry.no_interest or ():
                yield b"RS- %b %b\r\n" % (encoded, subject)
            if entry.mode is not InterestMode.OPTIMISTIC:
                yield command_line(name, ALL_SUBS_START, account)
        for each in link.each_subscription():
            fields = [each.account.encode("utf-8", "surrogateescape"), each.subject]
            yield b"RS+ %b\r\n" % b" ".join([*fields, *([each.queue, b"1"] if each.queue else [])])
        for account, entry in self.accounts.items():
            if entry is not None and entry.mode is InterestMode.INTEREST_ONLY:
                yield command_line(name, ALL_SUBS_COMPLETE, account)

    def _add_account(self, account: str, mode: InterestMode) -> None:
        """Add an account for which the other server announces all interest."""
        if self.interest_only and len(self.accounts) >= self._most_accounts:
            for name in self.accounts.keys() - self._present():
                known = self.accounts[name]
                if known is not None and known.mode is InterestMode.INTEREST_ONLY:
                    del self.accounts[name]
            self._most_accounts = 2 * len(self.accounts) + SPARE_ACCOUNTS
        entry = self.accounts[account] = RemoteAccount(None)
        entry.mode = mode

    # A+, A-

    def _account_unsubscribed(self, account: str) -> None:
        entry = self.accounts.get(account)
        if entry is None or not entry.queues:
            self.accounts[account] = None
            self._announced_again.discard(account)
            if entry is not None:
                self._forget(account)
        elif entry.mode is InterestMode.OPTIMISTIC:
            entry.no_interest = set()
        self._renew_presumption()

    def _account_subscribed(self, account: str) -> None:
        if account in self.accounts and self.accounts[account] is None:
            # From now on, the other server does not announce the interest of that account.
            self.accounts[account] = RemoteAccount(set())
            self._announced_again.add(account)
            self._renew_presumption()

    def _forget(self, account: str) -> None:
        link = self._gateway.link
        assert link is not None
        for subscription in list(link.subscriptions()):
            if subscription.account == account:
                link.remove_interest(account, subscription.subject, subscription.queue, b"")

    # RS+, RS-

    def _entry(self, account: str) -> RemoteAccount:
        entry = self.accounts.get(account)
        if entry is None:
            if account in self.accounts:
                self._announced_again.add(account)
            entry = self.accounts[account] = RemoteAccount(set())
        return entry

    def _add_interest(self, interest: InterestLine) -> None:
        link, account = self._gateway.link, interest.account
        assert link is not None
        if self.accounts.get(account) is None:
            if not interest.queue:
                return
            self._entry(account)
            self._renew_presumption()
        entry = self._entry(account)
        if interest.queue:
            if link.add_interest(account, interest.subject, interest.queue, interest.weight, b""):
                entry.queues.add((interest.subject, interest.queue))
        elif entry.mode is not InterestMode.OPTIMISTIC:
            link.add_interest(account, interest.subject, b"", 1, b"")
        elif entry.no_interest:
            self._clear_no_interest(entry, interest.subject)

    def _clear_no_interest(self, entry: RemoteAccount, subject: bytes) -> None:
        assert entry.no_interest is not None
        before = len(entry.no_interest)
        if has_wildcard(subject):
            entry.no_interest = {each for each in entry.no_interest if not is_subset(each, subject)}
        else:
            entry.no_interest.discard(subject)
        if len(entry.no_interest) != before:
            self._renew_presumption()

    def _remove_interest(self, interest: InterestLine) -> None:
        link, account = self._gateway.link, interest.account
        assert link is not None
        entry = self.accounts.get(account)
        if interest.queue:
            if entry is not None:
                entry.queues.discard((interest.subject, interest.queue))
                link.remove_interest(account, interest.subject, interest.queue, b"")
                self._tidy(account, entry)
        elif entry is not None and entry.mode is not InterestMode.OPTIMISTIC:
            link.remove_interest(account, interest.subject, b"", b"")
        else:
            entry = self._entry(account)
            if entry.no_interest is not None and interest.subject not in entry.no_interest:
                entry.no_interest.add(interest.subject)
                self._renew_presumption()

    def _tidy(self, account: str, entry: RemoteAccount) -> None:
        """Remove an account without any announced interest."""
        if entry.mode is InterestMode.OPTIMISTIC and not entry.queues and not entry.no_interest:
            if account in self._announced_again and self.interest_only:
                return
            del self.accounts[account]
            self._renew_presumption()

    # INFO

    def all_subs_started(self, info: GatewayInfo) -> None:
        """Process the INFO that precedes all interest of an account
        (gatewayAllSubsReceiveStart)."""
        account = self._account_of(info, "start")
        if account is None:
            return
        entry = self.accounts.get(account)
        if entry is None:
            self._add_account(account, InterestMode.TRANSITIONING)
            self._renew_presumption()
        else:
            entry.mode = InterestMode.TRANSITIONING

    def all_subs_completed(self, info: GatewayInfo) -> None:
        """Process the INFO that follows all interest of an account
        (gatewayAllSubsReceiveComplete)."""
        account = self._account_of(info, "complete")
        entry = self.accounts.get(account) if account is not None else None
        if account is None or entry is None:
            return
        entry.no_interest = None
        entry.mode = InterestMode.INTEREST_ONLY
        self._announced_again.discard(account)
        self._renew_presumption()
        self._gateway.log(
            LogLevel.debug,
            f'Gateway "{info.gateway}": switching account "{account}" to Interest-Only mode'
            " complete",
        )

    def _account_of(self, info: GatewayInfo, step: str) -> str | None:
        if info.payload is None:
            text = f"Account absent from receive-all-subscriptions-{step} command"
            self._gateway.fault(LinkRefused(text, ClosedState.PROTOCOL_VIOLATION))
        return info.payload or None

    # the router

    def _renew_presumption(self) -> None:
        """Make the router call :meth:`presumed` again: the results may have changed."""
        link = self._gateway.link
        assert link is not None
        needed = not self.interest_only or bool(self._announced_again)
        if needed or link.peer.presumed is not None:
            link.peer = replace(link.peer, presumed=self.presumed if needed else None)
