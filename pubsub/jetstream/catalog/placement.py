"""Chooses the servers of a stream, by the rules and with the errors of nats-server."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from typing import TYPE_CHECKING, NamedTuple

from pubsub.jetstream import errors
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.streams.config import MEMORY, Placement

if TYPE_CHECKING:
    from pubsub.jetstream.catalog.records import ServerRecord
    from pubsub.jetstream.streams.config import StreamConfig

__all__ = ["EXCLUDED", "Candidate", "choose_servers"]

#: A server with this tag takes no new streams.
EXCLUDED = "!jetstream"
#: Servers with this part of the most available space count as equal, since the default limits of
#: equal machines differ a little.
_ALIKE = 0.9
#: in the order of nats-server's message
_REASONS = _OFFLINE, _EXCLUDE_TAG, _STORAGE, _NOT_UNIQUE, _OTHER, _NO_REPLICAS = (
    "peer offline",
    "exclude tag set",
    "insufficient storage",
    "server tag not unique",
    "miscellaneous issue",
    "only the store 'file' supports replicas",
)
_TAG_REASONS = _NOT_MATCHED, _TAG_EXCLUDED = "tags not matched", "tags excluded"


class Candidate(NamedTuple):
    """A server, and its load."""

    record: ServerRecord
    #: false also in lame duck mode
    is_online: bool
    #: the bytes of the stream's kind of storage that are neither used nor reserved
    available: int
    streams: int
    replicated: int
    #: whether its disk hangs or is far slower than the others, or its memory budget is nearly used
    is_slow: bool = False
    #: whether the stream needs its disk, and that is full
    is_full: bool = False


def choose_servers(
    config: StreamConfig,
    candidates: Sequence[Candidate],
    clusters: Iterable[str],
    unique_tag: str = "",
    keep: Sequence[int] = (),
    *,
    moves: bool = False,
) -> tuple[int, ...]:
    """Return ``num_replicas`` servers of one cluster, the best first. A minority may be offline,
    or have a full disk.

    :param clusters: those to try, in this order, unless the configuration names one.
    :param unique_tag: the prefix of a tag in which the servers have to differ.
    :param keep: servers that come first, whatever their tags are.
    :param moves: whether the others have to copy the stream, even if it has one replica.
    :raises ApiError: there are too few suitable ones.
    """
    count = config.num_replicas or 1
    if len(keep) >= count:
        return tuple(keep[:count])
    choice = _Choice(config, unique_tag.lower(), moves)
    kept = [each for each in candidates if each.record.key in keep]
    named = config.placement.cluster if config.placement is not None else ""
    for cluster in [named] if named else clusters:
        others = [each for each in candidates if each.record.cluster == cluster]
        chosen = choice.among(
            [each for each in others if each not in kept], kept, count - len(keep)
        )
        if chosen:
            return (*keep, *chosen)
    raise ApiError(errors.CLUSTER_NO_PEERS, choice.failure())


class _Choice:
    """The rules for one stream, and the reasons for which they have excluded servers."""

    def __init__(self, config: StreamConfig, unique_tag: str, moves: bool) -> None:
        self._config = config
        self._is_replicated = config.num_replicas > 1
        self._is_copied = moves or self._is_replicated
        self._tags = (config.placement or Placement()).tags
        is_chosen = any(tag.lower().lstrip("!").startswith(unique_tag) for tag in self._tags)
        self._unique = "" if is_chosen else unique_tag
        self._reasons: dict[str, dict[str, None]] = {}

    def among(
        self, candidates: Sequence[Candidate], kept: Collection[Candidate], count: int
    ) -> list[int]:
        """Return so many more servers, or none."""
        suitable = [each for each in candidates if self._is_suitable(each)]
        taken = {self._unique_value(each) for each in kept}
        chosen: list[Candidate] = []
        while suitable and len(chosen) < count:
            best = self._best(suitable)
            suitable.remove(best)
            value = self._unique_value(best)
            if self._unique and (not value or value in taken):
                self._exclude(_NOT_UNIQUE)
            else:
                taken.add(value)
                chosen.append(best)
        if len(chosen) < count:
            return []
        unable = [each for each in chosen if each.is_full or not each.is_online]
        if len(kept) + len(chosen) - len(unable) <= self._config.num_replicas // 2:
            self._exclude(_STORAGE if any(each.is_full for each in unable) else _OFFLINE)
            return []
        return [each.record.key for each in chosen]

    def _unique_value(self, candidate: Candidate) -> str:
        return next((tag for tag in candidate.record.tags if tag.startswith(self._unique)), "")

    def _exclude(self, reason: str, tag: str = "") -> bool:
        self._reasons.setdefault(reason, {})[tag] = None
        return False

    def _is_suitable(self, candidate: Candidate) -> bool:
        server, config = candidate.record, self._config
        if server.evacuating or EXCLUDED in server.tags:
            return self._exclude(_EXCLUDE_TAG)
        for tag in self._tags:
            name = tag.removeprefix("!")
            if (name.lower() in server.tags) == tag.startswith("!"):
                return self._exclude(_NOT_MATCHED if name == tag else _TAG_EXCLUDED, name)
        if config.max_bytes > max(candidate.available, 0):
            return self._exclude(_STORAGE)
        if self._is_replicated and 0 < server.max_ha_assets <= candidate.replicated:
            return self._exclude(_OTHER)
        if self._is_copied and config.storage != MEMORY and not server.replicates:
            return self._exclude(_NO_REPLICAS)
        return True

    def _best(self, candidates: Sequence[Candidate]) -> Candidate:
        present = [each for each in candidates if each.is_online] or candidates
        present = [each for each in present if not each.is_full] or present
        present = [each for each in present if not each.is_slow] or present
        if self._is_replicated:
            fewest = min(each.replicated for each in present)
            present = [each for each in present if each.replicated == fewest]
        most = max(each.available for each in present)
        spacious = [each for each in present if each.available >= most * _ALIKE] or present
        return min(spacious, key=lambda each: each.streams)

    def failure(self) -> str:
        """The description of the error."""
        parts = ["no suitable peers for placement", *filter(self._reasons.__contains__, _REASONS)]
        for reason in filter(self._reasons.__contains__, _TAG_REASONS):
            tags = ", ".join(f"'{tag}'" for tag in self._reasons[reason])
            parts.append(f"{reason} [{tags}]")
        return ", ".join(parts)
