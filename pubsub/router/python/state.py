"""The state shared by the modules of this router: its links, its gateways, and the router itself.

:class:`Link` and :class:`Router` declare the fields and methods that other modules use. So these
depend on this module only, and not on :mod:`~pubsub.router.python.link` and
:mod:`~pubsub.router.python.router`, which use them all.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Callable, Sequence
from operator import attrgetter
from typing import TYPE_CHECKING, NamedTuple

from pubsub.interfaces import (
    GatewayNames,
    ILinkHandler,
    IMessageHook,
    IMessageTrace,
    IMessageTracer,
    IPublishGuard,
    IRestriction,
    IServiceTracker,
    ISubjectMapper,
    LinkOptions,
    PeerKind,
    RouterSettings,
    ServerPeer,
    TrafficCounters,
)
from pubsub.router.long_lines import MOST_DISTANT_GROUPS, LongLines
from pubsub.router.python.index import BRIEF, LongMatching
from pubsub.router.python.interned import Interned
from pubsub.router.python.mapping import Mapping
from pubsub.router.python.message import Message
from pubsub.router.python.permissions import AllowedReplies, Decisions
from pubsub.router.python.prefixes import GatewayPrefix, MappedReplies
from pubsub.router.python.random_choice import RandomNumbers
from pubsub.router.python.subscription import RemoteKey, RemoteSubscription, Subscription
from pubsub.router.python.turns import Turns
from pubsub.router.subjects import has_line_break

if TYPE_CHECKING:
    from pubsub.router.header_editors import HeaderEditors
    from pubsub.router.python.account import Account
    from pubsub.router.python.cache import ResultCache
    from pubsub.router.python.index import Entry, Result
    from pubsub.router.python.interfaces import Undelivered
    from pubsub.router.python.mqtt_parser import PythonMqttLink
    from pubsub.steps import Steps

__all__ = ["GatewayMatch", "Gateways", "Link", "Router"]


class Link(ABC):
    """The connection of a peer; :class:`~pubsub.router.python.link.PythonLink` is the only one.

    :ivar capabilities: those of its kind, see :mod:`pubsub.values.links`.
    :ivar home: the account that it belongs to.
    :ivar peer_account: the account that it is for, if its lines do not name accounts.
    :ivar message: the message whose payload has not arrived yet, and in ``message_account`` the
        account that another server has named for it.
    :ivar undelivered: its messages that later turns deliver.
    :ivar waiting: whether it is served in a later turn.
    :ivar remote_subs: the subscriptions of the server at the other end.
    :ivar shadow_accounts: the number of its shadows in each account.
    :ivar mapped_replies: reply subjects that the peer received without their prefix.
    :ivar no_deliveries: whether deliveries have stopped, because the link is closed or its
        subscriptions are being removed.
    :ivar stalled: whether the link was paused for a slow consumer since its last input.
    """

    __slots__ = (
        "allowed_replies", "announce_first_ping", "batch", "capabilities", "cid", "closed",
        "deliver_check", "flushed_msgs", "guard", "handler", "home", "in_bytes", "in_msgs", "kind",
        "last_activity", "last_input", "mapped_replies", "message", "message_account", "mqtt",
        "no_deliveries", "out", "out_bytes", "out_msgs", "output_paused", "peer_account",
        "pending_bytes", "publish_check", "remote_subs", "reports_all", "restriction", "router",
        "sender", "shadow_accounts", "stalled", "stalls", "subs", "subscribe_check", "undelivered",
        "verb", "waiting",
    )  # fmt: skip

    router: Router
    handler: ILinkHandler
    kind: PeerKind
    capabilities: int
    cid: int
    home: Account
    peer_account: Account | None
    #: the cid of the server that was last reported as the sender; ``None`` without reports
    sender: int | None
    #: whether its publishers are reported even if little output is pending
    reports_all: bool
    announce_first_ping: bool
    closed: bool
    no_deliveries: bool
    last_activity: float
    last_input: float
    publish_check: Decisions | None
    subscribe_check: Callable[[bytes, bytes], bool] | None
    deliver_check: Decisions | None
    allowed_replies: AllowedReplies | None
    restriction: IRestriction | None
    guard: IPublishGuard | None
    mapped_replies: MappedReplies | None
    subs: dict[bytes, Subscription]
    remote_subs: dict[RemoteKey, RemoteSubscription]
    shadow_accounts: Counter[Account]
    verb: bytes
    message: Message | None
    message_account: Account | None
    mqtt: PythonMqttLink | None
    undelivered: Undelivered | None
    waiting: bool
    batch: list[tuple[bytes, bytes, bytes, bytes, bytes]]
    pending_bytes: int
    in_msgs: int
    in_bytes: int
    out: list[bytes]
    out_msgs: int
    #: ``out_msgs`` at the last flush, which tells deliveries from other output such as a PING
    flushed_msgs: int
    out_bytes: int
    output_paused: bool
    stalled: bool
    stalls: int

    @property
    @abstractmethod
    def options(self) -> LinkOptions:
        """The options of CONNECT and of the identity."""

    @property
    @abstractmethod
    def peer(self) -> ServerPeer:
        """The description of the server at the other end."""

    @property
    @abstractmethod
    def trace(self) -> bool:
        """Whether to report every line to the handler."""

    @abstractmethod
    def traffic(self) -> TrafficCounters:
        """The messages that it has published and received."""

    @abstractmethod
    def serve(self) -> None:
        """Continue its work for one slice."""

    @abstractmethod
    def advance(self) -> bool:
        """Continue only an interrupted delivery; return whether there was one."""

    @abstractmethod
    def serving_failed(self) -> None:
        """Handle the exception that :meth:`serve` has just raised."""

    @abstractmethod
    def write(self, data: bytes) -> None:
        """Add to the output."""

    @abstractmethod
    def make_dirty(self) -> None:
        """Take part in the next flush."""

    @abstractmethod
    def flush(self) -> None:
        """Write all output."""

    @abstractmethod
    def flush_piece(self) -> bool:
        """Write a part of the output; return whether there is more to write."""

    @abstractmethod
    def subscribe(self, subject: bytes, queue: bytes, sid: bytes) -> bool:
        """Add a subscription; False if the subject is invalid."""

    @abstractmethod
    def unsubscribe(self, sid: bytes, maximum: int = 0) -> None:
        """Remove a subscription, now or after ``maximum`` deliveries."""

    @abstractmethod
    def own_subscriptions(self, home: Account | None = None) -> list[Subscription]:
        """Its subscriptions without shadows; with ``home``, those in this account."""

    @abstractmethod
    def remove(self, sub: Subscription) -> None:
        """Remove a subscription and its shadows, unless it is removed already."""

    @abstractmethod
    def expect_answer(self, reply: bytes) -> None:
        """Permit an answer to a delivered message with that reply subject."""

    @abstractmethod
    def remember_reply(self, reply: bytes) -> bytes:
        """Store a prefixed reply subject; return the subject without the prefix."""

    @abstractmethod
    def request_info(self, detailed: bool, located: bool, service: str) -> bytes:
        """The description of the requester for an imported service."""


class GatewayMatch(NamedTuple):
    """The subscriptions of the cluster behind a gateway for one subject."""

    link: Link
    #: whether some are without a queue group
    plain: bool
    #: the queue groups, in order of subscribing
    queues: tuple[bytes, ...]


class Gateways:
    """The links to other clusters.

    :ivar names: those of this server, ``None`` before gateways are in use.
    :ivar links: the gateways to send to, the nearest first.
    :ivar version: increases when matches may change for another reason than a subscription.
    """

    def __init__(self) -> None:
        self.names: GatewayNames | None = None
        self.links: tuple[Link, ...] = ()
        self.version = 1

    def use(self, names: GatewayNames, links: Sequence[Link]) -> None:
        """Send to these gateways from now on."""
        self.names = names
        self.links = tuple(links)
        self.version += 1

    def match(self, account: Account, subject: bytes) -> tuple[GatewayMatch, ...]:
        """The gateways with subscriptions for ``subject``, in order."""
        cache = self._cache_of(account)
        known = cache.results.get(subject)
        if known is None:
            known = self._by_gateway(account, subject, account.gateway_index.match(subject))
            if account.caching:
                cache.keep(subject, known)
        return known

    def takes_long(self, account: Account, subject: bytes) -> bool:
        """Whether other clusters have so many subscriptions for ``subject`` that a message for them
        has to be delivered in steps."""
        if account.gateway_index.count <= BRIEF or not self.links:
            return False
        known = self.recall(account, subject)
        if known is not None:
            return sum(len(match.queues) for match in known) > BRIEF
        try:
            account.gateway_index.match(subject, BRIEF)
        except LongMatching:
            return True
        return False

    def match_in_steps(self, account: Account, subject: bytes) -> Steps[tuple[GatewayMatch, ...]]:
        """The same as :meth:`match`, in steps."""
        # sending takes long, too, so the slice may end here even if the result is cached
        yield
        known = self.recall(account, subject)
        if known is None:
            version = account.version
            result = yield from account.gateway_index.match_in_steps(subject)
            cache = self._cache_of(account)
            known = self._by_gateway(account, subject, result)
            # After a change, the result may be incomplete for later messages.
            if account.caching and account.version == version:
                cache.keep(subject, known)
        return known

    def _cache_of(self, account: Account) -> ResultCache[tuple[GatewayMatch, ...]]:
        if account.gateway_matches_version != self.version:
            account.gateway_matches.clear()
            account.gateway_matches_version = self.version
        return account.gateway_matches

    def _by_gateway(
        self, account: Account, subject: bytes, result: Result
    ) -> tuple[GatewayMatch, ...]:
        # groups and their members are in order of age
        most = MOST_DISTANT_GROUPS + 1
        grouped = [entry for members in result.groups[:most] for entry in members[:most]]
        grouped.sort(key=attrgetter("serial"))
        if len(grouped) > MOST_DISTANT_GROUPS and self.links:
            del grouped[MOST_DISTANT_GROUPS:]
            router = self.links[0].router
            router.long_lines.report(account.name, subject, router.monotonic())
        found = (
            _match_gateway(link, result.plain, grouped, account, subject) for link in self.links
        )
        return tuple(match for match in found if match.plain or match.queues)

    def recall(self, account: Account, subject: bytes) -> tuple[GatewayMatch, ...] | None:
        """The cached result of :meth:`match`, if any; this calls no code outside the router."""
        if account.gateway_matches_version != self.version:
            return None
        return account.gateway_matches.results.get(subject)

    def is_local_cluster(self, prefix: GatewayPrefix) -> bool:
        """Whether ``prefix`` contains the hash of this cluster."""
        assert self.names is not None
        if prefix.server:
            return prefix.cluster == self.names.cluster
        return prefix.cluster == self.names.old_cluster


def _match_gateway(
    link: Link,
    ungrouped: Sequence[Entry],
    grouped: Sequence[Entry],
    account: Account,
    subject: bytes,
) -> GatewayMatch:
    if link.closed:
        return GatewayMatch(link, False, ())
    queues = dict.fromkeys(entry.queue for entry in grouped if _is_of(link, entry))
    plain = any(_is_of(link, entry) for entry in ungrouped)
    if not plain and link.peer.presumed is not None:
        plain = bool(link.peer.presumed(account.name, subject))
    return GatewayMatch(link, plain, tuple(queues))


def _is_of(link: Link, entry: Entry) -> bool:
    return isinstance(entry, Subscription) and entry.link is link


class Router(ABC):
    """The common state; :class:`~pubsub.router.python.router.PythonRouter` is the only one.

    :ivar clock: seconds since the epoch.
    :ivar monotonic: seconds that never go back.
    :ivar decisions: the cached decisions of a predicate, shared by all links that have it.
    :ivar mappings: the same for the mappers of imported streams.
    :ivar routes: the links to other servers of this cluster.
    :ivar hubs: the links to the hubs of this server.
    :ivar dirty: the links with new output, in the order in which they got it.
    """

    clock: Callable[[], float]
    monotonic: Callable[[], float]
    random: RandomNumbers
    decisions: Interned[Callable[..., bool], Decisions]
    mappings: Interned[ISubjectMapper, Mapping]
    hook: IMessageHook | None
    leaf_hook: IMessageHook | None
    #: when ``become_late`` is due; 0.0 for never
    late_at: float
    become_late: Callable[[], None]
    header_editors: HeaderEditors | None
    #: see ``IRouter.requester``
    current_requester: ILinkHandler | None
    tracker: IServiceTracker | None
    tracer: IMessageTracer | None
    #: the trace of the message that is being delivered, if it has one
    trace: IMessageTrace | None
    empty_account: Account
    routes: dict[Link, None]
    hubs: dict[Link, None]
    gateways: Gateways
    long_lines: LongLines
    turns: Turns
    dirty: list[Link]

    @property
    @abstractmethod
    def settings(self) -> RouterSettings:
        """The options."""

    @property
    @abstractmethod
    def many_dirty(self) -> bool:
        """Whether other links have so much output that the last one would wait long."""

    @abstractmethod
    def peer_changed(self, link: Link) -> None:
        """Update everything that depends on ``link.peer``, which has changed."""

    @abstractmethod
    def detach(self, link: Link) -> None:
        """Remove a closed link."""

    @abstractmethod
    def account_for(self, name: str) -> Account:
        """The account with this name, created if it is new."""

    @abstractmethod
    def known_account(self, name: str) -> Account:
        """The account with this name, else :attr:`empty_account`."""

    @abstractmethod
    def next_serial(self) -> int:
        """The place of a new subscription in the order of all."""

    @abstractmethod
    def notify_change(self, account: str, entry: Entry, change: int) -> None:
        """Notify the subscription listeners of ``change`` more (or less) subscriptions."""

    def drops(self, text: bytes) -> bool:
        """Whether the line or the subjects of a message have a line break; log that."""
        if found := has_line_break(text):
            self.long_lines.report_line_break(text, self.monotonic())
        return found
