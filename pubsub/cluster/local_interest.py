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
from collections.abc import Callable, Iterable, Iterator
from itertools import chain, islice
from typing import TYPE_CHECKING, NamedTuple

from zope.interface import implementer

from pubsub.cluster.interest_lines import NO_CLUSTER
from pubsub.interfaces import ILink, ISubscriptionListener, PeerKind
from pubsub.router.large_dicts import BytesDict, current_keys

if TYPE_CHECKING:
    from pubsub.cluster.interest_interfaces import InterestView
    from pubsub.steps import Slices, Steps

__all__ = ["LOCAL", "Interest", "LeafSources", "LocalInterest", "Source"]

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

    @property
    def is_worker(self) -> bool:
        """Whether the source is another worker of this server."""
        return self.link is not None and self.link.peer.worker

    @property
    def is_leaf(self) -> bool:
        """Whether it is a leaf node or hub, of this server or of another member."""
        return bool(self.origin) or self.kind == PeerKind.LEAF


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


#: Is told of a change: subject and queue group, the source, its count before and after.
Watcher = Callable[[tuple[bytes, bytes], Source, int, int], None]


class LeafSources(dict[bytes, dict[Source, int]]):
    """The counts of the leaf nodes with one interest, by origin. All sites of a fleet share some
    subjects, so a change must not visit them all."""

    __slots__ = ("total",)

    def __init__(self) -> None:
        self.total = 0


def _add(sources: dict[Source, int], source: Source, change: int) -> tuple[int, int]:
    """Change a count; return it before and after."""
    before = sources.get(source, 0)
    if after := max(0, before + change):
        sources[source] = after
    elif before:
        del sources[source]
    return before, after


class _Account:
    """The interest of one account, by subject and queue group.

    :ivar moved: for each announcement in steps, the keys that may have moved from one table to
        another since it began, so that it could miss them in both.
    """

    __slots__ = ("leafs", "local", "moved", "others")

    def __init__(self) -> None:
        self.local: dict[tuple[bytes, bytes], int] = BytesDict()
        self.others: dict[tuple[bytes, bytes], dict[Source, int]] = BytesDict()
        self.leafs: dict[tuple[bytes, bytes], LeafSources] = BytesDict()
        self.moved: dict[object, dict[tuple[bytes, bytes], None]] = {}

    def add_remote(self, key: tuple[bytes, bytes], source: Source, change: int) -> tuple[int, int]:
        """Change the count of another server; return it before and after."""
        if not source.is_leaf:
            before, after = _add(sources := self.others.setdefault(key, {}), source, change)
            if not sources:
                del self.others[key]
            return before, after
        if (leafs := self.leafs.get(key)) is None:
            leafs = self.leafs[key] = LeafSources()
        before, after = _add(sources := leafs.setdefault(source.origin, {}), source, change)
        leafs.total += after - before
        if not sources:
            del leafs[source.origin]
        if not leafs:
            del self.leafs[key]
        return before, after

    def sources(
        self, key: tuple[bytes, bytes], leafs: bool = True, origin: bytes = b""
    ) -> Iterator[tuple[Source, int]]:
        """The counts of other servers; with an origin, only those that a view may give it."""
        yield from self.others.get(key, {}).items()
        if leafs and (found := self.leafs.get(key)):
            names: Iterable[bytes] = found
            if origin:
                names = (origin, b"") if origin == NO_CLUSTER else (origin,)
            for name in names:
                yield from found.get(name, {}).items()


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
        #: by account
        self.watchers: dict[str, Watcher] = {}

    def source_of(self, link: ILink, origin: bytes) -> Source:
        """Return the source of a subscription of another server.

        :param origin: the cluster of the leaf node that has subscribed.
        """
        kind = link.kind
        return Source(kind, origin, link if kind == PeerKind.LEAF else None)

    def add_view(self, view: InterestView) -> None:
        """Notify ``view`` of changes from now on."""
        self._views.append(view)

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
        is_only_local = source is LOCAL and key not in entry.others and key not in entry.leafs
        if entry.moved and not is_only_local:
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
            before, after = entry.add_remote(key, source, change)
        if not (after or entry.local or entry.others or entry.leafs):
            del self._accounts[account]
        if before != after and (queue or not before or not after):
            for view in self._views:
                if is_only_local:
                    # The constructor of a named tuple is Python code.
                    interest = tuple.__new__(Interest, (b"", subject, queue))
                    view.interest_changed(account, interest, before, after)
                else:
                    self.notify(view, account, key, source, before, after)
            if (watcher := self.watchers.get(account)) is not None:
                watcher(key, source, before, after)

    def notify(
        self,
        view: InterestView,
        account: str,
        key: tuple[bytes, bytes],
        source: Source,
        before: int,
        after: int,
    ) -> None:
        """Notify a view if the total over all its sources has changed."""
        subject, queue = key
        origin = b"" if source is LOCAL else view.origin_of(source, subject)
        if origin is None:
            return
        entry, rest = self._accounts.get(account), -after
        if entry is not None:
            rest += 0 if origin else entry.local.get(key, 0)
            for other, count in entry.sources(key, origin=origin):
                if rest > 0 and not queue:
                    return
                if view.origin_of(other, subject) == origin:
                    rest += count
        if queue or not rest:
            view.interest_changed(account, Interest(origin, *key), rest + before, rest + after)

    def totals(self, account: str, key: tuple[bytes, bytes]) -> tuple[int, LeafSources | None]:
        """Return the number of subscriptions without those of leaf nodes, and the latter."""
        entry = self._accounts.get(account)
        if entry is None:
            return 0, None
        others = entry.others.get(key)
        count = entry.local.get(key, 0) + (sum(others.values()) if others else 0)
        return count, entry.leafs.get(key)

    def keys(self, account: str, leafs: bool) -> Iterable[tuple[bytes, bytes]]:
        """Return the subjects and queue groups, with or without those of only leaf nodes."""
        entry = self._accounts.get(account) or _Account()
        return dict.fromkeys(chain(entry.local, entry.others, entry.leafs if leafs else ()))

    def counts(
        self, account: str, subject: bytes, queue: bytes, view: InterestView, leafs: bool = True
    ) -> dict[bytes, int]:
        """Return the number of subscriptions that the view includes, by origin.

        :param leafs: false saves the time for leaf nodes, if the view includes none.
        """
        entry = self._accounts.get(account)
        if entry is None:
            return {}
        local = entry.local.get((subject, queue), 0)
        counts = {b"": local} if local else {}
        for source, count in entry.sources((subject, queue), leafs):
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
        remote = dict.fromkeys(chain(entry.others, entry.leafs))
        for key, count in list(entry.local.items()):
            if key not in remote:
                yield Interest(b"", *key), count
        for key in remote:
            yield from self._at(account, key, view, True)

    def has_any(self, account: str, view: InterestView) -> bool:
        """Return whether the view includes any interest of an account."""
        entry = self._accounts.get(account)
        return entry is not None and (
            bool(entry.local)
            or any(self.counts(account, *key, view) for key in chain(entry.others, entry.leafs))
        )

    # large accounts

    def is_large(self, account: str, leafs: bool = True) -> bool:
        """Return whether :meth:`of` would delay clients, and :meth:`announce` has to be used."""
        entry = self._accounts.get(account)
        if entry is None or self.slices is None:
            return False
        return len(entry.local) + len(entry.others) + leafs * len(entry.leafs) > _AT_ONCE

    def announce(
        self,
        account: str,
        view: InterestView,
        send: Callable[[list[tuple[Interest, int]]], bool],
        then: Callable[[], object] = lambda: None,
        leafs: bool = True,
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
            yield from current_keys(entry.leafs) if leafs else ()
            yield from entry.moved.pop(token)

        def steps(rest: Iterator[tuple[bytes, bytes]]) -> Steps[None]:
            try:
                while part := list(islice(rest, _STEP)):
                    found = [each for key in part for each in self._at(account, key, view, leafs)]
                    if not send(found):
                        return
                    yield
            finally:
                entry.moved.pop(token, None)
            then()

        self.slices.run(steps(keys()))

    def _at(
        self, account: str, key: tuple[bytes, bytes], view: InterestView, leafs: bool
    ) -> list[tuple[Interest, int]]:
        counts = self.counts(account, *key, view, leafs)
        return [(Interest(origin, *key), count) for origin, count in counts.items()]
