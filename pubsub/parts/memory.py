"""Gives JetStream the memory budget that follows from the options and the cgroup."""

from __future__ import annotations

from typing import TYPE_CHECKING

from twisted.logger import Logger

from pubsub.jetstream.store.compressed import limit_cache
from pubsub.jetstream.streams.config import FILE
from pubsub.jetstream.streams.memory_budget import budget_for
from pubsub.process.limits import hard_limit, release_free_memory
from pubsub.runtime.container import usable_cores

if TYPE_CHECKING:
    from pubsub.config.options import Options
    from pubsub.jetstream.service import JetStream

__all__ = ["limit_memory"]

_log = Logger()


def limit_memory(service: JetStream, options: Options) -> None:
    """Apply the hard limit of memory, at the start, at each reload, and when it has changed."""
    service.memory.release = release_free_memory
    limit, budget = hard_limit(options.memory_limit), service.usage.memory
    workers = options.workers if options.workers > 0 else usable_cores()
    most = budget_for(limit, workers, is_member=bool(options.cluster.port or options.gateway.port))
    if limit and most != budget.most:
        _log.info(
            "JetStream: under the memory limit of {limit} MiB, keys, message ids and memory "
            "streams have a budget of {most} MiB",
            limit=limit >> 20,
            most=most >> 20,
        )
    budget.configure(limit, most)
    limit_cache(limit)
    if (backlog := getattr(service.stores[FILE], "backlog", None)) is not None:
        backlog.follow(limit)
