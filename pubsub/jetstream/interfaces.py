"""The interfaces between accounts, streams and consumers."""

from __future__ import annotations

from collections.abc import Hashable
from typing import TYPE_CHECKING, Protocol

from zope.interface import Attribute, Interface

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
    from typing import Any, TypeAlias
    from weakref import WeakSet

    from twisted.internet.defer import Deferred

    from pubsub.consensus.interfaces import IGroup
    from pubsub.interfaces import IStreamHook
    from pubsub.jetstream.streams.config import StreamConfig
    from pubsub.jetstream.streams.memory_budget import MemoryRoom
    from pubsub.router.internal import Entrance
    from pubsub.steps import Steps

    #: ``StreamInfo`` of several streams, and the names of those whose servers did not answer.
    StreamInfos: TypeAlias = "tuple[Sequence[dict[str, Any]], Sequence[str]]"
    #: ``(sender, subject, payload)``: ``None`` unless a request may have waited through a freeze of
    #: this server; then the answer that refuses it, or ``b""`` if it may run.
    LateRefusal: TypeAlias = "Callable[[object, bytes, bytes], bytes | None]"

__all__ = [
    "CHANGE_HANDOVER",
    "META",
    "CatalogParts",
    "ChangeHandover",
    "IAdvisories",
    "IReplication",
    "IStreamAccount",
    "IStreamCatalog",
    "IStreamObserver",
    "IStreamReader",
    "IStreamService",
    "InterestObserver",
    "LinkFlush",
]

#: Stands for the meta group where a stream has its account and name.
META = "", ""
#: Begins the requests of :class:`ChangeHandover` between the replicas of a group.
CHANGE_HANDOVER = b"changes "


class InterestObserver(Hashable, Protocol):
    """Depends on the subscriptions to a subject."""

    def interest_changed(self, change: int) -> None:
        """The subject has more subscriptions, or fewer if ``change`` is negative."""


class CatalogParts(Protocol):
    """How the streams are divided among servers: into shards, or by the keys of the servers."""

    @property
    def database(self) -> str:
        """Identifies the catalog."""

    def own_parts(self) -> Collection[int]:
        """The numbers of the parts that this server has."""

    def other_parts(self) -> Collection[int]:
        """Those whose servers are expected to answer."""


class Markers(Protocol):
    """See :mod:`pubsub.cluster.routes.markers`."""

    watchers: dict[bytes, Callable[[object], object]]

    def send(self, token: bytes) -> None:
        """Let each server of the cluster write a marker to all its routes."""


class RelayedMarkers(Protocol):
    """See :mod:`pubsub.cluster.relay`."""

    watchers: dict[bytes, Callable[[Any, bytes, bytes], object]]
    fences: WeakSet[HubFence]


class HubFence(Protocol):
    """A fence that may be older than a connection to a hub."""

    def extend(self, hub: SourceConnection, request: FencedSource) -> Callable[[], object] | None:
        """Adopt the request on a new connection, if necessary; return what its changes call."""


class FencedSource(Protocol):
    """One fence on one connection; see :mod:`pubsub.cluster.fences`."""

    #: whether the other server has answered, and whether the messages that arrive now may be older
    has_pong: bool
    is_late: bool

    @property
    def is_open(self) -> bool:
        """Whether that server, or one behind it, may still deliver older messages."""


class SourceConnection(Protocol):
    """A connection to a server that can send one message to several servers of this cluster."""

    #: whether the last round trip has given up on a server behind the other one
    has_silent_source: bool

    @property
    def link(self) -> object:
        """``None`` when the connection has ended."""

    @property
    def hub_key(self) -> object:
        """The same for all connections to one cluster of hubs, until they end; otherwise false."""

    def synchronize(self) -> Deferred[None]:
        """Send a PING; the Deferred fires at its PONG, in order with the messages."""

    def fence(self, changed: Callable[[], object], *, is_far: bool) -> FencedSource:
        """Begin to tell older messages from newer ones, also behind a hub.

        :param changed: called when the result has changed.
        :param is_far: also behind the gateways of the other server.
        """


class LinkFlush(Protocol):
    """Tells when other servers know the subscriptions that this one has made, or are too slow."""

    def routes(self, account: str) -> Deferred[Any]:
        """Wait for the servers of this cluster."""

    def gateways(self) -> Deferred[Any]:
        """Wait for the servers of other clusters that have a gateway to this one."""

    def behind_hubs(self) -> Deferred[Any]:
        """Wait for the hubs, and the servers that send through them."""

    def everywhere(
        self, token: bytes = b"", *, is_far: bool = False, marks: bool = False
    ) -> Deferred[tuple[bool, bool]]:
        """Wait longer, and for all that choose a receiver in this cluster: its servers and hubs;
        with ``is_far``, other clusters too.

        :param token: asks for its markers of the :attr:`relay`; ``marks`` has them written now.
        :return: whether all have answered in time, and whether all can write such markers.
        """

    def sources(self, *, is_far: bool) -> Collection[SourceConnection]:
        """The connections on which that makes its round trip."""

    def complete_deliveries(self) -> None:
        """Complete the deliveries that the router has interrupted. A stream and a buffer may change
        places only between two messages."""

    def distance(self) -> float:
        """The seconds of a round trip to the farthest server of this cluster or another one."""

    def hubs(self) -> Collection[object]:
        """The connections of this server to hubs."""

    @property
    def relay(self) -> RelayedMarkers:
        """Has the markers of hubs and other clusters."""

    @property
    def markers(self) -> Markers:
        """Those of the routes."""

    def conceal(self, account: str, subject: bytes, queue: bytes) -> None:
        """Tell them already that a subscription of JetStream ends; it gets what is on its way."""


class ChangeHandover(Protocol):
    """See :mod:`pubsub.jetstream.routing.change_handover`. A key is a stream's, or ``META``."""

    def hand_over(
        self,
        key: tuple[str, str],
        group: IGroup,
        servers: Collection[int],
        transfer: Callable[[], Awaitable[bool]],
    ) -> Deferred[bool]:
        """Prepare the servers that may lead next, and call ``transfer``; return its result."""

    def answer(
        self, key: tuple[str, str], group: IGroup, server: int, request: bytes
    ) -> Deferred[bytes]:
        """Answer a request of the old leader, or of its successor."""

    def promoted(self, key: tuple[str, str], group: IGroup) -> None:
        """Note that this server leads from now on, and has its fence."""


class IAdvisories(Interface):
    """Publishes events of streams and consumers."""

    def is_wanted(subject: str) -> bool:
        """Whether an advisory with this subject has subscriptions; see :meth:`publish`."""

    def publish(kind: str, subject: str, fields: Mapping[str, Any]) -> None:
        """Publish an advisory if its subject has subscriptions.

        :param kind: the last part of the event type: ``"stream_action"``.
        :param subject: the last part of the event subject: ``"STREAM.CREATED.ORDERS"``.
        """


class IReplication(Interface):
    """What a running stream needs from its group, while this server leads that."""

    is_congested = Attribute("bool: whether messages have to wait, as too many are uncommitted")

    def drained() -> Steps[None]:
        """Wait until the stream is not congested any more."""

    def confirm(done: Callable[[], object]) -> None:
        """Call ``done`` when a quorum has confirmed this leader after the call, which may be
        before earlier commits end. Otherwise there is no call."""

    def describe() -> dict[str, Any]:
        """``ClusterInfo``, as answers contain it."""

    def memory_room(size: int, with_reserve: bool) -> MemoryRoom:
        """The least room in the other replicas' memory budgets; the stream takes ``size`` here."""

    def consumer_added(name: str) -> None:
        """Announce the leader of a new consumer."""


class IStreamService(Interface):
    """A part of the server that keeps its state in a stream, and runs wherever that runs."""

    listens_later = Attribute("bool: it calls ``HostedStream.listening`` when it has subscribed")
    problem = Attribute("str: why it does not work, for the operator; '' if it does")

    def start() -> None:
        """Begin: the stream has started."""

    def entrances() -> Sequence[Entrance]:
        """Its subscriptions that move with the stream."""

    def drained() -> Steps[None]:
        """Answer all that has arrived there, in steps. Only :meth:`stop` may follow."""

    def revert() -> None:
        """The store has lost changes, and has undone them."""

    def stop() -> None:
        """End: the stream stops on this server, or is deleted."""


class IStreamAccount(Interface):
    """The services that an account provides to its streams."""

    name = Attribute("str: the name of the account")
    server_name = Attribute("str: the name of this server")
    cluster = Attribute("str | None: the name of its cluster, if JetStream is clustered")
    level = Attribute("int: that of the cluster, or else of this release; see pubsub.values.levels")
    domain = Attribute("str: the domain of the server, '' without one")
    scope = Attribute("str: domain and account in subjects: 'hub.szMpdrwD', '_.szMpdrwD'")
    namesakes = Attribute("Namesakes: whether other domains may have consumers of the same names")
    subscribers = Attribute("Subscribers: tells those of consumers from catch-all subscriptions")
    limits = Attribute("JetStreamLimits")
    denied = Attribute("int: the requests that grants have denied")
    slices = Attribute("Slices: runs long work in steps")
    clock = Attribute("IReactorTime")
    server_limits = Attribute("ServerLimits")
    max_pending = Attribute("int: the unsent bytes above which this server disconnects a client")
    overloads = Attribute("Overloads | None: counts what full queues refuse")
    rejections = Attribute("LimitRejections: reports that a limit has rejected a client")
    faults = Attribute("RateLimitedLog: limits the log lines about all streams of the server")
    advisories = Attribute("IAdvisories")
    homes = Attribute("IStreamCatalog")
    streams = Attribute("Container[str]: the names of the streams that run on this server")
    client = Attribute("IInternalClient: subscribes and publishes in the account")
    clock_watch = Attribute("ClockWatch: that of the server")
    failed = Attribute("set[str]: the names of the streams in which a commit or dead letter failed")
    open_batches = Attribute("OpenBatches: those of all streams of the server")
    memory = Attribute("MemoryBudget: that of the server")

    def requester() -> object:
        """The handler of the link whose message the account's client is receiving."""

    def has_stream(name: str) -> bool:
        """Whether this server or another has a stream."""

    def selecting(subject: str) -> set[str]:
        """The names of the streams that can store a message with a subject."""

    def check_space(storage: str, size: int, replicas: int = 1) -> None:
        """Check that a stream with so many replicas may store ``size`` more bytes.

        :raises pubsub.jetstream.errors.ApiError: a limit would be exceeded.
        """

    def hook() -> IStreamHook | None:
        """The hook that checks messages before they are stored, ``None`` if there is none."""

    def is_within_limits(storage: str, replicas: int, excess: float) -> bool:
        """Whether the disk has room, and no limit is exceeded by more than this share of it."""

    def free_space(storage: str, replicas: int = 1) -> int:
        """The size of the largest message that :meth:`check_space` accepts."""

    def stored(storage: str, size: int, replicas: int = 1) -> None:
        """Count ``size`` more stored bytes; a negative number for fewer."""


class IStreamCatalog(Interface):
    """All streams of an account, also those on other servers with the same catalog.

    The methods that return :data:`~pubsub.steps.Steps` may wait for the database or other servers.
    They raise :class:`~pubsub.jetstream.errors.ApiError` if these do not answer.
    """

    refreshes = Attribute("int: the number of reads that :meth:`refresh` has begun")

    def refresh(since: int | None = None) -> Steps[None]:
        """Read the latest changes of other servers, before :meth:`find`.

        :param since: the value of ``refreshes`` when a request arrived. Any read that began later
            serves it, so the requests in a queue share one. With -1, what is known is enough.
        """

    def find(stream: str) -> StreamConfig | None:
        """Return the configuration of a stream on another server; ``None`` if there is none."""

    def names(subject: str, since: int | None = None) -> Steps[Sequence[str]]:
        """Return the sorted names of all streams, or of those that can store a message with a
        subject.

        :param subject: ``""`` for all streams.
        :param since: see :meth:`refresh`.
        """

    def infos(names: Sequence[str]) -> Steps[StreamInfos]:
        """Describe streams."""

    def alternates(stream: str, cluster: str | None) -> Sequence[dict[str, str]]:
        """Return a stream and its mirrors with their clusters, if it has any.

        :param cluster: that of the client, whose streams come first.
        """

    def reasons(names: Sequence[str]) -> dict[str, str]:
        """Return why streams are offline, for those of the names for which that is known."""

    def totals() -> Steps[dict[str, int]]:
        """Return the numbers of ``$JS.API.INFO`` for all streams."""


class IStreamObserver(Interface):
    """The position of a consumer, which its stream notifies of removed messages."""

    needs_subjects = Attribute("bool: whether ``removing`` may call its argument ``subjects``")

    def removed(seq: int, subject: bytes) -> None:
        """A message was removed."""

    def removing(
        seqs: Sequence[int], subjects: Callable[[], Mapping[bytes, Sequence[int]]]
    ) -> None:
        """These messages, which are in the order of the stream, are being removed. The store may or
        may not have them any more.

        :param subjects: returns their sequences by their subjects.
        """

    def purged() -> None:
        """All messages but a few were removed."""

    def reverted() -> None:
        """The store has lost changes: removed messages may exist again."""


class IStreamReader(Interface):
    """A consumer, which its stream notifies of changes."""

    config = Attribute("ConsumerConfig: the current configuration")

    def added() -> bool:
        """More messages can be delivered now; return False to be called again in another step."""

    def removed(seqs: Sequence[int], reason: str) -> None:
        """Messages were removed.

        :param reason: published in an advisory for each one that was not acknowledged yet; ``""``
            for no advisories.
        """

    def purged() -> Steps[None]:
        """Forget the missing messages in steps, after all but a few were removed."""

    def reverted() -> None:
        """The store has lost changes: removed messages may exist again."""

    def needs(seq: int, subject: bytes) -> bool:
        """Whether the stream has to keep the message for this consumer."""

    def first_unread() -> int:
        """The consumer needs all messages from this sequence on that its filters select."""
