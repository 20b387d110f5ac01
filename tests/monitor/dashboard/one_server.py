"""Fixtures for the dashboard of one server with users."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing

import pytest

from pubsub.credentials.nkeys import KeyPair
from pubsub.testing.child import ChildServer
from tests.monitor.dashboard.page import Application, Page
from tests.support.chromium import Chromium

PASSWORD = "s3cr3t-pä55"
MARKUP = "<img/src=x/onerror=alert(1)><i>"
DENIED = "Permissions Violation"
NKEY = KeyPair.generate("U")
CONFIG = """
http_port: -1, debug: true, trace: true, max_traced_msg_len: 20
authorization { timeout: 60 }
P: "%s"
READ: ["$JS.API.*.INFO.>", "$JS.API.STREAM.NAMES", "$JS.API.STREAM.MSG.GET.*"]
accounts {
  SHOP { jetstream: enabled, users: [
    { user: ann, password: $P }
    { nkey: %s }
    { user: reader, password: $P, permissions { publish: $READ, subscribe: "_INBOX.>" } }
    { user: blind, password: $P, permissions { publish: "$JS.API.*.INFO.>" } }
    { user: keeper, password: $P, permissions { publish { deny: "$JS.API.STREAM.PURGE.*" } } }
    { user: una, password: $P, permissions {
        buckets { carts { write: "{{name()}}.>" } }, streams { PARTS { read: "PARTS.{{name()}}" } }
    } }
    { user: narrow, password: $P, permissions {
        publish: ["$JS.API.STREAM.INFO.KV_own", "$JS.API.DIRECT.GET.KV_own"], subscribe: "mine.>"
    } }
  ] }
  OTHER { jetstream: enabled, users: [ { user: bob, password: $P } ] }
}
""" % (PASSWORD, NKEY.public_key)  # noqa: UP031  the text is full of braces


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ChildServer]:
    with ChildServer(tmp_path_factory.mktemp("server"), CONFIG, jetstream=True) as server:
        yield server


@pytest.fixture
def app(server: ChildServer) -> Iterator[Application]:
    with closing(Application(server.url, user="ann", password=PASSWORD)) as app:
        yield app


@pytest.fixture(scope="module")
def tab(server: ChildServer, chromium: Chromium) -> Page:
    return Page(chromium, server.http_url)


@pytest.fixture
def page(server: ChildServer, tab: Page) -> Iterator[Page]:
    """The page of ann, who may do everything. It must not complain, or render markup."""
    if tab.url != server.http_url or tab.texts("dialog"):
        tab.open(server.http_url)
    if "ann · SHOP" not in tab.text("#user"):
        tab.log_in("ann")
    tab.browser.complaints.clear()
    yield tab
    assert tab.browser.run("document.querySelectorAll('img, i').length") == 0
    assert tab.browser.complaints == []
