"""Writes to a database in a thread, with one transaction for all streams that commit meanwhile.

The reactor never waits for a disk: it collects statements, and a thread executes them.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Iterable, Sequence
from itertools import groupby
from operator import itemgetter
from typing import TYPE_CHECKING, NamedTuple

from twisted.internet.defer import Deferred
from twisted.logger import Logger
from twisted.python.failure import Failure

from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall, IReactorTime

    from pubsub.jetstream.store.sqlite.interfaces import Changing
    from pubsub.jetstream.store.sqlite.upkeep import Upkeep

__all__ = ["Changes", "Statement", "Transactions", "store_failed"]

#: SQL, and the values for its placeholders
Statement = tuple[str, Sequence[object]]


def store_failed(action: str, error: BaseException | None) -> StoreFailed:
    """Convert an error of SQLite."""
    return StoreFailed(f"cannot {action}: {error}", full="full" in str(error))


class Changes(NamedTuple):
    """The changes of one commit of a stream.

    :ivar erase: whether to overwrite deleted text.
    """

    stream: Changing
    statements: Sequence[Statement]
    done: Deferred[None]
    erase: bool


def _execute(
    database: sqlite3.Connection, upkeep: Upkeep, statements: Iterable[Statement], erase: bool
) -> Exception | None:
    """Execute statements in one transaction. Runs in a thread.

    :return: the error of the work after it, which does not undo the transaction.
    """
    database.execute("BEGIN IMMEDIATE")
    try:
        for sql, group in groupby(statements, itemgetter(0)):
            database.executemany(sql, [values for _, values in group])
        database.execute("COMMIT")
    except BaseException:
        database.rollback()
        raise
    try:
        upkeep.after_transaction(erase)
    except (sqlite3.Error, OSError) as error:
        return error
    return None


class Transactions:
    """The transactions of one database.

    :param in_thread: runs a function in a thread; returns a Deferred with the result.
    :param interval: seconds between syncs; 0.0 if each transaction is synced.
    """

    _log = Logger()

    def __init__(
        self,
        database: sqlite3.Connection,
        upkeep: Upkeep,
        clock: IReactorTime,
        in_thread: Callable[..., Deferred[object]],
        interval: float = 0.0,
    ) -> None:
        self._database = database
        self._upkeep = upkeep
        #: whether the log says that the upkeep fails
        self._reported = False
        self._clock = clock
        self._in_thread = in_thread
        self._interval = interval
        self._waiting: list[Changes] = []
        self._under_way: list[Changes] = []
        #: statements for the end of each transaction, and how many of them the current one has
        self._repeated: list[Statement] = []
        self._repeating = 0
        self._working = False
        self._soon: IDelayedCall | None = None
        self._next_sync: IDelayedCall | None = None
        self._idle: list[Deferred[None]] = []

    def add(self, changes: Changes) -> None:
        """Add changes to the next transaction, which fires ``done`` when it ends."""
        self._waiting.append(changes)
        if self._soon is None and not self._working:
            # streams that commit in the same turn share a transaction
            self._soon = self._clock.callLater(0, self._begin)

    def repeat_until_written(self, statements: Sequence[Statement]) -> None:
        """Add idempotent statements to each transaction, until one of these succeeds."""
        self._repeated += statements

    def _begin(self) -> None:
        self._soon = None
        group, self._waiting = self._waiting, []
        self._under_way = group
        self._working = True
        statements = [statement for changes in group for statement in changes.statements]
        statements += self._repeated
        self._repeating = len(self._repeated)
        erase = any(changes.erase for changes in group)
        done = self._in_thread(_execute, self._database, self._upkeep, statements, erase)
        done.addBoth(self._ended)

    def _ended(self, result: object) -> None:
        group, self._under_way = self._under_way, []
        self._working = False
        failure = None
        if isinstance(result, Failure):
            failure = store_failed("write the database", result.value)
            group += self._lost(group, failure)
        else:
            if result is not None and not self._reported:
                self._log.error(
                    "cannot copy the log of the database into it, will try again: {error}",
                    error=str(result),
                )
            self._reported = result is not None
            del self._repeated[: self._repeating]
            for changes in group:
                changes.stream.kept()
            if self._interval and self._next_sync is None:
                self._next_sync = self._clock.callLater(self._interval, self._sync)
        if self._waiting:
            # start the next transaction before the acknowledgements of this group are sent
            self._begin()
        for changes in group:
            if failure is None:
                changes.done.callback(None)
            else:
                changes.done.errback(failure)
        self._rest()

    def _lost(self, group: Sequence[Changes], failure: StoreFailed) -> list[Changes]:
        """Revert all changes of these streams; return their waiting changes, which fail as well."""
        streams = {id(changes.stream): changes.stream for changes in group}
        for stream in streams.values():
            stream.revert(failure)
        lost = [changes for changes in self._waiting if id(changes.stream) in streams]
        self._waiting = [changes for changes in self._waiting if id(changes.stream) not in streams]
        return lost

    def _sync(self) -> None:
        self._next_sync = None
        if self._working:
            self._next_sync = self._clock.callLater(0, self._sync)
            return
        self._working = True
        self._in_thread(self._upkeep.checkpoint).addBoth(self._synced)

    def _synced(self, result: object) -> None:
        self._working = False
        if isinstance(result, Failure):
            self._log.error("cannot sync the database: {error}", error=result.getErrorMessage())
            self._next_sync = self._clock.callLater(self._interval, self._sync)
        if self._waiting:
            self._begin()
        self._rest()

    def _rest(self) -> None:
        if not self._working and not self._waiting:
            idle, self._idle = self._idle, []
            for done in idle:
                done.callback(None)

    def stop(self) -> Deferred[None]:
        """Fires when all changes are written; no more may be added."""
        if self._next_sync is not None:
            self._next_sync.cancel()
            self._next_sync = None
        done: Deferred[None] = Deferred()
        self._idle.append(done)
        self._rest()
        return done
