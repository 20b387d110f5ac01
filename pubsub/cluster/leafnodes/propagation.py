"""Propagates the interest of this server to leaf nodes and hubs.

Each connection is a view of :class:`~pubsub.cluster.local_interest.LocalInterest`, whose table
shows the sources that a view includes. Interest is not sent back to the connection that announced
it, nor to the cluster of the leaf node that subscribed. Interest from gateways has no such origin
(nats-server: initLeafNodeSmapAndSendSubs, updateLeafNodesEx, updateSmap).

Some subjects are always announced: those of imported services and of mappings, those of replies
that gateways have mapped, and a unique subject ``$LDS.…`` for the account. If another server
announces the latter, the connections form a loop. The ``$LDS.…`` subjects of other servers are
announced to all leaf nodes and hubs.

The subjects on which a source or mirror receives from another domain end in ``@<domain>``. They are
announced only to the leaf nodes that lead there, or each site would get those for all others. When
the way to a domain changes, the source chooses new subjects.
"""

from __future__ import annotations

import random
import string
from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING

from pubsub.cluster.interest_lines import NO_CLUSTER
from pubsub.cluster.leafnodes.permissions import LOOP_PREFIX
from pubsub.cluster.local_interest import Source
from pubsub.interfaces import PeerKind

if TYPE_CHECKING:
    from pubsub.cluster.leafnodes.interfaces import LeafLink
    from pubsub.cluster.local_interest import Interest, LeafSources, LocalInterest

__all__ = [
    "LeafPropagation",
]

#: subject and queue group
Key = tuple[bytes, bytes]

#: number of characters after ``$LDS.``
_UNIQUE = 22
#: the answers and messages for sources and mirrors
_FROM_ORIGINS = (b"$JSC.R.", b"$JS.S.", b"$JS.M.")


class _View:
    """The interest that is sent to one leaf node or hub (InterestView).

    :ivar fixed: the subjects that are always announced.
    """

    __slots__ = ("fixed", "leaf", "source")

    def __init__(self, leaf: LeafLink, fixed: dict[bytes, None]) -> None:
        self.leaf = leaf
        self.fixed = fixed
        #: that of its own interest without a cluster, such as shadows of imports
        self.source = Source(PeerKind.LEAF, b"", leaf.link)

    def own(self, leafs: LeafSources) -> int:
        """The number of subscriptions that came from this link or its cluster."""
        cluster = self.leaf.remote_cluster
        count = sum(leafs[cluster].values()) if cluster and cluster in leafs else 0
        return count + leafs[b""].get(self.source, 0) if b"" in leafs else count

    def origin_of(self, source: Source, subject: bytes) -> bytes | None:
        """Return the origin of an included source; permissions are checked later."""
        leaf, (kind, origin, link) = self.leaf, source
        if link is not None and link is leaf.link:
            return None
        if leaf.isolated and (kind == PeerKind.LEAF or origin):
            return None
        if origin and origin == leaf.remote_cluster:
            return None
        if subject.startswith(LOOP_PREFIX):
            return b""
        if leaf.spoke and not source.is_worker and (kind != PeerKind.LEAF or source.is_hub):
            return None
        return b""

    def interest_changed(self, account: str, interest: Interest, before: int, count: int) -> None:
        """Send the change to the other server."""
        if line := self.line(interest, count):
            self.leaf.send_interest(line)

    def line(self, interest: Interest, count: int) -> bytes:
        """Return the line for an interest; ``b""`` if it is always or never announced."""
        _, subject, queue = interest
        if (queue or subject not in self.fixed) and self.leaf.permissions.may_announce(subject):
            return _line(subject, queue, count)
        return b""


class _Audience:
    """The views of one account. A change takes a constant time for each leaf node that may see it,
    and none for the others."""

    def __init__(self, interest: LocalInterest, account: str) -> None:
        self._interest, self._account = interest, account
        self.hubs: dict[LeafLink, _View] = {}
        self.isolated: dict[LeafLink, _View] = {}
        self.others: dict[LeafLink, _View] = {}
        #: the interest that only the leaf nodes of certain clusters get, until it ends
        self.directed: dict[Key, set[bytes]] = {}

    def is_for(self, leaf: LeafLink, key: Key) -> bool:
        """Whether an interest is not directed elsewhere."""
        return key not in self.directed or leaf.spoke or leaf.remote_cluster in self.directed[key]

    def _direct(self, key: Key, before: int, after: int) -> set[bytes] | None:
        """Return the clusters that get a change; ``None`` for all."""
        near, leafs = self._interest.totals(self._account, key)
        total = near + (leafs.total if leafs else 0)
        if not total:
            return self.directed.pop(key, None)
        if total == after and not before:
            domain = key[0].rpartition(b".")[2].partition(b"@")[2]
            api = b"$JS.%b.API.CONSUMER.>" % domain, b""
            if ways := self._interest.totals(self._account, api)[1]:
                self.directed[key] = {b"" if each == NO_CLUSTER else each for each in ways}
        return self.directed.get(key)

    def changed(self, key: Key, source: Source, before: int, after: int) -> None:
        """Send a change of one source to those for which the total has changed."""
        for view in [*self.hubs.values()]:
            self._interest.notify(view, self._account, key, source, before, after)
        isolated, others = self.isolated, self.others
        if key[0].startswith(_FROM_ORIGINS) and (only := self._direct(key, before, after)):
            isolated = {leaf: isolated[leaf] for leaf in isolated if leaf.remote_cluster in only}
            others = {leaf: others[leaf] for leaf in others if leaf.remote_cluster in only}
        reaches_isolated = isolated and not source.is_leaf
        if not (reaches_isolated or others):
            return
        _, queue = key
        near, leafs = self._interest.totals(self._account, key)
        if reaches_isolated and (queue or near == after):
            _send([*isolated.values()], key, near)
        total = near + (leafs.total if leafs else 0)
        # One origin is that of the source, and a view leaves out two at most.
        if leafs and len(leafs) > 3 and not queue:
            return
        _, origin, link = source
        views = [
            view
            for leaf, view in others.items()
            if leaf.link is not link and not (origin and origin == leaf.remote_cluster)
        ]
        if total == after or (queue and not leafs):
            _send(views, key, total)
        elif leafs:
            for view in views:
                if (count := total - view.own(leafs)) == after or queue:
                    _send((view,), key, count)


def _send(views: Iterable[_View], key: Key, count: int) -> None:
    subject, queue = key
    line, last, is_allowed = _line(subject, queue, count), None, False
    for view in views:
        # links with equal permissions share the predicate
        if (may_announce := view.leaf.permissions.may_announce) is not last:
            last, is_allowed = may_announce, may_announce(subject)
        if is_allowed and (queue or subject not in view.fixed):
            view.leaf.send_interest(line)


class LeafPropagation:
    """Sends interest to all leaf nodes and hubs.

    :param interest: the interest of this server.
    :param fixed: returns the subjects of imported services and mappings of an account for a link.
    :param always: subjects that are announced on every connection.
    """

    def __init__(
        self,
        interest: LocalInterest,
        fixed: Callable[[str, LeafLink], Iterable[bytes]],
        always: Iterable[bytes] = (),
    ) -> None:
        self._interest = interest
        self._fixed = fixed
        self._always = tuple(always)
        self._loops: dict[str, bytes] = {}
        self._views: dict[str, dict[LeafLink, _View]] = {}
        self._audiences: dict[str, _Audience] = {}

    def loop_subject(self, account: str) -> bytes:
        """Return the subject that detects loops. Another server announces it only if there is a
        loop."""
        loop = self._loops.get(account)
        if loop is None:
            characters = string.ascii_uppercase + string.digits
            unique = "".join(random.SystemRandom().choices(characters, k=_UNIQUE))
            loop = self._loops[account] = LOOP_PREFIX + unique.encode("ascii")
        return loop

    def join(self, leaf: LeafLink, account: str) -> None:
        """Send all interest in an account, and its changes from now on."""
        view = _View(leaf, self._fixed_subjects(leaf, account))
        self._views.setdefault(account, {})[leaf] = view
        if (audience := self._audiences.get(account)) is None:
            audience = self._audiences[account] = _Audience(self._interest, account)
            self._interest.watchers[account] = audience.changed
        leafs = audience.isolated if leaf.isolated else audience.others
        (audience.hubs if leaf.spoke else leafs)[leaf] = view
        if not self._interest.is_large(account, not leaf.isolated):
            announced = self.announced(leaf, account)
            leaf.send_interest(b"".join(_line(*key, count) for key, count in announced.items()))
            return

        def send(part: list[tuple[Interest, int]]) -> bool:
            if self._views.get(account, {}).get(leaf) is not view:
                return False
            part = [each for each in part if audience.is_for(leaf, each[0][1:])]
            leaf.send_interest(b"".join(view.line(interest, count) for interest, count in part))
            return True

        leaf.send_interest(b"".join(_line(subject, b"", 1) for subject in view.fixed))
        self._interest.announce(account, view, send, leafs=not leaf.isolated)

    def leave(self, leaf: LeafLink, account: str) -> None:
        """Stop sending interest. The router drops the interest of the other server."""
        views = self._views.get(account, {})
        if views.pop(leaf, None) is None:
            return
        audience = self._audiences[account]
        for each in (audience.hubs, audience.isolated, audience.others):
            each.pop(leaf, None)
        if not views:
            del self._views[account], self._audiences[account], self._interest.watchers[account]

    def announced(self, leaf: LeafLink, account: str) -> dict[Key, int]:
        """Return the interest that was sent to the other server, with the number of
        subscriptions."""
        view = self._views.get(account, {}).get(leaf)
        if view is None:
            return {}
        may_announce = leaf.permissions.may_announce
        announced = {key: n for key, n in self._counts(account, view) if may_announce(key[0])}
        for subject in view.fixed:
            announced[subject, b""] = announced.get((subject, b""), 0) + 1
        return announced

    def _counts(self, account: str, view: _View) -> Iterator[tuple[Key, int]]:
        if view.leaf.spoke:
            yield from ((each[1:], count) for each, count in self._interest.of(account, view))
            return
        totals, sees_leafs = self._interest.totals, not view.leaf.isolated
        directed, cluster = self._audiences[account].directed, view.leaf.remote_cluster
        for key in self._interest.keys(account, sees_leafs):
            if key in directed and cluster not in directed[key]:
                continue
            count, leafs = totals(account, key)
            if leafs and sees_leafs:
                count += leafs.total - view.own(leafs)
            if count:
                yield key, count

    def permissions_changed(self, leaf: LeafLink, account: str, before: dict[Key, int]) -> None:
        """Announce or end the interest that is affected by a change of permissions.

        :param before: the result of :meth:`announced` with the old permissions.
        """
        view = self._views.get(account, {}).get(leaf)
        if view is None:
            return
        view.fixed = self._fixed_subjects(leaf, account)
        after = self.announced(leaf, account)
        lines = [_line(*key, 0) for key in before if key not in after]
        lines += [_line(*key, count) for key, count in after.items() if key not in before]
        if lines:
            leaf.send_interest(b"".join(lines))

    def account_changed(self, account: str) -> None:
        """Announce or end interest after services or mappings were added to an account or
        removed."""
        for leaf, view in list(self._views.get(account, {}).items()):
            before, view.fixed = view.fixed, self._fixed_subjects(leaf, account)
            begun = [subject for subject in view.fixed if subject not in before]
            ended = [subject for subject in before if subject not in view.fixed]
            for subject in (*begun, *ended):
                counts = self._interest.counts(account, subject, b"", view)
                if not (counts and leaf.permissions.may_announce(subject)):
                    leaf.send_interest(_line(subject, b"", int(subject in view.fixed)))

    def _fixed_subjects(self, leaf: LeafLink, account: str) -> dict[bytes, None]:
        fixed = [
            subject
            for subject in self._fixed(account, leaf)
            if not leaf.spoke or leaf.permissions.may_announce(subject)
        ]
        return dict.fromkeys([*fixed, *self._always, self.loop_subject(account)])


def _line(subject: bytes, queue: bytes, count: int) -> bytes:
    if count <= 0:
        return b"LS- %b %b\r\n" % (subject, queue) if queue else b"LS- %b\r\n" % subject
    return b"LS+ %b %b %d\r\n" % (subject, queue, count) if queue else b"LS+ %b\r\n" % subject
