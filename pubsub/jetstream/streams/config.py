"""The configuration of a stream, as requests and answers contain it (``StreamConfig``)."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import ClassVar

from pubsub.jetstream import fields as f
from pubsub.jetstream.fields import JsonFields

__all__ = [
    "ConsumerLimits",
    "External",
    "Placement",
    "Republish",
    "SourceConsumer",
    "StreamConfig",
    "StreamSource",
    "SubjectTransformConfig",
]

#: values of ``retention``
LIMITS, INTEREST, WORK_QUEUE = "limits", "interest", "workqueue"
#: values of ``discard``
OLD, NEW = "old", "new"
#: values of ``storage``
FILE, MEMORY = "file", "memory"
#: values of ``persist_mode``
DEFAULT, ASYNC = "default", "async"
#: the stored configuration of a stream whose restore or import is not complete
INCOMPLETE = b""


@dataclass(frozen=True)
class Placement(JsonFields):
    """The servers of a cluster that should store the stream."""

    cluster: str = f.text("cluster")
    tags: tuple[str, ...] = f.texts("tags")
    preferred: str = f.text("preferred")


@dataclass(frozen=True)
class SubjectTransformConfig(JsonFields):
    """A rule that changes the subjects of messages before they are stored."""

    src: str = f.subject("src", always=True)
    dest: str = f.subject("dest", always=True)


@dataclass(frozen=True)
class Republish(JsonFields):
    """Publishes each stored message again on another subject."""

    go_name: ClassVar[str] = "RePublish"
    src: str = f.subject("src")
    dest: str = f.subject("dest", always=True)
    headers_only: bool = f.flag("headers_only")


@dataclass(frozen=True)
class External(JsonFields):
    """The subjects that reach a stream in another account or domain."""

    go_name: ClassVar[str] = "ExternalStream"
    api: str = f.text("api", always=True)
    deliver: str = f.subject("deliver", always=True)


@dataclass(frozen=True)
class SourceConsumer(JsonFields):
    """An existing consumer of the origin to read the messages from."""

    name: str = f.text("name")
    deliver_subject: str = f.subject("deliver_subject")


@dataclass(frozen=True)
class StreamSource(JsonFields):
    """Another stream from which messages are copied."""

    name: str = f.text("name", always=True)
    opt_start_seq: int = f.integer("opt_start_seq", kind="uint64")
    opt_start_time: int = f.moment("opt_start_time")
    filter_subject: str = f.subject("filter_subject")
    subject_transforms: tuple[SubjectTransformConfig, ...] = f.sequence(
        "subject_transforms", SubjectTransformConfig
    )
    external: External | None = f.optional("external", External)
    consumer: SourceConsumer | None = f.optional("consumer", SourceConsumer)


@dataclass(frozen=True)
class ConsumerLimits(JsonFields):
    """Defaults and maximum values for the consumers of a stream."""

    go_name: ClassVar[str] = "StreamConsumerLimits"
    #: nanoseconds
    inactive_threshold: int = f.duration("inactive_threshold")
    max_ack_pending: int = f.integer("max_ack_pending")


#: the key in the metadata that decides who answers direct gets
READS = "pubsub.reads"


@dataclass(frozen=True)
class StreamConfig(JsonFields):
    """The configuration of a stream. Durations are nanoseconds; -1 stands for no limit."""

    #: up to 255 bytes, without spaces and ``. * > / \\``
    name: str = f.text("name", always=True)
    #: free text, up to 4 KiB
    description: str = f.text("description")
    #: the subjects to store; by default the stream's name. Streams cannot share a subject
    subjects: tuple[str, ...] = f.subjects("subjects")
    #: when to remove messages: ``limits``, ``interest`` (all consumers acknowledged), ``workqueue``
    retention: str = f.choice("retention", (LIMITS, INTEREST, WORK_QUEUE))
    #: with -1, the account's limit applies, or else the server's ``default_max_consumers`` (1,000)
    max_consumers: int = f.integer("max_consumers", always=True)
    #: the maximum number of messages
    max_msgs: int = f.integer("max_msgs", always=True, kind="int64")
    #: the maximum size of all messages in bytes; reserved as long as the stream exists
    max_bytes: int = f.integer("max_bytes", always=True, kind="int64")
    #: the maximum age of a message; at least 100 ms, 0 for no limit
    max_age: int = f.duration("max_age", always=True)
    #: the maximum number of messages of each subject
    max_msgs_per_subject: int = f.integer("max_msgs_per_subject", always=True, kind="int64")
    #: the maximum size of one message in bytes, including headers
    max_msg_size: int = f.integer("max_msg_size", kind="int32")
    #: what to discard at a limit: ``old`` messages, or the ``new`` one
    discard: str = f.choice("discard", (OLD, NEW), any_case=True)
    #: ``file`` or ``memory``; cannot be changed
    storage: str = f.choice("storage", (FILE, MEMORY))
    #: the number of servers that store it, up to 5; more than 1 needs a cluster
    num_replicas: int = f.integer("num_replicas", always=True)
    #: do not acknowledge published messages
    no_ack: bool = f.flag("no_ack")
    #: how long to detect duplicates by ``Nats-Msg-Id``; not longer than ``max_age``
    duplicate_window: int = f.duration("duplicate_window")
    #: selects the servers of a cluster by ``cluster`` and ``tags``; a change moves the stream
    placement: Placement | None = f.optional("placement", Placement)
    #: the stream whose messages this one has, with the same sequences and times
    mirror: StreamSource | None = f.optional("mirror", StreamSource)
    #: other streams, whose messages are stored as new ones
    sources: tuple[StreamSource, ...] = f.sequence("sources", StreamSource)
    #: ``none``, or ``s2`` to compress older messages in files
    compression: str = f.choice("compression", ("none", "s2"))
    #: the sequence of the first message in a new stream
    first_seq: int = f.integer("first_seq", kind="uint64")
    #: changes subjects before messages are stored
    subject_transform: SubjectTransformConfig | None = f.optional(
        "subject_transform", SubjectTransformConfig
    )
    #: publishes stored messages again, on another subject
    republish: Republish | None = f.optional("republish", Republish)
    #: answer ``DIRECT.GET`` requests, which are faster than ``STREAM.MSG.GET``
    allow_direct: bool = f.flag("allow_direct", always=True)
    #: answer ``DIRECT.GET`` requests for an external origin, too; for another one only with
    #: the metadata ``pubsub.reads=local``
    mirror_direct: bool = f.flag("mirror_direct", always=True)
    #: apply ``discard: new`` to each subject, too; needs ``max_msgs_per_subject``
    discard_new_per_subject: bool = f.flag("discard_new_per_subject")
    #: no message can be added or removed any more; can only be set by an update
    sealed: bool = f.flag("sealed", always=True)
    #: clients cannot delete single messages; cannot be unset
    deny_delete: bool = f.flag("deny_delete", always=True)
    #: clients cannot purge the stream; cannot be unset
    deny_purge: bool = f.flag("deny_purge", always=True)
    #: allow the header ``Nats-Rollup``, which replaces older messages
    allow_rollup_hdrs: bool = f.flag("allow_rollup_hdrs", always=True)
    #: defaults and maximum values for consumers: ``inactive_threshold``, ``max_ack_pending``
    consumer_limits: ConsumerLimits = f.always_there("consumer_limits", ConsumerLimits)
    #: allow the header ``Nats-TTL``, which limits the age of one message; cannot be unset
    allow_msg_ttl: bool = f.flag("allow_msg_ttl", always=True)
    #: how long to keep a marker after ``max_age`` has removed the last message of a subject
    subject_delete_marker_ttl: int = f.duration("subject_delete_marker_ttl")
    #: each message adds a number to the total of its subject; cannot be changed
    allow_msg_counter: bool = f.flag("allow_msg_counter")
    #: allow atomic batches: messages that are stored together, or not at all
    allow_atomic: bool = f.flag("allow_atomic")
    #: allow schedules: messages that the stream publishes later; cannot be unset
    allow_msg_schedules: bool = f.flag("allow_msg_schedules")
    #: ``default``, or ``async`` to acknowledge before the sync; cannot be changed
    persist_mode: str = f.choice("persist_mode", (DEFAULT, ASYNC, ""), always=False)
    #: allow fast batches: many messages with few acknowledgements
    allow_batched: bool = f.flag("allow_batched")
    #: names and values of your own, up to 128 KiB; the prefix ``_nats.`` is reserved
    metadata: Mapping[str, str] = f.mapping("metadata")

    @property
    def answers_for_origin(self) -> bool:
        """Whether a mirror serves direct gets for its origin. Unless that is external, clients and
        the server set ``mirror_direct`` unasked, so it shows no consent to stale reads."""
        if self.mirror is None or not self.mirror_direct:
            return False
        return self.mirror.external is not None or self.metadata.get(READS) == "local"

    @property
    def scopes_copies(self) -> bool:
        """Whether the key of each copy includes its payload, since the stream may remove the copy
        before a duplicate arrives: see :mod:`pubsub.wire.message_ids`."""
        if not (self.sources and self.duplicate_window):
            return False
        return self.retention != LIMITS or self.max_msgs_per_subject > 0

    @property
    def has_local_reads(self) -> bool:
        """Whether each current replica answers direct gets, and not only the leader."""
        return self.allow_direct and self.metadata.get(READS) == "local"
