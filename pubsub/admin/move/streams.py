"""A stream as one side describes it, and how it differs from its copy. No I/O.

A copy has a *mark* in its metadata, which says what it was made from. So the command keeps no state
of its own, and replaces nothing else.
"""

from __future__ import annotations

import json
from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

from pubsub.values.digests import short_hash

if TYPE_CHECKING:
    from pubsub.admin.move.side import Fields

__all__ = ["CopyMark", "DescribedStream"]

_KEY = "pubsub-admin.move"
#: Metadata that a server adds for itself.
_OF_SERVERS = "_nats."


def _digest(value: object) -> str:
    return short_hash(json.dumps(value, sort_keys=True), 12).decode()


def _own(config: Fields) -> Fields:
    """A configuration as its owner wrote it."""
    metadata = (config.get("metadata") or {}).items()
    kept = {key: text for key, text in metadata if key != _KEY and not key.startswith(_OF_SERVERS)}
    return config | {"metadata": kept}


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


class CopyMark(NamedTuple):
    """The original of a copy."""

    created: str
    last_seq: int
    #: digests of the names of its consumers, and of all configurations
    consumers: str
    configs: str
    #: whether the messages of both were compared
    is_compared: bool = False

    def added_to(self, config: Fields) -> Fields:
        """The configuration with this mark in place of an earlier one."""
        config = _own(config)
        return config | {"metadata": config["metadata"] | {_KEY: json.dumps(self)}}


@dataclass
class DescribedStream:
    """The info of a stream, and those of its consumers by their names."""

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

    @property
    def origins(self) -> list[Fields]:
        """Its mirror or its sources."""
        return [*filter(None, [self.config.get("mirror")]), *(self.config.get("sources") or ())]

    def continued_sources(self) -> list[Fields]:
        """Its sources, each starting after the last message that it has got from there."""
        positions = {_source_key(each): each.get("seq") for each in self.info.get("sources") or ()}
        return [
            _without_start(each) | {"opt_start_seq": position + 1}
            if (position := positions.get(_source_key(each))) and not each.get("consumer")
            else each
            for each in self.config["sources"]
        ]

    @property
    def expires(self) -> bool:
        """Whether messages go by themselves, so that two sides seldom have the same ones."""
        return bool(self.config.get("max_age") or self.config.get("allow_msg_ttl"))

    @property
    def is_replicated(self) -> bool:
        """Whether all its replicas have all messages."""
        others = (self.info.get("cluster") or {}).get("replicas") or ()
        current = sum(each.get("current", False) and not each.get("lag") for each in others)
        return bool(current >= self.config.get("num_replicas", 1) - 1)

    @property
    def mark(self) -> CopyMark | None:
        """``None`` unless it is a copy."""
        try:
            mark = CopyMark(*json.loads(self.config["metadata"][_KEY]))
        except (KeyError, TypeError, ValueError):
            return None
        return mark if isinstance(mark.last_seq, int) else None

    def mark_for_copy(self, last_seq: int) -> CopyMark:
        """The mark of a copy that ends at a sequence."""
        configs = [_own(self.config), *(_own(each["config"]) for each in self.consumers.values())]
        return CopyMark(
            self.info["created"], last_seq, _digest([*self.consumers]), _digest(configs)
        )

    def has_messages_of(self, other: DescribedStream) -> bool:
        """Whether the numbers of its messages are those of another stream."""
        names = ("last_seq", "messages", "first_seq")[: 3 if self.state["messages"] else 2]
        return all(self.state[name] == other.state[name] for name in names)

    def difference(self, copy: DescribedStream, changes: Fields) -> str:
        """What a copy lacks, as far as the infos tell; ``""`` if nothing.

        :param changes: what the copy's configuration should have instead.
        """
        if self.state["last_seq"] != copy.state["last_seq"]:
            return f"its last sequence is {self.state['last_seq']}, not {copy.state['last_seq']}"
        if not self.expires and not self.has_messages_of(copy):
            return f"it has {self.state['messages']} messages, not {copy.state['messages']}"
        if names := self.consumers.keys() ^ copy.consumers.keys():
            return f"only one side has the consumer {min(names)}"
        if copy.mark is None or copy.mark.configs != self.mark_for_copy(0).configs:
            return "a configuration has changed"
        sources = {"sources": [*map(_without_start, self.config.get("sources") or ())]}
        for key, value in (_own(self.config) | sources | changes).items():
            if _lacks(value, copy.config.get(key)):
                return f"its {key} is {json.dumps(value)}, not {json.dumps(copy.config.get(key))}"
        for name, each in self.consumers.items():
            other = copy.consumers[name]
            is_at_floor = other["delivered"]["stream_seq"] >= each["ack_floor"]["stream_seq"]
            if _is_rewound(each, other) and is_at_floor:
                continue
            if self._position(each) != self._position(other):
                return f"its consumer {name} is at another position"
        return ""

    def _position(self, consumer: Fields) -> tuple[int, ...]:
        # Servers differ in the stream sequences that they show between two selected messages.
        position = consumer["delivered"]["consumer_seq"], consumer["num_ack_pending"]
        return position if self.expires else (*position, consumer["num_pending"])

    def progress_beyond(self, copy: DescribedStream, mark: CopyMark) -> str:
        """What clients have done with the consumers of a copy; ``""`` if nothing."""
        for name, used in copy.consumers.items():
            if (own := self.consumers.get(name)) is None:
                if _digest([*copy.consumers]) != mark.consumers:
                    return f"has a consumer {name} of its own"
            elif _advance(used) > _advance(own) and not _is_rewound(own, used):
                return f"has a consumer {name} that is ahead of the source's"
        return ""
