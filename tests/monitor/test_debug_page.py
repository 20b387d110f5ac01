"""The answers to requests for /debug."""

from __future__ import annotations

import json

from pubsub.monitor.cpu_samples import CpuSamples
from pubsub.monitor.debug_page import debug_page
from pubsub.monitor.pages import Answer, Caller
from pubsub.monitor.query import Query
from pubsub.monitor.stacks import Call
from pubsub.monitor.stalls import Stall
from tests.monitor.browsing import Links
from tests.monitor.fakes import START, FakeServer
from tests.support.finished import finished

STALLS = (Stall(START, 0.2, 0.1, (Call("a.<b>", "/a.py", 12), Call("c", "/c.py", 3))),)


def get(server: FakeServer, accept: str, query: bytes = b"") -> Answer:
    caller = Caller(accept, "ops", operator=True)
    return finished(debug_page(server, STALLS, Query(query), caller))


def test_programs_get_json(server: FakeServer) -> None:
    answer = get(server, "*/*")
    assert (answer.code, answer.content_type) == (200, "application/json")
    assert json.loads(b"".join(answer.body))["stalls"][0]["calls"][1]["line"] == 3


def test_browsers_get_tables(server: FakeServer) -> None:
    answer = get(server, "text/html,*/*")
    assert (answer.code, answer.content_type) == (200, "text/html; charset=utf-8")
    assert "default-src 'none'" in answer.headers["Content-Security-Policy"]
    html = b"".join(answer.body).decode()
    assert Links(html.replace("<br>", "")).open == []
    assert "<td>a.&lt;b&gt; (/a.py:12)<br>c (/c.py:3)</td>" in html
    assert '<td class="n">0.200</td>' in html
    # there are no delayed calls
    assert "<p>None.</p>" in html


def test_second_measurement_is_refused(server: FakeServer) -> None:
    running = CpuSamples()
    running.start()
    try:
        answer = get(server, "*/*", b"cpu=1")
    finally:
        running.stop()
    assert (answer.code, answer.body) == (409, [b"cpu profiling already in use\n"])
