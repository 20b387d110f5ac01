"""A subscriber that does not read, and a publisher that does not pause."""

from __future__ import annotations

import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from tests.hostile.peers import Peer, hello
from tests.hostile.servers import Server
from tests.support.patience import PATIENCE

#: one message, and the maximum size of a connection's socket buffers
PAYLOAD = b"PUB load 8192\r\n" + b"x" * 8192 + b"\r\n"


class Deaf(Peer):
    """A subscriber with a small window that does not read."""

    def __init__(self, server: Server, subject: bytes = b"load") -> None:
        narrow = socket.socket()
        narrow.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        narrow.settimeout(PATIENCE)
        narrow.connect(("127.0.0.1", server.port))
        super().__init__(narrow)
        self.send(hello() + b"SUB %b 1\r\n" % subject)
        self.ping()


@contextmanager
def load(server: Server) -> Iterator[Peer]:
    """Publish as fast as the server accepts data, until the end of the block."""
    publisher = server.client()
    done = threading.Event()

    def publish() -> None:
        with suppress(BrokenPipeError, ConnectionResetError):  # the server may close first
            while not done.is_set():
                publisher.send(PAYLOAD * 8)

    thread = threading.Thread(target=publish)
    thread.start()
    try:
        yield publisher
    finally:
        done.set()
        thread.join()
