"""The monitoring port: HTTP requests in, HTTP responses out."""

from __future__ import annotations

import json
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest
from twisted.internet.defer import Deferred, succeed
from twisted.internet.error import ConnectionDone
from twisted.internet.task import Clock
from twisted.logger import Logger, capturedLogs, formatEvent
from twisted.python.failure import Failure
from twisted.web.http_headers import _nameEncoder

from pubsub.monitor import pages
from pubsub.monitor.pages import Caller
from pubsub.monitor.server import MonitorSite, monitor_site
from tests.monitor.browsing import Browser
from tests.monitor.fakes import FakeServer, sub


@pytest.fixture
def clock() -> Clock:
    return Clock()


@pytest.fixture
def site(busy: FakeServer, clock: Clock) -> MonitorSite:
    return monitor_site(busy, clock)


@pytest.fixture
def browser(site: MonitorSite) -> Browser:
    return Browser(site)


def test_a_long_header_name_is_not_kept(browser: Browser) -> None:
    assert browser.send(b"GET /varz HTTP/1.1\r\n%b: 1\r\n\r\n" % (b"x" * 9000))[0] == 200
    assert b"x" * 9000 not in _nameEncoder._canonicalHeaderCache


@pytest.mark.parametrize("step", [0, 1, 7])
def test_response_has_content_length_and_no_server_header(browser: Browser, step: int) -> None:
    code, headers, body = browser.send(b"GET /connz?cid=5 HTTP/1.1\r\nHost: x\r\n\r\n", step)
    assert code == 200
    assert headers["content-type"] == "application/json"
    assert headers["content-length"] == str(len(body))
    assert headers["access-control-allow-origin"] == "*"
    assert "server" not in headers
    assert json.loads(body)["connections"][0]["cid"] == 5


def test_connection_serves_several_requests(browser: Browser) -> None:
    for _ in range(3):
        assert browser.send(b"GET /healthz HTTP/1.1\r\nHost: x\r\n\r\n")[2] == b'{"status":"ok"}'
    assert not browser.transport.disconnecting


def test_head_returns_headers_without_a_body(browser: Browser) -> None:
    code, headers, body = browser.send(b"HEAD /healthz HTTP/1.1\r\nHost: x\r\n\r\n")
    assert (code, headers["content-length"], body) == (200, "15", b"")


def test_escapes_in_the_path_are_decoded(browser: Browser) -> None:
    assert browser.send(b"GET /%76arz HTTP/1.1\r\nHost: x\r\n\r\n")[0] == 200
    assert browser.send(b"GET /%ff HTTP/1.1\r\nHost: x\r\n\r\n")[0] == 404


def test_post_needs_a_header_that_other_sites_cannot_send(
    busy: FakeServer, clock: Clock, site: MonitorSite
) -> None:
    class Users:
        async def identify(self, request: object) -> Caller | None:
            return Caller(operator=True)

    site.users = Users()  # type: ignore[assignment]
    browser = Browser(site)
    request = b"POST /dashboard/lame-duck HTTP/1.1\r\nHost: x\r\nContent-Length: 0\r\n%s\r\n"
    assert browser.send(request % b"Origin: http://evil\r\n")[0] == 405
    assert not busy.control.lame_duck
    browser.protocol.dataReceived(request % b"X-Requested-With: dashboard\r\n")
    while not browser.transport.value():
        clock.advance(0)
    assert browser.transport.value().startswith(b"HTTP/1.1 200 ")
    assert busy.control.lame_duck


@pytest.mark.parametrize(
    "line", [b"OPTIONS /", b"OPTIONS *", b"OPTIONS /healthz", b"get /healthz", b"POST /healthz"]
)
def test_health_checks_of_load_balancers_may_use_any_method(browser: Browser, line: bytes) -> None:
    code, headers, _ = browser.send(line + b" HTTP/1.0\r\n\r\n")
    assert code == 200
    # With this header, a preflight would let other sites send the dashboard's actions.
    assert "access-control-allow-headers" not in headers


@pytest.mark.parametrize("method", [b"POST", b"PUT", b"DELETE", b"OPTIONS", b"BREW"])
def test_the_dashboard_allows_no_other_methods(browser: Browser, method: bytes) -> None:
    request = method + b" /dashboard/login HTTP/1.1\r\nHost: x\r\nContent-Length: 3\r\n\r\nabc"
    code, headers, _ = browser.send(request)
    assert (code, headers["allow"]) == (405, "get, head")
    assert "server" not in headers


def test_request_body_is_ignored_and_a_large_one_closes_the_connection(browser: Browser) -> None:
    head = b"GET /healthz HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n"
    assert browser.send(head % 1000 + b"x" * 1000)[0] == 200
    browser.protocol.dataReceived(head % 100_000_000)
    for _ in range(3):
        browser.protocol.dataReceived(b"x" * 60_000)
    assert browser.transport.disconnecting
    assert browser.transport.value() == b""


def test_headers_above_the_limit_close_the_connection(browser: Browser) -> None:
    browser.protocol.dataReceived(b"GET / HTTP/1.1\r\n" + b"X-Y: " + b"z" * 20_000)
    assert browser.transport.disconnecting


def test_idle_connection_is_closed_silently(browser: Browser, clock: Clock) -> None:
    with capturedLogs() as events:
        clock.advance(76)
    assert (browser.transport.disconnecting, events) == (True, [])


def test_requests_are_logged_at_debug_level(
    browser: Browser, monkeypatch: pytest.MonkeyPatch
) -> None:
    events: list[Any] = []
    monkeypatch.setattr(MonitorSite, "_log", Logger("pubsub.test", observer=events.append))
    browser.send(b"GET /varz?x=1 HTTP/1.1\r\nHost: x\r\n\r\n")
    assert [(event["log_level"].name, formatEvent(event)) for event in events] == [
        ("debug", "monitoring: 192.168.1.1:54321 GET /varz?x=1 200")
    ]


def test_internal_error_is_answered_without_details(
    browser: Browser, monkeypatch: pytest.MonkeyPatch, logged_failures: Any
) -> None:
    def fail(*arguments: object) -> None:
        raise ZeroDivisionError("a secret")

    monkeypatch.setattr(pages, "varz", fail)
    code, headers, body = browser.send(b"GET /varz HTTP/1.1\r\nHost: x\r\n\r\n")
    assert (code, body) == (500, b"Internal Server Error\n")
    assert "server" not in headers
    assert len(logged_failures.flush(ZeroDivisionError)) == 1


def test_idle_site_has_no_timers(site: MonitorSite, clock: Clock) -> None:
    site.doStart()
    assert clock.getDelayedCalls() == []
    site.doStop()


def test_http_base_path_applies(busy: FakeServer, clock: Clock) -> None:
    busy.options = replace(busy.options, http_base_path="/nats")
    browser = Browser(monitor_site(busy, clock))
    assert browser.send(b"GET /nats/varz HTTP/1.1\r\nHost: x\r\n\r\n")[0] == 200


def test_long_page_is_made_in_steps_and_written_as_the_browser_reads(
    busy: FakeServer, browser: Browser
) -> None:
    busy.connect(7, *(sub(7, b"%d" % number, b"s.%d" % number) for number in range(10_000)))
    request = b"GET /connz?cid=7&subs=detail HTTP/1.1\r\nHost: x\r\n\r\n"
    (row,) = json.loads(browser.send(request)[2])["connections"]
    assert [each["sid"] for each in row["subscriptions_list_detail"][-2:]] == ["9998", "9999"]
    write, channel = browser.transport.write, browser.transport.producer

    def write_and_pause(data: bytes) -> None:
        write(data)
        channel.pauseProducing()

    browser.transport.write = write_and_pause  # type: ignore[method-assign]
    browser.protocol.dataReceived(request)
    browser.clock.advance(0)
    assert len(browser.transport.value()) < 100_000
    while b'"9999"' not in browser.transport.value():
        channel.resumeProducing()
    assert len(browser.transport.value()) > 1_000_000


def test_page_is_not_made_for_a_browser_that_hangs_up(site: MonitorSite, clock: Clock) -> None:
    browser = Browser(site)
    browser.protocol.dataReceived(b"GET /varz HTTP/1.1\r\nHost: x\r\n\r\n")
    browser.protocol.connectionLost(Failure(ConnectionDone()))
    assert clock.getDelayedCalls() == []


def test_events_are_sent_while_the_browser_reads(busy: FakeServer) -> None:
    browser = Browser(monitor_site(busy, busy.clock))
    request = b"GET /dashboard/events HTTP/1.1\r\nHost: x\r\n\r\n"
    browser.protocol.dataReceived(request)
    received = b""
    while b"event: table" not in received:
        browser.clock.advance(0)
        received = browser.transport.value()
    head, _, body = received.partition(b"\r\n\r\n")
    assert b"Transfer-Encoding: chunked" in head
    assert b"Content-Length" not in head
    assert b"event: samples\n" in body
    browser.transport.clear()
    browser.clock.pump([0.2] * 6)
    assert b"event: samples\n" in browser.transport.value()
    browser.protocol.connectionLost(Failure(ConnectionDone()))
    browser.clock.advance(10)
    assert browser.clock.getDelayedCalls() == []


def test_head_request_for_events_ends(busy: FakeServer) -> None:
    browser = Browser(monitor_site(busy, busy.clock))
    browser.protocol.dataReceived(b"HEAD /dashboard/events HTTP/1.1\r\nHost: x\r\n\r\n")
    while not browser.transport.value():
        browser.clock.advance(0)
    # that of the idle connection
    (timer,) = browser.clock.getDelayedCalls()
    assert timer.getTime() == 75


@pytest.mark.parametrize(
    ("during", "now", "code"),
    [
        ("the check of the password", Caller(), 200),
        ("the check of the password", None, 401),
        ("the work on the page", Caller(operator=True), 200),
        ("the work on the page", Caller(), 401),
        ("the work on the page", None, 401),
    ],
)
def test_new_users_apply_to_a_request_in_progress(
    site: MonitorSite, browser: Browser, during: str, now: Caller | None, code: int
) -> None:
    """An operator is removed, or gets ``read_only``."""
    checked: Deferred[Caller] = Deferred()
    old: Any = SimpleNamespace(identify=lambda request: checked)
    new: Any = SimpleNamespace(identify=lambda request: succeed(now))
    site.users = old
    browser.protocol.dataReceived(b"GET /varz HTTP/1.1\r\nHost: x\r\n\r\n")
    if during == "the check of the password":
        site.users = new
    checked.callback(Caller(operator=True))
    site.users = new
    browser.clock.advance(0)
    assert browser.transport.value().startswith(b"HTTP/1.1 %d " % code)


def test_viewer_that_leaves_a_stopped_site_starts_no_timer(busy: FakeServer) -> None:
    site = monitor_site(busy, busy.clock)
    browser = Browser(site)
    browser.protocol.dataReceived(b"GET /dashboard/events HTTP/1.1\r\nHost: x\r\n\r\n")
    while b"event: table" not in browser.transport.value():
        browser.clock.advance(0)
    site.stopFactory()
    browser.protocol.connectionLost(Failure(ConnectionDone()))
    assert browser.clock.getDelayedCalls() == []
