"""Path and query string in, status code and page out."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import replace
from types import MappingProxyType
from typing import NamedTuple

import pytest
from twisted.internet.task import Clock
from twisted.logger import Logger, formatEvent

from pubsub.connection.rate_limited_log import LINES_PER_PEER, RateLimitedLog
from pubsub.monitor.pages import ANYONE, Caller, Pages, normal_base_path
from tests.monitor.fakes import FakeServer
from tests.support.finished import finished


class Got(NamedTuple):
    """An answer with its body in one piece."""

    code: int
    body: bytes
    content_type: str
    headers: Mapping[str, str] = MappingProxyType({})


def get(pages: Pages, path: str, query: bytes) -> Got:
    answer = finished(pages.answer(path, query))
    return Got(answer.code, b"".join(answer.body), answer.content_type, answer.headers)


@pytest.fixture
def pages(busy: FakeServer) -> Pages:
    return Pages(busy, Clock())


@pytest.mark.parametrize(
    ("path", "key"),
    [
        ("/varz", "config_digest"),
        ("/connz", "connections"),
        ("/subsz", "num_cache"),
        ("/subscriptionsz", "num_cache"),
        ("/gatewayz", "outbound_gateways"),
    ],
)
def test_pages_are_indented_json_for_any_origin(pages: Pages, path: str, key: str) -> None:
    answer = get(pages, path, b"")
    assert (answer.code, answer.content_type) == (200, "application/json")
    assert answer.headers == {"Access-Control-Allow-Origin": "*"}
    assert answer.body.startswith(b'{\n  "server_id": "NAB",\n')
    assert key in json.loads(answer.body)


def test_healthz_is_compact_and_sets_the_status_code(
    pages: Pages, busy: FakeServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    lines: list[str] = []
    log = Logger("pubsub.test", observer=lambda event: lines.append(formatEvent(event)))
    monkeypatch.setattr(Pages, "_log", log)
    assert get(pages, "/healthz", b"").body == b'{"status":"ok"}'
    assert lines == []
    busy.unreachable = "server"
    assert get(pages, "/healthz", b"").code == 500
    assert get(pages, "/healthz", b"details=1").code == 500
    assert get(pages, "/healthz", b"stream=s").code == 400
    assert lines == [
        'Healthcheck failed: "failed to be ready for connections after 1ms: server"',
        "Healthcheck failed: 1 errors",
        r'Healthcheck failed: "\"account\" must not be empty when checking stream health"',
    ]


def test_failed_health_checks_cannot_flood_the_log(
    pages: Pages, busy: FakeServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    lines: list[str] = []
    log = Logger("pubsub.test", observer=lambda event: lines.append(formatEvent(event)))
    for logs in (Pages, RateLimitedLog):
        monkeypatch.setattr(logs, "_log", log)
    for _ in range(100):
        get(pages, "/healthz", b"stream=s")
    assert len(lines) == LINES_PER_PEER
    busy.time += 1
    get(pages, "/healthz", b"stream=s")
    assert lines[LINES_PER_PEER] == "90 lines about health checks were not logged"


def test_requests_are_counted_by_page(pages: Pages, busy: FakeServer) -> None:
    for path, query in (
        ("/", b""), ("/varz", b""), ("/connz", b""), ("/connz", b"limit=x"), ("/subsz", b""),
        ("/subscriptionsz", b"subs=x"), ("/healthz", b""), ("/nope", b""), ("/accountz", b""),
        ("/accountz", b"acc=nobody"), ("/accstatz", b""),
    ):  # fmt: skip
        get(pages, path, query)
    assert busy.http_requests == {
        "/": 1, "/varz": 1, "/connz": 1, "/subsz": 2, "/healthz": 1, "/accountz": 2,
        "/accstatz": 1,
    }  # fmt: skip


def test_varz_counts_its_own_request(pages: Pages) -> None:
    assert json.loads(get(pages, "/varz", b"").body)["http_req_stats"] == {"/varz": 1}


def test_stacks_are_plain_text(pages: Pages) -> None:
    answer = get(pages, "/stacksz", b"")
    assert (answer.code, answer.content_type) == (200, "text/plain; charset=utf-8")
    assert answer.body.startswith(b"thread MainThread:\n")


def test_pages_about_missing_subsystems_are_those_of_an_idle_nats_server(pages: Pages) -> None:
    assert get(pages, "/ipqueuesz", b"all=1&queues=x").body == b"{}"
    assert get(pages, "/ipqueuesz", b"all=x").code == 400
    answer = get(pages, "/raftz", b"acc=A")
    assert (answer.code, answer.body) == (404, b"No Raft nodes registered")


def test_each_variable_of_the_process_has_a_line(pages: Pages) -> None:
    answer = get(pages, "/debug/vars", b"")
    assert answer.content_type == "application/json; charset=utf-8"
    start, arguments, memory, end = answer.body.splitlines()
    assert (start, end) == (b"{", b"}")
    assert arguments.startswith(b'"cmdline":[')
    assert memory.startswith(b'"memstats":{')
    assert json.loads(answer.body).keys() == {"cmdline", "memstats"}


@pytest.mark.parametrize(
    "path", ["/nope", "/varz/", "/VARZ", "/connz/x", "//nope", "", "/debug", "/%2e"]
)
def test_unknown_path_is_not_found(pages: Pages, path: str) -> None:
    assert get(pages, path, b"") == Got(
        404, b"404 page not found\n", "text/plain; charset=utf-8",
        {"X-Content-Type-Options": "nosniff"},
    )  # fmt: skip


def test_jsz_is_served_and_counted(pages: Pages, busy: FakeServer) -> None:
    assert json.loads(get(pages, "/jsz", b"").body)["disabled"] is True
    answer = get(pages, "/jsz", b"leader-only=1")
    assert (answer.code, answer.body) == (400, b"filtered response: not leader")
    assert busy.http_requests == {"/jsz": 2}


def test_metrics_are_served_and_counted(pages: Pages, busy: FakeServer) -> None:
    answer = get(pages, "/metrics", b"")
    pages.stop()
    assert (answer.code, answer.content_type) == (200, "text/plain; version=0.0.4; charset=utf-8")
    assert b'\ngnatsd_varz_connections{server_id="edge"} 2\n' in answer.body
    assert busy.http_requests == {"/metrics": 1}


def test_first_requests_for_metrics_share_the_measurements(busy: FakeServer) -> None:
    clock = Clock()
    pages = Pages(busy, clock)
    both = [pages.answer("/metrics", b"") for _ in range(2)]
    for work in both:
        next(work)
    assert [finished(work).code for work in both] == [200, 200]
    assert len(clock.getDelayedCalls()) == 1
    pages.stop()
    assert clock.getDelayedCalls() == []


#: the parameters of each page that have a type
TYPED = {
    "/connz": "auth:boolean subs:boolean offset:int limit:int cid:uint64",
    "/routez": "subs:boolean",
    "/gatewayz": "subs:boolean accs:boolean",
    "/leafz": "subs:boolean",
    "/subsz": "subs:boolean offset:int limit:int",
    "/accstatz": "unused:boolean",
    "/jsz": "accounts:boolean streams:boolean consumers:boolean direct-consumers:boolean"
    " config:boolean offset:int limit:int leader-only:boolean raft:boolean"
    " stream-leader-only:boolean",
    "/healthz": "js-enabled:boolean js-enabled-only:boolean js-server-only:boolean"
    " js-meta-only:boolean leaf-remotes-connected:boolean details:boolean",
}


@pytest.mark.parametrize("path", TYPED)
def test_each_typed_parameter_is_read_and_checked(pages: Pages, path: str) -> None:
    """A parameter that is not read would not be refused."""
    for parameter in TYPED[path].split():
        name, kind = parameter.split(":")
        answer = get(pages, path, f"{name}=x".encode())
        assert answer.code == 400, parameter
        assert answer.body.startswith(f"Error decoding {kind} for '{name}': ".encode())


def test_accountz_and_accstatz_are_served(pages: Pages) -> None:
    shown = json.loads(get(pages, "/accountz", b"acc=$SYS").body)
    assert shown["account_detail"]["account_name"] == "$SYS"
    assert get(pages, "/accountz", b"acc=zz").body == b"Account zz does not exist"
    assert json.loads(get(pages, "/accstatz", b"").body)["account_statz"][0]["acc"] == "$G"


def test_bad_parameter_is_answered_with_the_reason(pages: Pages) -> None:
    answer = get(pages, "/connz", b"sort=foo")
    assert answer == Got(400, b"invalid sorting option: foo", "text/plain; charset=utf-8")
    assert get(pages, "/connz", b"sort=%ff").code == 400


def test_index_is_html_that_may_not_load_anything(pages: Pages) -> None:
    answer = get(pages, "/", b"")
    assert (answer.code, answer.content_type) == (200, "text/html; charset=utf-8")
    assert answer.headers["Content-Security-Policy"].startswith("default-src 'none'")
    assert b"edge" in answer.body
    assert b"nats-server 2.15.3" in answer.body


@pytest.mark.parametrize("base", ["/nats", "nats", "/nats/", "//nats"])
def test_http_base_path_is_the_prefix_of_all_paths(busy: FakeServer, base: str) -> None:
    pages = Pages(busy, Clock(), base)
    assert get(pages, "/nats/varz", b"").code == 200
    assert get(pages, "/nats", b"").content_type.startswith("text/html")
    assert get(pages, "/varz", b"").code == 404
    assert get(pages, "/", b"").code == 404
    assert busy.http_requests == {"/varz": 1, "/": 1}


def test_http_base_path_is_normalized() -> None:
    assert [normal_base_path(path) for path in ("", "/", "a", "/a/", "//a//b/.")] == [
        "/", "/", "/a", "/a", "/a/b",
    ]  # fmt: skip


def test_callback_parameter_is_ignored(pages: Pages) -> None:
    """nats-server 2.15 has no JSONP."""
    answer = get(pages, "/healthz", b"callback=done")
    assert (answer.body, answer.content_type) == (b'{"status":"ok"}', "application/json")


def test_browsers_get_the_dashboard_and_programs_the_list_of_pages(
    pages: Pages, busy: FakeServer
) -> None:
    def title(query: bytes, accept: str) -> bytes:
        html = b"".join(finished(pages.answer("/", query, Caller(accept))).body)
        return html[html.index(b"<title>") : html.index(b"</title>")]

    browser = "text/html,application/xhtml+xml"
    assert title(b"", browser) == "<title>edge – NATS".encode()
    assert title(b"", "*/*") == title(b"plain", browser) == "<title>edge – NATS monitoring".encode()
    assert busy.http_requests == {"/": 3}


def test_files_of_the_dashboard_are_below_the_base_path(busy: FakeServer) -> None:
    pages = Pages(busy, Clock(), "/nats")
    assert get(pages, "/nats/dashboard/main.js", b"").code == 200
    assert get(pages, "/dashboard/main.js", b"").code == 404
    assert get(pages, "/nats/dashboard/events", b"offset=x&table=connections").code == 400
    pages.stop()


def test_only_operators_see_the_page_for_debugging(busy: FakeServer) -> None:
    pages = Pages(busy, busy.clock, "/nats")

    def code(caller: Caller, query: bytes = b"") -> int:
        return finished(pages.answer("/nats/debug", query, caller)).code

    operator = Caller(operator=True)
    assert code(operator) == 404
    busy.options = replace(busy.options, http_debug=True)
    assert [code(operator), code(operator, b"cpu=x"), code(Caller()), code(ANYONE)] == [
        200, 400, 403, 403,
    ]  # fmt: skip


def test_only_operators_may_change_the_server(pages: Pages, busy: FakeServer) -> None:
    operator = Caller(operator=True)
    answers = [
        finished(pages.operate(path, b"cid=x", caller)).code
        for path, caller in (
            ("/dashboard/lame-duck", ANYONE), ("/varz", operator), ("/dashboard/kick", operator),
        )
    ]  # fmt: skip
    assert answers == [403, 405, 400]
    assert not busy.control.lame_duck
    pages.disconnect_viewers()
    assert finished(pages.operate("/dashboard/lame-duck", b"", operator)).code == 200
    pages.disconnect_viewers()
    assert busy.control.lame_duck
