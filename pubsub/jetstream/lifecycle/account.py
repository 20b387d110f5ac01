"""Starts and stops the streams of one account on this server, and gives them its services."""

from __future__ import annotations

from bisect import bisect_left, insort
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import Deferred, gatherResults
from twisted.logger import Logger
from zope.interface import implementer

from pubsub.connection.limit_rejections import LimitRejections
from pubsub.health.conditions import (
    DEAD_LETTERS_BLOCKED,
    LIMIT_REACHED,
    PART_FAILED,
    STORE_FAULT,
    RecentProblems,
)
from pubsub.health.overloads import Overloads
from pubsub.jetstream import errors
from pubsub.jetstream.claims import SubjectClaims
from pubsub.jetstream.consumers.inbox import ConsumerInbox
from pubsub.jetstream.consumers.namesakes import Namesakes
from pubsub.jetstream.consumers.subjects import scope_of
from pubsub.jetstream.errors import ApiError, OutcomeUnknown
from pubsub.jetstream.interest import InterestObservers
from pubsub.jetstream.interfaces import IStreamAccount
from pubsub.jetstream.lifecycle.consumers import AccountConsumers
from pubsub.jetstream.lifecycle.host import HostedStream
from pubsub.jetstream.lifecycle.late_drops import LateDrops
from pubsub.jetstream.lifecycle.unserved import UnservedStreams
from pubsub.jetstream.limits import API_LEVEL
from pubsub.jetstream.origins.held import BlockedOrigins
from pubsub.jetstream.origins.stream import StreamOrigins
from pubsub.jetstream.service_rules import stored_conflict
from pubsub.jetstream.streams.config import ASYNC, StreamConfig
from pubsub.jetstream.streams.quota_rule import shared_prefix
from pubsub.jetstream.streams.stream import Stream
from pubsub.jetstream.streams.subject_pages import SubjectPages
from pubsub.jetstream.subscribers import Subscribers
from pubsub.jetstream.usage import (
    UNLIMITED,
    AccountUsage,
    Usage,
    check_tier,
    count_reserved,
    release,
)
from pubsub.plugin_support.objects import check_stored
from pubsub.router.internal import MessageSink
from pubsub.runtime.slots import Slotted
from pubsub.steps import complete
from pubsub.store_interfaces import (
    IAsyncStore,
    ICompressingStore,
    IReservingStore,
    IStreamStore,
    StoreFailed,
)
from pubsub.values.levels import LEVEL
from pubsub.wire.gojson import decode_plain

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime

    from pubsub.connection.rate_limited_log import RateLimitedLog
    from pubsub.interfaces import IInternalClient, ILinkHandler, IRouter, IStreamHook
    from pubsub.jetstream.clock_watch import ClockWatch
    from pubsub.jetstream.interfaces import IAdvisories, IStreamService
    from pubsub.jetstream.lifecycle.fence import Fence
    from pubsub.jetstream.lifecycle.interfaces import IStreamHomes
    from pubsub.jetstream.limits import ServerLimits
    from pubsub.steps import Slices, Steps
    from pubsub.store_interfaces import IStore, StoreProblem
    from pubsub.values.jetstream import JetStreamLimits

    #: returns the service of a stream, if it has one
    CreateService = Callable[["JetStreamAccount", HostedStream], IStreamService | None]
    #: see :meth:`pubsub.declared.part.DeclaredStreams.reserved`
    FindReserved = Callable[[str, str, bool], Mapping[str, dict[str, Any]]]

__all__ = ["JetStreamAccount"]


@implementer(IStreamAccount)
class JetStreamAccount(metaclass=Slotted):
    """JetStream in one account: its streams and consumers.

    :param client: subscribes and publishes in the account.
    :param stores: the message stores by the value of ``storage``.
    :param server: the storage that all accounts use together.
    :param now: returns the time in nanoseconds since 1970.
    :param defer_to_thread: Twisted's ``deferToThread``.
    :param hook: returns the current message hook, ``None`` if there is none.
    :param slices: runs long work in steps.
    :param faults: limits the log lines about all streams of the server.
    :param homes: returns the object that decides which server has each stream.
    :ivar in_handover: the streams that move from this server, or to it.
    """

    _log = Logger()

    def __init__(
        self,
        name: str,
        server_name: str,
        domain: str,
        limits: JetStreamLimits,
        server_limits: ServerLimits,
        stores: Mapping[str, IStore],
        server: Usage,
        router: IRouter,
        client: IInternalClient,
        advisories: IAdvisories,
        clock: IReactorTime,
        now: Callable[[], int],
        defer_to_thread: Callable[..., Deferred[Any]],
        hook: Callable[[], IStreamHook | None],
        slices: Slices,
        faults: RateLimitedLog,
        clock_watch: ClockWatch,
        homes: Callable[[JetStreamAccount], IStreamHomes],
    ) -> None:
        self.name, self.server_name, self.defer_to_thread = name, server_name, defer_to_thread
        #: the name of this server's cluster if JetStream is clustered; else ``None``
        self.cluster: str | None = None
        #: returns that name in any case; a leaf node without a cluster is one by itself
        self.cluster_name: Callable[[], str] = str
        self.level: int = LEVEL
        #: requests to the API; the denied ones are those of restricted users
        self.requests = self.refused = self.denied = 0
        self.late_drops = LateDrops(clock.seconds)
        self.failed_handovers = RecentProblems(clock.seconds)
        #: the number of restores that are under way
        self.restores = 0
        self.domain, self.scope = domain, scope_of(domain, name)
        self.namesakes = Namesakes(domain)
        self.subscribers = Subscribers(router, clock)
        self.limits, self.server_limits = limits, server_limits
        self.client, self.now, self.stores = client, now, stores
        self._hook, self._router = hook, router
        self.slices, self.faults = slices, faults
        self.clock, self.clock_watch = clock, clock_watch
        self.usage = AccountUsage(limits)
        self.overloads: Overloads | None = None
        self.rejections = LimitRejections(clock.seconds)
        self.streams: dict[str, HostedStream] = {}
        #: their sorted names, and the number of their consumers by whether lists include them
        self.names: list[str] = []
        self.consumer_counts: Counter[bool] = Counter()
        #: its streams that do not run; their names are taken
        self.unserved = UnservedStreams(server)
        #: whether the account has lost JetStream; it gets another object if it has it again
        self.is_suspended = False
        self.subjects = SubjectClaims()
        #: push consumers by their deliver subject, and the readers of mirrors and sources by the
        #: subject of their requests
        self.interest = InterestObservers(slices)
        self.blocked_origins = BlockedOrigins()
        self.create_service: CreateService = lambda account, hosted: None
        #: Returns the fence for an unreplicated stream that starts, if JetStream is clustered.
        self.fence: Callable[[str], Fence | None] = lambda stream: None
        self.reserved: FindReserved = lambda account, stream, is_protected: {}
        #: called with the name of a stream that has begun or ceased to run here, or was updated
        self.stream_changed: Callable[[str], object] = len
        #: the streams that have had a service
        self.serviced: set[str] = set()
        self.failed: set[str] = set()
        self.in_handover: set[str] = set()
        #: A full disk has to refuse messages before they are stored: they would fail the commit of
        #: the purge or the acknowledgements that make room.
        self._is_full: dict[str, Callable[[], bool]] = {
            storage: store.is_full
            for storage, store in stores.items()
            if IReservingStore.providedBy(store)
        }
        self.server_usage = server
        self.subject_pages = SubjectPages(clock, slices)
        self.open_batches, self.memory = server.open_batches, server.memory
        self._inbox = ConsumerInbox(router, name, clock, slices)
        self.advisories = advisories
        self.homes = homes(self)
        self.consumers = AccountConsumers(self, self.homes, self.interest)

    def requester(self) -> ILinkHandler | None:
        """The handler of the link that sent the current request."""
        return self._router.requester()

    @property
    def max_pending(self) -> int:
        """The unsent bytes above which this server disconnects a client."""
        return int(self._router.settings.max_pending)

    def is_subscribed(self, subject: bytes) -> bool:
        """Whether there is a subscription to exactly that subject, or very many that match it."""
        found = self._router.few_matching(self.name, subject, most=256)
        return found is None or any(each.subject == subject for each in found)

    def change_limits(self, limits: JetStreamLimits) -> None:
        """Apply new limits to later requests. Existing streams and consumers are kept."""
        self.limits = limits
        self.usage.change_limits(limits)

    def problems(self) -> Iterator[StoreProblem]:
        """What ``/healthz`` shows about the streams that run here."""
        yield from self.blocked_origins.problems(self.name)
        for hosted in filter(None, map(self.streams.get, self.serviced | self.failed)):
            stream = hosted.stream
            text = hosted.service.problem if hosted.service is not None else ""
            condition = STORE_FAULT if stream.problem and not text else PART_FAILED
            if text := text or stream.problem or stored_conflict(stream.config):
                yield condition.problem(text, self.name, stream.name)
            for consumer in hosted.consumers.values():
                if text := consumer.dead_letters.problem():
                    text = f"consumer {consumer.name}: {text}"
                    yield DEAD_LETTERS_BLOCKED.problem(text, self.name, stream.name)
                if (keys := consumer.sender.keys) is not None and (text := keys.problem()):
                    text = f"consumer {consumer.name}: {text}"
                    yield LIMIT_REACHED.problem(text, self.name, stream.name)

    # methods for streams (IStreamAccount)

    def check_space(self, storage: str, size: int, replicas: int = 1) -> None:
        """Check that a stream with so many replicas may store ``size`` more bytes.

        :raises ApiError: the server or the account has reached its limit.
        """
        check_tier(self.limits, replicas)
        is_full = self._is_full.get(storage)
        if is_full is not None and is_full():
            raise ApiError(errors.INSUFFICIENT_RESOURCES)
        # Both texts begin like those of nats-server, which alerts may match.
        if size > self.server_usage.free_space(storage):
            text = (
                f"JetStream {storage} resource limits exceeded for server; purge streams, or raise"
                f" max_{storage}_store and reload"
            )
            self.rejections.report("server_storage", text, self.name, warns=True)
            raise ApiError(errors.INSUFFICIENT_RESOURCES)
        if size > self.usage.free_space(storage, replicas):
            text = (
                f'JetStream {storage} resource limits exceeded for account: "{self.name}"; purge'
                " its streams, or raise its storage limit"
            )
            self.rejections.report("account_storage", text, self.name, warns=True)
            raise ApiError(errors.ACCOUNT_RESOURCES_EXCEEDED)

    def hook(self) -> IStreamHook | None:
        """The hook that checks messages before they are stored, ``None`` if there is none."""
        return self._hook()

    def free_space(self, storage: str, replicas: int = 1) -> int:
        """The size of the largest message that :meth:`check_space` accepts."""
        if storage in self._is_full and self._is_full[storage]():
            return -UNLIMITED
        return min(self.usage.free_space(storage, replicas), self.server_usage.free_space(storage))

    def is_within_limits(self, storage: str, replicas: int, excess: float) -> bool:
        """Whether the disk has room, and no limit is exceeded by more than this share of it."""
        if storage in self._is_full and self._is_full[storage]():
            return False
        server, own = self.server_usage, self.usage
        return server.free_space(storage) > -excess * server.most[storage] and own.free_space(
            storage, replicas
        ) > -excess * own.capacity(storage, replicas)

    def stored(self, storage: str, size: int, replicas: int = 1) -> None:
        """Count ``size`` more stored bytes of a stream with so many replicas."""
        self.usage.stored[storage] += size
        self.server_usage.stored[storage] += size
        if replicas > 1:
            self.usage.replicated[replicas].stored[storage] += size

    # streams

    def has_stream(self, name: str) -> bool:
        """Whether this server or another has a stream."""
        return self.config_of(name) is not None

    def config_of(self, name: str) -> StreamConfig | None:
        """The configuration of a stream on any server, ``None`` if there is none of that name."""
        hosted = self.streams.get(name)
        return hosted.stream.config if hosted is not None else self.homes.find(name)

    def find(self, name: str) -> HostedStream:
        """The stream of this name.

        :raises ApiError: there is no such stream, it is offline, or another server has it now.
        """
        hosted = self.streams.get(name)
        if hosted is None:
            self.unserved.check(name)
            self.homes.check_owner(name)
            raise ApiError(errors.STREAM_NOT_FOUND)
        return hosted

    @property
    def stream_count(self) -> int:
        """The number of streams on this server, including those that are offline."""
        return len(self.streams) + len(self.unserved)

    def apply_compression(self, config: StreamConfig, store: IStreamStore) -> None:
        """Let a store compress a stream or not, if it can."""
        stores = self.stores[config.storage]
        if ICompressingStore.providedBy(stores):
            stores.compress(store, config.compression != "none")

    def _warn_of_shared_prefix(self, config: StreamConfig) -> None:
        """Log a quota that lets one user displace or lock out all others."""
        if text := shared_prefix(config):
            line = "Stream {account} > {stream}: {text}"
            self._log.warn(line, account=self.name, stream=config.name, text=text)

    def _defer_syncs(self, config: StreamConfig, store: IStreamStore) -> None:
        """Let an async stream acknowledge before the sync, and log whether it does."""
        stores = self.stores[config.storage]
        if IAsyncStore.providedBy(stores):
            stores.defer_syncs(store)
            effect = "a power failure can lose its latest acknowledged messages"
        else:
            # Refusing the stream would break programs and backups that work with earlier releases.
            effect = "that has no effect in this store, which syncs all streams alike"
        text = "Stream {account} > {stream} has persist_mode async: {effect}"
        self._log.warn(text, account=self.name, stream=config.name, effect=effect)

    def create_store(self, config: StreamConfig, record: bytes, first_seq: int) -> IStreamStore:
        """Create the store of a stream that does not accept messages yet.

        :param record: the encoded configuration.
        :raises ApiError: the store could not be created.
        """
        self.check_enabled()
        try:
            store: IStreamStore = self.stores[config.storage].create(
                self.name, config.name, record, self.now(), first_seq
            )
            check_stored(store, IStreamStore)
        except StoreFailed as error:
            raise ApiError(errors.STREAM_CREATE, error) from None
        return store

    def check_enabled(self) -> None:
        """Requests that began before the account lost JetStream must not create streams."""
        if self.is_suspended:
            raise ApiError(errors.NOT_ENABLED_FOR_ACCOUNT)

    def host(self, config: StreamConfig, store: IStreamStore) -> HostedStream:
        """Add a stream that does not accept messages yet."""
        self.apply_compression(config, store)
        self._warn_of_shared_prefix(config)
        if config.persist_mode == ASYNC:
            self._defer_syncs(config, store)
        stream = Stream(config, store, self, self.client, self.clock, self.now)
        with stream.context.closed_on_error():
            hosted = self._hosted(stream)
        if hosted.service is not None:
            self.serviced.add(config.name)
        self.streams[config.name] = hosted
        insort(self.names, config.name)
        self.stream_changed(config.name)
        return hosted

    def _hosted(self, stream: Stream) -> HostedStream:
        make_sink = partial(MessageSink, self._router, self.name, self.clock, self.slices)
        sink = make_sink(stream.context.notices.paced(stream.receive), stream.traces.watch)
        origins = StreamOrigins(stream, self.client, make_sink, self.interest, self.blocked_origins)
        hosted = HostedStream(stream, self.client, sink, self._inbox, self.advisories, origins)
        assert stream.name not in self.streams
        # The commits that have failed with this one end first.
        stream.on_stale = partial(self.clock.callLater, 0, self._stop_stale, hosted)
        hosted.counts = self.consumer_counts
        hosted.service = self.create_service(self, hosted)
        return hosted

    def _remove(self, name: str) -> HostedStream:
        hosted = self.streams.pop(name)
        self.stream_changed(name)
        self.failed.discard(name)
        del self.names[bisect_left(self.names, name)]
        listed = len(hosted.listed_consumers)
        hosted.counts = Counter({True: listed, False: len(hosted.consumers) - listed})
        self.consumer_counts.subtract(hosted.counts)
        return hosted

    def selecting(self, subject: str) -> set[str]:
        """The names of the streams that can store a message with a subject."""
        return self.subjects.selecting(subject)

    def recover(self, store: IStreamStore, *, is_new: bool = False) -> HostedStream:
        """Start a stream whose messages are already in a store. Call :meth:`resume` after it.

        :param is_new: it was restored, so no other server has counted its bytes.
        :raises ApiError: the configuration of the stream cannot be read.
        """
        config = StreamConfig.from_json(decode_plain(store.config), unknown=lambda name: None)
        _check_stored(config, store.name)
        hosted = self.host(config, store)
        count_reserved(self.homes.usages, config)
        if not is_new:
            self.usage.take_over(config, store.size)
        return hosted

    def resume(self, hosted: HostedStream) -> Steps[None]:
        """Start the consumers of a recovered stream, and subscribe to its subjects, in steps.

        :raises ApiError: the configuration of a consumer cannot be read.
        """
        config = hosted.stream.config
        yield from self.subjects.add(config.name, config.subjects)
        yield from hosted.resume(self.consumers.resume(hosted))

    def start(self, store: IStreamStore) -> Deferred[None]:
        """Recover and resume an unreplicated stream, see :meth:`HostedStream.start`.

        :raises ApiError: the configuration of the stream or of a consumer cannot be read.
        """
        hosted = self.recover(store)
        hosted.fence = self.fence(hosted.stream.name)
        complete(self.subjects.add(hosted.stream.name, hosted.stream.config.subjects))
        return hosted.start(self.consumers.resume(hosted))

    def delete_stream(self, name: str) -> Steps[Deferred[None]]:
        """Delete this server's copy of a stream; the Deferred fires when its messages are gone.

        :raises ApiError: no stream of that name runs here.
        """
        hosted = self.find(name)
        yield from self.end_stream(hosted)
        return hosted.stream.destroy()

    def end_stream(self, hosted: HostedStream) -> Steps[None]:
        """End a stream and its consumers in steps, before its store is deleted."""
        name = hosted.stream.name
        yield from self.consumers.delete_all(hosted)
        yield from hosted.leave()
        yield from hosted.stream.forget_ids()
        yield from self.subjects.release(name, hosted.stream.config.subjects)
        self._remove(name)
        hosted.destroy()
        release(self.homes.usages, hosted.stream.config)

    def advise(self, subject: str, action: str, stream: str) -> None:
        """Publish that a stream was created, updated or deleted."""
        fields = {"stream": stream, "action": action}
        self.advisories.publish("stream_action", f"STREAM.{subject}.{stream}", fields)

    # shutdown

    def close(self) -> Sequence[Deferred[None]]:
        """Stop all streams; each Deferred fires when one stream is closed."""
        closing = []
        for hosted in self.streams.values():
            hosted.stop()
            closing.append(hosted.stream.close())
        return closing

    def close_stream(self, name: str) -> Deferred[None]:
        """Stop one stream, since another server will have it; the Deferred fires when it is
        closed."""
        stream = self.streams[name].stream
        self.hand_over(name, ApiError(errors.CLUSTER_NOT_AVAIL))
        return stream.close()

    def hand_over(self, name: str, error: ApiError) -> Deferred[None]:
        """Unsubscribe a stream that another server will run. The caller stops it.

        :param error: ends the requests about it.
        :return: fires when its subjects are free; it must not be recovered again before.
        """
        stream = self._detach(name, error)
        return self.release_subjects(name, stream.config.subjects)

    def release_subjects(self, name: str, subjects: Sequence[str]) -> Deferred[None]:
        """Let other streams have the subjects of one that does not run."""
        return self.slices.begin(self.subjects.release(name, subjects))

    def withdraw(self, name: str) -> Deferred[Any]:
        """Stop a stream, and leave it in ``unserved``. It can run again when the Deferred fires."""
        stream = self.streams[name].stream
        released = self.hand_over(name, OutcomeUnknown())
        return gatherResults([released, self.unserved.stop(stream)])

    def take_offline(self, name: str, reason: str) -> None:
        """Stop a stream that could not be resumed. It keeps its name and its subjects."""
        stream = self._detach(name, ApiError(errors.STREAM_OFFLINE_REASON, reason))
        self.unserved.stop(stream, reason)

    def _stop_stale(self, hosted: HostedStream, reason: str) -> None:
        """Take a stream offline until its store shows only what is on disk."""
        stream = hosted.stream
        if self.streams.get(stream.name) is hosted and not stream.context.closed:
            text = "Stream {account} > {stream}: {reason}"
            self._log.error(text, account=self.name, stream=stream.name, reason=reason)
            self.take_offline(stream.name, reason)

    def suspend(self, problem: errors.Problem = errors.NOT_ENABLED_FOR_ACCOUNT) -> Deferred[Any]:
        """Stop all streams, since the account has lost JetStream, and leave them in ``unserved``.
        The Deferred fires when their publishers have their acknowledgements."""
        self.is_suspended = True
        error = ApiError(problem)
        names = list(self.streams)
        return gatherResults([self.unserved.stop(self._detach(name, error)) for name in names])

    def _detach(self, name: str, error: ApiError) -> Stream:
        """Unsubscribe a stream and its consumers, and refuse the requests about it."""
        hosted = self._remove(name)
        hosted.stream.context.work.stop(error)
        self.consumers.forget(hosted)
        release(self.homes.usages, hosted.stream.config)
        hosted.stop(moves=True)
        return hosted.stream

    def leave(self) -> None:
        """Stop publishing, after all streams are closed."""
        self.subject_pages.close()
        self._inbox.close()
        self.client.close()


def _check_stored(config: StreamConfig, name: str) -> None:
    """Check that this server can run a stored configuration.

    :raises ApiError: it cannot.
    """
    if config.name != name:
        raise ApiError(errors.STREAM_INVALID_CONFIG, f"its configuration is for {config.name!r}")
    level = config.metadata.get("_nats.req.level", "0")
    if level.isdecimal() and int(level) > API_LEVEL:
        text = f"it needs a newer version: API level {level}, this server has {API_LEVEL}"
        raise ApiError(errors.STREAM_INVALID_CONFIG, text)
