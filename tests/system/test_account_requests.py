"""Requests about accounts and users."""

from __future__ import annotations

import json
from collections.abc import Mapping
from types import SimpleNamespace
from typing import Any

import pytest
from twisted.internet.task import deferLater
from twisted.logger import capturedLogs

from pubsub.interfaces import Identity, Permissions
from pubsub.system.account_requests import AccountRequests
from pubsub.system.events import SystemEvents
from pubsub.system.requests import ZRequests
from pubsub.values.accounts import AccountOptions
from pubsub.wire.headers import build_headers
from tests.system.fakes import NOW, FakeClient, FakePage, FakeServer, Listener


class Case:
    """A server with accounts A, $G and SYS, and a requester in SYS."""

    def __init__(self, **replaced: FakePage) -> None:
        self.server = FakeServer()
        self.server.accounts.clients = {"A": 2}
        context: Any = SimpleNamespace(
            options=self.server.options, registry=self.server.registry,
            info=SimpleNamespace(info=self.server.info),
        )  # fmt: skip
        bus, figures = self.server.bus(), self.server.figures()
        names = ("SUBSZ", "CONNZ", "LEAFZ", "JSZ")
        pages = {name: FakePage() for name in names} | replaced
        pages["ACCOUNTZ"] = FakePage(lambda request: {"account_detail": dict(request)})
        events = SystemEvents(bus, figures)
        AccountRequests(ZRequests(bus, context), events, figures, pages, self.server).start()
        self.requester = Listener(self.server.internal_client("SYS"), clock=self.server.clock)

    def data(self, subject: str, payload: bytes = b"", headers: bytes = b"") -> Any:
        (answer,) = self.requester.request(subject, payload, headers)
        assert list(answer) == ["server", "data"]
        return answer["data"]

    def user_info(self, info: Mapping[str, Any]) -> Any:
        headers = build_headers([(b"Nats-Request-Info", json.dumps(info).encode())])
        return self.data("$SYS.REQ.USER.A.INFO", b"", headers)

    def join(self, client: FakeClient) -> None:
        self.server.registry.open[client.cid] = client  # type: ignore[assignment]


@pytest.mark.parametrize(
    ("name", "options"),
    [
        ("SUBSZ", {"limit": 2, "subscriptions": True, "account": "A"}),
        ("CONNZ", {"limit": 2, "acc": "A"}),
        ("LEAFZ", {"limit": 2, "account": "A"}),
        ("JSZ", {"limit": 2, "of_account": True, "account": "A"}),
    ],
)
def test_pages_are_limited_to_the_account_in_the_subject(
    name: str, options: dict[str, Any]
) -> None:
    """Regardless of the options in the request."""
    payload = b'{"limit": 2, "acc": "other"}'
    assert Case().data(f"$SYS.REQ.ACCOUNT.A.{name}", payload) == options


def test_info_names_the_account() -> None:
    assert Case().data("$SYS.REQ.ACCOUNT.A.INFO") == {"account": "A"}


def test_statz_returns_the_figures_of_the_account() -> None:
    case = Case()
    data = case.data("$SYS.REQ.ACCOUNT.A.STATZ")
    assert list(data) == ["server_id", "now", "account_statz"]
    assert [row["acc"] for row in data["account_statz"]] == ["A"]


def test_request_for_an_account_without_clients_is_not_answered() -> None:
    case = Case()
    assert case.requester.request("$SYS.REQ.ACCOUNT.SYS.STATZ") == []
    assert case.requester.request("$SYS.REQ.ACCOUNT.nobody.STATZ") == []
    assert case.requester.request("$SYS.REQ.ACCOUNT.SYS.CONNS") == []
    unused = case.data("$SYS.REQ.ACCOUNT.SYS.STATZ", b'{"include_unused": true}')
    assert [row["acc"] for row in unused["account_statz"]] == ["SYS"]


def test_statz_of_all_accounts_may_include_unused_ones() -> None:
    case = Case()
    data = case.data("$SYS.REQ.ACCOUNT.PING.STATZ", b'{"include_unused": true}')
    assert [row["acc"] for row in data["account_statz"]] == ["$G", "A", "SYS"]
    data = case.data("$SYS.REQ.ACCOUNT.PING.STATZ", b'{"accounts": ["A", "SYS"]}')
    assert [row["acc"] for row in data["account_statz"]] == ["A"]
    case.server.accounts.clients.clear()
    assert case.requester.request("$SYS.REQ.ACCOUNT.PING.STATZ") == []


def test_conns_is_answered_without_an_envelope() -> None:
    case = Case()
    (event,) = case.requester.request("$SYS.REQ.ACCOUNT.A.CONNS", b'{"acc": "A"}')
    assert event["type"] == "io.nats.server.advisory.v1.account_connections"
    assert event["conns"] == 2
    assert len(case.requester.request("$SYS.REQ.ACCOUNT.A.CONNS")) == 1
    for payload in (b'{"acc": "B"}', b"[", b"[]"):
        assert case.requester.request("$SYS.REQ.ACCOUNT.A.CONNS", payload) == []
    case.requester.client.publish(b"$SYS.REQ.ACCOUNT.A.CONNS", b"")


def subscribed() -> Case:
    """Two clients of A, 1 and 2, and the server itself are subscribed to foo.bar."""
    case = Case()
    for cid, queue in ((1, b"g"), (2, b""), (3, b"")):
        client = FakeClient(cid, "A")
        if cid != 3:
            case.join(client)
        link = case.server.internal_client("A").link
        link.subscribe(b"foo.bar", queue, b"1")
        link.cid = cid
    return case


def test_nsubs_counts_subscribers() -> None:
    """Except those of the server itself."""
    case = subscribed()
    subject = "$SYS.REQ.ACCOUNT.NSUBS"
    assert case.requester.request(subject, b'{"acc": "A", "subject": "foo.bar"}') == [2]
    assert case.requester.request(subject, b'{"acc": "A", "subject": "foo.*"}') == [2]
    assert case.requester.request(subject, b'{"acc": "A", "subject": "foo"}') == [0]
    assert case.requester.request(
        subject, b'{"acc": "A", "subject": "foo.bar", "queue": "Zw=="}'
    ) == [1]


@pytest.mark.parametrize(
    "payload",
    [
        b"", b"[]", b'{"acc": 1}', b'{"acc": "B", "subject": "foo"}',
        b'{"acc": "A", "subject": "x", "queue": "?"}', b'{"acc": "A", "subject": "x", "queue": []}',
    ],
)  # fmt: skip
def test_invalid_nsubs_requests_are_not_answered(payload: bytes) -> None:
    assert subscribed().requester.request("$SYS.REQ.ACCOUNT.NSUBS", payload) == []


def test_subscribers_are_counted_in_the_account_of_the_requester() -> None:
    """Of the system account in a request without that information."""
    case = subscribed()
    info = build_headers([(b"Nats-Request-Info", b'{"acc": "A"}')])
    subject = "$SYS.DEBUG.SUBSCRIBERS"
    assert case.requester.request(subject, b"foo.bar", info) == [2]
    assert case.requester.request(subject, b" foo.> g ", info) == [1]
    assert case.requester.request(subject, b"", info) == [0]
    assert case.requester.request(subject, b"foo.bar") == [0]
    assert case.requester.request(subject, b"a" * 5000, info) == []
    broken = build_headers([(b"Nats-Request-Info", b"[")])
    assert case.requester.request(subject, b"foo.bar", broken) == []


def test_user_info_returns_user_permissions_and_expiry() -> None:
    case = Case()
    identity = Identity(
        user="ann", account="A", expires=NOW + 10.5, permissions=Permissions(publish_allow=("x",))
    )
    case.join(FakeClient(7, "A", identity))
    assert list(
        case.user_info({"acc": "A", "user": "ann", "id": 7, "name_tag": "Ann"}).items()
    ) == [
        ("user", "ann"),
        ("account", "A"),
        ("account_name", "A"),
        ("user_name", "Ann"),
        ("permissions", {"publish": {"allow": ["x"]}, "subscribe": {}}),
        ("expires", 10_000_000_000),
    ]


def test_user_info_leaves_out_missing_permissions_and_expiry() -> None:
    case = Case()
    case.join(FakeClient(7, "A"))
    assert case.user_info({"acc": "A", "user": "ann", "id": 7}) == {
        "user": "ann", "account": "A", "account_name": "A"
    }  # fmt: skip


def test_user_info_includes_default_permissions_of_the_account() -> None:
    case = Case()
    client = FakeClient(7, "A")
    default = Permissions(subscribe_deny=("x",))
    client.context.accounts.update(AccountOptions("A", default_permissions=default))
    case.join(client)
    info = case.user_info({"acc": "A", "id": 7})
    assert info["permissions"] == {"publish": {}, "subscribe": {"deny": ["x"]}}


@pytest.mark.parametrize(
    "info",
    [
        {"acc": "SYS", "id": 7, "user": "eve"},
        {"acc": "A", "id": 99, "user": "eve"},
        {"acc": "A", "id": [7], "user": {"name": "eve"}},
        {"acc": ["A"], "id": 7},
        {},
    ],
)
def test_user_info_does_not_show_permissions_of_others(info: dict[str, Any]) -> None:
    """Users of the system account can write the header themselves."""
    case = Case()
    case.join(FakeClient(7, "A", Identity(account="A", permissions=Permissions())))
    assert "permissions" not in case.user_info(info)


def test_user_info_without_a_valid_requester_is_a_bad_request() -> None:
    case = Case()
    broken = build_headers([(b"Nats-Request-Info", b"{")])
    (answer,) = case.requester.request("$SYS.REQ.USER.A.INFO", b"", broken)
    assert answer["error"] == {"code": 400}
    assert case.data("$SYS.REQ.USER.A.INFO") == {"user": "", "account": ""}
    case.requester.client.publish(b"$SYS.REQ.USER.A.INFO", b"")


@pytest.mark.parametrize("flooded", ["A", "unknown{}"])
def test_flood_of_requests_is_refused_and_delays_no_other_account(flooded: str) -> None:
    def slow(request: Mapping[str, Any]) -> Any:
        if request["acc"] != "$G":
            yield deferLater(case.server.clock, 5)
        return "page"

    case = Case(CONNZ=FakePage(slow))
    answers = Listener.on(case.server, "flood")
    with capturedLogs() as events:
        for _ in range(5):
            for number in range(20):
                subject = f"$SYS.REQ.ACCOUNT.{flooded.format(number)}.CONNZ"
                case.requester.client.publish(subject.encode(), b"", b"flood")
            assert case.data("$SYS.REQ.ACCOUNT.$G.CONNZ") == "page"
            assert case.data("$SYS.REQ.ACCOUNT.A.INFO")
            case.server.clock.advance(1)
    codes = [answer.get("error", {}).get("code", 200) for _, answer in answers.take()]
    assert sorted(codes) == [200] * 8 + [429] * 92
    assert ["refuses requests on $SYS.REQ.ACCOUNT." in each["text"] for each in events] == [True]
