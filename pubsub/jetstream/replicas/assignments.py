"""The streams that the catalog assigns to this server; each name has a :class:`Home`."""

from __future__ import annotations

import secrets
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import (
    Deferred,
    DeferredList,
    DeferredSemaphore,
    ensureDeferred,
    gatherResults,
)
from twisted.internet.task import LoopingCall, deferLater

from pubsub.health.conditions import CATCHING_UP
from pubsub.jetstream import errors
from pubsub.jetstream.catalog.records import Delete, StreamRecord
from pubsub.jetstream.catalog.state import Conflict
from pubsub.jetstream.errors import ApiError, Misdirected
from pubsub.jetstream.replicas.adoption import Adoption
from pubsub.jetstream.replicas.balance import LeaderBalance
from pubsub.jetstream.replicas.creation import FOUNDING
from pubsub.jetstream.replicas.home import Home
from pubsub.jetstream.replicas.scrub import Scrub
from pubsub.jetstream.streams import protection
from pubsub.jetstream.streams.config import MEMORY
from pubsub.store_interfaces import StoreProblem
from pubsub.values.levels import LEVEL_7

if TYPE_CHECKING:
    from twisted.python.failure import Failure

    from pubsub.jetstream.catalog.meta import MetaGroup
    from pubsub.jetstream.lifecycle.account import JetStreamAccount
    from pubsub.jetstream.lifecycle.singles import SingleStreams
    from pubsub.jetstream.replicas.replica import Replica, ReplicaSite
    from pubsub.steps import Steps

__all__ = ["Assignments"]

#: Seconds until a step is taken again that has failed, or waits for some time to pass.
_RETRY = 0.5
#: Seconds that a new stream waits for a founder that is offline.
_ABANDONED = 3.0
#: The number of streams that a server creates at a time. Each takes some milliseconds of all its
#: servers; hundreds at once would all exceed their time limits. These share their round trips.
_CREATIONS = 32
#: Seconds for which an answer waits until other servers have followed, and between two looks. That
#: is enough to copy a small stream; for a large one, the answer shows the progress.
_FOLLOWING, _GLANCE = 1.0, 0.003


class Assignments:
    """Opens, founds, joins and deletes the streams of this server.

    :param site: what its replicas share; ``host``, ``cluster`` and ``changed`` are filled in here.
    :param accounts: those that have JetStream at present.
    :param fetch: called when an account with streams on this server may be unknown.
    """

    def __init__(
        self,
        meta: MetaGroup,
        site: ReplicaSite,
        accounts: Mapping[str, JetStreamAccount],
        singles: SingleStreams,
        fetch: Callable[[], object],
    ) -> None:
        self.meta = meta
        self.accounts = accounts
        self.singles = singles
        self.stores, self.clock, self.now = site.stores, site.clock, site.now
        self.adoption = Adoption(meta, site.clock, site.slices, self, self._wake_all)
        self.is_closed = self._was_current = False
        self._scrub: Scrub | None = None
        self._site = site
        self.balance = LeaderBalance(meta, site.clock)
        self.slices = site.slices
        self._fetch = fetch
        #: by account and name
        self._homes: dict[str, dict[str, Home]] = {}
        #: the servers that had stopped at the last tick
        self._stopped: set[int] = set()
        self._later: dict[Home, None] = {}
        #: the streams that are being created, and since when this server knows that
        self._founding: dict[tuple[str, str], tuple[int, float]] = {}
        #: The identity of the Raft log that the stored catalog names, and the groups of which this
        #: server has had a replica according to that catalog.
        self._identity = 0
        self._known_groups: set[int] = set()
        self.creating = DeferredSemaphore(_CREATIONS)
        self._ticks = LoopingCall(self._tick)
        self._ticks.clock = site.clock
        singles.may_run = self._may_run

    def start(self) -> None:
        """Begin, when the stores are recovered."""
        self._scrub = Scrub(self.clock, self.replicas)
        catalog, me = self.meta.catalog, self.meta.server
        self._identity = catalog.servers[me].identity if me in catalog.servers else 0
        self._known_groups = {each.group for each in catalog.streams() if me in each.servers}
        self.meta.listen(self.record_changed)
        self.meta.watch(self._meta_changed)
        self._ticks.start(_RETRY, now=False)
        stored = [(account, stream.name) for account, stream in self.singles]
        for account, name in stored:
            self.home(account, name)
        self._wake_all()
        self._meta_changed()

    def site(self) -> ReplicaSite:
        """What a new replica needs."""
        assert self.meta.host is not None, "the meta group has opened it"
        return self._site._replace(
            host=self.meta.host, cluster=self.meta.cluster, changed=self._replica_changed
        )

    @property
    def is_open(self) -> bool:
        """Whether streams may run, and requests be answered."""
        return self.adoption.is_over

    # homes

    def __iter__(self) -> Iterator[Home]:
        return (home for homes in self._homes.values() for home in homes.values())

    def find(self, account: str, name: str) -> Home | None:
        """The home of a stream, if this server has anything to do with it."""
        return self._homes.get(account, {}).get(name)

    def replica(self, account: str, name: str) -> Replica | None:
        """This server's replica of a stream, if it has one."""
        home = self.find(account, name)
        return home.replica if home is not None else None

    def replicas(self, account: str | None = None) -> Sequence[Replica]:
        """This server's replicas, of all accounts or of one."""
        homes: Iterable[Home] = self if account is None else self._homes.get(account, {}).values()
        return [home.replica for home in homes if home.replica is not None]

    def owners(self) -> Iterable[str]:
        """The accounts that have streams on this server."""
        return self._homes.keys()

    def home(self, account: str, name: str) -> Home:
        """The home of a stream; a new one if there is none."""
        is_new = account not in self._homes
        homes = self._homes.setdefault(account, {})
        if name not in homes:
            homes[name] = Home(self, account, name)
        if is_new and account not in self.accounts:
            self._fetch()
        return homes[name]

    def forget_if_idle(self, home: Home) -> None:
        """Forget a home that has nothing, and has nothing to do."""
        if self.find(home.account, home.name) is home and home not in self._later and home.is_idle:
            del self._homes[home.account][home.name]
            if not self._homes[home.account]:
                del self._homes[home.account]

    def later(self, home: Home) -> None:
        """Wake a home after a short time."""
        self._later[home] = None

    def predates(self, group: int) -> bool:
        """Whether this server has started from an intact disk that is older than its place in a
        group. If the group has counted on it all the same, that disk is a restored snapshot."""
        log = self.meta.log
        return bool(log and log.identity == self._identity) and group not in self._known_groups

    def _may_run(self, account: str, name: str) -> bool:
        home = self.find(account, name)
        return home is not None and home.is_released and not self.is_closed

    # events

    def _wake(self, key: tuple[str, str]) -> None:
        """Let a stream follow the catalog, if it concerns this server."""
        catalog = self.meta.catalog
        record, me = catalog.find(*key), self.meta.server
        listed = [record, *catalog.tombstones.get(key, {}).values()]
        if record is not None and record.founding:
            since = self._founding.get(key, (0, 0.0))
            if since[0] != record.created:
                self._founding[key] = record.created, self.clock.seconds()
        else:
            self._founding.pop(key, None)
        if self.is_closed:
            return
        if self.find(*key) or any(each is not None and me in each.servers for each in listed):
            self.home(*key).wake()

    def record_changed(self, account: str, name: str) -> None:
        """Let a stream and its record be compared soon."""
        # not within the change: a step may stop the stream, or write to the catalog
        self.clock.callLater(0, self.slices.call, lambda: self._wake((account, name)))

    def _replica_changed(self, replica: Replica) -> None:
        if replica is self.replica(replica.account_name, replica.name):
            self.balance.note(replica)
        self._wake((replica.account_name, replica.name))

    def _wake_all(self) -> None:
        catalog = self.meta.catalog
        keys = [(home.account, home.name) for home in self]
        keys += [(record.account, record.name) for record in catalog.streams()]
        self.slices.run(self._wake_each(dict.fromkeys([*keys, *catalog.tombstones])))

    def _wake_each(self, keys: Iterable[tuple[str, str]]) -> Steps[None]:
        for key in keys:
            self._wake(key)
            yield

    def _meta_changed(self) -> None:
        was_current, self._was_current = self._was_current, self.meta.is_current
        self.adoption.check()
        if self._was_current and not was_current:
            self._wake_all()

    def account_changed(self, name: str) -> None:
        """An account has got JetStream, or is about to lose it and not among ``accounts``."""
        for home in [*self._homes.get(name, {}).values()]:
            home.steer()
            self.later(home)

    def _tick(self) -> None:
        known, self._stopped = self._stopped, {*self.meta.stopped}
        for home in self if self._stopped - known else ():
            # its replica on a server that has stopped needs a successor
            if home.replica is not None and home.replica.storage == MEMORY and home.replica.leads:
                self.later(home)
        due, self._later = self._later, {}
        if due:
            self.slices.run(self._wake_each([(home.account, home.name) for home in due]))
        self._meta_changed()
        self.balance.check()
        if self.meta.leads:
            self._undo_abandoned()
        host = self.meta.host
        if host is not None and self.meta.is_current and self.is_open and host.closed_groups():
            self._forget_groups()

    def _forget_groups(self) -> None:
        """Remove the groups from the Raft log whose stores are gone; they would stay for good."""
        meta = self.meta
        assert meta.host is not None, "the catalog is current"
        assert meta.membership is not None
        needed = {meta.membership.group, *(copy.group for home in self if (copy := home.copy))}
        needed.update(home.former_group for home in self)
        needed.update(each.group for each in meta.catalog.streams() if meta.server in each.servers)
        for group in [*meta.host.closed_groups()]:
            if group not in needed:
                meta.host.forget(group)

    def _undo_abandoned(self) -> None:
        """Delete the new streams whose founders are lost. No client has used them."""
        now = self.clock.seconds()
        for key, (created, since) in [*self._founding.items()]:
            record = self.meta.catalog.find(*key)
            if record is None or not record.founding or record.created != created:
                continue
            if now - since > (2 * FOUNDING if self.meta.is_online(record.founding) else _ABANDONED):
                self._founding[key] = created, now
                self.meta.write(Delete(*key, created, record.version)).addErrback(_is_tried_again)

    # requests

    def first(self, servers: Sequence[int], storage: str) -> int:
        """Choose the server that creates a stream; 0 if none can. This one saves two round trips,
        but a burst of new streams must not have one leader."""
        meta, reports = self.meta, self.meta.reports
        able = [key for key in servers if meta.is_in_reach(key) and not reports[key].is_leaving]
        able = [key for key in able if not meta.is_full(key, storage)] or able
        able = [key for key in able if not reports[key].is_slow] or able
        if meta.server in able:
            own = len(self.balance) + _CREATIONS - self.creating.tokens
            if all(own <= reports[key].leaders + 1 for key in able if key != meta.server):
                return meta.server
        return secrets.choice(able or [0])

    async def soon(self, condition: Callable[[], bool]) -> None:
        """Wait a short time at most until a condition holds."""
        began = self.clock.seconds()
        while not condition() and not self.is_closed:
            waited = self.clock.seconds() - began
            if waited >= _FOLLOWING:
                return
            # fewer looks when it takes long, as it does for thousands of requests at once
            await deferLater(self.clock, max(_GLANCE, waited / 4))

    def incarnation(self, account: str, name: str) -> int:
        """When the stream of a name was created, as this server knows it; 0 if there is none."""
        record = self.meta.catalog.find(account, name)
        return record.created if record is not None else 0

    async def delete(self, account: str, name: str, incarnation: int, force: bool = False) -> None:
        """Delete a stream, wherever it is. Its account may be unknown.

        :param incarnation: the one to delete.
        :raises Misdirected: another incarnation has the name by now.
        """

        def deletion(record: StreamRecord | None) -> Delete:
            if record is None:
                raise ApiError(errors.STREAM_NOT_FOUND)
            if incarnation != record.created:
                raise Misdirected
            if not force:
                protection.check_stored_deletion(name, record.config)
            unreached = sum(not self.meta.is_in_reach(each) for each in record.present)
            may_go_on = 2 * unreached > len(record.present) and self.meta.level >= LEVEL_7
            # With the version, an update that protects the stream meanwhile is a conflict.
            return Delete(*record[:3], record.version, self.now() if may_go_on else 0)

        await self.meta.update(account, name, deletion)
        tombstones = {**self.meta.catalog.tombstones.get((account, name), {})}

        def is_gone() -> bool:
            left = self.meta.catalog.tombstones.get((account, name), {})
            servers = (
                server for each in tombstones if each in left for server in left[each].servers
            )
            return not any(map(self.meta.is_online, servers))

        # otherwise a replica that does not know yet could take over, and acknowledge messages
        await self.soon(is_gone)
        if account in self.accounts:
            self.accounts[account].advise("DELETED", "delete", name)

    def purge(self, account: str) -> Deferred[Any]:
        """Delete all streams of an account, on all servers."""

        def delete_all(_: None) -> Deferred[Any]:
            records = self.meta.catalog.account(account).records
            for name in (names := [*records]):
                protection.check_stored_deletion(name, records[name].config)
            deletions = [
                ensureDeferred(self.delete(account, name, records[name].created)).addErrback(
                    _is_gone
                )
                for name in names
            ]
            return gatherResults(deletions, consumeErrors=True)

        return ensureDeferred(self.meta.confirm_leadership()).addCallback(delete_all)

    # health, and the end

    def problems(self) -> Sequence[StoreProblem]:
        """Return what is assigned to this server, and unavailable or in danger."""
        found = [problem for home in self if (problem := self.problem(home)) is not None]
        return found + self.adoption.problems(self)

    def problem(self, home: Home) -> StoreProblem | None:
        """The same for one stream. One that is being created has none."""
        record, replica = home.record, home.replica
        if record is not None and record.founding:
            return None
        offline = (record.offline if record else "") or (home.offline if home.is_lost else "")
        text = (
            offline or home.trouble or home.leftover or (replica.health.problem if replica else "")
        )
        waits = not (self._was_current and self.is_open)
        if not text and waits and replica is None and not home.is_released:
            text = "it waits for the catalog of the cluster"
            return CATCHING_UP.problem(text, home.account, home.name)
        return StoreProblem(text, home.account, home.name, bool(offline)) if text else None

    def retire(self) -> Deferred[Any]:
        """Hand all leaderships over, as the server will stop."""
        return DeferredList([replica.retire() for replica in self.replicas()], consumeErrors=True)

    def close(self) -> Sequence[Deferred[None]]:
        """Take no more steps; each Deferred fires when one replica is closed."""
        self.is_closed = True
        self.adoption.close()
        if self._scrub is not None:
            self._scrub.stop()
            self._ticks.stop()
        return [replica.close() for replica in self.replicas()]


def _is_tried_again(failure: Failure) -> None:
    failure.trap(ApiError, Conflict)


def _is_gone(failure: Failure) -> None:
    """Another request may have deleted the stream."""
    if not isinstance(failure.value, ApiError) or failure.value.problem != errors.STREAM_NOT_FOUND:
        failure.raiseException()
