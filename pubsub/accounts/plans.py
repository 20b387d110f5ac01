"""The plan of an account: its imports, resolved with the exports of all others. Pure functions.

An invalid import is an error in a configuration file and for a program. Accounts from JWTs arrive
one by one and change at any time, so their imports may be incomplete: an invalid one is skipped,
and checked again when the other account changes (nats-server: ``updateAccountClaimsWithRefresh``).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass

from pubsub.accounts.automatic import automatic_exports, automatic_imports, jetstream_imports
from pubsub.accounts.cycles import Edge, check_service_cycle, check_stream_cycle
from pubsub.accounts.exports import (
    ActivationCheck,
    check_exports,
    check_import,
    encode,
    find_export,
    usable,
)
from pubsub.accounts.imports import ServiceSpec, StreamSpec, service_spec, stream_spec
from pubsub.errors import ConfigError
from pubsub.router.subjects import is_subset
from pubsub.values.accounts import (
    AccountOptions,
    Export,
    ServiceExport,
    ServiceImport,
    StreamExport,
    StreamImport,
)

__all__ = ["Plan", "Planner", "plan_all", "unaffected"]


@dataclass(frozen=True)
class Plan:
    """The router settings of one account."""

    streams: tuple[StreamSpec, ...] = ()
    services: tuple[ServiceSpec, ...] = ()
    #: the reasons why imports were skipped
    refused: tuple[str, ...] = ()
    #: unknown accounts that imports name
    unknown: frozenset[str] = frozenset()
    #: epoch seconds of the first expiry of an activation, 0.0 for never
    until: float = 0.0
    #: the local subjects of ``services``, except for those of the system account
    imported_services: tuple[bytes, ...] = ()


def _never(account: AccountOptions) -> bool:
    return False


class Planner:
    """Creates the plans of accounts one by one, and refuses imports that close a cycle.

    :param accounts: all known accounts.
    :param plans: the existing plans of all accounts, which may change in the meantime.
    :param system_account: its name, ``""`` without one.
    :param passes_api: whether an account's requests to JetStream are passed on to other servers.
    """

    def __init__(
        self,
        accounts: Mapping[str, AccountOptions],
        plans: Mapping[str, Plan],
        system_account: str,
        check_activation: ActivationCheck | None = None,
        passes_api: Callable[[AccountOptions], bool] = _never,
    ) -> None:
        self._passes_api = passes_api
        self._accounts = accounts
        self._plans = plans
        self._system_account = system_account
        self._check_activation = check_activation

    def plan(self, account: AccountOptions, *, strict: bool) -> Plan:
        """Create the plan of ``account``.

        :param strict: refuse invalid imports; otherwise they are skipped.
        :raises pubsub.errors.ConfigError: ``strict``, and an import is invalid.
        """
        making = _Making()
        for number, import_ in enumerate(account.imports):
            try:
                self._add(account, import_, making)
            except ConfigError as error:
                text = f'{error.message} (account "{account.name}")'
                if strict:
                    refusal = type(error)(text)
                    refusal.path = ("accounts", account.name, "imports", number)
                    raise refusal from None
                making.refused.append(text)
        self._add_automatic(account, making)
        return making.plan(self._system_account)

    def exports(self, name: str) -> Sequence[Export]:
        """Return all exports of the account, configured ones first."""
        account = self._accounts.get(name)
        if account is None:
            return ()
        if name == self._system_account:
            return (*account.exports, *automatic_exports(account.exports))
        return account.exports

    def _add(
        self, account: AccountOptions, import_: StreamImport | ServiceImport, making: _Making
    ) -> None:
        exporter = self._accounts.get(import_.account)
        kind = "stream" if isinstance(import_, StreamImport) else "service"
        if exporter is None:
            making.unknown.add(import_.account)
            raise ConfigError(f'"{import_.account}" account not defined for {kind} import')
        title = f'Error adding {kind} import "{import_.subject}" from account "{import_.account}"'
        result = check_import(
            account, import_, exporter, self._check_activation, self.exports(exporter.name)
        )
        if result.export is None:
            raise ConfigError(f"{title}: {kind} import not authorized")
        try:
            if isinstance(import_, StreamImport):
                self._add_stream(account, stream_spec(import_), making)
            else:
                assert isinstance(result.export, ServiceExport)
                export = usable(exporter, result.export)
                self._add_service(account, service_spec(import_, export), making)
        except ConfigError as error:
            raise type(error)(
                error.message if error.message.startswith(title) else f"{title}: {error.message}"
            ) from None
        if result.until:
            making.until = min(making.until or result.until, result.until)

    def _add_stream(self, account: AccountOptions, spec: StreamSpec, making: _Making) -> None:
        for subject in (spec.local, spec.remote):
            check_stream_cycle(
                account.name,
                spec.account,
                subject,
                self._edges(account.name, making, lambda plan: plan.streams),
                self.exports_stream,
            )
        if any((spec.account, spec.remote) == (s.account, s.remote) for s in making.streams):
            raise ConfigError("stream import already exists")
        making.streams.append(spec)

    def _add_service(self, account: AccountOptions, spec: ServiceSpec, making: _Making) -> None:
        check_service_cycle(
            account.name,
            spec.account,
            spec.local,
            self._edges(account.name, making, lambda plan: plan.services),
        )
        for other in making.services:
            if (spec.account, spec.local) == (other.account, other.local):
                raise ConfigError(
                    f'duplicate service import subject "{_text(spec.local)}", previously used '
                    f'in import for account "{other.account}", subject "{_text(other.remote)}"'
                )
        making.services.append(spec)

    def _add_automatic(self, account: AccountOptions, making: _Making) -> None:
        if self._system_account not in self._accounts:
            return
        if self._passes_api(account):
            imported = [spec.local for spec in making.services]
            api = jetstream_imports(self._system_account, imported)
            making.services += [service_spec(import_, None) for import_ in api]
        exports = self.exports(self._system_account)
        for import_ in automatic_imports(account, self._system_account):
            export = find_export(exports, import_.subject, ServiceExport)
            assert export is None or isinstance(export, ServiceExport)
            making.services.append(service_spec(import_, export))

    def _edges(
        self,
        name: str,
        making: _Making,
        chosen: Callable[[Plan | _Making], Sequence[StreamSpec | ServiceSpec]],
    ) -> Callable[[str], Sequence[Edge]]:
        """Return a function that gives the current imports of each account."""
        none = Plan()

        def edges(account: str) -> Sequence[Edge]:
            source = making if account == name else self._plans.get(account, none)
            return [Edge(spec.account, spec.local, spec.remote) for spec in chosen(source)]

        return edges

    def exports_stream(self, name: str, subject: bytes) -> bool:
        """Return whether a stream export of the account covers the subject."""
        return any(
            isinstance(export, StreamExport) and is_subset(subject, encode(export.subject))
            for export in self.exports(name)
        )


class _Making:
    """A plan under construction."""

    def __init__(self) -> None:
        self.streams: list[StreamSpec] = []
        self.services: list[ServiceSpec] = []
        self.refused: list[str] = []
        self.unknown: set[str] = set()
        self.until = 0.0

    def plan(self, system_account: str) -> Plan:
        return Plan(
            tuple(self.streams),
            tuple(self.services),
            tuple(self.refused),
            frozenset(self.unknown),
            self.until,
            tuple(spec.local for spec in self.services if spec.account != system_account),
        )


def _text(subject: bytes) -> str:
    return subject.decode("utf-8", "replace")


def plan_all(
    accounts: Mapping[str, AccountOptions],
    system_account: str,
    check_activation: ActivationCheck | None = None,
    passes_api: Callable[[AccountOptions], bool] = _never,
    known: Mapping[str, Plan] | None = None,
) -> dict[str, Plan]:
    """Create the plans of all accounts, by name.

    :param known: plans that need not be created again, see :func:`unaffected`.
    :raises pubsub.errors.ConfigError: an export or import is invalid in an account that is not from
        a JWT.
    """
    known = known or {}
    for account in accounts.values():
        if account.claims is None and account.name not in known:
            check_exports(account)
    plans: dict[str, Plan] = {}
    planner = Planner(accounts, plans, system_account, check_activation, passes_api)
    for name, account in accounts.items():
        plans[name] = known.get(name) or planner.plan(account, strict=account.claims is None)
    return plans


def unaffected(accounts: Mapping[str, AccountOptions], changed: Iterable[str]) -> set[str]:
    """Return the accounts that have not changed, and import from none that has, even by way of
    others. So no new cycle leads through them."""
    importers: dict[str, list[str]] = {}
    for account in accounts.values():
        for import_ in account.imports:
            importers.setdefault(import_.account, []).append(account.name)
    found, affected = set(accounts), list(changed)
    while affected:
        found.discard(name := affected.pop())
        affected += importers.pop(name, ())
    return found
