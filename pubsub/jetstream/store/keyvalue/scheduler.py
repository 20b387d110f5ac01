"""Gives the database one job at a time: a write, reads, or a step of deleting garbage.

Theory of operation. The three kinds take turns, so that none starves. A write has the commits of
all streams that were waiting. What a job reads or writes is decided when it begins, after the
outcome of the job before it has been applied: so no write follows a failed one of its stream, and
no read asks for a message that a write has deleted.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import Deferred
from twisted.logger import Logger
from twisted.python.failure import Failure

from pubsub.jetstream.store.keyvalue.database import failure_of
from pubsub.store_interfaces import StoreFailed, StoreProblem

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall, IReactorTime

    from pubsub.jetstream.store.keyvalue.database import CommitChanges, Database
    from pubsub.jetstream.store.keyvalue.interfaces import Changes
    from pubsub.jetstream.store.keyvalue.stream import KeyValueStream

__all__ = ["DatabaseScheduler"]

#: The usual number of keys that a step deletes, which takes some milliseconds; and the smallest.
_SWEPT, _FEWEST = 1000, 1
#: The bytes of messages from which on further reads wait for the next job; far below the cache's.
_READ = 1024 * 1024
#: Seconds until garbage is tried again after a failure.
_RETRY = 5.0
#: Seconds after which a job counts as hanging.
_HANGING = 10.0

_Commits = list[tuple["CommitChanges", Deferred[None]]]


class DatabaseScheduler:
    """The jobs of one database, and its problems.

    :param in_thread: runs a function in the database's thread.
    :param wait_for: the same, but blocks until it has returned.
    """

    _log = Logger()

    def __init__(
        self,
        database: Database,
        clock: IReactorTime,
        in_thread: Callable[..., Deferred[Any]],
        wait_for: Callable[[Callable[[], Any]], Any],
    ) -> None:
        self._database = database
        self._clock = clock
        self._in_thread = in_thread
        self._wait_for = wait_for
        self._kinds = deque([self._write, self._read, self._sweep])
        self._commits: dict[KeyValueStream, _Commits] = {}
        self._reads: dict[tuple[KeyValueStream, int], list[Deferred[StoreFailed | None]]] = {}
        #: changes for the end of each write, until one succeeds
        self.repeated: Changes = {}
        #: the last process may have left some
        self._has_garbage = True
        #: the number of messages in the last write, with which deleting has to keep up
        self._written = 0
        #: After a failed step, the most keys of the next one: a full database that copies on write
        #: has room only for a small change. 0 means no limit.
        self._most_swept = 0
        #: when the job that is under way began
        self._began: float | None = None
        self._soon: IDelayedCall | None = None
        self._retry: IDelayedCall | None = None
        self._stopped: Deferred[None] | None = None
        self._problems: dict[object, StoreProblem] = {}
        self._warned: set[str] = set()
        self._plan()

    # problems

    def report(self, key: object, problem: StoreProblem | None, *, log: bool = True) -> None:
        """Log a problem and keep it, or end the one with this key."""
        if problem is None:
            self._problems.pop(key, None)
            return
        if log and key not in self._problems:
            where = f"Stream '{problem.account} > {problem.stream}'" if problem.stream else "Store"
            self._log.error("{where}: {text}", where=where, text=problem.text)
        self._problems[key] = problem

    def warn_once(self, text: str) -> None:
        """Log a warning, unless it was logged before."""
        if text not in self._warned:
            self._warned.add(text)
            self._log.warn("{text}", text=text)

    def problems(self) -> list[StoreProblem]:
        """The present problems."""
        if self._began is not None and (age := self._clock.seconds() - self._began) >= _HANGING:
            self.report("hang", StoreProblem(f"the database has not answered for {age:.0f} s"))
        return [*self._problems.values()]

    # requests

    def commit(self, stream: KeyValueStream, batch: CommitChanges) -> Deferred[None]:
        """Add the changes of a commit to the next write."""
        done: Deferred[None] = Deferred()
        self._commits.setdefault(stream, []).append((batch, done))
        self._plan()
        return done

    def fetch(self, stream: KeyValueStream, seq: int) -> Deferred[StoreFailed | None]:
        """Read a message into the cache."""
        ready: Deferred[StoreFailed | None] = Deferred()
        self._reads.setdefault((stream, seq), []).append(ready)
        self._plan()
        return ready

    def read_now(self, key: bytes) -> tuple[bytes, bytes] | StoreFailed:
        """Read the contents of a message, and block until they have arrived."""
        found: tuple[bytes, bytes] | StoreFailed
        found = self._wait_for(lambda: self._database.contents(key))
        return found

    def add_garbage(self) -> None:
        """Note that a write has recorded garbage."""
        self._has_garbage = True

    def stop(self) -> Deferred[None]:
        """Fires when all commits and reads have ended. Garbage waits for the next start."""
        done: Deferred[None] = Deferred()
        self._stopped = done
        if self._retry is not None:
            self._retry.cancel()
            self._retry = None
        self._plan()
        return done

    # jobs

    def _plan(self) -> None:
        # streams that commit in the same turn share a write
        if self._began is None and self._soon is None:
            self._soon = self._clock.callLater(0, self._due)

    def _due(self) -> None:
        self._soon = None
        self._next()
        if self._began is None and self._soon is None and self._stopped is not None:
            self._stopped.callback(None)

    def _next(self) -> None:
        for _ in range(len(self._kinds)):
            if self._began is None:
                self._kinds.rotate(-1)
                self._kinds[-1]()

    def _begin(self, ended: Callable[[Any], Callable[[], None]], *job: Any) -> None:
        """Run a job. ``ended`` applies its outcome, and returns a function that announces it."""

        def end(outcome: object) -> None:
            announce = ended(outcome)
            self._began = None
            self._problems.pop("hang", None)
            # Without a thread, the outcome arrives at once, and jobs must not nest.
            if is_running and self._commits:
                self._next()
            announce()
            if self._commits or self._reads or self._has_garbage or self._stopped is not None:
                self._plan()

        self._began, is_running = self._clock.seconds(), False
        self._in_thread(*job).addBoth(end)
        is_running = True

    def _write(self) -> None:
        if not self._commits:
            return
        commits, self._commits, repeated = self._commits, {}, dict(self.repeated)
        batches = [[batch for batch, _ in each] for each in commits.values()]
        self._written = sum(len(batch.messages) for each in batches for batch in each)

        def ended(outcome: Failure | Sequence[StoreFailed | None]) -> Callable[[], None]:
            if isinstance(outcome, Failure):
                outcome = [failure_of("write", outcome.value)] * len(commits)
            for (stream, own), failure in zip(commits.items(), outcome, strict=True):
                if failure is None:
                    stream.keep(len(own))
                else:
                    stream.revert(failure)
                    own += self._commits.pop(stream, ())
            if repeated and None in outcome:
                self.repeated = {k: v for k, v in self.repeated.items() if k not in repeated}
                self._has_garbage = True
            failures = outcome

            def announce() -> None:
                for own, failure in zip(commits.values(), failures, strict=True):
                    for _, done in own:
                        done.errback(failure) if failure else done.callback(None)

            return announce

        self._begin(ended, self._database.write, batches, repeated)

    def _read(self) -> None:
        if not self._reads:
            return
        wanted: dict[tuple[KeyValueStream, int], Sequence[int]] = {}
        size = 0
        for stream, seq in self._reads:
            wanted[stream, seq], more = stream.to_read(seq)
            if (size := size + more) >= _READ:
                break
        keys = [[stream.contents_key(seq) for seq in seqs] for (stream, _), seqs in wanted.items()]

        def ended(outcome: Sequence[Sequence[Any]]) -> Callable[[], None]:
            results = [
                (self._reads.pop(request), request[0].arrived(seqs, found))
                for (request, seqs), found in zip(wanted.items(), outcome, strict=True)
            ]

            def announce() -> None:
                for waiting, failure in results:
                    for ready in waiting:
                        ready.callback(failure)

            return announce

        self._begin(ended, lambda: [self._contents(each) for each in keys])

    def _contents(self, keys: Sequence[bytes]) -> list[tuple[bytes, bytes] | StoreFailed]:
        """Read messages up to the first failure. Runs in the thread."""
        found = []
        for key in keys:
            found.append(self._database.contents(key))
            if isinstance(found[-1], StoreFailed):
                break
        return found

    def _sweep(self) -> None:
        if not self._has_garbage or self._retry is not None or self._stopped is not None:
            return

        def ended(outcome: Failure | bool) -> Callable[[], None]:
            self._has_garbage = outcome is not False
            if not isinstance(outcome, Failure):
                self._most_swept = 2 * self._most_swept if most < _SWEPT else 0
                self.report("sweep", None)
            elif most > _FEWEST:
                self._most_swept = max(most // 8, _FEWEST)
            else:
                failure = failure_of("delete removed data from", outcome.value)
                self.report("sweep", StoreProblem(str(failure)))
                if self._stopped is None:
                    self._retry = self._clock.callLater(_RETRY, self._sweep_again)
            return lambda: None

        most, self._written = self._most_swept or max(_SWEPT, 2 * self._written), 0
        self._begin(ended, self._database.sweep, most)

    def _sweep_again(self) -> None:
        self._retry = None
        self._plan()
