"""Tells the subscriber of a consumer from a tool that watches all traffic.

A consumer that took ``nats sub ">"`` for its subscriber would deliver while its application is
away, and use up ``max_deliver``. So a *catch-all* subscription receives what is delivered, but is
no reason to deliver.

Another server announces a subscription to an imported stream under the subject of the import:
``>`` in the importing account becomes, for example, ``deliver.*`` in the exporting one. This server
also knows the subscriptions of the importing account, and looks there for the original.

That fails in two cases. A catch-all in an importing account counts as a subscriber if a leaf node
connection lies between the import and the consumer, or if the import has no wildcard and the
subscriber is on another server. And a server announces only one subscription for such a catch-all
and for the exporting account's own subscription to exactly the imported wildcard, so the earlier
one decides until both have ended.
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

from pubsub.interfaces import PeerKind
from pubsub.router.subjects import has_wildcard

if TYPE_CHECKING:
    from collections.abc import Callable

    from twisted.internet.interfaces import IDelayedCall, IReactorTime

    from pubsub.accounts.registry import Accounts
    from pubsub.interfaces import ILink, IRouter

__all__ = ["Subscribers", "is_catch_all"]

_WILDCARDS = (b"*", b">")
_SERVERS = (PeerKind.ROUTE, PeerKind.GATEWAY)
#: The first tokens of reply subjects: those of clients, also with a suffix as in ``_INBOX_eu``,
#: and of imported services.
_INBOXES = (b"_INBOX", b"_R_")
#: Seconds within which another server announces a change of a subscription in all its accounts,
#: which may have connections of their own.
_ANNOUNCED = 0.5
#: The subscriptions that are described at once: about a millisecond.
_MAX_MATCHED = 1024


def is_catch_all(pattern: bytes) -> bool:
    """Whether a subscription begins with a wildcard, is for all inboxes, or is a wildcard on
    subjects that begin with ``$``."""
    first, _, rest = pattern.partition(b".")
    if first.startswith(_INBOXES):
        second, _, rest = rest.partition(b".")
        # The router has put ``_INBOX.<id>.`` before the inboxes of a user with grants.
        inner = rest.split(b".", 2)[:2]
        return second in _WILDCARDS or (inner[0] == b"_INBOX" and inner[-1] in _WILDCARDS)
    return first in _WILDCARDS or (first[:1] == b"$" and has_wildcard(rest))


class Subscribers:
    """The subscriptions of all accounts, without the catch-all ones.

    :ivar catch_alls: by account, the number of those that can match the inbox of a client.
    :ivar has_gateways: whether a request may arrive before the subscription to its reply subject.
    """

    def __init__(self, router: IRouter, clock: IReactorTime) -> None:
        self._router = router
        self._clock = clock
        self.catch_alls: Counter[str] = Counter()
        self.has_gateways = False
        self._accounts: Accounts | None = None
        self._notify: Callable[[str, bytes], object] = lambda account, subject: None
        #: by account and pattern: the shadows that may be those of a new or ended catch-all
        self._timers: dict[tuple[str, bytes], IDelayedCall] = {}
        #: by account and pattern: how often other servers have announced a catch-all or an export
        self._announced: Counter[tuple[str, bytes]] = Counter()
        #: Those that catch-alls could not explain. A later one does not make them shadows.
        self._own: set[tuple[str, bytes]] = set()
        #: by connection id, the number of subscriptions of each leaf node connection
        self._of_leaves: Counter[int] = Counter()

    def follow_imports(self, accounts: Accounts, notify: Callable[[str, bytes], object]) -> None:
        """Also recognize catch-all subscriptions that other servers have imported.

        :param notify: called with an account and a pattern whose subscribers may have changed.
        """
        self._accounts, self._notify = accounts, notify

    def exist(
        self, account: str, subject: bytes, queue: bytes = b"", *, literal: bool = False
    ) -> bool:
        """The same as ``IRouter.has_interest``, without catch-all subscriptions.

        :param literal: no subscription with a wildcard counts.
        """
        found = self._router.wildcard_interest(account, subject, queue)
        if found is None or literal:
            return found is None
        doubtful = set()
        for pattern, original in found:
            if not original:
                doubtful.add(pattern)
            elif not is_catch_all(original):
                return True
        return bool(doubtful) and self._has_subscriber(account, subject, doubtful)

    def patterns(self, account: str, subject: bytes, queue: bytes = b"") -> set[bytes]:
        """The subjects of the subscriptions in a queue group, or in none, that match a subject and
        are no catch-alls; none if there are very many."""
        found = self._router.few_matching(account, subject, _MAX_MATCHED) or ()
        return {it.subject for it in found if it.queue == queue and not is_catch_all(it.subject)}

    def _has_subscriber(self, account: str, subject: bytes, patterns: set[bytes]) -> bool:
        """Whether a pattern of other servers is not only a catch-all, or the shadow of some."""
        accounts = self._accounts
        importers = accounts.imported_as(account, subject) if accounts is not None else ()
        #: by pattern: how many announcements the catch-all subscriptions of importers explain
        explained: Counter[bytes] = Counter()
        for importer, imported in importers:
            assert accounts is not None
            if (found := self._router.wildcard_interest(importer, imported)) is None:
                return True
            for pattern in {pattern for pattern, _ in found}:
                shadows = accounts.shadows(importer, pattern)
                for each in patterns & {
                    each.subject for each in shadows if each.account == account
                }:
                    if not is_catch_all(pattern):
                        return True
                    explained[each] += self._announced[importer, pattern]
        for pattern in patterns:
            key = account, pattern
            if is_catch_all(pattern) or (
                importers and key in self._timers and key not in self._own
            ):
                continue
            if importers and self._announced[key] > explained[pattern]:
                self._own.add(key)
            if key in self._own or pattern not in explained:
                return True
        return False

    def are_watching(self, account: str, subject: bytes) -> bool:
        """Whether all subscriptions to a subject of the API are too wide for a server's own."""
        found = self._router.wildcard_interest(account, subject)
        return found is not None and all(
            any(token in _WILDCARDS for token in (original or pattern).split(b".")[:2])
            for pattern, original in found
        )

    def may_be_streams(self, account: str, subject: bytes) -> bool:
        """Whether a subject leads to another account or over a leaf node connection, where this
        server cannot tell a stream from a client; or to a stream whose answer cannot return."""
        if (accounts := self._accounts) is not None and (
            accounts.serving(account, subject) != account
            or any(
                accounts.outlines.stored(importer).includes(imported)
                for importer, imported in accounts.imported_as(account, subject)
            )
        ):
            return True
        return any(
            (each.origin or each.cid in self._of_leaves) and not is_catch_all(each.subject)
            for each in self._router.matching(account, subject)
        )

    def changed(self, link: ILink | None, account: str, pattern: bytes, change: int) -> None:
        """Note ``change`` more subscriptions, or fewer if it is negative."""
        if link is not None and link.kind == PeerKind.LEAF:
            self._of_leaves[link.cid] += change
            if self._of_leaves[link.cid] <= 0:
                del self._of_leaves[link.cid]
        is_announced = link is not None and link.kind in _SERVERS
        if not has_wildcard(pattern):
            if is_announced and change < 0 and self._accounts is not None:
                # If its shadow has ended first, this subscription still counted at that time.
                for shadow in self._accounts.shadows(account, pattern):
                    self._notify(shadow.account, shadow.subject)
            return
        # Each cluster has such subscriptions in its system account.
        self.has_gateways |= link is not None and link.kind == PeerKind.GATEWAY
        is_watcher = is_catch_all(pattern)
        if is_watcher and pattern[:1] != b"$":
            self.catch_alls[account] += change
            if self.catch_alls[account] <= 0:
                del self.catch_alls[account]
        if self._accounts is None:
            return
        if is_announced:
            self._count((account, pattern), change, is_watcher)
        if is_watcher and change > 0:
            return
        is_routed = change > 0 and link is not None and link.kind == PeerKind.ROUTE
        if is_routed and self._accounts.exports_stream(account, pattern):
            self._wait(account, pattern)
        # Another server announces no change of a shadow that two subscriptions share.
        for shadow in self._accounts.shadows(account, pattern):
            (self._wait if is_watcher else self._notify)(shadow.account, shadow.subject)

    def _count(self, key: tuple[str, bytes], change: int, is_watcher: bool) -> None:
        assert self._accounts is not None
        if change < 0:
            self._own.discard(key)
        if is_watcher or key in self._announced or self._accounts.exports_stream(*key):
            self._announced[key] += change
            if self._announced[key] <= 0:
                del self._announced[key]

    def _wait(self, account: str, pattern: bytes) -> None:
        def announced() -> None:
            del self._timers[account, pattern]
            self._notify(account, pattern)

        if (account, pattern) not in self._timers:
            self._timers[account, pattern] = self._clock.callLater(_ANNOUNCED, announced)

    def close(self) -> None:
        """Notify of nothing any more."""
        self._accounts = None
        while self._timers:
            self._timers.popitem()[1].cancel()
