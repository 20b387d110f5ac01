"""A network between our servers and a database, which can fail."""

from __future__ import annotations

import socket
from contextlib import suppress
from threading import Thread

__all__ = ["Relay"]

#: The message Execute of PostgreSQL's protocol.
_EXECUTE = b"E\0\0\0\x09\0\0\0\0\0"


class _Link:
    def __init__(self, client: socket.socket, database: socket.socket) -> None:
        self.client, self.database = client, database
        #: whether data is dropped, and neither side learns of the end of the other
        self.is_cut = False
        self.drops_answers = False


class Relay:
    """Passes connections on to a port of 127.0.0.1.

    :ivar target: that port, for new connections.
    :ivar cut_after: the next connection that sends these bytes is lost for the client only, after
        the statement with them.
    :ivar lose_answer_to: the next connection that sends these bytes ends when the database answers.
    """

    def __init__(self, target: int) -> None:
        self.target = target
        self.cut_after = self.lose_answer_to = b""
        self._links: list[_Link] = []
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.port = self._listener.getsockname()[1]
        Thread(target=self._accept, daemon=True).start()

    def through(self, url: str) -> str:
        """Return the connection string that uses this relay."""
        return url.replace(f":{self.target}/", f":{self.port}/")

    def _accept(self) -> None:
        with suppress(OSError):
            while True:
                client, _ = self._listener.accept()
                try:
                    link = _Link(client, socket.create_connection(("127.0.0.1", self.target)))
                except OSError:
                    client.close()
                    continue
                self._links.append(link)
                for ends in ((link.client, link.database), (link.database, link.client)):
                    ends[0].setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                    Thread(target=self._pass_on, args=(link, *ends), daemon=True).start()

    def _pass_on(self, link: _Link, source: socket.socket, target: socket.socket) -> None:
        with suppress(OSError):
            while (data := source.recv(1 << 16)) and not link.is_cut:
                if source is link.database and link.drops_answers:
                    break
                if source is link.client and self.lose_answer_to and self.lose_answer_to in data:
                    self.lose_answer_to, link.drops_answers = b"", True
                if source is link.client and self.cut_after and self.cut_after in data:
                    end = data.index(_EXECUTE, data.index(self.cut_after)) + len(_EXECUTE)
                    self.cut_after, link.is_cut = b"", True
                    target.sendall(data[:end])
                    _shut(link.client)
                    return
                target.sendall(data)
        if not link.is_cut:
            _shut(target)

    def silence(self) -> None:
        """Let the present connections carry nothing, without an error."""
        for link in self._links:
            link.is_cut = True

    def forget(self) -> None:
        """End the present connections for the clients only, like a firewall that has lost its
        state."""
        self.silence()
        for link in self._links:
            _shut(link.client)

    def close(self) -> None:
        """End all connections, and accept no more."""
        ends = [end for link in self._links for end in (link.client, link.database)]
        for each in (self._listener, *ends):
            _shut(each)
            each.close()


def _shut(end: socket.socket) -> None:
    with suppress(OSError):
        end.shutdown(socket.SHUT_RDWR)
