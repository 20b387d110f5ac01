"""JetStream on one server: its stores, and the accounts that use them.

This is one file because recovery, reloads and shards all enable and disable the same accounts.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import cached_property, partial
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import DeferredList, ensureDeferred, gatherResults, succeed
from twisted.logger import Logger
from twisted.python.failure import Failure
from zope.interface import implementer

from pubsub.accounts.registry import Accounts
from pubsub.connection.limit_rejections import LimitRejections
from pubsub.connection.rate_limited_log import RateLimitedLog
from pubsub.health.conditions import ACCOUNT_UNKNOWN
from pubsub.health.overloads import OverloadLog, overloads_of
from pubsub.interfaces import ISubscriptionListener
from pubsub.jetstream import errors
from pubsub.jetstream.advisories import Advisories, describe_client
from pubsub.jetstream.api.account_purge import AccountPurge, ClusterPurge
from pubsub.jetstream.api.dispatcher import Dispatcher, Refusals, audit
from pubsub.jetstream.api.entry import ApiEntry
from pubsub.jetstream.clock_watch import ClockWatch
from pubsub.jetstream.consumers.namesakes import Namesakes
from pubsub.jetstream.disk_watch import DiskWatch
from pubsub.jetstream.lifecycle.account import JetStreamAccount
from pubsub.jetstream.lifecycle.local import LocalHomes
from pubsub.jetstream.lifecycle.owners import StreamOwners
from pubsub.jetstream.lifecycle.singles import SingleStreams, problems_of
from pubsub.jetstream.lifecycle.unserved import UnservedStream
from pubsub.jetstream.limits import API_LEVEL
from pubsub.jetstream.outlines import OutlineUpdates
from pubsub.jetstream.streams.config import FILE
from pubsub.jetstream.streams.memory_watch import MemoryWatch
from pubsub.jetstream.subscribers import Subscribers
from pubsub.jetstream.usage import Usage
from pubsub.router.subjects import is_subset
from pubsub.runtime.slots import Slotted
from pubsub.steps import Slices
from pubsub.store_interfaces import StoreProblem
from pubsub.wire.headers import get_header

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred
    from twisted.python.failure import Failure

    from pubsub.interfaces import ILink, InternalMessage, IServerAccess, IStreamHook
    from pubsub.jetstream.api.requests import Row
    from pubsub.jetstream.catalog.meta import MetaGroup
    from pubsub.jetstream.clustered import ClusteredJetStream
    from pubsub.jetstream.interfaces import LateRefusal, LinkFlush
    from pubsub.jetstream.lifecycle.account import CreateService, FindReserved
    from pubsub.jetstream.lifecycle.interfaces import IStreamHomes
    from pubsub.jetstream.lifecycle.members import CatalogMembers
    from pubsub.jetstream.limits import ServerLimits
    from pubsub.jetstream.shards.catalog import Shards
    from pubsub.store_interfaces import IStore
    from pubsub.values.jetstream import JetStreamLimits

__all__ = ["JetStream"]

_SECOND = 1_000_000_000


@implementer(ISubscriptionListener)
class JetStream(metaclass=Slotted):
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
    :ivar is_addressed: whether a request from a link's handler is for this server's JetStream.
    :ivar database: identifies the database that this server shares with others, if it has one.
    :ivar has_peers: whether the server takes routes or gateways.
    :ivar stores: the same as the argument.
    :ivar directory: the directory of ``storage: file``, for monitoring pages.
    :ivar flush: tells when other servers know the subscriptions of this one.
    :ivar cluster: ``None`` until :meth:`join`.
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
        self.singles = SingleStreams(self.accounts, usage)
        self.cluster: ClusteredJetStream | None = None
        self._owners = StreamOwners(
            server.accounts, server.clock, self._absent_owners, self._has_streams
        )
        self.directory = ""
        self.is_addressed: Callable[[object], bool] = lambda requester: True
        self.database, self.has_peers = "", False
        self.reserved: FindReserved = lambda account, stream, is_protected: {}
        self.late_refusal: LateRefusal = lambda sender, subject, payload: None
        self.create_service: CreateService = lambda account, hosted: None
        self.flush: LinkFlush | None = None
        self._is_silent = False
        self.api_level = API_LEVEL
        self._refusals: dict[str, Refusals] = {}
        self._dispatchers: dict[str, Dispatcher] = {}
        self.entry = ApiEntry(server.clock, server_limits.queue_limits, server.router)
        self._purge: AccountPurge | None = None
        self.usage = usage
        self.domain = domain
        self.namesakes = Namesakes(domain)
        self.subscribers = Subscribers(server.router, server.clock)
        if isinstance(server.accounts, Accounts):
            self.subscribers.follow_imports(server.accounts, self._notify_observers)
        self._server = server
        self.stores = stores
        for store in stores.values():
            # A store is created as a plugin, which does not know its server.
            if isinstance(log := getattr(store, "overload", None), OverloadLog):
                log.overloads = overloads_of(server)
        self.disk = DiskWatch(stores.get(FILE), self.accounts)
        self._server_limits = server_limits
        self._limits = limits
        self._now, self._strict = now, strict
        self._hook = hook
        self._slices = Slices(server.clock)
        self._clock_watch = ClockWatch(server.clock, now, self._slices)
        self._faults = RateLimitedLog(server.clock.seconds, "streams")
        self.rejections = LimitRejections(server.clock.seconds)
        self._is_open = False
        self._shards = shards
        self._outlines = OutlineUpdates(server, self.accounts, self._slices, shards)
        self._members: CatalogMembers | None = None
        self._homes_of: Callable[[JetStreamAccount], IStreamHomes] = LocalHomes
        if shards is not None:
            from pubsub.jetstream.lifecycle.members import CatalogMembers
            from pubsub.jetstream.shards.catalog import SUBJECT
            from pubsub.jetstream.shards.homes import ShardedHomes

            self._members = CatalogMembers(
                server.internal_client(server.system_account),
                server.clock,
                self._slices,
                shards,
                self.accounts,
                SUBJECT,
                lambda: self._slices.run(shards.reconcile()),
            )
            self._homes_of = partial(ShardedHomes, shards=shards, members=self._members)

    def open(self) -> None:
        """Recover the streams, and start to answer requests.

        :raises pubsub.store_interfaces.StoreFailed: a store cannot be read.
        """
        self._is_open = True
        self._server.router.add_subscription_listener(self)
        if self._server.system_account:
            operator = self._server.internal_client(self._server.system_account)
            self._purge = AccountPurge(
                operator, self.accounts, self._answers_for_all, self.singles.purge
            )
        self._server.accounts.listen(self.account_changed)
        for name in self._server.accounts.names():
            self.account_changed(name)
        for storage, store in self.stores.items():
            self._recover(storage, store)
        if self.cluster is not None:
            self._start(self.cluster)

    def join(self, meta: MetaGroup) -> None:
        """Become one JetStream with the other members of a meta group, before or after
        :meth:`open`. Streams that run stop until the catalog has them."""
        from pubsub.jetstream.clustered import ClusteredJetStream

        names = [*self.accounts]
        self.cluster = ClusteredJetStream(
            self, self._server, meta, self._dispatchers, self._owners, self._slices, self._now
        )
        self._homes_of = self.cluster.homes_of
        self._outlines.follow(meta)
        for name in names:
            self._disable(self.accounts[name], errors.CLUSTER_NOT_AVAIL)
            self.account_changed(name)
        if self._is_open:
            self._start(self.cluster)

    def _start(self, cluster: ClusteredJetStream) -> None:
        assert self._purge is not None, "a cluster has a system account"
        self._purge.cluster = ClusterPurge(cluster.arrivals.answers_operator, cluster.homes.purge)
        self.account_changed(self._server.system_account)
        cluster.keep_silent(self._is_silent)
        cluster.homes.start()

    def retire(self) -> Deferred[Any]:
        """Hand the leadership of all streams to other servers, as this one will stop."""
        return succeed(None) if self.cluster is None else ensureDeferred(self.cluster.retire())

    def settled(self) -> Deferred[None]:
        """Fires when the accounts of the recovered streams were fetched, or after a short time."""
        return self._owners.settled()

    def _recover(self, storage: str, store: IStore) -> None:
        for name in self.singles.recover(storage, store):
            if name in self.accounts:
                self._serve(name)
            elif self._is_silent:
                continue
            elif self._server.accounts.missing is None or self._server.accounts.find(name):
                self._report_waiting(name)
        self._owners.fetch()

    def _serve(self, name: str) -> None:
        if self._is_open:
            self.singles.serve_all(name)

    def _report_waiting(self, name: str) -> None:
        known = self._server.accounts.find(name) is not None
        self._log.warn(
            "Account {account} {state}: its {count} streams are kept, but not served",
            account=name,
            state="has no JetStream" if known else "does not exist",
            count=len(self.singles.of(name)),
        )

    def _has_streams(self, name: str) -> bool:
        is_owner = self.cluster is not None and name in self.cluster.homes.owners()
        return is_owner or bool(self.singles.unserved.get(name))

    def _absent_owners(self) -> Iterator[str]:
        """The accounts that have streams, and are unknown or have expired."""
        owners = self.cluster.homes.owners() if self.cluster is not None else ()
        for name in dict.fromkeys([*self.singles.unserved, *owners]):
            if name not in self.accounts and self._has_streams(name):
                known = self._server.accounts.find(name)
                if known is None or 0 < known.expires * _SECOND <= self._now():
                    yield name

    # health

    @cached_property
    def memory(self) -> MemoryWatch:
        """Warns before memory runs out."""
        return MemoryWatch(self.usage.memory, self._slices, self._now)

    def problems(self, assigned: bool = True) -> Sequence[StoreProblem]:
        """Return what is lost, and what should be served but is not.

        The streams of an account that has expired, was deleted, or has no JetStream are not meant
        to be served.

        :param assigned: false to leave out what takes time for each stream of a cluster.
        """
        problems = [problem for store in self._open_stores() for problem in problems_of(store)]
        problems += self.disk.problems()
        problems += self.memory.problems()
        problems += self.entry.problems()
        problems += self.rejections.problems()
        problems += self.singles.problems()
        for account in self.accounts.values():
            problems += account.problems()
        problems += self.cluster.homes.problems() if assigned and self.cluster else ()
        for name in self._absent_owners():
            if name not in self._owners.ended and self._server.accounts.find(name) is None:
                reason = self._owners.errors.get(name, "the server does not know it")
                text = f"JetStream account '{name}' could not be resolved: {reason}"
                problems.append(ACCOUNT_UNKNOWN.problem(text, name))
        return problems

    @property
    def closed(self) -> list[tuple[str, str, str]]:
        """The streams that could not be recovered: account, name and reason."""
        return [(each.account, each.stream, each.text) for each in self.problems() if each.unopened]

    def _open_stores(self) -> Sequence[IStore]:
        parts = self._shards.store.parts.values() if self._shards is not None else ()
        return [*self.stores.values(), *parts]

    # shards

    def _answers_for_all(self) -> bool:
        """Whether this server, which is in no cluster, answers requests about no single stream."""
        return self._shards is None or self._shards.is_first

    def add_shard(self, number: int, store: IStore) -> None:
        """Recover the streams of a shard that this server has now.

        :raises pubsub.store_interfaces.StoreFailed: the store cannot be read.
        """
        assert self._shards is not None
        self._shards.store.parts[number] = store
        self._recover(FILE, store)
        self._slices.run(self._shards.correct(number, partial(self._records, number)))

    def _streams_of(self, shard: int) -> Sequence[tuple[JetStreamAccount, str]]:
        assert self._shards is not None
        return [
            (account, name)
            for account in self.accounts.values()
            for name in account.streams
            if self._shards.shard_of(account.name, name) == shard
        ]

    def _unserved_in(self, shard: int) -> Sequence[tuple[str, UnservedStream]]:
        assert self._shards is not None
        return [
            (account, stream)
            for account, stream in self.singles
            if self._shards.shard_of(account, stream.name) == shard
        ]

    def _records(self, shard: int) -> dict[tuple[str, str], bytes]:
        """The configurations of the streams in a shard, by account and name."""
        assert self._shards is not None
        records = {
            (account.name, name): account.streams[name].stream.store.config
            for account, name in self._streams_of(shard)
        }
        for owner, stream in self._unserved_in(shard):
            # the other servers could not read the configuration of an offline stream either
            record = self._shards.known(owner).records.get(stream.name)
            if stream.store is not None and not stream.reason:
                record = stream.store.config
            if record:
                records[owner, stream.name] = record
        return records

    def remove_shard(self, number: int) -> Deferred[None]:
        """Stop the streams of a shard that another server will have. The Deferred fires when they
        are closed."""
        assert self._shards is not None
        closing = [account.close_stream(name) for account, name in self._streams_of(number)]
        for owner, stream in self._unserved_in(number):
            closing.append(self.singles.of(owner).close(stream.name))
        store = self._shards.store.parts.pop(number)
        gathered = DeferredList(closing, consumeErrors=True).addCallback(self._report_unwritten)
        return gathered.addCallback(lambda _: store.close())

    # accounts

    def account_changed(self, name: str) -> None:
        """Give an account what it may have now, after it was added, changed or removed."""
        limits = None if self._is_silent else self._limits(name)
        known = self.accounts.get(name)
        options = self._server.accounts.find(name)
        exists = options is not None
        if exists:
            self._owners.forget(name)
        elif self._has_streams(name) or (known is not None and known.streams):
            self._owners.ended.add(name)
        refuses = exists and limits is None and self._may_refuse(name)
        if name == self._server.system_account and options and options.jetstream is not None:
            self._log.warn("The system account cannot have JetStream; its limits have no effect")
        if name in self._refusals and not refuses:
            self._refusals.pop(name).close()
        if refuses and name not in self._refusals:
            self._refuse(name)
        if limits is None:
            if known is not None:
                self._disable(known, errors.NOT_ENABLED_FOR_ACCOUNT)
        elif known is not None:
            known.change_limits(limits)
            if options and 0 < options.expires * _SECOND <= self._now():
                self._log.warn(
                    "Account {account} has expired: its streams run until this server restarts,"
                    " and then wait for a new JWT",
                    account=name,
                )
        else:
            self._enable(name, limits)

    def keep_silent(self, silent: bool) -> None:
        """Serve no streams and answer no requests, since another JetStream does; or go on."""
        if silent != self._is_silent:
            self._is_silent = silent
            if self.cluster is not None and self._is_open:
                self.cluster.keep_silent(silent)
            for name in self._server.accounts.names() if self._is_open else ():
                self.account_changed(name)

    def _is_addressed(self, account: str, subject: bytes) -> bool:
        """Whether to answer the current request. The exporter answers one that is imported."""
        imported = self._server.accounts.imported_services(account)
        if imported and any(is_subset(subject, pattern) for pattern in imported):
            return False
        return self.is_addressed(self._server.router.requester())

    def _disable(self, account: JetStreamAccount, problem: errors.Problem) -> None:
        """Stop the streams of an account, which keep their messages and consumers."""
        del self.accounts[account.name]
        dispatcher = self._dispatchers.pop(account.name)
        dispatcher.close()
        self.entry.withdraw(account.name, problem)
        if self.cluster is not None:
            self.cluster.homes.account_changed(account.name)

        def stopped(_: object) -> None:
            dispatcher.refuse_rest(problem)
            account.leave()
            # the account may have JetStream again by now
            self._serve(account.name)

        account.suspend(problem).addCallback(stopped)
        is_lost = problem == errors.NOT_ENABLED_FOR_ACCOUNT and not self._is_silent
        if is_lost and account.unserved:
            self._report_waiting(account.name)
        if is_lost and self._has_streams(account.name):
            self._owners.fetch()

    def _enable(self, name: str, limits: JetStreamLimits) -> None:
        client = self._server.internal_client(name)
        advisories = Advisories(client, self.domain, self._now, name)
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
            self._clock_watch,
            self._homes_of,
        )
        account.unserved = self.singles.of(name)
        account.namesakes, account.subscribers = self.namesakes, self.subscribers
        account.cluster_name = lambda: self._server.server_info().get("cluster", "")
        account.overloads = overloads_of(self._server)
        account.rejections = self.rejections
        account.reserved = self.reserved
        account.stream_changed = partial(self._outlines.changed, name)
        account.create_service = self.create_service
        self.accounts[name] = account
        self._dispatchers[name] = Dispatcher(
            account,
            advisories,
            self.entry,
            strict=self._strict,
            is_addressed=partial(self._is_addressed, name),
            route=self.cluster.arrivals.received if self.cluster is not None else None,
        )
        if self.cluster is not None:
            self.cluster.homes.account_changed(name)
        self._serve(name)

    def change_server_limits(self, limits: ServerLimits, most: Mapping[str, int]) -> None:
        """Apply new limits to later requests and messages. Existing streams and consumers are kept.

        :param most: the maximum bytes of all streams, by storage.
        """
        self._server_limits, self.entry.admission.limits = limits, limits.queue_limits
        self.usage.most = dict(most)
        for account in self.accounts.values():
            account.server_limits = limits

    def _may_refuse(self, name: str) -> bool:
        """Whether an account without JetStream is told so. Clients of one that imports
        ``$JS.API.INFO`` take "no responders" to mean that they may skip a request."""
        # an optional member of the accounts
        default_domains = getattr(self._server.accounts, "default_domains", {})
        if self._is_silent or default_domains.get(name) == "":
            return False
        if name == self._server.system_account and self.has_peers and self.cluster is None:
            # Other servers import requests into it, which only a cluster takes from there. Their
            # clients need "no responders" while their account is unknown here.
            return False
        imported = self._server.accounts.imported_services(name)
        return not any(is_subset(b"$JS.API.INFO", pattern) for pattern in imported)

    def _refuse(self, name: str) -> None:
        """Answer the requests of an account without JetStream with an error."""
        server, accounts = self._server, self._server.accounts
        client = server.internal_client(name)
        advisories = Advisories(client, self.domain, self._now, name)

        def is_silent(row: Row, request: InternalMessage) -> bool:
            if name == server.system_account:
                # it also carries the requests of other accounts, and those of operators
                is_imported = get_header(request.headers, b"Nats-Request-Info") is not None
                if is_imported or (row.names_account and self.cluster is not None):
                    return True
            elif accounts.leafnodes(name):
                # a server behind a leaf node may have the account's streams
                return True
            if self.cluster is not None:
                return not self.cluster.arrivals.refuses(server.router.requester())
            return not self._answers_for_all()

        def refused(request: InternalMessage, answer: bytes) -> None:
            sender = server.router.requester(), request.headers, name, server.server_name
            audit(
                advisories, server.server_name, partial(describe_client, *sender), request, answer
            )

        self._refusals[name] = Refusals(
            client,
            is_silent,
            partial(self._is_addressed, name),
            refused,
            is_system=name == server.system_account,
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
        """Notify the account, or fetch it if it has clients only on other servers."""
        self.subscribers.changed(link, account, subject, change)
        if subject.startswith(b"$JS.ACK."):
            self.namesakes.notice(account, subject)
        is_known = self._notify_observers(account, subject, change)
        if not is_known and change > 0 and account != self._server.system_account:
            self._owners.fetch_once(account)

    def _notify_observers(self, account: str, subject: bytes, change: int = 0) -> bool:
        """Return whether the account has JetStream here."""
        known = self.accounts.get(account) if self._is_open else None
        if known is not None and known.interest.is_used:
            known.interest.subscriptions_changed(subject.decode(errors="replace"), change)
        return known is not None

    def is_own_ack(self, account: str, subject: bytes) -> bool:
        """Whether a subject below ``$JS.ACK`` is the short form for a recent delivery from here."""
        tokens, known = subject.decode(errors="replace").split("."), self.accounts.get(account)
        hosted = known.streams.get(tokens[2]) if known is not None and len(tokens) == 9 else None
        consumer = hosted.consumers.get(tokens[3]) if hosted is not None else None
        own = consumer.answers.own if consumer is not None else None
        return own is not None and bool(own.includes(subject, may_read=False))

    def reach_changed(self, account: str | None) -> None:
        """Let one account, or all, look again who listens."""
        for name in [*self.accounts] if account is None else [account]:
            if name in self.accounts and self._is_open:
                self.accounts[name].interest.reach_changed()

    def close(self) -> Deferred[None]:
        """Answer no more requests, and stop all streams. The Deferred fires when everything is on
        disk, and the publishers have their acknowledgements."""
        if self._is_open:
            self._is_open = False
            self._server.accounts.stop_listening(self.account_changed)
        self._owners.close()
        self._outlines.close()
        self.subscribers.close()
        if self._purge is not None:
            self._purge.close()
        if self._members is not None:
            self._members.close()
        for refusals in self._refusals.values():
            refusals.close()
        if self._shards is None:
            self._unsubscribe()
        # else requests are refused, as the other servers do not know yet that they have to do it
        replicas = self.cluster.close() if self.cluster is not None else ()
        handed = DeferredList(replicas, consumeErrors=True).addCallback(self._report_unwritten)
        return handed.addCallback(lambda _: self._close_streams())

    def _close_streams(self) -> Deferred[None]:
        self._slices.stop()
        closing = [done for account in self.accounts.values() for done in account.close()]
        closing += [self.singles.of(owner).close(stream.name) for owner, stream in [*self.singles]]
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
            self._log.error(
                "{count} streams could not write their last changes: {error}. Unsynced changes "
                "may be lost; check the disk before you restart",
                count=len(failures),
                error=failure.getErrorMessage(),
            )

    def _unsubscribe(self) -> None:
        for name, dispatcher in self._dispatchers.items():
            dispatcher.close()
            self.entry.withdraw(name, errors.CLUSTER_NOT_AVAIL)

    def _leave(self) -> None:
        self._unsubscribe()
        for dispatcher in self._dispatchers.values():
            dispatcher.refuse_rest()
        for account in self.accounts.values():
            account.leave()
        if self.cluster is not None:
            self.cluster.leave()
