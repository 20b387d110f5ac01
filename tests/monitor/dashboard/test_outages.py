"""The page and its server: ten tabs, a restart, and refusals; also in Firefox and behind nginx."""

from __future__ import annotations

from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import pytest

from pubsub.monitor.dashboard.site import MAX_VIEWERS
from pubsub.testing.child import ChildServer
from tests.monitor.dashboard.page import Application, Page
from tests.support import firefox, ports
from tests.support.client import Client
from tests.support.nginx import nginx
from tests.support.patience import wait_for

pytestmark = pytest.mark.slow

PASSWORD = "s3cr3t-pä55"
CONFIG = f"""
http_users: [ {{ user: ops, password: secret }} ]
authorization {{ timeout: 60 }}, no_auth_user: ann
accounts {{
  SHOP {{ jetstream: enabled, users: [ {{ user: ann, password: "{PASSWORD}" }} ] }}
  OTHER {{ jetstream: enabled, users: [ {{ user: bob, password: "{PASSWORD}" }} ] }}
}}
"""
OPERATOR = {"Authorization": "Basic b3BzOnNlY3JldA=="}
#: As in the manual, without X-Forwarded-For: the client port of a test is only for this machine.
PROXY = """
proxy_pass %s; proxy_http_version 1.1; proxy_set_header Host $http_host;
proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection upgrade;
"""
#: The streams of nine more tabs. They share the browser's connections as those do, and load faster.
NINE_MORE = """
window.live = new Set();
import(new URL("stream.js", document.querySelector("script[type=module]").src)).then(({Stream}) => {
  for (let tab = 0; tab < 9; tab += 1) {
    new Stream({ samples() {}, table() {}, lost() {}, health: () => live.add(tab) }).show("log");
  }
})
"""
IDS = "tbody .second"


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    directory, flags = tmp_path_factory.mktemp("server"), ["-m", str(ports.free_port())]
    with ChildServer(directory, CONFIG, flags, jetstream=True) as server:
        yield server


@pytest.fixture(scope="module")
def other_browser():
    if firefox.PROGRAM is None:
        pytest.skip("Firefox is not installed: apt-get install firefox-esr")
    with firefox.Firefox() as browser:
        yield browser


def as_operator(url):
    return url.replace("//", "//ops:secret@")


@pytest.fixture(params=["chromium", "firefox", "nginx"])
def page(request, server, tmp_path):
    """The page of an operator."""
    browser = request.getfixturevalue("other_browser" if request.param == "firefox" else "chromium")
    with ExitStack() as stack:
        url = server.http_url
        if request.param == "nginx":
            location = f"location / {{ {PROXY % url} }}"
            url = stack.enter_context(nginx(tmp_path, ports.free_port(), location))
        yield Page(browser, as_operator(url))
        browser.point(0, 0)
        browser.open("about:blank")


def only(*names):
    return pytest.mark.parametrize("page", names, indirect=True)


def clients(stack, server, *names):
    return [stack.enter_context(Client(server.port).connect(name=name)) for name in names]


def connections(server):
    with urlopen(Request(f"{server.http_url}/connz", headers=OPERATOR)) as answer:
        return answer.read().decode()


@only("chromium", "firefox")
def test_close_hits_the_row_under_the_pointer_and_names_it(page, server):
    with ExitStack() as stack:
        first, *_ = clients(stack, server, *["twin"] * 4)
        page.go("connections", sort="age", search="twin")
        page.shows(".total", "of 4")
        ids = page.texts(IDS)
        page.point_at("tbody tr:nth-child(2) button")
        first.close()
        page.shows("tr.gone", ids[0])
        assert page.texts(IDS) == ids
        page.begin("Close", "tbody tr:nth-child(2)")
        assert f"Close twin {ids[1]}?" in page.text("dialog")
        assert "from 127.0.0.1:" in page.text("dialog")
        page.finish("Disconnect")
        page.browser.point(0, 0)
        page.lists(IDS, ids[2:])
        page.go("closed", search="twin")
        page.shows("tbody tr", "Kicked")


@only("chromium", "firefox")
def test_ten_streams_of_events_leave_room_for_an_action(page, server):
    with Client(server.port).connect(name="victim"):
        page.go("connections", search="victim")
        page.lists("tbody .first", ["victim"])
        page.browser.run(NINE_MORE)
        page.browser.wait("live.size === 9")
        page.begin("Close")
        page.finish("Disconnect")
        assert "victim" not in connections(server)


def test_restart_keeps_a_form_and_voids_the_question_of_an_operator(page, server):
    browser = page.browser
    with closing(Application(server.url)) as app:
        app.api("STREAM.DELETE.KEPT")
        app.stream("KEPT")
    page.log_in("ann")
    page.go("stream", stream="KEPT")
    page.begin("New consumer", durable_name="typed", filter_subjects="KEPT.*")
    with ExitStack() as stack:
        stack.callback(setattr, browser, "tab", browser.tab)
        clients(stack, server, "before")
        browser.open_tab()
        stack.callback(browser.close_tab)
        Page(browser, f"{page.url}/#connections?search=before").begin("Close")
        cid = int(page.text(IDS).lstrip("#"))
        server.stop()
        page.click("Disconnect")
        page.shows(
            "dialog .problem", "502" if server.http_url[7:] not in page.url else "be reached"
        )
        server.start()
        clients(stack, server, *["heir"] * cid)
        wait_for(lambda: f'"cid": {cid},' in connections(server))
        page.fails("Disconnect", "This connection has already ended")
        assert f'"cid": {cid},' in connections(server)
    page.click("Create")
    page.fill(user="bob", **{"pass": PASSWORD})
    page.click("Log in")
    page.shows("dialog .problem", "needs a user of the account SHOP")
    page.fill(user="ann")
    page.finish("Log in")
    page.shows(".path", "KEPT › typed")
    browser.wait("document.querySelector('.dot.live')")


@only("chromium")
def test_replay_that_loses_its_connection_says_how_far_it_got(page, server):
    fields = {"Reason": "boom", "Stream": "Q", "Subject": "Q.a", "Consumer": "c"}
    with closing(Application(server.url)) as app:
        app.stream("Q")
        app.stream("DEAD")
        for _ in range(3):
            app(
                app.js.publish("DEAD.a", headers={f"Dead-Letter-{k}": v for k, v in fields.items()})
            )
        page.log_in("ann")
        page.go("stream", stream="DEAD")
        page.begin("Replay")
        # the socket of the login breaks at the first deletion
        page.browser.run(
            "{ const { send } = WebSocket.prototype; WebSocket.prototype.send = function (data) {"
            "const isLast = /^PUB.*no_erase/s.test(new TextDecoder().decode(data));"
            "return isLast ? this.close() : send.call(this, data) } }"
        )
        page.fails("Replay", "Replayed at least 3 of 3 dead letters")
        assert (app.messages("Q"), app.messages("DEAD")) == (3, 3)


def test_proxy_without_websockets_passes_the_figures_on(chromium, server, tmp_path):
    location = f"location / {{ proxy_pass {server.http_url}; }}"
    with nginx(tmp_path, ports.free_port(), location) as url:
        page = Page(chromium, as_operator(url))
        page.go("accounts")
        page.shows("tbody .first", "SHOP")
        chromium.open("about:blank")


@pytest.mark.parametrize("origin", ["", "http://other.test", "http://127.0.0.1:1", "null"])
def test_only_the_page_itself_gets_a_websocket_with_events(server, origin):
    headers = {
        "Origin": origin or server.http_url, "Upgrade": "websocket", "Connection": "Upgrade",
        "Sec-WebSocket-Key": "A" * 22 + "==", "Sec-WebSocket-Version": "13", **OPERATOR,
    }  # fmt: skip
    with closing(HTTPConnection(server.http_url.removeprefix("http://"))) as connection:
        connection.request("GET", "/dashboard/events", headers=headers)
        with connection.getresponse() as answer:
            assert answer.status == (200 if origin else 101)


@only("chromium")
def test_page_gives_the_reason_of_a_refusal(page, server):
    request = Request(f"{server.http_url}/dashboard/events?table=log", headers=OPERATOR)

    def takes_a_place(stack):
        with suppress(HTTPError):
            return stack.enter_context(urlopen(request))

    with ExitStack() as stack:
        page.browser.open("about:blank")
        for _ in range(MAX_VIEWERS):
            wait_for(lambda: takes_a_place(stack))
        page.browser.open(page.url)
        page.shows("#scope", "There are too many open dashboards")
    page.browser.wait("document.querySelector('.dot.live')")
    server.reload(CONFIG.replace("secret", "another"))
    try:
        page.shows("#scope", "no longer accepts your credentials")
    finally:
        server.reload(CONFIG)
