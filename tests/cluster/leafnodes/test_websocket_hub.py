"""Links to hubs over WebSocket, as exact bytes."""

from __future__ import annotations

from typing import Any

import pytest

from pubsub.connection.handshake_settings import TlsDetails
from pubsub.errors import InvalidOption
from pubsub.wire.frames import FrameCodec
from pubsub.wire.upgrade import UpgradeRules, check_request, read_request
from tests.cluster.leafnodes.soliciting import connect_of, info, second
from tests.cluster.leafnodes.world import Hub, Server, World
from tests.support.peer_frames import received

PROXY = 'proxy { url: "http://127.0.0.1:3128" }'


class WebSocketHub(Hub):
    """A hub that answers the request, and then reads and writes frames."""

    codec: FrameCodec

    def accept(self, path: str = "/leafnode") -> None:
        """Answer the request on the latest connection."""
        found = read_request(self.received())
        assert found is not None
        request, _ = found
        assert request.path == path
        upgrade = check_request(request, UpgradeRules(compression=True, leafnodes=True), 0.0)
        self.codec = FrameCodec(1 << 20, 1 << 20 if upgrade.compressed else 0)
        self.send(upgrade.answer)

    def talk(self, data: bytes, piece: int = 1 << 20) -> bytes:
        """Send ``data`` in a frame, and return the payload of the answers."""
        frame, output = self.codec.encode(data), b""
        for start in range(0, len(frame), piece):
            output += received(self.codec, self.send(frame[start : start + piece]))
        return output


def spoke(
    world: World, remote: str = "", url: str = "ws://hub.example:8080", **more: Any
) -> Server:
    text = f'leafnodes {{ remotes [ {{ url: "{url}"\n{remote} }} ] }}'
    return world.server("spoke", text, **more).start()


@pytest.mark.parametrize("options", ["", "ws_compression: true", "ws_no_masking: true"])
@pytest.mark.parametrize("piece", [1, 1000])
def test_leaf_node_joins_over_websocket(world: World, piece: int, options: str) -> None:
    hub = WebSocketHub(world, 8080)
    server = spoke(world, options)
    hub.accept()
    # over WebSocket, TLS never follows INFO
    assert connect_of(hub.talk(info(tls_required=True), piece))["name"] == "spoke"
    hub.talk(second() + b"LS+ a\r\n", piece)
    assert server.remote_interest() == [(b"a", b"")]
    (link,) = server.table.linked.values()
    assert " - lid_ws:" in link.label()
    server.client().publish("a", b"m")
    assert received(hub.codec, hub.received()) == b"LMSG a 1\r\nm\r\n"


def test_path_of_the_url_precedes_that_of_leaf_nodes(world: World) -> None:
    hub = WebSocketHub(world, 8080)
    spoke(world, url="ws://hub.example:8080/nats/")
    hub.accept("/nats/leafnode")


def test_frames_may_follow_the_answer_at_once(world: World) -> None:
    hub = WebSocketHub(world, 8080)
    server = spoke(world)
    found = read_request(hub.received())
    assert found is not None
    upgrade = check_request(found[0], UpgradeRules(leafnodes=True), 0.0)
    codec = FrameCodec(1 << 20)
    output = received(codec, hub.send(upgrade.answer + codec.encode(info())))
    assert output.startswith(b"CONNECT {")
    received(codec, hub.send(codec.encode(second())))
    assert len(server.table.linked) == 1


def test_tls_begins_before_the_request(world: World) -> None:
    hub = WebSocketHub(world, 8080)
    begun: list[Any] = []

    def join_tls(transport: Any, protocol: Any, options: Any, names: tuple[str, ...]) -> None:
        begun.append((protocol, names))

    spoke(
        world,
        url="wss://hub.example:8080",
        join_tls=join_tls,
        tls_details=lambda transport: TlsDetails(version="TLSv1.3"),
    )
    assert hub.received() == b""
    ((protocol, names),) = begun
    assert names == ("hub.example",)
    protocol.handshakeCompleted()
    hub.accept()
    assert connect_of(hub.talk(info()))["name"] == "spoke"


def test_invalid_tls_options_are_logged_and_retried(world: World) -> None:
    hub = WebSocketHub(world, 8080)

    def join_tls(*arguments: Any) -> None:
        raise InvalidOption("ca_file", "no certificate")

    spoke(world, url="wss://hub.example:8080", join_tls=join_tls)
    world.pass_time(3)
    assert len(hub.wires) >= 3
    assert all(wire.closed for wire in hub.wires)


@pytest.mark.parametrize(
    "answer", [b"HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n", b"INFO {}\r\n"]
)
def test_refusal_is_retried(world: World, answer: bytes) -> None:
    hub = WebSocketHub(world, 8080)
    server = spoke(world)
    hub.send(answer)
    assert hub.wires[0].closed
    world.pass_time(3)
    assert len(hub.wires) >= 3
    assert not server.table.open


def test_silent_and_lost_hubs_are_replaced(world: World) -> None:
    hub = WebSocketHub(world, 8080)
    server = spoke(world)
    world.pass_time(2.2)
    assert hub.wires[0].closed, "it has not answered"
    assert len(hub.wires) == 2
    hub.accept()
    hub.talk(info())
    hub.talk(second())
    assert len(server.table.linked) == 1
    hub.wires[-1].transport.abortConnection()
    world.pass_time(1.1)
    assert not server.table.linked
    assert len(hub.wires) == 3


def test_announced_addresses_for_websocket_are_used(world: World) -> None:
    hub = WebSocketHub(world, 8080)
    server = spoke(world)
    hub.accept()
    hub.talk(info(ws_connect_urls=["10.0.0.1:8081"]))
    (remote,) = server.remotes
    assert [(url.scheme, url.address) for url in remote.urls] == [
        ("ws", "10.0.0.1:8081"),
        ("ws", "hub.example:8080"),
    ]


def test_proxy_forwards_the_request(world: World) -> None:
    hub = WebSocketHub(world, 3128)
    spoke(world, PROXY)
    assert hub.received().startswith(b"CONNECT hub.example:8080 HTTP/1.1\r\n")
    hub.wires[-1].transport.write(b"HTTP/1.1 200 OK\r\n\r\n")
    hub.accept()
    assert connect_of(hub.talk(info()))["name"] == "spoke"
