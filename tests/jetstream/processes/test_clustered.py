"""Clustered JetStream with what simulated servers lack: an operator, other stores, workers."""

from __future__ import annotations

import pytest

from pubsub.consensus import library
from tests.jetstream.processes.clients import Site, account_jwt, code
from tests.support.credentials.nsc import Key, Operator
from tests.support.patience import wait_for

pytestmark = pytest.mark.skipif(bool(library.missing()), reason="needs the library for consensus")


def _start(site: Site, names: str, top: str = "", more: str = "") -> None:
    for number, name in enumerate(names):
        site.join(name, "native", *names[:number], top=site.jetstream(name, more) + top)
    for name in names:
        wait_for(lambda name=name: _size(site, name) == len(names), "the cluster")  # type: ignore[misc]


def _size(site: Site, name: str) -> int:
    meta = site.page(name, "jsz").get("meta_cluster", {})
    return int(meta["cluster_size"]) if meta.get("leader") else 0


def test_servers_fetch_the_accounts_of_their_streams(site: Site) -> None:
    operator, keys = Operator(), [Key("A") for _ in range(4)]
    tokens = [account_jwt(operator, key, disk_storage=-1) for key in keys]
    _start(site, "abc", operator.config(*tokens))
    for key, replicas in zip(keys, (1, 1, 1, 3), strict=True):
        client = site.client(key)
        assert client.create(num_replicas=replicas) == 0
        assert client.request("S")["seq"] == 1
    for server in site.servers.values():
        server.kill()
    for server in site.servers.values():
        server.start()
    # no client has asked for the accounts
    wait_for(lambda: not any(map(site.health, "abc")), "the streams")
    clients = [site.client(key, "b") for key in keys]
    assert [client.insist("STREAM.INFO.S")["state"]["messages"] for client in clients] == [1] * 4


@pytest.mark.slow
def test_a_database_has_single_streams_only(site: Site) -> None:
    _start(site, "ab", more="backend: sqlite")
    client = site.client()
    error = client.api("STREAM.CREATE.S", {"name": "S", "num_replicas": 2})["error"]
    assert "only the store 'file' supports replicas" in error["description"]
    assert (client.create(), client.create("M", storage="memory", num_replicas=2)) == (0, 0)
    assert site.client(name="b").request("S")["seq"] == 1
    error = client.api("STREAM.UPDATE.S", {"name": "S", "num_replicas": 2})["error"]
    assert "replicas" in error["description"]
    assert code(client.api("STREAM.DELETE.S")) == 0


@pytest.mark.slow
def test_the_clients_of_all_workers_get_one_answer(site: Site) -> None:
    _start(site, "ab", "workers: 2\n")
    clients = [site.client(name=name) for name in "ab" * 5]
    assert [client.create(num_replicas=2) for client in clients] == [0] * 10
    assert [client.request("S")["seq"] for client in clients] == [*range(1, 11)]
    assert [client.stored() for client in clients] == [10] * 10
    assert [client.messages for client in clients] == [[]] * 10


def test_the_options_of_placement_apply(site: Site) -> None:
    more = 'unique_tag: "az:", limits { max_ha_assets: 1 }'
    for number, (name, zone) in enumerate(zip("abc", (1, 1, 2), strict=True)):
        top = f'{site.jetstream(name, more)}server_tags: ["az:{zone}"]\n'
        site.join(name, "native", *"abc"[:number], top=top)
    wait_for(lambda: [_size(site, name) for name in "abc"] == [3] * 3, "the cluster")
    client = site.client()
    error = client.api("STREAM.CREATE.S", {"name": "S", "num_replicas": 3})["error"]
    assert "server tag not unique" in error["description"]
    wait_for(lambda: client.create(num_replicas=2) == 0, "a server in each zone")
    # the only server of the second zone has its one replicated stream
    assert (client.create("T", num_replicas=2), client.create("T")) == (10005, 0)
