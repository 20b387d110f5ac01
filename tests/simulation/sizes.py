"""Small limits, so that a few hundred messages take the paths that otherwise need gigabytes."""

from __future__ import annotations

from random import Random
from typing import TYPE_CHECKING, Any

from pubsub.consensus import entries, host
from pubsub.consensus.limits import HostLimits
from pubsub.consensus.log import LogSizes
from pubsub.jetstream.catalog import meta
from pubsub.jetstream.consumers import push
from pubsub.jetstream.replicas import leadership, pieces, raft_log, source, transfer

if TYPE_CHECKING:
    import pytest

__all__ = ["use_small_sizes"]

_KIB = 1024


def use_small_sizes(patch: pytest.MonkeyPatch, chance: Random) -> tuple[HostLimits, LogSizes]:
    """Choose the limits of one run, and return those of consensus."""
    limits = HostLimits(
        frame=chance.choice((1, 8)) * _KIB,
        window=64 * _KIB,
        unsynced=32 * _KIB,
        backlog=32 * _KIB,
        kept=chance.choice((32, 128)) * _KIB,
        entries=chance.choice((16, 64, 256)),
        memory=512 * _KIB,
    )
    sizes = LogSizes(16 * _KIB, chance.choice((128, 512)) * _KIB, 32)
    values: list[tuple[Any, str, Any]] = [
        (host, "HostLimits", lambda: limits),
        (host, "_BUDGET", chance.choice((16 * _KIB, host._BUDGET))),
        (entries, "_CACHED", chance.choice((2 * _KIB, entries._CACHED))),
        (raft_log, "LogSizes", lambda: sizes),
        (leadership, "MOST_UNCOMMITTED", 8 * _KIB),
        # flow control is what bounds the uncommitted messages of a mirror
        (push, "_FIRST_WINDOW", 8 * _KIB),
        (push, "_LARGEST_WINDOW", 16 * _KIB),
        (source, "_NEAR", 4 * _KIB),
        (transfer, "_BETWEEN_SYNCS", 8 * _KIB),
        (meta, "_PIECE", 400),
        (pieces, "LARGEST", 2 * _KIB),
    ]
    for module, name, value in values:
        patch.setattr(module, name, value)
    return limits, sizes
