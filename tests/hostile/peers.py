"""Clients on plain sockets, which send and expect exact bytes."""

from __future__ import annotations

import re
import select
import socket
import struct
from contextlib import suppress
from typing import Any

from tests.support.client import Client, connect_line


class Peer(Client):
    """Answers no PING, and takes a reset for the end of the connection."""

    def hello(self, **options: Any) -> None:
        """Send CONNECT, not verbose, and wait until the server has processed it."""
        self.send(hello(**options))
        self.ping()

    def trickle(self, data: bytes) -> bool:
        """Send data one byte at a time; return False if the server closed the connection before the
        end."""
        for index in range(len(data)):
            try:
                self.socket.send(data[index : index + 1])
            except BrokenPipeError, ConnectionResetError:
                return False
        return True

    def _fill(self) -> bool:
        try:
            return super()._fill()
        except ConnectionResetError, BrokenPipeError:
            return False

    def expect(self, data: bytes) -> None:
        """Check that exactly these bytes follow."""
        assert self.read(len(data)) == data

    def rest(self) -> bytes:
        """Return all data until the server closes the connection."""
        return _without_pings(self.read())

    def silent(self) -> bool:
        """Whether there is no unread data and the connection is open."""
        return not self._unread and not select.select([self.socket], [], [], 0)[0]

    def ping(self) -> None:
        """Wait until the server has processed all input so far."""
        assert self.until_pong() == b""

    def until_pong(self, more: int = 0) -> bytes:
        """Return all data up to the answer to a PING, after ``more`` other PONGs."""
        self.send(b"PING\r\n")
        while self._unread.count(b"PONG\r\n") <= more:
            assert self._fill(), self._unread
        # asynchronous output of the server may follow
        data = self.read(self._unread.rindex(b"PONG\r\n") + 6)
        return _without_pings(data.removesuffix(b"PONG\r\n"))

    def half_close(self) -> None:
        """Close only the write side."""
        self.socket.shutdown(socket.SHUT_WR)

    def reset(self) -> None:
        """Close as after a crash of the machine: with RST, not FIN."""
        with suppress(OSError):
            self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.socket.close()


def _without_pings(data: bytes) -> bytes:
    """Remove the PING that measures the round trip two seconds after CONNECT, which these tests
    ignore."""
    return data.replace(b"PING\r\n", b"")


def hello(**options: Any) -> bytes:
    """Return the CONNECT of a client that receives no asynchronous lines."""
    return connect_line(**{"pedantic": False, "protocol": 0, **options})


class Witness:
    """A publisher and a subscriber that must not be affected.

    Each message has a number, so that lost, late, duplicate or changed ones are detected.
    """

    def __init__(self, publisher: Peer, subscriber: Peer) -> None:
        self.publisher = publisher
        self.subscriber = subscriber
        self._sent = 0
        self._seen = 0
        subscriber.send(b"SUB witness.> 7\r\n")
        subscriber.ping()

    def speak(self, times: int = 1) -> None:
        """Publish further messages."""
        for _ in range(times):
            self._sent += 1
            text = b"number %d" % self._sent
            self.publisher.send(b"PUB witness.said %d\r\n%b\r\n" % (len(text), text))

    def check(self) -> None:
        """Check that the subscriber received exactly the published messages."""
        self.speak()
        self.publisher.ping()
        received = self.subscriber.until_pong()
        expected = b"".join(
            b"MSG witness.said 7 %d\r\n%b\r\n" % (len(text), text)
            for number in range(self._seen + 1, self._sent + 1)
            for text in [b"number %d" % number]
        )
        assert received == expected
        self._seen = self._sent


def message_count(data: bytes) -> int:
    """Return the number of MSG frames that begin in ``data``."""
    return len(re.findall(rb"(?:^|\r\n)MSG ", data))
