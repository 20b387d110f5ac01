"""Account limits across real processes, of this server and of nats-server.

nats-server is looked for on PATH (Debian's 2.9.10) and in the environment variable NATS_SERVER
(a newer one).
"""

from __future__ import annotations

import asyncio
from typing import Any

import nats
import pytest
import pytest_twisted
from nats.aio.client import Client
from twisted.internet import reactor
from twisted.internet.threads import deferToThread

from pubsub.config.build import configure
from pubsub.server import PubSubServer
from pubsub.system import remote_servers
from pubsub.testing.child import ChildServer
from tests.support.aio import until as true
from tests.support.patience import until
from tests.support.ports import free_port
from tests.support.reactor_peer import Peer, connect
from tests.support.servers import Cluster, command_of

pytestmark = pytest.mark.compared

PAIRS = [
    ("native", "native"),
    ("python", "newer"),
    *((ours, other) for ours, other in (("native", "debian"), ("native", "newer"))),
    *((other, "native") for other in ("debian", "newer")),
]
each_pair = pytest.mark.parametrize(("first", "second"), PAIRS)

FULL = "maximum account active connections exceeded"
LOGIN = b'CONNECT {"verbose":false,"user":"a","pass":"a"}\r\nPING\r\n'


def top(connections: int, leafnodes: int = -1, port: int = 0) -> str:
    """A configuration with a limited account and a system account."""
    listener = f'leafnodes {{ listen: "127.0.0.1:{port}" }}' if port else ""
    limits = f"max_connections: {connections}, max_leafnodes: {leafnodes}"
    return f"""
        system_account: SYS
        accounts {{
            SYS {{ users: [ {{ user: s, password: s }} ] }}
            A {{ users: [ {{ user: a, password: a }} ], limits {{ {limits} }} }}
        }}
        {listener}
    """


async def connect_if_room(server: ChildServer) -> Client | None:
    """Connect a client of the account; return ``None`` if the account is full."""
    errors: list[str] = []
    refusals = server.log.count(FULL)

    async def record(error: Exception) -> None:
        errors.append(str(error))

    try:
        client = await nats.connect(
            server.url, user="a", password="a", allow_reconnect=False, error_cb=record
        )
        await client.flush()
    except nats.errors.Error as error:
        errors.append(str(error))
    else:
        return client
    if not any(FULL in each for each in errors):
        # The client was connected briefly. It can lose the server's last error if it is sending at
        # that moment; the log contains the error.
        assert any("reset" in each for each in errors), errors
        await true(lambda: server.log.count(FULL) > refusals, "the server logs the refusal")
    return None


async def is_full(server: ChildServer) -> bool:
    """Whether a client is refused; an accepted one disconnects."""
    client = await connect_if_room(server)
    if client is not None:
        await client.close()
    return client is None


@each_pair
def test_clients_of_both_servers_count_for_the_limit(
    cluster: Cluster, first: str, second: str
) -> None:
    """Both servers refuse a third client until a client disconnects or a server stops."""
    # Reconnecting clients must not switch to the other server.
    cluster.join("a", first, top=top(2), extra="no_advertise: true")
    cluster.join("b", second, "a", top=top(2), extra="no_advertise: true")
    a, b = cluster.servers["a"], cluster.servers["b"]

    async def play() -> None:
        await true(lambda: cluster.meshed("a", "b"), "they are linked")
        clients: dict[str, Client | None] = {}

        async def full_with(**servers: ChildServer) -> bool:
            # A probe that a server accepts before it has the other's count is one client too many,
            # and the other server then closes one of its own. That one connects again.
            for name, server in servers.items():
                client = clients.get(name)
                if client is None or not client.is_connected:
                    clients[name] = await connect_if_room(server)
            if not (await is_full(a) and await is_full(b)):
                return False
            return all((client := clients[name]) and client.is_connected for name in servers)

        await true(lambda: full_with(one=a, two=b), "there are two")
        await clients["one"].close()
        await true(lambda: full_with(two=b, three=b), "there are two again")
        b.stop()
        for _ in range(2):
            await true(lambda: connect_if_room(a), "there is room")
        assert await is_full(a)

    asyncio.run(play())


def leafs(cluster: Cluster, name: str) -> int:
    """Return the number of leaf nodes of a server."""
    return len(cluster.page(name, "leafz").get("leafs") or [])


@each_pair
def test_leaf_nodes_of_both_servers_count_for_the_limit(
    cluster: Cluster, first: str, second: str
) -> None:
    """Both servers refuse a second one until the first has disconnected.

    It counts for the client limit of its own server, but not for that of the other.
    """
    ports = {"a": free_port(), "b": free_port()}
    cluster.join("a", first, top=top(1, 1, ports["a"]), extra="no_advertise: true")
    cluster.join("b", second, "a", top=top(1, 1, ports["b"]), extra="no_advertise: true")

    def spoke(name: str, hub: str) -> ChildServer:
        url = f"nats-leaf://a:a@127.0.0.1:{ports[hub]}"
        text = f'leafnodes {{ reconnect: "1s", remotes: [ {{ url: "{url}" }} ] }}'
        return cluster.start(name, "native", text)

    async def play() -> None:
        await true(lambda: cluster.meshed("a", "b"), "they are linked")
        leaf = spoke("x", "a")
        await true(lambda: leafs(cluster, "a") == 1, "the first is in")
        other = spoke("y", "b")
        await true(lambda: FULL in cluster.servers["b"].log, "the second is refused")
        # nats-server may list the refused one for a moment (2.9.10 permanently)
        inside = "y" if second == "debian" else "b"
        await true(lambda: leafs(cluster, inside) == 0, "it is out")
        assert leafs(cluster, "y") == 0
        assert await is_full(cluster.servers["a"])
        client = None
        while client is None:
            client = await connect_if_room(cluster.servers["b"])
        await client.close()
        leaf.stop()
        # at either server, since each announces the other to its leaf nodes
        await true(lambda: leafs(cluster, "y") == 1, "the second is in")
        other.stop()

    asyncio.run(play())


async def entered(server: PubSubServer) -> Peer | None:
    """Connect a client to a server in this process; return ``None`` if the account is full."""
    peer = await connect("127.0.0.1", server.port)
    peer.send(LOGIN)
    await until(lambda: peer.lost or b"PONG" in peer.received, "an answer")
    return None if peer.lost else peer


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["debian", "newer", "native"])
@pytest_twisted.ensureDeferred
async def test_connections_of_a_killed_server_are_removed_after_a_while(
    cluster: Cluster, kind: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """After ``kill -9``, a server sends no message about its end; the time limit is shortened
    here."""
    monkeypatch.setattr(remote_servers, "_SILENCE", 15.0)
    text = f'listen: "127.0.0.1:-1"\ncluster {{ name: C, listen: "127.0.0.1:-1" }}\n{top(2)}'
    command_of(kind)  # skips the test before anything is started
    server = PubSubServer(configure(text=text, path="f").options, reactor)
    await server.open()
    try:
        await _until_not_counted(cluster, kind, server)
    finally:
        await server.close()


async def _until_not_counted(cluster: Cluster, kind: str, server: PubSubServer) -> None:
    """Fill both servers, kill the other one, and wait until a new client is accepted."""
    port = server.cluster.port
    other = await deferToThread(lambda: cluster.join("b", kind, port, top=top(2)))
    await until(lambda: server.cluster.members.remotes, "they are linked")
    there = await connect("127.0.0.1", other.port)
    there.send(LOGIN)
    await there.until(b"PONG\r\n")
    remote_counts: Any = server.accounts._remote_counts
    await until(lambda: remote_counts.clients("A") == 1, "the other server's client is counted")
    here = await entered(server)
    assert here is not None
    assert await entered(server) is None
    other.kill()
    assert await entered(server) is None
    await until(lambda: not remote_counts.clients("A"), "the client is not counted any more")
    third = await entered(server)
    assert third is not None
    for peer in (here, third):
        peer.transport.loseConnection()
