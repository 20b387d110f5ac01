"""Applies the rules of :mod:`pubsub.grants` to the decoded parts of one request."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from pubsub.grants.consumers import Existing, StreamFacts, check_use, confine
from pubsub.grants.requests import FIELDS, RequestSubject
from pubsub.grants.rights import CONSUME, Grants, NotGranted, bucket_subjects
from pubsub.jetstream.filters import SubjectFilter, make_filter
from pubsub.jetstream.streams.config import LIMITS
from pubsub.jetstream.streams.direct import GetRequest

if TYPE_CHECKING:
    from pubsub.jetstream.consumers.config import ConsumerConfig
    from pubsub.jetstream.consumers.consumer import Consumer
    from pubsub.jetstream.fields import JsonFields
    from pubsub.jetstream.lifecycle.host import HostedStream
    from pubsub.steps import Steps

__all__ = ["RequestRestriction"]


class _NarrowedGet(GetRequest):
    """A get that finds only what its user may read."""

    patterns: tuple[str, ...]
    require: Callable[[bytes], None]

    def selection(self) -> SubjectFilter | None:
        return make_filter(self.patterns)

    def check_result(self, subject: bytes) -> None:
        self.require(subject)


class RequestRestriction:
    """The grants for a request that its subject has admitted. The methods raise ``NotGranted``."""

    def __init__(self, grants: Grants, admitted: RequestSubject) -> None:
        self.grants = grants
        self.rule, self.stream, self.consumer, self.rest = admitted

    def check_fields(self, body: JsonFields) -> None:
        """Deny the fields that the rule does not know."""
        known = FIELDS.get(self.rule, ())
        for name, value in vars(body).items():
            if value and name not in known:
                raise NotGranted(f"no grant allows the field {name}")

    def narrow(self, *filters: str) -> tuple[str, ...]:
        """Return the readable part of some filters."""
        return self.grants.narrow(self.stream, filters)

    def check_message(self, subject: bytes) -> None:
        """Check that the user may read a stored message."""
        self.grants.require_message(self.stream, subject)

    def get(self, body: GetRequest, require: Callable[[bytes], None]) -> GetRequest:
        """Narrow a get.

        :param require: checks the subject of a single result.
        """
        narrowed = object.__new__(_NarrowedGet)
        vars(narrowed).update(
            vars(body),
            multi_last=body.multi_last and self.narrow(*body.multi_last),
            patterns=self.narrow(body.last_by_subj or body.next_by_subj),
            require=require,
        )
        return narrowed

    def purge(self, pattern: str) -> str:
        """Return the filter of an allowed purge, which is never empty."""
        pattern = pattern or bucket_subjects(self.stream).decode() or ">"
        self.grants.require_removal(self.stream, pattern.encode())
        return pattern

    def check_consumer(self, hosted: HostedStream, consumer: Consumer) -> None:
        """Check that the request is allowed for a consumer."""
        check_use(self.grants, self.rule, self._facts(hosted), _existing(consumer))

    def consumers(self, hosted: HostedStream) -> Steps[list[str]]:
        """Return the sorted names of the consumers that the user may use."""
        shared = map(bytes.decode, self.grants.granted(CONSUME, self.stream))
        usable = []
        for name in sorted({*shared, *hosted.owned.get(self.grants.owner, ())}):
            yield
            try:
                self.check_consumer(hosted, hosted.consumers[name])
            except (NotGranted, KeyError):
                continue
            usable.append(name)
        return usable

    def config(self, hosted: HostedStream, config: ConsumerConfig) -> ConsumerConfig:
        """Return the configuration with which a consumer is created or updated."""
        known = hosted.consumers.get(config.durable_name or config.name)
        given = {name: value for name, value in vars(config).items() if value}
        existing = None if known is None else _existing(known)
        return config.changed(**confine(self.grants, self._facts(hosted), given, existing))

    def _facts(self, hosted: HostedStream) -> StreamFacts:
        config = hosted.stream.config
        return StreamFacts(
            self.stream,
            config.retention == LIMITS,
            config.consumer_limits.inactive_threshold > 0,
            len(hosted.owned.get(self.grants.owner, ())),
            hosted.stream.context.account.server_limits.max_consumers_per_user,
        )


def _existing(consumer: Consumer) -> Existing:
    return Existing(consumer.name, consumer.config.filters, consumer.config.metadata)
