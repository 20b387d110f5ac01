"""The page, its files, and the stream of events."""

from __future__ import annotations

import os
import re
import signal
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

import pubsub.monitor.dashboard.site as site_module
from pubsub.config.blocks.authorization.options import AuthorizationOptions
from pubsub.errors import BadMonitorQuery, ClosedState
from pubsub.monitor.dashboard.site import LINGER, MAX_VIEWERS, Dashboard
from pubsub.monitor.pages import ANYONE, Caller
from pubsub.monitor.query import Query
from pubsub.steps import Steps
from tests.monitor.dashboard.fakes import OpenPage, row_names
from tests.monitor.fakes import FakeServer
from tests.support.finished import finished

ROOT = Path(__file__).parents[3]
STATIC = Path(site_module.__file__).with_name("static")


@pytest.fixture
def dashboard(busy: FakeServer) -> Dashboard:
    busy.clock.advance(1)
    return Dashboard(busy, busy.clock)


def view(dashboard: Dashboard, query: bytes = b"") -> OpenPage:
    """A browser opens the stream."""
    answer = dashboard.answer("events", Query(query))
    assert (answer.code, answer.content_type) == (200, "text/event-stream")
    assert answer.write is not None
    page = OpenPage()
    answer.write(page)
    return page


def test_page_runs_no_inline_script_and_loads_nothing_from_other_sites(
    dashboard: Dashboard,
) -> None:
    answer = dashboard.document("/", ANYONE)
    html = answer.body[0].decode()
    assert "{{" not in html
    assert not re.search(r"<script(?! src=)|<style|https?:| on\w+=| style=", html)
    policy = answer.headers["Content-Security-Policy"]
    assert "default-src 'none'; script-src 'self';" in policy
    assert "unsafe" not in policy
    assert answer.headers["X-Content-Type-Options"] == "nosniff"


def test_name_of_the_server_is_escaped(busy: FakeServer, dashboard: Dashboard) -> None:
    busy.info = replace(busy.info, server_name="<script>{{links}}")
    html = dashboard.document("/", ANYONE).body[0].decode()
    assert "<title>&lt;script&gt;{{links}} – NATS</title>" in html


def test_files_of_the_page_exist_with_any_base_path(dashboard: Dashboard) -> None:
    html = dashboard.document("/a/nats", ANYONE).body[0].decode()
    names = re.findall(r'(?:src|href)="nats/dashboard/([^"]*)"', html)
    assert len(names) == 5
    for name in names:
        assert dashboard.answer(name, Query()).body == [(STATIC / name).read_bytes()]


def test_modules_import_only_files_that_exist() -> None:
    for path in STATIC.glob("*.js"):
        for name in re.findall(r'from "([^"]*)"', path.read_text()):
            assert (STATIC / name).exists(), f"{path.name} imports {name}"


@pytest.mark.parametrize(
    "name", ["", "missing.js", "../site.py", "uplot", "uplot/LICENSE", "/etc/passwd", "index.html"]
)
def test_other_files_are_not_served(dashboard: Dashboard, name: str) -> None:
    assert dashboard.answer(name, Query()).code == 404


def test_viewer_gets_samples_and_a_table(busy: FakeServer, dashboard: Dashboard) -> None:
    page = view(dashboard, b"table=connections&sort=age")
    busy.clock.advance(0)
    (samples, *others) = page.events()
    table, health = sorted(others, key=lambda event: "problems" in event)
    assert (health["name"], health["problems"], health["others"]) == ("edge", [], {})
    assert (len(samples), row_names(table)) == (1, ["alpha", "beta"])
    busy.time += 1
    busy.clock.pump([0.2] * 6 + [0])
    assert [row_names(each) for each in page.events("table")] == [["alpha", "beta"]]
    later = view(dashboard, b"since=%d" % samples[0]["time"])
    ((sample,),) = later.events("samples")
    assert sample["time"] == samples[0]["time"] + 1000


def test_invalid_parameter_is_refused(dashboard: Dashboard) -> None:
    with pytest.raises(BadMonitorQuery):
        dashboard.answer("events", Query(b"table=connections&offset=x"))


def test_nothing_runs_without_viewers(busy: FakeServer, dashboard: Dashboard) -> None:
    assert busy.clock.getDelayedCalls() == []
    first, second = view(dashboard), view(dashboard)
    busy.clock.advance(0)
    first.close()
    second.close()
    busy.clock.advance(LINGER - 1)
    third = view(dashboard)
    busy.clock.advance(LINGER)
    assert third.events("samples")
    third.close()
    busy.clock.advance(LINGER)
    assert busy.clock.getDelayedCalls() == []


def test_number_of_viewers_is_limited(busy: FakeServer, dashboard: Dashboard) -> None:
    pages = [view(dashboard) for _ in range(MAX_VIEWERS)]
    assert dashboard.answer("events", Query()).code == 503
    pages[0].close()
    view(dashboard)


def test_stopped_dashboard_has_no_timers(busy: FakeServer, dashboard: Dashboard) -> None:
    view(dashboard)
    busy.clock.advance(0)
    dashboard.stop()
    assert busy.clock.getDelayedCalls() == []


def test_library_is_the_documented_version() -> None:
    found = (STATIC / "uplot" / "uPlot.iife.min.js").read_text()
    text = (ROOT / "CONTRIBUTING.md").read_text()
    (version,) = re.findall(r"npm pack uplot@(\S+)", text)
    assert f"(v{version})" in found


OPERATOR = Caller(name="<ops>", operator=True)


def test_only_the_page_of_an_operator_has_actions(dashboard: Dashboard) -> None:
    assert b'<body data-operator="">' in dashboard.document("/", ANYONE).body[0]
    assert b'<body data-operator="&lt;ops&gt;">' in dashboard.document("/", OPERATOR).body[0]


def test_operator_closes_a_connection(busy: FakeServer, dashboard: Dashboard) -> None:
    closed: list[ClosedState] = []
    connection: Any = busy.registry.open[5]
    connection.close = closed.append
    assert finished(dashboard.operate("kick", Query(b"cid=5"), OPERATOR)).code == 200
    assert closed == [ClosedState.KICKED]
    assert finished(dashboard.operate("kick", Query(b"cid=7"), OPERATOR)).code == 404
    assert finished(dashboard.operate("else", Query(), OPERATOR)).code == 404


def test_operator_starts_lame_duck_mode_once(busy: FakeServer, dashboard: Dashboard) -> None:
    codes = [finished(dashboard.operate("lame-duck", Query(), OPERATOR)).code for _ in range(2)]
    assert (codes, busy.control.lame_duck) == ([200, 409], True)


def test_actions_spare_the_successor_of_their_target(
    busy: FakeServer, dashboard: Dashboard
) -> None:
    for name, query, code in ("kick", b"cid=5&start=0.5", 404), ("lame-duck", b"server=OLD", 409):
        assert finished(dashboard.operate(name, Query(query), OPERATOR)).code == code
    assert not busy.control.lame_duck


def test_operator_controls_all_workers(
    busy: FakeServer, dashboard: Dashboard, monkeypatch: pytest.MonkeyPatch
) -> None:
    class Workers:
        pid = 77

        def combine(self, name: str, cid: int, start: float) -> Steps[bool]:
            yield
            return (name, cid, start) == ("kick", 9, 0.1)

    busy.workers = Workers()
    sent: list[tuple[int, int]] = []
    monkeypatch.setattr(os, "kill", lambda pid, number: sent.append((pid, number)))
    answers = [
        finished(dashboard.operate(name, Query(query), OPERATOR)).code
        for name, query in (("kick", b"cid=9&start=0.1"), ("kick", b"cid=5"), ("lame-duck", b""))
    ]
    assert (answers, sent) == ([200, 404, 200], [(77, signal.SIGUSR2)])


def test_viewers_are_disconnected_when_the_users_change(dashboard: Dashboard) -> None:
    page = view(dashboard)
    dashboard.disconnect()
    assert page.aborted


def test_operator_sees_messages(busy: FakeServer, dashboard: Dashboard) -> None:
    answer = finished(dashboard.operate("messages", Query(b"subject=a"), OPERATOR))
    assert answer.write is not None
    page = OpenPage()
    answer.write(page)
    (client,) = busy.clients
    client.dataReceived(b"MSG a 1 2\r\nhi\r\n")
    assert page.events("message")[0]["payload"] == "hi"
    page.close()
    assert not client.transport.connected


def test_number_of_subscriptions_is_limited(dashboard: Dashboard) -> None:
    pages = []
    for _ in range(MAX_VIEWERS):
        answer = finished(dashboard.operate("messages", Query(b"subject=a"), OPERATOR))
        assert answer.write is not None
        pages.append(OpenPage())
        answer.write(pages[-1])
    assert finished(dashboard.operate("messages", Query(b"subject=a"), OPERATOR)).code == 503
    dashboard.disconnect()
    assert all(page.aborted for page in pages)


@pytest.mark.parametrize(
    ("required", "changes", "expected"),
    [
        (False, {}, "yes"),
        (True, {}, ""),
        (False, {"http_login": False}, ""),
        (False, {"authorization": AuthorizationOptions(plugin="optional")}, ""),
    ],
)
def test_page_skips_the_login_only_if_there_are_no_users(
    busy: FakeServer, dashboard: Dashboard, required: bool, changes: dict[str, Any], expected: str
) -> None:
    busy.info = replace(busy.info, auth_required=required)
    busy.options = replace(busy.options, **changes)
    assert f'data-open="{expected}"' in dashboard.document("/", ANYONE).body[0].decode()
