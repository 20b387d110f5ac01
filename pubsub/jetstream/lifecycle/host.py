"""Subscribes to the subjects of a stream and its consumers.

This is one file because a start, a handover and a stop each cover all of these subscriptions.
"""

from __future__ import annotations

from bisect import bisect_left, insort
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from typing import TYPE_CHECKING, cast

from twisted.internet.defer import Deferred, succeed
from twisted.internet.task import deferLater

from pubsub.grants.consumers import OWNER
from pubsub.grants.labels import label_get
from pubsub.grants.publishing import refusal
from pubsub.grants.rights import NotGranted
from pubsub.jetstream import errors
from pubsub.jetstream.compiled import compiled_acks
from pubsub.jetstream.consumers.config import ACK_EXPLICIT, ACK_FLOW_CONTROL, ACK_NONE, ALL
from pubsub.jetstream.consumers.consumer import Consumer
from pubsub.jetstream.consumers.pullers import Pullers
from pubsub.jetstream.consumers.rules import consumer_tier
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.filters import SubjectFilter
from pubsub.jetstream.lifecycle.user_consumers import UserConsumers
from pubsub.jetstream.limits import API_LEVEL
from pubsub.jetstream.patterns import PatternTree, in_parts
from pubsub.jetstream.status import status
from pubsub.jetstream.streams.config import WORK_QUEUE
from pubsub.jetstream.streams.direct import DirectGet, GetRequest, get_subjects, queue_group
from pubsub.jetstream.streams.headers import REQUIRED_API_LEVEL, read_number
from pubsub.router.internal import Entrance, MessageSink
from pubsub.router.on_behalf import is_marked
from pubsub.router.restrictions import namespace_of
from pubsub.router.subjects import is_subset, overlaps
from pubsub.steps import complete, for_each
from pubsub.values.links import TURN
from pubsub.wire.headers import get_header

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from pubsub.interfaces import IInternalClient, InternalMessage
    from pubsub.jetstream.consumers.config import ConsumerConfig
    from pubsub.jetstream.consumers.cursor import Cursor
    from pubsub.jetstream.consumers.inbox import ConsumerInbox
    from pubsub.jetstream.consumers.progress import Progress
    from pubsub.jetstream.interfaces import (
        IAdvisories,
        IStreamAccount,
        IStreamReader,
        IStreamService,
    )
    from pubsub.jetstream.lifecycle.fence import Fence
    from pubsub.jetstream.limits import ServerLimits
    from pubsub.jetstream.origins.stream import StreamOrigins
    from pubsub.jetstream.streams.config import StreamConfig
    from pubsub.jetstream.streams.stream import Stream
    from pubsub.router.internal import InternalClient
    from pubsub.steps import Steps
    from pubsub.store_interfaces import IConsumerStore
    from pubsub.values.jetstream import JetStreamLimits

__all__ = ["HostedStream"]

#: Nanoseconds of silence after which a replica's server may be dead; an election takes longer.
_SILENT = 900_000_000
#: the numbers in the subject of an acknowledgement, in both forms
_SHORT, _LONG = b"*.*.*.*.*", b"*.*.*.*.>"
#: The part of a hard limit of memory that the queue of one stream should stay below.
_QUEUE_SHARE = 32


def _queue_size(account: IStreamAccount) -> int:
    """The bytes of waiting messages before which publishers are paused. A small limit of memory
    lowers only that: messages are still refused at ``max_buffered_size``, so bursts fit."""
    most: int = account.server_limits.max_buffered_size
    return min(account.memory.limit // _QUEUE_SHARE or most, most)


class HostedStream:
    """A stream with its consumers, and their subscriptions in the account.

    :param client: subscribes and publishes in the account.
    :param sink: receives the messages that are published to the stream's subjects.
    :param inbox: receives the messages for consumers: requests and acknowledgements.
    :param origins: copies the messages of other streams.
    :ivar listed_consumers: the sorted names of the consumers without those of mirrors and sources.
    :ivar fence: set before it starts, if an earlier leader may have stored messages.
    :ivar take_over: in a handover, the steps that subscribe the stream and its consumers instead.
    :ivar is_handed_over: whether it has started with these steps.
    :ivar on_listening: called once when all has subscribed, with the subscriptions of the service.
    """

    def __init__(
        self,
        stream: Stream,
        client: IInternalClient,
        sink: MessageSink,
        inbox: ConsumerInbox,
        advisories: IAdvisories,
        origins: StreamOrigins,
    ) -> None:
        self.stream = stream
        #: When it began to run on this server, on the reactor's clock.
        self.started: float = stream.context.clock.seconds()
        self.consumers: dict[str, Consumer] = {}
        self.listed_consumers: list[str] = []
        self.of_users = UserConsumers(stream.context, client)
        #: the number of consumers to which limits apply
        self._limited = 0
        #: counts the consumers by whether lists include them, with those of the other streams
        self.counts: Counter[bool] = Counter()
        self._client = client
        self._sink = sink
        self._inbox = inbox
        self._advisories = advisories
        self._direct = DirectGet(stream.context, stream.context.commits)
        self.pullers = Pullers(stream.context)
        self._direct_sids: list[bytes] = []
        #: whether those subscriptions are in no queue group, and whether they come first in it
        self._answers_alone = self._is_near = False
        self._mirror_sids: list[bytes] = []
        #: whether a mirror has reached the end of its origin, and has not diverged since
        self._has_caught_up = False
        #: by consumer: the subject of each sid
        self._sids: dict[str, dict[bytes, bytes]] = {}
        self.fence: Fence | None = None
        #: See :mod:`pubsub.jetstream.routing.takers`.
        self.releases = 0
        #: Whether it has run here since its creation in a cluster.
        self.is_first = False
        self.take_over: Steps[None] | None = None
        self.is_handed_over = False
        self.on_listening: Callable[[Sequence[Entrance]], object] = len
        self._group = queue_group(stream.context.account.domain)
        self.origins = origins
        #: set before the stream starts, if it is one of the server's own
        self.service: IStreamService | None = None
        origins.on_caught_up = self._caught_up
        origins.on_diverged = self._diverged
        stream.describe_origins = origins.describe
        stream.on_lost = self._revert
        stream.bound_waiting(sink.collect)
        sink.max_bytes = partial(_queue_size, stream.context.account)
        sink.stream = stream.context.config.name

    def begin(self) -> Steps[None]:
        """Subscribe to the subjects of a new stream, and commit it."""
        yield from self.listen()
        self.stream.context.commits.changed()
        if self.service is not None:
            self.service.start()

    def resume(self, consumers: Steps[None]) -> Steps[None]:
        """Start a recovered stream in steps. It subscribes last: until then it could not tell which
        consumers need a message.

        :param consumers: the steps that add its consumers.
        """
        stream = self.stream
        stream.expiry.hold()
        with stream.retention.postponed():
            yield from stream.recall()
            yield from consumers
        yield from self._finish_start()

    def start(self, consumers: Steps[None]) -> Deferred[None]:
        """The same as :meth:`resume`, but subscribe at once, and without waiting for the disk.

        :return: fires when the stream has read what it needs, unless it stops before.
        """
        stream, config = self.stream, self.stream.config
        if config.sources or config.allow_msg_schedules:
            # a new message could replace one whose position or schedule is still unknown
            stream.hold_publishers()
        elif not stream.context.ids.are_due:
            complete(self.resume(consumers))
            return succeed(None)
        stream.expiry.hold()
        complete(stream.recall_ttls())
        postponed = ExitStack()
        postponed.enter_context(stream.retention.postponed())

        def read() -> Steps[None]:
            # this is the first work of the stream, but its consumers have to exist
            yield
            with postponed:
                yield from stream.context.ids.prepare_removals()
                yield from stream.recall_schedules()
                yield from self.origins.configure()
            stream.release_publishers()
            yield from self._finish_start()

        started: Deferred[None] = stream.context.work.run(read)
        stream.retention.rollups.resume()
        complete(consumers)
        complete(self.subscribe())
        return started

    def _finish_start(self) -> Steps[None]:
        stream = self.stream
        stream.retention.recall()
        stream.expiry.catch_up()
        if self.take_over is None:
            yield from self.listen()
            yield from self.pullers.notify()
        else:
            yield from self.take_over
            self.take_over, self.is_handed_over = None, True
            yield from self.listen()
            # a request sees what its client has sent before
            yield from self._sink.drained()
            yield from self._inbox.drained()
        if self.service is None or not self.service.listens_later:
            self.listening()
        # a crash may leave messages without the removal of those that they replaced
        yield from stream.retention.apply_limits()
        if self.service is not None:
            self.service.start()

    def listening(self) -> None:
        """The last subscriptions were made in this step."""
        entrances = self.service.entrances() if self.service is not None else ()
        for client in {each.client for each in entrances}:
            if self.fence is not None and isinstance(client, MessageSink):
                self.fence.protect(client)
        # It refers to the buffer of a handover, and that to routes which may close.
        on_listening, self.on_listening = self.on_listening, len
        on_listening(entrances)

    @property
    def has_backlog(self) -> bool:
        """Whether published messages wait for later turns."""
        return self._sink.has_backlog

    def catch_up(self) -> bool:
        """See :meth:`pubsub.router.internal.BatchClient.catch_up`."""
        return self._sink.catch_up()

    def listen(self) -> Steps[None]:
        """Subscribe to the subjects of the configuration and start its origins, in steps."""
        yield from self.subscribe()
        yield from self.origins.configure()

    def subscribe(self, *, alone: bool | None = None) -> Steps[None]:
        """Subscribe for messages and gets, in steps.

        :param alone: whether to stay out of the queue group for gets, if that is decided already.
        """
        config = self.stream.config
        if self.fence is not None:
            self.fence.protect(self._sink)
        yield from self._sink.listen(map(str.encode, config.subjects))
        if not config.allow_direct or self._is_near != config.has_local_reads:
            _leave(self._client, self._direct_sids)
        if config.allow_direct and not self._direct_sids:
            self._is_near = config.has_local_reads
            if alone is None:
                alone = not (self._is_near or self._has_mirrors()) and self._has_silent_replica()
            self._answers_alone = alone
            self._listen_for_gets(config.name, self._direct_sids, alone=self._answers_alone)
        if not config.answers_for_origin:
            _leave(self._client, self._mirror_sids)
        elif self._has_caught_up:
            self._caught_up()

    def entrances(self) -> Iterator[Entrance]:
        """The subscriptions of the stream, its service and its consumers."""
        yield from self.own_entrances()
        yield from self.service.entrances() if self.service is not None else ()
        for name in [*self._sids]:
            yield from self.consumer_entrances(name)

    def own_entrances(self) -> list[Entrance]:
        """The subscriptions for messages and gets."""
        client, config = cast("InternalClient", self._client), self.stream.config
        gets = [(config.name, self._direct_sids, b"" if self._answers_alone else self._group)]
        gets += [(config.mirror.name, self._mirror_sids, self._group)] if config.mirror else ()
        return self._sink.entrances() + [
            Entrance(client, sid, subject, group)
            for name, sids, group in gets
            for sid, subject in zip(sids, get_subjects(name), strict=False)
        ]

    def consumer_entrances(self, name: str) -> list[Entrance]:
        """The subscriptions for the pulls, acknowledgements and flow control of a consumer."""
        return [Entrance(self._inbox, *each) for each in self._sids.get(name, {}).items()]

    def drained(self) -> Steps[None]:
        """Wait until all that has arrived at the entrances has its answer."""
        # the service learns in this very turn that it has lost its entrances
        return self._drain(self.service.drained() if self.service is not None else None)

    def _drain(self, of_service: Steps[None] | None) -> Steps[None]:
        yield from self._sink.drained()
        yield from self._inbox.drained()
        context, answered = self.stream.context, Deferred[object]()
        while self._direct.running and not context.closed:
            yield deferLater(context.clock, TURN)
        # a new leader holds confirmations back for a moment
        context.commits.after_takeover(partial(answered.callback, None), answered.callback)
        # The service waits for its own commits, and a slow disk should serve both at once.
        yield from of_service or ()
        yield answered

    def _has_silent_replica(self) -> bool:
        """Whether an earlier leader may be dead. It would stay in the queue group until its route
        has timed out, and half of the gets would be lost for a minute."""
        replication = self.stream.context.replication
        peers = replication.describe().get("replicas", ()) if replication is not None else ()
        return any("offline" in peer or peer["active"] >= _SILENT for peer in peers)

    def _has_mirrors(self) -> bool:
        return bool(self.stream.context.account.homes.alternates(self.stream.name, None))

    def _listen_for_gets(self, name: str, sids: list[bytes], *, alone: bool = False) -> None:
        """Answer the direct gets for a stream: this one, or its origin."""
        client, subjects = cast("InternalClient", self._client), get_subjects(name)
        is_near = self._is_near and name == self.stream.name
        subscribe = client.subscribe_near if is_near else client.subscribe
        get = self._get if name == self.stream.name else self._get_for_origin
        answer = partial(get, len(subjects[0]) + 1)
        sids += [subscribe(each, answer, b"" if alone else self._group) for each in subjects]

    def _caught_up(self) -> None:
        """A mirror has almost all messages of its origin, so it can answer direct gets for it."""
        config, self._has_caught_up = self.stream.config, True
        if config.mirror is not None and config.answers_for_origin and not self._mirror_sids:
            self._listen_for_gets(config.mirror.name, self._mirror_sids)

    def _diverged(self) -> None:
        self._has_caught_up = False
        _leave(self._client, self._mirror_sids)

    def leave(self) -> Steps[None]:
        """Unsubscribe from the subjects, in steps, as the stream will be deleted."""
        yield from self._sink.listen(())
        yield from self.origins.leave()

    def _get(self, start: int, message: InternalMessage) -> None:
        if reason := self.origins.divergence:
            self._direct.refuse(message.reply, reason)
            return
        if self._answers_alone and self._has_mirrors():
            self._answers_alone = False
            _leave(self._client, self._direct_sids)
            self._listen_for_gets(self.stream.name, self._direct_sids)
        self._direct.answer(
            message.subject[start:], message.reply, message.payload, message.headers
        )

    def _get_for_origin(self, start: int, message: InternalMessage) -> None:
        if namespace_of(reply := message.reply) or is_marked(message.headers):
            # Grants name the subjects of the origin. A transform, even one that an update has
            # removed since, can have given them to other messages here.
            subject, headers = label_get(message.subject, reply)
            self._client.publish(subject, message.payload, reply, headers)
        else:
            self._get(start, message)

    def answer_get(self, request: GetRequest, reply: bytes) -> None:
        """Answer a direct get that has not come through a subscription of the stream."""
        if reason := self.origins.divergence:
            self._direct.refuse(reply, reason)
        else:
            self._direct.answer_parsed(request, reply)

    # consumers

    def check_consumers(self, config: StreamConfig) -> None:
        """Check that the existing consumers are within the new limits of the stream.

        :raises ApiError: some are not.
        """
        limits = config.consumer_limits
        above = [
            name
            for name, consumer in self.consumers.items()
            if 0 < limits.inactive_threshold < consumer.config.inactive_threshold
            or 0 < limits.max_ack_pending < consumer.config.max_ack_pending
        ]
        if above:
            text = f"change to limits violates consumers: {', '.join(above)}"
            raise ApiError(errors.STREAM_UPDATE, text)

    def check_new_consumer(
        self,
        config: ConsumerConfig,
        limits: JetStreamLimits,
        server_limits: ServerLimits,
        evicted: Consumer | None = None,
    ) -> Steps[None]:
        """Check in steps that the stream can have another consumer.

        :param evicted: an own consumer that the new one replaces.
        :raises ApiError: it cannot.
        """
        stream = self.stream.config
        if not config.is_for_copies:
            replicas = consumer_tier(config, stream, limits)
            most, of_tier = stream.max_consumers, limits.tier(replicas).max_consumers
            alike = count = self._limited - (evicted is not None)
            if limits.tiers and 0 < of_tier <= alike:
                kept = (each.config for each in self.consumers.values() if each is not evicted)
                counted = (each for each in kept if not each.is_for_copies)
                alike = sum(consumer_tier(each, stream, limits) == replicas for each in counted)
            self._check_count(count, most, "max_consumers of the stream")
            self._check_count(alike, of_tier, "max_consumers of the account")
            # Each browser tab needs an own consumer, and the limit for each user bounds them.
            if most <= 0 and of_tier <= 0 and not config.owner:
                default = server_limits.default_max_consumers
                self._check_count(count - self.of_users.count, default, "default_max_consumers")
        if stream.retention != WORK_QUEUE or config.is_for_copies:
            return
        if config.ack_policy not in (ACK_EXPLICIT, ACK_FLOW_CONTROL):
            raise ApiError(errors.CONSUMER_WORK_QUEUE_REQUIRES_EXPLICIT_ACK)
        if config.deliver_policy != ALL:
            raise ApiError(errors.CONSUMER_WORK_QUEUE_CONSUMER_NOT_DELIVER_ALL)
        yield from self.check_unique(config)

    def _check_count(self, count: int, limit: int, setting: str) -> None:
        if 0 < limit <= count:
            account = self.stream.context.account
            text = f"a consumer was rejected: {setting} ({limit}) is reached"
            account.rejections.report(
                "max_consumers", text, account.name, self.stream.name, warns=True
            )
            raise ApiError(errors.MAXIMUM_CONSUMERS_LIMIT)

    def check_unique(self, config: ConsumerConfig, name: str = "") -> Steps[None]:
        """Check in steps that no two consumers of a work queue select the same message.

        :param name: an existing consumer that gets this configuration.
        :raises ApiError: two would.
        """
        selection, own = self.stream.context.filters, self.consumers.get(name)

        def is_rival(reader: IStreamReader) -> bool:
            return reader is not own and not reader.config.is_for_copies

        if not config.filters and any(map(is_rival, selection.readers)):
            raise ApiError(errors.CONSUMER_WORK_QUEUE_MULTIPLE_UNFILTERED)
        unindexed: PatternTree[int] = PatternTree()
        for reader in [*filter(is_rival, selection.everything.readers)]:
            yield from for_each(reader.config.filters or (">",), partial(unindexed.add, owner=0))

        def check(subject: str) -> None:
            rivals = (any(map(is_rival, each.readers)) for each in selection.overlapping(subject))
            if any(rivals) or any(True for _ in unindexed.overlapping(subject)):
                raise ApiError(errors.CONSUMER_WORK_QUEUE_CONSUMER_NOT_UNIQUE)

        yield from for_each(config.filters, check)

    def add_consumer(
        self,
        name: str,
        config: ConsumerConfig,
        created: int,
        store: IConsumerStore,
        ended: Callable[[Consumer], object],
        cursor: Cursor,
        progress: Progress,
    ) -> Consumer:
        """Start a consumer, and subscribe to its subjects."""
        consumer = Consumer(
            name,
            config,
            created,
            self.stream.context,
            self.stream.retention,
            store,
            self._client,
            self._advisories,
            ended,
            cursor,
            progress,
        )
        self.consumers[name] = consumer
        self.of_users.add(consumer)
        self.counts[not config.direct] += 1
        self._limited += not config.is_for_copies
        if not config.direct:
            insort(self.listed_consumers, name)
        if self.stream.context.replication is not None:
            consumer.sender.pulls.added = self.pullers.add
        if self.take_over is None:
            self.subscribe_consumer(consumer)
        return consumer

    def subscribe_consumer(self, consumer: Consumer) -> None:
        """Receive the messages for a consumer."""
        pulls = f"$JS.API.CONSUMER.MSG.NEXT.{self.stream.name}.{consumer.name}".encode()
        if OWNER in consumer.config.metadata:
            sids = {self._inbox.subscribe(pulls, partial(self._unlabelled, consumer)): pulls}
        else:
            sids = {self._inbox.subscribe_pulls(pulls, partial(self._pull, consumer)): pulls}
        sids |= self._subscribe_answers(consumer, is_long=True)
        self._sids[consumer.name] = sids | self._subscribe_answers(consumer, is_long=False)

    def _subscribe_answers(self, consumer: Consumer, *, is_long: bool) -> dict[bytes, bytes]:
        """Receive acknowledgements and flow control in one form; return the sids."""
        sids = {}
        if consumer.config.ack_policy not in (ACK_NONE, ACK_FLOW_CONTROL):
            head, acknowledge = consumer.answers.acks[is_long], partial(_acknowledge, consumer)
            acks = compiled_acks(consumer, self.stream.context, acknowledge, len(head))
            if OWNER in consumer.config.metadata:
                acks = partial(self._unlabelled, consumer)
            # later versions may add tokens to the long form
            subject = head + (_LONG if is_long else _SHORT)
            sids[self._inbox.subscribe(subject, acks)] = subject
        if consumer.config.flow_control:
            subject = consumer.answers.controls[is_long] + b"*"
            sids[self._inbox.subscribe(subject, partial(_flow_control, consumer))] = subject
        return sids

    def _unlabelled(self, consumer: Consumer, message: InternalMessage) -> None:
        """Refuse a pull or an acknowledgement for an own consumer. Those of its owner have a label,
        and another user may have a consume grant for the same name."""
        self.stream.context.account.denied += 1
        if message.reply:
            denied = NotGranted(f"consumer {consumer.name} is a user's own, not a shared one")
            self._client.publish(message.reply, b"", headers=refusal(message.subject, denied)[0])

    def _pull(self, consumer: Consumer, message: InternalMessage, is_followed: bool) -> bool:
        level = get_header(message.headers, REQUIRED_API_LEVEL) if message.headers else None
        if not level or read_number(level) <= API_LEVEL:
            return consumer.pull_requested(
                message.reply, message.payload, message.headers, is_followed=is_followed
            )
        if message.reply:
            self._client.publish(message.reply, b"", headers=status(412, "Required Api Level"))
        return False

    def follow_purge(self, subject: str) -> Steps[None]:
        """Move the consumers past the messages that a purge has removed, in steps.

        :param subject: the filter of the purge, ``""`` for none.
        """
        stream, purged = self.stream.context, subject.encode()
        store, begun = stream.store, stream.commits.begun
        # the first message that the filter selects, if the purge has kept some
        kept = store.first_seq
        while purged and self.consumers:
            found, after = store.search(SubjectFilter([purged]), kept, 1)
            kept = found[0] if found else after or store.last_seq + 1
            if found or not after:
                break
            yield
        readers = stream.filters.readers_for(subject) if purged else [*stream.readers.values()]
        for consumer in cast("Iterable[Consumer]", readers):
            is_affected, is_within = not purged, bool(purged)
            for own, pause in in_parts(consumer.config.filters or (">",)) if purged else ():
                is_affected = is_affected or overlaps(own.encode(), purged)
                is_within = is_within and is_subset(own.encode(), purged)
                if pause:
                    yield
            if stream.commits.failure_since(begun):
                return
            if is_affected:
                yield from consumer.skip_to(kept if is_within else store.first_seq)
            yield

    def remove_consumer(self, name: str, *, with_stream: bool = False) -> None:
        """Delete an existing consumer; see :meth:`Consumer.destroy`."""
        _leave(self._inbox, self._sids.pop(name, {}))
        consumer = self.consumers.pop(name)
        self.of_users.remove(consumer)
        self.counts[not consumer.config.direct] -= 1
        self._limited -= not consumer.config.is_for_copies
        if not consumer.config.direct:
            del self.listed_consumers[bisect_left(self.listed_consumers, name)]
        consumer.destroy(with_stream=with_stream)

    def _revert(self) -> None:
        """Delete consumers that the store failed to keep; their clients got an error answer."""
        self.origins.restart()
        if self.service is not None:
            self.service.revert()
        kept = self.stream.store.consumers()
        for consumer in list(self.consumers.values()):
            if consumer.config.is_stored and consumer.name not in kept:
                consumer.end()

    def store_all(self) -> None:
        """Commit all that other replicas need, as the stream will be replicated."""
        stored = self.stream.store.consumers()
        for name, consumer in self.consumers.items():
            consumer.sender.pulls.added = self.pullers.add
            if name not in stored:
                consumer.keep_in_stream()
        self.origins.store_positions()
        self.stream.context.commits.flush()

    # shutdown

    def stop(self, *, moves: bool = False) -> None:
        """Unsubscribe, and notify clients with waiting requests.

        :param moves: whether another server goes on; otherwise this one is shutting down.
        """
        self.stream.end_waits()
        self._sink.process_all()
        self._close()
        for consumer in self.consumers.values():
            consumer.stop(moves=moves)

    def destroy(self) -> None:
        """Unsubscribe, as the stream is deleted."""
        for name in list(self.consumers):
            self.remove_consumer(name, with_stream=True)
        self._close()

    def _close(self) -> None:
        if self.service is not None:
            self.service.stop()
        self.origins.close()
        self.pullers.stop()
        self.of_users.close()
        self._sink.close()
        _leave(self._client, self._direct_sids)
        _leave(self._client, self._mirror_sids)
        for sids in self._sids.values():
            _leave(self._inbox, sids)


def _leave(client: IInternalClient, sids: list[bytes] | dict[bytes, bytes]) -> None:
    for sid in sids:
        client.unsubscribe(sid)
    sids.clear()


def _acknowledge(consumer: Consumer, message: InternalMessage) -> Steps[None] | None:
    return consumer.acknowledged(message.subject, message.reply, message.payload, message.headers)


def _flow_control(consumer: Consumer, message: InternalMessage) -> Steps[None] | None:
    return consumer.flow_controlled(message.subject, message.headers)
