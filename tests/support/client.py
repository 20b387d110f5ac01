"""The blocking NATS client of the tests, which sends only what a test tells it to.

It uses nothing of the server's codec. Tests of what applications see use nats-py instead.
"""

from __future__ import annotations

import itertools
import json
import socket
import ssl
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from typing import Any, NamedTuple, TypeVar

from tests.support.patience import PATIENCE

__all__ = ["Client", "Message", "Wire", "connect_line", "dial", "pub"]

_Self = TypeVar("_Self", bound="Wire")


class Message(NamedTuple):
    subject: str
    reply: str
    #: the whole block, from ``NATS/1.0`` on
    headers: bytes
    payload: bytes
    sid: str


def dial(port: int, host: str = "127.0.0.1", source: str = "") -> socket.socket:
    """Return a connected socket, with ``source`` as its own address."""
    connection = socket.create_connection((host, port), PATIENCE, (source, 0) if source else None)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return connection


def connect_line(**fields: Any) -> bytes:
    """Return a CONNECT that is not verbose."""
    return b"CONNECT %b\r\n" % json.dumps({"verbose": False, **fields}).encode()


def pub(
    subject: str, payload: str | bytes = b"", reply: str = "", headers: str | Sequence[str] = ()
) -> bytes:
    """Return a PUB, or an HPUB with one or several lines of headers."""
    address = f"{subject} {reply}".rstrip(" ").encode()
    body = payload.encode() if isinstance(payload, str) else payload
    if not headers:
        return b"PUB %b %d\r\n%b\r\n" % (address, len(body), body)
    lines = [headers] if isinstance(headers, str) else headers
    head = "\r\n".join(["NATS/1.0", *lines, "", ""]).encode()
    return b"HPUB %b %d %d\r\n%b%b\r\n" % (address, len(head), len(head + body), head, body)


class Wire:
    """The exact bytes of a connection, which are read as from a file.

    :param to: a port of 127.0.0.1, or something like a connected socket.
    """

    def __init__(self, to: Any) -> None:
        self.socket = dial(to) if isinstance(to, int) else to
        self._unread = bytearray()

    def secure(self, context: ssl.SSLContext) -> None:
        """Go on with TLS."""
        self.socket = context.wrap_socket(self.socket, server_hostname="localhost")

    def send(self, *parts: str | bytes) -> None:
        """Send in one write: a text as a line, and bytes as they are."""
        data = (f"{part}\r\n".encode() if isinstance(part, str) else part for part in parts)
        self.socket.sendall(b"".join(data))

    def read(self, size: int | None = None) -> bytes:
        """Return so many bytes, or those up to the end of the connection."""
        while (size is None or len(self._unread) < size) and self._fill():
            pass
        data = bytes(self._unread[:size])
        del self._unread[:size]
        return data

    def readline(self) -> bytes:
        """Return the next line with its end, or the bytes up to the end of the connection."""
        while (end := self._unread.find(b"\n")) < 0 and self._fill():
            pass
        return self.read(end + 1 or len(self._unread))

    def _fill(self) -> bool:
        """Wait for more bytes; return False at the end of the connection."""
        self._unread += (data := self.socket.recv(1 << 16))
        return bool(data)

    def close(self) -> None:
        self.socket.close()

    def __iter__(self) -> Iterator[bytes]:
        return iter(self.readline, b"")

    def __enter__(self: _Self) -> _Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Client(Wire):
    """A connection that has read INFO. Its own methods answer the server's PINGs, and raise
    ConnectionError at the end of the connection.

    A test either looks at each line (:meth:`line`, :meth:`until`, :meth:`run`, :meth:`receive`), or
    lets messages collect (:meth:`wait_until`, :meth:`sync`, :meth:`take`, :meth:`answer_to`).

    :ivar messages: the collected ones that have not been taken.
    """

    def __init__(self, to: Any) -> None:
        super().__init__(to)
        self.messages: list[Message] = []
        self._requests = itertools.count()
        try:
            self.read_info()
        except BaseException:
            self.close()
            raise

    def read_info(self) -> None:
        """Read the next line, which must be INFO, into ``info``."""
        line = self._whole_line()
        assert line.startswith(b"INFO "), line
        self.info: dict[str, Any] = json.loads(line[5:])

    @property
    def cid(self) -> int:
        return int(self.info["client_id"])

    def connect(self, **fields: Any) -> Client:
        """Log in as a client that understands headers, and wait for the server."""
        self.sync(connect_line(**{"headers": True, "no_responders": True, **fields}))
        return self

    def publish(
        self,
        subject: str,
        payload: str | bytes = b"",
        reply: str = "",
        headers: str | Sequence[str] = (),
    ) -> None:
        self.send(pub(subject, payload, reply, headers))

    # line by line

    def _whole_line(self) -> bytes:
        if not (line := self.readline()).endswith(b"\r\n"):
            raise ConnectionError(f"the server has closed the connection: {line!r}")
        return line

    def line(self) -> bytes:
        """Return the next line that is not PING, with its end."""
        while (line := self._whole_line()) == b"PING\r\n":
            # the last lines of a server that has closed the connection are still to be read
            with suppress(ConnectionError):
                self.send("PONG")
        return line

    def until(self, last: str) -> list[str]:
        """Return the lines up to this one, as texts."""
        return [*iter(lambda: self.line()[:-2].decode(), last), last]

    def run(self, *parts: str | bytes) -> list[str]:
        """Send, and return the lines that arrive until the server has processed it."""
        self.send(*parts, "PING")
        return self.until("PONG")[:-1]

    def subscribe(self, subject: str) -> None:
        """Subscribe with the subject as id; nothing else may arrive meanwhile."""
        lines = self.run(f"SUB {subject} {subject}")
        assert not lines, lines

    def receive(self) -> Message:
        """Return the message that must come next."""
        return self.read_message(self.line())

    def read_message(self, line: bytes) -> Message:
        """Read the rest of the message that begins with this line."""
        verb, *words = line.decode().split()
        assert verb in ("MSG", "HMSG"), line
        size = int(words.pop())
        if len(data := self.read(size + 2)) < size + 2:
            raise ConnectionError(f"the server has closed the connection after {line!r}")
        head = int(words.pop()) if verb == "HMSG" else 0
        subject, sid, *reply = words
        return Message(subject, "".join(reply), data[:head], data[head:size], sid)

    def wait_for_close(self) -> None:
        """Drop all input until the server closes or resets the connection."""
        with suppress(ConnectionResetError, ConnectionAbortedError):
            self.read()

    # collecting

    def collect(self) -> bytes:
        """Process the next operation, and return its line."""
        line = self.line()
        if line.startswith((b"MSG ", b"HMSG ")):
            self.messages.append(self.read_message(line))
        elif line.startswith(b"-ERR"):
            self.error_received(line)
        return line

    def error_received(self, line: bytes) -> None:
        """A client that expects ``-ERR`` among its messages overrides this."""
        raise AssertionError(line)

    def wait_until(self, condition: Callable[[], object]) -> None:
        while not condition():
            self.collect()

    def sync(self, *parts: str | bytes) -> None:
        """Send, and collect until the server has processed it."""
        self.send(*parts, "PING")
        while self.collect() != b"PONG\r\n":
            pass

    def take(self, sid: str) -> Message:
        """Wait for the next message of a subscription, and remove it from ``messages``."""
        self.wait_until(lambda: any(each.sid == sid for each in self.messages))
        return self.messages.pop([each.sid for each in self.messages].index(sid))

    def new_inbox(self) -> str:
        """Return a subject that no other client of this machine has."""
        return f"_INBOX.{self.socket.getsockname()[1]}.{next(self._requests)}"

    def answer_to(
        self, subject: str, payload: str | bytes = b"", headers: str | Sequence[str] = ()
    ) -> Message:
        """Send a request, and return its first answer; later ones go to ``messages``."""
        inbox = self.new_inbox()
        self.sync(f"SUB {inbox} {inbox}", pub(subject, payload, inbox, headers))
        return self.take(inbox)
