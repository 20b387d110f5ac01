"""A peer for each way into a server, all with the same few operations.

Each operation ends with a round trip. ``ConnectionError`` means that the server has refused the
peer or closed its connection.
"""

from __future__ import annotations

import io
import itertools
import json
import socket
import ssl
from collections.abc import Mapping
from contextlib import ExitStack
from typing import Any, NamedTuple

from tests.http_gateway.caller import Caller, basic
from tests.mqtt.device import Device
from tests.support.credentials.nsc import Key
from tests.support.patience import PATIENCE
from tests.support.peer_frames import CLOSE, REQUEST, masked

_numbers = itertools.count()


class Way(NamedTuple):
    name: str
    #: the block with its port, and the one whose ``verify_and_map`` applies
    port: str
    block: str
    connection_type: str
    #: of the request for a WebSocket
    path: str = ""

    @property
    def is_leaf(self) -> bool:
        return self.block == "leafnodes"


CLIENT = Way("client", "client", "client", "STANDARD")
SHARED_WAYS = (
    CLIENT,
    Way("websocket", "websocket", "websocket", "WEBSOCKET", "/"),
    Way("mqtt", "mqtt", "mqtt", "MQTT"),
    Way("mqtt_ws", "websocket", "mqtt", "MQTT_WS", "/mqtt"),
    Way("leaf", "leafnodes", "leafnodes", "LEAFNODE"),
    Way("leaf_ws", "websocket", "leafnodes", "LEAFNODE_WS", "/leafnode"),
)
#: with those that nats-server lacks
WAYS = (
    *SHARED_WAYS,
    Way("http", "http_gateway", "http_gateway", "STANDARD"),
    Way("dashboard", "monitor", "client", "STANDARD", "/dashboard/login"),
)


class Credentials(NamedTuple):
    fields: Mapping[str, Any]
    #: signs the nonce
    key: Key | None = None
    tls: ssl.SSLContext | None = None


class _Frames(io.RawIOBase):
    """A WebSocket that looks like a socket."""

    def __init__(self, below: socket.socket, path: str, stack: ExitStack) -> None:
        self._below, self._file, self._rest = below, stack.enter_context(below.makefile("rb")), b""
        scheme = "https" if isinstance(below, ssl.SSLSocket) else "http"
        more = f"Origin: {scheme}://localhost:8080\r\n"
        more += "Sec-WebSocket-Protocol: mqtt\r\n" * (path == "/mqtt")
        below.sendall(REQUEST[:-2].replace(b"/", path.encode(), 1) + more.encode() + b"\r\n")
        if b" 101 " not in (status := self._file.readline()):
            raise ConnectionError(status)
        while self._file.readline().strip():
            pass

    def sendall(self, data: bytes) -> None:
        self._below.sendall(masked(data))

    def makefile(self, mode: str) -> io.BufferedReader:
        return io.BufferedReader(self)

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        while not self._rest:
            first, size = self._file.read(2) or (CLOSE, 0)
            if first == CLOSE:
                return 0
            if size > 125:
                size = int.from_bytes(self._file.read(2 if size == 126 else 8), "big")
            self._rest = self._file.read(size)
        data, self._rest = self._rest[: len(buffer)], self._rest[len(buffer) :]
        buffer[: len(data)] = data
        return len(data)


class NatsPeer:
    """A client, or a leaf node that ignores the permissions in INFO."""

    def __init__(self, stream: Any, file: Any, credentials: Credentials, is_leaf: bool) -> None:
        self.stream, self._file, self._is_leaf = stream, file, is_leaf
        #: subject, reply subject and payload
        self.messages: list[tuple[str, str, bytes]] = []
        self.errors: list[bytes] = []
        fields = {"verbose": False, "name": f"n{next(_numbers)}", **credentials.fields}
        nonce = json.loads(self._line()[5:]).get("nonce", "")
        if credentials.key is not None:
            fields["sig"] = credentials.key.sign_nonce(nonce)
        self.send(f"CONNECT {json.dumps(fields)}")
        if self.errors:
            raise ConnectionError(self.errors)

    def _line(self) -> bytes:
        if not (line := self._file.readline()):
            raise ConnectionError(self.errors)
        return line

    def read(self) -> str:
        line = self._line()
        verb, *words = line.decode().split()
        if verb in ("MSG", "LMSG"):
            payload = self._file.read(int(words.pop()) + 2)[:-2]
            self.messages.append((words[0], "".join(words[1 + (verb == "MSG") :]), payload))
        elif verb == "PING":
            self.stream.sendall(b"PONG\r\n")
        elif verb == "-ERR":
            self.errors.append(line)
        return verb

    def send(self, *lines: str) -> None:
        self.stream.sendall("\r\n".join([*lines, "PING", ""]).encode())
        while self.read() != "PONG":
            pass

    def publish(self, subject: str, payload: str = "", reply: str = "") -> None:
        self.send(f"{'LMSG' if self._is_leaf else 'PUB'} {subject} {reply} {len(payload)}", payload)

    def subscribe(self, subject: str) -> None:
        self.send(f"LS+ {subject}" if self._is_leaf else f"SUB {subject} {next(_numbers)}")

    def received(self) -> list[str]:
        self.send()
        subjects, self.messages = [each[0] for each in self.messages], []
        return subjects

    def next_message(self) -> tuple[str, str, bytes]:
        while not self.messages:
            self.read()
        return self.messages.pop(0)

    def request(self, subject: str, payload: str = "") -> Any:
        self.subscribe(inbox := f"_INBOX.{next(_numbers)}")
        self.publish(subject, payload, inbox)
        return json.loads(self.next_message()[2])


class MqttPeer(Device):
    def __init__(self, stream: Any, file: Any, credentials: Credentials) -> None:
        self.socket, self._file, self._early, self.version = stream, file, [], 4
        fields = credentials.fields
        password = fields.get("pass") or fields.get("jwt") or fields.get("auth_token", "")
        user = fields.get("user", password and "any")
        if self.connect(f"n{next(_numbers)}", user=user, password=password).code:
            raise ConnectionError(self.code)

    def publish(self, subject: str, payload: str = "") -> None:
        super().publish(subject.replace(".", "/"), payload.encode(), 0)

    def subscribe(self, subject: str) -> None:
        super().subscribe(subject.replace(".", "/").replace("*", "+"), options=0)

    def received(self) -> list[str]:
        self.ping()
        return [self.receive().topic.replace("/", ".") for _ in [*self._early]]


class ServerError(Exception):
    """The HTTP gateway could not decide, which is not an ordinary refusal."""


class HttpPeer(Caller):
    def __init__(self, port: int, credentials: Credentials) -> None:
        fields = credentials.fields
        token = fields.get("jwt") or fields.get("auth_token", "")
        header = token and f"Bearer {token}"
        if "user" in fields:
            header = basic(fields["user"], fields.get("pass", ""))
        super().__init__(f"//127.0.0.1:{port}", header, credentials.tls)

    def publish(self, subject: str, payload: str = "") -> None:
        status = self(f"POST publish/{subject}", payload).status
        if status in (401, 413, 429):
            raise ConnectionError(status)
        if status >= 500:
            raise ServerError(status)
        assert status in (204, 403)

    def received(self) -> list[str]:
        self.publish("unheard")
        return []

    def request(self, subject: str, payload: str = "") -> Any:
        return json.loads(self(f"POST request/{subject}", payload).body)


def connect(way: Way, port: int, credentials: Credentials, stack: ExitStack) -> Any:
    """Return a peer that has logged in; ``stack`` closes it. TLS comes before INFO."""
    if way.name == "http":
        stack.callback((caller := HttpPeer(port, credentials)).close)
        caller.received()
        return caller
    stream: Any = stack.enter_context(socket.create_connection(("127.0.0.1", port), PATIENCE))
    stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    if credentials.tls is not None:
        stream = stack.enter_context(
            credentials.tls.wrap_socket(stream, server_hostname="localhost")
        )
    if way.path:
        stream = _Frames(stream, way.path, stack)
    file = stack.enter_context(stream.makefile("rb"))
    if way.block == "mqtt":
        return MqttPeer(stream, file, credentials)
    return NatsPeer(stream, file, credentials, way.is_leaf)
