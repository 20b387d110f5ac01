"""On a server with logins, other machines and pages of other sites get only figures and health."""

from __future__ import annotations

import json
import re
from dataclasses import replace
from http.client import IncompleteRead
from urllib.request import Request, urlopen

import pytest
from twisted.internet.address import IPv4Address
from twisted.internet.task import Clock

from pubsub.config.build import configure
from pubsub.embed import serve
from pubsub.health import conditions as health
from pubsub.monitor.dashboard.public import TABLES
from pubsub.monitor.dashboard.tables import Tables
from pubsub.monitor.metrics.page import GROUPS
from pubsub.monitor.pages import Caller, Pages
from pubsub.monitor.public import fields, health_text, reduced
from pubsub.monitor.public_pages import SHAPES
from pubsub.monitor.server import monitor_site
from pubsub.server import PubSubServer
from tests.monitor.browsing import Browser
from tests.monitor.metrics.everything import linked_server, samples
from tests.monitor.strangers import PROXIED, SECRET, USER, read, used_server
from tests.support.finished import finished
from tests.support.patience import PATIENCE, wait_for

LOGINS = "authorization { user: a, password: b }"
EVENTS = "dashboard/events?table="
#: Each of these shows the secret on the server's machine.
PAGES = [
    "varz",
    "/varz",
    "connz?auth=1",
    "connz?subs=1",
    "connz?subs=detail",
    "connz?state=closed&auth=1",
    "connz?auth=1&public=false",
    "leafz?subs=1",
    "subsz?subs=1",
    "subscriptionsz?subs=1",
    "accountz?acc=A",
    "jsz?consumers=1",
    "jsz?consumers=1&direct-consumers=1&config=1&raft=1",
    "mqttz?sessions=1",
    "healthz",
    "healthz?details=true",
    "metrics",
    "debug/vars",
    *(EVENTS + name for name in ("", "connections", "closed", "streams", "mqtt", "log")),
    f"{EVENTS}consumers&account=A&stream=P",
    f"{EVENTS}sources&account=A&stream=COPY",
    f"{EVENTS}subjects&account=A&prefix=reset",
]


@pytest.fixture(scope="module", params=["", pytest.param("workers: 2", marks=pytest.mark.slow)])
def used(request, tmp_path_factory):
    with used_server(tmp_path_factory.mktemp("used"), request.param) as (server, profiles):
        yield server.http_url, profiles


@pytest.mark.parametrize("page", PAGES)
def test_page_has_nothing_private(used, page):
    url = f"{used[0]}/{page}"
    for headers in (PROXIED, {"Origin": "https://other.example"}):
        code, answered, text = read(url, **headers)
        assert code == 200
        assert SECRET not in text
        assert "tunnel" in answered["Pubsub-Withheld"]
    _, answered, text = read(url)
    assert SECRET in text
    assert (answered["Pubsub-Withheld"], answered["Vary"]) == (None, "Origin")


@pytest.mark.parametrize(
    ("page", "found"),
    [
        (f"connz?user={USER}", '"cid"'),
        (f"connz?mqtt_client=device-{SECRET}", '"cid"'),
        (f"connz?acc=A&filter_subject=reset.{SECRET}", '"cid"'),
        (f"subsz?subs=1&test=reset.{SECRET}", '"total": [1-9]'),
        (f"mqttz?client_id=device-{SECRET}", '"queued"'),
        *((f"{EVENTS}{name}&search={SECRET}", '"total": [1-9]')
          for name in ("connections", "closed", "streams", "mqtt")),
    ],
)  # fmt: skip
def test_search_confirms_no_guess(used, page, found):
    assert re.search(found, read(f"{used[0]}/{page}")[2])
    code, _, text = read(f"{used[0]}/{page}", **PROXIED)
    assert code == 200
    assert not re.search(found, text)


def test_log_and_stacks_are_withheld(used):
    assert json.loads(read(f"{used[0]}/{EVENTS}log", **PROXIED)[2])["table"]["is_withheld"]
    assert ".py:" in read(f"{used[0]}/stacksz")[2]
    code, _, text = read(f"{used[0]}/stacksz", **PROXIED)
    assert (code, ".py:" in text, "tunnel" in text) == (200, False, True)


@pytest.mark.parametrize(
    ("page", "code", "private"),
    [
        ("vars", 200, SECRET),
        ("pprof/cmdline", 403, SECRET),
        ("pprof/goroutine?debug=2", 403, ".py"),
    ],
)
def test_port_for_profiles_has_the_same_rule(used, page, code, private):
    assert private in read(f"{used[1]}/debug/{page}")[2]
    answered, _, text = read(f"{used[1]}/debug/{page}", **PROXIED)
    assert (answered, private in text) == (code, False)


def test_exporters_get_accounts_limits_descriptions_and_metadata(used):
    def page(path):
        return json.loads(read(f"{used[0]}/{path}", **PROXIED)[2])

    assert {each.get("account") for each in page("connz?auth=1")["connections"]} == {"A"}
    (account,) = page("jsz?consumers=1&config=1&acc=A")["account_details"]
    stream = next(each for each in account["stream_detail"] if each["name"] == "P")
    (consumer,) = stream["consumer_detail"]
    assert (stream["config"]["max_msgs"], stream["state"]["messages"]) == (77, 4)
    assert consumer["config"]["description"] == "invoices"
    assert consumer["config"]["metadata"]["team"] == "billing"
    assert consumer["waiting_keys"]["num_keys"] == 1
    (warning,) = page("healthz")["warnings"]
    assert (warning["condition"], warning["stream"]) == ("dead_letters_blocked", "P")
    assert warning["warning"].startswith(health.DEAD_LETTERS_BLOCKED.meaning)


def test_metrics_have_all_series_with_numbers_for_filters(used):
    url = f"{used[0]}/metrics"
    wait_for(lambda: "source_lag{" in read(url)[2], "the sources")
    own, public = samples(read(url)[2]), samples(read(url, **PROXIED)[2])
    assert {name: len(own[name]) for name in own} == {name: len(public[name]) for name in public}
    assert {"#1", "#2"} <= {*sum(public["jetstream_stream_source_lag"], ())}


def test_labels_are_known_to_have_no_user_and_no_subject():
    """A new label needs a look at ``Scrape.is_public``."""
    known = """
        server_id version nats_version python router reactor check condition level limit queue
        generation kind account account_id account_name cid remote_name gateway_name ip port name
        remote_gateway_name storage stream_name is_stream_leader consumer_name is_consumer_leader
        follower source_name source_api source_deliver source_filter mirror_name mirror_api
        mirror_deliver mirror_filter
    """
    assert {label for group in GROUPS for label in group.labels} - {*known.split()} == set()


@pytest.mark.parametrize("page", ["routez", "gatewayz", "leafz"])
@pytest.mark.parametrize("subs", [b"1", b"detail"])
def test_links_have_their_figures_without_the_interest(page, subs):
    server = linked_server()
    server.options = replace(
        server.options, authorization=configure(text=LOGINS, path="f").options.authorization
    )
    pages = Pages(server, Clock())

    def shown(subs, caller):
        subs = b"1" if subs == b"detail" and page == "leafz" else subs
        return json.loads(
            b"".join(finished(pages.answer(f"/{page}", b"accs=1&subs=" + subs, caller)).body)
        )

    assert shown(subs, Caller(is_stranger=True)) == shown(b"0", Caller()) != shown(subs, Caller())


def test_field_is_left_out_until_it_is_listed():
    page = {"name": "a", "count": 1, "new": "b", "by_subject": {"c": 1}, "rows": [{"new": "d"}]}
    shown = json.loads(json.dumps(reduced(page, fields("name rows")), default=list))
    assert shown == {"name": "a", "count": 1, "rows": [{}]}


def test_each_page_and_table_is_listed_or_known_to_be_withheld(server):
    pages = {path.rpartition("/")[2] for path in Pages(server, Clock())._pages}
    assert pages - {*SHAPES} == {"", "stacksz", "vars", "metrics", "ipqueuesz"}
    assert {*Tables(server, Clock())._views} - {*TABLES} == {"log", "subjects", "mqtt"}


def test_health_keeps_only_the_texts_about_servers():
    assert health_text(health.MEMBER_OFFLINE.name, "b is offline") == "b is offline"
    assert "ann" not in health_text(health.QUEUE_OVERLOADED.name, "the busiest client is ann")


@pytest.mark.parametrize(
    ("peer", "reached", "headers", "is_stranger"),
    [
        ("127.0.0.1", "127.0.0.1", "Host: localhost:8222", False),
        ("127.0.0.1", "127.0.0.1", "Host: 0.0.0.0:8222", False),
        ("::1", "::1", "Host: [::1]:8222\r\nOrigin: http://[::1]:8222", False),
        ("::ffff:127.0.0.1", "::ffff:127.0.0.1", "Accept: */*", False),
        # another machine; a port that Docker publishes; two service meshes
        ("192.0.2.7", "192.0.2.1", "Host: 192.0.2.1:8222", True),
        ("172.17.0.1", "172.17.0.2", "Host: localhost:8222", True),
        ("127.0.0.6", "192.0.2.1", "Host: localhost:8222", True),
        ("192.0.2.1", "192.0.2.1", "Host: 192.0.2.1:8222", True),
        # proxies
        ("127.0.0.1", "127.0.0.1", "Host: localhost\r\nX-Real-IP: 192.0.2.7", True),
        ("127.0.0.1", "127.0.0.1", "Host: localhost\r\nForwarded: for=192.0.2.7", True),
        # pages of other sites
        ("127.0.0.1", "127.0.0.1", "Host: other.example:8222", True),
        ("127.0.0.1", "127.0.0.1", "Host: localhost:8222\r\nOrigin: http://localhost:3000", True),
        ("127.0.0.1", "127.0.0.1", "Host: localhost:8222\r\nOrigin: null", True),
    ],
)
@pytest.mark.parametrize("config", [LOGINS, ""])
def test_who_is_a_stranger(busy, config, peer, reached, headers, is_stranger):
    busy.options = configure(text=config, path="f").options
    browser = Browser(monitor_site(busy, Clock()))
    browser.transport.peerAddr = IPv4Address("TCP", peer, 50000)
    browser.transport.hostAddr = IPv4Address("TCP", reached, 8222)
    code, _, body = browser.send(f"GET /connz?auth=1 HTTP/1.1\r\n{headers}\r\n\r\n".encode())
    assert (code, b'"alpha"' in body) == (200, True)
    assert (b'"ann"' not in body) == (is_stranger and bool(config))


def test_reload_that_adds_logins_ends_the_log_and_http_users_see_everything(tmp_path):
    path, port = tmp_path / "server.conf", 'http: "127.0.0.1:-1"\n'
    path.write_text(port)
    with serve(path) as server:
        url = f"{server.http_url}/{EVENTS}log"

        def reload(config):
            path.write_text(port + config)
            server.submit(PubSubServer.reload).result()

        assert "is_withheld" not in read(url, **PROXIED)[2]
        with urlopen(Request(url, headers=PROXIED), timeout=PATIENCE) as events:
            reload(LOGINS)
            with pytest.raises((IncompleteRead, ConnectionError)):
                events.read()
        assert "is_withheld" in read(url, **PROXIED)[2]
        reload(LOGINS + "\nhttp_users: [ { token: t, read_only: true } ]")
        code, _, text = read(url, **PROXIED, Authorization="Bearer t")
        assert (code, "is_withheld" in text) == (200, False)
