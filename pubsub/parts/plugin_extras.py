"""The optional interfaces that any authenticator, hook or part may provide."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING, Any

from twisted.logger import Logger
from zope.interface import implementer

from pubsub.accounts.plugin_values import checked
from pubsub.health.conditions import (
    CONDITIONS,
    PART_BUSY,
    PART_FAILED,
    HealthCheck,
    HealthProblem,
    classified,
)
from pubsub.interfaces import IClientObserver, IMetricsSource, IReportingPart
from pubsub.parts.part import ServerPart
from pubsub.plugin_support.objects import original

if TYPE_CHECKING:
    from pubsub.client.context import ClientContext
    from pubsub.errors import ClientFault
    from pubsub.interfaces import IAccountMember
    from pubsub.part_interfaces import Reload
    from pubsub.parts.access import ServerAccess

__all__ = ["PluginExtras"]

_Named = list[tuple[str, Any]]


@implementer(IClientObserver)
class PluginExtras(ServerPart):
    """Calls the present objects of the plugins. One that fails disturbs no other, and no client.

    :param find: returns the objects with their names; they change only in a reload.
    :param stores: returns the open stores with their names.
    """

    name = "plugin extras"
    _log = Logger()

    def __init__(
        self,
        context: ClientContext,
        access: ServerAccess,
        find: Callable[[], Iterable[tuple[str, object]]],
        stores: Callable[[], Iterable[tuple[str, object]]],
    ) -> None:
        self._context, self._find, self._stores = context, find, stores
        self._access = access
        self._objects: _Named = []
        self._observers: _Named = []
        self._failures: Counter[tuple[str, str]] = Counter()
        self._uncollected: dict[str, HealthProblem] = {}
        # Also without a plugin, since one that a reload adds must see the present sessions end.
        self._next, context.observer = context.observer, self
        self._refresh()

    def apply(self, reload: Reload, prepared: None) -> None:
        """Use the new authenticators and hooks, whose parts come earlier."""
        self._refresh()

    def _refresh(self) -> None:
        distinct = {id(original(each)): (name, original(each)) for name, each in self._find()}
        seen: Counter[str] = Counter()
        self._objects = []
        for name, each in distinct.values():
            seen[name] += 1
            self._objects.append((name if seen[name] == 1 else f"{name}#{seen[name]}", each))
        self._observers = self._with(IClientObserver)
        self._uncollected.clear()

    def _with(self, interface: Any) -> _Named:
        return [(name, each) for name, each in self._objects if interface.providedBy(each)]

    def _failed(self, name: str, method: str, error: Exception) -> HealthProblem:
        count = self._failures[name, method] = self._failures[name, method] + 1
        # each client or probe can cause this, so only powers of two are logged
        if not count & (count - 1):
            text = "Plugin {name} failed in {method} ({count} times)"
            self._log.failure(text, name=name, method=method, count=count)
        return PART_FAILED.problem(f"{name} failed in {method}: {type(error).__name__}: {error}")

    # IClientObserver

    def client_connected(self, client: IAccountMember) -> None:
        """Notify the system account, and then the plugins."""
        if self._next is not None:
            self._next.client_connected(client)
        if self._observers:
            self._notify("client_connected", client)

    def client_disconnected(self, client: IAccountMember) -> None:
        """Notify the system account, and then the plugins."""
        if self._next is not None:
            self._next.client_disconnected(client)
        if self._observers:
            self._notify("client_disconnected", client)

    def client_refused(self, client: IAccountMember, fault: ClientFault) -> None:
        """Notify the system account, and then the plugins."""
        if self._next is not None:
            self._next.client_refused(client, fault)
        if self._observers:
            self._notify("client_refused", client, fault)

    def _notify(self, method: str, *arguments: object) -> None:
        for name, observer in self._observers:
            try:
                if hasattr(observer, method):
                    getattr(observer, method)(*arguments)
            except Exception as error:  # noqa: BLE001  third-party code
                self._failed(name, method, error)

    # monitoring

    def tick(self) -> None:
        """Show the failures of header editors, which know no server."""
        if (editors := self._context.router.header_editors) is not None and editors.has_failed:
            editors.has_failed = False
            self._access.show_failure("a header editor has failed")

    def problems(self, *, own: bool) -> list[HealthProblem]:
        """Return the problems with the plugins' own conditions, or else with the server's."""
        found = [*self._uncollected.values()]
        for name, each in self._with(IReportingPart):
            try:
                default = PART_BUSY if getattr(each, "is_busy", False) else PART_FAILED
                found += [_checked(classified(problem, default)) for problem in each.problems()]
            except Exception as error:  # noqa: BLE001  third-party code
                found.append(self._failed(name, "problems", error))
        return [each for each in found if (each.condition not in CONDITIONS) == own]

    def collect(self, describe: Callable[[str, Any], Any]) -> Iterator[Any]:
        """Yield ``describe(name, family)`` for the metrics of each plugin."""
        stores = [each for each in self._stores() if IMetricsSource.providedBy(each[1])]
        for name, each in (*self._with(IMetricsSource), *stores):
            self._uncollected.pop(name, None)
            try:
                described = [describe(name, family) for family in each.collect()]
            except Exception as error:  # noqa: BLE001  third-party code
                self._uncollected[name] = self._failed(name, "collect", error)
            else:
                yield from described


def _checked(problem: HealthProblem) -> HealthProblem:
    name, fails, _, remedy = problem.condition
    checked(fails, tuple[HealthCheck, ...], "HealthCondition.fails")
    checked((name, remedy, problem.text), tuple[str, str, str], "name, remedy and text")
    return problem
