"""Creates, updates, deletes and recovers the consumers of one account."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from twisted.logger import Logger

from pubsub.gojson import decode_object
from pubsub.jetstream import errors
from pubsub.jetstream.consumers.config import ConsumerConfig
from pubsub.jetstream.consumers.cursor import Cursor
from pubsub.jetstream.consumers.progress import Progress
from pubsub.jetstream.consumers.rules import check_consumer, check_consumer_update
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.names import MAX_NAME, is_record, random_name
from pubsub.jetstream.streams.config import WORK_QUEUE
from pubsub.wire.json_pieces import go_json_pieces

if TYPE_CHECKING:
    from pubsub.jetstream.account import JetStreamAccount
    from pubsub.jetstream.consumers.consumer import Consumer
    from pubsub.jetstream.host import HostedStream
    from pubsub.steps import Steps
    from pubsub.store_interfaces import IConsumerStore

__all__ = ["AccountConsumers"]

_SECOND = 1_000_000_000
#: How long an ephemeral consumer is kept after its client has disconnected.
_EPHEMERAL = 5 * _SECOND


class AccountConsumers:
    """The consumers of all streams of an account, from their creation to their end."""

    _log = Logger()

    def __init__(self, account: JetStreamAccount) -> None:
        self._account = account

    def resume(self, hosted: HostedStream) -> Steps[None]:
        """Start the stored consumers of a recovered stream, in steps.

        :raises ApiError: the configuration of a consumer cannot be read.
        """
        stream = hosted.stream.context
        for name, (record, kept) in stream.store.consumers().items():
            if is_record(name):
                continue
            fields = decode_object(record)
            config = ConsumerConfig.from_json(fields["config"], unknown=lambda name: None)
            ended = partial(self._ended, hosted)
            progress = Progress(kept)
            yield from progress.recall(stream.clock.seconds, config.wait_after)
            cursor = yield from Cursor.at(config, stream, progress.next_seq)
            added = hosted.add_consumer(
                name, config, fields["created"], kept, ended, cursor, progress
            )
            if added.push is not None:
                self._account.interest.add(config.deliver_subject, added)

    def delete_all(self, hosted: HostedStream) -> Steps[None]:
        """Delete the consumers of a stream that will be deleted, in steps."""
        # The store keeps the consumers: a crash must not leave a stream without them.
        for name in list(hosted.consumers):
            if name in hosted.consumers:
                self.delete(hosted, name, with_stream=True)
            yield

    def forget(self, hosted: HostedStream) -> None:
        """Stop notifying the consumers of a stream that is closed."""
        for consumer in hosted.consumers.values():
            if consumer.push is not None:
                self._account.interest.remove(consumer.config.deliver_subject, consumer)

    def create(
        self,
        hosted: HostedStream,
        requested: ConsumerConfig,
        *,
        action: str = "",
        pedantic: bool = False,
    ) -> Steps[Consumer]:
        """Create a consumer, or update the existing one, in steps.

        :param action: ``"create"`` or ``"update"`` to allow only one of these.
        :raises ApiError: the consumer cannot be created or updated.
        """
        stream = hosted.stream.config
        if requested.num_replicas > 1:
            raise ApiError(errors.STREAM_REPLICAS_NOT_SUPPORTED)
        limits = self._account.limits, self._account.server_limits
        config = yield from check_consumer(requested, stream, *limits, pedantic=pedantic)
        name = config.durable_name or config.name
        known = hosted.consumers.get(name)
        if known is not None:
            yield from self._change(hosted, known, config, action)
            return known
        if action == "update":
            raise ApiError(errors.CONSUMER_DOES_NOT_EXIST)
        yield from hosted.check_new_consumer(config, *limits)
        if len(name.encode()) > MAX_NAME:
            raise ApiError(errors.CONSUMER_NAME_TOO_LONG, MAX_NAME)
        while not name or name in hosted.consumers:
            name = random_name()
        if not config.durable_name and not config.inactive_threshold:
            config = replace(config, inactive_threshold=_EPHEMERAL)
        config = replace(config, name=name)
        consumer = yield from self._start(hosted, name, config)
        # the caller will describe it, which takes milliseconds if it has many filters
        yield
        return consumer

    def _start(self, hosted: HostedStream, name: str, config: ConsumerConfig) -> Steps[Consumer]:
        created = self._account.now()
        fields = {"created": created, "config": config.to_json()}
        record = b"".join((yield from go_json_pieces(fields)))
        cursor = yield from Cursor.begin(config, hosted.stream.context)
        kept: IConsumerStore = hosted.stream.store.add_consumer(name, record)
        progress, ended = Progress(kept, cursor.first), partial(self._ended, hosted)
        consumer = hosted.add_consumer(name, config, created, kept, ended, cursor, progress)
        if consumer.push is not None:
            self._account.interest.add(config.deliver_subject, consumer)
        hosted.stream.context.commits.changed()
        self._advise("CREATED", "create", hosted, name)
        return consumer

    def _change(
        self, hosted: HostedStream, known: Consumer, config: ConsumerConfig, action: str
    ) -> Steps[None]:
        before = known.config
        config = replace(config, name=before.name)
        # nats-server would delete a durable consumer soon if an update does not repeat the name
        if not (config.durable_name or before.durable_name or config.inactive_threshold):
            config = replace(config, inactive_threshold=_EPHEMERAL)
        if config == before:
            return
        if action == "create":
            raise ApiError(errors.CONSUMER_ALREADY_EXISTS)
        if hosted.stream.config.retention == WORK_QUEUE and not config.is_for_copies:
            yield from hosted.check_unique(config, known.name)
        check_consumer_update(
            before, config, lambda subject: self._account.client.has_interest(subject.encode())
        )
        yield from known.update(config)
        if known.push is not None and config.deliver_subject != before.deliver_subject:
            self._account.interest.remove(before.deliver_subject, known)
            self._account.interest.add(config.deliver_subject, known)

    def delete(self, hosted: HostedStream, name: str, *, with_stream: bool = False) -> None:
        """Delete a consumer.

        :param with_stream: the stream will be deleted, too.
        :raises ApiError: there is no consumer of that name.
        """
        if name not in hosted.consumers:
            raise ApiError(errors.CONSUMER_NOT_FOUND)
        consumer = hosted.consumers[name]
        if consumer.push is not None:
            self._account.interest.remove(consumer.config.deliver_subject, consumer)
        hosted.remove_consumer(name, with_stream=with_stream)
        self._advise("DELETED", "delete", hosted, name)

    def _ended(self, hosted: HostedStream, consumer: Consumer) -> None:
        """Delete a consumer that has been inactive for its ``inactive_threshold``."""
        self._log.debug(
            "Consumer {stream} > {name} was deleted because it was inactive",
            stream=hosted.stream.name,
            name=consumer.name,
        )
        self.delete(hosted, consumer.name)

    def _advise(self, subject: str, action: str, hosted: HostedStream, name: str) -> None:
        stream = hosted.stream.name
        fields = {"stream": stream, "consumer": name, "action": action}
        subject = f"CONSUMER.{subject}.{stream}.{name}"
        self._account.advisories.publish("consumer_action", subject, fields)
