"""Writes to a database in a thread, with one transaction for all streams that commit meanwhile.

The reactor never waits for a disk: it collects statements, and a thread executes them. If the
transaction fails for a reason that one stream can cause, each stream gets one of its own.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Sequence
from functools import partial
from itertools import chain, groupby
from operator import itemgetter
from typing import TYPE_CHECKING, Any, NamedTuple

from twisted.internet.defer import Deferred
from twisted.logger import Logger
from twisted.python.failure import Failure

from pubsub.jetstream.store.sqlite.errors import is_damage, is_io_error, store_failed
from pubsub.jetstream.store.sqlite.reserve import RESERVE
from pubsub.jetstream.store.sqlite.rows import (
    INSERT_MANY,
    INSERT_MESSAGE,
    MANY,
    Row,
    Statement,
    replace,
)
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall, IReactorTime

    from pubsub.jetstream.store.sqlite.findings import DatabaseFindings
    from pubsub.jetstream.store.sqlite.interfaces import Changing
    from pubsub.jetstream.store.sqlite.upkeep import Upkeep

__all__ = ["Changes", "Statement", "Transactions", "store_failed"]

#: Seconds until the upkeep repeats what it could not do, or finds that nothing is written.
_TIDY = 1.0
#: The free bytes that a disk which was full needs to get messages again. Unless so many were freed
#: since, that also takes some seconds; with much more, it cannot have been the disk that was full.
_ROOM, _AGAIN, _MUCH_ROOM = 256 * 1024, 1.0, 64 * 1024 * 1024
#: The kinds of writes, whose failures end separately.
_COMMIT, _UPKEEP = "commit", "upkeep"


class Changes(NamedTuple):
    """The changes of one commit of a stream.

    :ivar messages: the rows of new messages; ``state``: the values for ``states``, if they changed.
        Both may be written before the statements of earlier commits: these concern older messages.
    :ivar erase: whether to overwrite deleted text.
    :ivar added: the bytes of new messages; ``removed``: those of removed ones.
    """

    stream: Changing
    messages: Sequence[Row]
    state: Row | None
    statements: Sequence[Statement]
    done: Deferred[None]
    erase: bool
    added: int = 0
    removed: int = 0


def _kept_free(group: Sequence[Changes]) -> int:
    """The bytes of the reserve that the changes of one stream have to leave."""
    added, removed = sum(each.added for each in group), sum(each.removed for each in group)
    if added > removed:
        return RESERVE
    return 0 if removed and not added else RESERVE // 2


class _Writer:
    """Writes the changes of several streams. Runs in a thread.

    :param repeated: statements for the end of each transaction.
    """

    def __init__(
        self, database: sqlite3.Connection, upkeep: Upkeep, repeated: Sequence[Statement]
    ) -> None:
        self._database = database
        self._upkeep = upkeep
        self._repeated = repeated
        #: the error of the work after the transactions, which does not undo them
        self.later: Exception | None = None

    def write(self, streams: Sequence[Sequence[Changes]]) -> list[Exception | None]:
        """Return the error of each stream."""
        upkeep, together = self._upkeep, [*chain.from_iterable(streams)]
        act = partial(self._execute, together)
        error = _error_of(partial(upkeep.transact, act, max(map(_kept_free, streams))))
        full = error is not None and upkeep.is_full(error)
        errors = [error] * len(streams)
        if full or (error and len(streams) > 1 and type(error) is not sqlite3.OperationalError):
            errors = [_error_of(partial(self._write_alone, group, full)) for group in streams]
        if full or None in errors:
            erase = any(each.erase for each in together)
            removes = bool(self._repeated) or any(each.removed for each in together)
            self.later = _error_of(partial(upkeep.after_transaction, erase, removes))
        return errors

    def _write_alone(self, group: Sequence[Changes], full: bool) -> None:
        act, keep = partial(self._execute, group), _kept_free(group)
        if full:
            self._upkeep.transact_with_reserve(act, keep, any(each.erase for each in group))
        else:
            self._upkeep.transact(act, keep)

    def _execute(self, group: Sequence[Changes]) -> None:
        """A busy stream commits every few messages, so the commits are joined."""
        database = self._database
        rows = [row for changes in group for row in changes.messages]
        if many := len(rows) // MANY * MANY:
            flat = (chain.from_iterable(rows[at : at + MANY]) for at in range(0, many, MANY))
            database.executemany(INSERT_MANY, map(tuple, flat))
        if len(rows) > many:
            database.executemany(INSERT_MESSAGE, rows[many:])
        for state in {each.state[0]: each.state for each in group if each.state}.values():
            database.execute(*replace("states", *state))
        statements = chain(*[changes.statements for changes in group], self._repeated)
        for sql, same in groupby(statements, itemgetter(0)):
            database.executemany(sql, [values for _, values in same])


def _error_of(act: Callable[[], object]) -> Exception | None:
    try:
        act()
    except (sqlite3.Error, OSError, OverflowError, ValueError, MemoryError) as error:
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
        findings: DatabaseFindings,
        clock: IReactorTime,
        in_thread: Callable[..., Deferred[Any]],
        interval: float = 0.0,
    ) -> None:
        self._database = database
        self._upkeep = upkeep
        self._findings = findings
        #: whether the log says that the upkeep fails, and that a reader delays erasing
        self._reported = self._delayed = False
        self._clock = clock
        self._in_thread = in_thread
        self._interval = interval
        self._waiting: list[Changes] = []
        #: statements for the end of each transaction
        self._repeated: list[Statement] = []
        #: Only one function at a time uses the connection.
        self._working = self._stopped = False
        #: the bytes that the last transaction has added, until the next step of the upkeep
        self._added = 0
        #: whether the last work was a transaction, and whether there was one since the last tidying
        self._has_written = self._is_busy = False
        #: when the disk was last too full, and its free bytes then
        self._refused = -_AGAIN, 0
        #: what a timer has found to be due
        self._due: dict[str, Callable[[], object]] = {}
        self._timers: dict[str, IDelayedCall] = {}
        self._idle: list[Deferred[None]] = []
        # the last process may have left work
        self._plan("tidy", _TIDY, self._tidy)

    def add(self, changes: Changes) -> None:
        """Add changes to the next transaction, which fires ``done`` when it ends."""
        self._waiting.append(changes)
        if not self._working:
            # streams that commit in the same turn share a transaction
            self._plan("next", 0, lambda: None)

    def is_full(self) -> bool:
        """Whether messages have to be refused. While space is being freed, they wait for it."""
        if not self._upkeep.is_short or self._upkeep.has_work:
            return False
        room, (time, before) = self._upkeep.room(), self._refused
        is_recent = self._clock.seconds() < time + _AGAIN
        return room < min(max(before, 0) * is_recent + _ROOM, _MUCH_ROOM)

    def repeat_until_written(self, statements: Sequence[Statement]) -> None:
        """Add idempotent statements to each transaction, until one of these succeeds."""
        self._repeated += statements

    def _plan(self, name: str, seconds: float, begin: Callable[[], object]) -> None:
        """Begin work after some time, or after the work that is under way then."""

        def due() -> None:
            del self._timers[name]
            self._due[name] = begin
            self._next()

        if name not in self._timers and (name == "next" or not self._stopped):
            self._timers[name] = self._clock.callLater(seconds, due)

    def _next(self) -> None:
        """Begin the next work. Transactions alternate with steps of the upkeep."""
        while self._due and not self._working:
            self._due.pop(next(iter(self._due)))()
        if self._working:
            return
        steps = self._upkeep.has_work and not self._stopped
        if self._waiting and not (steps and (self._has_written or self._would_not_fit())):
            self._begin()
        elif steps:
            added, self._added = self._added, 0
            self._keep_up(self._upkeep.step, added)

    def _would_not_fit(self) -> bool:
        """Whether the messages that wait need more space than a disk that was full has by now."""
        added = sum(changes.added for changes in self._waiting) if self._upkeep.is_short else 0
        # small ones take twice their size, in the WAL and then in the database
        return added > 0 and self._upkeep.room() < _ROOM + 4 * added

    def _begin(self) -> None:
        streams: dict[int, list[Changes]] = {}
        for changes in self._waiting:
            streams.setdefault(id(changes.stream), []).append(changes)
        self._added = sum(changes.added for changes in self._waiting)
        self._waiting = []
        self._working = self._has_written = self._is_busy = True
        groups, repeated = [*streams.values()], [*self._repeated]
        writer = _Writer(self._database, self._upkeep, repeated)
        self._in_thread(writer.write, groups).addBoth(self._ended, writer, groups, len(repeated))

    def _ended(
        self,
        result: Failure | Sequence[BaseException | None],
        writer: _Writer,
        groups: Sequence[list[Changes]],
        repeated: int,
    ) -> None:
        errors = [result.value] * len(groups) if isinstance(result, Failure) else result
        failures: list[StoreFailed | None] = []
        for group, error in zip(groups, errors, strict=True):
            failure = None if error is None else self._lost(group, error)
            failures.append(failure)
            for changes in group if failure is None else ():
                changes.stream.kept()
        if None in failures:
            del self._repeated[:repeated]
            self._findings.written(_COMMIT)
            self._report(writer.later)
            if self._interval:
                self._plan("sync", self._interval, self._sync)
        self._working = False
        self._plan("tidy", _TIDY, self._tidy)
        if self._waiting:
            # start the next transaction before the acknowledgements of this group are sent
            self._next()
        for group, failure in zip(groups, failures, strict=True):
            for changes in group:
                if failure is None:
                    changes.done.callback(None)
                else:
                    changes.done.errback(failure)
        self._rest()

    def _lost(self, group: list[Changes], error: BaseException) -> StoreFailed:
        """Revert all changes of a stream, and add those that wait to the group: they fail, too."""
        failure, stream = store_failed("write the database", error), group[0].stream
        failure.full = self._upkeep.is_full(error)
        if failure.full:
            self._refused = self._clock.seconds(), self._upkeep.room()
        if is_damage(error):
            self._findings.suspect(failure)
        elif is_io_error(error) and not failure.full:
            self._findings.write_failed(_COMMIT, failure)
        stream.revert(failure)
        group += [changes for changes in self._waiting if changes.stream is stream]
        self._waiting = [changes for changes in self._waiting if changes.stream is not stream]
        return failure

    def _report(self, error: BaseException | None) -> None:
        """Log what the upkeep could not do."""
        if is_damage(error):
            self._findings.suspect(error)
        elif error is None:
            self._findings.written(_UPKEEP)
        elif is_io_error(error) and not self._upkeep.is_full(error):
            failure = store_failed("sync the database or tidy it, will try again", error)
            self._findings.write_failed(_UPKEEP, failure)
        elif not self._reported:
            self._log.error(
                "cannot copy the log of the database into it, or free space in it, will try again:"
                " {error}",
                error=str(error),
            )
        self._reported = error is not None
        if error is None and self._upkeep.is_erasing and not self._delayed:
            self._log.warn(
                "The text of an erased message stays in the files of the database until another"
                " program has ended its read"
            )
        self._delayed = self._upkeep.is_erasing

    def _keep_up(self, work: Callable[..., object], *arguments: object) -> Deferred[bool]:
        """Let the upkeep work; the Deferred fires with whether it has succeeded."""

        def ended(result: object) -> bool:
            self._working = False
            self._report(result.value if isinstance(result, Failure) else None)
            if self._upkeep.is_untidy or isinstance(result, Failure):
                self._plan("tidy", _TIDY, self._tidy)
            self._rest()
            return not isinstance(result, Failure)

        self._working, self._has_written = True, False
        return self._in_thread(work, *arguments).addBoth(ended)

    def _tidy(self) -> None:
        idle, self._is_busy = not self._is_busy, False
        self._keep_up(self._upkeep.tidy, idle)

    def _sync(self) -> None:
        def repeat(has_succeeded: bool) -> None:
            if not has_succeeded:
                self._plan("sync", self._interval, self._sync)

        self._keep_up(self._upkeep.sync).addCallback(repeat)

    def _rest(self) -> None:
        """Go on in the next turn if there is work."""
        if self._working:
            return
        if self._waiting or (not self._stopped and (self._due or self._upkeep.has_work)):
            self._plan("next", 0, lambda: None)
            return
        idle, self._idle = self._idle, []
        for done in idle:
            done.callback(None)

    def stop(self) -> Deferred[None]:
        """Fires when all changes are written; no more may be added."""
        self._stopped = True
        self._due.clear()
        while self._timers:
            self._timers.popitem()[1].cancel()
        done: Deferred[None] = Deferred()
        self._idle.append(done)
        self._rest()
        return done
