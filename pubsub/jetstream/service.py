"""JetStream on one server: its stores, and the accounts that use them."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING

from twisted.internet.defer import DeferredList, gatherResults
from twisted.logger import Logger
from twisted.python.failure import Failure
from zope.interface import implementer

from pubsub.connection.rate_limited_log import RateLimitedLog
from pubsub.gojson import InvalidJson
from pubsub.interfaces import ISubscriptionListener
from pubsub.jetstream.account import JetStreamAccount
from pubsub.jetstream.advisories import Advisories
from pubsub.jetstream.api.account_purge import AccountPurge
from pubsub.jetstream.api.dispatcher import Dispatcher, Refusals
from pubsub.jetstream.backups.filling import INCOMPLETE
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.fields import InvalidField
from pubsub.jetstream.limits import API_LEVEL
from pubsub.jetstream.shards.account import ShardedCatalog
from pubsub.jetstream.shards.members import ShardMembers
from pubsub.jetstream.usage import Usage
from pubsub.long_json import prepare_decoding
from pubsub.steps import Slices, complete
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred
    from twisted.python.failure import Failure

    from pubsub.interfaces import ILink, IServerAccess, IStreamHook
    from pubsub.jetstream.limits import ServerLimits
    from pubsub.jetstream.shards.catalog import Shards
    from pubsub.store_interfaces import IStore
    from pubsub.values.jetstream import JetStreamLimits

__all__ = ["JetStream"]


@implementer(ISubscriptionListener)
class JetStream:
    """JetStream for all accounts of a server.

    :param stores: the message stores by the value of ``storage``.
    :param usage: the storage that all accounts use together.
    :param limits: returns the limits of an account; ``None`` for an account without JetStream.
    :param domain: the JetStream domain, ``""`` if there is none.
    :param strict: refuse requests with unknown fields.
    :param now: returns the time in nanoseconds since 1970.
    :param hook: returns the current message hook, ``None`` if there is none.
    :param shards: the shards of a database of which this server has some; ``None`` if it has all
        streams.
    :ivar stores: the same as the argument.
    :ivar directory: the directory of ``storage: file``, for monitoring pages.
    :ivar closed: the streams that could not be recovered: account, name and reason.
    """

    _log = Logger()

    def __init__(
        self,
        server: IServerAccess,
        stores: Mapping[str, IStore],
        usage: Usage,
        server_limits: ServerLimits,
        limits: Callable[[str], JetStreamLimits | None],
        domain: str,
        now: Callable[[], int],
        *,
        strict: bool = True,
        hook: Callable[[], IStreamHook | None] = lambda: None,
        shards: Shards | None = None,
    ) -> None:
        self.accounts: dict[str, JetStreamAccount] = {}
        self.closed: list[tuple[str, str, str]] = []
        self.directory = ""
        self.api_level = API_LEVEL
        self._refusals: dict[str, Refusals] = {}
        self._dispatchers: list[Dispatcher] = []
        self._purge: AccountPurge | None = None
        self.usage = usage
        self.domain = domain
        self._server = server
        self.stores = stores
        self._server_limits = server_limits
        self._limits = limits
        self._now = now
        self._strict = strict
        self._hook = hook
        self._slices = Slices(server.clock)
        self._faults = RateLimitedLog(server.clock.seconds, "streams")
        self._is_open = False
        self._shards = shards
        self._members: ShardMembers | None = None
        if shards is not None:
            client = server.internal_client(server.system_account)
            self._members = ShardMembers(client, server.clock, self._slices, shards, self.accounts)

    def open(self) -> None:
        """Recover the streams, and start to answer requests.

        :raises pubsub.store_interfaces.StoreFailed: a store cannot be read.
        """
        prepare_decoding()
        self._is_open = True
        self._server.router.add_subscription_listener(self)
        operator = self._server.internal_client(self._server.system_account)
        self._purge = AccountPurge(operator, self.accounts, self._answers_for_all)
        self._server.accounts.listen(self.account_changed)
        for name in self._server.accounts.names():
            self.account_changed(name)
        for store in self.stores.values():
            self._recover(store)

    def _recover(self, store: IStore) -> None:
        for name, stream in store.recover():
            if stream.config == INCOMPLETE:
                self._log.warn(
                    "Stream {account} > {stream} is removed: its restore was interrupted",
                    account=name,
                    stream=stream.name,
                )
                stream.destroy().addErrback(_not_removed)
                continue
            account = self.accounts.get(name)
            if account is None:
                self._log.warn(
                    "Stream {stream} was not opened: account {account} has no JetStream",
                    stream=stream.name,
                    account=name,
                )
                continue
            try:
                complete(account.resume(account.recover(stream)))
            except (ApiError, InvalidField, InvalidJson) as error:
                self.closed.append((name, stream.name, str(error)))
                self._log.error(
                    "Stream {account} > {stream} was not opened: {error}",
                    account=name,
                    stream=stream.name,
                    error=str(error),
                )

    # shards

    def _answers_for_all(self) -> bool:
        """Whether this server answers requests that are about no single stream."""
        return self._shards is None or self._shards.is_first

    def add_shard(self, number: int, store: IStore) -> None:
        """Recover the streams of a shard that this server has now.

        :raises pubsub.store_interfaces.StoreFailed: the store cannot be read.
        """
        assert self._shards is not None
        self._shards.store.parts[number] = store
        self._recover(store)
        self._slices.run(self._shards.correct(number, partial(self._records, number)))

    def _streams_of(self, shard: int) -> Sequence[tuple[JetStreamAccount, str]]:
        assert self._shards is not None
        return [
            (account, name)
            for account in self.accounts.values()
            for name in account.streams
            if self._shards.shard_of(account.name, name) == shard
        ]

    def _records(self, shard: int) -> dict[tuple[str, str], bytes]:
        """The configurations of the streams in a shard, by account and name."""
        return {
            (account.name, name): account.streams[name].stream.store.config
            for account, name in self._streams_of(shard)
        }

    def remove_shard(self, number: int) -> Deferred[None]:
        """Stop the streams of a shard that another server will have. The Deferred fires when they
        are closed."""
        assert self._shards is not None
        closing = [account.close_stream(name) for account, name in self._streams_of(number)]
        store = self._shards.store.parts.pop(number)
        gathered = DeferredList(closing, consumeErrors=True).addCallback(self._report_unwritten)
        return gathered.addCallback(lambda _: store.close())

    def account_changed(self, name: str) -> None:
        """Apply the limits of a new or changed account."""
        limits = self._limits(name)
        known = self.accounts.get(name)
        if known is not None:
            if limits is None:
                self._log.warn("Account {account} keeps its streams until a restart", account=name)
            else:
                known.change_limits(limits)
            return
        if limits is None:
            self._refuse(name)
            return
        if name in self._refusals:
            self._refusals.pop(name).close()
        client = self._server.internal_client(name)
        advisories = Advisories(client, self.domain, self._now)
        account = JetStreamAccount(
            name,
            self._server.server_name,
            self.domain,
            limits,
            self._server_limits,
            self.stores,
            self.usage,
            self._server.router,
            client,
            advisories,
            self._server.clock,
            self._now,
            self._server.defer_to_thread,
            self._hook,
            self._slices,
            self._faults,
        )
        if self._shards is not None and self._members is not None:
            account.catalog = ShardedCatalog(account, self._shards, self._members)
        self.accounts[name] = account
        self._dispatchers.append(Dispatcher(account, advisories, strict=self._strict))

    def change_server_limits(self, limits: ServerLimits, most: Mapping[str, int]) -> None:
        """Apply new limits to later requests and messages. Existing streams and consumers are kept.

        :param most: the maximum bytes of all streams, by storage.
        """
        self._server_limits = limits
        self.usage.most = dict(most)
        for account in self.accounts.values():
            account.server_limits = limits

    def _refuse(self, name: str) -> None:
        """Answer the requests of an account without JetStream with an error."""
        accounts = self._server.accounts
        if name == self._server.system_account or name in self._refusals:
            return
        client = self._server.internal_client(name)
        # a server behind a leaf node may have the account's streams
        self._refusals[name] = Refusals(
            client, lambda: bool(accounts.leafnodes(name)) or not self._answers_for_all()
        )

    def subscription_changed(
        self,
        link: ILink | None,
        account: str,
        subject: bytes,
        queue: bytes,
        change: int,
        origin: bytes,
    ) -> None:
        """Notify the account."""
        known = self.accounts.get(account)
        if known is not None and self._is_open:
            known.interest.subscriptions_changed(subject.decode(errors="replace"), change)

    def close(self) -> Deferred[None]:
        """Answer no more requests, and stop all streams. The Deferred fires when everything is on
        disk, and the publishers have their acknowledgements."""
        if self._is_open:
            self._is_open = False
            self._server.accounts.stop_listening(self.account_changed)
        if self._purge is not None:
            self._purge.close()
        if self._members is not None:
            self._members.close()
        for refusals in self._refusals.values():
            refusals.close()
        if self._shards is None:
            self._unsubscribe()
        # else requests are refused, as the other servers do not know yet that they have to do it
        self._slices.stop()
        closing = [done for account in self.accounts.values() for done in account.close()]
        gathered = DeferredList(closing, consumeErrors=True).addCallback(self._report_unwritten)
        gathered.addCallback(
            lambda _: gatherResults([store.close() for store in self.stores.values()])
        )
        return gathered.addCallback(lambda _: self._leave())

    def _report_unwritten(self, results: Sequence[tuple[bool, object]]) -> None:
        """Log that streams could not write their last changes."""
        failures = [result for succeeded, result in results if not succeeded]
        for failure in failures[:1]:
            assert isinstance(failure, Failure)
            failure.trap(StoreFailed)
            self._log.error(
                "{count} streams could not write their last changes: {error}",
                count=len(failures),
                error=failure.getErrorMessage(),
            )

    def _unsubscribe(self) -> None:
        for dispatcher in self._dispatchers:
            dispatcher.close()

    def _leave(self) -> None:
        self._unsubscribe()
        for dispatcher in self._dispatchers:
            dispatcher.refuse_rest()
        for account in self.accounts.values():
            account.leave()


def _not_removed(failure: Failure) -> None:
    """Ignore the failure: the next start tries again."""
    failure.trap(StoreFailed)
