"""The pages with the options of requests in the system account."""

from __future__ import annotations

from base64 import b64decode
from typing import Any

import pytest

from pubsub.config.options import LeafRemoteOptions, LeafUrl
from pubsub.errors import BadMonitorQuery, ClosedState
from pubsub.monitor import answers
from pubsub.monitor.gatewayz import GatewayzOptions
from pubsub.monitor.requests import page_requests
from tests.monitor.fakes import FakeServer
from tests.support.finished import finished


def request_page(server: FakeServer, page: str, **options: Any) -> Any:
    return finished(page_requests(server)[page].answer(options))


def test_varz_is_answered_and_not_counted(server: FakeServer) -> None:
    assert request_page(server, "VARZ")["server_id"] == "NAB"
    assert server.http_requests == {}


def test_connz_is_sorted_and_paged(busy: FakeServer) -> None:
    page = request_page(busy, "CONNZ", limit=1, offset=1, sort="cid")
    assert [row["cid"] for row in page["connections"]] == [6]
    assert (page["total"], page["limit"], page["offset"]) == (2, 1, 1)
    page = request_page(busy, "CONNZ")
    assert (page["limit"], page["offset"]) == (1024, 0)


def test_healthz_reports_disconnected_hubs_on_request(server: FakeServer) -> None:
    server.leafs.disconnected.append(LeafRemoteOptions((LeafUrl("b"),)))
    page = request_page(server, "HEALTHZ")
    assert [each["condition"] for each in page.pop("warnings")] == ["hub_disconnected"]
    assert page == {"status": "ok", "status_code": 200}
    page = request_page(server, "HEALTHZ", **{"leaf-remotes-connected": True})
    assert (page["status"], page["status_code"]) == ("unavailable", 503)


def test_connz_finds_one_connection_with_its_subscriptions(busy: FakeServer) -> None:
    (row,) = request_page(busy, "CONNZ", cid=5, subscriptions=True, auth=True)["connections"]
    assert [*row["subscriptions_list"]] == ["foo.*", "bar"]
    assert row["authorized_user"] == "ann"
    (row,) = request_page(busy, "CONNZ", cid=5, subscriptions=True, subscriptions_detail=True)[
        "connections"
    ]
    assert [each["subject"] for each in row["subscriptions_list_detail"]] == ["foo.*", "bar"]


@pytest.mark.parametrize(("state", "cids"), [(0, [6]), (1, [5]), (2, [5, 6]), (7, [])])
def test_connz_lists_closed_connections(busy: FakeServer, state: int, cids: list[int]) -> None:
    busy.disconnect(5, ClosedState.CLIENT_CLOSED, busy.time)
    page = request_page(busy, "CONNZ", state=state, acc="$G")
    assert [row["cid"] for row in page["connections"]] == cids


@pytest.mark.parametrize(
    ("options", "text"),
    [
        ({"sort": "nope"}, "invalid sorting option: nope"),
        ({"sort": "stop"}, "sort by stop only valid on closed connections"),
        ({"filter_subject": "a"}, "filter by subject only valid with account filtering"),
    ],
)
def test_connz_refuses_bad_options(busy: FakeServer, options: dict[str, Any], text: str) -> None:
    with pytest.raises(BadMonitorQuery, match=text):
        request_page(busy, "CONNZ", **options)


def test_subsz_lists_and_filters_subscriptions(busy: FakeServer) -> None:
    assert "subscriptions_list" not in request_page(busy, "SUBSZ")
    page = request_page(
        busy, "SUBSZ", subscriptions=True, limit=1, offset=-3, account="$G", test="foo.x"
    )
    assert [row["subject"] for row in page["subscriptions_list"]] == ["foo.*"]
    with pytest.raises(BadMonitorQuery, match="invalid test subject"):
        request_page(busy, "SUBSZ", test="*")


def test_healthz_has_the_status_code_in_its_body(server: FakeServer) -> None:
    assert list(request_page(server, "HEALTHZ").items()) == [("status", "ok"), ("status_code", 200)]
    page = request_page(server, "HEALTHZ", stream="x", details=True)
    assert (page["status"], page["status_code"]) == ("error", 400)
    assert page["errors"][0]["type"] == "BAD_REQUEST"


def test_accountz_lists_accounts_or_shows_one(server: FakeServer) -> None:
    assert request_page(server, "ACCOUNTZ")["accounts"] == ["$G", "$SYS"]
    assert request_page(server, "ACCOUNTZ", account="$G")["account_detail"]["account_name"] == "$G"


def test_gatewayz_reads_the_option_names_of_nats_server(
    server: FakeServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert request_page(server, "GATEWAYZ")["outbound_gateways"] == {}
    monkeypatch.setattr(answers, "gatewayz", lambda state, options: options)
    options = dict.fromkeys(("accounts", "subscriptions", "subscriptions_detail"), True)
    page = request_page(server, "GATEWAYZ", **options, name="B", account_name="X")
    assert page == GatewayzOptions("B", True, "X", True, True)


def test_leafz_and_jsz_are_answered(server: FakeServer) -> None:
    assert request_page(server, "LEAFZ")["leafs"] == []
    assert request_page(server, "JSZ")["disabled"] is True
    with pytest.raises(BadMonitorQuery, match="jetstream not enabled"):
        request_page(server, "JSZ", of_account=True, account="A")


def test_process_is_described_and_missing_subsystems_are_empty(server: FakeServer) -> None:
    assert request_page(server, "EXPVARZ")["memstats"]["Sys"] == 40960
    assert request_page(server, "PROFILEZ")["error"] == "Profile name not specified"
    profile = request_page(server, "PROFILEZ", name="threadcreate", debug=1, duration=5)["profile"]
    assert b"MainThread" in b64decode(profile)
    assert request_page(server, "IPQUEUESZ", all=True) == {}
    assert request_page(server, "RAFTZ", account="$G") == {}
