"""Requests about the server: the selection of servers, and the format of the answers."""

from __future__ import annotations

import gzip
import json
from collections.abc import Callable, Mapping
from types import SimpleNamespace
from typing import Any

import pytest

from pubsub.errors import BadMonitorQuery, ClosedState, PubSubError
from pubsub.system.requests import ServerRequests, SkipRequest, ZRequests
from pubsub.system.statsz import Statsz
from pubsub.wire.headers import build_headers
from tests.conftest import LoggedFailures
from tests.system.fakes import FakeClient, FakePage, FakeServer, Listener

BROKEN = "internal server error"


class Case:
    """A server with requests, and a requester."""

    def __init__(self, answer: Callable[[Mapping[str, Any]], Any] = dict) -> None:
        self.server = FakeServer()
        self.reloads: list[None] = []
        self.refuse_reload = ""
        context: Any = SimpleNamespace(
            options=self.server.options, registry=self.server.registry,
            info=SimpleNamespace(info=self.server.info),
        )  # fmt: skip
        self.context = context
        bus = self.server.bus()
        self.listener = Listener.on(self.server, "$SYS.SERVER.*.STATSZ")
        requests = ServerRequests(
            ZRequests(bus, self.context),
            Statsz(bus, self.server, self.server.figures()),
            {"CONNZ": FakePage(answer)},
            self.reload,
            self.server,
        )
        requests.start()
        self.requester = Listener(self.server.internal_client("SYS"), clock=self.server.clock)
        self.own = f"$SYS.REQ.SERVER.{self.server.server_id}"

    def reload(self) -> None:
        if self.refuse_reload:
            raise PubSubError(self.refuse_reload)
        self.reloads.append(None)

    def error(self, subject: str, payload: bytes = b"") -> Any:
        (answer,) = self.requester.request(subject, payload)
        shows = subject.endswith("CONNZ") and answer["error"]["code"] == 500
        nothing = ["data"] if shows and answer["error"]["description"] != BROKEN else []
        assert list(answer) == ["server", *nothing, "error"]
        return answer["error"]


def test_page_is_answered_on_the_common_and_the_own_subject() -> None:
    case = Case()
    for subject in ("$SYS.REQ.SERVER.PING.CONNZ", f"{case.own}.CONNZ"):
        (answer,) = case.requester.request(subject, b'{"limit": 3}')
        assert list(answer) == ["server", "data"]
        assert answer["server"]["id"] == case.server.server_id
        assert answer["data"] == {"limit": 3}
    assert case.requester.request("$SYS.REQ.SERVER.NOTHER.CONNZ") == []


def test_requests_with_filters_for_other_servers_are_not_answered() -> None:
    case = Case()
    subject = "$SYS.REQ.SERVER.PING.CONNZ"
    assert case.requester.request(subject, b'{"server_name": "other"}') == []
    assert (
        len(
            case.requester.request(
                subject, b'{"server_name": "dg", "host": "127", "tags": ["RACK:1"]}'
            )
        )
        == 1
    )


def test_invalid_options_are_a_bad_request() -> None:
    case = Case()
    error = case.error("$SYS.REQ.SERVER.PING.CONNZ", b'{"limit": "x"}')
    assert error == {
        "code": 400,
        "description": "json: cannot unmarshal string into Go struct field"
        " ConnzEventOptions.limit of type int",
    }


def test_error_of_a_page_is_returned() -> None:
    def refuse(request: Mapping[str, Any]) -> Any:
        raise BadMonitorQuery("invalid sorting option: x")

    case = Case(refuse)
    assert case.error("$SYS.REQ.SERVER.PING.CONNZ") == {
        "code": 500, "description": "invalid sorting option: x"
    }  # fmt: skip


def test_exception_in_a_page_is_logged_and_not_shown(logged_failures: LoggedFailures) -> None:
    def broken(request: Mapping[str, Any]) -> Any:
        raise KeyError("secret")

    case = Case(broken)
    assert case.error("$SYS.REQ.SERVER.PING.CONNZ")["description"] == BROKEN
    assert len(logged_failures.flush(KeyError)) == 1


def test_page_may_skip_the_answer() -> None:
    def skip(request: Mapping[str, Any]) -> Any:
        raise SkipRequest

    assert Case(skip).requester.request("$SYS.REQ.SERVER.PING.CONNZ") == []


def test_options_may_address_another_server() -> None:
    case = Case()
    assert case.requester.request("$SYS.REQ.SERVER.PING.CONNZ", b'{"limit": 99}') == []
    assert len(case.requester.request("$SYS.REQ.SERVER.PING.CONNZ", b'{"limit": 98}')) == 1


def test_requests_without_a_reply_subject_are_ignored() -> None:
    request: list[Any] = []
    case = Case(request.append)
    for name in ("CONNZ", "IDZ"):
        case.requester.client.publish(f"$SYS.REQ.SERVER.PING.{name}".encode(), b"")
    case.requester.client.publish(f"{case.own}.RELOAD".encode(), b"")
    assert request == case.reloads == []


@pytest.mark.parametrize(
    ("accepted", "encoding"),
    [
        (b"gzip", b"gzip"),
        (b"Deflate, GZIP", b"gzip"),
        (b"snappy, gzip", b"gzip"),
        (b"snappy", b"identity"),
        (b"br", b"identity"),
    ],
)
def test_answers_are_compressed_on_request(accepted: bytes, encoding: bytes) -> None:
    case = Case()
    headers = build_headers([(b"Accept-Encoding", accepted)])
    (answer,) = case.requester.request_raw("$SYS.REQ.SERVER.PING.CONNZ", b'{"limit":1}', headers)
    assert answer.headers == build_headers([(b"Content-Encoding", encoding)])
    payload = gzip.decompress(answer.payload) if encoding == b"gzip" else answer.payload
    assert json.loads(payload)["data"] == {"limit": 1}


def test_other_headers_do_not_compress_the_answer() -> None:
    case = Case()
    (answer,) = case.requester.request_raw(
        "$SYS.REQ.SERVER.PING.CONNZ", b"", build_headers([(b"X", b"gzip")])
    )
    assert answer.headers == b""


def test_idz_returns_name_host_and_id() -> None:
    case = Case()
    assert case.requester.request("$SYS.REQ.SERVER.PING.IDZ", b'{"server_name": "other"}') == [
        {"name": "edge", "host": "127.0.0.1", "id": case.server.server_id}
    ]


def test_statsz_has_an_envelope_of_its_own() -> None:
    case = Case()
    for subject in ("$SYS.REQ.SERVER.PING", "$SYS.REQ.SERVER.PING.STATSZ", f"{case.own}.STATSZ"):
        (answer,) = case.requester.request(subject)
        assert list(answer) == ["server", "statsz"]
        assert case.requester.request(subject, b'{"server_name": "other"}') == []
    assert case.listener.take() == []


def test_statsz_without_a_reply_subject_is_published_to_all() -> None:
    case = Case()
    case.requester.client.publish(b"$SYS.REQ.SERVER.PING.STATSZ", b"")
    assert len(case.listener.take()) == 1
    case.requester.client.publish(b"$SYS.REQ.SERVER.PING.STATSZ", b"[")
    assert case.listener.take() == []


def test_statsz_with_invalid_options_is_a_bad_request() -> None:
    assert Case().error("$SYS.REQ.SERVER.PING.STATSZ", b"[]")["code"] == 400


def test_reload_request_reloads_the_configuration() -> None:
    case = Case()
    (answer,) = case.requester.request(f"{case.own}.RELOAD")
    assert list(answer) == ["server"]
    assert case.reloads == [None]
    case.refuse_reload = "port: cannot change"
    assert case.error(f"{case.own}.RELOAD") == {"code": 500, "description": "port: cannot change"}


def test_kick_request_closes_a_client() -> None:
    case = Case()
    client: Any = FakeClient(7, "A")
    case.server.registry.open[7] = client
    (answer,) = case.requester.request(f"{case.own}.KICK", b'{"cid": 7}')
    assert list(answer) == ["server"]
    assert client.closed_state is ClosedState.KICKED
    for payload in (b"", b'{"cid": 99}'):
        error = case.error(f"{case.own}.KICK", payload)
        assert error == {"code": 500, "description": "no such client or leafnode id"}
    assert case.error(f"{case.own}.KICK", b"xx")["code"] == 400


def test_ldm_request_sends_lame_duck_info_to_one_client() -> None:
    case = Case()
    client: Any = FakeClient(7, "A")
    case.server.registry.open[7] = client
    case.requester.request(f"{case.own}.LDM", b'{"cid": 7}')
    assert client.lame_duck_infos == [True]
    client.understands = False
    assert (
        "does not support Lame Duck Mode"
        in case.error(f"{case.own}.LDM", b'{"cid": 7}')["description"]
    )
    assert case.error(f"{case.own}.LDM", b'{"cid": 99}')["description"] == "no such client id"
