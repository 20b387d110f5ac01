"""Counts stored and reserved bytes, and refuses streams that would exceed the limits."""

from __future__ import annotations

import os
from collections import defaultdict
from collections.abc import Mapping
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from twisted.logger import Logger

from pubsub.jetstream import errors
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.streams.config import FILE, MEMORY, StreamConfig
from pubsub.jetstream.streams.memory_budget import MemoryBudget
from pubsub.jetstream.streams.open_batches import OpenBatches
from pubsub.runtime.container import memory_limit, parse_gomemlimit
from pubsub.runtime.portable_files import free_bytes
from pubsub.values.jetstream import JetStreamLimits

if TYPE_CHECKING:
    from collections.abc import Callable

    from twisted.internet.defer import Deferred

__all__ = [
    "FIELDS",
    "UNLIMITED",
    "AccountUsage",
    "FreedSpace",
    "Usage",
    "check_reservation",
    "check_tier",
    "count_reserved",
    "disk_space",
    "most_in_memory",
    "most_on_disk",
    "no_space",
    "release",
    "reserve",
]

_log = Logger()

#: More bytes than any disk can store.
UNLIMITED = 2**62
#: the names of the kinds of storage in ``$JS.API.INFO``
FIELDS = {MEMORY: "memory", FILE: "storage"}
#: the numbers of replicas that a replicated stream may have
_REPLICAS = range(2, 6)
#: The ticks between two looks at the free space, each of which wakes a thread.
_LOOK = 10
#: A store is measured again when this part of its space has become free: that reads all its files'
#: sizes.
_FREED_SHARE = 16


class Usage:
    """Stored and reserved bytes, for files and for memory.

    The ``max_bytes`` of a stream are reserved as long as the stream exists.

    :ivar distant: the bytes that other servers have stored for the same account.
    :ivar open_batches: the messages that wait in memory for the end of their batch.
    :ivar memory: the budget for what streams keep in memory; only that of the server is used.
    :ivar disk_space: the server's :func:`disk_space`; 0 if no default has needed it.
    """

    def __init__(self, most: Mapping[str, int]) -> None:
        #: the limits by the value of ``storage``; -1 for no limit
        self.most = dict(most)
        self.stored = {FILE: 0, MEMORY: 0}
        self.reserved = {FILE: 0, MEMORY: 0}
        self.distant = {FILE: 0, MEMORY: 0}
        self.distant_reserved = {FILE: 0, MEMORY: 0}
        self.open_batches = OpenBatches()
        self.disk_space = 0
        self.memory = MemoryBudget()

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


class AccountUsage(Usage):
    """The bytes of one account. Each stream counts once, on the server that runs it.

    Without tiers, the limits are for all replicas of all streams. Those of a tier are for one
    replica of each of its streams. In a cluster, the catalog has the reserved bytes.

    :ivar replicated: by their number of replicas, the part of the streams that have several.
    :ivar arrivals: the number of streams with messages that this server has taken over.
    """

    def __init__(self, limits: JetStreamLimits) -> None:
        super().__init__({})
        self.replicated: defaultdict[int, Usage] = defaultdict(lambda: Usage({}))
        self.arrivals = 0
        self.change_limits(limits)

    def change_limits(self, limits: JetStreamLimits) -> None:
        """Apply other limits."""
        self.most = _most(limits)
        self._is_tiered = bool(limits.tiers)
        self._most = {replicas: _most(limits.tier(replicas)) for replicas in _REPLICAS}
        tiers = [tier for _, tier in limits.tiers] or [limits]
        self.is_limited = any(max(_most(tier).values()) >= 0 for tier in tiers)
        if not self.is_limited:
            # the other servers are not asked any more
            self.set_distant({})

    def capacity(self, storage: str, replicas: int) -> int:
        """The :meth:`free_space` of an empty account; negative if it has no limit."""
        return self._most.get(replicas, self.most)[storage] // (1 if self._is_tiered else replicas)

    def free_space(self, storage: str, replicas: int = 1) -> int:
        """The number of bytes by which a stream with so many replicas may still grow."""
        most = self._most.get(replicas, self.most)[storage]
        if most < 0:
            return UNLIMITED
        used = self.stored[storage] + self.distant[storage]
        if self._is_tiered and replicas > 1:
            part = self.replicated[replicas]
            return most - part.stored[storage] - part.distant[storage]
        for count, part in self.replicated.items():
            size = part.stored[storage] + part.distant[storage]
            used += -size if self._is_tiered else (count - 1) * size
        return (most - used) // replicas if replicas > 1 else most - used

    def figures(self) -> dict[str, int]:
        """The bytes of the streams that run here, for other servers. Those of replicated streams
        are in it a second time, with their tier: ``storage``, ``R3.storage``."""
        figures = {}
        for storage, name in FIELDS.items():
            figures[name] = self.stored[storage]
            figures[f"reserved_{name}"] = self.reserved[storage]
            figures |= {f"R{n}.{name}": part.stored[storage] for n, part in self.replicated.items()}
        return figures

    def set_distant(self, sums: Mapping[str, int]) -> None:
        """Take the sums of the :meth:`figures` of the other servers."""
        for storage, name in FIELDS.items():
            self.distant[storage] = sums.get(name, 0)
            self.distant_reserved[storage] = sums.get(f"reserved_{name}", 0)
            for replicas in _REPLICAS:
                size = sums.get(f"R{replicas}.{name}", 0)
                if size or replicas in self.replicated:
                    self.replicated[replicas].distant[storage] = size

    def take_over(self, config: StreamConfig, size: int) -> None:
        """Do not count a stream twice that has run on another server until now."""
        self.arrivals += size > 0
        part = self.replicated[config.num_replicas] if config.num_replicas > 1 else self
        size = min(size, part.distant[config.storage])
        for usage in {self, part}:
            usage.distant[config.storage] -= size


def _most(limits: JetStreamLimits) -> dict[str, int]:
    return {FILE: limits.max_storage, MEMORY: limits.max_memory}


def disk_space(directory: str) -> int:
    """The bytes of its disk that a store can have: the free ones, and those of all its files. That
    stays the same however much the server writes. It reads each directory."""
    size, directories, free = 0, [directory], _free_near(directory)
    while directories:
        # a store that cannot be read says so when it opens
        with suppress(OSError), os.scandir(directories.pop()) as entries:
            for entry in entries:
                found = entry.stat(follow_symlinks=False)
                size += found.st_blocks * 512 if hasattr(found, "st_blocks") else found.st_size
                if entry.is_dir(follow_symlinks=False):
                    directories.append(entry.path)
    # a file that was deleted or written meanwhile must not count twice
    return size + min(free, _free_near(directory))


def _free_near(directory: str) -> int:
    """The directory may not exist yet if several servers share the streams."""
    directory = os.path.abspath(directory)
    while not os.path.exists(directory):
        directory = os.path.dirname(directory)
    return free_bytes(directory)


def most_on_disk(directory: str, usage: Usage) -> int:
    """The default limit for files: three quarters of ``usage.disk_space``. This raises that if the
    disk has grown, or if streams count more bytes than they take on it."""
    usage.disk_space = max(usage.disk_space, _free_near(directory) + usage.stored[FILE])
    return _default_limit(usage.disk_space)


def _default_limit(space: int) -> int:
    return space // 4 * 3


class FreedSpace:
    """Raises the default limit for files when other programs free space, or the disk grows.

    :param in_thread: runs a function that waits for the disk.
    :param is_default: whether the limit is the default one at present.
    """

    def __init__(
        self,
        directory: str,
        usage: Usage,
        in_thread: Callable[..., Deferred[Any]],
        is_default: Callable[[], bool],
    ) -> None:
        self._directory, self._usage = directory, usage
        self._in_thread, self._is_default = in_thread, is_default
        #: the fewest free bytes since the store was last measured
        self._lowest = _free_near(directory) if usage.disk_space else 0
        self._ticks, self._is_busy = 0, False

    def tick(self) -> None:
        """Called every second."""
        self._ticks += 1
        if self._ticks >= _LOOK and not self._is_busy and self._is_default():
            self._ticks, self._is_busy = 0, True
            self._in_thread(self._measure).addCallback(self._measured)

    def _measure(self) -> int:
        """The :func:`disk_space` if that may have grown much; otherwise 0."""
        # a disk that fails shows in the store
        with suppress(OSError):
            free = _free_near(self._directory)
            self._lowest = min(self._lowest, free)
            if free - self._lowest > self._usage.disk_space // _FREED_SHARE:
                self._lowest = free
                return disk_space(self._directory)
        return 0

    def _measured(self, space: int) -> None:
        usage, self._is_busy = self._usage, False
        # after the store's own deletions, it is about the same
        if space - usage.disk_space > usage.disk_space // (2 * _FREED_SHARE) and self._is_default():
            usage.disk_space = space
            usage.most[FILE] = _default_limit(space)
            _log.info(
                "JetStream: the disk has more space, so streams may have up to {disk:.1f} GiB",
                disk=usage.most[FILE] / 2**30,
            )


def most_in_memory() -> int:
    """The default limit for memory: three quarters of what this process may use.

    Deployments that come from nats-server declare that with ``GOMEMLIMIT``.
    """
    limit = memory_limit()
    try:
        if (declared := parse_gomemlimit(os.environ.get("GOMEMLIMIT", ""))) is not None:
            limit = min(limit, declared)
    except ValueError as error:
        _log.warn("The default of max_memory_store ignores GOMEMLIMIT: {error}", error=error)
    return limit // 4 * 3


def check_tier(limits: JetStreamLimits, replicas: int) -> None:
    """Check that an account has limits for streams with so many replicas.

    :raises ApiError: its JWT has only other tiers.
    """
    if not limits.allows(replicas):
        raise ApiError(errors.NO_LIMITS)


def no_space(storage: str) -> ApiError:
    """The error for bytes that cannot be reserved."""
    in_memory = storage == MEMORY
    return ApiError(
        errors.MEMORY_RESOURCES_EXCEEDED if in_memory else errors.STORAGE_RESOURCES_EXCEEDED
    )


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
        raise no_space(after.storage)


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
