"""Counts the interest that this server propagates to others.

The router reports every subscription to :class:`LocalInterest`. Routes, gateways and leaf node
connections are views of its counts: each view includes the interest of some sources, and is
notified when the first subscription on a subject begins and when the last one ends.

==============================  ==================  ========  =================  ============
interest of                     routes              gateways  leaf nodes         hubs
==============================  ==================  ========  =================  ============
clients, the server itself      yes                 yes       yes                yes
leaf nodes                      counted by cluster  yes       unless isolated    yes
hubs                            no                  no        unless isolated    no
other servers of the cluster    no                  yes       yes                no
other clusters                  no                  no        yes                no
==============================  ==================  ========  =================  ============
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from itertools import islice
from typing import TYPE_CHECKING, NamedTuple

from zope.interface import implementer

from pubsub.interfaces import ILink, ISubscriptionListener, PeerKind
from pubsub.router.large_dicts import BytesDict, current_keys

if TYPE_CHECKING:
    from pubsub.cluster.interest_interfaces import InterestView
    from pubsub.steps import Slices, Steps

__all__ = ["LOCAL", "Interest", "LocalInterest", "Source"]

#: Subscriptions of the server itself that are not propagated. Only the server that the requester is
#: connected to must answer these requests (nats-server: sysSubscribeInternal).
_PRIVATE = frozenset([b"$SYS.DEBUG.SUBSCRIBERS"])

_LOCAL_KINDS = (PeerKind.CLIENT, PeerKind.INTERNAL, PeerKind.SINK)
_ROUTED_KINDS = (PeerKind.ROUTE, PeerKind.GATEWAY)


class Source(NamedTuple):
    """A source of subscriptions."""

    kind: PeerKind
    #: the cluster of the leaf node that has subscribed, ``b""`` without one
    origin: bytes
    #: the link of a leaf node or hub
    link: ILink | None

    @property
    def is_hub(self) -> bool:
        """Whether the source is a hub of this server."""
        return self.link is not None and self.link.peer.spoke


#: the clients, and the server itself
LOCAL = Source(PeerKind.CLIENT, b"", None)


class Interest(NamedTuple):
    """A subject, or a queue group in it, that has subscriptions."""

    #: the result of :meth:`InterestView.origin_of`
    origin: bytes
    subject: bytes
    queue: bytes


#: An account with more subjects and queue groups than this is announced to a new peer in steps.
_AT_ONCE = 2048
#: The number of them in one step.
_STEP = 128


class _Account:
    """The interest of one account, by subject and queue group.

    :ivar moved: for each announcement in steps, the keys that may have moved from one table to the
        other since it began, so that it could miss them in both.
    """

    __slots__ = ("local", "moved", "others")

    def __init__(self) -> None:
        self.local: dict[tuple[bytes, bytes], int] = BytesDict()
        self.others: dict[tuple[bytes, bytes], dict[Source, int]] = BytesDict()
        self.moved: dict[object, dict[tuple[bytes, bytes], None]] = {}


@implementer(ISubscriptionListener)
class LocalInterest:
    """The counts of all accounts. Register it with ``IRouter.add_subscription_listener``.

    :param routed: whether to count the interest of other servers and clusters, too. Only gateways
        and leaf nodes need it.
    :ivar slices: runs :meth:`announce`; if it is ``None``, no account :meth:`is_large`.
    """

    #: subscriptions of the server itself that are not propagated
    private = _PRIVATE

    def __init__(self, *, routed: bool = True) -> None:
        self._ignored = () if routed else _ROUTED_KINDS
        self.slices: Slices | None = None
        self._accounts: dict[str, _Account] = {}
        self._views: list[InterestView] = []
        #: by account, subject and queue group: the subscriptions whose end is counted already
        self._concealed: Counter[tuple[str, bytes, bytes]] = Counter()
        #: the views of single accounts
        self._account_views: dict[str, dict[InterestView, None]] = {}

    def source_of(self, link: ILink, origin: bytes) -> Source:
        """Return the source of a subscription of another server.

        :param origin: the cluster of the leaf node that has subscribed.
        """
        kind = link.kind
        return Source(kind, origin, link if kind == PeerKind.LEAF else None)

    def add_view(self, view: InterestView, account: str | None = None) -> None:
        """Notify ``view`` of changes from now on, in one account or in all."""
        if account is None:
            self._views.append(view)
        else:
            self._account_views.setdefault(account, {})[view] = None

    def remove_view(self, view: InterestView, account: str) -> None:
        """Stop notifying ``view``. No effect if it was removed before."""
        views = self._account_views.get(account, {})
        views.pop(view, None)
        if not views:
            self._account_views.pop(account, None)

    def conceal(self, account: str, subject: bytes, queue: bytes) -> None:
        """Count the end of a subscription of the server itself now. It has to follow soon."""
        self.subscription_changed(None, account, subject, queue, -1, b"")
        self._concealed[account, subject, queue] += 1

    def _reveal(self, kind: PeerKind, account: str, subject: bytes, queue: bytes) -> bool:
        """Whether the end of a subscription is one that was counted already."""
        key = account, subject, queue
        left = self._concealed.pop(key, 0) if kind != PeerKind.CLIENT else 0
        if left > 1:
            self._concealed[key] = left - 1
        return bool(left)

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
        source = LOCAL
        if link is not None:
            kind = link.kind
            if kind not in _LOCAL_KINDS:
                if kind in self._ignored:
                    return
                source = self.source_of(link, origin)
            elif (subject in self.private and kind == PeerKind.INTERNAL) or (
                self._concealed and change < 0 and self._reveal(kind, account, subject, queue)
            ):
                return
        entry = self._accounts.get(account)
        if entry is None:
            entry = self._accounts[account] = _Account()
        key = (subject, queue)
        if entry.moved and (source is not LOCAL or key in entry.others):
            for keys in entry.moved.values():
                keys[key] = None
        if source is LOCAL:
            before = entry.local.get(key, 0)
            # More subscriptions may end than were counted, since the origin of a leaf node becomes
            # known later.
            after = max(0, before + change)
            if after:
                entry.local[key] = after
            elif before:
                del entry.local[key]
        else:
            sources = entry.others.setdefault(key, {})
            before = sources.get(source, 0)
            after = max(0, before + change)
            if after:
                sources[source] = after
            else:
                sources.pop(source, None)
                if not sources:
                    del entry.others[key]
        if not (entry.local or entry.others):
            del self._accounts[account]
        if before != after and (queue or not before or not after):
            views = [*self._views, *self._account_views.get(account, ())]
            if source is LOCAL and key not in entry.others:
                interest = Interest(b"", subject, queue)
                for view in views:
                    view.interest_changed(account, interest, before, after)
            else:
                self._notify_views(views, account, key, source, before, after)

    def _notify_views(
        self,
        views: list[InterestView],
        account: str,
        key: tuple[bytes, bytes],
        source: Source,
        before: int,
        after: int,
    ) -> None:
        """Notify the views for which the total over all their sources has changed."""
        for view in views:
            origin = b"" if source is LOCAL else view.origin_of(source, key[0])
            if origin is None:
                continue
            rest = self.counts(account, *key, view).get(origin, 0) - after
            if key[1] or not rest:
                view.interest_changed(account, Interest(origin, *key), rest + before, rest + after)

    def counts(
        self, account: str, subject: bytes, queue: bytes, view: InterestView
    ) -> dict[bytes, int]:
        """Return the number of subscriptions that the view includes, by origin."""
        entry = self._accounts.get(account)
        if entry is None:
            return {}
        local = entry.local.get((subject, queue), 0)
        counts = {b"": local} if local else {}
        for source, count in entry.others.get((subject, queue), {}).items():
            origin = view.origin_of(source, subject)
            if origin is not None:
                counts[origin] = counts.get(origin, 0) + count
        return counts

    def accounts(self) -> list[str]:
        """Return the accounts with any interest."""
        return list(self._accounts)

    def of(self, account: str, view: InterestView) -> Iterator[tuple[Interest, int]]:
        """Return all interest of an account that the view includes, with the number of
        subscriptions."""
        entry = self._accounts.get(account)
        if entry is None:
            return
        for key, count in list(entry.local.items()):
            if key not in entry.others:
                yield Interest(b"", *key), count
        for key in list(entry.others):
            yield from self._at(account, key, view)

    def has_any(self, account: str, view: InterestView) -> bool:
        """Return whether the view includes any interest of an account."""
        entry = self._accounts.get(account)
        return entry is not None and (
            bool(entry.local) or any(self.counts(account, *key, view) for key in entry.others)
        )

    # large accounts

    def is_large(self, account: str) -> bool:
        """Return whether :meth:`of` would delay clients, and :meth:`announce` has to be used."""
        entry = self._accounts.get(account)
        if entry is None or self.slices is None:
            return False
        return len(entry.local) + len(entry.others) > _AT_ONCE

    def announce(
        self,
        account: str,
        view: InterestView,
        send: Callable[[list[tuple[Interest, int]]], bool],
        then: Callable[[], object] = lambda: None,
    ) -> None:
        """Pass the result of :meth:`of` for a large account to ``send`` in later turns.

        The view has to be notified of changes meanwhile. Each part has the numbers at its own time,
        so it never undoes a change. An interest may be in two parts.

        :param send: returns False if the peer needs no further parts.
        :param then: called after the last part, unless ``send`` has returned False.
        """
        assert self.slices is not None
        entry = self._accounts[account]
        token = object()
        entry.moved[token] = {}

        def keys() -> Iterator[tuple[bytes, bytes]]:
            yield from current_keys(entry.local)
            yield from current_keys(entry.others)
            yield from entry.moved.pop(token)

        def steps(rest: Iterator[tuple[bytes, bytes]]) -> Steps[None]:
            try:
                while part := list(islice(rest, _STEP)):
                    if not send([each for key in part for each in self._at(account, key, view)]):
                        return
                    yield
            finally:
                entry.moved.pop(token, None)
            then()

        self.slices.run(steps(keys()))

    def _at(
        self, account: str, key: tuple[bytes, bytes], view: InterestView
    ) -> list[tuple[Interest, int]]:
        counts = self.counts(account, *key, view)
        return [(Interest(origin, *key), count) for origin, count in counts.items()]
