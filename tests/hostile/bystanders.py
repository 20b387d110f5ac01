"""Measures how long an action delays another client."""

from __future__ import annotations

import threading
from collections.abc import Callable
from tempfile import TemporaryDirectory
from types import SimpleNamespace
from urllib.request import urlopen

from bench.bystanders.action import STORE, Action
from bench.bystanders.bystander import Bystander
from bench.bystanders.ping import processor_time
from tests.hostile.servers import Server, Starter, eventually
from tests.support.patience import PATIENCE

#: Milliseconds. The aim is 20, but on a shared machine the same work takes from 5 to 22.
MOST = 50.0
#: Noise only lengthens a wait, so the best attempt counts.
ATTEMPTS = 3


class Target:
    """A server, with the methods of :class:`bench.bystanders.action.Server`."""

    def __init__(self, server: Server) -> None:
        self._server = server

    def client(self, **connect: object) -> SimpleNamespace:
        peer = self._server.client(**connect)
        return SimpleNamespace(sock=peer.socket, send=peer.send, ping=peer.ping, hang_up=peer.close)

    def reload(self, old: str, new: str) -> None:
        text = (self._server.directory / "server.conf").read_text()
        assert old in text
        self._server.reload(text.replace(old, new))

    def download(self, path: str) -> None:
        with urlopen(f"{self._server.http_url}/{path}", timeout=PATIENCE) as answer:
            while answer.read(1 << 20):
                pass


def quiet(server: Server) -> None:
    """Wait until the server is idle, that is, until it uses no more processor time than for a
    PING."""

    def idle() -> bool:
        before = processor_time(server.pid)
        threading.Event().wait(0.25)
        return processor_time(server.pid) - before < 0.1

    eventually(lambda: idle() and idle(), "the server has nothing left to do")


def bystander(server: Server, action: Action) -> Bystander:
    """Return a bystander that measures its waits in processor time of the server."""
    return Bystander(server.port, dict(action.identity), server.pid)


def additional_wait(server: Server, action: Action, act: Callable[[], object]) -> float:
    """Return by how many milliseconds an action lengthens the longest wait of a bystander."""
    quiet(server)
    control = bystander(server, action)
    quiet(server)
    usual = control.waits()[-1]
    witness = bystander(server, action)
    act()
    quiet(server)
    return witness.waits()[-1] - usual


def check_delay(start: Starter, action: Action) -> None:
    """Fail if the action delays a bystander too long in each attempt, each with a new server."""
    waits = []
    for _ in range(ATTEMPTS):
        with TemporaryDirectory() as store:
            server = start(action.config.replace(STORE, store))
            try:
                waits.append(additional_wait(server, action, action.prepare(server, 1)))
            finally:
                server.stop()
        if waits[-1] <= MOST:
            break
    assert min(waits) <= MOST
