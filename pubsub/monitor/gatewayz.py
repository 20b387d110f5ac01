"""``/gatewayz``: outbound gateways, which this server sends messages to, and inbound ones.

Names, order and omitted empty fields are as in nats-server 2.15's ``Gatewayz``,
``RemoteGatewayz`` and ``AccountGatewayz`` (``server/monitor.go``).
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from pubsub.cluster.gateways.modes import InterestMode
from pubsub.connection.info import NO_COUNTERS, ConnectionInfo
from pubsub.interfaces import SubscriptionInfo
from pubsub.monitor.connz import connection_block
from pubsub.monitor.goformat import number
from pubsub.monitor.query import Query
from pubsub.monitor.subsz import subscription_detail
from pubsub.state.interfaces import IServerState
from pubsub.steps import Steps, collect, for_each
from pubsub.wire.gotime import nanoseconds, rfc3339

if TYPE_CHECKING:
    from pubsub.cluster.gateways.protocol import GatewayProtocol
    from pubsub.cluster.gateways.table import GatewayTable
    from pubsub.config.options import RemoteGatewayOptions

__all__ = ["GatewayzOptions", "gateway_block", "gatewayz"]


@dataclass(frozen=True)
class GatewayzOptions:
    """The options of a request."""

    #: only this cluster, ``""`` for all
    name: str = ""
    #: include the accounts with their interest
    accounts: bool = False
    #: only this account, ``""`` for all; implies ``accounts``
    account: str = ""
    #: list the subjects of the interest
    subscriptions: bool = False
    #: list the interest in detail
    detail: bool = False

    @classmethod
    def from_query(cls, query: Query) -> GatewayzOptions:
        """``gw_name=B``, ``accs=1``, ``acc_name=A``, ``subs=1`` or ``subs=detail``.

        :raises pubsub.errors.BadMonitorQuery: a parameter has another value.
        """
        detail = query.text("subs").lower() == "detail"
        return cls(
            subscriptions=not detail and query.boolean("subs"),
            detail=detail,
            accounts=query.boolean("accs"),
            name=query.text("gw_name"),
            account=query.text("acc_name"),
        )


def gatewayz(state: IServerState, options: GatewayzOptions) -> Steps[dict[str, Any]]:
    """The page, as a dictionary in the order of its fields."""
    now = state.now()
    gateways = state.gateways
    page: dict[str, Any] = {"server_id": state.info.server_id, "now": rfc3339(now)}
    outbound: dict[str, Any] = {}
    inbound: dict[str, list[Any]] = {}
    if gateways.table is not None:
        host, port = gateways.address
        page |= {"name": state.options.gateway.name, "host": host, "port": port}
    for each in gateways.outbound():
        if options.name in ("", each.name):
            configured = each.remote is not None and not each.remote.implicit
            accounts = yield from _sent_to(each, options)
            outbound[each.name] = _row(each, configured, accounts, now)
    for each in gateways.inbound():
        if options.name in ("", each.name):
            row = _row(each, False, _announced(each, options), now)
            inbound.setdefault(each.name, []).append(row)
    # null, as in nats-server, for a cluster without an outbound gateway
    unknown = gateways.table is not None and bool(options.name) and not outbound
    return page | {
        "outbound_gateways": None if unknown else outbound,
        "inbound_gateways": inbound,
    }


def _row(
    gateway: GatewayProtocol, configured: bool, accounts: list[dict[str, Any]], now: float
) -> dict[str, Any]:
    link = gateway.link
    last = link.last_activity if link is not None else 0.0
    connection = ConnectionInfo(
        cid=gateway.cid,
        ip=gateway.host,
        port=gateway.port,
        start=gateway.start,
        last_activity=max(last, gateway.start),
        rtt=gateway.rtt,
        counters=link.counters() if link is not None else NO_COUNTERS,
        name=gateway.remote_id,
        tls=gateway.tls,
        kind="Gateway",
        type="",
    )
    return {
        "configured": configured,
        "connection": connection_block(connection, now),
        **({"accounts": accounts} if accounts else {}),
    }


def _selected(names: Iterable[str], options: GatewayzOptions) -> list[str]:
    """The accounts to show."""
    if options.account:
        return [name for name in names if name == options.account]
    return list(names) if options.accounts else []


def _account(
    name: str, mode: InterestMode, no_interest: int, plain: int = 0, queues: int = 0
) -> dict[str, Any]:
    """``AccountGatewayz``.

    :param no_interest: subjects without subscribers, as the other cluster announced.
    """
    # loaded only with gateways
    from pubsub.cluster.gateways.propagation import MOST_REFUSED

    return {
        "name": name,
        "interest_mode": mode.value,
        **({"no_interest_count": no_interest} if no_interest else {}),
        "interest_only_threshold": MOST_REFUSED,
        **({"num_subs": plain + queues} if plain + queues else {}),
        **({"num_queue_subs": queues} if queues else {}),
    }


def _sent_to(gateway: GatewayProtocol, options: GatewayzOptions) -> Steps[list[dict[str, Any]]]:
    """The interest of the other cluster, by account."""
    accounts = gateway.interest.accounts
    names = _selected(accounts, options)
    by_account: dict[str, list[SubscriptionInfo]] = {}
    if names and gateway.link is not None:
        yield from for_each(
            gateway.link.each_subscription(),
            lambda sub: by_account.setdefault(sub.account, []).append(sub),
        )
    rows = []
    for name in names:
        there, subscriptions = accounts[name], by_account.get(name, [])
        if there is None:
            rows.append(_account(name, InterestMode.OPTIMISTIC, 0))
            continue
        queues = sum(1 for each in subscriptions if each.queue)
        plain = len(subscriptions) - queues
        row = _account(name, there.mode, len(there.no_interest or ()), plain, queues)
        if subscriptions and options.subscriptions:
            texts = yield from collect(
                each.subject.decode("utf-8", "replace") for each in subscriptions
            )
            row["subscriptions_list"] = texts
        elif subscriptions and options.detail:
            details = yield from collect(subscription_detail(each) for each in subscriptions)
            row["subscriptions_list_detail"] = details
        rows.append(row)
    return rows


def _announced(gateway: GatewayProtocol, options: GatewayzOptions) -> list[dict[str, Any]]:
    """The interest that was sent to the other cluster, by account."""
    rows = []
    for name in _selected(gateway.announced, options):
        announced = gateway.announced[name]
        if announced is None:
            rows.append(_account(name, InterestMode.OPTIMISTIC, 0))
        else:
            rows.append(_account(name, announced.mode, len(announced.refused or ())))
    return rows


def gateway_block(state: IServerState) -> dict[str, Any]:
    """``gateway`` in /varz (``GatewayOptsVarz``): empty without gateways."""
    gateways, options = state.gateways, state.options.gateway
    if gateways.table is None:
        return {}
    tls = options.tls
    block: dict[str, Any] = {
        "name": options.name,
        "host": options.host,
        "port": gateways.port,
        "auth_timeout": number(options.timeout),
        "tls_timeout": number(tls.timeout if tls is not None else 2.0),
    }
    if tls is not None:
        block |= {"tls_required": True, "tls_verify": True}
    if options.advertise:
        block["advertise"] = options.advertise
    if options.connect_retries:
        block["connect_retries"] = options.connect_retries
    if options.gateways:
        block["gateways"] = [_remote(gateways.table, remote) for remote in options.gateways]
    if options.reject_unknown_cluster:
        block["reject_unknown"] = True
    if options.write_deadline:
        block["write_deadline"] = nanoseconds(options.write_deadline)
    if options.write_timeout != "default":
        block["write_timeout"] = options.write_timeout
    if gateways.tls_not_after:
        block["tls_cert_not_after"] = rfc3339(gateways.tls_not_after)
    return block


def _remote(table: GatewayTable, remote: RemoteGatewayOptions) -> dict[str, Any]:
    known = table.remotes.get(remote.name)
    return {
        "name": remote.name,
        **({"tls_timeout": number(remote.tls.timeout)} if remote.tls is not None else {}),
        # Gateways do not connect to their own cluster: its URLs are the configured ones.
        "urls": list(known.urls) if known is not None else [url.address for url in remote.urls],
    }
