"""The pages as answers to requests in the system account, with JSON options.

Names and Go types of the options are those of nats-server 2.15's structs for requests such as
``$SYS.REQ.SERVER.PING.CONNZ`` (``server/monitor.go``).
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any

from pubsub.state.interfaces import IServerState, PageRequest

if TYPE_CHECKING:
    from pubsub.monitor.dashboard.shares import TableShares

__all__ = ["page_requests"]


def page_requests(state: IServerState) -> dict[str, PageRequest]:
    """The pages of a server, by the last token of the subject of their requests."""
    page = partial(_page, state)
    mqtt = _mqtt_pages(page) if state.options.mqtt.port else {}
    dashboard = {"DASHBOARD": _dashboard(state)}
    return {**_server_pages(state, page), **_process_pages(page), **mqtt, **dashboard}


def _dashboard(state: IServerState) -> PageRequest:
    made: list[TableShares] = []

    def answer(request: Mapping[str, Any]) -> Any:
        from pubsub.monitor.dashboard.shares import TableShares

        if not made:
            made.append(TableShares(state))
        return made[0].answer(request.get("query", ""))

    def stop() -> None:
        while made:
            made.pop().forget()

    return PageRequest("DashboardOptions", answer, {"query": "string"}, stop=stop)


def _page(
    state: IServerState, name: str, struct: str, fields: Mapping[str, str], **more: Any
) -> PageRequest:
    return PageRequest(struct, partial(_answer, name, state), fields, **more)


def _server_pages(state: IServerState, page: Callable[..., PageRequest]) -> dict[str, PageRequest]:
    strings = dict.fromkeys
    return {
        "VARZ": page("VARZ", "VarzEventOptions", {}),
        "SUBSZ": page(
            "SUBSZ",
            "SubszEventOptions",
            {"offset": "int", "limit": "int", "subscriptions": "bool"}
            | strings(("account", "test"), "string"),
        ),
        "CONNZ": page(
            "CONNZ",
            "ConnzEventOptions",
            {"offset": "int", "limit": "int", "cid": "uint64", "state": "int"}
            | strings(("auth", "subscriptions", "subscriptions_detail"), "bool")
            | strings(("sort", "mqtt_client", "user", "acc", "filter_subject"), "string")
            | {"subscription_digests": "[]string"},
        ),
        "ROUTEZ": page(
            "ROUTEZ",
            "RoutezEventOptions",
            strings(("subscriptions", "subscriptions_detail"), "bool"),
        ),
        "GATEWAYZ": page(
            "GATEWAYZ",
            "GatewayzEventOptions",
            strings(("accounts", "subscriptions", "subscriptions_detail"), "bool")
            | strings(("name", "account_name"), "string"),
        ),
        "HEALTHZ": page(
            "HEALTHZ",
            "HealthzEventOptions",
            strings(("js-enabled", "js-enabled-only", "js-server-only", "js-meta-only"), "bool")
            | strings(("leaf-remotes-connected", "operators-valid", "startup"), "bool")
            | strings(("account", "stream", "consumer"), "string")
            | {"details": "bool"},
        ),
        "ACCOUNTZ": page("ACCOUNTZ", "AccountzEventOptions", {"account": "string"}),
        "LEAFZ": page(
            "LEAFZ",
            "LeafzEventOptions",
            {"subscriptions": "bool", "account": "string"},
        ),
        "JSZ": page(
            "JSZ",
            "JszEventOptions",
            strings(("accounts", "streams", "consumer", "direct_consumer", "config"), "bool")
            | strings(("leader_only", "raft", "stream_leader_only"), "bool")
            | {"account": "string", "offset": "int", "limit": "int"},
            is_for_another_server=partial(_is_for_the_leader, state),
        ),
    }


def _is_for_the_leader(state: IServerState, request: Mapping[str, Any]) -> bool:
    from pubsub.monitor.jsz import is_leader

    return bool(request.get("leader_only")) and not is_leader(state)


def _process_pages(page: Callable[..., PageRequest]) -> dict[str, PageRequest]:
    """Pages that help to find faults in the server."""
    return {
        "PROFILEZ": page(
            "PROFILEZ",
            "ProfilezEventOptions",
            {"name": "string", "debug": "int", "duration": "time.Duration"},
        ),
        "EXPVARZ": page("EXPVARZ", "ExpvarzEventOptions", {}),
        "IPQUEUESZ": page(
            "IPQUEUESZ",
            "IpqueueszEventOptions",
            {"all": "bool", "filter": "string"},
        ),
        "RAFTZ": page("RAFTZ", "RaftzEventOptions", {"account": "string", "group": "string"}),
    }


def _mqtt_pages(page: Callable[..., PageRequest]) -> dict[str, PageRequest]:
    session = {"account": "string", "client_id": "string"}
    listed = {"sessions": "bool", "offset": "int", "limit": "int"}
    return {
        "MQTTZ": page("MQTTZ", "MqttzEventOptions", session | listed),
        "MQTT_DELETE": page("MQTT_DELETE", "MqttDeleteOptions", session),
    }


def _answer(name: str, state: IServerState, request: Mapping[str, Any]) -> Any:
    # Imported here, because most servers never get such a request, and start sooner without it.
    from pubsub.monitor.answers import ANSWERS

    return ANSWERS[name](state, request)
