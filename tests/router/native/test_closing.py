"""Closing connections: at once, or together with others after the turn of the reactor."""

from __future__ import annotations

import contextlib
import os
import select
import socket
import subprocess
import sys
from typing import Any

import pytest

closing = pytest.importorskip(
    "pubsub.router.native.closing", reason="not compiled: pip install -e ."
)
poller = pytest.importorskip("pubsub.router.native.poller", reason="not compiled: pip install -e .")


def connect() -> tuple[int, socket.socket]:
    """A connection: the descriptor of this end, and the other end."""
    near, peer = socket.socketpair()
    peer.settimeout(30)
    return near.detach(), peer


class Reactor:
    """Hangs up on each connection that has input."""

    postponed: tuple[()] = ()

    def _doReadOrWrite(self, selectable: Any, descriptor: int, event: int) -> None:
        closing.hang_up(descriptor)

    def serve_briefly(self, events: list[tuple[int, int]]) -> None:
        """On a busy machine, the turn ends before all connections were served."""
        for descriptor, _ in events:
            closing.hang_up(descriptor)


class Reader:
    """A connection that Twisted reads."""

    has_log_prefix = False


def run_turn(count: int) -> list[socket.socket]:
    """Hang up on ``count`` connections in one turn, and return their peers."""
    connections = [connect() for _ in range(count)]
    with select.epoll() as epoll:
        for descriptor, peer in connections:
            peer.sendall(b"PING\r\n")
            epoll.register(descriptor, select.EPOLLIN)
        readers = {descriptor: Reader() for descriptor, _ in connections}
        poller.poll(Reactor(), epoll.fileno(), 10.0, readers)
    return [peer for _, peer in connections]


def see_end(peer: socket.socket) -> None:
    """Check that the connection ends."""
    # a socket pair is reset if its other end has unread input
    with contextlib.suppress(ConnectionResetError):
        assert peer.recv(1) == b""
    peer.close()


def test_shutdown_reaches_the_peer_although_a_child_process_has_the_descriptor() -> None:
    descriptor, peer = connect()
    inherited = os.dup(descriptor)
    closing.hang_up(descriptor)
    assert peer.recv(1) == b""
    os.close(inherited)
    peer.close()


@pytest.mark.parametrize("count", [1, 2, 100])
def test_connections_that_end_in_one_turn_are_closed(count: int) -> None:
    for _ in range(3):
        for peer in run_turn(count):
            see_end(peer)


def test_forked_process_closes_its_connections() -> None:
    """Threads do not exist in a forked child."""
    script = """if True:
        import os, sys
        # the installed package, not the source
        sys.path.append(sys.path.pop(0))
        from tests.router.native.test_closing import run_turn, see_end
        for peer in run_turn(50):
            see_end(peer)
        child = os.fork()
        for peer in run_turn(50):
            see_end(peer)
        if child:
            assert os.waitpid(child, 0)[1] == 0
    """
    subprocess.run([sys.executable, "-c", script], check=True, timeout=60)
