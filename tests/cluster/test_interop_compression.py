"""Compressed connections between real processes: this server and nats-server at either end."""

from __future__ import annotations

import asyncio
import re
import subprocess
from pathlib import Path

import nats
import pytest

from tests.cluster.leaf_pairs import Inbox, Pair, linked, settled
from tests.cluster.levels import used
from tests.support.aio import until
from tests.support.certs import Authority
from tests.support.ports import free_port
from tests.support.servers import Cluster, Processes, command_of

pytestmark = pytest.mark.compared

#: larger than a read from the socket, and easy to compress
_LONG = b"0123456789abcdef" * 20_000

#: On a busy machine, the one round trip before the next ping can exceed the default of 10 ms.
_NEARBY = '{ mode: s2_auto, rtt_thresholds: ["1m"] }'

_EITHER_END = [("newer", "native"), ("native", "newer")]


@pytest.fixture
def without_compression() -> None:
    """Skips a test if the nats-server on PATH is not of a version before 2.10."""
    (program, *_), _ = command_of("debian")
    version = subprocess.run([program, "--version"], capture_output=True, text=True, check=True)
    if not re.search(r"v2\.\d\.", version.stdout):
        pytest.skip("the nats-server on PATH can compress: put Debian's 2.9 first on PATH")


def _levels(processes: Processes, page: str) -> list[set[str]]:
    """The compression of the connections of each server."""
    pages = [processes.page(name, page) for name in processes.servers]
    return [
        {row["compression"] for row in found.get("leafs") or found["routes"]} for found in pages
    ]


@pytest.mark.parametrize(("hub", "spoke"), _EITHER_END)
@pytest.mark.parametrize(
    ("ours", "theirs", "levels"),
    [
        ("s2_fast", "s2_fast", ("s2_fast", "s2_fast")),
        ("s2_better", "accept", ("s2_better", "s2_better")),
        ("accept", "s2_best", ("s2_best", "s2_best")),
        (_NEARBY, _NEARBY, ("s2_uncompressed", "s2_uncompressed")),
        ('{ mode: auto, rtt_thresholds: ["0", "0", "1m"] }', "s2_fast", ("s2_better", "s2_fast")),
        ("accept", "accept", ("off", "off")),
        ("off", "s2_fast", ("off", "off")),
        ("s2_fast", "off", ("off", "off")),
    ],
)
def test_leaf_nodes_agree_on_compression(
    processes: Processes, hub: str, spoke: str, ours: str, theirs: str, levels: tuple[str, str]
) -> None:
    modes = {"native": ours, "newer": theirs}
    pair = Pair(
        processes,
        hub,
        spoke,
        listener=f"compression: {modes[hub]}",
        remote=f"compression: {modes[spoke]}",
    )
    expected = dict(zip(("native", "newer"), levels, strict=True))

    async def run() -> None:
        await pair.linked()
        here, there = await pair.client(pair.hub), await pair.client(pair.spoke)
        up, down = Inbox(), Inbox()
        await here.subscribe("up.>", cb=up.receive)
        await there.subscribe("down.>", cb=down.receive)
        await settled(there, here, "here")
        await settled(here, there, "there")
        for number in range(100):
            await there.publish(f"up.{number}", b"%d" % number)
            await here.publish(f"down.{number}", b"%d" % number)
        await there.publish("up.long", _LONG)
        await here.publish("down.long", _LONG)
        await until(lambda: len(up.messages) == len(down.messages) == 101, "all arrive")
        for inbox, prefix in ((up, "up"), (down, "down")):
            numbers = [(f"{prefix}.{number}", b"%d" % number) for number in range(100)]
            assert inbox.received == [*numbers, (f"{prefix}.long", _LONG)]
        # with s2_auto, the first PONG corrects the level
        await until(lambda: _levels(processes, "leafz") == [{expected[hub]}, {expected[spoke]}])
        await pair.close()

    asyncio.run(run())


@pytest.mark.parametrize("first", ["native", "newer"])
@pytest.mark.parametrize(
    ("ours", "theirs", "levels"),
    [
        ("s2_fast", "s2_best", ("s2_fast", "s2_best")),
        ("accept", "s2_better", ("s2_better", "s2_better")),
        (_NEARBY, "accept", ("s2_uncompressed", "s2_fast")),
        ("accept", "accept", ("off", "off")),
        ("off", "s2_fast", ("off", "off")),
    ],
)
def test_routes_agree_on_compression(
    cluster: Cluster, first: str, ours: str, theirs: str, levels: tuple[str, str]
) -> None:
    """The second server connects to the first one."""
    modes = {"native": ours, "newer": theirs}
    second = "newer" if first == "native" else "native"
    expected = dict(zip(("native", "newer"), levels, strict=True))
    servers = [
        cluster.join("a", first, extra=f"compression: {modes[first]}"),
        cluster.join("b", second, "a", extra=f"compression: {modes[second]}"),
    ]

    async def run() -> None:
        await until(cluster.meshed, "both are linked")
        here, there = [await nats.connect(server.url) for server in servers]
        inboxes = Inbox(), Inbox()
        for client, inbox in zip((here, there), inboxes, strict=True):
            await client.subscribe("to.*", cb=inbox.receive)
        await settled(there, here, "here")
        await settled(here, there, "there")
        for number in range(100):
            await (here, there)[number % 2].publish(f"to.{number}", b"%d" % number)
        await here.publish("to.long", _LONG)
        await there.publish("to.long", _LONG)
        await until(lambda: all(len(inbox.messages) == 102 for inbox in inboxes), "all arrive")
        sent = [*((f"to.{number}", b"%d" % number) for number in range(100)), ("to.long", _LONG)]
        for inbox in inboxes:
            assert {*inbox.received} == {*sent}
        await until(lambda: _levels(cluster, "routez") == [{expected[first]}, {expected[second]}])
        await here.close()
        await there.close()

    asyncio.run(run())


@pytest.mark.parametrize(("hub", "spoke"), [("debian", "native"), ("native", "debian")])
def test_old_leaf_nodes_and_hubs_link_without_compression(
    processes: Processes, without_compression: None, hub: str, spoke: str
) -> None:
    modes = {name: "compression: s2_fast" if name == "native" else "" for name in (hub, spoke)}
    pair = Pair(processes, hub, spoke, listener=modes[hub], remote=modes[spoke])

    async def run() -> None:
        await pair.linked()
        here, there = await pair.client(pair.hub), await pair.client(pair.spoke)
        await settled(there, here, "here")
        await settled(here, there, "there")
        ours = "hub" if hub == "native" else "spoke"
        (leaf,) = processes.page(ours, "leafz")["leafs"]
        assert leaf["compression"] == "not supported"
        await pair.close()

    asyncio.run(run())


@pytest.mark.parametrize("first", ["native", "debian"])
def test_old_members_link_without_compression(
    cluster: Cluster, without_compression: None, first: str
) -> None:
    second = "debian" if first == "native" else "native"
    for name, kind, *routes in (("a", first), ("b", second, "a")):
        extra = "compression: s2_fast" if kind == "native" else ""
        cluster.join(name, kind, *routes, extra=extra)

    async def run() -> None:
        await until(cluster.meshed, "both are linked")
        ours = "a" if first == "native" else "b"
        assert {row["compression"] for row in cluster.page(ours, "routez")["routes"]} == {
            "not supported"
        }

    asyncio.run(run())


@pytest.mark.parametrize(("hub", "spoke"), [*_EITHER_END, ("python", "python")])
def test_compression_is_inside_tls(
    processes: Processes, tmp_path: Path, hub: str, spoke: str
) -> None:
    authority = Authority(tmp_path)
    mine = authority.issue("localhost", both=True)
    pair = Pair(
        processes,
        hub,
        spoke,
        listener=f'tls {{ cert_file: "{mine.cert_file}", key_file: "{mine.key_file}" }}'
        "\ncompression: s2_fast",
        remote=f'tls {{ ca_file: "{authority.cert_file}" }}\ncompression: s2_better',
    )

    async def run() -> None:
        await pair.linked()
        here, there = await pair.client(pair.hub), await pair.client(pair.spoke)
        inbox = Inbox()
        await here.subscribe("long", cb=inbox.receive)
        await settled(there, here, "here")
        await settled(here, there, "there")
        for _ in range(5):
            await there.publish("long", _LONG)
        await until(lambda: len(inbox.messages) == 5, "all arrive")
        assert inbox.received == [("long", _LONG)] * 5
        assert _levels(processes, "leafz") == [{used("s2_fast")}, {used("s2_better")}]
        await pair.close()

    asyncio.run(run())


@pytest.mark.parametrize("kinds", [*_EITHER_END, ("native", "native"), ("python", "python")])
def test_compressed_routes_may_use_tls(
    cluster: Cluster, tmp_path: Path, kinds: tuple[str, str]
) -> None:
    authority = Authority(tmp_path)
    mine = authority.issue("localhost", both=True)
    extra = (
        f'compression: s2_fast\ntls {{ cert_file: "{mine.cert_file}"\n'
        f'key_file: "{mine.key_file}"\nca_file: "{authority.cert_file}" }}'
    )
    cluster.join("a", kinds[0], extra=extra)
    cluster.join("b", kinds[1], "a", extra=extra)

    async def run() -> None:
        await until(cluster.meshed, "both are linked")
        await until(lambda: _levels(cluster, "routez") == [{used("s2_fast")}] * 2)
        here, there = [await nats.connect(server.url) for server in cluster.servers.values()]
        await settled(there, here, "here")
        await settled(here, there, "there")
        await here.close()
        await there.close()

    asyncio.run(run())


@pytest.mark.parametrize(("hub", "spoke"), [*_EITHER_END, ("native", "native")])
@pytest.mark.parametrize("frames", [False, True])
def test_only_the_frames_of_websocket_are_compressed(
    processes: Processes, hub: str, spoke: str, frames: bool
) -> None:
    port, flag = free_port(), str(frames).lower()
    processes.start(
        "hub",
        hub,
        f'websocket {{ listen: "127.0.0.1:{port}", no_tls: true, compression: {flag} }}\n'
        f'leafnodes {{ listen: "127.0.0.1:{free_port()}", compression: s2_fast }}',
    )
    processes.start(
        "spoke",
        spoke,
        f'leafnodes {{ remotes [ {{ url: "ws://127.0.0.1:{port}", ws_compression: {flag} }} ] }}',
    )

    async def run() -> None:
        for name in processes.servers:
            await until(lambda name=name: linked(processes, name), f"{name} is linked")
        here, there = [await nats.connect(server.url) for server in processes.servers.values()]
        inbox = Inbox()
        await here.subscribe("long", cb=inbox.receive)
        await settled(there, here, "here")
        await settled(here, there, "there")
        await there.publish("long", _LONG)
        await until(lambda: inbox.received == [("long", _LONG)], "it arrives")
        # nats-server does not even offer S2 if the frames are compressed
        assert set().union(*_levels(processes, "leafz")) <= {"off", "not supported"}
        await here.close()
        await there.close()

    asyncio.run(run())
