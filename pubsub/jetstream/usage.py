"""Counts stored and reserved bytes, and refuses streams that would exceed the limits."""

from __future__ import annotations

import os
from collections.abc import Mapping

from pubsub.jetstream import errors
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.streams.config import FILE, MEMORY, StreamConfig
from pubsub.jetstream.streams.open_batches import OpenBatches
from pubsub.values.jetstream import JetStreamLimits

__all__ = [
    "UNLIMITED",
    "Usage",
    "account_usage",
    "check_reservation",
    "count_reserved",
    "most_in_memory",
    "most_on_disk",
    "release",
    "reserve",
]

#: More bytes than any disk can store.
UNLIMITED = 2**62


class Usage:
    """Stored and reserved bytes, for files and for memory.

    The ``max_bytes`` of a stream are reserved as long as the stream exists.

    :ivar distant: the bytes that other servers have stored for the same account.
    :ivar open_batches: the messages that wait in memory for the end of their batch.
    """

    def __init__(self, most: Mapping[str, int]) -> None:
        #: the limits by the value of ``storage``; -1 for no limit
        self.most = dict(most)
        self.stored = {FILE: 0, MEMORY: 0}
        self.reserved = {FILE: 0, MEMORY: 0}
        self.distant = {FILE: 0, MEMORY: 0}
        self.distant_reserved = {FILE: 0, MEMORY: 0}
        self.open_batches = OpenBatches()

    def free_space(self, storage: str) -> int:
        """The number of bytes that may still be stored."""
        most = self.most[storage]
        if most < 0:
            return UNLIMITED
        return most - self.stored[storage] - self.distant[storage]

    def can_reserve(self, storage: str, size: int) -> bool:
        """Whether ``size`` more bytes can be reserved."""
        most = self.most[storage]
        reserved = self.reserved[storage] + self.distant_reserved[storage]
        return most < 0 or reserved + size <= most


def most_on_disk(directory: str, stored: int) -> int:
    """The default limit for files: three quarters of the space on disk.

    :param directory: it may not exist yet if several servers share the streams.
    :param stored: the bytes that streams already use.
    """
    directory = os.path.abspath(directory)
    while not os.path.exists(directory):
        directory = os.path.dirname(directory)
    found = os.statvfs(directory)
    return (found.f_bavail * found.f_frsize + stored) // 4 * 3


def most_in_memory() -> int:
    """The default limit for memory."""
    return os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") // 4 * 3


def account_usage(limits: JetStreamLimits) -> Usage:
    """The usage of one account."""
    return Usage({FILE: limits.max_storage, MEMORY: limits.max_memory})


def _reserved(config: StreamConfig | None) -> int:
    return max(config.max_bytes, 0) if config is not None else 0


def check_reservation(
    usages: tuple[Usage, ...], before: StreamConfig | None, after: StreamConfig
) -> None:
    """Check what :meth:`reserve` checks. A new stream without ``max_bytes`` needs a byte that is
    not reserved.

    :raises ApiError: the limit would be exceeded.
    """
    more = _reserved(after) - _reserved(before) if before is not None else _reserved(after) or 1
    if more > 0 and not all(usage.can_reserve(after.storage, more) for usage in usages):
        in_memory = after.storage == MEMORY
        raise ApiError(
            errors.MEMORY_RESOURCES_EXCEEDED if in_memory else errors.STORAGE_RESOURCES_EXCEEDED
        )


def reserve(usages: tuple[Usage, ...], before: StreamConfig | None, after: StreamConfig) -> None:
    """Reserve the ``max_bytes`` of a stream.

    :param before: the previous configuration, ``None`` for a new stream.
    :raises ApiError: the limit would be exceeded.
    """
    check_reservation(usages, before, after)
    more = _reserved(after) - _reserved(before)
    for usage in usages:
        usage.reserved[after.storage] += more


def count_reserved(usages: tuple[Usage, ...], config: StreamConfig) -> None:
    """Count the bytes that an existing stream has reserved, even if the limits are lower now."""
    for usage in usages:
        usage.reserved[config.storage] += _reserved(config)


def release(usages: tuple[Usage, ...], config: StreamConfig) -> None:
    """Release the bytes that a deleted stream had reserved."""
    for usage in usages:
        usage.reserved[config.storage] -= _reserved(config)
