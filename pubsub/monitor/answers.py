"""The pages for requests in the system account, whose options are JSON.

Only requests import this module, since it needs all pages.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

from pubsub.errors import BadMonitorQuery
from pubsub.interfaces import GLOBAL_ACCOUNT
from pubsub.monitor.accountz import accountz
from pubsub.monitor.combined import combined
from pubsub.monitor.connz import DEFAULT_LIMIT, ConnzOptions, connz
from pubsub.monitor.expvarz import expvarz
from pubsub.monitor.gatewayz import GatewayzOptions, gatewayz
from pubsub.monitor.healthz import HealthzOptions, healthz
from pubsub.monitor.jsz import JszOptions, jsz, jsz_account
from pubsub.monitor.leafz import LeafzOptions, leafz
from pubsub.monitor.mqtt import delete_session, mqttz
from pubsub.monitor.profilez import ProfilezOptions, profilez
from pubsub.monitor.routez import RoutezOptions, routez
from pubsub.monitor.subsz import DEFAULT_LIMIT as SUBS_LIMIT
from pubsub.monitor.subsz import SubszOptions, subsz
from pubsub.monitor.varz import varz
from pubsub.router import subjects
from pubsub.state.interfaces import IServerState

if TYPE_CHECKING:
    from pubsub.steps import Steps

__all__ = ["ANSWERS"]

#: nats-server's ConnState; no connection has another state
_STATES = {0: "open", 1: "closed", 2: "all"}


def _subsz_options(request: Mapping[str, Any]) -> SubszOptions:
    test = request.get("test", "")
    if test and not subjects.is_valid_literal(test.encode("utf-8", "surrogatepass")):
        raise BadMonitorQuery(f"invalid test subject, must be valid publish subject: {test}")
    limit = request.get("limit", 0)
    return SubszOptions(
        offset=max(request.get("offset", 0), 0),
        limit=limit if limit > 0 else SUBS_LIMIT,
        subscriptions=request.get("subscriptions", False),
        account=request.get("account", ""),
        test=test,
    )


def _connz_options(request: Mapping[str, Any]) -> ConnzOptions:
    limit, cid = request.get("limit", 0), request.get("cid", 0)
    state, detail = request.get("state", 0), request.get("subscriptions_detail", False)
    options = ConnzOptions(
        sort=request.get("sort", "") or "cid",
        auth=request.get("auth", False),
        subscriptions=request.get("subscriptions", False) and not detail,
        detail=detail,
        offset=max(request.get("offset", 0), 0),
        limit=1 if cid else limit if limit > 0 else DEFAULT_LIMIT,
        cid=cid,
        state=_STATES.get(state, "none"),
        user=request.get("user", ""),
        account=request.get("acc", ""),
        filter_subject=request.get("filter_subject", ""),
        mqtt_client=request.get("mqtt_client", ""),
        digests=tuple(request.get("subscription_digests", ())),
    )
    options.check()
    return options


def _routez_options(request: Mapping[str, Any]) -> RoutezOptions:
    detail = request.get("subscriptions_detail", False)
    return RoutezOptions(request.get("subscriptions", False) and not detail, detail)


def _gatewayz_options(request: Mapping[str, Any]) -> GatewayzOptions:
    return GatewayzOptions(
        name=request.get("name", ""),
        accounts=request.get("accounts", False),
        account=request.get("account_name", ""),
        subscriptions=request.get("subscriptions", False),
        detail=request.get("subscriptions_detail", False),
    )


def _healthz(state: IServerState, request: Mapping[str, Any]) -> Steps[dict[str, Any]]:
    options = HealthzOptions.read(
        lambda key: bool(request.get(key)), lambda key: request.get(key, "")
    )
    health = yield from healthz(state, options)
    page = dict(health.page)
    return {"status": page.pop("status"), "status_code": health.code, **page}


def _jsz(state: IServerState, request: Mapping[str, Any]) -> Steps[dict[str, Any]]:
    options = JszOptions(
        account=request.get("account", ""),
        accounts=request.get("accounts", False),
        streams=request.get("streams", False),
        consumers=request.get("consumer", False),
        direct_consumers=request.get("direct_consumer", False),
        config=request.get("config", False),
        offset=request.get("offset", 0),
        limit=request.get("limit", 0),
        raft=request.get("raft", False),
        stream_leader_only=request.get("stream_leader_only", False),
    )
    return jsz_account(state, options) if request.get("of_account") else jsz(state, options)


def _raftz(state: IServerState, request: Mapping[str, Any]) -> Any:
    service = state.jetstream
    if service is None or service.cluster is None:
        return {}
    from pubsub.monitor.raftz import raftz

    return raftz(service.cluster, request.get("account", ""), request.get("group", ""))


def _mqttz(state: IServerState, request: Mapping[str, Any]) -> Steps[dict[str, Any]]:
    names = ("account", "client_id", "sessions", "offset", "limit")
    return mqttz(state, **{name: request[name] for name in names if name in request})


def _leafz_options(request: Mapping[str, Any]) -> LeafzOptions:
    return LeafzOptions(request.get("subscriptions", False), request.get("account", ""))


def _profilez_options(request: Mapping[str, Any]) -> ProfilezOptions:
    return ProfilezOptions(
        request.get("name", ""), request.get("debug", 0), request.get("duration", 0)
    )


#: Functions that create a page from the options of a request, by the last token of its subject.
ANSWERS: Mapping[str, Callable[[IServerState, Mapping[str, Any]], Any]] = {
    "VARZ": lambda state, request: combined(state, varz),
    "SUBSZ": lambda state, request: combined(state, subsz, _subsz_options(request)),
    "CONNZ": lambda state, request: combined(state, connz, _connz_options(request)),
    "ROUTEZ": lambda state, request: routez(state, _routez_options(request)),
    "GATEWAYZ": lambda state, request: gatewayz(state, _gatewayz_options(request)),
    "HEALTHZ": _healthz,
    "ACCOUNTZ": lambda state, request: combined(state, accountz, request.get("account", "")),
    "LEAFZ": lambda state, request: leafz(state, _leafz_options(request)),
    "JSZ": _jsz,
    "PROFILEZ": lambda state, request: profilez(state, _profilez_options(request)),
    "EXPVARZ": lambda state, request: expvarz(state),
    # The server has no queues between threads.
    "IPQUEUESZ": lambda state, request: {},
    "RAFTZ": _raftz,
    "MQTTZ": _mqttz,
    "MQTT_DELETE": lambda state, request: delete_session(
        state, request.get("account") or GLOBAL_ACCOUNT, request.get("client_id", "")
    ),
}
