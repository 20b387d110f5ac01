"""The rows: what a server holds, and what it has to do then."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial

from bench.growth import buckets, consumers, streams
from bench.growth.site import HOUR, Site

__all__ = ["CPU", "FACTOR", "MEMORY", "ROWS", "Content", "Row"]

#: The large size divided by the small one.
FACTOR = 10
#: the units of rows
CPU, MEMORY = "ms", "MiB"


@dataclass(frozen=True)
class Content:
    """What a server holds. It is filled once, for all rows that follow each other in ``ROWS``."""

    #: the plural of what is counted
    noun: str
    #: the small size; 0 if there are no sizes
    size: int
    #: returns the cost of the part of its work that a row shows
    fill: Callable[[Site], float]
    #: further members of the block ``jetstream`` of a peer
    peer_options: str = ""

    def sizes(self, scale: int) -> dict[str, int]:
        """Return the sizes by their names, given the divisor ``--scale``."""
        small = max(self.size // scale, 1)
        return {"small": small, "large": FACTOR * small} if self.size else {"large": 0}


@dataclass(frozen=True)
class Row:
    """One measurement. It leaves the server fit for further rounds and for the next rows."""

    name: str
    title: str
    content: Content
    measure: Callable[[Site], float]
    #: whether the job itself grows with the size, as it touches all that the server holds
    touches_all: bool
    #: the most rounds, for a row that takes long; 0 for no limit
    rounds: int = 0
    unit: str = CPU
    #: whether each round needs a newly filled server
    fills: bool = False


def _filling(
    name: str, title: str, content: Content, rounds: int = 1, *, touches_all: bool = True
) -> Row:
    return Row(name, title, content, lambda site: site.filling, touches_all, rounds, fills=True)


def _memory(name: str, title: str, content: Content, *, touches_all: bool = True) -> Row:
    return Row(name, title, content, lambda site: site.filled_memory, touches_all, 1, MEMORY)


def _restart(name: str, content: Content, measure: Callable[[Site], float], rounds: int = 3) -> Row:
    return Row(name, "restart", content, measure, True, rounds)


def _memory_after_restart(site: Site) -> float:
    streams.restart_log(site)
    return site.memory()


_WAITING = Content("waiting consumers", 1000, consumers.add_waiting)
_CHURN = Content("short-lived consumers", 10_000, consumers.churn)
_PENDING = Content("unacknowledged messages", 100_000, consumers.leave_unacknowledged)
_KEYS = Content("keys", 100_000, buckets.put_keys)
_LOG = Content("messages", 1_000_000, streams.fill_log)
_DELETES = Content("deletes inside a stream", 10_000, streams.delete_inside)
_SUBJECTS = Content("subjects", 11_000, streams.fill_subjects)
_AGING = Content("subjects with max_age", 100_000, partial(streams.fill_subjects, max_age=HOUR))
_IDS = Content("message ids", 50_000, streams.fill_ids)
_SOURCES = Content("sources", 20, streams.through_sources)
_STREAMS = Content("streams", 1000, streams.add_many)
_SYNCED_STREAMS = replace(
    _STREAMS, noun="streams, against sync_interval: always", peer_options="sync_interval: always"
)
_SYNCED = Content("against sync_interval: always", 0, lambda site: 0.0, "sync_interval: always")

_ONE_SUBJECT = partial(streams.filter_from_middle, wildcard=False)
_TEN_SUBJECTS = partial(streams.filter_from_middle, wildcard=True)

ROWS = (
    _filling("consumers", "create them", _WAITING),
    Row("wake", "one message to one of them", _WAITING, consumers.wake_one, False),
    _filling("keys", "put them", _KEYS, 3),
    Row("watch", "start a watch or key list", _KEYS, buckets.start_watch, True),
    Row("watch-read", "then 20,000 keys of it", _KEYS, buckets.read_keys, False),
    Row("watch-key", "watch *.key", _KEYS, buckets.watch_key, False),
    Row("watch-group", "watch 1 % of them", _KEYS, buckets.watch_group, True),
    Row("purge", "purge 1,000 by a filter", _KEYS, buckets.purge_by_filter, False),
    Row("purge-each", "purge 1,000 one by one", _KEYS, buckets.purge_each, False),
    _restart("keys-restart", _KEYS, buckets.restart),
    Row("first-watch", "restart, and watch *.key", _KEYS, buckets.first_watch, True, 3),
    Row("filter", "consumer of a subject, from the middle", _LOG, _ONE_SUBJECT, False),
    Row("filter-wildcard", "consumer of a wildcard, from the middle", _LOG, _TEN_SUBJECTS, False),
    _restart("log-restart", _LOG, streams.restart_log, 1),
    Row("log-memory", "memory after a restart", _LOG, _memory_after_restart, True, 1, MEMORY),
    _filling("deletes", "delete them", _DELETES),
    Row("subjects", "stream info with all of them", _SUBJECTS, streams.list_subjects, True),
    Row("backup", "backup, with one message of each", _SUBJECTS, streams.back_up, True),
    Row("restore", "restore it", _SUBJECTS, streams.restore, True),
    _memory("age-memory", "memory", _AGING),
    _restart("ids-restart", _IDS, streams.restart_ids),
    _filling("sources", "100,000 messages through them", _SOURCES, 5, touches_all=False),
    Row("sources-runs", "the same in runs of 100", _SOURCES, streams.runs_through_sources, False),
    # nats-server does other work at its first restart than at further ones
    replace(_restart("sources-restart", _SOURCES, streams.restart_sources), fills=True),
    _filling("churn", "create and drop them", _CHURN, 3),
    _memory("churn-memory", "memory afterwards", _CHURN, touches_all=False),
    _filling("pending", "deliver them", _PENDING, 3),
    _memory("pending-memory", "memory", _PENDING),
    Row("pending-ack", "acknowledge one, deliver one", _PENDING, consumers.acknowledge, False),
    _restart("pending-restart", _PENDING, consumers.restart_unacknowledged),
    _filling("streams", "create them, with a message each", _STREAMS),
    _memory("streams-memory", "memory", _STREAMS),
    Row("streams-publish", "one message to one of them", _STREAMS, streams.publish_to_one, False),
    Row(
        "streams-synced",
        "one message to one of them",
        _SYNCED_STREAMS,
        streams.publish_to_one,
        False,
    ),
)
