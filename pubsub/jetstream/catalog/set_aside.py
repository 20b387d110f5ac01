"""The notices about copies of streams that had messages which the cluster may lack.

Each is a file in ``set-aside`` in the store's directory, with JSON: ``account``, ``stream`` and
``text``. It is durable before its copy is moved, and ``/healthz`` fails until the operator removes
it. A notice that cannot be read counts all the same.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import DeferredLock
from twisted.logger import Logger

from pubsub.jetstream.catalog.snapshot import read_file, write_file
from pubsub.jetstream.store.files.directories import quote
from pubsub.store_interfaces import StoreProblem
from pubsub.values.digests import short_hash

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

    from pubsub.jetstream.store.files.disk import Disk

__all__ = ["SetAsideNotices"]


class SetAsideNotices:
    """The notices of one server.

    :param store: the directory of its store.
    """

    _log = Logger()

    def __init__(self, disk: Disk, store: str, in_thread: Callable[..., Deferred[Any]]) -> None:
        self._disk, self._in_thread = disk, in_thread
        self._store, self._directory = store, f"{store}/set-aside"
        #: by path; each has its file, or had it at the last look
        self._problems: dict[str, StoreProblem] = {}
        self._lock = DeferredLock()

    def problems(self) -> list[StoreProblem]:
        """One for each notice."""
        return [*self._problems.values()]

    def load(self) -> None:
        """Read the notices, at the start.

        :raises OSError: they cannot be listed.
        """
        for path in self._paths():
            found = StoreProblem("a copy of a stream was set aside, and its notice is unreadable")
            with suppress(OSError, ValueError, LookupError, TypeError, RecursionError):
                fields = json.loads(read_file(self._disk, path))
                text, account, stream = (str(fields[key]) for key in ("text", "account", "stream"))
                found = StoreProblem(text, account, stream)
            self._report(path, found)

    async def add(self, account: str, stream: str, created: int, text: str) -> None:
        """Write a notice, or replace that about the same incarnation.

        :raises OSError: it cannot be written.
        """
        copy = short_hash(f"{account} {stream} {created}", 8).decode()
        path = f"{self._directory}/{quote(stream)}.{copy}.json"
        data = json.dumps({"account": account, "stream": stream, "text": text}) + "\n"
        async with self._lock:
            await self._in_thread(self._write, path, data.encode())
            self._report(path, StoreProblem(text, account, stream))

    def refresh(self) -> None:
        """Forget the notices that the operator has removed."""

        def keep(paths: Sequence[str]) -> None:
            self._problems = {key: self._problems[key] for key in paths if key in self._problems}

        if self._problems and not self._lock.locked:
            done = self._lock.run(lambda: self._in_thread(self._paths).addCallback(keep))
            done.addErrback(lambda failure: failure.trap(OSError))

    def _paths(self) -> list[str]:
        disk, directory = self._disk, self._directory
        names = disk.list(directory) if disk.is_directory(directory) else ()
        return [f"{directory}/{name}" for name in names if name.endswith(".json")]

    def _write(self, path: str, data: bytes) -> None:
        if not self._disk.is_directory(self._directory):
            self._disk.make_directory(self._directory)
        self._disk.sync_directory(self._store)
        write_file(self._disk, path, data)

    def _report(self, path: str, found: StoreProblem) -> None:
        found = found._replace(
            text=(
                f"{found.text}. Recover any messages that you need; to clear this error, remove "
                f"{path}"
            )
        )
        if self._problems.get(path) != found:
            self._problems[path] = found
            self._log.error("Stream {account} > {stream}: {text}", **found._asdict())
