"""The accounts of a server, their clients, and their settings in the router.

Theory of operation. Accounts are added as :class:`AccountOptions`, from a configuration file
(:meth:`Accounts.replace_all`), from a JWT or a program (:meth:`Accounts.update`). The options are
converted to a plan (:mod:`pubsub.accounts.plans`), and the differences from the previous plan are
applied to the router. Then the accounts that import from it are planned again, and its clients are
checked: those above the limit and those that are no longer valid are closed, the others receive the
new limits (nats-server: ``updateAccountClaimsWithRefresh``, ``registerWithAccount``).

An account with ``claims`` comes from a JWT: its imports may be incomplete, and a reload of the
configuration does not change it.

This is one file because an update changes an account, its imports and its clients together.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Sequence
from operator import itemgetter
from typing import TYPE_CHECKING

from twisted.internet.defer import Deferred, succeed
from twisted.logger import Logger
from zope.interface import implementer

from pubsub.accounts.connections import AccountMembers
from pubsub.accounts.domains import with_default_domain, with_domain
from pubsub.accounts.exports import ActivationCheck, check_exports
from pubsub.accounts.imports import ServiceSpec, StreamImports, service_route
from pubsub.accounts.latency import LatencyObserver
from pubsub.accounts.plans import Plan, Planner, plan_all, unaffected
from pubsub.accounts.plugin_values import checked
from pubsub.accounts.remote_counts import RemoteCounts
from pubsub.accounts.remote_latency import RemoteLatency
from pubsub.accounts.timers import Timers
from pubsub.errors import (
    AccountAuthenticationExpired,
    BadSubjectTransform,
    ClientFault,
    ConfigError,
    MaximumAccountConnectionsExceeded,
)
from pubsub.interfaces import (
    GLOBAL_ACCOUNT,
    IAccountMember,
    IAccounts,
    IClient,
    IInternalClient,
    ILink,
    IRouter,
)
from pubsub.router.mappings import AccountMapper
from pubsub.router.stream_outlines import StreamOutlines
from pubsub.router.subjects import matches
from pubsub.values.accounts import AccountOptions, MappingEntry
from pubsub.values.identity import SYSTEM_ACCOUNT, Identity
from pubsub.values.jetstream import NO_LIMITS, JetStreamLimits

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime
    from twisted.python.failure import Failure

    from pubsub.interfaces import IServiceObserver, ShadowSubscription

__all__ = ["Accounts"]

#: a time in the past, in epoch seconds
_SOON = 1.0


def _no_client(link: ILink) -> IClient | None:
    return None


@implementer(IAccounts)
class Accounts:
    """The accounts of one server. ``$G`` and the system account always exist.

    :param router: receives the settings of each account.
    :param clock: schedules the expiry of accounts and activations.
    :param system_account: its name, ``""`` for none.
    :param wall: returns epoch seconds.
    :param cluster: the name of this server's cluster; mappings can be limited to one cluster.
    :param domain: the domain of this server's JetStream, ``""`` without one.

    :ivar global_jetstream: whether ``$G`` may have streams although its options give it no limits.
    :ivar default_domains: ``default_js_domain``; for the accounts that are added afterwards.
    :ivar remote_latency: exchanges measurements of services with other servers after it was
        started.

    These may be assigned later, but before the first connection:

    :ivar client_of: returns the client of a link; required for measuring latency.
    :ivar internal_client: creates an internal client in an account; required for measuring latency.
    :ivar check_activation: verifies the activation tokens of imports; without it, none is valid.
    :ivar missing: called for an unknown account that an import names. The function calls
        :meth:`update` with the account, now or later.
    :ivar appeared: called with the name of each new account.
    :ivar settling: implements :meth:`settled` if other servers or workers may have JetStream.
    """

    _log = Logger()

    def __init__(
        self,
        router: IRouter,
        clock: IReactorTime,
        *,
        system_account: str = SYSTEM_ACCOUNT,
        wall: Callable[[], float] = time.time,
        monotonic: Callable[[], float] = time.monotonic,
        cluster: str = "",
        domain: str = "",
    ) -> None:
        self.system_account = system_account
        self.client_of: Callable[[ILink], IClient | None] = _no_client
        self.internal_client: Callable[[str], IInternalClient] | None = None
        self.check_activation: ActivationCheck | None = None
        self.missing: Callable[[str], Deferred[AccountOptions] | None] | None = None
        self.appeared: Callable[[str], None] | None = None
        self.settling: Callable[[str], Deferred[None]] | None = None
        self.refused_by_list = 0
        self.global_jetstream = True
        self.default_domains: dict[str, str] = {}
        self.passes_jetstream = False
        self.outlines = StreamOutlines(clock)
        self._router = router
        self._clock = clock
        self._wall = wall
        self._monotonic = monotonic
        self._cluster = cluster
        self._domain = domain
        self._members = AccountMembers(wall)
        #: the groups that are notified of changes: clients and leaf nodes
        self._groups = [self._members]
        self._remote_counts = RemoteCounts()
        self._members.others = self._others
        self._watchers: list[Callable[[str], None]] = []
        self._timers = Timers(clock, wall)
        self._options: dict[str, AccountOptions] = {}
        self._plans: dict[str, Plan] = {}
        #: by account: its options and whether it passes the API on; and the plans made of these
        self._last_planned: tuple[dict[str, tuple[AccountOptions, bool]], dict[str, Plan]] = {}, {}
        self._streams: dict[str, StreamImports] = {}
        self._mappers: dict[str, AccountMapper | None] = {}
        self._mappings: dict[str, Sequence[MappingEntry]] = {}
        #: accounts in which the header ``traceparent`` requests traces
        self._traced: set[str] = set()
        #: by exporting account: the accounts that import from it
        self._importers: dict[str, dict[str, None]] = {}
        #: missing accounts, and those that are being fetched
        self._unknown: set[str] = set()
        #: by account that is being fetched: the warnings to log if it is not found
        self._unconfirmed: dict[str, list[str]] = {}
        self._requested: set[str] = set()
        self.remote_latency = RemoteLatency(
            clock, self.find, lambda link: self.client_of(link), wall, monotonic
        )
        #: the clients that publish measurements, by account
        self._publishers: dict[str, IInternalClient] = {}
        self.replace_all(())

    # look-ups (IAccounts)

    def find(self, name: str) -> AccountOptions | None:
        """Return the account with this name, if this server knows it."""
        return self._options.get(name)

    def names(self) -> Sequence[str]:
        """Return the names of all accounts that this server knows."""
        return list(self._options)

    def jetstream_limits(self, name: str) -> JetStreamLimits | None:
        """Return the limits of the account's streams; ``None`` if it may have none at present."""
        options = self._options.get(name)
        return None if options is None else self._granted(options)

    def _granted(self, options: AccountOptions) -> JetStreamLimits | None:
        if options.name == self.system_account:
            return None
        if options.jetstream is None and options.name == GLOBAL_ACCOUNT and self.global_jetstream:
            return NO_LIMITS
        return options.jetstream

    def pass_on_jetstream(self, enabled: bool) -> None:
        """Pass requests to JetStream's API on to other servers from now on, or no longer."""
        if enabled != self.passes_jetstream:
            self.passes_jetstream = enabled
            for name in list(self._options):
                self._plan_again(name)

    def _passes_api(self, options: AccountOptions) -> bool:
        return self.passes_jetstream and self._granted(options) is not None

    def imported_services(self, name: str) -> Sequence[bytes]:
        """Return the subjects in the account on which it imports services of other accounts."""
        plan = self._plans.get(name)
        return () if plan is None else plan.imported_services

    def serving(self, name: str, subject: bytes) -> str:
        """Return the account from which one imports a subject as a service, or else its own name.
        Imports from the system account do not count."""
        spec = self._service(name, subject)
        return name if spec is None else spec.account

    def service_path(self, name: str, subject: bytes) -> list[tuple[str, bytes]]:
        """Return each account that a request passes through service imports, from its own on, and
        its subject there. Imports from the system account do not count."""
        path = {name: subject}
        while (spec := self._service(name, subject)) is not None and spec.account not in path:
            name, subject = spec.account, spec.exported_as(subject)
            path[name] = subject
        return [*path.items()]

    def _service(self, name: str, subject: bytes) -> ServiceSpec | None:
        plan = self._plans.get(name)
        for spec in plan.services if plan is not None else ():
            if spec.account != self.system_account and matches(subject, spec.local):
                return spec
        return None

    def imported_as(self, name: str, subject: bytes) -> list[tuple[str, bytes]]:
        """Return the accounts that import a subject as a stream, and what it is called there."""
        return [
            (importer, imported)
            for importer in self._importers.get(name, ())
            if importer in self._streams
            for imported in self._streams[importer].imported_as(name, subject)
        ]

    def exports_stream(self, name: str, subject: bytes) -> bool:
        """Return whether the account has importers, and a stream export that covers a subject."""
        return bool(self._importers.get(name)) and self._planner().exports_stream(name, subject)

    def shadows(self, name: str, subject: bytes) -> Sequence[ShadowSubscription]:
        """Return what a subscription in the account is in those whose streams it imports."""
        return self._streams[name].shadows(subject) if name in self._streams else ()

    def mapped(self, name: str, subject: bytes) -> bytes:
        """The subject that the mappings of an account make of one that a client publishes on."""
        mapper = self._mappers.get(name)
        return subject if mapper is None else mapper.map(subject)[0]

    def settled(self, name: str) -> Deferred[None]:
        """Fires when the server with JetStream has a new account, too, or after a short time."""
        return succeed(None) if self.settling is None else self.settling(name)

    def connections(self, name: str) -> int:
        """Return the number of the account's clients on this server."""
        return self._members.count(name)

    def is_full(self, name: str) -> bool:
        """Whether the account has reached ``max_connections``, with those of other servers."""
        options = self._options.get(name)
        return options is not None and self._members.excess(options) >= 0

    def leafnodes(self, name: str) -> int:
        """Return the number of the account's leaf node links on this server."""
        return sum(group.count(name) for group in self._groups[1:])

    def clients(self, name: str) -> Sequence[IAccountMember]:
        """Return the clients of an account, the oldest first."""
        return self._members.of(name)

    def incomplete(self, name: str) -> Sequence[str]:
        """Return why imports of the account were skipped, one sentence each."""
        plan = self._plans.get(name)
        return plan.refused if plan is not None else ()

    # clients

    def register(self, client: IAccountMember, identity: Identity) -> ClientFault | None:
        """Move ``client`` to the account of its identity.

        :returns: the reason for refusing the client, which is then in no account.
        """
        return self._members.register(client, identity, self._options.get(identity.account))

    def unregister(self, client: IAccountMember) -> None:
        """Remove the client from its account. Idempotent."""
        self._members.unregister(client)

    def watch(self, members: AccountMembers, changed: Callable[[str], None]) -> None:
        """Also apply changes of accounts to ``members``, such as leaf nodes.

        :param changed: called with the name of each changed account.
        """
        self._groups.append(members)
        members.others = self._remote_counts.leafnodes
        self.listen(changed)

    def listen(self, changed: Callable[[str], None]) -> None:
        """Call ``changed`` with the name of each new, changed, expired or removed account."""
        self._watchers.append(changed)

    def stop_listening(self, changed: Callable[[str], None]) -> None:
        """No longer call ``changed``."""
        self._watchers.remove(changed)

    # clients on other servers

    def connections_elsewhere(
        self, server_id: str, name: str, clients: int, leafnodes: int
    ) -> None:
        """Store the number of the account's connections on another server, which count for its
        limits.

        The limit can be exceeded if clients connect to several servers at the same time. Each
        server that notices this closes its latest clients; they can reconnect if that was more than
        necessary (nats-server: ``updateRemoteServer``).
        """
        options = self._options.get(name)
        if options is None:
            return
        self._remote_counts.update(server_id, name, clients, leafnodes)
        if any(group.excess(options) > 0 for group in self._groups):
            # Deferred to a later turn, because the caller is processing a message.
            self._timers.at(("excess", name), _SOON, lambda: self._close_excess(name))

    def servers_elsewhere(self, name: str) -> int:
        """Return how many other servers have connections of the account."""
        return self._remote_counts.servers(name)

    def server_gone(self, server_id: str) -> None:
        """Remove the numbers of a server that has stopped."""
        self._remote_counts.server_gone(server_id)

    def _others(self, name: str) -> int:
        """Return the connections that count for the limit besides this server's clients: its leaf
        nodes and clients of other servers, but not leaf nodes of other servers (nats-server:
        ``MaxTotalConnectionsReached``)."""
        return self.leafnodes(name) + self._remote_counts.clients(name)

    def _close_excess(self, name: str) -> None:
        """Close the latest clients and leaf nodes above ``max_connections``, and the latest leaf
        nodes above ``max_leafnodes``."""
        options = self._options.get(name)
        if options is None:
            return
        excess_members: dict[IAccountMember, None] = {}
        for group, candidates in ((group, self._candidates(group)) for group in self._groups):
            excess = max(0, group.excess(options))
            numbered = sorted(
                (pair for each in candidates for pair in each.arrivals(name)),
                key=itemgetter(0),
                reverse=True,
            )
            excess_members.update((member, None) for _, member in numbered[:excess])
        for member in excess_members:
            member.fault(MaximumAccountConnectionsExceeded())

    def _candidates(self, group: AccountMembers) -> Sequence[AccountMembers]:
        return self._groups if group is self._members else [group]

    # changes

    def replace_all(self, accounts: Iterable[AccountOptions]) -> None:
        """Apply the accounts of a configuration; accounts from JWTs are kept.

        Clients of removed accounts are closed, and those of changed accounts checked as in
        :meth:`update`.

        :raises pubsub.errors.ConfigError: an account is invalid; nothing was changed.
        """
        after, mappers, plans = self._planned(accounts)
        # Nothing can fail from here on.
        before, self._options = self._options, after
        for name in before.keys() - after.keys():
            self._index(before[name], None)
            self._forget(name)
            self._close_all(name)
        for name, plan in plans.items():
            self._index(before.get(name), after[name])
            self._apply(name, plan, mappers.get(name))
        for name, account in after.items():
            if before.get(name) != account:
                self._check_clients(account)
            if name not in before:
                self._appears(name)
        self._fetch_missing()

    def use_domain(self, domain: str) -> None:
        """Use another JetStream domain from the next :meth:`replace_all` on."""
        self._domain = domain

    def check(self, accounts: Iterable[AccountOptions]) -> None:
        """Check that :meth:`replace_all` would accept these accounts, without changing anything.

        :raises pubsub.errors.ConfigError: it would not.
        """
        self._planned(accounts)

    def _planned(
        self, accounts: Iterable[AccountOptions]
    ) -> tuple[dict[str, AccountOptions], dict[str, AccountMapper | None], dict[str, Plan]]:
        after = {account.name: account for account in self._builtin()}
        after.update({name: a for name, a in self._options.items() if a.claims is not None})
        for account in accounts:
            after[account.name] = account
        if self._domain or self.default_domains:
            after = {name: self._with_domain(account) for name, account in after.items()}
        mappers = {
            name: self._mapper(account)
            for name, account in after.items()
            if account.mappings != self._mappings.get(name, ())
        }
        return after, mappers, self._plan_changed(after)

    def _plan_changed(self, accounts: dict[str, AccountOptions]) -> dict[str, Plan]:
        """Return the plans of all accounts. Only those that may differ from the last call are
        created."""
        inputs = {name: (each, self._passes_api(each)) for name, each in accounts.items()}
        before, plans = self._last_planned
        changed = {name for name in {*inputs, *before} if inputs.get(name) != before.get(name)}
        # Whether an activation is valid also depends on the time.
        changed.update(name for name, plan in plans.items() if plan.until or plan.refused)
        kept = () if self.system_account in changed else unaffected(accounts, changed)
        known = {name: plans[name] for name in kept}
        plans = plan_all(
            accounts, self.system_account, self.check_activation, self._passes_api, known
        )
        self._last_planned = inputs, plans
        return plans

    def update(self, options: AccountOptions) -> None:
        """Add the account, or change it: its clients are updated or disconnected at once.

        :raises pubsub.errors.ConfigError: an export or import is invalid (in an account from a JWT,
            such imports are skipped); nothing was changed.
        """
        if options.claims is None:
            options = checked(options, AccountOptions)
        options = self._with_domain(options)
        name, strict = options.name, options.claims is None
        mapper = self._mapper_of(options, strict)
        if strict:
            check_exports(options)
        before = self._options.get(name)
        self._options[name] = options
        try:
            plan = self._planner().plan(options, strict=strict)
        except ConfigError:
            if before is None:
                del self._options[name]
            else:
                self._options[name] = before
            raise
        self._index(before, options)
        self._requested.discard(name)
        self._apply(name, plan, mapper)
        self._plan_importers(name)
        self._check_clients(options)
        if before is None:
            self._appears(name)
        self._fetch_missing()

    def remove(self, name: str, *, silently: bool = False) -> None:
        """Remove an account and disconnect its clients.

        ``$G`` and the system account only lose their options, and their clients stay.

        :param silently: close its clients without an error, as a reload does. Otherwise they
            receive nats-server's error for an account that a resolver has deleted.
        """
        for account in self._builtin():
            if account.name == name:
                self.update(account)
                return
        options = self._options.pop(name, None)
        if options is None:
            return
        self._index(options, None)
        self._forget(name)
        self._plan_importers(name)
        self._fetch_missing()
        if silently:
            self._close_all(name)
        else:
            self._expired(name)

    def in_cluster(self, name: str) -> None:
        """Set the new name of this server's cluster, and update mappings that are limited to a
        cluster.

        nats-server compares the name for each message (``selectMappedSubject``).
        """
        if name == self._cluster:
            return
        self._cluster = name
        for account in self._mappings:
            mapper = self._mapper_of(self._options[account], strict=False)
            self._router.set_mapper(account, mapper)

    def close(self) -> None:
        """Cancel timers and measurements when the server stops."""
        self._timers.stop()
        self.internal_client = None
        for name in list(self._publishers):
            self._publishers.pop(name).close()

    # effects of changes

    def _appears(self, name: str) -> None:
        if self.appeared is not None:
            self.appeared(name)

    def _builtin(self) -> list[AccountOptions]:
        names = [GLOBAL_ACCOUNT, self.system_account] if self.system_account else [GLOBAL_ACCOUNT]
        return [AccountOptions(name) for name in names]

    def _with_domain(self, options: AccountOptions) -> AccountOptions:
        """Return the account with the mappings of the JetStream domain."""
        if (default := self.default_domains.get(options.name)) and options.jetstream is None:
            options = with_default_domain(options, default)
        return with_domain(options, self._domain, is_system=options.name == self.system_account)

    def _mapper(self, options: AccountOptions) -> AccountMapper | None:
        if not options.mappings:
            return None
        try:
            return AccountMapper(options.mappings, self._cluster)
        except BadSubjectTransform as error:
            refusal = ConfigError(f'Error adding mapping of account "{options.name}": {error}')
            # the options of the global account are outside the ``accounts`` block
            above = () if options.name == GLOBAL_ACCOUNT else ("accounts", options.name)
            refusal.path = (*above, "mappings")
            raise refusal from error

    def _mapper_of(self, options: AccountOptions, strict: bool) -> AccountMapper | None:
        try:
            return self._mapper(options)
        except ConfigError as error:
            if strict:
                raise
            self._log.error("{error}", error=error)
            return None

    def _apply(self, name: str, plan: Plan, mapper: AccountMapper | None) -> None:
        """Update the settings of the router that differ."""
        before = self._plans.get(name)
        self._plans[name] = plan
        mappings = self._options[name].mappings
        if self._mappings.get(name, ()) != mappings:
            self._mappings[name] = mappings
            self._router.set_mapper(name, mapper)
            self._mappers[name] = mapper
        self._trace(name, self._options[name].trace is not None)
        if plan.streams != (before.streams if before is not None else ()):
            self._streams.pop(name, None)
            if plan.streams:
                self._streams[name] = StreamImports(plan.streams)
            self._router.set_stream_imports(name, self._streams.get(name))
        if plan.services != (before.services if before is not None else ()):
            routes = [
                service_route(spec, self._observer(spec), self.system_account)
                for spec in plan.services
            ]
            self._router.set_service_imports(name, routes)
        for reason in plan.refused:
            if before is None or reason not in before.refused:
                self._warn_of_import(reason, plan)
        self._unknown |= plan.unknown
        self._timers.at(("activation", name), plan.until, lambda: self._plan_again(name))
        self._notify(name)

    def _warn_of_import(self, reason: str, plan: Plan) -> None:
        """Log why an import is skipped. An unknown exporter may only have to be fetched."""
        name = reason.split('"')[1] if reason.startswith('"') else ""
        if self.missing is not None and name in plan.unknown:
            self._unconfirmed.setdefault(name, []).append(reason)
        else:
            self._log.warn("{reason}", reason=reason)

    def _confirm_unknown(self, name: str) -> None:
        for reason in self._unconfirmed.pop(name, ()):
            if name not in self._options:
                self._log.warn("{reason}", reason=reason)

    def _notify(self, name: str) -> None:
        for changed in list(self._watchers):
            changed(name)

    def _trace(self, name: str, on: bool) -> None:
        if on != (name in self._traced):
            self._traced ^= {name}
            self._router.use_traceparent(name, on)

    def _forget(self, name: str) -> None:
        self._trace(name, on=False)
        plan = self._plans.pop(name, Plan())
        if self._mappings.pop(name, ()):
            self._router.set_mapper(name, None)
            del self._mappers[name]
        if self._streams.pop(name, None) is not None:
            self._router.set_stream_imports(name, None)
        if plan.services:
            self._router.set_service_imports(name, ())
        self._timers.cancel(("activation", name))
        self._timers.cancel(("account", name))
        self._timers.cancel(("excess", name))
        self._remote_counts.account_gone(name)
        publisher = self._publishers.pop(name, None)
        if publisher is not None:
            publisher.close()
        self._notify(name)

    def _plan_again(self, name: str) -> None:
        """Update the imports of an account after an account that it depends on has changed."""
        options = self._options.get(name)
        if options is None:
            return
        # No caller could handle an error, so an invalid import is skipped.
        plan = self._planner().plan(options, strict=False)
        self._apply(name, plan, self._mapper_of(options, strict=False))

    def _planner(self) -> Planner:
        return Planner(
            self._options, self._plans, self.system_account, self.check_activation, self._passes_api
        )

    def _index(self, before: AccountOptions | None, after: AccountOptions | None) -> None:
        """Update the index of accounts that import from others."""
        for import_ in before.imports if before is not None else ():
            assert before is not None
            self._importers.get(import_.account, {}).pop(before.name, None)
            if not self._importers.get(import_.account):
                self._importers.pop(import_.account, None)
        for import_ in after.imports if after is not None else ():
            assert after is not None
            self._importers.setdefault(import_.account, {})[after.name] = None

    def _plan_importers(self, exporter: str) -> None:
        is_system = exporter == self.system_account
        for name in list(self._options if is_system else self._importers.get(exporter, ())):
            if name != exporter:
                self._plan_again(name)

    def _check_clients(self, options: AccountOptions) -> None:
        for group in self._groups:
            group.changed(options)
        self._timers.at(
            ("account", options.name), options.expires, lambda: self._expire(options.name)
        )

    def _expire(self, name: str) -> None:
        self._expired(name)
        self._notify(name)

    def _expired(self, name: str) -> None:
        for group in self._groups:
            group.fault_all(name, AccountAuthenticationExpired())

    def _close_all(self, name: str) -> None:
        for group in self._groups:
            group.close_all(name)

    def _fetch_missing(self) -> None:
        """Fetch the unknown accounts that imports name."""
        unknown, self._unknown = self._unknown, set()
        if self.missing is None:
            return
        for name in sorted(unknown - self._options.keys() - self._requested):
            self._requested.add(name)
            answer = self.missing(name)
            if answer is not None:
                answer.addErrback(self._not_found, name)
                answer.addCallback(self._answered, name)
            else:
                self._confirm_unknown(name)

    def _answered(self, result: object, name: str) -> None:
        """Allow another request for the account after the look-up has ended."""
        self._requested.discard(name)
        self._confirm_unknown(name)

    def _not_found(self, failure: Failure, name: str) -> None:
        self._log.debug(
            "Account {name} could not be fetched: {error}",
            name=name,
            error=failure.getErrorMessage(),
        )

    def _observer(self, spec: ServiceSpec) -> IServiceObserver | None:
        if spec.latency is None or not self.system_account:
            return None

        def publish(subject: bytes, payload: bytes) -> None:
            # Deferred, because the router is processing a message now.
            self._clock.callLater(0, self._publish_metric, spec.account, subject, payload)

        return LatencyObserver(
            spec.latency,
            spec.share,
            lambda link: self.client_of(link),
            publish,
            self._wall,
            self._monotonic,
            remote=self.remote_latency,
        )

    def _publish_metric(self, account: str, subject: bytes, payload: bytes) -> None:
        if self.internal_client is None or account not in self._options:
            return
        publisher = self._publishers.get(account)
        if publisher is None:
            publisher = self._publishers[account] = self.internal_client(account)
        publisher.publish(subject, payload)
