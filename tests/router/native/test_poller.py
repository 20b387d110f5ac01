"""One poll of our reactor, over real sockets."""

from __future__ import annotations

import select
import socket
import struct
from collections.abc import Iterator
from typing import Any

import pytest
from twisted.internet.main import CONNECTION_LOST

from tests.router.recording import World
from tests.support.needs.router import native_backend

poller = pytest.importorskip("pubsub.router.native.poller", reason="not compiled: pip install -e .")


class Transport:
    """The transport of a link that is bound to a socket."""

    def __init__(self) -> None:
        self.written = 0
        self.input_ends = 0

    def input_ended(self) -> None:
        self.input_ends += 1

    def doWrite(self) -> None:
        self.written += 1

    def startWriting(self) -> None:
        """Do nothing: the output of these tests always fits into the socket."""


class Reactor:
    """Records each disconnected transport, the reason, and whether a read detected it."""

    #: no connection has to wait for a later turn
    postponed: tuple[()] = ()

    def __init__(self) -> None:
        self.lost: list[tuple[Any, Any, bool]] = []

    def _disconnectSelectable(self, selectable: Any, why: Any, reading: bool) -> None:
        self.lost.append((selectable, why, reading))


@pytest.fixture(autouse=True)
def _after_an_idle_turn() -> None:
    """The poller goes on where a busy turn has stopped, also one of another test."""
    with select.epoll() as epoll:
        poller.poll(Reactor(), epoll.fileno(), 0.0, {})


class Connection:
    """A link bound to one end of a TCP connection, and the other end."""

    def __init__(self) -> None:
        with socket.create_server(("127.0.0.1", 0)) as listening:
            self.peer = socket.create_connection(listening.getsockname())
            self.near, _ = listening.accept()
        self.near.setblocking(False)
        self.world = World(native_backend())
        self.link = self.world.attach("a")
        self.transport = Transport()
        assert self.link.bind(self.near.fileno(), self.transport)
        self.reactor = Reactor()
        self.epoll = select.epoll()

    def poll(self, interest: int) -> None:
        """Run one turn of the reactor, with this interest in the socket."""
        self.epoll.register(self.near.fileno(), interest)
        poller.poll(self.reactor, self.epoll.fileno(), 10.0, {})
        self.epoll.unregister(self.near.fileno())

    def reset(self) -> None:
        """Close the other end with an RST."""
        self.peer.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.peer.close()

    def close(self) -> None:
        self.link.unbind()
        self.epoll.close()
        self.near.close()
        self.peer.close()


@pytest.fixture
def connection() -> Iterator[Connection]:
    made = Connection()
    yield made
    made.close()


def test_input_is_parsed_and_answered(connection: Connection) -> None:
    connection.peer.sendall(b"PING\r\n")
    connection.poll(select.EPOLLIN)
    assert connection.peer.recv(100) == b"PONG\r\n"
    assert connection.reactor.lost == []


def test_end_of_input_is_noticed(connection: Connection) -> None:
    connection.peer.close()
    connection.poll(select.EPOLLIN)
    assert connection.transport.input_ends == 1
    assert connection.reactor.lost == []


def test_writable_socket_is_written_by_its_transport(connection: Connection) -> None:
    connection.poll(select.EPOLLOUT)
    assert connection.transport.written == 1


def test_closing_link_ends_when_its_peer_disconnects(connection: Connection) -> None:
    """The link is no longer read, so the end of its input would be reported again and again."""
    connection.link.close()
    connection.reset()
    connection.poll(select.EPOLLOUT)
    assert connection.reactor.lost == [(connection.transport, CONNECTION_LOST, False)]
    assert connection.transport.written == 0


def test_descriptor_is_watched_until_it_is_removed(connection: Connection) -> None:
    """The methods of Twisted use the same tables."""
    reads: set[int] = set()
    writes = {connection.near.fileno()}
    selectables: dict[int, Any] = {}
    watched = (connection.epoll.fileno(), connection.near.fileno())
    assert poller.watch(*watched, connection.transport, reads, selectables)
    assert (reads, selectables) == ({watched[1]}, {watched[1]: connection.transport})
    # Twisted changes what a descriptor is watched for.
    assert not poller.watch(*watched, connection.transport, reads, selectables)
    connection.peer.sendall(b"PING\r\n")
    assert connection.epoll.poll(10) == [(watched[1], select.EPOLLIN)]
    poller.forget(*watched, reads, writes, selectables)
    assert (reads, writes, selectables) == (set(), set(), {})
    assert connection.epoll.poll(0) == []
    poller.forget(*watched, reads, writes, selectables)


def test_plain_files_are_left_to_twisted(connection: Connection) -> None:
    """Plain files are always readable, and epoll refuses them."""
    reads: set[int] = set()
    with open(__file__) as plain:
        assert not poller.watch(connection.epoll.fileno(), plain.fileno(), plain, reads, {})
    assert reads == set()


def test_ended_connection_is_handled_after_the_others() -> None:
    """When many clients reconnect, none waits until old connections are closed."""
    order: list[str] = []

    class Reader:
        def __init__(self, name: str) -> None:
            self.name = name

        def logPrefix(self) -> str:
            return self.name

    class Notes(Reactor):
        def _doReadOrWrite(self, selectable: Reader, descriptor: int, event: int) -> None:
            order.append(selectable.name)

        def serve_briefly(self, events: list[tuple[int, int]]) -> None:
            order.extend(selectables[descriptor].name for descriptor, _ in events)

    pairs = [socket.socketpair() for _ in range(3)]
    with select.epoll() as epoll:
        selectables: dict[int, Any] = {}
        for name, (near, _) in zip(("first", "ended", "last"), pairs, strict=True):
            assert poller.watch(epoll.fileno(), near.fileno(), Reader(name), set(), selectables)
        pairs[1][1].close()
        for place in (0, 2):
            pairs[place][1].send(b"x")
        poller.poll(Notes(), epoll.fileno(), 10.0, selectables)
    assert order == ["first", "last", "ended"]
    for pair in pairs:
        for end in pair:
            end.close()


def test_reader_without_a_log_prefix_is_called_directly() -> None:
    served: list[tuple[Any, int, int]] = []

    class Reader:
        has_log_prefix = False

    class Notes(Reactor):
        def _doReadOrWrite(self, selectable: Reader, descriptor: int, event: int) -> None:
            served.append((selectable, descriptor, event))

    near, far = socket.socketpair()
    reader = Reader()
    with near, far, select.epoll() as epoll:
        selectables: dict[int, Any] = {}
        assert poller.watch(epoll.fileno(), near.fileno(), reader, set(), selectables)
        far.send(b"x")
        poller.poll(Notes(), epoll.fileno(), 10.0, selectables)
        assert served == [(reader, near.fileno(), select.EPOLLIN)]
