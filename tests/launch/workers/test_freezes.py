"""Frozen processes with real sockets: each router, workers, TLS and WebSocket."""

from __future__ import annotations

import json
import os
import re
import signal
import socket
import ssl
import time
from contextlib import ExitStack
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from pubsub.router.native.backend import NativeBackend
from pubsub.testing.child import ChildServer
from tests.jetstream.processes.clients import Site
from tests.launch.workers.server import WorkerServer
from tests.support.certs import Authority
from tests.support.client import Client, dial
from tests.support.frames import Frames
from tests.support.needs.engine import needs_engine
from tests.support.patience import wait_for
from tests.support.ports import free_port

_CONFIG = """
workers: {workers}
router: {router}
jetstream {{ store_dir: "{directory}/store" }}
cluster {{ name: C, listen: "127.0.0.1:{cluster}" }}
tls {{ cert_file: "{issued.cert_file}", key_file: "{issued.key_file}" }}
allow_non_tls: true
websocket {{ listen: "127.0.0.1:{websocket}", no_tls: true }}
"""
_TRANSPORTS = "tcp", "tls", "websocket"
#: The frozen ones of two workers.
_WORKERS = [0, 1], [1]


class _Client(Client):
    def __init__(self, server: ChildServer, transport: str) -> None:
        is_framed = transport == "websocket"
        super().__init__(
            Frames(dial(urlsplit(server.websocket_url).port)) if is_framed else server.port
        )
        if transport == "tls":
            self.secure(ssl.create_default_context(cafile=server.directory / "authority.pem"))
        self.connect().subscribe(f"inbox.{self.cid}")

    def begin(self, subject: str, payload: str = "") -> None:
        self.publish(subject, payload, f"inbox.{self.cid}")

    def answer(self) -> dict:
        return json.loads(self.receive().payload)

    def request(self, subject: str, payload: str = "") -> dict:
        self.begin(subject, payload)
        return self.answer()


class _Site:
    """A member with a client that stays and one that leaves, for each transport.

    :param frozen: the processes that stand still. The clients are at the last one of all.
    """

    def __init__(
        self, stack: ExitStack, directory: Path, router: str, workers: int, frozen: list[int]
    ) -> None:
        directory.mkdir()
        authority = Authority(directory)
        (directory / "authority.pem").write_bytes(Path(authority.cert_file).read_bytes())
        ports = {"cluster": free_port(), "websocket": free_port()}
        issued = authority.issue("server")
        config = _CONFIG.format(
            workers=workers, router=router, directory=directory, issued=issued, **ports
        )
        self.server = stack.enter_context(ChildServer(directory, config))
        self._stack, self._workers = stack, workers
        pids = WorkerServer(self.server, workers).pids() if workers > 1 else [self.server.pid]
        self.pids = [pids[each] for each in frozen]
        stack.callback(self.signal, signal.SIGCONT)
        self.staying, self.leaving = ([*map(self._client, _TRANSPORTS)] for _ in range(2))
        assert "error" not in self.staying[0].request("$JS.API.STREAM.CREATE.S", '{"name":"S"}')

    def _client(self, transport: str) -> _Client:
        while True:
            client = _Client(self.server, transport)
            self._stack.enter_context(client)
            if client.cid % self._workers == 0:
                return client

    def logged(self) -> list[int]:
        """The numbers of refusals and drops."""
        found = (re.findall(rf"{verb} (\d+) ", self.server.log) for verb in ("refused", "dropped"))
        return [sum(map(int, each)) for each in found]

    def signal(self, number: int) -> None:
        for pid in self.pids:
            os.kill(pid, number)


@pytest.mark.slow
def test_each_kind_of_process_and_transport_is_covered(tmp_path: Path) -> None:
    """All servers share one freeze, which takes real time."""
    routers = ["python", *["native"] * (not NativeBackend().unavailable())]
    layouts = [*((each, 1, [0]) for each in routers), *(("auto", 2, each) for each in _WORKERS)]
    with ExitStack() as stack:
        sites = [_Site(stack, tmp_path / str(n), *each) for n, each in enumerate(layouts)]
        for site in sites:
            site.signal(signal.SIGSTOP)
        time.sleep(0.5)
        for site in sites:
            for client in site.staying:
                client.begin("$JS.API.STREAM.PURGE.S")
            for client in site.leaving:
                client.begin("S", "abandoned")
                client.send("PUB S 4", "kept")
                client.socket.shutdown(socket.SHUT_WR)
        time.sleep(4.5)
        for site in sites:
            site.signal(signal.SIGCONT)
        for site in sites:
            assert [each.answer()["error"]["err_code"] for each in site.staying] == [10167] * 3
            wait_for(lambda site=site: site.logged() == [3, 3], "the numbers in the log")
            state = site.staying[0].request("$JS.API.STREAM.INFO.S")["state"]
            assert state["messages"] == 3
            for client in site.staying:
                # The PING may have come after the refusal.
                client.request("$JS.API.INFO")
                assert client.request("$JS.API.STREAM.PURGE.S")["success"]


@pytest.mark.slow
@needs_engine
def test_a_first_worker_that_is_frozen_alone_refuses_for_the_others(tmp_path: Path) -> None:
    with Site(tmp_path) as cluster:
        cluster.join("a", "native", top=cluster.jetstream("a") + "workers: 2\n")
        cluster.join("b", "native", "a", top=cluster.jetstream("b"))
        wait_for(lambda: cluster.page("a", "jsz").get("meta_cluster", {}).get("leader"), "a leader")
        workers = WorkerServer(cluster.servers["a"], 2)
        cluster.callback(workers.close)
        client, first = workers.client(1), workers.pid_of(0)
        client.run("SUB inbox 1")
        os.kill(first, signal.SIGSTOP)
        try:
            time.sleep(0.5)
            client.send("PUB $JS.API.STREAM.DELETE.S inbox 0", "")
            time.sleep(4.5)
        finally:
            os.kill(first, signal.SIGCONT)
        assert client.line().startswith(b"MSG inbox ")
        assert json.loads(client.line())["error"]["err_code"] == 10167
