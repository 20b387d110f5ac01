"""``/routez``: the connections to the other servers of the cluster.

Names, order and omitted empty fields are as in nats-server 2.15's ``Routez`` and
``RouteInfo`` (``server/monitor.go``).
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from pubsub.connection.info import NO_COUNTERS
from pubsub.interfaces import Permissions, SubscriptionInfo
from pubsub.monitor.goformat import number, rtt, uptime
from pubsub.monitor.query import Query
from pubsub.monitor.subsz import subscription_detail
from pubsub.state.interfaces import IServerState
from pubsub.steps import Steps, collect
from pubsub.wire.gotime import nanoseconds, rfc3339

if TYPE_CHECKING:
    from pubsub.cluster.routes.protocol import RouteProtocol

__all__ = ["RoutezOptions", "cluster_block", "routez"]


@dataclass(frozen=True)
class RoutezOptions:
    """The options of a request."""

    #: list the subjects of their subscriptions
    subscriptions: bool = False
    #: list their subscriptions with all details
    detail: bool = False

    @classmethod
    def from_query(cls, query: Query) -> RoutezOptions:
        """``subs=1`` or ``subs=detail``.

        :raises pubsub.errors.BadMonitorQuery: ``subs`` has another value.
        """
        detail = query.text("subs").lower() == "detail"
        return cls(subscriptions=not detail and query.boolean("subs"), detail=detail)


def routez(state: IServerState, options: RoutezOptions) -> Steps[dict[str, Any]]:
    """The page, as a dictionary in the order of its fields."""
    now = state.now()
    routes = []
    for route in state.cluster.members.routes():
        subscriptions = yield from _subscriptions(route, options)
        routes.append(_row(route, subscriptions, now))
    return {
        "server_id": state.info.server_id,
        "server_name": state.info.server_name,
        "now": rfc3339(now),
        **_permissions(state.options.cluster.permissions),
        "num_routes": len(routes),
        "routes": routes,
    }


def _row(route: RouteProtocol, subscriptions: Mapping[str, Any], now: float) -> dict[str, Any]:
    link = route.link
    counters = link.counters() if link is not None else NO_COUNTERS
    last = max(link.last_activity, route.start) if link is not None else route.start
    info = route.info
    return {
        "rid": route.cid,
        "remote_id": route.remote_id,
        "remote_name": route.remote_name,
        "did_solicit": route.solicited,
        "is_configured": route.explicit,
        "ip": route.host,
        "port": route.port,
        "start": rfc3339(route.start),
        "last_activity": rfc3339(last),
        "rtt": rtt(route.rtt),
        "uptime": uptime(int(now - route.start)),
        "idle": uptime(int(now - last)),
        **_permissions(info.permissions if info is not None else None),
        "pending_size": counters.pending_bytes,
        "in_msgs": counters.in_msgs,
        "out_msgs": counters.out_msgs,
        "in_bytes": counters.in_bytes,
        "out_bytes": counters.out_bytes,
        "subscriptions": counters.subscriptions,
        **subscriptions,
        **({"account": route.account} if route.account else {}),
        "compression": route.compression,
    }


def _permissions(permissions: Permissions | None) -> dict[str, Any]:
    # loaded only with routes
    from pubsub.cluster.routes.info_lines import permission_lists
    from pubsub.wire.server_lines import written_lists

    imports, exports = permission_lists(permissions)
    shown = {"import": written_lists(imports), "export": written_lists(exports)}
    return {name: lists for name, lists in shown.items() if lists}


def _subscriptions(route: RouteProtocol, options: RoutezOptions) -> Steps[Mapping[str, Any]]:
    if route.link is None or not (options.detail or options.subscriptions):
        return {}
    subscriptions = route.link.each_subscription()
    if options.detail:
        pinned = bool(route.account)
        details = yield from collect(
            subscription_detail(each._replace(sid=_sid(each, pinned))) for each in subscriptions
        )
        return {"subscriptions_list_detail": details} if details else {}
    names = yield from collect(each.subject.decode("utf-8", "replace") for each in subscriptions)
    return {"subscriptions_list": names} if names else {}


def _sid(interest: SubscriptionInfo, pinned: bool) -> bytes:
    """nats-server's key for interest of another server: ``R``, or ``L`` and the cluster of a leaf
    node; the account, unless the route is dedicated to one; subject and queue.
    """
    origin, account = interest.origin, interest.account.encode("utf-8", "surrogateescape")
    words = (
        b"L" if origin else b"R",
        origin,
        b"" if pinned else account,
        interest.subject,
        interest.queue,
    )
    return b" ".join(filter(None, words))


def cluster_block(state: IServerState) -> dict[str, Any]:
    """``cluster`` on /varz (``ClusterOptsVarz``); a cluster may have a name without routes.

    The name is omitted if it is that of a leaf node, which is a cluster of its own.
    """
    cluster = state.options.cluster
    if not cluster.port:
        name = cluster.name or state.options.gateway.name
        return {"name": name} if name else {}
    tls = cluster.tls
    block: dict[str, Any] = {
        "name": state.info.cluster,
        "addr": cluster.host,
        "cluster_port": state.cluster.port,
        "auth_timeout": number(cluster.timeout),
    }
    urls = [f"{url.host}:{url.port}" for url in cluster.routes]
    if urls:
        block["urls"] = urls
    block["tls_timeout"] = number(tls.timeout if tls is not None else 2.0)
    if tls is not None:
        block |= {"tls_required": True, "tls_verify": True}
    block["pool_size"] = cluster.pool_size
    if cluster.write_deadline:
        block["write_deadline"] = nanoseconds(cluster.write_deadline)
    if cluster.write_timeout != "default":
        block["write_timeout"] = cluster.write_timeout
    if state.cluster.tls_not_after:
        block["tls_cert_not_after"] = rfc3339(state.cluster.tls_not_after)
    return block
