"""The negotiation of compression, as exact bytes, on routes and leaf nodes."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from pubsub.cluster.routes.protocol import RouteProtocol
from pubsub.errors import ClosedState
from pubsub.values.compression import CompressionOptions
from pubsub.wire.s2 import S2Reader, frames
from tests.cluster.leafnodes.soliciting import connect_of, info, second, spoke
from tests.cluster.leafnodes.world import Hub, Wire, World, a_hub, connect, infos
from tests.cluster.levels import used
from tests.cluster.network import Network
from tests.cluster.raw import CONNECT, INFO, Raw, line, target


class Peer:
    """Compresses and decompresses for the other end."""

    def __init__(self) -> None:
        self._reader = S2Reader()
        self._first = True

    def read(self, data: bytes) -> bytes:
        return b"".join(self._reader.feed(data))

    def encode(self, data: bytes) -> bytes:
        first, self._first = self._first, False
        return frames(data, first=first, effort=1)


def test_leaf_node_begins_compression(world: World) -> None:
    hub, peer = Hub(world, 7422), Peer()
    server = spoke(world, "compression: s2_fast").start()
    answer = hub.send(info(compression="s2_best"))
    (members,) = infos(answer)
    assert members["compression"] == "s2_fast"
    assert answer.endswith(b"}\r\n")
    data = peer.read(hub.send(peer.encode(info(compression="s2_best"))))
    assert connect_of(data)["compress_mode"] == used("s2_fast")
    assert b"LS+ " in peer.read(hub.send(peer.encode(second())))
    assert server.leaf.compression == used("s2_fast")


def test_hub_accepts_compression(world: World, pieces: int) -> None:
    server, peer = a_hub(world, "compression: accept"), Peer()
    wire = Wire(server, pieces)
    assert infos(wire.received())[0]["compression"] == "accept"
    (members,) = infos(peer.read(wire.send(info(compression="s2_better"))))
    assert members["compression"] == "s2_better"
    assert len(members["nonce"]) == 15
    answer = peer.read(wire.send(peer.encode(connect(compress_mode="s2_better"))))
    assert infos(answer)[0]["connect_info"] is True
    assert server.leaf.compression == used("s2_better")
    client = server.client()
    client.subscribe("s")
    assert peer.read(wire.received()) == b"LS+ s\r\n"
    wire.send(peer.encode(b"LMSG s 2\r\nhi\r\n"))
    assert client.received == [(b"s", b"hi")]


@pytest.mark.parametrize("mode", ["accept", "s2_fast"])
def test_hub_links_without_compression(world: World, pieces: int, mode: str) -> None:
    """CONNECT comes first, or INFO with ``off``."""
    server = a_hub(world, f"compression: {mode}")
    for lines in (connect(), info(compression="off") + connect(compress_mode="s2_fast")):
        wire = Wire(server, pieces)
        wire.received()
        assert infos(wire.send(lines))[0]["connect_info"] is True
        wire.close()


def test_unknown_mode_is_refused(world: World) -> None:
    """Also by the end that has connected."""
    complaint = b"-ERR 'unsupported route compression mode \"zstd\"'\r\n"
    wire = Wire(a_hub(world, "compression: s2_fast"))
    wire.received()
    assert wire.send(info(compression="zstd")) == complaint
    assert wire.closed
    hub = Hub(world, 7422)
    spoke(world, "compression: s2_fast").start()
    assert hub.send(info(compression="zstd")) == complaint


@pytest.mark.parametrize("data", [b"INFO []\r\n", b"INFO " + b"x" * 300_000])
def test_first_line_of_a_leaf_node_is_checked(world: World, data: bytes) -> None:
    server = a_hub(world, "compression: s2_fast")
    wire = Wire(server)
    wire.received()
    wire.send(data)
    assert wire.closed
    assert not server.table.open


def test_damage_closes_the_link(world: World) -> None:
    server, peer = a_hub(world, "compression: s2_fast"), Peer()
    wire = Wire(server)
    wire.received()
    wire.send(info(compression="s2_fast"))
    wire.send(peer.encode(connect()))
    leaf = server.leaf
    wire.send(peer.encode(b"PING\r\n")[:-1] + b"?")
    assert wire.closed
    assert leaf.closed_state is ClosedState.READ_ERROR


def test_stranger_may_not_send_large_chunks(world: World) -> None:
    """Before CONNECT, a few bytes must not take megabytes."""
    wire = Wire(a_hub(world, "compression: s2_fast"))
    wire.received()
    wire.send(info(compression="s2_fast"))
    wire.send(b"\xff\x06\x00\x00S2sTwO" + b"\x00\x08\x00\x00abcd\x80\x80\x80\x01")
    assert wire.closed


def test_level_follows_the_round_trip(world: World) -> None:
    hub, leaf = world.pair("compression: s2_auto", "compression: s2_auto")
    link = hub.leaf
    for seconds, level in (
        (0.03, "s2_fast"),
        (0.08, "s2_better"),
        (1.0, "s2_best"),
        (0.0, "s2_uncompressed"),
    ):
        link.ping_sent = hub.context.monotonic() - seconds
        link.pings_out = 1
        link.pong_received()
        assert link.compression == used(level)
    client = leaf.client()
    client.subscribe("s")
    hub.client().publish("s", b"m")
    assert client.received == [(b"s", b"m")]


_HUB = "leafnodes {{ port: 7422, compression: {} }}"
_REMOTE = 'leafnodes {{ remotes [ {{ url: "127.0.0.1:7422", compression: {} }} ] }}'


@pytest.mark.parametrize(
    ("before", "after", "level", "replaced"),
    [
        ("s2_fast", "s2_best", "s2_best", False),
        ("s2_fast", "s2_auto", "s2_uncompressed", False),
        ("s2_fast", "off", "off", True),
        ("off", "s2_fast", "s2_fast", True),
        ("s2_fast", "accept", "s2_better", True),
    ],
)
def test_reload_changes_the_level_or_the_link(
    world: World, before: str, after: str, level: str, replaced: bool
) -> None:
    """Each end of a link has options of its own."""
    hub, leaf = world.pair(f"compression: {before}", "compression: s2_better")
    link = hub.leaf
    hub.reload(_HUB.format(after))
    world.pass_time(3)
    assert (hub.leaf is not link) is replaced
    assert hub.leaf.compression == used(level)
    hub.reload(_HUB.format("s2_fast"))
    world.pass_time(3)
    link = leaf.leaf
    leaf.reload(_REMOTE.format(before))
    world.pass_time(3)
    leaf.reload(_REMOTE.format(after))
    world.pass_time(3)
    assert (leaf.leaf is not link) is replaced
    assert leaf.leaf.compression == used("s2_fast" if after == "accept" else level)


def test_reload_does_not_affect_servers_without_compression(world: World) -> None:
    hub, _ = world.pair("compression: s2_fast", "compression: not_supported")
    link = hub.leaf
    hub.reload(_HUB.format("s2_best"))
    world.pass_time(3)
    assert hub.leaf is link
    assert link.compression == "not supported"


@pytest.mark.parametrize(("seconds", "level"), [(0.009, "off"), (0.03, "s2_fast"), (1, "s2_best")])
def test_only_distant_leaf_nodes_are_compressed_by_default(
    world: World, seconds: float, level: str
) -> None:
    """The kernel knows the distance before any data; a PONG may correct the level later."""

    def measured(transport: Any) -> float:
        return seconds

    hub = world.server("hub", "leafnodes { port: 7422 }", round_trip=measured)
    text = 'leafnodes { remotes [ { url: "127.0.0.1:7422" } ] }'
    leaf = world.server("spoke", text, round_trip=measured).start()
    for link in (hub.leaf, leaf.leaf):
        assert (link.compression == "off") is (level == "off")
        if level != "off":
            link.ping_sent = link.context.monotonic() - seconds
            link.pings_out = 1
            link.pong_received()
        assert link.compression == used(level)


# routes


def _output(raw: Raw) -> bytes:
    raw.node.network.settle(0.05)
    data: bytes = raw.transport.value()
    raw.transport.clear()
    return data


def _fast(network: Network, mode: str = "s2_fast") -> Any:
    return network.node("a", compression=CompressionOptions(mode))


def test_outgoing_route_begins_compression() -> None:
    node, peer = _fast(Network()), Peer()
    raw = Raw(node, RouteProtocol(node.members, target()))
    assert _output(raw).startswith(b"CONNECT ")
    raw.protocol.dataReceived(line(b"INFO", INFO, compression="accept") + b"\r\n")
    (members,) = infos(_output(raw))
    assert (members["compression"], members["server_id"]) == ("s2_fast", "NA")
    assert node.peers() == []
    raw.protocol.dataReceived(peer.encode(line(b"INFO", INFO, compression="s2_fast") + b"\r\n"))
    assert infos(peer.read(_output(raw)))[0]["compression"] == "s2_fast"
    assert node.peers() == ["x"]
    assert raw.protocol.compression == used("s2_fast")


def test_incoming_route_accepts_compression() -> None:
    """Input that follows the INFO at once is compressed, too."""
    node, peer = _fast(Network(), "accept"), Peer()
    raw = Raw(node, RouteProtocol(node.members))
    assert infos(_output(raw))[0]["compression"] == "accept"
    first = line(b"CONNECT", CONNECT) + b"\r\n" + line(b"INFO", INFO, compression="s2_fast")
    raw.protocol.dataReceived(first + b"\r\n")
    assert infos(peer.read(_output(raw)))[0]["compression"] == "s2_fast"
    assert node.peers() == []
    lines = line(b"INFO", INFO, compression="s2_fast") + b"\r\nRS+ $G foo\r\nPING\r\n"
    raw.protocol.dataReceived(peer.encode(lines))
    assert peer.read(_output(raw)).endswith(b"PONG\r\n")
    assert node.peers() == ["x"]
    (interest,) = raw.protocol.link.subscriptions()
    assert interest.subject == b"foo"


def test_no_ping_is_sent_before_the_servers_agree() -> None:
    """It could arrive after the INFO that begins compression."""
    network = Network()
    raw = Raw(_fast(network), RouteProtocol(_fast(network).members))
    _output(raw)
    network.settle(1.5)
    assert b"PING" not in _output(raw)


def test_server_that_never_sends_info_is_closed() -> None:
    """Without INFO, there are no PINGs that would notice a dead connection."""
    network = Network()
    node = _fast(network)
    raw = Raw(node, RouteProtocol(node.members, target()))
    raw.send(line(b"CONNECT", CONNECT))
    assert raw.state is None
    network.settle(2.5)
    assert raw.state is not None


def test_route_with_an_unknown_mode_is_refused() -> None:
    node = _fast(Network())
    raw = Raw(node, RouteProtocol(node.members))
    _output(raw)
    raw.send(line(b"CONNECT", CONNECT), line(b"INFO", INFO, compression="zstd"))
    assert raw.state is ClosedState.PROTOCOL_VIOLATION


def test_reload_changes_the_level_of_routes() -> None:
    node, peer = _fast(Network(), "s2_fast"), Peer()
    raw = Raw(node, RouteProtocol(node.members))
    _output(raw)
    raw.send(line(b"CONNECT", CONNECT))
    raw.protocol.dataReceived(line(b"INFO", INFO, compression="s2_fast") + b"\r\n")
    peer.read(_output(raw))
    raw.protocol.dataReceived(peer.encode(line(b"INFO", INFO) + b"\r\n"))
    peer.read(_output(raw))
    for mode, state in (("s2_best", None), ("off", ClosedState.CLIENT_CLOSED)):
        old = node.context.options
        cluster = replace(old.cluster, compression=CompressionOptions(mode))
        node.context.options = replace(old, cluster=cluster)
        node.members.reloaded(old.cluster)
        assert raw.protocol.compression == used("s2_best")
        assert raw.state is state
