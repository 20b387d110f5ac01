"""A peer for each way into a server, all with the same few operations.

Each operation ends with a round trip. ``ConnectionError`` means that the server has refused the
peer or closed its connection.
"""

from __future__ import annotations

import itertools
import json
import re
import ssl
from collections.abc import Mapping
from contextlib import ExitStack
from typing import Any, NamedTuple

from tests.http_gateway.caller import Caller, basic
from tests.mqtt.device import Device
from tests.support.client import Client, Message, connect_line, dial
from tests.support.credentials.nsc import Key
from tests.support.frames import Frames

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


class NatsPeer(Client):
    """A client, or a leaf node that ignores the permissions in INFO."""

    def __init__(self, stream: Any, credentials: Credentials, is_leaf: bool) -> None:
        super().__init__(stream)
        self._is_leaf = is_leaf
        self.errors: list[bytes] = []
        fields = {"name": f"n{next(_numbers)}", **credentials.fields}
        if credentials.key is not None:
            fields["sig"] = credentials.key.sign_nonce(self.info.get("nonce", ""))
        self.sync(connect_line(**fields))
        if self.errors:
            raise ConnectionError(self.errors)

    def line(self) -> bytes:
        return re.sub(rb"^LMSG (\S+)", rb"MSG \1 leaf", super().line())

    def error_received(self, line: bytes) -> None:
        self.errors.append(line)

    def publish(self, subject: str, payload: str = "", reply: str = "") -> None:
        self.sync(f"{'LMSG' if self._is_leaf else 'PUB'} {subject} {reply} {len(payload)}", payload)

    def subscribe(self, subject: str) -> None:
        self.sync(f"LS+ {subject}" if self._is_leaf else f"SUB {subject} {next(_numbers)}")

    def received(self) -> list[str]:
        self.sync()
        subjects, self.messages = [each.subject for each in self.messages], []
        return subjects

    def next_message(self) -> Message:
        self.wait_until(lambda: self.messages)
        return self.messages.pop(0)

    def request(self, subject: str, payload: str = "") -> Any:
        self.subscribe(inbox := f"_INBOX.{next(_numbers)}")
        self.publish(subject, payload, inbox)
        return json.loads(self.next_message().payload)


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
    stream: Any = stack.enter_context(dial(port))
    if credentials.tls is not None:
        stream = stack.enter_context(
            credentials.tls.wrap_socket(stream, server_hostname="localhost")
        )
    if way.path:
        stream = stack.enter_context(Frames(stream, way.path))
    if way.block == "mqtt":
        return MqttPeer(stream, stack.enter_context(stream.makefile("rb")), credentials)
    return NatsPeer(stream, credentials, way.is_leaf)
