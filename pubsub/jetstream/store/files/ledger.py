"""Names the copies in an archive, and removes those to which no file refers.

A request that has timed out may still reach the archive at any time, so no name is used twice.

An empty file in the directory ``archiving`` has the name of a copy while the files of its stream
may not: from before its upload until its reference is durable, and from before the removal of that
reference until the copy is gone. So neither a crash nor an outage lets the store forget a copy. A
start looks up which of these have a reference, and removes the others.
"""

from __future__ import annotations

import secrets
from collections import OrderedDict
from collections.abc import Callable
from contextlib import suppress
from threading import Lock
from typing import TYPE_CHECKING, Any

from twisted.internet.interfaces import IReactorFromThreads
from twisted.logger import Logger

from pubsub.health.conditions import ARCHIVE_LEFTOVERS
from pubsub.jetstream.store.fetched_archive import FetchedArchive
from pubsub.jetstream.store.files.ownership import ArchiveOwnership, UsedCopies
from pubsub.store_interfaces import StoreProblem

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred
    from twisted.internet.interfaces import IDelayedCall, IReactorTime

    from pubsub.jetstream.store.files.disk import Disk
    from pubsub.store_interfaces import ISegmentArchive

__all__ = ["ArchiveLedger"]

#: the suffix of the file for a copy with an erased message
_ERASED = ".erased"
#: Seconds until the next attempt: these double from the first to the second.
_SHORTEST, _LONGEST = 1.0, 30.0
#: The number of failed uploads of a segment that may wait for their removal. Without a bound, each
#: attempt during an outage would leave a file.
_MOST_FAILED = 8
_INHERITED = (
    "this store was copied, restored or moved from another disk or machine, and its original may "
    "need them; if that is gone for good, run pubsub-admin orphans --take-over"
)


class ArchiveLedger:
    """The uploads and removals of one store. Unless noted, the methods run in any thread.

    :param in_thread: runs the removals, which may wait for a distant archive.
    """

    _log = Logger()

    def __init__(
        self,
        disk: Disk,
        root: str,
        archive: ISegmentArchive,
        clock: IReactorTime,
        in_thread: Callable[..., Deferred[Any]],
    ) -> None:
        self._disk, self._root, self._archive = disk, root, archive
        self._clock, self._in_thread = clock, in_thread
        self._ownership = ArchiveOwnership(disk, root)
        #: Held while the files of that change, and while its marks are uploaded.
        self._saving = Lock()
        #: Held while the next three change, and never during I/O.
        self._lock = Lock()
        #: the copies to remove, in that order; those that the original may need
        self._unused: OrderedDict[str, None] = OrderedDict()
        self._withheld: set[str] = set()
        #: those of both that have erased messages
        self._erased: set[str] = set()
        #: why a removal has failed, until all are done
        self._error = ""
        self._delay = _SHORTEST
        self._timer: IDelayedCall | None = None
        self._is_open = self._is_busy = self._is_marked = False

    # the start and the end, in the reactor's thread

    def load(self) -> None:
        """Find out whether the store is a copy, before anything is removed.

        :raises OSError: that is unknown.
        """
        if self._ownership.load():
            text = "The archived segments of {path} will not be removed: {reason}"
            self._log.warn(text, path=self._root, reason=_INHERITED)
        # a full disk must not prevent the start; the first upload tries again
        with suppress(OSError):
            self._ownership.save()

    def resume(self) -> None:
        """Finish what the last server has begun. All files are durable, and no job has started."""
        self._is_open = True
        try:
            files = self._ownership.begun()
            used = UsedCopies(self._disk, self._root, {each.partition("-")[0] for each in files})
        except OSError as error:
            text = "Unused segments stay in the archive until the next start: {error}"
            self._log.warn(text, error=error)
            files = []
        for each in files:
            name = each.removesuffix(_ERASED)
            if name in used:
                self.keep(name)
                continue
            if name != each:
                self._erased.add(name)
            self._enqueue(name)
        self._wake()

    def close(self) -> None:
        """Begin no further removal."""
        self._is_open = False
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def problems(self) -> list[StoreProblem]:
        """What stays in the archive. Only erased messages call for an operator."""
        with self._lock:
            stuck = self._unused.keys() if self._error else set()
            counts = [
                (len(names), any(name in names for name in self._erased), reason)
                for names, reason in ((stuck, self._error), (self._withheld, _INHERITED))
                if names
            ]
        return [
            StoreProblem(f"erased messages stay in the archive, among {count} segments: {reason}")
            if is_erased
            else ARCHIVE_LEFTOVERS.problem(f"{count} unused segments stay in the archive: {reason}")
            for count, is_erased, reason in counts
        ]

    # the life of a copy

    def _create(self, name: str) -> None:
        with suppress(FileExistsError):
            self._disk.close(self._disk.open(f"{self._ownership.directory}/{name}", create=True))

    def begin(self, segment: str) -> str:
        """Return the name for an upload; later, call :meth:`keep` or :meth:`release`.

        :param segment: the IDs of its stream and its segment.
        :raises OSError: it must not be uploaded now.
        """
        ownership = self._ownership
        with self._lock:
            waiting = [*self._unused] if self._error else []
        if sum(each.startswith(f"{segment}-") for each in waiting) >= _MOST_FAILED:
            raise OSError(None, self._error)
        with self._saving:
            ownership.save()
            ownership.refresh()
            if not self._is_marked:
                for mark in ownership.marks():
                    self._archive.add(mark, f"{ownership.directory}/owner")
                self._is_marked = True
        name = f"{segment}-{secrets.token_hex(4)}"
        self._create(name)
        self._disk.sync_directory(ownership.directory)
        return name

    def keep(self, name: str) -> None:
        """Drop the file of a copy: it has a durable reference, or it is gone."""
        for suffix in ("", _ERASED):
            with suppress(OSError):
                self._disk.remove(f"{self._ownership.directory}/{name}{suffix}")

    def note(self, name: str, *, is_erased: bool) -> None:
        """Prepare to remove the reference to a copy. A full disk must not prevent that."""
        if is_erased:
            with self._lock:
                self._erased.add(name)
        with suppress(OSError):
            self._create(name + _ERASED * is_erased)

    def sync(self) -> None:
        """Make the notes durable."""
        with suppress(OSError):
            self._disk.sync_directory(self._ownership.directory)

    def release(self, name: str) -> None:
        """Remove a copy to which no file refers, even after a crash. Only a near one is awaited."""
        is_near = not isinstance(self._archive, FetchedArchive)
        if is_near and not self._ownership.is_inherited(name) and self._remove(name):
            return
        self._enqueue(name)
        if IReactorFromThreads.providedBy(self._clock):
            IReactorFromThreads(self._clock).callFromThread(self._wake)
        else:
            self._wake()

    def _enqueue(self, name: str) -> None:
        with self._lock:
            if self._ownership.is_inherited(name):
                self._withheld.add(name)
            else:
                self._unused[name] = None
                self._unused.move_to_end(name, last=name not in self._erased)

    def _remove(self, name: str) -> bool:
        try:
            self._archive.remove(name)
        except Exception as error:  # noqa: BLE001  the archive of a plugin may raise anything
            reason = str(getattr(error, "strerror", None) or error) or type(error).__name__
            if not self._error:
                text = "Cannot remove {name} from the archive, and will keep trying: {error}"
                self._log.warn(text, name=name, error=reason)
            self._error = reason
            return False
        self.keep(name)
        with self._lock:
            self._unused.pop(name, None)
            self._erased.discard(name)
        return True

    def _remove_unused(self) -> bool:
        """Remove copies up to the first failure; return whether there was none."""
        if self._withheld:
            with self._saving, suppress(OSError):
                self._ownership.refresh()
            if self._ownership.inherited is None:
                with self._lock:
                    self._unused.update(dict.fromkeys(sorted(self._withheld)))
                    self._withheld.clear()
        while self._is_open:
            with self._lock:
                if (name := next(iter(self._unused), None)) is None:
                    break
                # one that is locked must not hold back the others
                self._unused.move_to_end(name)
            if not self._remove(name):
                return False
            self._delay = _SHORTEST
        if self._error and not self._unused:
            self._error = ""
            self._log.info("All unused segments have been removed from the archive")
        return True

    # retries, in the reactor's thread

    def _wake(self) -> None:
        if self._timer is not None and not self._error:
            self._timer.cancel()
            self._timer = None
        if self._timer is None:
            self._run()

    def _run(self) -> None:
        self._timer = None
        if self._is_open and not self._is_busy and (self._unused or self._withheld or self._error):
            self._is_busy = True
            self._in_thread(self._remove_unused).addCallback(self._ended)

    def _ended(self, is_done: bool) -> None:
        self._is_busy = False
        if not self._is_open:
            return
        if not is_done:
            self._timer = self._clock.callLater(self._delay, self._run)
            self._delay = min(2 * self._delay, _LONGEST)
        elif self._unused:
            self._run()
        elif self._withheld:
            self._timer = self._clock.callLater(_LONGEST, self._run)
