"""What the page says is true, and leads somewhere: in a real browser, on three servers."""

import os
import signal
import socket
from contextlib import ExitStack, closing

import pytest

from tests.monitor.dashboard.page import Application, Page
from tests.monitor.dashboard.three_servers import start
from tests.mqtt.device import Device
from tests.support.needs.engine import needs_engine
from tests.support.patience import PATIENCE

pytestmark = [needs_engine, pytest.mark.time_limit(240)]

LONG = "a_name_that_is_much_too_long_for_the_screen_of_a_phone"
#: the elements that reach beyond the screen, also within a box that scrolls
OUTSIDE = """[...document.querySelectorAll('main *')].filter(each => !each.closest('td *, pre')
    && each.getBoundingClientRect().right > 390).map(each => each.textContent.slice(0, 30))"""


@pytest.fixture(scope="module")
def servers(tmp_path_factory):
    with ExitStack() as stack:
        yield start(stack, tmp_path_factory.mktemp("cluster"), more="http_users: [ { token: t } ]")


@pytest.fixture
def app(servers):
    with closing(Application(servers["b"].url, name=LONG)) as app:
        yield app


@pytest.fixture
def page(servers, chromium):
    chromium.send_headers(Authorization="Bearer t")
    yield Page(chromium, servers["a"].http_url)
    chromium.resize(1280, 900)
    chromium.open("about:blank")
    chromium.send_headers()


def test_connections_are_in_the_order_of_their_age_and_found_by_what_they_show(servers, page):
    page.log_in("sys")
    with ExitStack() as stack:
        for _ in range(5):
            Application(servers["c"].url).close()
        for name in "cba":
            stack.enter_context(closing(Application(servers[name].url, name=f"old {name}")))
        page.go("connections", search="old ", sort="age")
        page.lists("tbody .first", ["old c", "old b", "old a"])
        address, cid = page.texts("tbody td")[1], page.texts("tbody .second")[0].split(" · ")[1]
        for search in (address, cid):
            page.go("connections", search="nobody")
            page.lists(".empty", ["Nothing matches “nobody”"])
            page.go("connections", search=search)
            page.shows("tbody .first", "old c")
        page.go("connections", search="old", offset=50)
        page.lists(
            ".empty, .total", ["none of 3", "This page is past the end: there are only 3 now"]
        )
        page.click("‹")
        page.lists(".total", ["1–3 of 3"])
    page.go("accounts")
    page.lists("#scope", ["Only this server"])
    page.go("streams", search="nothing")
    page.lists(".empty", ["Nothing matches “nothing”"])
    page.go("overview")
    assert "#closed?search=slow+consumer" in page.browser.run(
        "[...document.querySelectorAll('a.figure')].map(each => each.hash)"
    )


def test_deleted_keys_and_purged_messages_are_gone(page, app):
    bucket = app(app.js.create_key_value(bucket="few"))
    for key in "ab":
        app(bucket.put(key, b"1"))
    app(bucket.delete("a"))
    app.stream("F", *"xyxy")
    page.log_in("ann")
    page.go("keys", bucket="few")
    page.shows(".title .note", "1 key, 1 deleted")
    page.go("stream", stream="F", follow="1")
    page.lists(".seq", ["#4", "#3", "#2", "#1"])
    page.browser.run("document.querySelector('.messages li:last-child').isOld = true")
    app.api("STREAM.PURGE.F", filter="F.y")
    page.lists(".seq", ["#3", "#1"])
    assert page.browser.run("document.querySelector('.messages li:last-child').isOld")


def test_jobs_that_are_given_up_lead_to_their_consumer(page, app):
    app.stream("Q", *"xyz", placement={"tags": ["a"]})
    for name in ("other", "once"):
        app(app.js.add_consumer("Q", durable_name=name, max_deliver=1, ack_wait=0.1))
    app(app(app.js.pull_subscribe_bind("once", "Q")).fetch(3, PATIENCE))
    page.shows(".reasons li", "SHOP › Q › once: 3 jobs given up")
    page.click("SHOP › Q › once")
    page.lists("tbody .name", ["once3 jobs given up · pull · durable"])
    page.click("once")
    page.shows("main", "need a NATS user of the account SHOP")
    page.log_in("ann")
    page.go("overview")
    page.click("SHOP › Q › once")
    page.lists(".title [aria-current]", ["In flight"])
    app.api("STREAM.DELETE.Q")


def test_each_section_fits_on_a_phone(page, app):
    app.stream(LONG, "x", num_replicas=3)
    app(app.js.add_consumer(LONG, durable_name=LONG, deliver_policy="new"))
    page.browser.resize(390, 844, mobile=True)
    of_stream = {"account": "SHOP", "stream": LONG}
    for user, section, parameters in [
        *(("sys", name, {}) for name in ("overview", "connections", "streams", "accounts")),
        *(("sys", name, {}) for name in ("closed", "topology")),
        ("sys", "consumers", of_stream),
        ("ann", "connections", {}),
        ("ann", "data", {}),
        ("ann", "stream", {**of_stream, "tab": "consumers"}),
    ]:
        if not page.browser.run(f"window.user === '{user}'"):
            page.log_in(user)
            page.browser.run(f"window.user = '{user}'")
        page.go(section, **parameters)
        page.shows("tbody tr, .node.member", "")
        assert page.browser.run(OUTSIDE) == [], section
    app.api(f"STREAM.DELETE.{LONG}")


def test_warning_of_another_server_has_its_name(page):
    title = page.browser.run(
        """import(new URL("servers.js", document.querySelector("script[type=module]").src))
        .then(({ health, verdict }) => {
          health.own = { name: "a", others: { b: true } };
          health.others = new Map([["b", { name: "b", total_warnings: 1, warnings: ["slow"] }]]);
          return verdict().title;
        })"""
    )
    assert title == "b is healthy, but there are warnings"


def test_log_has_each_line_once_after_a_freeze(servers, page):
    page.go("log")
    os.kill(servers["a"].pid, signal.SIGHUP)
    page.shows(".log li", "Reloaded server configuration")
    os.kill(servers["a"].pid, signal.SIGSTOP)
    try:
        page.shows("#scope", "Disconnected")
    finally:
        os.kill(servers["a"].pid, signal.SIGCONT)
    page.shows(".dot.live", "")
    with socket.create_connection((servers["a"].host, servers["a"].port)) as client:
        client.sendall(b"CONNECT {}\r\nMARKER\r\n")
        page.shows(".log li.err", "cid:")
    assert page.text(".log").count("Reloaded server configuration") == 1


def test_lame_duck_mode_and_a_lost_quorum_are_named(servers, page):
    """Last, since it ends the cluster."""
    with closing(Device(servers["a"].mqtt_port)) as device:
        device.connect("lamp", clean=False)
    page.log_in("sys")
    page.go("overview")
    with closing(Application(servers["c"].url)):
        os.kill(servers["c"].pid, signal.SIGUSR2)
        page.lists("#health h2", ["c is in lame duck mode"])
        page.shows(".reasons li", "c: it is in lame duck mode")
        for name in "bc":
            servers[name].kill()
    page.go("mqtt", search="other")
    page.shows(".empty", "The sessions are unavailable")
