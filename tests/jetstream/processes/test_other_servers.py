"""JetStream beside other servers of a cluster or a supercluster."""

from __future__ import annotations

import json
import socket

import pytest

from tests.jetstream.processes.clients import Client, Site
from tests.support.databases import database, missing
from tests.support.needs.engine import needs_engine
from tests.support.patience import wait_for
from tests.support.ports import free_port

ACCOUNTS = """
accounts {
  A { users: [{user: a, password: p}], jetstream: true }
  B { users: [{user: b, password: p}], jetstream: true }
  SYS { users: [{user: sys, password: p}] }
}
system_account: SYS
"""
SUSPENDED = "JetStream is suspended"


def link(site: Site, how: str, name: str, kind: str, config: str, *others: str) -> None:
    """Start a server with a route, or a gateway, to others."""
    if how == "route":
        site.join(name, kind, *others, top=config)
        wait_for(lambda: site.page(name, "routez")["num_routes"] >= 4 * len(others), "the routes")
        return
    # the gateway of the cluster C is its server n
    entries = {other: "n" if other == "C" else other for other in others}
    site.start(name, kind, config, site.gateway(name, name, entries))
    for direction in ("inbound_gateways", "outbound_gateways") if others else ():
        wait_for(lambda: site.page(name, "gatewayz").get(direction), "the gateways")  # noqa: B023


def nats_cluster(site: Site, how: str, config: str = ACCOUNTS) -> None:
    """Start two nats-servers, n and m, with the stream S of one message."""
    for name in "nm":
        listen = site.address(name, "gateway")
        gateway = f'gateway {{ name: C, listen: "{listen}" }}' if how == "gateway" else ""
        site.join(name, "newer", "n", "m", top=site.jetstream(name) + config + gateway)
    site.await_health("n", "m")
    client = site.client("a" if config else "", "n")
    wait_for(lambda: client.create() == 0, "the stream")
    assert client.store("S")["seq"] == 1


def uses_stream(client: Client) -> None:
    """Use the stream S, which has one message, and get one answer to each request."""
    wait_for(lambda: client.stored() == 1, "an answer")
    wait_for(lambda: client.request("S").get("seq") == 2, "an acknowledgement")
    assert client.consumer() == 0
    assert client.api("CONSUMER.INFO.S.c")["num_pending"] == 2
    assert client.stored("T") == -10059
    assert client.stored() == 2
    assert client.messages == []


@pytest.mark.interop
@pytest.mark.parametrize("how", ["route", "gateway"])
def test_requests_are_passed_to_nats_server_with_and_without_own_jetstream(
    site: Site, how: str
) -> None:
    nats_cluster(site, how)
    seed = "n" if how == "route" else "C"
    link(site, how, "a", "native", site.jetstream(more="enabled: false") + ACCOUNTS, seed)
    # the stream and the leader may be on m, whose link comes after that to n
    for subject in ("INFO", "STREAM.INFO.S"):
        site.client("a").insist(subject)
    client = site.client("a")
    uses_stream(client)
    assert site.client("b").stored() == -10059
    assert site.health() == ""

    site.reload("a", "enabled: false", "enabled: true")
    wait_for(lambda: SUSPENDED in site.servers["a"].log, "the log line")
    assert SUSPENDED in site.health()
    for each in (client, site.client("a", "n")):
        assert [each.stored(), each.stored()] == [2, 2]
        assert each.messages == []


@pytest.mark.interop
def test_requests_of_the_global_account_are_passed_on_with_their_domain(site: Site) -> None:
    for name in "nm":
        site.join(name, "newer", "n", "m", top=site.jetstream(name, "domain: hub"))
    site.join("a", "python", "n", top="jetstream { enabled: false, domain: hub }")
    site.await_health("n", "m")
    client = site.client()
    # only the leader answers, and its route may be the later one
    assert client.insist("INFO", prefix="$JS.hub.API")["domain"] == "hub"
    assert client.create() == 0


@pytest.mark.parametrize("how", ["route", "gateway"])
def test_one_server_has_jetstream_for_those_without(site: Site, kind: str, how: str) -> None:
    link(site, how, "a", "native", site.jetstream() + ACCOUNTS)
    site.client("a").create()
    site.client("a").request("S")
    link(site, how, "b", kind, ACCOUNTS, "a")
    uses_stream(site.client("a", "b"))
    # nats-server passes this request to the system account, too
    other = site.client("b", "b")
    other.sync("PUB $JS.API.ACCOUNT.PURGE.A x 0\r\n")
    admin = site.client("sys", "b")
    wait_for(lambda: admin.api("ACCOUNT.PURGE.B").get("initiated"), "the answer")
    assert (site.client("a").stored(), site.health()) == (2, "")


@pytest.mark.parametrize("how", ["route", "gateway"])
@needs_engine
def test_a_second_server_with_its_own_files_joins_the_first(site: Site, how: str) -> None:
    link(site, how, "a", "native", site.jetstream() + ACCOUNTS)
    client = site.client("a")
    client.create()
    client.request("S")
    link(site, how, "b", "python", site.jetstream("b") + ACCOUNTS, "a")
    for name in "ab":
        wait_for(lambda: site.page(name, "jsz").get("meta_cluster", {}).get("leader"), "a leader")  # noqa: B023
    wait_for(lambda: not site.health() and not site.health("b"), "health")
    site.client("a", "b").insist("STREAM.INFO.S")
    uses_stream(site.client("a", "b"))
    assert SUSPENDED not in site.servers["a"].log + site.servers["b"].log


@pytest.mark.parametrize("how", ["route", "gateway"])
def test_servers_of_different_domains_answer_only_their_own_clients(site: Site, how: str) -> None:
    link(site, how, "a", "native", site.jetstream("a", "domain: one") + ACCOUNTS)
    link(site, how, "b", "native", site.jetstream("b", "domain: two") + ACCOUNTS, "a")
    first, second, early = site.client("a"), site.client("a", "b"), site.client("a", "b")
    early.sync("SUB info 1")
    # a new server first waits for the announcements from behind its gateway
    wait_for(
        lambda: early.sync("PUB $JS.API.INFO info 0\r\n") or not site.health("b"),
        "health",
        eager=True,
    )
    assert second.create("T") == 0
    assert not [each for each in early.messages if b'"domain":"one"' in each.payload]
    wait_for(lambda: not site.health(), "health")
    assert first.create("S") == 0
    # the requests have reached the other server when this message has
    second.sync("SUB done 1")
    wait_for(lambda: first.sync("PUB done 0\r\n") or second.sync() or second.messages, "a message")
    assert [each.api("STREAM.NAMES")["streams"] for each in (first, second)] == [["S"], ["T"]]
    assert site.health() == site.health("b") == ""


def test_a_leaf_node_with_the_same_domain_and_system_account_is_no_rival(site: Site) -> None:
    port = free_port()
    site.join(
        "a", "native", top=f'{site.jetstream()}{ACCOUNTS}leafnodes {{ listen: "127.0.0.1:{port}" }}'
    )
    admin = site.client("sys")
    admin.sync("SUB $SYS.SERVER.*.STATSZ 1")
    remote = f'leafnodes {{ remotes: [{{url: "nats://sys:p@127.0.0.1:{port}", account: SYS}}] }}'
    site.start("b", "native", site.jetstream("b") + ACCOUNTS + remote)
    admin.wait_until(lambda: len({each.subject for each in admin.messages}) >= 2)
    assert (site.health(), site.client("a").create()) == ("", 0)


@pytest.mark.skipif(bool(missing()), reason=missing())
def test_servers_form_one_jetstream_only_with_the_same_database(site: Site) -> None:
    def shared(name: str, url: str) -> str:
        more = f'backend: postgresql, backend_options {{ url: "{url}", shards: 2 }}'
        return site.jetstream(name, more) + ACCOUNTS

    url = database().new_schema()
    link(site, "route", "a", "native", shared("a", url))
    link(site, "route", "b", "native", shared("b", url), "a")
    wait_for(lambda: all(site.page(name, "varz")["jetstream"] for name in "ab"), "the handover")
    client = site.client("a", "b")
    client.insist("STREAM.CREATE.S", {"name": "S"})
    wait_for(lambda: not site.health() and not site.health("b"), "health")
    link(site, "route", "c", "native", shared("c", database().new_schema()), "a")
    for name, others in (("a", "c"), ("b", "c"), ("c", "a, b")):
        wait_for(lambda: f"that of {others} in" in site.health(name), "the report")  # noqa: B023
    site.servers["c"].stop()
    wait_for(
        lambda: all("resumed: no conflicting" in site.servers[name].log for name in "ab"), "the end"
    )
    assert client.insist("STREAM.INFO.S")["config"]["name"] == "S"
    assert "that of b" not in site.servers["a"].log


@pytest.mark.interop
def test_the_first_info_of_routes_and_gateways_has_the_fields_of_nats_server(site: Site) -> None:
    found = []
    for name, kind in (("a", "native"), ("n", "newer")):
        port = site.port(name, "gateway")
        gateway = f'gateway {{ name: C, listen: "127.0.0.1:{port}" }}'
        top = site.jetstream(name, "domain: hub") + ACCOUNTS + gateway
        site.join(name, kind, name, top=top, extra="compression: off")
        for listener in (site.port(name), port):
            with (
                socket.create_connection(("127.0.0.1", listener)) as link_,
                link_.makefile() as file,
            ):
                found.append(sorted(json.loads(file.readline()[5:])))
    # ours alone: it keeps domains apart from the first message on
    found[1].remove("domain")
    assert found[:2] == found[2:]
