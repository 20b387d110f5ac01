"""Propagates the interest of this server to the other servers of the cluster.

Other servers are notified when the first subscription on a subject begins and the last one ends,
and of each change in the size of a queue group, which they use as its weight (nats-server:
``updateRouteSubscriptionMap``). The interest of leaf nodes is counted separately for each cluster
of leaf nodes.

Each server of the cluster has its own connection to a hub. If one of them propagated the interest
of the hub, the others would treat it as that of a leaf node and send it to the hub, which would
detect a loop.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from pubsub.auth.permissions import predicates
from pubsub.cluster.interest_lines import NO_CLUSTER, interest_line
from pubsub.interfaces import PeerKind, Permissions

if TYPE_CHECKING:
    from collections.abc import Iterable

    from pubsub.cluster.local_interest import Interest, Source
    from pubsub.cluster.routes.protocol import RouteProtocol
    from pubsub.cluster.routes.table import RouteTable

__all__ = ["RoutePropagation"]


class RoutePropagation:
    """Sends interest on the routes that carry its account (InterestView)."""

    def __init__(self, members: RouteTable) -> None:
        self._members = members
        self._interest = members.context.interest

    # the view

    def origin_of(self, source: Source, subject: bytes) -> bytes | None:
        """Return the cluster of a leaf node; exclude other servers and hubs (InterestView).

        The workers of this server learn of the interest of other servers and hubs, and the reverse.
        """
        if source.kind == PeerKind.ROUTE and source.link is not None:
            return None if source.link.peer.worker == self._members.context.workers else b""
        if source.kind != PeerKind.LEAF or (source.is_hub and not self._members.context.workers):
            return None
        return source.origin or NO_CLUSTER

    def interest_changed(self, account: str, interest: Interest, before: int, count: int) -> None:
        """Send the change to the other servers (InterestView)."""
        members = self._members
        if not members.remotes and not members.dedicated:
            return
        is_limited = members.context.options.cluster.permissions is not None
        if is_limited and not self._may_import(interest.subject):
            return
        line, last = b"", None
        for route in members.carriers(account):
            # the routes of a cluster usually take the same line
            dialect = route.account, route.ln, route.lnoc, route.lnocu
            if dialect != last:
                line, last = self._line(route, account, interest, count), dialect
            route.send(line)

    def _line(self, route: RouteProtocol, account: str, interest: Interest, count: int) -> bytes:
        if not route.ln:
            # The other server does not distinguish these origins. When the interest of one of them
            # ends, that of the others must continue.
            counts = self._interest.counts(account, interest.subject, interest.queue, self)
            same = {interest.origin}
            if not route.lnocu:
                same = set(counts)
            elif interest.origin in (b"", NO_CLUSTER):
                same = {b"", NO_CLUSTER}
            count = sum(number for origin, number in counts.items() if origin in same)
        return _line(route, account, interest, count)

    def _may_import(self, subject: bytes) -> bool:
        permissions = self._members.context.options.cluster.permissions
        may = predicates(permissions).publish
        return may is None or may(subject)

    # all interest

    def send_all_interest(self, route: RouteProtocol) -> None:
        """Send all interest in the accounts that a new route carries."""
        for account in self._interest.accounts():
            if self._members.carries(route, account):
                self._send_account_interest(route, account)

    def send_account_interest(self, account: str) -> None:
        """Send all interest in an account that has moved to other connections."""
        for route in self._members.carriers(account):
            self._send_account_interest(route, account)

    def _send_account_interest(self, route: RouteProtocol, account: str) -> None:
        def send(part: Iterable[tuple[Interest, int]]) -> bool:
            route.send_all(
                self._line(route, account, interest, count)
                for interest, count in part
                if self._may_import(interest.subject)
            )
            return True

        def send_if_needed(part: Iterable[tuple[Interest, int]]) -> bool:
            return route in self._members.carriers(account) and send(part)

        if self._interest.is_large(account):
            self._interest.announce(account, self, send_if_needed)
        else:
            send(self._interest.of(account, self))

    # permissions

    def send_new_exports(
        self, route: RouteProtocol, before: Permissions | None, after: Permissions | None
    ) -> None:
        """Send the interest in subjects that the other server may newly export (nats-server:
        updateRemoteRoutePerms)."""
        could, can = predicates(before).subscribe, predicates(after).subscribe
        for account in self._interest.accounts():
            if not self._members.carries(route, account):
                continue
            for interest, count in self._interest.of(account, self):
                subject, queue = interest.subject, interest.queue
                new = (can is None or can(subject, queue)) and not (
                    could is None or could(subject, queue)
                )
                if new and self._may_import(subject):
                    route.send(self._line(route, account, interest, count))

    def send_changed_imports(self, before: Permissions | None) -> None:
        """Announce or end the interest that is affected by changed permissions of this cluster."""
        could = predicates(before).publish
        for account in self._interest.accounts():
            for interest, count in self._interest.of(account, self):
                now = self._may_import(interest.subject)
                if now == (could is None or could(interest.subject)):
                    continue
                for route in self._members.carriers(account):
                    if now:
                        route.send(self._line(route, account, interest, count))
                    else:
                        route.send(_line(route, account, interest, 0))


def _line(route: RouteProtocol, account: str, interest: Interest, count: int) -> bytes:
    return interest_line(
        b"" if route.account else account.encode("utf-8", "surrogateescape"),
        *interest,
        count,
        lnoc=route.lnoc,
        lnocu=route.lnocu,
        ln=route.ln,
    )
