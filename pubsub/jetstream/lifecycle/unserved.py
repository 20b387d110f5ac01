"""The streams of an account that are stored, but do not run.

Theory of operation. A stored stream is never treated as absent: a client would create an empty one
of the same name. So each stream of a store either runs in its account, or is here, as one of::

    waiting    its account is unknown, or has no JetStream; it runs as soon as that changes
    stopping   its last commits are under way; then it is waiting or offline
    offline    it cannot be opened; requests about it are answered with the reason
    stale      it is offline until its store has reread its files after a failed sync; then it waits

An offline stream has an open store if it is stale, or its configuration was the obstacle. Only then
can it be deleted through the API.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING

from twisted.internet.defer import Deferred, ensureDeferred, succeed

from pubsub.jetstream import errors
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.store.capabilities import files_of
from pubsub.jetstream.store.interfaces import IMarkableStream
from pubsub.jetstream.streams import protection
from pubsub.jetstream.streams.memory_budget import Holdings, MemoryShare
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from pubsub.jetstream.streams.stream import Stream
    from pubsub.jetstream.usage import Usage
    from pubsub.store_interfaces import IStreamStore

__all__ = ["UNDELETED", "UnservedStream", "UnservedStreams"]

#: why a stream is offline after the store of a plugin has failed to destroy it
UNDELETED = "its deletion has failed: {}; delete it again"


@dataclass
class UnservedStream:
    """A stream that does not run."""

    name: str
    #: the value of ``storage`` whose store has it
    storage: str
    #: ``None`` if the store could not open it; the store reports that itself
    store: IStreamStore | None
    #: why it is offline; ``""`` if it only waits for its account
    reason: str = ""
    #: the subjects that it keeps from other streams while it is offline
    subjects: Sequence[str] = ()
    #: uses ``store`` until its last commit has ended, and counts its bytes until then
    stopping: Stream | None = None
    #: the bytes that count for the server's limit
    size: int = 0
    #: fire when ``stopping`` has stopped
    waiting: list[Deferred[None]] = field(default_factory=list)
    #: whether its deletion is under way, so that it must not start
    is_deleting: bool = False
    #: whether it is offline only until its store has been read again
    is_stale: bool = False
    #: what its store takes of the memory budget
    memory: MemoryShare | None = None

    def check_deletion(self) -> None:
        """Raise ``ApiError`` if it is protected."""
        if self.store is not None:
            protection.check_stored_deletion(self.name, self.store.config)


class UnservedStreams:
    """The streams of one account that do not run. Their bytes count for the limits of the server.

    :param server: the storage that all accounts use together.
    :param serve: gets the name of a stream that is not stale any more.
    :param accounts: has this object under the name of the account, as long as it has streams.
    """

    def __init__(
        self,
        server: Usage,
        serve: Callable[[str], object] = len,
        account: str = "",
        accounts: dict[str, UnservedStreams] | None = None,
    ) -> None:
        self._server, self._serve, self._account = server, serve, account
        self._accounts = {} if accounts is None else accounts
        self._streams: dict[str, UnservedStream] = {}

    def __len__(self) -> int:
        return len(self._streams)

    def __iter__(self) -> Iterator[UnservedStream]:
        return iter([*self._streams.values()])

    def __contains__(self, name: str) -> bool:
        return name in self._streams

    def get(self, name: str) -> UnservedStream | None:
        """The stream of this name, if there is one."""
        return self._streams.get(name)

    def add(self, stream: UnservedStream) -> None:
        """Add a stream whose store is not in use."""
        self._streams[stream.name] = stream
        self._accounts[self._account] = self
        self._count(stream)
        self._watch(stream)

    def _watch(self, stream: UnservedStream) -> None:
        if stream.reason and (files := files_of(stream.store)) is not None and files.is_stale:
            stream.is_stale, files.on_reloaded = True, partial(self._resume, stream)

    def _resume(self, stream: UnservedStream) -> None:
        """Let a stream run that was stale, unless something else keeps it from that."""
        files = files_of(stream.store)
        if not stream.is_stale or files is None or files.is_stale:
            return
        if self._streams.get(stream.name) is stream and not (stream.stopping or stream.is_deleting):
            stream.is_stale, stream.reason = False, ""
            self._release(stream)
            self._count(stream)
            self._serve(stream.name)

    def _count(self, stream: UnservedStream) -> None:
        stream.size = stream.store.size if stream.store is not None else 0
        self._server.stored[stream.storage] += stream.size
        stream.memory = MemoryShare(self._server.memory, self._account)
        stream.memory.hold(partial(Holdings, stream.store))

    def _release(self, stream: UnservedStream) -> None:
        self._server.stored[stream.storage] -= stream.size
        if stream.memory is not None:
            stream.memory.hold(None)

    def stop(self, stream: Stream, reason: str = "") -> Deferred[None]:
        """Add a running stream. The Deferred fires when it has stopped.

        :param reason: why it is offline.
        """
        config = stream.config
        subjects = config.subjects if reason else ()
        added = UnservedStream(config.name, config.storage, stream.store, reason, subjects, stream)
        self._streams[added.name] = added
        self._accounts[self._account] = self
        self._watch(added)

        def stopped(_: None) -> None:
            added.stopping = None
            if self._streams.get(added.name) is added:
                self._count(added)
            while added.waiting:
                added.waiting.pop(0).callback(None)
            self._resume(added)

        return stream.suspend().addCallback(stopped)

    def stopped(self, name: str) -> Deferred[None]:
        """Fires when no stream of this name is stopping."""
        stream = self._streams.get(name)
        if stream is None or stream.stopping is None:
            return succeed(None)
        stream.waiting.append(Deferred())
        return stream.waiting[-1]

    def pop(self, name: str) -> UnservedStream:
        """Remove a stream, whose store belongs to the caller then."""
        stream = self._streams.pop(name)
        if not self._streams:
            del self._accounts[self._account]
        self._release(stream)
        return stream

    def check(self, name: str) -> None:
        """Check that none of these streams has the name.

        :raises ApiError: one has; the error says why it does not run.
        """
        if name in self._streams:
            raise ApiError(errors.STREAM_OFFLINE_REASON, self.reasons([name])[name])

    def reasons(self, names: Iterable[str]) -> dict[str, str]:
        """Return why streams do not run, for those of the names that are here."""
        found = (self._streams[name] for name in names if name in self._streams)
        return {stream.name: stream.reason or "it is being restarted" for stream in found}

    def delete(self, name: str) -> Deferred[None]:
        """Delete a stream. It stays here if that fails with ``StoreFailed``, or with ``ApiError``
        because it has no open store, or still uses it."""
        return ensureDeferred(self._delete(self._streams[name]))

    async def _delete(self, stream: UnservedStream) -> None:
        if stream.store is None or stream.stopping is not None or stream.is_deleting:
            self.check(stream.name)
        assert stream.store is not None
        stream.is_deleting, markable = True, IMarkableStream(stream.store, None)
        try:
            await (stream.store.destroy() if markable is None else markable.mark_deleted())
        except StoreFailed as error:
            if markable is None:
                stream.reason = UNDELETED.format(error)
            stream.is_deleting = False
            self._resume(stream)
            raise
        finally:
            stream.is_deleting = False
        # otherwise the server stops, and the next start finds the mark
        if self._streams.get(stream.name) is stream:
            self.pop(stream.name)
            if markable is not None:
                await markable.destroy()

    def close(self, name: str) -> Deferred[None]:
        """Remove a stream, and close its store."""
        stream = self.pop(name)
        if stream.stopping is not None:
            return stream.stopping.close()
        return succeed(None) if stream.store is None else stream.store.close()
