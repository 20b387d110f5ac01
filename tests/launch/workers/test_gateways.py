"""A server with workers as a cluster with gateways. Its first worker has the connections."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from pubsub.errors import ClosedState
from pubsub.interfaces import InternalMessage, RouterSettings
from pubsub.launch.workers.gateways import GatewayRelay, RelayedGateways
from pubsub.testing.child import ChildServer
from tests.cluster.gateways.raw import INFO, OLD_INFO, a_server, command, outbound
from tests.launch.workers.asking import arrives
from tests.launch.workers.server import WorkerServer, running
from tests.support import pages
from tests.support.client import Client
from tests.support.patience import wait_for
from tests.support.ports import free_port
from tests.support.servers import command_of


class _Wire:
    """Carries the messages between workers (IInternalClient)."""

    def __init__(self) -> None:
        self._callbacks: dict[bytes, Callable[[InternalMessage], object]] = {}

    def subscribe(
        self, subject: bytes, callback: Callable[[InternalMessage], object], queue: bytes = b""
    ) -> bytes:
        self._callbacks[subject] = callback
        return subject

    def publish(
        self, subject: bytes, payload: bytes, reply: bytes = b"", headers: bytes = b""
    ) -> int:
        callback = self._callbacks.get(subject)
        if callback is None:
            return 0
        callback(InternalMessage(subject, reply, headers, payload))
        return 1

    def lose(self, subject: bytes) -> None:
        """End a subscription, as its worker has ended."""
        del self._callbacks[subject]


class _Shared:
    """Two workers in memory.

    :ivar raw: the other end of the first worker's gateway.
    """

    def __init__(self, info: dict[str, Any] = INFO) -> None:
        self.first = a_server(to={"B": ["x"]})
        self.raw = outbound(self.first, info)
        self.wire: Any = _Wire()
        self.clock = self.first.network.clock
        self.relay = GatewayRelay(self.first.gateways, self.wire, self.clock)
        self.other = self.first.network.node("w")
        self.orders: list[list[str]] = []
        self.gateways = RelayedGateways(
            self.other.router,
            self.clock,
            b"worker-1",
            self.wire,
            lambda: self.orders.append(self.gateways.nearest()),
        )
        self.client = self.other.client()

    def sent(self, *lines: str) -> list[str]:
        """Return what the other cluster receives after the client has sent these lines."""
        self.raw.received()
        self.client.send(*lines)
        self.first.router.flush()
        return self.raw.received()


def test_interest_before_and_after_the_start_of_a_worker() -> None:
    shared = _Shared()
    shared.raw.send(command(2), b"RS+ $G early", command(3))
    assert shared.sent("PUB early 1", "x") == []
    shared.relay.start()
    assert shared.orders == [["B"]]
    assert shared.sent("PUB early 1", "x") == ["RMSG $G early 1", "x"]
    shared.raw.send(b"RS+ $G late", b"RS- $G early")
    assert shared.sent("PUB early 1", "x", "PUB late 1", "y") == ["RMSG $G late 1", "y"]
    # a worker that requests the state again replaces its gateways
    shared.gateways.start()
    assert shared.sent("PUB late 1", "y") == ["RMSG $G late 1", "y"]


def test_closed_gateway_is_not_used() -> None:
    shared = _Shared(OLD_INFO)
    shared.gateways.start()
    assert shared.sent("PUB any 1", "x") == ["RMSG $G any 1", "x"]
    shared.raw.protocol.close(ClosedState.CLIENT_CLOSED)
    assert shared.orders == [["B"], []]
    shared.client.received()
    shared.client.send("SUB inbox 1", "PUB any inbox 1", "x")
    assert shared.client.received()[1] == "NATS/1.0 503"


def test_messages_of_a_large_output_stay_together() -> None:
    shared = _Shared(OLD_INFO)
    shared.gateways.start()
    size = 700_000
    lines = [line for number in range(4) for line in (f"PUB m.{number} {size}", "x" * size)]
    assert shared.sent(*lines) == [line.replace("PUB", "RMSG $G") for line in lines]
    gateway = shared.first.gateways.outbound["B"]
    assert gateway.link is not None
    assert gateway.link.counters()[2:4] == (4, 4 * size)


def test_slow_cluster_is_disconnected() -> None:
    shared = _Shared(OLD_INFO)
    shared.gateways.start()
    shared.first.router.settings = RouterSettings(max_pending=10)
    gateway = shared.first.gateways.outbound["B"]
    assert gateway.link is not None
    gateway.link.pause_output()
    shared.client.send("PUB m 50", "x" * 50)
    assert gateway.closed_state is ClosedState.SLOW_CONSUMER_PENDING_BYTES


@pytest.mark.parametrize("full", ["nothing", "gateway", "reader"])
def test_worker_pauses_its_publisher_for_a_full_queue(full: str) -> None:
    shared = _Shared(OLD_INFO)
    shared.gateways.start()
    link = shared.first.gateways.outbound["B"].link
    assert link is not None
    if full == "gateway":
        shared.first.router.settings = RouterSettings(max_pending=100_000)
        link.pause_output()
    elif full == "reader":
        shared.raw.send(b"RS- $G $NRG..RELAY full,2447,6d")
    fills: list[float] = []
    shared.client.link.handler.slow_down = lambda queue, *_: fills.append(queue.fill())
    for _ in range(2):
        shared.client.send("PUB m 70000", "x" * 70_000)
        shared.clock.advance(0)
    assert any(fills) == (full != "nothing")


def test_worker_pauses_a_flood_of_gets_until_the_other_cluster_has_read_them() -> None:
    shared = _Shared(OLD_INFO)
    shared.gateways.start()
    fills = []
    shared.client.link.handler.slow_down = lambda queue, *_: fills.append(queue.fill)
    for is_paused in False, False, True:
        shared.client.send(*["PUB $JS.API.DIRECT.GET.S in 0", ""] * 700)
        shared.clock.advance(0)
        assert any(fill() for fill in fills) == is_paused
    for _ in range(18):
        shared.raw.send(b"PONG")
    shared.clock.pump([0.01, 0.01])
    assert not any(fill() for fill in fills)


def test_worker_that_has_ended_receives_nothing() -> None:
    shared = _Shared()
    shared.gateways.start()
    shared.wire.lose(b"gateways.to.worker-1")
    shared.raw.send(command(2), b"RS+ $G foo", command(3))
    assert shared.sent("PUB foo 1", "x") == []


@pytest.fixture(params=["native", "debian", "newer"])
def linked(
    request: pytest.FixtureRequest, tmp_path: Path
) -> Iterator[tuple[WorkerServer, ChildServer]]:
    """A server with workers, and one of another cluster."""
    command, flags = command_of(request.param)
    ports = {"east": free_port(), "west": free_port()}
    texts = {
        name: f'server_name: {name}1, http: "127.0.0.1:-1"\n'
        f'gateway {{ name: {name}, listen: "127.0.0.1:{ports[name]}", gateways: ['
        f' {{ name: {other}, url: "nats://127.0.0.1:{ports[other]}" }} ] }}\n'
        for name, other in (("east", "west"), ("west", "east"))
    }
    directory = tmp_path / "other"
    directory.mkdir()
    with (
        running(tmp_path, texts["east"]) as server,
        ChildServer(directory, texts["west"], flags, command) as peer,
    ):
        for one in (server.child, peer):
            wait_for(lambda one=one: _connected(one), "the gateways")
        yield server, peer


def _connected(server: ChildServer) -> bool:
    page = pages.page(server, "gatewayz")
    return bool(page["outbound_gateways"] and page["inbound_gateways"])


def _has_responders(client: Client, subject: str) -> bool:
    """Whether a request is sent to anyone."""
    lines = client.run("SUB nobody 7", f"PUB {subject} nobody 1", "?", "UNSUB 7")
    return "NATS/1.0 503" not in lines


def test_all_workers_exchange_messages_with_the_other_cluster(
    linked: tuple[WorkerServer, ChildServer],
) -> None:
    server, peer = linked
    remote = Client(peer.port).connect()
    clients = [server.client(worker) for worker in (0, 1)]
    for number, client in enumerate(clients):
        client.run(f"SUB ours.{number} 1", "SUB all 2")
        remote.run(f"SUB theirs.{number} {number}")
        wait_for(lambda n=number, c=client: arrives(remote, c, f"ours.{n}"), "a message from there")
        wait_for(lambda n=number, c=client: arrives(c, remote, f"theirs.{n}"), "a message to there")
    remote.run("SUB all 9")
    for client in clients:
        wait_for(lambda c=client: arrives(c, remote, "all"), "the interest in all")
    for publisher in (remote, *clients):
        publisher.send("PUB all 4", "once", "PUB all 3", "end")
        assert [c.until("end").count("once") for c in (remote, *clients)] == [1, 1, 1]
    assert all(_has_responders(client, "all") for client in clients)
    remote.run("UNSUB 0", "UNSUB 1")
    for number, client in enumerate(clients):
        wait_for(lambda n=number, c=client: not _has_responders(c, f"theirs.{n}"), "the end")


def test_answers_to_new_subscriptions_arrive(linked: tuple[WorkerServer, ChildServer]) -> None:
    """The requester subscribes to the reply subject just before the request."""
    server, peer = linked
    remote = Client(peer.port).connect()
    clients = [server.client(worker) for worker in (0, 1)]
    for service, requester in [(remote, client) for client in clients] + [
        (client, remote) for client in clients
    ]:
        service.run("SUB service 1")
        wait_for(lambda s=service, r=requester: arrives(r, s, "service"), "the service")
        for number in range(10):
            inbox = f"inbox.{service.cid}.{requester.cid}.{number}"
            requester.send(f"SUB {inbox} 3", f"PUB service {inbox} 1", "?")
            service.until(f"MSG service 1 {inbox} 1")
            service.send(f"PUB {inbox} 1", "!")
            assert requester.until("!") == [f"MSG {inbox} 3 1", "!"]
            requester.run("UNSUB 3")
        service.run("UNSUB 1")
        wait_for(lambda r=requester: not _has_responders(r, "service"), "the end of the service")


def test_queue_groups_prefer_their_own_cluster(linked: tuple[WorkerServer, ChildServer]) -> None:
    server, peer = linked
    remote = Client(peer.port).connect()
    clients = [server.client(worker) for worker in (0, 1)]
    remote.run("SUB work group 1", "SUB end 2")
    for client in clients:
        client.run("SUB end 2")
        wait_for(lambda c=client: arrives(c, remote, "work"), "the group there")
        wait_for(lambda c=client: arrives(remote, c, "end"), "the marker")
    for member, publisher in (clients, clients[::-1]):
        member.run("SUB work group 1")
        wait_for(lambda m=member, p=publisher: arrives(p, m, "work"), "the group here")
        for each in (publisher, remote):
            each.send(*["PUB work 3", "job"] * 20, "PUB end 3", "end")
            received = [client.until("end").count("job") for client in (member, remote)]
            assert received == ([20, 0] if each is publisher else [0, 20])
            publisher.until("end")
        member.run("UNSUB 1")
        wait_for(lambda p=publisher: arrives(p, remote, "work"), "the group there again")


def test_pages_show_one_server(linked: tuple[WorkerServer, ChildServer]) -> None:
    server, peer = linked
    remote = Client(peer.port).connect()
    remote.run("SUB counted 1")
    clients = [server.client(worker) for worker in (0, 1)]
    for client in clients:
        wait_for(lambda c=client: arrives(c, remote, "counted"), "the interest")

    def sent() -> tuple[int, int]:
        connection = pages.page(server.child, "gatewayz")["outbound_gateways"]["west"]["connection"]
        return connection["out_msgs"], connection["out_bytes"]

    def are_counted() -> bool:
        """An attempt fails if the server sends a heartbeat through the gateway meanwhile."""
        messages, size = sent()
        for client in clients:
            client.run(*["PUB counted 4", "1234"] * 5)
        for _ in range(10):
            while remote.line() != b"1234\r\n":
                pass
        return sent() == (messages + 10, size + 40)

    wait_for(are_counted, "the messages of both workers")
    (inbound,) = pages.page(peer, "gatewayz")["inbound_gateways"]["east"]
    info = pages.page(server.child, "varz")
    assert inbound["connection"]["name"] == info["server_id"]
    assert info["gateway"]["name"] == "east"


def test_workers_that_start_again_use_the_gateways(
    linked: tuple[WorkerServer, ChildServer],
) -> None:
    server, peer = linked
    remote = Client(peer.port).connect()
    remote.run("SUB there 1")
    witness = server.client(1)
    server.kill_worker(0)
    wait_for(lambda: arrives(witness, remote, "there"), "the new gateways")
    server.kill_worker(1)
    for worker in (0, 1):
        client = server.client(worker)
        client.run(f"SUB here.{worker} 1")
        wait_for(lambda c=client: arrives(c, remote, "there"), "a message to there")
        wait_for(lambda c=client, w=worker: arrives(remote, c, f"here.{w}"), "a message here")
