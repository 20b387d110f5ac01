"""The order in which epoll reactors serve connections."""

from __future__ import annotations

import select
import socket
import sys
import time
from collections import Counter
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import pytest
from twisted.python import log

from pubsub.transport.reactor import batching_reactor, python_reactor
from pubsub.values.links import TURN
from tests.support.needs.router import native_backend

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux has epoll")


@pytest.fixture(params=[python_reactor, batching_reactor])
def make(request: pytest.FixtureRequest) -> Callable[[], Any]:
    """Return the class of a reactor."""
    if request.param is batching_reactor:
        native_backend()
    made: Callable[[], Any] = request.param
    return made


class Reader:
    """One end of a pair of sockets; it records when it is read."""

    has_log_prefix = False

    def __init__(self, order: list[str], name: str) -> None:
        self.ours, self.theirs = socket.socketpair()
        self.fileno = self.ours.fileno
        self._order, self._name = order, name

    def doRead(self) -> None:
        self._order.append(self._name)

    def close(self) -> None:
        self.ours.close()
        self.theirs.close()


def test_waiting_clients_are_served_before_ended_connections(make: Callable[[], Any]) -> None:
    reactor = make()()
    order: list[str] = []
    ended, waiting = Reader(order, "ended"), Reader(order, "waiting")
    reactor.addReader(ended)
    # as after output that the socket did not take at once
    reactor.addWriter(ended)
    reactor.removeWriter(ended)
    reactor.addReader(waiting)
    ended.theirs.shutdown(socket.SHUT_WR)
    waiting.theirs.send(b"PING\r\n")
    reactor.doPoll(0)
    assert order == ["waiting", "ended"]
    for each in (ended, waiting):
        reactor.removeReader(each)
        each.close()


class SlowReader(Reader):
    """Uses up a turn each time."""

    def doRead(self) -> None:
        super().doRead()
        end = time.monotonic() + TURN
        while time.monotonic() < end:
            pass


def test_ended_connections_take_turns(make: Callable[[], Any]) -> None:
    """Those that a turn has no time for are served in the next ones, in their order."""
    reactor = make()()
    order: list[str] = []
    readers = [SlowReader(order, name) for name in "abcd"]
    for each in readers:
        reactor.addReader(each)
        each.theirs.shutdown(socket.SHUT_WR)
    reactor.doPoll(0)
    assert order == ["a"]
    # the others are not reported before they were served
    first = readers[0].fileno()
    assert [descriptor for descriptor, _ in reactor._poller.poll(0)] == [first]
    # that also holds after output, for which Twisted changes what epoll reports
    reactor.addWriter(readers[3])
    reactor.removeWriter(readers[3])
    reactor.postpone(*next(each for each in reactor._poller.poll(0) if each[0] != first))
    assert [descriptor for descriptor, _ in reactor._poller.poll(0)] == [first]
    # a new connection gets the descriptor of one that is closed in the meantime
    reactor.removeReader(readers[2])
    descriptor = readers[2].fileno()
    readers[2].close()
    new = Reader(order, "new")
    assert new.fileno() == descriptor
    reactor.addReader(new)
    for _ in range(4):
        reactor.doPoll(None)
    assert order == ["a", "b", "d", "a", "b"]
    for each in (readers[0], readers[1], readers[3], new):
        reactor.removeReader(each)
        each.close()


def test_busy_connections_take_turns(make: Callable[[], Any]) -> None:
    """All have new data all the time. A turn reads one as usual, and the others a little."""
    reactor = make()()
    sizes: list[tuple[str, int]] = []

    class Busy(SlowReader):
        bufferSize = 65536

        def doRead(self) -> None:
            sizes.append((self._name, self.bufferSize))
            if self.bufferSize == Busy.bufferSize:
                super().doRead()

    readers = [Busy([], name) for name in "abc"]
    for each in readers:
        reactor.addReader(each)
        each.theirs.send(b"PING\r\n")
    for _ in range(6):
        reactor.doPoll(0)
    assert Counter(name for name, _ in sizes) == dict.fromkeys("abc", 6)
    assert Counter(name for name, size in sizes if size > 1000) == dict.fromkeys("abc", 2)
    for each in readers:
        reactor.removeReader(each)
        each.close()


@pytest.mark.parametrize(("count", "largest"), [(31, 65536), (32, 16384)])
def test_reads_of_a_crowd_are_shorter_for_the_router_in_python(count: int, largest: int) -> None:
    reactor = python_reactor()()
    sizes: list[int] = []

    class Busy(Reader):
        bufferSize = 65536

        def doRead(self) -> None:
            sizes.append(self.bufferSize)

    readers = [Busy([], "") for _ in range(count)]
    for each in readers:
        reactor.addReader(each)
        each.theirs.send(b"PING\r\n")
    reactor.doPoll(0)
    for each in readers:
        reactor.removeReader(each)
        each.close()
    assert max(sizes) == largest
    assert {each.bufferSize for each in readers} == {65536}


def test_handshake_is_not_read_in_pieces(make: Callable[[], Any]) -> None:
    reactor, sizes = make()(), []

    class Greeting(Reader):
        bufferSize = 65536
        protocol = SimpleNamespace(is_paced=True)

        def doRead(self) -> None:
            sizes.append(self.bufferSize)

    reactor.addReader(reader := Greeting([], ""))
    for is_paced in (True, False):
        reader.protocol.is_paced = is_paced
        reactor.serve_briefly([(reader.fileno(), select.EPOLLIN)])
    reactor.removeReader(reader)
    reader.close()
    assert sizes == [65536, 128]


def test_reader_without_a_log_prefix_is_called_directly(
    make: Callable[[], Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    reactor = make()()
    monkeypatch.setattr(log, "callWithLogger", None)
    order: list[str] = []
    reader = Reader(order, "reader")
    reactor.addReader(reader)
    reader.theirs.send(b"PING\r\n")
    reactor.doPoll(0)
    assert order == ["reader"]
    reactor.removeReader(reader)
    reader.close()
