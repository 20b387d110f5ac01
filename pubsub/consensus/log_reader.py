"""Reads the bodies of the Raft log: at once if they are cached, otherwise in a thread."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from twisted.internet.defer import DeferredLock

from pubsub.consensus.interfaces import LogFailed

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from twisted.internet.defer import Deferred

    from pubsub.consensus.log_files import StoredEntry
    from pubsub.consensus.log_interfaces import LogCipher


class BodyReader:
    """Uses one thread at a time, beside that of the writes.

    :ivar lock: held during a read, and while a file is closed.
    :ivar reads: the number of fetches that have ended.
    """

    def __init__(self, in_thread: Callable[..., Deferred[Any]], cipher: LogCipher | None) -> None:
        self._in_thread, self._cipher = in_thread, cipher
        self.lock = DeferredLock()
        self.reads = 0
        self.is_closed = False
        #: the bodies, or why they are unreadable, while the callback of their fetch runs
        self._fetched: dict[StoredEntry, bytes | str] = {}

    def read(self, stored: StoredEntry, *, wait: bool) -> bytes:
        """Read a body.

        :raises BlockingIOError: it is not cached, and the call must not wait.
        :raises LogFailed: it is unreadable or damaged.
        """
        body = self._fetched.get(stored)
        if body is None:
            body = self._read(stored, wait=wait)
        if isinstance(body, str):
            raise LogFailed(body)
        return body

    def _read(self, stored: StoredEntry, *, wait: bool) -> bytes | str:
        body, file = stored.body, stored.file
        if body is not None:
            return bytes(body)
        if file is None or self.is_closed:
            return f"entry {stored.entry.index} of the Raft log is not readable"
        try:
            data = file.read(stored, wait=wait)
        except BlockingIOError:
            raise
        except OSError as error:
            return f"cannot read {file.path}: {error.strerror}"
        if data and stored.sealed:
            assert self._cipher is not None
            data = self._cipher.unseal(stored.sealed, data)
        return f"an entry in {file.path} is damaged" if data is None else data

    def fetch(self, entries: Sequence[StoredEntry], then: Callable[[], object]) -> Deferred[None]:
        """Read bodies in a thread. :meth:`read` has them while ``then`` runs."""

        def read_all() -> dict[StoredEntry, bytes | str]:
            # The file of a forgotten entry may be closed. If it is recycled during the read, the
            # result is wrong, but nothing asks for it.
            return {each: self._read(each, wait=True) for each in entries if not each.forgotten}

        def use(found: dict[StoredEntry, bytes | str]) -> None:
            self.reads += 1
            self._fetched = found
            try:
                then()
            finally:
                self._fetched = {}

        return self.lock.run(lambda: self._in_thread(read_all).addCallback(use))
