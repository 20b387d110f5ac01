"""A cluster in a real browser, while its servers freeze and die."""

from __future__ import annotations

import json
import os
import signal
from contextlib import ExitStack, closing

import pytest

from pubsub.health.conditions import HUB_DISCONNECTED
from pubsub.testing.child import ChildServer
from tests.monitor.dashboard.page import Application, Page
from tests.monitor.dashboard.three_servers import CONFIG, start
from tests.mqtt.device import Device
from tests.support.needs.engine import needs_engine
from tests.support.patience import PATIENCE, wait_for
from tests.support.ports import free_port

SCOPES = ".overview > .scope"
STATES = "#health td:nth-child(2)"


@needs_engine
@pytest.mark.time_limit(240)
def test_all_servers_are_shown_until_the_quorum_is_lost(chromium, tmp_path):
    with ExitStack() as stack:
        servers = start(stack, tmp_path)
        page = Page(chromium, servers["a"].http_url)
        page.lists(STATES, ["healthy", "online", "online"])
        assert page.texts("#health td:nth-child(3)")[1:] == ["–", "–"]
        page.lists(SCOPES, ["This server only"] * 2)
        apps = [Application(each.url, name=f"at {name}") for name, each in servers.items()]
        app = stack.enter_context(closing(apps[0]))
        app.stream("FAR", "x", placement={"tags": ["c"]})
        app.stream("ALL", *"xyz", num_replicas=3)
        for stream in ("FAR", "ALL"):
            # with a message in flight, it is not stuck however slow this test is
            app(app.js.add_consumer(stream, durable_name=f"of_{stream}", ack_wait=3600))
            app(app(app.js.pull_subscribe_bind(f"of_{stream}", stream)).fetch(1, PATIENCE))
        device = stack.enter_context(closing(Device(servers["b"].mqtt_port)))
        device.connect("lamp", clean=False)
        page.go("connections", search="at ")
        page.lists("tbody .first", ["at a"])
        page.shows("#scope", "Only this server")

        page.log_in("ann")
        page.go("data")
        page.shows("tbody tr", "FARFAR.>★ c1")
        wait_for(lambda: page.texts("tbody td:last-child")[-2:] == ["3", "1"], "the lags")
        page.log_in("limited")
        page.go("overview")
        page.shows("#health .note", "Permissions Violation")

        page.log_in("sys")
        page.go("overview")
        page.shows("#health h2", "All 3 servers are healthy")
        page.lists(SCOPES, ["All 3 servers", "This server only"])
        # three applications, a device and this page
        page.lists(".figure[href='#connections'] strong", ["5"])
        page.go("connections", search="at ")
        page.lists("tbody .first", ["at a", "at b", "at c"])
        page.lists("#scope", ["All servers"])
        page.go("mqtt")
        page.lists("tbody .first", ["lamp"])
        page.go("streams", search=".>", sort="lag")
        wait_for(lambda: page.texts("tbody td:last-child")[:2] == ["3", "1"], "the lags")
        page.click("FAR")
        page.lists("tbody .first", ["of_FAR"])
        for each in apps[1:]:
            each.close()

        os.kill(servers["c"].pid, signal.SIGSTOP)
        page.go("streams", search="L")
        page.shows("tbody tr", "ALL")
        page.lists("#scope", ["All servers but c"])
        servers["c"].kill()
        page.go("streams", search="FAR")
        page.shows("tr.alarm", "no leaderc offline")
        page.go("overview")
        page.lists(STATES, ["healthy", "healthy", "missing"])
        page.lists(".degraded h2", ["1 of 3 servers is missing"])
        page.lists(".reasons li", ["c", "SHOP › FAR: waits for c"])
        page.lists(SCOPES, ["2 of 3 servers", "This server only"])

        servers["b"].kill()
        page.shows(".unwell .reasons", "a: JetStream has not established contact with a meta")
        page.lists("#health h2", ["No quorum: 2 of 3 servers are missing"])
        page.shows(".reasons li", "SHOP › ALL: waits for b, c")
        assert page.texts(STATES)[1:] == ["missing", "missing"]
        assert chromium.run("document.getElementById('state').className") == "dot live unwell"
        page.go("streams", search="ALL")
        page.shows("tr.alarm", "no leader")
        page.click("Log out")
        page.go("topology")
        page.lists(".node.missing .first", ["b", "c"])

        page.log_in("sys")
        page.go("overview")
        opacity = "getComputedStyle(document.querySelector('.figures')).opacity"
        assert chromium.run(opacity) == "1"
        servers["a"].kill()
        page.shows("#user", "Log in")
        page.shows("#health h2", "This server does not answer")
        page.shows("#scope", "the figures are from")
        assert chromium.run(opacity) == "0.4"
        chromium.open("about:blank")


@pytest.mark.slow
def test_without_jetstream_a_missing_server_is_an_address(chromium, tmp_path):
    with ExitStack() as stack:
        servers = start(stack, tmp_path, jetstream=False)
        page = Page(chromium, servers["a"].http_url)
        page.lists(STATES, ["healthy", "online", "online"])
        servers["c"].kill()
        page.shows(".degraded .reasons", "127.0.0.1:")
        os.kill(servers["a"].pid, signal.SIGSTOP)
        page.shows("#health h2", "This server does not answer")
        servers["a"].kill()
        chromium.open("about:blank")


def test_a_thousand_sources_are_listed_worst_first(chromium, tmp_path):
    with (
        ChildServer(tmp_path, CONFIG, jetstream=True) as server,
        closing(Application(server.url)) as app,
    ):
        app.stream("A", "x")
        sites = [{"name": "S", "external": {"api": f"$JS.s{n}.API"}} for n in range(999)]
        app.stream("HUB", sources=[{"name": "A"}, *sites])
        page = Page(chromium, server.http_url)
        page.go("streams")
        page.shows("tr.alarm .sources", "999 failing")
        page.click("1,000")
        page.shows("tr.alarm", "s0 › S–none yet")
        page.log_in("sys")
        page.go("sources", account="SHOP", stream="HUB", offset=999)
        page.lists("tbody .first", ["A"])
        page.log_in("ann")
        page.go("stream", stream="HUB", tab="sources")
        page.shows(".tools", "999 of 1,000 failing")
        assert len(page.texts("tbody tr.alarm")) == 50
        infos = [
            {"name": "well", "lag": 0, "active": 1},
            {"name": "quiet", "lag": 0, "active": 10**12},
            {"name": "behind", "lag": 9, "active": 1},
            {"name": "unheard", "lag": 0, "active": -1},
            {"name": "broken", "lag": 0, "active": 1, "error": {"description": "<b>"}},
        ]
        chromium.run(f"""void import("/dashboard/sources.js").then(({{ SourceTable }}) => {{
            const table = new SourceTable();
            table.fill({{ sources: {json.dumps(infos)} }});
            document.querySelector("main").replaceChildren(table.element);
        }})""")
        page.lists("tbody .first", [each["name"] for each in reversed(infos)])
        assert page.texts("td.error")[0] == "<b>"
        chromium.open("about:blank")


def test_a_warning_is_shown_with_its_remedy(chromium, tmp_path):
    config = f'http_port: -1, leafnodes {{ remotes: [{{url: "nats://127.0.0.1:{free_port()}"}}] }}'
    with ChildServer(tmp_path, config) as server:
        page = Page(chromium, server.http_url)
        page.shows("#health h2", "This server is healthy, but there are warnings")
        page.shows(".degraded .reasons", f"is not connected. {HUB_DISCONNECTED.remedy}")
        chromium.open("about:blank")
