"""Reload and shutdown under load."""

from __future__ import annotations

import os
import signal
import threading

import pytest

from pubsub.testing.logged import logged_exception
from tests.hostile.flooding import Deaf, load
from tests.hostile.peers import Witness, hello
from tests.hostile.servers import Server, Starter, eventually


def reload_again(server: Server, times: int) -> None:
    for number in range(times):
        before = server.log.count("Reloaded server configuration")
        os.kill(server.pid, signal.SIGHUP)
        eventually(
            lambda before=before: (  # type: ignore[misc]
                server.log.count("Reloaded server configuration") > before
            ),
            f"reload {number}",
        )


def test_reload_loses_no_message(start: Starter) -> None:
    server = start()
    witness = Witness(server.client(), server.client())
    stop = threading.Event()

    def publish() -> None:
        while not stop.is_set():
            witness.speak(100)
            # never more than fits into the buffers of the reader, which reads at the end
            witness.publisher.ping()
            witness.check()

    thread = threading.Thread(target=publish)
    thread.start()
    reload_again(server, 10)
    stop.set()
    thread.join()
    witness.check()
    assert server.varz("connections") == 2


@pytest.mark.parametrize("crowd", [300, pytest.param(3000, marks=pytest.mark.slow)])
def test_sigterm_with_many_clients_under_load_exits_with_0(
    start: Starter, crowd: int, many: int
) -> None:
    server = start("max_pending: 4MB\n")
    peers = [server.client() for _ in range(min(crowd, many))]
    for peer in peers[::10]:
        peer.send(b"SUB load 1\r\nPUB load 100000\r\nhalf")
    with Deaf(server):
        publisher = server.client()
        publisher.send(b"PUB load 8192\r\n" + b"x" * 8192 + b"\r\n")
        publisher.ping()
        server.stop()
        for peer in peers:
            peer.rest()
    assert not logged_exception(server.log)


def test_lame_duck_mode_notifies_all_clients_even_if_some_do_not_read(start: Starter) -> None:
    server = start(
        'lame_duck_duration: "30s"\nlame_duck_grace_period: "10s"\nwrite_deadline: "1s"\n'
    )
    with server.peer() as active, server.peer() as silent, Deaf(server), load(server):
        active.send(hello(protocol=1) + b"PING\r\n")
        active.expect(b"PONG\r\n")
        active.read_info()
        os.kill(server.pid, signal.SIGUSR2)
        active.read_info()
        assert active.info["ldm"] is True
        # it had not sent CONNECT, so it is not affected yet
        assert silent.silent()
        silent.ping()
        with pytest.raises(ConnectionRefusedError):
            server.peer()
        # in lame duck mode, nats-server ignores SIGTERM, too
        os.kill(server.pid, signal.SIGINT)
        eventually(lambda: not server.running, "the end")
    assert not logged_exception(server.log)
    server.kill()
