"""A server with workers as a member of a cluster."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from pubsub.testing.child import OWN_COMMAND, ChildServer
from tests.launch.workers.asking import arrives
from tests.launch.workers.server import WorkerServer, running
from tests.support.client import Client
from tests.support.pages import page
from tests.support.patience import wait_for
from tests.support.ports import free_port

PEERS = {
    "pubsub": OWN_COMMAND,
    "workers": OWN_COMMAND,
    "nats-server": (shutil.which("nats-server") or "",),
}


@pytest.fixture(params=PEERS)
def cluster(
    request: pytest.FixtureRequest, tmp_path: Path
) -> Iterator[tuple[WorkerServer, ChildServer]]:
    """A server with workers, and another member."""
    command = PEERS[request.param]
    if not command[0]:
        pytest.skip("nats-server is not installed: apt-get install nats-server")
    port = free_port()
    ours = f'http: "127.0.0.1:-1", cluster {{ name: C, listen: "127.0.0.1:{port}" }}'
    theirs = (
        f'cluster {{ name: C, listen: "127.0.0.1:-1", routes: ["nats-route://127.0.0.1:{port}"] }}'
    )
    if request.param == "workers":
        theirs += "\nworkers: 2"
    other = tmp_path / "other"
    other.mkdir()
    with running(tmp_path, ours) as server, ChildServer(other, theirs, command=command) as peer:
        yield server, peer


def test_messages_cross_the_cluster_once(cluster: tuple[WorkerServer, ChildServer]) -> None:
    server, peer = cluster
    remote = Client(peer.port).connect()
    clients = [server.client(worker) for worker in (0, 1)]
    for number, client in enumerate(clients):
        client.run(f"SUB ours.{number} 1", "SUB all 2")
        remote.run(f"SUB theirs.{number} {number}")
        wait_for(lambda n=number, c=client: arrives(remote, c, f"ours.{n}"), "a message from there")
        wait_for(lambda n=number, c=client: arrives(c, remote, f"theirs.{n}"), "a message to there")
    remote.run("SUB all 9")
    for publisher in (remote, *clients):
        publisher.send("PUB all 4", "once", "PUB all 3", "end")
        assert [c.until("end").count("once") for c in (remote, *clients)] == [1, 1, 1]


def test_request_reply_and_queue_groups(cluster: tuple[WorkerServer, ChildServer]) -> None:
    server, peer = cluster
    remote = Client(peer.port).connect()
    remote.run("SUB to.remote 1")
    for worker in (0, 1):
        client = server.client(worker)
        client.run(f"SUB to.{worker} 1", f"SUB service.{worker} group 2")
        remote.run("UNSUB 2", f"SUB remote.{worker} group 2")
        for one, other, subject, answers in (
            (remote, client, f"service.{worker}", "to.remote"),
            (client, remote, f"remote.{worker}", f"to.{worker}"),
        ):
            wait_for(lambda o=one, t=other, s=subject: arrives(o, t, s), subject)
            other.run()
            one.send(f"PUB {subject} {answers} 1", "?")
            assert other.until("?") == [f"MSG {subject} 2 {answers} 1", "?"]
            other.send(f"PUB {answers} 1", "!")
            assert one.until("!") == [f"MSG {answers} 1 1", "!"]


def test_other_members_see_one_server(cluster: tuple[WorkerServer, ChildServer]) -> None:
    """Clients of all workers learn of the other members."""
    server, peer = cluster

    def urls(worker: int) -> list[str]:
        found: list[str] = server.client(worker).info.get("connect_urls", [])
        return sorted(found)

    both = sorted(f"127.0.0.1:{port}" for port in (server.child.port, peer.port))
    for worker in (0, 1):
        wait_for(lambda w=worker: urls(w) == both, "the addresses of all members")
    assert page(server.child, "varz")["remotes"] == 1
    wait_for(
        lambda: sorted(Client(peer.port).info.get("connect_urls", [])) == both,
        "the addresses there",
    )
