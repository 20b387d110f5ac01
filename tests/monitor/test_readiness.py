"""A real server that takes no clients is alive, but not ready."""

from __future__ import annotations

import json
import os
import signal
import socket
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

from pubsub.health.conditions import HealthCheck
from pubsub.testing.child import ChildServer
from tests.launch.workers.server import running
from tests.support.client import Client
from tests.support.pages import page, response
from tests.support.patience import PATIENCE, wait_for
from tests.transport.accepting import LIMITED

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs workers and Linux's limits")


def failing(server: ChildServer) -> dict[str, str]:
    """The condition by check."""
    found = {}
    for check in HealthCheck:
        status, text = response(server, check.path)
        if status != 200:
            found[check.name.lower()] = json.loads(text)["condition"]
    return found


def unready(condition: str) -> dict[str, str]:
    return {"readiness": condition, "alert": condition}


@pytest.mark.parametrize("workers", [1, 2])
def test_at_max_connections_and_in_lame_duck_mode(tmp_path: Path, workers: int) -> None:
    config = "http: -1, accounts { SYS { users: [{user: s}] } }, system_account: SYS\n"
    config += "no_auth_user: s, lame_duck_duration: '10m', lame_duck_grace_period: '5m'\n"
    with running(tmp_path, config, workers) as server:
        client = server.client(workers - 1)
        wait_for(lambda: not failing(server.child), "the start")
        wait_for(lambda: _connections(server.child) == 1, "the end of other attempts")
        server.child.reload(f"{config}workers: {workers}, max_connections: 1")
        wait_for(lambda: failing(server.child) == unready("connection_limit"), "the limit")
        client.run("SUB r 1")
        for parameter, code in ("startup", 200), ("js-server-only", 503):
            body = json.dumps({parameter: True})
            client.send(f"PUB $SYS.REQ.SERVER.PING.HEALTHZ r {len(body)}", body)
            client.line()
            assert json.loads(client.line())["data"]["status_code"] == code
        server.child.lame_duck()
        closed = {"startup": "not_listening", **unready("not_listening")}
        wait_for(lambda: failing(server.child) == closed, "lame duck mode")
        server.child.kill()


def _connections(server: ChildServer) -> int:
    return page(server, "varz")["connections"]


def test_without_file_descriptors(tmp_path: Path) -> None:
    command = [sys.executable, "-c", LIMITED.replace("64", "128")]
    with ChildServer(tmp_path, "http: -1", command=command) as server:
        with ExitStack() as stack:
            for _ in range(128):
                stack.enter_context(socket.create_connection((server.host, server.port), PATIENCE))
            wait_for(lambda: "Temporary Accept Error" in server.log, "the pause")
            assert failing(server) == unready("not_accepting")
        wait_for(lambda: not failing(server), "free descriptors")
        with Client(server.port) as client:
            client.connect()


@pytest.mark.slow
def test_while_a_worker_hangs(tmp_path: Path) -> None:
    with running(tmp_path, "http: -1") as server:
        wait_for(lambda: not failing(server.child), "the start")
        os.kill(server.pid_of(1), signal.SIGSTOP)
        try:
            wait_for(lambda: failing(server.child) == unready("not_accepting"), "the verdict")
        finally:
            os.kill(server.pid_of(1), signal.SIGCONT)
        wait_for(lambda: not failing(server.child), "the worker")
