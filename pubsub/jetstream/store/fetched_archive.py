"""Keeps parts of a distant archive in memory, so that the server never waits for the network.

A part that is not in memory is read in a thread. Only work that may take long, such as joining
segments in a thread, waits for it.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from threading import Lock
from typing import TYPE_CHECKING, TypeAlias, cast

from twisted.internet.defer import Deferred
from zope.interface import implementer

from pubsub.jetstream.store.files.disk import store_failed
from pubsub.store_interfaces import ISegmentArchive, StoreFailed

if TYPE_CHECKING:
    from twisted.python.failure import Failure

__all__ = ["FetchedArchive"]

#: The number of bytes that are read at once. Over a network, a request for fewer takes as long.
PART = 1024 * 1024
#: The number of parts in memory: enough for some tens of consumers that read older messages.
MOST = 64

_Part: TypeAlias = tuple[str, int]


@contextmanager
def _as_os_error() -> Iterator[None]:
    """Convert what the library of an archive lets through: its readers would wait for ever."""
    try:
        yield
    except OSError:
        raise
    except Exception as error:
        raise OSError(None, f"{type(error).__name__}: {error}") from error


@implementer(ISegmentArchive)
class FetchedArchive:
    """An archive behind a network, with a cache.

    :param archive: the archive, whose methods are called in threads.
    :param in_thread: runs a function in a thread, and returns a Deferred with its result.
    """

    def __init__(
        self, archive: ISegmentArchive, in_thread: Callable[..., Deferred[object]]
    ) -> None:
        self._archive = archive
        self._in_thread = in_thread
        self._parts: OrderedDict[_Part, bytes] = OrderedDict()
        self._lock = Lock()
        #: who waits for the parts that are being read
        self._waiting: dict[_Part, list[Deferred[StoreFailed | None]]] = {}

    def add(self, name: str, path: str) -> None:
        """Copy a file. Called in a thread."""
        with _as_os_error():
            self._archive.add(name, path)

    def forget(self, name: str) -> None:
        """Drop the parts of a copy from memory, so that the next read asks the archive."""
        with self._lock:
            for part in [part for part in self._parts if part[0] == name]:
                del self._parts[part]

    def remove(self, name: str) -> None:
        """Remove a copy. Called in a thread."""
        self.forget(name)
        with _as_os_error():
            self._archive.remove(name)

    def read(self, name: str, size: int, offset: int) -> bytes:
        """Read a part of a copy, and wait for it unless :meth:`fetch` has fetched it."""
        first, last = offset // PART, (offset + size - 1) // PART
        data = b"".join(self._load((name, number)) for number in range(first, last + 1))
        return data[offset - first * PART :][:size]

    def cached(self, name: str, size: int, offset: int) -> bytes:
        """The beginning of what :meth:`read` returns, as far as it is in memory."""
        found, end = [], offset + size
        with self._lock:
            for number in range(offset // PART, (end - 1) // PART + 1):
                if (part := self._parts.get((name, number))) is None:
                    break
                self._parts.move_to_end((name, number))
                found.append(part[max(offset - number * PART, 0) : end - number * PART])
        if found:
            # this reads ahead
            self.fetch(name, size, offset)
        return b"".join(found)

    def _load(self, part: _Part) -> bytes:
        with self._lock:
            found = self._parts.get(part)
            if found is not None:
                self._parts.move_to_end(part)
                return found
        name, number = part
        with _as_os_error():
            data = self._archive.read(name, PART, number * PART)
        with self._lock:
            self._parts[part] = data
            while len(self._parts) > MOST:
                self._parts.popitem(last=False)
        return data

    def fetch(self, name: str, size: int, offset: int) -> Deferred[StoreFailed | None] | None:
        """Begin to read a part of a copy in a thread.

        :return: ``None`` if it is in memory. Otherwise a Deferred that fires when it is, or with
            the reason why it cannot be read.
        """
        first, last = offset // PART, (offset + size - 1) // PART
        missing = [part for n in range(first, last + 1) if (part := (name, n)) not in self._parts]
        if not missing:
            # readers need the next part soon
            following = name, last + 1
            if (offset + size) % PART > PART // 2 and following not in self._parts:
                self._begin(following)
            return None
        done: Deferred[StoreFailed | None] = Deferred()
        for part in missing[1:]:
            self._begin(part)
        self._begin(missing[0]).append(done)
        return done

    def _begin(self, part: _Part) -> list[Deferred[StoreFailed | None]]:
        """Read a part in a thread if nothing does so already; return the list of those who wait."""
        waiting = self._waiting.get(part)
        if waiting is None:
            waiting = self._waiting[part] = []
            self._in_thread(self._load, part).addCallbacks(
                lambda _: self._ended(part, None), lambda failure: self._failed(part, failure)
            )
        return waiting

    def _failed(self, part: _Part, failure: Failure) -> None:
        failure.trap(OSError)
        error = store_failed(f"read {part[0]} in the archive", cast("OSError", failure.value))
        self._ended(part, error)

    def _ended(self, part: _Part, error: StoreFailed | None) -> None:
        for each in self._waiting.pop(part):
            each.callback(error)
