"""The interest that a worker propagates to the other workers, and to other servers."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

from pubsub.cluster.local_interest import LocalInterest, Source
from pubsub.interfaces import ILink, PeerKind
from pubsub.launch.workers.place import ACCOUNT

if TYPE_CHECKING:
    from pubsub.cluster.local_interest import Interest

__all__ = ["OutsideInterest", "WorkerInterest"]


class _Interest(LocalInterest):
    """Includes other servers and other workers, of which one kind learns of the interest of the
    other."""

    def source_of(self, link: ILink, origin: bytes) -> Source:
        """Return the source of a subscription of another server or worker, with its link."""
        return Source(link.kind, origin, link)


class OutsideInterest(_Interest):
    """The interest that other servers learn of: without the messages between workers, since another
    server can have workers, too."""

    def subscription_changed(
        self,
        link: ILink | None,
        account: str,
        subject: bytes,
        queue: bytes,
        change: int,
        origin: bytes,
    ) -> None:
        """Count a subscription that began or ended (ISubscriptionListener)."""
        if account != ACCOUNT:
            super().subscription_changed(link, account, subject, queue, change, origin)


class WorkerInterest(_Interest):
    """Counts the interest of a worker, and its changes, which the other workers have to know.

    :ivar changes: the number of changes that other workers have to know.
    :ivar known: the number of those that all of them know.
    :ivar remote: the number of subscriptions in the router that represent the interest of other
        workers, by account.
    :ivar clients: the number of subscriptions of clients, by account. The others are those of the
        server itself, which all workers have.
    """

    #: the first worker answers the requesters of all
    private = frozenset()

    def __init__(self, *, routed: bool = False) -> None:
        super().__init__(routed=routed)
        self.changes = self.known = 0
        self.remote: Counter[str] = Counter()
        self.clients: Counter[str] = Counter()
        #: the sizes of queue groups in other workers
        self._groups: Counter[tuple[int, str, bytes, bytes]] = Counter()
        self.add_view(self)

    def origin_of(self, source: Source, subject: bytes) -> bytes | None:
        """Include only the subscriptions of clients (InterestView)."""
        return None

    def interest_changed(self, account: str, interest: Interest, before: int, count: int) -> None:
        """Count a change that the other workers have to know (InterestView)."""
        if count > before:
            self.changes += 1

    def subscription_changed(
        self,
        link: ILink | None,
        account: str,
        subject: bytes,
        queue: bytes,
        change: int,
        origin: bytes,
    ) -> None:
        """Count a subscription that began or ended (ISubscriptionListener)."""
        if link is not None and link.kind == PeerKind.ROUTE and link.peer.worker:
            self._count_remote((link.cid, account, subject, queue), change)
        super().subscription_changed(link, account, subject, queue, change, origin)
        if link is not None and link.kind == PeerKind.CLIENT:
            self.clients[account] += change

    def _count_remote(self, key: tuple[int, str, bytes, bytes], change: int) -> None:
        """A queue group is one subscription, whatever its size."""
        _, account, _, queue = key
        if queue:
            before = self._groups[key]
            after = self._groups[key] = before + change
            if not after:
                del self._groups[key]
            change = bool(after) - bool(before)
        self.remote[account] += change
