"""A server with workers whose port systemd has opened. The test takes the place of systemd."""

from __future__ import annotations

import fcntl
import json
import os
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from urllib.request import urlopen

import pytest

from pubsub.testing.child import OWN_COMMAND
from tests.support.client import Client
from tests.support.patience import PATIENCE, wait_for

#: Makes its first arguments, descriptors, those from 3 on, and executes the others.
_SYSTEMD = """
import os, sys
count = int(sys.argv[1])
for number, descriptor in enumerate(sys.argv[2 : 2 + count]):
    os.dup2(int(descriptor), 3 + number)
os.environ |= {"LISTEN_PID": str(os.getpid()), "LISTEN_FDS": str(count)}
os.execvp(sys.argv[2 + count], sys.argv[2 + count :])
"""

Start = Callable[..., "subprocess.Popen[bytes]"]


@pytest.fixture
def start(tmp_path: Path) -> Iterator[Start]:
    """``start(text, *sockets, names="a:b")``: start a server with this configuration."""
    running: list[subprocess.Popen[bytes]] = []

    def begin(text: str, *sockets: socket.socket, names: str = "") -> subprocess.Popen[bytes]:
        config = tmp_path / "server.conf"
        config.write_text(f"workers: 2\npid_file: '{tmp_path}/pid'\n{text}\n")
        # not those that it makes
        high = [fcntl.fcntl(each.fileno(), fcntl.F_DUPFD, 100) for each in sockets]
        command = [sys.executable, "-c", _SYSTEMD, str(len(high)), *map(str, high)]
        server = subprocess.Popen(
            [*command, *OWN_COMMAND, "-c", str(config)],
            pass_fds=high,
            env={**os.environ, "LISTEN_FDNAMES": names},
        )
        for descriptor in high:
            os.close(descriptor)
        running.append(server)
        return server

    yield begin
    for server in running:
        if server.poll() is None:
            server.terminate()
        assert server.wait(PATIENCE) == 0


def test_all_workers_accept_clients_from_the_socket(start: Start) -> None:
    clients, monitoring = (
        socket.create_server(("127.0.0.1", 0)),
        socket.create_server(("127.0.0.1", 0)),
    )
    port = clients.getsockname()[1]
    server = start("port: 1", clients, monitoring, names="clients:monitoring")
    # the first clients wait for the server
    found = {0: Client(port).connect()}
    while len(found) < 2:
        client = Client(port).connect()
        found.setdefault((client.cid - 1) % 2, client)
    found[0].run("SUB a 1")
    found[1].run("PUB a 2", "hi")
    assert found[0].until("hi") == ["MSG a 1 2", "hi"]
    address = f"http://127.0.0.1:{monitoring.getsockname()[1]}/varz"
    with urlopen(address, timeout=PATIENCE) as answer:
        assert json.load(answer)["port"] == port
    # clients that connect during a restart wait for the next server
    server.terminate()
    assert server.wait(PATIENCE) == 0
    waiting = socket.create_connection(("127.0.0.1", port), PATIENCE)
    start("port: 1", clients)
    assert waiting.recv(4) == b"INFO"


def test_unix_socket_of_systemd_belongs_to_the_first_worker(start: Start, tmp_path: Path) -> None:
    path = str(tmp_path / "socket")
    listening = socket.socket(socket.AF_UNIX)
    listening.bind(path)
    listening.listen()
    text = 'listen: ["127.0.0.1:-1", "systemd:domain=UNIX:index=0"]'
    start(text, listening, names="unix")

    def greeting() -> bytes:
        with socket.socket(socket.AF_UNIX) as client:
            client.settimeout(PATIENCE)
            client.connect(path)
            return client.recv(4)

    assert greeting() == b"INFO"
    pids = Path(f"/proc/{(tmp_path / 'pid').read_text()}/task").iterdir()
    (children,) = [(task / "children").read_text().split() for task in pids]
    os.kill(min(map(int, children)), 9)
    wait_for(lambda: greeting() == b"INFO", "another first worker")
