"""A client connection that keeps each message with the id of its subscription."""

from __future__ import annotations

import json
import socket
import time
from collections.abc import Callable, Mapping, Sequence
from itertools import count
from typing import Any, NamedTuple

#: Maximum seconds for an answer that a server has to give.
ANSWER_TIMEOUT = 30.0
_MARKERS = count()


class ConnectionFailed(Exception):
    """The server has closed the connection, or does not answer."""


class Received(NamedTuple):
    sid: str
    subject: str
    reply: str
    headers: bytes
    payload: bytes


class Connection:
    """:ivar received: the messages that the owner has not removed yet; ``-ERR`` is one, too."""

    def __init__(self, port: int, options: Mapping[str, Any]) -> None:
        self.received: list[Received] = []
        self._socket = socket.create_connection(("127.0.0.1", port), ANSWER_TIMEOUT)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._lines = self._socket.makefile("rb")
        self.info = json.loads(self._lines.readline().removeprefix(b"INFO "))
        self._output: list[bytes] = []
        self._pings = 0
        #: returns where to publish for a subject
        self.address: Callable[[str], str] = str
        usual = {"verbose": False, "headers": True, "pedantic": False, "no_responders": True}
        self.write(f"CONNECT {json.dumps({**usual, **options})}")

    def write(self, line: str) -> None:
        """Add a line to what :meth:`flush` sends."""
        self._output.append(line.encode() + b"\r\n")

    def publish(self, subject: str, reply: str, body: bytes, headers: Sequence[str] = ()) -> None:
        """Add a message to what :meth:`flush` sends."""
        address = f"{self.address(subject)} {reply}".rstrip()
        if headers:
            head = "\r\n".join(["NATS/1.0", *headers, "", ""]).encode()
            self.write(f"HPUB {address} {len(head)} {len(head) + len(body)}")
            self._output.append(head)
        else:
            self.write(f"PUB {address} {len(body)}")
        self._output.append(body + b"\r\n")

    def flush(self) -> None:
        try:
            self._socket.sendall(b"".join(self._output))
        except OSError as error:
            raise ConnectionFailed(f"cannot send: {error}") from None
        self._output.clear()

    def ping(self) -> None:
        """Receive everything that the server has sent before it reads a PING."""
        self.write("PING")
        self._pings += 1
        self.read_until(lambda: not self._pings)

    def read_until(self, condition: Callable[[], object]) -> None:
        if self._output:
            self.flush()
        try:
            while not condition():
                self._read()
        except OSError as error:
            raise ConnectionFailed(f"no answer: {error}") from None

    def take(self, sid: str) -> Received:
        """Wait for the next message of a subscription, and remove it."""
        self.read_until(lambda: any(each.sid == sid for each in self.received))
        message = next(each for each in self.received if each.sid == sid)
        self.received.remove(message)
        return message

    def close(self) -> None:
        self._lines.close()
        self._socket.close()

    def _read(self) -> None:
        line = self._lines.readline().decode()
        if not line:
            raise ConnectionFailed(f"the server closed the connection after {self.received[-1:]}")
        verb, *words = line.split()
        if verb in ("MSG", "HMSG"):
            data = self._lines.read(int(words.pop()) + 2)[:-2]
            head = int(words.pop()) if verb == "HMSG" else 0
            subject, sid, *reply = words
            self.received.append(Received(sid, subject, "".join(reply), data[:head], data[head:]))
        elif verb == "PONG":
            self._pings -= 1
        elif verb == "PING":
            self.write("PONG")
            self.flush()
        elif verb == "-ERR":
            self.received.append(Received("errors", "", "", b"", line.strip().encode()))


def await_interest(sender: Connection, receiver: Connection, prefix: str) -> None:
    """Wait until the sender's server knows all subscriptions that the receiver's has now, and its
    earlier messages have arrived there. Both travel in order, so a marker shows that.

    :param prefix: of subjects that lead from the sender to the receiver.
    """
    subject = f"{prefix}.{next(_MARKERS)}"
    deadline, pause = time.monotonic() + ANSWER_TIMEOUT, 0.001
    receiver.write(f"SUB {subject} {subject}")
    receiver.write(f"UNSUB {subject} 1")
    receiver.ping()
    while not any(each.sid == subject for each in receiver.received):
        if time.monotonic() > deadline:
            raise ConnectionFailed(f"no message on {subject} arrives")
        sender.publish(subject, "", b"")
        sender.flush()
        time.sleep(pause := min(2 * pause, 0.1))
        receiver.ping()
    receiver.take(subject)
