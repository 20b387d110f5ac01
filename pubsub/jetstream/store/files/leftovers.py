"""The directories of ended streams that could not be deleted or moved: reports and retries."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import Deferred, DeferredLock, ensureDeferred, succeed
from twisted.logger import Logger

from pubsub.jetstream.store.files.disk import store_failed
from pubsub.store_interfaces import StoreFailed, StoreProblem

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall, IReactorTime

    from pubsub.jetstream.store.files.directories import StreamDirectories

__all__ = ["Leftovers"]

#: Seconds between two attempts, as for the space of a full disk.
_RETRY = 1.0

#: An idempotent method of ``StreamDirectories``, which gets the directory.
_Work = Callable[[str], str | None]


class Leftovers:
    """Removes directories from a store, and retries until they are gone.

    :param in_thread: runs a function in a thread; returns a Deferred with the result.
    """

    _log = Logger()

    def __init__(
        self,
        directories: StreamDirectories,
        clock: IReactorTime,
        in_thread: Callable[..., Deferred[Any]],
    ) -> None:
        self._directories, self._clock, self._in_thread = directories, clock, in_thread
        self._failed: dict[str, tuple[_Work, StoreProblem]] = {}
        #: keeps two retries from working on the same directory
        self._retrying = DeferredLock()
        self._timer: IDelayedCall | None = None
        self._is_closed = False

    def problems(self) -> Iterable[StoreProblem]:
        """One for each directory."""
        return (problem for _, problem in self._failed.values())

    def run(self, work: _Work, directory: str) -> Deferred[str]:
        """Do some work in a thread; the result is the new path, if the directory has one.

        The Deferred fails with ``StoreFailed`` only if a start could still open the stream.
        """
        return ensureDeferred(self._run(work, directory))

    async def _run(self, work: _Work, directory: str) -> str:
        try:
            path = await self._in_thread(work, directory)
        except OSError as error:
            failure = self.add(work, directory, error)
            if directory not in self._directories.ended:
                raise failure from error
            return ""
        self._failed.pop(directory, None)
        return path or ""

    def add(self, work: _Work, directory: str, error: OSError) -> StoreFailed:
        """Report work that has failed, and plan its retry."""
        failure = store_failed(f"remove {directory}", error)
        text = f"{failure}; its stream has ended, and the server keeps trying"
        if directory not in self._failed:
            self._log.error("{text}", text=text, path=directory)
        self._failed[directory] = work, StoreProblem(text)
        if self._timer is None and not self._is_closed:
            self._timer = self._clock.callLater(_RETRY, self._retry_due)
        return StoreFailed(text)

    def settle(self, account: str, name: str) -> Deferred[None]:
        """Fires when no start can open an ended stream of a name; or fails with ``StoreFailed``."""
        prefix = self._directories.path(account, name, b"")

        def unsettled() -> list[str]:
            ended = self._directories.ended
            return [path for path in self._failed if path.startswith(prefix) and path not in ended]

        async def retry() -> None:
            for directory in unsettled():
                await self._run(self._failed[directory][0], directory)

        return self._retrying.run(retry) if unsettled() else succeed(None)

    def _retry_due(self) -> None:
        self._timer = None
        if not self._retrying.waiting:
            self._retrying.run(self._retry_all)
        else:
            self._timer = self._clock.callLater(_RETRY, self._retry_due)

    async def _retry_all(self) -> None:
        for directory, (work, _) in [*self._failed.items()]:
            with suppress(StoreFailed):
                await self._run(work, directory)

    def close(self) -> Deferred[None]:
        """Make the last attempts."""
        self._is_closed = True
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        return self._retrying.run(self._retry_all)
