"""Unix sockets when the process is out of file descriptors; ``test_listen.py`` has the other
tests."""

from __future__ import annotations

import errno
import os
import socket
from pathlib import Path
from typing import Any

import pytest
from twisted.internet.protocol import Factory, Protocol
from twisted.logger import Logger, formatEvent

from pubsub.transport.accepting import FIRST_REST
from pubsub.transport.unix import UnixListener
from tests.transport.accepting import Reactor


class Full:
    """A listening socket of a process without descriptors."""

    def accept(self) -> Any:
        raise OSError(errno.EMFILE, os.strerror(errno.EMFILE))


def test_out_of_descriptors_the_unix_socket_pauses_and_logs_it_once(
    socket_dir: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path, reactor, lines = str(socket_dir / "s"), Reactor(), []
    factory = Factory.forProtocol(Protocol)
    port = UnixListener(reactor).listenUNIX(path, factory, 50, 0o600, 0)
    port._log = Logger("test", observer=lambda event: lines.append(formatEvent(event)))
    real = port.socket
    port.socket = Full()
    port.socket.getsockname = real.getsockname
    port.doRead()
    assert lines == [f"Temporary Accept Error({path}: Too many open files), sleeping 10ms"]
    assert reactor.readers == []
    port.socket = real
    with socket.socket(socket.AF_UNIX) as client:
        # a relative path of four characters, the number of fields in an IPv6 address
        monkeypatch.chdir(socket_dir)
        client.bind("four")
        client.connect(path)
        reactor.advance(FIRST_REST)
        assert reactor.readers == [port]
        port.doRead()
        (connection,) = (reader for reader in reactor.readers if reader is not port)
        assert connection.getPeer().name == b"four"
    port.loseConnection()
    reactor.advance(0)
    assert reactor.getDelayedCalls() == []
