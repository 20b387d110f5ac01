"""A server with workers as a leaf node, and as a hub. Its first worker has these links."""

from __future__ import annotations

import itertools
import shutil
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import pytest

from pubsub.testing.child import OWN_COMMAND, ChildServer
from tests.launch.workers.asking import arrives
from tests.launch.workers.server import WorkerServer, running
from tests.support.client import Client
from tests.support.patience import wait_for
from tests.support.ports import free_port

PEERS = {
    "pubsub": OWN_COMMAND,
    "nats-server": (shutil.which("nats-server") or "",),
}


@pytest.fixture(params=PEERS)
def command(request: pytest.FixtureRequest) -> tuple[str, ...]:
    """The command of the server at the other end."""
    found = PEERS[request.param]
    if not found[0]:
        pytest.skip("nats-server is not installed: apt-get install nats-server")
    return found


@pytest.fixture(params=["hub", "leaf node"])
def linked(
    request: pytest.FixtureRequest, tmp_path: Path, command: tuple[str, ...]
) -> Iterator[tuple[WorkerServer, ChildServer]]:
    """A server with workers in this role, linked with another server."""
    port = free_port()
    listen = f'leafnodes {{ listen: "127.0.0.1:{port}" }}'
    connect = f'leafnodes {{ remotes: [{{url: "nats-leaf://127.0.0.1:{port}"}}] }}'
    ours, theirs = (listen, connect) if request.param == "hub" else (connect, listen)
    other = tmp_path / "other"
    other.mkdir()
    with running(tmp_path, ours) as server, ChildServer(other, theirs, command=command) as peer:
        yield server, peer


def test_all_workers_exchange_messages_with_the_other_server(
    linked: tuple[WorkerServer, ChildServer],
) -> None:
    server, peer = linked
    remote = Client(peer.port).connect()
    clients = [server.client(worker) for worker in (0, 1)]
    for number, client in enumerate(clients):
        client.run(f"SUB ours.{number} 1", "SUB both 2")
        remote.run(f"SUB theirs.{number} {number}")
        wait_for(lambda n=number, c=client: arrives(remote, c, f"ours.{n}"), "a message from there")
        wait_for(lambda n=number, c=client: arrives(c, remote, f"theirs.{n}"), "a message to there")
    # each message arrives exactly once
    remote.run("PUB both 4", "once", "PUB both 3", "end")
    assert [client.until("end").count("once") for client in clients] == [1, 1]


def test_request_and_reply_over_the_link(linked: tuple[WorkerServer, ChildServer]) -> None:
    server, peer = linked
    remote = Client(peer.port).connect()
    remote.run("SUB service 1", "SUB answers 2")
    for worker in (0, 1):
        client = server.client(worker)
        client.run("SUB answers 1", f"SUB service.{worker} 2")
        wait_for(lambda c=client: arrives(c, remote, "service"), "the service there")
        remote.run()
        client.send("PUB service answers 1", "?")
        assert remote.until("?")[0] == "MSG service 1 answers 1"
        remote.send("PUB answers 1", "!")
        assert client.until("!")[-1] == "!"
        wait_for(lambda c=client, w=worker: arrives(remote, c, f"service.{w}"), "the service here")


@pytest.fixture
def site(tmp_path: Path, command: tuple[str, ...]) -> Iterator[list[Client]]:
    """Clients of a hub, and of each worker of the two members of a cluster of leaf nodes."""
    port, seed = free_port(), free_port()
    with ExitStack() as stack:
        listen = f'leafnodes {{ listen: "127.0.0.1:{port}" }}'
        hub = stack.enter_context(ChildServer(tmp_path, listen, command=command))
        clients = [Client(hub.port).connect()]
        stack.callback(clients[0].close)
        for name, own in (("a", seed), ("b", -1)):
            config = f"""
                cluster {{name: C, listen: "127.0.0.1:{own}", routes: ["nats://127.0.0.1:{seed}"]}}
                leafnodes {{ remotes: [{{url: "nats-leaf://127.0.0.1:{port}"}}] }}
            """
            (tmp_path / name).mkdir()
            member = stack.enter_context(running(tmp_path / name, config))
            clients += [member.client(worker) for worker in (0, 1)]
        yield clients


def test_a_cluster_of_leaf_nodes_delivers_each_message_once(site: list[Client]) -> None:
    for number, client in enumerate(site):
        client.run("SUB all 1", f"SUB all group{number} 2", f"SUB probe.{number} 3")
    for publisher, (number, client) in itertools.product(site, enumerate(site)):
        if publisher is not client:
            wait_for(partial(arrives, publisher, client, f"probe.{number}"), "the interest")
    for publisher in site:
        publisher.send("PUB all 4", "once", "PUB all 3", "end")
        for client in site:
            lines = client.until("end") + client.until("end")
            assert (lines.count("MSG all 1 4"), lines.count("MSG all 2 4")) == (1, 1)
