"""The stored streams of a server that are no replicas: their recovery, start and end.

Stores are read once, but accounts come and go: a JWT arrives late or expires, a reload takes
JetStream away and gives it back. So each recovered stream first waits in
:class:`UnservedStreams`, runs while its account has JetStream, and then waits again.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING
from weakref import WeakValueDictionary

from twisted.logger import Logger
from twisted.python.failure import Failure

from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.fields import InvalidField
from pubsub.jetstream.lifecycle.unserved import UnservedStream, UnservedStreams
from pubsub.jetstream.store.capabilities import staleness
from pubsub.jetstream.streams.config import INCOMPLETE
from pubsub.plugin_support.objects import check_stored
from pubsub.store_interfaces import IReportingStore, IStreamStore, StoreFailed, StoreProblem
from pubsub.wire.gojson import InvalidJson

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

    from pubsub.jetstream.lifecycle.account import JetStreamAccount
    from pubsub.jetstream.usage import Usage
    from pubsub.store_interfaces import IStore

__all__ = ["SingleStreams", "group_of", "problems_of"]

_REPLICA = (
    "it is one replica of several, and this server is in no cluster; start it in its cluster, or "
    "stop it and keep this copy alone with 'pubsub-admin choose'"
)


def group_of(store: IStreamStore | None) -> int:
    """The id of the group in which a store is a replica; 0 if it is none."""
    return getattr(store, "group", 0)


def problems_of(store: IStore) -> Sequence[StoreProblem]:
    """What a store reports, if it can."""
    reporting: IReportingStore | None = IReportingStore(store, None)
    return reporting.problems() if reporting is not None else ()


class SingleStreams:
    """Runs stored streams in their accounts.

    :param accounts: those that have JetStream at present.
    :param usage: the storage that all accounts use together.
    :ivar may_run: whether a stream may run if its account has JetStream, by account and name.
    :ivar unserved: the streams that do not run, also of accounts that are unknown.
    """

    _log = Logger()

    def __init__(self, accounts: Mapping[str, JetStreamAccount], usage: Usage) -> None:
        self.may_run: Callable[[str, str], bool] = lambda account, name: True
        self.unserved: dict[str, UnservedStreams] = {}
        #: also the empty ones that are in use, since their users may add streams
        self._in_use: WeakValueDictionary[str, UnservedStreams] = WeakValueDictionary()
        self._accounts = accounts
        self._usage = usage

    def __iter__(self) -> Iterator[tuple[str, UnservedStream]]:
        """The streams that do not run, with their accounts."""
        accounts = [*self.unserved.items()]
        return ((account, each) for account, streams in accounts for each in streams)

    def of(self, account: str) -> UnservedStreams:
        """The streams of an account that do not run."""
        streams = self._in_use.get(account)
        if streams is None:
            serve = partial(self._reloaded, account)
            streams = UnservedStreams(self._usage, serve, account, self.unserved)
            self._in_use[account] = streams
        return streams

    def find(self, account: str, name: str) -> UnservedStream | None:
        """Describe a stream, also one that runs."""
        known = self._accounts.get(account)
        if known is not None and name in known.streams:
            stream = known.streams[name].stream
            return UnservedStream(name, stream.config.storage, stream.store)
        return self.unserved[account].get(name) if account in self.unserved else None

    def is_starting(self, account: str, name: str) -> bool:
        """Whether a stream runs, but its publishers still wait for its start."""
        known = self._accounts.get(account)
        hosted = known.streams.get(name) if known is not None else None
        return hosted is not None and hosted.stream.is_starting

    def recover(self, storage: str, store: IStore) -> Sequence[str]:
        """Let the streams of a store wait; return their accounts.

        :raises StoreFailed: the store cannot be read.
        """
        found: dict[tuple[str, str], UnservedStream] = {}
        for name, stream in store.recover():
            check_stored(stream, IStreamStore)
            if stream.config == INCOMPLETE:
                self._log.warn(
                    "Stream {account} > {stream} was removed because its restore or deletion was "
                    "interrupted. If you were restoring it, repeat the restore",
                    account=name,
                    stream=stream.name,
                )
                stream.destroy().addErrback(_not_removed)
            else:
                found[name, stream.name] = UnservedStream(stream.name, storage, stream)
        for text, name, stream_name, unopened in problems_of(store):
            if unopened:
                found.setdefault(
                    (name, stream_name), UnservedStream(stream_name, storage, None, text)
                )
        for (name, _), unserved in found.items():
            self.of(name).add(unserved)
        return [*dict.fromkeys(name for name, _ in found)]

    def serve_all(self, account: str) -> None:
        """Start the waiting streams of an account, if it has JetStream.

        They subscribe at once: the client whose login has fetched the account may publish next.
        """
        for stream in self.unserved.get(account, ()):
            self.serve(account, stream.name)

    def serve(self, owner: str, name: str) -> None:
        """Start a stream, if it waits and its account has JetStream."""
        account, stream = self._accounts.get(owner), self.of(owner).get(name)
        if account is None or stream is None or not self.may_run(owner, name):
            return
        if stream.store is None or stream.reason or stream.stopping or stream.is_deleting:
            return
        account.unserved.pop(name)
        if reason := _REPLICA if group_of(stream.store) else staleness(stream.store):
            self._take_offline(account, stream, reason)
            return
        try:
            started = account.start(stream.store)
        except Exception:  # noqa: BLE001  one stream must not keep the others closed
            self._not_started(Failure(), account, stream)
        else:
            started.addErrback(self._not_started, account, stream)

    def _reloaded(self, owner: str, name: str) -> None:
        self._log.info("Stream {account} > {stream} can be read again", account=owner, stream=name)
        self.serve(owner, name)

    def _not_started(
        self, failure: Failure, account: JetStreamAccount, stream: UnservedStream
    ) -> None:
        if isinstance(failure.value, (ApiError, InvalidField, InvalidJson, StoreFailed)):
            self._take_offline(account, stream, str(failure.value))
        else:
            self._log.failure("Stream {name} has failed to start", failure, name=stream.name)
            self._take_offline(account, stream, repr(failure.value))

    def _take_offline(self, account: JetStreamAccount, stream: UnservedStream, reason: str) -> None:
        self._log.error(
            "Stream {account} > {stream} was not opened: {error}",
            account=account.name,
            stream=stream.name,
            error=reason,
        )
        if stream.name in account.streams:
            account.take_offline(stream.name, reason)
        else:
            stream.reason = reason
            account.unserved.add(stream)

    async def stop(self, owner: str, name: str) -> None:
        """Let a stream wait, and its last commits end."""
        account = self._accounts.get(owner)
        if account is not None and name in account.streams:
            await account.withdraw(name)
        await self.of(owner).stopped(name)

    async def take(self, owner: str, name: str) -> UnservedStream:
        """Stop a stream. Its store belongs to the caller then."""
        await self.stop(owner, name)
        stream, account = self.of(owner).pop(name), self._accounts.get(owner)
        if account is not None and stream.subjects:
            await account.release_subjects(name, stream.subjects)
        return stream

    def purge(self, account: str) -> Sequence[Deferred[None]]:
        """Delete the streams of an account without JetStream; see ``UnservedStreams.delete``."""

        def kept(failure: Failure, name: str) -> Failure:
            # the account may have got JetStream meanwhile
            self.serve(account, name)
            return failure

        for stream in self.unserved.get(account, ()):
            stream.check_deletion()
        names = [stream.name for stream in self.unserved.get(account, ())]
        return [self.of(account).delete(name).addErrback(kept, name) for name in names]

    def problems(self) -> Sequence[StoreProblem]:
        """Return the streams that are offline, and of which their store knows nothing."""
        return [
            StoreProblem(stream.reason, account, stream.name, unopened=True)
            for account, stream in self
            if stream.reason and stream.store is not None and account in self._accounts
        ]


def _not_removed(failure: Failure) -> None:
    """Ignore the failure: the next start tries again."""
    failure.trap(StoreFailed)
