"""A stream as one side describes it, and what the infos tell about its copy."""

from __future__ import annotations

import json
import time
from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING
from urllib.parse import unquote

from pubsub.admin.move.marks import CopyMark, load_mark, read_mark
from pubsub.admin.move.side import MoveFailed
from pubsub.jetstream import errors
from pubsub.jetstream.fields import parse_moment, render_moment
from pubsub.jetstream.streams import headers as h
from pubsub.router.subjects import overlaps
from pubsub.values.digests import short_hash
from pubsub.values.marks import DECLARED_MARKS, MOVE_MARK, with_marks_of
from pubsub.wire.headers import get_header

if TYPE_CHECKING:
    from pubsub.admin.move.side import Fields, Side
    from pubsub.jetstream.backups.archive import ArchiveEntry

__all__ = [
    "DescribedStream",
    "as_declared",
    "describe",
    "describe_existing",
    "own_config",
]

#: Metadata that a server adds for itself.
_OF_SERVERS = "_nats."
_DEAD_LETTERS = "pubsub.dead_letter_subject"
#: Nanoseconds by which our estimate of a server's clock may be behind.
_SLACK = 10**9


def _digest(value: object) -> str:
    return short_hash(json.dumps(value, sort_keys=True), 12).decode()


def own_config(config: Fields) -> Fields:
    """A configuration as its owner wrote it."""
    metadata = with_marks_of({}, config.get("metadata") or {}).items()
    return config | {"metadata": {k: v for k, v in metadata if not k.startswith(_OF_SERVERS)}}


def _declaration(config: Fields) -> dict[str, str]:
    return {k: v for k, v in (config.get("metadata") or {}).items() if k.startswith(DECLARED_MARKS)}


def as_declared(config: Fields, declared: Fields) -> Fields:
    """A configuration with the fields that the target's configuration file has set in another."""
    config, marks = own_config(config), _declaration(declared)
    for field in marks.get(DECLARED_MARKS + "fields", "").partition("@")[0].split():
        block, _, member = map(unquote, field.partition("."))
        if not member:
            config[block] = own_config(declared).get(block)
        elif member in (declared.get(block) or ()):
            config[block] = (config.get(block) or {}) | {member: declared[block][member]}
    if 0 < (config.get("max_age") or 0) < (config.get("duplicate_window") or 0):
        config["duplicate_window"] = config["max_age"]
    return config | {"metadata": config["metadata"] | marks}


def _lacks(wanted: object, found: object) -> bool:
    """Whether a copy lacks a setting. Servers differ in the defaults that they show."""
    if isinstance(wanted, dict) and isinstance(found, dict | None):
        return any(_lacks(value, (found or {}).get(key)) for key, value in wanted.items())
    if isinstance(wanted, list) and isinstance(found, list) and len(wanted) == len(found):
        return any(map(_lacks, wanted, found))
    return bool(wanted) and wanted != found


def _source_key(source: Fields) -> str:
    names = "name", "external", "filter_subject", "subject_transforms"
    return _digest([source.get(name) or None for name in names])


def _without_start(source: Fields) -> Fields:
    return {key: value for key, value in source.items() if not key.startswith("opt_start_")}


def _advance(consumer: Fields) -> tuple[int, int]:
    """A value that grows with each delivery and acknowledgement."""
    return consumer["delivered"]["consumer_seq"], -consumer["num_ack_pending"]


def _is_rewound(own: Fields, copy: Fields) -> bool:
    """Whether the copy of a consumer began at an acknowledgement floor, and is still there."""
    ours, theirs = own["delivered"], copy["delivered"]
    is_unused = ours["consumer_seq"] == theirs["consumer_seq"] and not copy["num_ack_pending"]
    return bool(is_unused and own["num_ack_pending"] and theirs["stream_seq"] < ours["stream_seq"])


@dataclass
class DescribedStream:
    """The info of a stream, and those of its consumers by their names.

    :ivar mark: ``None`` unless it is a copy.
    :ivar copied: the last sequence that a copy has from its original.
    :ivar takes_updates: whether its server can add to that.
    """

    info: Fields
    all_consumers: dict[str, Fields]

    def __post_init__(self) -> None:
        self.config: Fields = self.info["config"]
        self.state: Fields = self.info["state"]
        self.name: str = self.config["name"]
        #: those that outlive their clients
        self.consumers = {
            name: each
            for name, each in sorted(self.all_consumers.items())
            if each["config"].get("durable_name") or not each["config"].get("inactive_threshold")
            if not each["config"].get("direct") and not each["config"].get("sourcing")
        }
        #: those of them that never expire
        self.lasting = {
            n: each
            for n, each in self.consumers.items()
            if not each["config"].get("inactive_threshold")
        }
        self.mark = read_mark((self.config.get("metadata") or {}).get(MOVE_MARK, ""))
        self.copied, self.takes_updates = 0, False
        now = parse_moment(self.info["ts"]) if "ts" in self.info else time.time_ns()
        self._clock = now - time.monotonic_ns()

    @property
    def origins(self) -> list[Fields]:
        """Its mirror or its sources."""
        return [*filter(None, [self.config.get("mirror")]), *(self.config.get("sources") or ())]

    @property
    def dead_letter_subjects(self) -> set[str]:
        """Those of its consumers."""
        metadata = (each["config"].get("metadata") or {} for each in self.consumers.values())
        return {each[_DEAD_LETTERS] for each in metadata if each.get(_DEAD_LETTERS)}

    def stores(self, subject: str) -> bool:
        """Whether it listens on a subject."""
        subjects = self.config.get("subjects") or ()
        return any(overlaps(subject.encode(), each.encode()) for each in subjects)

    def has_diverged_unlike(self, original: DescribedStream) -> bool:
        """Whether this copy of a mirror was ahead of its origin's copy, as that of a busy stream is
        when it is taken later. It then answers no gets, and no update changes that."""
        own, theirs = (
            "has diverged" in str((each.info.get("mirror") or {}).get("error"))
            for each in (self, original)
        )
        return own and not theirs

    @property
    def source_positions(self) -> list[int]:
        """For each source, the last sequence that it has got from there; 0 if unknown."""
        positions = {_source_key(each): each.get("seq") for each in self.info.get("sources") or ()}
        return [positions.get(_source_key(each)) or 0 for each in self.config.get("sources") or ()]

    def continued_sources(self) -> list[Fields]:
        """Its sources, each starting after that."""
        return [
            _without_start(each) | {"opt_start_seq": position + 1}
            if position and not each.get("consumer")
            else each
            for each, position in zip(self.config["sources"], self.source_positions, strict=True)
        ]

    @property
    def shows_positions(self) -> bool:
        """Whether the last message that it has of a source is the last one that it has got."""
        return self.config["retention"] == "limits" and not self.state.get("num_deleted")

    def has_expired(self, message: ArchiveEntry) -> bool:
        """Whether a message is too old for this stream, by the clock of its server."""
        ages = [self.config.get("max_age")]
        ttl = get_header(message.headers, h.TTL) or b""
        if self.config.get("allow_msg_ttl") and h.is_ttl(ttl):
            ages.append(h.read_ttl(ttl))
        age = self._clock + time.monotonic_ns() + _SLACK - message.time
        return h.NO_EXPIRY not in ages and any(most and most <= age for most in ages)

    @property
    def is_declared(self) -> bool:
        """Whether the configuration file of its server has it."""
        return bool(_declaration(self.config))

    @cached_property
    def declared_consumers(self) -> dict[str, Fields]:
        """The configurations of the consumers in that file."""
        configs = {name: each["config"] for name, each in self.consumers.items()}
        return {
            name: each for name, each in configs.items() if self.is_declared and _declaration(each)
        }

    @property
    def is_unused(self) -> bool:
        """Whether it has never had a message."""
        return bool(self.state["last_seq"] < max(self.config.get("first_seq", 0), 1))

    @property
    def is_placeholder(self) -> bool:
        """Whether it also has nothing but what is declared."""
        is_declared = self.is_declared and len(self.declared_consumers) == len(self.consumers)
        return self.is_unused and is_declared

    @property
    def is_replicated(self) -> bool:
        """Whether all its replicas have all messages."""
        others = (self.info.get("cluster") or {}).get("replicas") or ()
        current = sum(each.get("current", False) and not each.get("lag") for each in others)
        return bool(current >= self.config.get("num_replicas", 1) - 1)

    @property
    def settings(self) -> str:
        """Digests of the declarations, and of the configurations that clients may change."""
        configs = [self.config, *(each["config"] for each in self.lasting.values())]
        # an upgrade of the server adds empty fields
        fields = [{k: v for k, v in own_config(each).items() if v} for each in configs]
        return f"{_digest([*filter(None, map(_declaration, configs))])} {_digest(fields)}"

    @property
    def deliveries(self) -> int:
        """A number that grows when clients consume."""
        return sum(each["delivered"]["consumer_seq"] for each in self.lasting.values())

    def mark_for_copy(self, last_seq: int) -> CopyMark:
        """The mark of a copy that ends at a sequence."""
        configs = [self.config, *(each["config"] for each in self.consumers.values())]
        digests = _digest([*self.consumers]), _digest([*map(own_config, configs)])
        return CopyMark(self.info["created"], last_seq, *digests)

    def config_for(self, copy: DescribedStream | None, changes: Fields) -> Fields:
        """The configuration that its copy should have."""
        return as_declared(self.config, copy.config if copy else {}) | changes

    def declared_loss(self, copy: DescribedStream, changes: Fields) -> str:
        """A field that a copy's server declares, and that may remove messages; ``""`` if none."""
        if not copy.is_declared:
            return ""
        # this imports much of the server
        from pubsub.declared.changes import stream_loss

        info = {"ts": render_moment(time.time_ns())} | self.info
        return stream_loss(info, self.config_for(copy, changes))

    def other_settings(self, copy: DescribedStream, changes: Fields) -> str:
        """How the configurations of a copy differ; ``""`` if they do not."""
        extra = copy.consumers.keys() - self.consumers.keys() - copy.declared_consumers.keys()
        if names := extra | (self.consumers.keys() - copy.consumers.keys()):
            return f"only one side has the consumer {min(names)}"
        if copy.mark is None or copy.mark.configs != self.mark_for_copy(0).configs:
            return "a configuration has changed"
        wanted = self.config_for(copy, changes)
        wanted["sources"] = [*map(_without_start, wanted.get("sources") or ())]
        # nats-server 2.9 lacks this field, whose default is not empty
        found = {"compression": "none"} | copy.config
        for key, value in wanted.items():
            if _lacks(value, found.get(key)):
                return f"its {key} is {json.dumps(value)}, not {json.dumps(found.get(key))}"
        return ""

    def other_structure(self, copy: DescribedStream) -> str:
        """A field whose change an update of the copy cannot follow; ``""`` if there is none."""
        wanted = self.config_for(copy, {})
        for key in ("retention", "storage", "mirror", "sources"):
            if _lacks(wanted.get(key), copy.config.get(key)) or _lacks(
                copy.config.get(key), wanted.get(key)
            ):
                return key
        return ""

    def has_passing_interest(self, copy: DescribedStream) -> bool:
        """Whether it may keep messages for a consumer that has ended in its copy."""
        ended = self.all_consumers.keys() - self.lasting.keys() - copy.all_consumers.keys()
        return bool(ended) and self.config["retention"] == "interest"

    def progress_beyond(self, copy: DescribedStream) -> str:
        """What clients have done with the consumers and settings of a copy; ``""`` if nothing."""
        mark, settings = copy.mark, copy.settings
        assert mark is not None
        # a reload of the target's file changes settings without any client
        is_known = mark.settings.split()[:1] == settings.split()[:1]
        is_same = (mark.settings, mark.deliveries) == (settings, copy.deliveries)
        for name, used in copy.consumers.items():
            if is_same and name in copy.lasting and not used["ack_floor"].get("last_active"):
                continue
            if (own := self.consumers.get(name)) is not None:
                if _advance(used) > _advance(own) and not _is_rewound(own, used):
                    return f"has a consumer {name} that is ahead of the source's"
            elif (
                name not in copy.declared_consumers and _digest([*copy.consumers]) != mark.consumers
            ):
                return f"has a consumer {name} of its own"
        if is_known and mark.settings != settings:
            return "has had a configuration changed, or a consumer added or deleted"
        return (
            "has delivered messages" if mark.settings and mark.deliveries != copy.deliveries else ""
        )


async def describe(side: Side, name: str) -> DescribedStream | None:
    """``None`` if the side has no such stream."""
    try:
        info = await side.api(f"STREAM.INFO.{name}")
        consumers = await side.pages(f"CONSUMER.LIST.{name}", "consumers")
    except MoveFailed as error:
        if error.code == errors.STREAM_NOT_FOUND.number:
            return None
        raise
    stream = DescribedStream(info, {each["name"]: each for each in consumers})
    if side.has_mark_files:
        stream.mark = stream.mark or side.unsaved_marks.get(name) or load_mark(info)
    if stream.mark is None or not side.is_target:
        return stream
    stream.copied = stream.mark.last_seq
    if not side.is_nats_server:
        # the mark does not know how far an interrupted update has come
        try:
            answer = await side.api(f"STREAM.RESTORE.{name}", pubsub_original=stream.mark.created)
        except MoveFailed as error:
            if error.code != errors.STREAM_NAME_EXIST_RESTORE_FAILED.number:
                raise
        else:
            stream.takes_updates = "pubsub_copied" in answer
            stream.copied = answer.get("pubsub_copied", stream.copied)
    return stream


async def describe_existing(side: Side, name: str) -> DescribedStream:
    """The same.

    :raises MoveFailed: the side has no such stream.
    """
    if (stream := await describe(side, name)) is None:
        raise MoveFailed(f"it was deleted at {side.title}", errors.STREAM_NOT_FOUND.number)
    return stream
