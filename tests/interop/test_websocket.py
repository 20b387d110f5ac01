"""Clients over WebSocket: answers beside those of nats-server, and the libraries of others.

``NATS_JS`` names a directory with the packages of JavaScript clients: see test_nats_js.py.
"""

from __future__ import annotations

import asyncio
import json
import os
import re
import socket
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import nats
import pytest
from nats.aio.client import Client
from nats.aio.msg import Msg
from nats.errors import NoRespondersError

from pubsub.testing.child import OWN_COMMAND, ChildServer
from tests.interop.conftest import Start
from tests.interop.nats_py import asynchronous
from tests.support.needs.programs import program
from tests.support.pages import page
from tests.support.patience import PATIENCE, wait_for
from tests.support.peer_frames import CLOSE, PING, REQUEST, masked

pytestmark = pytest.mark.interop

CONFIG = """
listen: "127.0.0.1:-1"
http: "127.0.0.1:-1"
websocket { listen: "127.0.0.1:-1", no_tls: true, %s }
"""
OPTIONS = 'same_origin: true, compression: true, headers { X-A: b }, handshake_timeout: "2s"'


@pytest.fixture(scope="module")
def both(
    followed_server: str, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[tuple[ChildServer, ChildServer]]:
    """This server and nats-server, with the same configuration."""
    commands = OWN_COMMAND, (followed_server,)
    ours, theirs = (
        ChildServer(tmp_path_factory.mktemp("websocket"), CONFIG % OPTIONS, command=command)
        for command in commands
    )
    with ours, theirs:
        yield ours, theirs


def address(server: ChildServer) -> tuple[str, int]:
    host, _, port = server._listener("websocket").rpartition("/")[2].partition(":")
    return host, int(port)


def answer(
    server: ChildServer, request: bytes, frames: bytes = b"", *, closed: bool = False
) -> bytes:
    """Return the answer to a request, or that to the frames behind it.

    :param closed: the server closes the connection after it.
    """
    end = b"} \r\n" if frames else b"\r\n\r\n"
    with socket.create_connection(address(server), timeout=PATIENCE) as connection:
        connection.sendall(request)
        output = b""
        while end not in output:
            output += connection.recv(65536)
        if frames:
            connection.sendall(frames)
            output = connection.recv(65536)
            while closed and (more := connection.recv(65536)):
                output += more
        return output


def plain(output: bytes) -> str:
    """Remove INFO and the date, which differ between two servers."""
    head, end, rest = output.decode("latin-1").partition("\r\n\r\n")
    text = head + end + ("" if " 101 " in head else rest)
    return re.sub("Date: .* GMT", "Date", text)


def changed(old: bytes, new: bytes) -> bytes:
    assert old in REQUEST
    return REQUEST.replace(old, new)


def with_header(line: bytes) -> bytes:
    return REQUEST[:-2] + line + b"\r\n\r\n"


@pytest.mark.parametrize(
    "request_",
    [
        REQUEST,
        changed(b"GET", b"POST"),
        changed(b"Host", b"X"),
        changed(b"/1.1", b"/1.0"),
        changed(b"GET / HTTP/1.1\r\nHost", b"GET / HTTP/1.0\r\nX"),
        changed(b"Upgrade: websocket\r\n", b""),
        changed(b"websocket", b"WebSocket, h2c"),
        changed(b"Connection: Upgrade\r\n", b""),
        changed(b"Sec-WebSocket-Key", b"X"),
        changed(b"dGhl", b""),
        changed(b": 13", b": 12"),
        changed(b"/ HTTP", b"/a/b?c=d HTTP"),
        changed(b"/ HTTP", b"/mqtt HTTP"),
        with_header(b"Origin: http://localhost:8080"),
        with_header(b"Origin: http://localhost:8081"),
        with_header(b"Origin: null"),
        with_header(b"Sec-WebSocket-Extensions: permessage-deflate; client_max_window_bits"),
        b"hello\r\n\r\n",
    ],
)
def test_answers_to_requests_are_equal(
    both: tuple[ChildServer, ChildServer], request_: bytes
) -> None:
    ours, theirs = (plain(answer(server, request_)) for server in both)
    assert ours == theirs


@pytest.mark.parametrize(
    ("frames", "closed"),
    [
        (masked(b"CONNECT {}\r\nPING\r\n"), False),
        (masked(b"hey", PING), False),
        (masked(b"PI", 0x02) + masked(b"NG\r\n", 0x80), False),
        (masked(b"\x03\xe8bye", CLOSE), True),
        (masked(b"", CLOSE), True),
        (masked(b'CONNECT {"verbose":false}\r\nPUB a 2000000\r\n'), True),
    ],
)
def test_answers_to_frames_are_equal(
    both: tuple[ChildServer, ChildServer], frames: bytes, closed: bool
) -> None:
    ours, theirs = (answer(server, REQUEST, frames, closed=closed) for server in both)
    assert ours == theirs


def test_info_has_the_same_fields(both: tuple[ChildServer, ChildServer]) -> None:
    def info(server: ChildServer) -> dict[str, Any]:
        with socket.create_connection(address(server), timeout=PATIENCE) as connection:
            connection.sendall(REQUEST)
            output = b""
            while b"} \r\n" not in output:
                output += connection.recv(65536)
        found: dict[str, Any] = json.loads(output[output.index(b"INFO ") + 5 :])
        assert found.pop("port") == address(server)[1]
        return found

    ours, theirs = map(info, both)
    assert list(ours) == list(theirs)
    for name in ("host", "headers", "max_payload", "client_ip", "api_lvl"):
        assert ours[name] == theirs[name]


def test_monitoring_is_equal(both: tuple[ChildServer, ChildServer]) -> None:

    def shown(server: ChildServer) -> tuple[Any, Any]:
        block = page(server, "varz")["websocket"]
        assert block.pop("port") == address(server)[1]
        with socket.create_connection(address(server), timeout=PATIENCE) as connection:
            connection.sendall(REQUEST)
            while b"} \r\n" not in connection.recv(65536):
                pass
            # connections of earlier tests may still be closing
            port, found = connection.getsockname()[1], []

            def is_listed() -> bool:
                """nats-server sends INFO before it lists a connection."""
                found[:] = [c for c in page(server, "connz")["connections"] if c["port"] == port]
                return bool(found)

            wait_for(is_listed, "the connection on the page")
            (client,) = found
        return block, [client["kind"], client["type"], list(client)]

    ours, theirs = map(shown, both)
    assert ours == theirs


# clients


@asynchronous
async def test_nats_py_connects(start: Start) -> None:
    pytest.importorskip(
        "aiohttp", reason="nats-py needs aiohttp for WebSocket: pip install aiohttp"
    )
    url = start(CONFIG % "compression: true")._listener("websocket")
    client = await nats.connect(url, connect_timeout=int(PATIENCE))
    subscription = await client.subscribe("a.*")
    sizes = (0, 5, 100, 70_000, 900_000)
    for size in sizes:
        await client.publish(f"a.{size}", b"x" * size)
    for size in sizes:
        message = await subscription.next_msg(timeout=PATIENCE)
        assert (message.subject, len(message.data)) == (f"a.{size}", size)
    await client.drain()


@pytest.mark.parametrize("options", ["", "ws_compression: true", "ws_no_masking: true"])
@pytest.mark.parametrize("ours", ["hub", "leaf node", "both"])
@asynchronous
async def test_leaf_node_joins_over_websocket(
    followed_server: str, tmp_path_factory: pytest.TempPathFactory, options: str, ours: str
) -> None:
    """This server beside nats-server, on either side."""
    commands = {
        side: OWN_COMMAND if ours in (side, "both") else (followed_server,)
        for side in ("hub", "leaf node")
    }
    text = CONFIG % "compression: true" + 'leafnodes { listen: "127.0.0.1:-1" }'
    with ChildServer(tmp_path_factory.mktemp("hub"), text, command=commands["hub"]) as hub:
        url = hub._listener("websocket")
        remote = f'leafnodes {{ remotes [ {{ url: "{url}", {options} }} ] }}'
        place, text = tmp_path_factory.mktemp("spoke"), f'listen: "127.0.0.1:-1"\n{remote}\n'
        with ChildServer(place, text, command=commands["leaf node"]) as spoke:
            here, there = await nats.connect(hub.url), await nats.connect(spoke.url)
            await _exchange(here, there)
            await here.close()
            await there.close()


async def _exchange(here: Client, there: Client) -> None:
    """Send a request in both directions."""

    async def answer(message: Msg) -> None:
        await message.respond(message.data)

    for client, subject in ((here, "here"), (there, "there")):
        await client.subscribe(subject, cb=answer)
        await client.flush()
    for client, subject in ((here, "there"), (there, "here")):
        payload = subject.encode() * 10_000
        while True:
            try:
                reply = await client.request(subject, payload, timeout=PATIENCE)
                break
            except NoRespondersError:
                await asyncio.sleep(0.05)  # the interest is on its way
        assert reply.data == payload


@pytest.fixture(scope="session")
def run_node() -> Callable[..., str]:
    """Runs a module under Node.js, and returns its output."""
    interpreter = program("NODE", "node")
    packages = os.environ.get("NATS_JS")
    if not packages or not (Path(packages) / "node_modules" / "nats.ws").is_dir():
        pytest.skip("run npm install nats.ws @nats-io/nats-core, and set NATS_JS to the directory")

    option = "--experimental-websocket"
    if subprocess.run([interpreter, option, "-e", ""], capture_output=True).returncode:
        pytest.skip(f"{interpreter} has no WebSocket: install Node.js 20.10 or later")

    def run(text: str, *arguments: str) -> str:
        module = Path(packages) / "websocket.mjs"
        module.write_text(text, encoding="utf-8")
        done = subprocess.run(
            # WebSocket is only a standard feature since Node.js 22
            [interpreter, option, str(module), *arguments],
            capture_output=True, text=True, timeout=PATIENCE,
        )  # fmt: skip
        assert done.returncode == 0, done.stderr
        return done.stdout

    return run


def test_nats_js_connects(run_node: Callable[..., str], start: Start) -> None:
    url = start(CONFIG % "compression: true")._listener("websocket")
    program = """
    import { wsconnect } from "@nats-io/nats-core";
    const client = await wsconnect({ servers: process.argv[2] });
    client.subscribe("echo", { callback: (_, message) => message.respond(message.data) });
    for (const size of [0, 100, 900000]) {
      const reply = await client.request("echo", "x".repeat(size), { timeout: 20000 });
      console.log(reply.string().length);
    }
    await client.drain();
    """
    assert run_node(program, url).split() == ["0", "100", "900000"]
