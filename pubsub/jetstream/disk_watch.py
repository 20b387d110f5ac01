"""Notices a disk that hangs, or is far slower than those of the other servers.

Theory of operation. Once a second, the watch looks at the syncs of the streams and of the Raft log.
It counts these looks rather than seconds, so that a process that was stopped does not blame its
disk. There are two verdicts:

hangs     No sync has ended for some seconds, although one is under way.
is slow   Other servers would do far better, so this one should not lead.

The second is always a comparison, with the times that the servers announce: if all disks are
equally slow, or all hang, no leadership moves. While any server announces a long time, all sync
once a second even if they are idle, so that each side of the comparison is recent.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Final

from twisted.logger import Logger

from pubsub.health.conditions import DISK_SLOW
from pubsub.jetstream.streams.config import FILE
from pubsub.store_interfaces import StoreProblem

if TYPE_CHECKING:
    from pubsub.consensus.log import RaftLog
    from pubsub.jetstream.catalog.meta import MetaGroup
    from pubsub.jetstream.lifecycle.account import JetStreamAccount
    from pubsub.store_interfaces import IStore

__all__ = ["DiskWatch"]

#: The looks after which a sync hangs. Clients wait 5 s for an acknowledgement by default.
_HANGING: Final = 4
#: Seconds of a sync below which no disk is slow: a sound hard disk takes a tenth of that.
_HARMLESS: Final = 0.1
#: A slow disk takes this many times as long as most others. It has recovered below half of both.
_FAR: Final = 5
#: The looks that make a disk slow, of which each good one takes one back; and the good ones in a
#: row after which it has recovered.
_SUSPECT, _PROBATION = 4, 10
#: One stream may need this many syncs for one commit, with new files and their directories.
_SYNCS_OF_A_COMMIT: Final = 8


class _Wait:
    """Counts the looks that have found the same work under way."""

    def __init__(self) -> None:
        self.age = 0
        self._work: object = None

    def look(self, work: object) -> None:
        """:param work: equal to the last one unless there was progress; ``None`` if idle."""
        self.age = self.age + 1 if work is not None and work == self._work else 0
        self._work = work


class DiskWatch:
    """Watches the disk of one server.

    :param store: that of ``storage: file``.
    :ivar pace: the seconds that its syncs take at present; 0.0 if that is unknown.
    :ivar is_slow: whether other servers should lead.
    """

    _log = Logger()

    def __init__(self, store: IStore | None, accounts: Mapping[str, JetStreamAccount]) -> None:
        self.pace = 0.0
        self.is_slow = False
        self._store, self._accounts = store, accounts
        self._streams, self._raft, self._reads = _Wait(), _Wait(), _Wait()
        #: the stream that is watched in place of a store that tells nothing, with its account
        self._watched = "", ""
        #: the number and the time of the Raft log's syncs at the last look, and its own pace
        self._totals, self._log_pace = (0, 0.0), 0.0
        #: the looks that speak against ``is_slow`` as it is
        self._doubts = 0
        self._comparison = ""

    @property
    def age(self) -> int:
        """The whole seconds for which the oldest sync has been under way."""
        return max(self._streams.age, self._raft.age)

    @property
    def _is_hung(self) -> bool:
        return min(self.age, self.pace) >= _HANGING

    def problems(self) -> Sequence[StoreProblem]:
        """What is wrong with the disk."""
        if self.age >= _HANGING:
            what = "the Raft log" if self._raft.age >= self._streams.age else "streams"
            text = f"the disk hangs: a sync of {what} has taken {self.age} s so far"
            return [DISK_SLOW.problem(text)]
        if self._reads.age >= _HANGING:
            text = f"the disk hangs: a read of the Raft log has taken {self._reads.age} s so far"
            return [DISK_SLOW.problem(text)]
        return [DISK_SLOW.problem(f"the disk is slow: {self._comparison}")] if self.is_slow else []

    def tick(self, meta: MetaGroup | None) -> None:
        """Look at the syncs; called every second.

        :param meta: has the Raft log and the other servers, if this one replicates.
        """
        before = self.age
        self._streams.look(self._store_work())
        if meta is not None and meta.host is not None and meta.log is not None:
            self._measure(meta.log)
            others = _paces_of_others(meta)
            self._compare(others)
            meta.host.rate_disk(self.is_slow, self._is_hung, self._streams.age >= _HANGING)
            is_of_interest = self.is_slow or max([self.pace, *others]) >= _HARMLESS / 2
            if is_of_interest and others and not meta.log.is_busy:
                meta.log.probe()
        if before < _HANGING <= self.age or self._reads.age == _HANGING:
            self._log.error("JetStream: {problem}", problem=self.problems()[0].text)
        elif self.age < _HANGING <= before:
            self._log.info(
                "JetStream: the disk is responding again; a sync took {age} s", age=before
            )

    def _store_work(self) -> object:
        """A store in files tells its progress. That of others shows in the commits of a stream."""
        if (progress := getattr(self._store, "sync_progress", None)) is not None:
            return progress()
        if (work := self._commit_of(*self._watched)) is not None:
            return work
        for account in self._accounts.values():
            for name, hosted in account.streams.items():
                if not hosted.stream.context.commits.idle and hosted.stream.config.storage == FILE:
                    self._watched = account.name, name
                    return self._commit_of(*self._watched)
        return None

    def _commit_of(self, account: str, name: str) -> object:
        hosted = self._accounts[account].streams.get(name) if account in self._accounts else None
        if hosted is None:
            return None
        commits = hosted.stream.context.commits
        return (account, name, commits.ended) if commits.ended < commits.begun else None

    def _measure(self, log: RaftLog) -> None:
        self._raft.look(log.syncs if log.is_busy else None)
        self._reads.look(log.reading)
        (count, seconds), self._totals = self._totals, (log.syncs, log.sync_seconds)
        if log.syncs > count:
            self._log_pace = max((log.sync_seconds - seconds) / (log.syncs - count), 1e-6)
        else:
            self._log_pace = max(self._log_pace, self._raft.age) if log.is_busy else 0.0
        # No entry waits for the files of its stream, whose syncs are rare and large.
        hangs = self._streams.age >= max(_HANGING, _SYNCS_OF_A_COMMIT * self._log_pace)
        self.pace = self._streams.age if hangs else self._log_pace

    def _compare(self, others: Sequence[float]) -> None:
        pace = self.pace * (2 if self.is_slow else 1)
        hangs = self._is_hung
        # A server that names no time even now is of a release that has none.
        faster = [each for each in others if each * _FAR <= pace and (each or hangs)]
        is_worse = bool(faster) if hangs else pace >= _HARMLESS and 2 * len(faster) > len(others)
        if is_worse:
            usual = f", and {max(faster):.3f} s on other servers" if any(faster) else ""
            self._comparison = f"its syncs have lately taken {self.pace:.3f} s{usual}"
        if is_worse == self.is_slow:
            self._doubts = 0 if self.is_slow else max(self._doubts - 1, 0)
            return
        self._doubts += _SUSPECT if is_worse and hangs else 1
        if self._doubts < (_PROBATION if self.is_slow else _SUSPECT):
            return
        self.is_slow, self._doubts = is_worse, 0
        if is_worse:
            self._log.warn(
                "JetStream: the disk is slow, so this server hands over its leaderships: {text}",
                text=self._comparison,
            )
        else:
            self._log.info(
                "JetStream: the disk is no longer slow; this server can be a leader again"
            )


def _paces_of_others(meta: MetaGroup) -> list[float]:
    """Those of the online servers that can have replicas of the same streams."""
    servers = meta.catalog.servers
    return [
        report.sync_micros / 1e6
        for key, report in meta.reports.items()
        if key != meta.server and key in servers and servers[key].cluster == meta.cluster
    ]
