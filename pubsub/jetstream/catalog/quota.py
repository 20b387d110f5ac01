"""The limits of an account that the catalog enforces: the number of its streams, and their reserved
bytes. A change carries them, so servers that create streams at once cannot exceed them together."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, NamedTuple

from pubsub.jetstream import errors
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.streams.config import MEMORY
from pubsub.jetstream.usage import no_space

if TYPE_CHECKING:
    from pubsub.jetstream.streams.config import StreamConfig
    from pubsub.values.jetstream import JetStreamLimits

__all__ = ["NO_QUOTA", "STREAMS", "Quota", "Share", "Shares"]

STREAMS = "streams"


class Share(NamedTuple):
    """What one stream takes of the limits of its account."""

    replicas: int
    storage: str
    #: its ``max_bytes``
    reserved: int


class Quota(NamedTuple):
    """The limits for one stream's tier and kind of storage; -1 for none.

    :ivar is_tiered: whether they are for the streams with that number of replicas, and count one
        replica of each. Otherwise they are for all streams, and count each replica.
    :ivar is_requested: whether a client asks for the change, so that the stream's present servers
        need room for it, too. Level 1 has no such rule.
    """

    streams: int = -1
    size: int = -1
    is_tiered: bool = False
    is_requested: bool = False

    @classmethod
    def of(cls, limits: JetStreamLimits, config: StreamConfig) -> Quota:
        """Select from the limits of an account."""
        tier = limits.tier(config.num_replicas)
        size = tier.max_memory if config.storage == MEMORY else tier.max_storage
        streams = tier.max_streams if tier.max_streams > 0 else -1
        return cls(streams, size, bool(limits.tiers), is_requested=True)


NO_QUOTA = Quota()


class Shares(Counter[tuple[int, str]]):
    """By the number of replicas: the :data:`STREAMS` of an account, and their reserved bytes for
    each kind of storage."""

    def add(self, share: Share, sign: int = 1) -> None:
        """Add a stream, or subtract it."""
        self[share.replicas, STREAMS] += sign
        self[share.replicas, share.storage] += sign * share.reserved

    def check(self, quota: Quota, before: Share | None, after: Share) -> None:
        """Check a new or changed stream. One that takes no more than before is always allowed, and
        a new one without ``max_bytes`` needs a byte that is not reserved.

        :raises ApiError: it exceeds the quota.
        """

        def weight(replicas: int) -> int:
            return replicas == after.replicas if quota.is_tiered else replicas

        more = weight(after.replicas) * after.reserved
        if before is not None and weight(before.replicas):
            more -= weight(before.replicas) * before.reserved
        else:
            more = more or weight(after.replicas)
            streams = sum(n for (r, kind), n in self.items() if kind == STREAMS and weight(r))
            if 0 <= quota.streams <= streams:
                raise ApiError(errors.MAXIMUM_STREAMS_LIMIT)
        reserved = sum(n * weight(r) for (r, kind), n in self.items() if kind == after.storage)
        if more > 0 and 0 <= quota.size < reserved + more:
            raise no_space(after.storage)
