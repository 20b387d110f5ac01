"""Pages about all workers of a server.

Each worker reads its own part. The first one, which has the monitoring port, combines the parts:
numbers are added, and lists are merged and sorted again. The routes between workers are not on any
page.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import asdict, replace
from itertools import islice
from math import inf
from typing import TYPE_CHECKING, Any
from urllib.parse import urlencode

from pubsub.client.control import kick, lame_duck_one
from pubsub.health.conditions import HealthCheck, HealthCondition, HealthProblem
from pubsub.health.overloads import OverloadEvent
from pubsub.health.recent_events import RecentEvents
from pubsub.launch.workers.place import ACCOUNT
from pubsub.launch.workers.requests import WorkerRequests
from pubsub.monitor.accountz import accountz
from pubsub.monitor.connz import ConnzOptions, connz_page, connz_rows
from pubsub.monitor.query import Query
from pubsub.monitor.subsz import SUBLIST_STATS, SubszOptions, subsz
from pubsub.monitor.varz import varz
from pubsub.steps import Collected, Steps, collect, discard, for_each
from pubsub.system.account_requests import find_requester, user_details
from pubsub.system.statsz import server_stats
from pubsub.system.subscriber_counts import count_subscribers

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall

    from pubsub.launch.workers.routes import WorkerRoutes
    from pubsub.monitor.dashboard.connections import ConnectionTables
    from pubsub.server import PubSubServer

__all__ = ["WorkerPages"]

_VARZ = (
    "mem", "gomaxprocs", "cpu", "connections", "total_connections", "in_msgs", "in_bytes",
    "in_client_msgs", "in_client_bytes", "out_msgs", "out_bytes", "out_client_msgs",
    "out_client_bytes", "slow_consumers", "stale_connections", "stalled_clients", "subscriptions",
    "slow_consumer_stats", "stale_connection_stats", "waiting_connections", "shed_connections",
    "fenced_msgs", "grant_withheld_msgs",
    "mqtt_refused_msgs", "grant_denials", "publisher_pauses", "publisher_pause_seconds",
    "limit_rejections", "queue_refusals",
)  # fmt: skip
_STATSZ = (
    "mem", "cpu", "connections", "total_connections", "subscriptions", "sent", "sent_to_clients",
    "received", "received_from_clients", "slow_consumers", "slow_consumer_stats",
    "stale_connections", "stale_connection_stats", "stalled_clients", "gomaxprocs",
)  # fmt: skip
_ACCOUNT = (
    "conns", "leafnodes", "total_conns", "num_subscriptions", "sent", "received", "slow_consumers",
)  # fmt: skip
_DETAIL = ("leafnode_connections", "client_connections", "subscriptions", "sublist_stats")
#: Seconds after which the counters for the dashboard are forgotten.
_UNUSED = 30.0
#: Seconds for which the problems of a worker's plugins last if it is silent: it may have ended.
_UNCONFIRMED = 10.0
_SUMS = tuple(name for name in SUBLIST_STATS if name.startswith("num_"))
_RATES = ("cache_hit_rate", "avg_fanout")


class WorkerPages:
    """The pages of one worker, and, in the first one, of all.

    :param server: this worker.
    :param index: the number of this worker. Only the first one shows the subscriptions of the
        server itself.
    """

    def __init__(self, server: PubSubServer, routes: WorkerRoutes, index: int) -> None:
        self._server = server
        self._routes = routes
        self._index, self._first = index, not index
        self._readers: Mapping[str, Callable[..., Steps[Iterable[Any]]]] = {
            "varz": self._varz,
            "connz": self._connz,
            "subsz": self._subsz,
            "accountz": self._accountz,
            "account_statz": self._account_statz,
            "server_stats": self._server_stats,
            "kick": self._kick,
            "lame_duck_one": self._lame_duck_one,
            "connection_table": self._connection_table,
            "count_subscribers": self._count_subscribers,
            "user_details": self._user_details,
            "overloads": self._show_overloads,
            "plugin_metrics": self._plugin_metrics,
            "plugin_problems": self._show_plugin_problems,
        }
        self._of_plugins: RecentEvents[int, list[HealthProblem]]
        self._of_plugins = RecentEvents(server.clock.seconds, _UNCONFIRMED, inf)
        self._has_reported = False
        self._tables: ConnectionTables | None = None
        self._unused: IDelayedCall | None = None
        self._requests = WorkerRequests(
            index,
            server.security.access.internal_client(ACCOUNT),
            server.clock,
            lambda: len(routes.members.remotes),
            self._read,
        )

    def combine(self, page: str, *options: Any) -> Steps[Any]:
        """Create a page about all workers, see :func:`pubsub.monitor.combined.combined`."""
        combined: Steps[Any] = getattr(self, f"_all_{page}")(*options)
        return combined

    def _read(self, page: str, arguments: dict[str, Any]) -> Steps[Iterable[Any]]:
        return self._readers[page](**arguments)

    def _parts(self, page: str, **arguments: Any) -> Steps[list[list[Any]]]:
        """Return the values of all workers, beginning with this one."""
        parts: list[list[Any]] = []
        answered = self._requests.send(page, arguments)
        answered.addCallback(parts.extend)
        own = Collected((yield from self._read(page, arguments)))
        yield answered
        return [own, *parts]

    def _sum(self, page: str, names: Sequence[str], **arguments: Any) -> Steps[dict[str, Any]]:
        """Return the page of this worker with the sums of these fields."""
        (own,), *others = yield from self._parts(page, **arguments)
        for (other,) in others:
            _add(own, other, names)
        result: dict[str, Any] = own
        return result

    # /healthz

    def report_overloads(self) -> None:
        """Send new refusals to the first worker, since a health check must not wait for others."""
        if not self._first and (events := self._server.registry.overloads.take()):
            self._requests.send("overloads", {"events": events})

    def _show_overloads(self, events: list[tuple[list[Any], str]]) -> Steps[Iterable[Any]]:
        yield
        for event, client in events if self._first else ():
            self._server.registry.overloads.show(OverloadEvent(*event), client)
        return ()

    def report_plugins(self) -> None:
        """Likewise send the problems of this worker's plugins, while there are any."""
        found = () if self._first else self._server.plugin_problems()
        if found or self._has_reported:
            rows = [
                (name, [check.name for check in fails], meaning, remedy, each.text)
                for each in found
                for name, fails, meaning, remedy in [each.condition]
            ]
            self._requests.send("plugin_problems", {"worker": self._index, "rows": rows})
        self._has_reported = bool(found)

    def _show_plugin_problems(self, worker: int, rows: list[list[Any]]) -> Steps[Iterable[Any]]:
        yield
        found = []
        for name, fails, meaning, remedy, text in rows:
            checks = tuple(HealthCheck[each] for each in fails)
            condition = HealthCondition(name, checks, meaning, remedy)
            found.append(condition.problem(f"worker {worker}: {text}"))
        if self._first:
            self._of_plugins.put(worker, found)
        return ()

    def plugin_problems(self) -> list[HealthProblem]:
        """Return what the other workers have sent with :meth:`report_plugins`."""
        return [each for _, found in self._of_plugins.items() for each in found]

    # /metrics

    def _plugin_metrics(self) -> Steps[Iterable[Any]]:
        from pubsub.monitor.metrics.plugins import plugin_metrics

        yield
        return plugin_metrics(self._server, str(self._index))

    def _all_plugin_metrics(self) -> Steps[list[Any]]:
        return [each for part in (yield from self._parts("plugin_metrics")) for each in part]

    # /varz and STATSZ

    def _varz(self) -> Steps[Iterable[Any]]:
        yield
        page = varz(self._server)
        page["subscriptions"] = self._subscriptions(page["subscriptions"])
        return [page]

    def _all_varz(self) -> Steps[dict[str, Any]]:
        return self._sum("varz", _VARZ)

    def _server_stats(self, active: int, known: list[str]) -> Steps[Iterable[Any]]:
        yield
        stats = server_stats(self._server, active, known)
        stats["subscriptions"] = self._subscriptions(stats["subscriptions"])
        return [stats]

    def _all_server_stats(self, active: int, known: Iterable[str]) -> Steps[dict[str, Any]]:
        return self._sum("server_stats", _STATSZ, active=active, known=list(known))

    def _subscriptions(self, count: int, account: str = "") -> int:
        """Return how many of this worker's subscriptions belong on a page, without those that exist
        in other workers, too.

        :param count: the number of all, in one account or in all.
        """
        interest = self._routes.interest
        counted = interest.remote if self._first else interest.clients
        number = counted[account] if account else counted.total()
        return count - number if self._first else number

    # /connz

    def _connz(self, **options: Any) -> Steps[Iterable[Any]]:
        found = yield from connz_rows(self._server, ConnzOptions(**options))
        return () if found is None else (found[0], *(yield from collect(found[1])))

    def _all_connz(self, options: ConnzOptions) -> Steps[dict[str, Any]]:
        # each worker may have all connections up to the end of the page
        wanted = replace(options, offset=0, limit=options.end)
        parts = yield from self._parts("connz", **asdict(wanted))
        known = [part for part in parts if part]
        if not known:
            return connz_page(self._server, options, None)
        total = sum(part.pop(0) for part in known)
        # each worker has sorted its connections
        rows = heapq.merge(*known, key=lambda row: (row[0], row[1]["cid"]))
        shown = yield from collect(islice(rows, wanted.limit))
        del shown[: options.offset]
        yield from discard(parts)
        return connz_page(self._server, options, (total, shown))

    # the tables of the dashboard

    def _connection_table(self, name: str, options: dict[str, str]) -> Steps[Iterable[Any]]:
        """Return the first rows of this worker; see
        :class:`pubsub.monitor.dashboard.workers.WorkerConnections`."""
        if self._tables is None:
            # imported here, because most servers have no viewer
            from pubsub.monitor.dashboard.connections import ConnectionTables

            self._tables = ConnectionTables(self._server, self._server.clock)
        if self._unused is not None and self._unused.active():
            self._unused.cancel()
        self._unused = self._server.clock.callLater(_UNUSED, self._tables.stop)
        query = Query(urlencode(options).encode())
        return [(yield from self._tables.view(name, query)())]

    def _all_connection_table(
        self, name: str, options: dict[str, str]
    ) -> Steps[list[dict[str, Any]]]:
        parts = yield from self._parts("connection_table", name=name, options=options)
        return [table for (table,) in parts]

    def _kick(self, cid: int, start: float | None) -> Steps[Iterable[Any]]:
        yield
        return [kick(self._server.context, cid, start)]

    def _all_kick(self, cid: int, start: float | None = None) -> Steps[bool]:
        parts = yield from self._parts("kick", cid=cid, start=start)
        return any(done for (done,) in parts)

    def _lame_duck_one(self, cid: int) -> Steps[Iterable[Any]]:
        yield
        context = self._server.context
        return [cid in context.registry.open, lame_duck_one(context, cid)]

    def _all_lame_duck_one(self, cid: int) -> Steps[tuple[bool, bool]]:
        parts = yield from self._parts("lame_duck_one", cid=cid)
        return any(exists for exists, _ in parts), any(done for _, done in parts)

    # subscriptions

    def _subsz(self, **options: Any) -> Steps[Iterable[Any]]:
        wanted = SubszOptions(**options)
        page = yield from subsz(self._server, replace(wanted, internal=self._first))
        count = page["num_subscriptions"]
        page["num_subscriptions"] = self._subscriptions(count, wanted.account)
        return [page, *page.pop("subscriptions_list", ())]

    def _all_subsz(self, options: SubszOptions) -> Steps[dict[str, Any]]:
        wanted = replace(options, offset=0, limit=options.offset + options.limit)
        parts = yield from self._parts("subsz", **asdict(wanted))
        page: dict[str, Any] = parts[0][0]
        shown: Collected[dict[str, Any]] = Collected()
        yield from for_each((row for _, *rows in parts for row in rows), shown.append)
        others = [other for other, *_ in parts[1:]]
        _add_match_stats(page, others)
        page["total"] += sum(other["total"] for other in others)
        page["offset"], page["limit"] = options.offset, options.limit
        if shown:
            page["subscriptions_list"] = shown[options.offset : options.offset + options.limit]
        return page

    def _count_subscribers(self, account: str, subject: str, queue: str) -> Steps[Iterable[Any]]:
        router, clients = self._server.router, self._server.registry.open
        texts = [each.encode("utf-8", "surrogateescape") for each in (subject, queue)]
        return [(yield from count_subscribers(router, clients, account, *texts))]

    def _all_count_subscribers(self, account: str, subject: str, queue: str) -> Steps[int]:
        options = {"account": account, "subject": subject, "queue": queue}
        parts = yield from self._parts("count_subscribers", **options)
        return sum(count for (count,) in parts)

    # accounts

    def _user_details(self, cid: object, account: str) -> Steps[Iterable[Any]]:
        yield
        client = find_requester(self._server.registry.open, cid, account)
        return [] if client is None else [user_details(client, self._server.now())]

    def _all_user_details(self, cid: object, account: str) -> Steps[dict[str, Any]]:
        parts = yield from self._parts("user_details", cid=cid, account=account)
        return next((details for part in parts for details in part), {})

    def _accountz(self, account: str) -> Steps[Iterable[Any]]:
        yield
        page = accountz(self._server, account)
        detail = page.get("account_detail")
        if detail is not None:
            count = self._subscriptions(detail["subscriptions"], account)
            detail["subscriptions"] = detail["sublist_stats"]["num_subscriptions"] = count
        return [page]

    def _all_accountz(self, account: str) -> Steps[dict[str, Any]]:
        if not account:
            return accountz(self._server)
        # an unknown account is an error here, before other workers receive the request
        accountz(self._server, account)
        (page,), *others = yield from self._parts("accountz", account=account)
        detail = page["account_detail"]
        for (other,) in others:
            more = other["account_detail"]
            _add(detail, more, [name for name in _DETAIL if name != "sublist_stats"])
            if "responses" in more:
                detail.setdefault("responses", {}).update(more["responses"])
        stats = [other["account_detail"]["sublist_stats"] for (other,) in others]
        _add_match_stats(detail["sublist_stats"], stats)
        result: dict[str, Any] = page
        return result

    def _account_statz(self, names: list[str] | None, unused: bool) -> Steps[Iterable[Any]]:
        rows = yield from self._server.figures.statz(names, unused)
        for row in rows:
            row["num_subscriptions"] = self._subscriptions(row["num_subscriptions"], row["acc"])
            _remove_routes(row["sent"])
            _remove_routes(row["received"])
        return rows

    def _all_account_statz(
        self, names: Sequence[str] | None, unused: bool
    ) -> Steps[list[dict[str, Any]]]:
        wanted = None if names is None else list(names)
        parts = yield from self._parts("account_statz", names=wanted, unused=unused)
        found: dict[str, dict[str, Any]] = {}
        for row in (row for rows in parts for row in rows):
            known = found.setdefault(row["acc"], row)
            if known is not row:
                _add(known, row, _ACCOUNT)
        return list(found.values())


def _add(page: dict[str, Any], other: Mapping[str, Any], names: Iterable[str]) -> None:
    """Add these numbers of another page, also those in nested objects."""
    for name in names:
        if name not in other:
            continue
        value = other[name]
        if isinstance(value, dict):
            _add(page.setdefault(name, {}), value, value)
        else:
            page[name] = page.get(name, 0) + value


def _add_match_stats(page: dict[str, Any], others: Sequence[Mapping[str, Any]]) -> None:
    """Combine the figures of all workers about matching: sums, and the means of rates."""
    every = [dict(page), *others]
    for other in others:
        _add(page, other, _SUMS)
    page["max_fanout"] = max(each["max_fanout"] for each in every)
    for name in _RATES:
        page[name] = sum(each[name] for each in every) / len(every)


def _remove_routes(traffic: dict[str, Any]) -> None:
    """Remove the messages between workers from the traffic of an account."""
    routes = traffic["routes"]
    for name in ("msgs", "bytes"):
        traffic[name] -= routes[name]
        routes[name] = 0
