"""The dashboard in a real browser, with a real server and clients."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path

import pytest

from pubsub.testing.child import ChildServer
from tests.monitor.dashboard.page import Page
from tests.mqtt.device import Device
from tests.support.chromium import Chromium
from tests.support.client import Client
from tests.support.patience import wait_for

MARKUP = '<img src="x" onerror="document.title=1"><b>bold</b>'


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ChildServer]:
    with ChildServer(tmp_path_factory.mktemp("server"), args=["-m", "-1"]) as server:
        yield server


@pytest.fixture
def browser(server: ChildServer, chromium: Chromium) -> Iterator[Chromium]:
    """The browser, which must not complain about the page."""
    Page(chromium, server.http_url)
    # the page of an earlier test may have lost its server
    chromium.complaints[:] = [each for each in chromium.complaints if server.http_url in each]
    yield chromium
    assert chromium.complaints == []


def names(browser: Chromium) -> list[str]:
    found: list[str] = browser.run(
        "[...document.querySelectorAll('tbody .first')].map(each => each.textContent)"
    )
    return found


def test_plots_move_and_show_rates(server: ChildServer, browser: Chromium) -> None:
    browser.wait("document.querySelectorAll('.plot canvas').length === 4")
    client = Client(server.port).connect(name="publisher")
    client.send("SUB news 1", *["PUB news 2", "hi"] * 500)
    browser.wait("/^[1-9]/.test(document.querySelector('.figure strong').textContent)")
    browser.wait("/^[1-9]/.test(document.querySelector('.key b').textContent)")
    client.close()


def test_name_with_markup_is_text(server: ChildServer, browser: Chromium) -> None:
    client = Client(server.port).connect(name=MARKUP)
    browser.run("location.hash = 'connections'")
    browser.wait("document.querySelector('tbody .first')")
    assert names(browser) == [MARKUP]
    assert browser.run("document.querySelectorAll('main img, main b').length") == 0
    client.close()


def test_connections_are_searched_and_sorted(server: ChildServer, browser: Chromium) -> None:
    clients = [Client(server.port).connect(name=name) for name in ("anna", "berta", "bert")]
    browser.run("location.hash = 'connections?sort=age'")
    browser.wait("document.querySelectorAll('tbody tr').length === 3")
    assert names(browser) == ["anna", "berta", "bert"]
    browser.run("document.querySelector('th[aria-sort=descending] button').click()")
    browser.wait("document.querySelector('tbody .first').textContent === 'bert'")
    browser.press("/")
    for letter in "bert":
        browser.press(letter)
    browser.wait("document.querySelectorAll('tbody tr').length === 2")
    assert browser.run("document.activeElement.value") == "bert"
    assert "search=bert" in browser.run("location.hash")
    for client in clients:
        client.close()
    browser.wait("!document.querySelector('tbody tr')")


def test_closed_connections_are_listed(server: ChildServer, browser: Chromium) -> None:
    Client(server.port).connect(name="gone").close()
    browser.press("2")
    browser.wait("document.querySelector('.switch')")
    browser.run("document.querySelector('.switch a[href=\"#closed\"]').click()")
    browser.wait("document.querySelector('tbody .first')?.textContent === 'gone'")
    assert browser.run("document.querySelector('nav [aria-current]').textContent") == "Connections"


def test_subjects_with_markup_are_a_tree(server: ChildServer, browser: Chromium) -> None:
    client = Client(server.port).connect(name="reader")
    client.send("SUB <b>orders</b>.new 1")
    browser.run("location.hash = 'subjects?account=$G&search=orders'")
    browser.wait("document.querySelector('tbody a.first')")
    assert names(browser) == ["<b>orders</b>.…"]
    browser.run("document.querySelector('tbody a.first').click()")
    browser.wait("document.querySelector('tbody .first')?.textContent === 'new'")
    path = "Accounts › default account › <b>orders</b>"
    assert browser.run("document.querySelector('.path').textContent") == path
    client.close()


def test_mqtt_session_with_markup_is_text(tmp_path: Path, chromium: Chromium) -> None:
    with (
        ChildServer(tmp_path, args=["-m", "-1"], mqtt=True) as server,
        closing(Device(server.mqtt_port).connect(MARKUP, clean=False)) as device,
    ):
        device.subscribe("t")
        device.publish("t")
        chromium.open(server.http_url)
        chromium.wait("document.querySelector('.dot.live')")
        chromium.run("document.querySelector('a[href=\"#mqtt\"]').click()")
        chromium.wait("document.querySelector('tbody')?.textContent.endsWith('connected0010')")
        assert names(chromium) == [MARKUP]
        chromium.open("about:blank")


def test_waiting_key_with_markup_is_text(tmp_path: Path, chromium: Chromium) -> None:
    def publish(subject: str, body: object) -> None:
        text = json.dumps(body)
        client.send(f"PUB {subject} answers {len(text)}", text)

    metadata = {"pubsub.max_ack_pending_per_key": "1"}
    config = {"durable_name": "c", "ack_policy": "explicit", "metadata": metadata}
    with ChildServer(tmp_path, args=["-m", "-1", "-js", "-sd", str(tmp_path)]) as server:
        client = Client(server.port).connect(name="worker")
        client.send("SUB answers 1")
        publish("$JS.API.STREAM.CREATE.S", {"name": "S", "subjects": ["S.>"]})
        chromium.open(f"{server.http_url}#streams")
        chromium.wait("document.querySelector('tbody a')")
        publish("$JS.API.CONSUMER.CREATE.S.c", {"stream_name": "S", "config": config})
        chromium.run("document.querySelector('tbody a[href^=\"#consumers\"]').click()")
        chromium.wait("document.querySelector('tbody .first')?.textContent === 'c'")
        for _ in range(3):
            publish("S.<b>bold</b>", "")
        publish("$JS.API.CONSUMER.MSG.NEXT.S.c", {"batch": 3})
        cell = "document.querySelector('tbody td:nth-child(7)')"
        chromium.wait(f"{cell}.title.endsWith('S.<b>bold</b>: 2 from sequence 2')")
        assert chromium.run(f"{cell}.textContent") == "1"
        assert chromium.run("document.querySelectorAll('tbody b').length") == 0
        client.close()


def test_log_lines_appear(server: ChildServer, browser: Chromium) -> None:
    browser.run("location.hash = 'log'")
    client = Client(server.port).connect(name=MARKUP)
    client.send("NONSENSE")
    browser.wait("document.querySelector('.log .err span')?.textContent.includes('onerror')")
    assert browser.run("document.querySelectorAll('main img').length") == 0
    client.close()


def test_each_section_has_a_key(browser: Chromium) -> None:
    titles = ["Overview", "Connections", "Streams", "Accounts", "Topology", "Log"]
    # the first key would change nothing before another section is shown
    for key in "234561":
        browser.press(key)
        title = titles[int(key) - 1]
        browser.wait(f"document.querySelector('nav [aria-current]').textContent === '{title}'")
        browser.wait("document.querySelector('main').firstChild")


def test_page_fits_on_a_phone(browser: Chromium) -> None:
    browser.resize(390, 844, mobile=True)
    browser.wait("document.querySelector('.plot canvas')")
    assert browser.run("document.documentElement.scrollWidth") == 390
    browser.resize(1280, 900)


@pytest.mark.slow
def test_lame_duck_mode_is_in_the_topology(tmp_path: Path, chromium: Chromium) -> None:
    with ChildServer(tmp_path, "http_users: [ { token: secret } ]", args=["-m", "-1"]) as server:
        chromium.send_headers(Authorization="Bearer secret")
        page = Page(chromium, server.http_url)
        assert "Lame duck" not in page.text("body")
        page.go("topology")
        page.begin("Lame duck mode")
        page.click("Stop")
        wait_for(lambda: "token has started lame duck mode" in server.log)
        chromium.send_headers()
        server.kill()


@pytest.mark.slow
def test_browser_notices_a_lost_server(
    tmp_path: Path, chromium: Chromium, free_port: Callable[[], int]
) -> None:
    with ChildServer(tmp_path, args=["-m", str(free_port())]) as server:
        chromium.open(server.http_url)
        chromium.wait("document.querySelector('.dot.live')")
        server.stop()
        chromium.wait("document.querySelector('.dot.lost')")
        server.restart()
        chromium.wait("document.querySelector('.dot.live')")
