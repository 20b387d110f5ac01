"""The listening port when the process is out of file descriptors."""

from __future__ import annotations

import errno
import os
import socket
import sys
from pathlib import Path
from typing import Any

import pytest
from twisted.internet.protocol import Factory, Protocol
from twisted.logger import LogEvent, Logger, formatEvent

from pubsub.transport.accepting import FIRST_REST, LONGEST_REST, RestingPort
from tests.server.processes import running
from tests.support.client import Client
from tests.support.needs.router import native_backend
from tests.support.patience import PATIENCE
from tests.transport.accepting import LIMITED, Reactor


class Socket:
    """A listening socket with results that the test defines."""

    def __init__(self) -> None:
        self.outcomes: list[Any] = []

    def accept(self) -> Any:
        if not self.outcomes:
            raise BlockingIOError(errno.EAGAIN, "nobody waits")
        outcome = self.outcomes.pop(0)
        if isinstance(outcome, int):
            raise OSError(outcome, os.strerror(outcome))
        return outcome, ("192.0.2.1", 1234)


class Port(RestingPort):
    """The port under test, which records its connections."""

    def __init__(self, reactor: Reactor) -> None:
        super().__init__(0, Factory.forProtocol(Protocol), reactor=reactor)
        self.socket = Socket()  # type: ignore[assignment]
        self._realPortNumber = 4222
        self.accepted: list[Any] = []
        self.lines: list[str] = []
        self._log = Logger("test", observer=self._observe)
        self.startReading()

    def _observe(self, event: LogEvent) -> None:
        self.lines.append(formatEvent(event))

    def _begin(self, waiting: Any, is_overtaken: bool) -> None:
        self.accepted.append(waiting.handle)


@pytest.fixture
def reactor() -> Reactor:
    return Reactor()


@pytest.fixture
def port(reactor: Reactor) -> Port:
    return Port(reactor)


def test_all_waiting_connections_are_accepted(port: Port) -> None:
    port.socket.outcomes = ["a", errno.ECONNABORTED, "b"]  # type: ignore[attr-defined]
    port.doRead()
    assert port.accepted == ["a", "b"]
    assert port.lines == []


def test_out_of_descriptors_the_port_pauses_and_logs_it_once(reactor: Reactor, port: Port) -> None:
    port.socket.outcomes = ["a", errno.EMFILE, "b"]  # type: ignore[attr-defined]
    port.doRead()
    assert port.accepted == ["a"]
    assert port.lines == ["Temporary Accept Error(port 4222: Too many open files), sleeping 10ms"]
    assert reactor.readers == []
    reactor.advance(FIRST_REST)
    assert reactor.readers == [port]
    port.doRead()
    assert port.accepted == ["a", "b"]


def test_pause_doubles_up_to_a_second(reactor: Reactor, port: Port) -> None:
    """Also if one connection is accepted in between: a client could arrange that."""
    rests = []
    for _ in range(9):
        port.socket.outcomes = ["a", errno.EMFILE]  # type: ignore[attr-defined]
        port.doRead()
        rests.append(port._rested_until - reactor.seconds())
        reactor.advance(rests[-1])
    assert rests[:3] == pytest.approx([FIRST_REST, 2 * FIRST_REST, 4 * FIRST_REST])
    assert rests[-1] == pytest.approx(LONGEST_REST)
    reactor.advance(2 * LONGEST_REST)
    port.socket.outcomes = [errno.ENFILE]  # type: ignore[attr-defined]
    port.doRead()
    assert port._rested_until - reactor.seconds() == pytest.approx(FIRST_REST)


def test_port_closed_during_a_pause_leaves_no_timer(reactor: Reactor, port: Port) -> None:
    port.socket.outcomes = [errno.EMFILE]  # type: ignore[attr-defined]
    port.doRead()
    port.connected = False
    port._cancel_rest()
    assert reactor.getDelayedCalls() == []
    assert reactor.readers == []


class Listening(Port):
    """A port whose connections have real descriptors."""

    def fileno(self) -> int:
        return self.descriptor

    def __init__(self, reactor: Reactor) -> None:
        super().__init__(reactor)
        self.descriptor = os.open(os.devnull, os.O_RDONLY)


def test_some_descriptors_are_spared_for_files(reactor: Reactor) -> None:
    port = Listening(reactor)
    free = os.dup(port.descriptor)
    os.close(free)
    port._usable = free + 1
    accepted = [socket.socket() for _ in range(3)]
    port.socket.outcomes = list(accepted)  # type: ignore[attr-defined]
    port.doRead()
    assert port.accepted == accepted[:2]
    port.doRead()
    assert port.accepted == accepted[:2]
    assert port.lines == ["Temporary Accept Error(port 4222: Too many open files), sleeping 10ms"]
    accepted[0].close()
    reactor.advance(FIRST_REST)
    port.doRead()
    assert port.accepted == accepted
    for connection in accepted:
        connection.close()
    os.close(port.descriptor)


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="counts descriptors as Linux does")
@pytest.mark.parametrize("router", ["native", "python"])
def test_flood_of_connections_logs_few_lines_and_the_server_recovers(
    tmp_path: Path, router: str
) -> None:
    """Existing clients are served during the flood."""
    import resource

    if router == "native":
        native_backend()
    command = [sys.executable, "-c", LIMITED, "-a", "127.0.0.1", "-p", "-1", "--router", router]
    assert resource.getrlimit(resource.RLIMIT_NOFILE)[0] > 200
    with running(command, tmp_path) as server, Client(server.port).connect() as client:
        address = ("127.0.0.1", server.port)
        held = [socket.create_connection(address, PATIENCE) for _ in range(80)]
        server.until("Temporary Accept Error")
        # one connection gets a spared descriptor before the port pauses
        opened = os.listdir(f"/proc/{server.process.pid}/fd")
        assert max(map(int, opened)) <= 64 - 64 // 8
        for _ in range(500):
            socket.create_connection(address, PATIENCE).close()
        assert client.run("SUB a 1", "PUB a 1", "x") == ["MSG a 1 1", "x"]
        for connection in held:
            connection.close()
        with Client(server.port).connect():
            pass
        server.process.terminate()
        assert server.ended() == 0
        # one line for each pause: far fewer than connections, even on a slow machine
        assert server.log.count("\n") < 60
