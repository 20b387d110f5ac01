"""/: the list of all pages."""

from __future__ import annotations

import re
from urllib.parse import urljoin

import pytest

from pubsub.config.options import Options
from pubsub.monitor.index import PAGES, index, linked_pages
from tests.monitor.browsing import Links


@pytest.mark.parametrize(
    ("base", "location"), [("", "/"), ("/", "/"), ("/nats", "/nats"), ("/a/b", "/a/b")]
)
def test_links_lead_to_pages_with_any_base_path(base: str, location: str) -> None:
    links = Links(index("edge", "1", base))
    assert links.open == []
    reached = {urljoin(location, target).partition("?")[0] for target in links.targets}
    assert reached == {f"{base.rstrip('/')}{path}" for path, *_ in PAGES}


def test_page_for_debugging_is_linked_if_there_is_one() -> None:
    assert linked_pages(Options()) == PAGES
    html = index("edge", "1", "", linked_pages(Options(http_debug=True)))
    assert "debug" in {target.partition("?")[0] for target in Links(html).targets}


def test_server_name_is_escaped() -> None:
    html = index("<script>alert(1)</script>", "<b>", "")
    assert "<script>" not in html
    assert "<b>" not in html


def test_page_loads_nothing_from_other_sites() -> None:
    assert not re.search(r"https?://|url\(|@import", index("edge", "1", ""))
