"""Propagates the interest of this cluster to other clusters, on the gateways that they have opened.

Interest of queue groups is sent as soon as a gateway is registered. All other interest follows by
account, between two INFO lines: at once for existing accounts, and for each new account before its
first interest (nats-server since 2.9: switchAccountToInterestMode).

An older server also sends messages without announced interest. This server answers such a message
with A- if the account has no interest, otherwise with RS- for the subject. A+ or RS+ follows when
that changes. After too many refused subjects, all interest is sent instead
(gatewayHandleSubjectNoInterest).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING

from twisted.logger import LogLevel

from pubsub.cluster.gateways.info_lines import ALL_SUBS_COMPLETE, ALL_SUBS_START, command_line
from pubsub.cluster.gateways.modes import SPARE_ACCOUNTS, AnnouncedAccount, InterestMode
from pubsub.cluster.interest_lines import interest_line
from pubsub.interfaces import PeerKind
from pubsub.router.subjects import has_wildcard, is_subset

if TYPE_CHECKING:
    from pubsub.cluster.gateways.context import GatewayContext
    from pubsub.cluster.gateways.interfaces import InboundGateway
    from pubsub.cluster.local_interest import Interest, Source

__all__ = ["MOST_REFUSED", "GatewayPropagation"]

#: nats-server's defaultGatewayMaxRUnsubBeforeSwitch
MOST_REFUSED = 1000


class GatewayPropagation:
    """Sends interest on all gateways that other clusters have opened (InterestView).

    :param inbound: these gateways, by connection id.
    """

    def __init__(self, context: GatewayContext, inbound: Mapping[int, InboundGateway]) -> None:
        self._context = context
        self._inbound = inbound
        self._interest = context.interest
        self._most_accounts = SPARE_ACCOUNTS

    # the view

    def origin_of(self, source: Source, subject: bytes) -> bytes | None:
        """Exclude hubs and other clusters (InterestView)."""
        return None if source.kind == PeerKind.GATEWAY or source.is_hub else b""

    def interest_changed(self, account: str, interest: Interest, before: int, count: int) -> None:
        """Announce the first subscription and the end of the last one (InterestView)."""
        if bool(before) == bool(count):
            return
        has_interest = bool(count)
        _, subject, queue = interest
        for gateway in list(self._inbound.values()):
            if self._context.interest_only:
                self._switch(gateway, account, interest)
            if queue:
                if (
                    has_interest
                    and account in gateway.announced
                    and gateway.announced[account] is None
                ):
                    # the line also revokes A-
                    del gateway.announced[account]
                gateway.send(_line(account, subject, queue, has_interest=has_interest))
            else:
                gateway.send(_subject_line(gateway, account, subject, has_interest=has_interest))

    # all interest

    def send_queue_interest(self, gateway: InboundGateway) -> None:
        """Send the interest of all queue groups to a new gateway (sendQueueSubsToGateway)."""
        for account in self._interest.accounts():
            self._send(gateway, account, lambda interest: bool(interest.queue))

    def _send(
        self,
        gateway: InboundGateway,
        account: str,
        selects: Callable[[Interest], bool],
        then: Callable[[], object] = lambda: None,
    ) -> None:
        """Send some of the interest in an account, in later turns if it is large; then call."""

        def send(part: Iterable[tuple[Interest, int]]) -> bool:
            gateway.send_all(
                _line(account, each.subject, each.queue, has_interest=True)
                for each, _ in part
                if selects(each)
            )
            return gateway in self._inbound.values()

        if self._interest.is_large(account):
            self._interest.announce(account, self, send, then)
        else:
            send(self._interest.of(account, self))
            then()

    def send_all_interest(self, gateway: InboundGateway) -> None:
        """Send all interest in all accounts to a new gateway."""
        if self._context.interest_only:
            names = [*self._context.account_names(), *self._accounts()]
            for account in dict.fromkeys(names):
                self._switch(gateway, account)

    def _accounts(self) -> list[str]:
        return [account for account in self._interest.accounts() if self._has_interest(account)]

    def _has_interest(self, account: str) -> bool:
        return self._interest.has_any(account, self)

    def account_added(self, account: str) -> None:
        """Send all interest in a new account, and its changes from now on."""
        if self._context.interest_only:
            for gateway in list(self._inbound.values()):
                self._switch(gateway, account)

    def _switch(
        self, gateway: InboundGateway, account: str, change: Interest | None = None
    ) -> None:
        """Send all interest in an account unless it was sent before (switchAccountToInterestMode).

        :param change: the change that caused this, which is sent separately.
        """
        announced = gateway.announced.get(account)
        if announced is None:
            if self._context.interest_only and len(gateway.announced) >= self._most_accounts:
                self._forget_accounts()
            announced = gateway.announced[account] = AnnouncedAccount()
        if announced.mode is not InterestMode.OPTIMISTIC:
            return
        gateway.log(
            LogLevel.debug,
            f'Gateway "{gateway.name}": switching account "{account}" to Interest-Only mode',
        )
        name = self._context.gateway.name
        announced.refused = None
        gateway.send(command_line(name, ALL_SUBS_START, account))
        announced.mode = InterestMode.TRANSITIONING

        def complete() -> None:
            gateway.send(command_line(name, ALL_SUBS_COMPLETE, account))
            announced.mode = InterestMode.INTEREST_ONLY

        self._send(gateway, account, lambda each: not each.queue and each != change, complete)

    def _forget_accounts(self) -> None:
        """Forget the accounts that are gone. One that returns is switched again."""
        present = {*self._context.account_names(), *self._context.router.accounts()}
        for gateway in self._inbound.values():
            for account in gateway.announced.keys() - present:
                if not self._has_interest(account):
                    del gateway.announced[account]
        most = max((len(gateway.announced) for gateway in self._inbound.values()), default=0)
        self._most_accounts = 2 * most + SPARE_ACCOUNTS

    # messages without interest

    def refuse(self, gateway: InboundGateway, account: str, subject: bytes) -> None:
        """Notify a cluster that its message had no subscribers, or only queue groups."""
        if self._context.router.subscription_count(account) > 0:
            self._refuse_subject(gateway, account, subject)
            return
        refused = account in gateway.announced and gateway.announced[account] is None
        if not refused and not self._has_interest(account):
            gateway.announced[account] = None
            gateway.send(b"A- %b\r\n" % account.encode("utf-8", "surrogateescape"))

    def _refuse_subject(self, gateway: InboundGateway, account: str, subject: bytes) -> None:
        announced = gateway.announced.get(account)
        if announced is None:
            announced = gateway.announced[account] = AnnouncedAccount()
        if announced.refused is None or subject in announced.refused:
            return
        if len(announced.refused) >= MOST_REFUSED:
            self._switch(gateway, account)
            return
        announced.refused.add(subject)
        gateway.send(_line(account, subject, b"", has_interest=False))


def _subject_line(
    gateway: InboundGateway, account: str, subject: bytes, *, has_interest: bool
) -> bytes:
    """Return the line about a subject without queue group, if any
    (maybeSendSubOrUnsubToGateways)."""
    announced = gateway.announced.get(account)
    if announced is None:
        if has_interest and account in gateway.announced:
            del gateway.announced[account]
            return b"A+ %b\r\n" % account.encode("utf-8", "surrogateescape")
        return b""
    if announced.refused is None:
        return _line(account, subject, b"", has_interest=has_interest)
    before = len(announced.refused)
    if has_interest and has_wildcard(subject):
        announced.refused = {each for each in announced.refused if not is_subset(each, subject)}
    elif has_interest:
        announced.refused.discard(subject)
    if len(announced.refused) != before:
        return _line(account, subject, b"", has_interest=True)
    return b""


def _line(account: str, subject: bytes, queue: bytes, *, has_interest: bool) -> bytes:
    return interest_line(
        account.encode("utf-8", "surrogateescape"),
        b"",
        subject,
        queue,
        int(has_interest),
        lnoc=False,
        lnocu=False,
    )
