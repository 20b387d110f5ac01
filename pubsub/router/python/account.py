"""One account: a subject space of its own, with its subscriptions, links and totals."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator
from itertools import chain, islice
from typing import TYPE_CHECKING, Any

from pubsub.interfaces import (
    IStreamImports,
    ISubjectMapper,
    PeerKind,
    ServiceRoute,
    TrafficCounters,
)
from pubsub.router.python.cache import ResultCache
from pubsub.router.python.index import (
    BRIEF,
    UNLIMITED,
    Entry,
    LongMatching,
    Result,
    SubscriptionIndex,
)
from pubsub.router.python.mapping import Mapping
from pubsub.router.python.prefixes import MappedReplies
from pubsub.router.python.subscription import Forwarder, Subscription
from pubsub.router.subjects import has_wildcard
from pubsub.steps import Steps
from pubsub.values.links import COUNTED, SERVER

if TYPE_CHECKING:
    from pubsub.router.python.interfaces import Undelivered
    from pubsub.router.python.state import GatewayMatch, Link

__all__ = ["Account", "PendingRequest"]

_SERVERS = tuple(kind for kind in PeerKind if kind.capabilities & SERVER)


class PendingRequest:
    """A request that waits for answers.

    :ivar importer: the account of the requester.
    :ivar token: identifies it for the observer of the service; ``None`` after the first answer.
    :ivar since: the time of the request, or of its last answer.
    :ivar exporter: the account that receives the answer, on ``service_reply``.
    :ivar older: an earlier request that waits for an answer on the same reply subject; ``newer`` is
        a later one.
    """

    __slots__ = (
        "exporter", "importer", "newer", "older", "reply", "route", "service_reply", "since",
        "token",
    )  # fmt: skip

    def __init__(
        self, importer: Account, reply: bytes, route: ServiceRoute, token: Any, exporter: Account
    ) -> None:
        self.importer = importer
        self.reply = reply
        self.route = route
        self.token = token
        self.exporter = exporter
        self.since = 0.0
        self.service_reply = b""
        self.older: PendingRequest | None = None
        self.newer: PendingRequest | None = None

    def is_late(self, now: float) -> bool:
        """Whether the time limit for an answer is over."""
        return now - self.since > self.route.threshold


class Account:
    """The state of one account.

    :ivar version: increases whenever a change can make a prepared delivery
        (:mod:`pubsub.router.python.fast_path`) outdated.
    :ivar imports: the streams that the account imports; ``services``: the services.
    :ivar waiting: requests of other accounts to its services, by the reply subject that the service
        received; all these subjects begin with ``reply_prefix``.
    :ivar requests: its unanswered requests to imported services, by reply subject; the last one if
        several share a subject (:mod:`pubsub.router.python.pending_requests`).
    :ivar gateway_index: the subscriptions of other clusters.
    :ivar gateway_matches: the gateways for each subject, cached as long as
        ``gateway_matches_version`` is that of the gateways.
    :ivar gateways_used: whether gateways are in use; then the time of the last subscription is in
        ``last_subscribed``.
    :ivar mapped_replies: reply subjects that the server itself received without their prefix.
    :ivar undelivered: the messages of the server itself that later turns deliver here.
    :ivar users: the accounts that import its services, and the links with it as ``peer_account``.
    """

    __slots__ = (
        "_monotonic",
        "_notify_change",
        "_notify_interest",
        "cache",
        "caching",
        "gateway_index",
        "gateway_matches",
        "gateway_matches_version",
        "gateways_used",
        "hits",
        "imports",
        "inbox",
        "index",
        "last_subscribed",
        "links",
        "mapped_replies",
        "mapping",
        "matches",
        "name",
        "past",
        "reply_prefix",
        "requests",
        "server_traffic",
        "services",
        "traceparent",
        "undelivered",
        "users",
        "version",
        "waiting",
        "wire_name",
    )  # fmt: skip

    def __init__(
        self,
        name: str,
        caching: bool,
        notify_interest: Callable[[str, bytes, bytes, int], None],
        notify_change: Callable[[str, Entry, int], None],
        monotonic: Callable[[], float],
    ) -> None:
        self.name = name
        #: the name in the lines of servers
        self.wire_name = name.encode("utf-8", "surrogateescape")
        #: see IRouter.use_traceparent
        self.traceparent = False
        self.version = 1
        self.index = SubscriptionIndex()
        self.cache: ResultCache[Result] = ResultCache()
        self.gateway_index = SubscriptionIndex()
        self.gateway_matches: ResultCache[tuple[GatewayMatch, ...]] = ResultCache()
        self.gateway_matches_version = 0
        self.gateways_used = False
        self.last_subscribed = -math.inf
        self.mapped_replies: MappedReplies | None = None
        self.undelivered: Undelivered | None = None
        self.users: set[Account | Link] = set()
        self.caching = caching
        self.matches = 0
        self.hits = 0
        self.mapping: Mapping | None = None
        self.imports: IStreamImports | None = None
        self.services: list[Forwarder] = []
        self.reply_prefix = b""
        #: the subscription for the subjects with that prefix
        self.inbox: Forwarder | None = None
        self.waiting: dict[bytes, PendingRequest] = {}
        self.requests: dict[bytes, PendingRequest] = {}
        self._notify_interest = notify_interest
        self._notify_change = notify_change
        self._monotonic = monotonic
        self.links: dict[Link, TrafficCounters] = {}
        #: the traffic of closed clients
        self.past = TrafficCounters(0, 0, 0, 0)
        #: messages and bytes received from other servers, and those sent to them
        self.server_traffic = {
            kind: [0, 0, 0, 0] for kind in PeerKind if kind.capabilities & SERVER
        }

    @property
    def is_system(self) -> bool:
        """Whether this is the account in which only servers use subjects below ``$NRG.``."""
        return self.index.is_system

    @is_system.setter
    def is_system(self, value: bool) -> None:
        self.index.is_system = self.gateway_index.is_system = value

    @property
    def is_used(self) -> bool:
        """Whether it has anything besides figures, caches and its subscription for answers."""
        return bool(
            self.links
            or self.users
            or self.index.count > (self.inbox is not None)
            or self.gateway_index.count
            or self.mapping is not None
            or self.imports is not None
            or self.traceparent
            or self.waiting
            or self.requests
            or self.undelivered is not None
        )

    # --- subscriptions ------------------------------------------------------------------

    def insert(self, entry: Entry) -> None:
        """Add a subscription and notify the listeners."""
        if self.gateways_used and entry.local:
            entry.since = self.last_subscribed = self._monotonic()
        members = self._index_of(entry).insert(entry)
        self._changed(entry)
        self._notify_change(self.name, entry, entry.weight)
        if (members == 1 or entry.queue) and not entry.uncounted:
            self._notify_interest(self.name, entry.subject, entry.queue, members)

    def remove(self, entry: Entry) -> None:
        """Remove a subscription and notify the listeners."""
        entry.active = False
        members = self._index_of(entry).remove(entry)
        self._changed(entry)
        self._notify_change(self.name, entry, -entry.weight)
        if (members == 0 or entry.queue) and not entry.uncounted:
            self._notify_interest(self.name, entry.subject, entry.queue, members)

    def _changed(self, entry: Entry) -> None:
        self.version += 1
        cache: ResultCache[Any] = self.gateway_matches if _is_from_gateway(entry) else self.cache
        if has_wildcard(entry.subject):
            cache.drop_pattern(entry.subject)
        else:
            cache.drop(entry.subject)

    def _index_of(self, entry: Entry) -> SubscriptionIndex:
        return self.gateway_index if _is_from_gateway(entry) else self.index

    def remember_reply(self, reply: bytes) -> bytes:
        """Store a prefixed reply subject; return the subject without the prefix."""
        if self.mapped_replies is None:
            self.mapped_replies = MappedReplies(self._monotonic)
        return self.mapped_replies.remember(reply)

    # --- matching -----------------------------------------------------------------------

    def find(self, subject: bytes, most: int = UNLIMITED) -> Result:
        """The subscriptions for ``subject``; not counted as a match.

        :raises LongMatching: the result is not cached, and takes more work than ``most``.
        """
        result = self.cache.results.get(subject)
        if result is None:
            result = self.index.match(subject, most)
            if self.caching:
                self.cache.keep(subject, result)
        return result

    def find_briefly(self, subject: bytes) -> Result | None:
        """The same; ``None`` if matching takes long."""
        try:
            return self.find(subject, BRIEF)
        except LongMatching:
            return None

    def few_matching(self, subject: bytes, most: int) -> list[Entry] | None:
        """The entries for ``subject``, including all members of queue groups; nothing is cached.

        :return: ``None`` if there are more than ``most``, or if matching takes long.
        """
        try:
            result = self.index.match(subject, max(most, BRIEF))
        except LongMatching:
            return None
        entries = chain(result.plain, chain.from_iterable(result.groups))
        found = list(islice(entries, min(most + 1, UNLIMITED)))
        return found if len(found) <= most else None

    def find_in_steps(self, subject: bytes) -> Steps[Result]:
        """The subscriptions for a subject whose matching takes long."""
        version = self.version
        result = yield from self.index.match_in_steps(subject)
        # After a change, the result may be incomplete for later messages.
        if self.caching and self.version == version:
            self.cache.keep(subject, result)
        return result

    def match(self, subject: bytes, most: int = UNLIMITED) -> Result:
        """The same as :meth:`find`, but counted as a match."""
        self.matches += 1
        self.hits += subject in self.cache.results
        return self.find(subject, most)

    def set_caching(self, caching: bool) -> None:
        """Switch the cache of match results on or off."""
        self.version += 1
        self.caching = caching
        if not caching:
            self.cache.clear()
            self.gateway_matches.clear()

    def set_mapper(self, mapper: ISubjectMapper | None) -> None:
        """Replace the mapper, and remove the cached results of the old one."""
        self.version += 1
        self.mapping = Mapping(mapper) if mapper is not None else None

    # --- links and totals ---------------------------------------------------------------

    def add_link(self, link: Link) -> None:
        """Add a link whose peer now belongs to this account."""
        self.links[link] = link.traffic()

    def remove_link(self, link: Link) -> None:
        """Remove a link, but keep its traffic in the account's totals."""
        self.version += 1
        done = _difference(link.traffic(), self.links.pop(link))
        if link.capabilities & COUNTED:
            self.past = _sum(self.past, done)

    def counters(self) -> TrafficCounters:
        """The traffic of its clients, including closed ones."""
        total = self.past
        for done in self._traffic():
            total = _sum(total, done)
        return total

    def add_figures(self, other: Account) -> None:
        """Add the totals of an account that is removed."""
        self.past = _sum(self.past, other.past)
        self.matches += other.matches
        self.hits += other.hits
        self.index.inserts += other.index.inserts
        self.index.removes += other.index.removes

    def _traffic(self) -> Iterator[TrafficCounters]:
        for link, before in self.links.items():
            if link.capabilities & COUNTED:
                yield _difference(link.traffic(), before)


def _is_from_gateway(entry: Entry) -> bool:
    return isinstance(entry, Subscription) and entry.link.kind == PeerKind.GATEWAY


def _sum(one: TrafficCounters, other: TrafficCounters) -> TrafficCounters:
    return TrafficCounters(*(a + b for a, b in zip(one, other, strict=True)))


def _difference(one: TrafficCounters, other: TrafficCounters) -> TrafficCounters:
    return TrafficCounters(*(a - b for a, b in zip(one, other, strict=True)))
