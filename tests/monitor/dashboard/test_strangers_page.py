"""The dashboard of a server with logins, in a browser on another machine."""

from __future__ import annotations

import pytest

from tests.monitor.dashboard.page import Page
from tests.monitor.strangers import SECRET, used_server

#: the section, its parameters, and words that show that it is loaded
SECTIONS = [
    ("overview", {}, "COPY"),
    ("connections", {}, "mqtt"),
    ("closed", {}, "Client Closed"),
    ("streams", {}, "COPY"),
    ("consumers", {"account": "A", "stream": "P"}, "pull · durable"),
    ("sources", {"account": "A", "stream": "COPY"}, "of 2 failing"),
    ("accounts", {}, "streams,"),
    ("subjects", {"account": "A"}, "through a tunnel"),
    ("mqtt", {}, "through a tunnel"),
    ("topology", {}, "one"),
    ("log", {}, "through a tunnel"),
]


@pytest.mark.slow
def test_page_shows_figures_and_says_how_to_see_the_rest(chromium, tmp_path):
    with used_server(tmp_path) as (server, _):
        page = Page(chromium, server.http_url)
        page.shows("main", SECRET)
        assert page.text("#withheld") == ""
        chromium.send_headers(**{"X-Forwarded-For": "192.0.2.7"})
        page.open(server.http_url)
        note = page.text("#withheld")
        assert note.index("has logins") < note.index("tunnel") < note.index("http_users")
        for section, parameters, words in SECTIONS:
            page.go(section, **parameters)
            page.shows("main", words)
            shown = chromium.run("document.body.innerHTML")
            assert SECRET not in shown
            assert "undefined" not in shown
        assert chromium.complaints == []
