"""An MQTT client that does only what a test tells it to. It uses nothing of the server's codec."""

from __future__ import annotations

import json
import ssl
import struct
from typing import Any, NamedTuple

from tests.support.client import Client, dial

CONNACK, PUBLISH, PUBACK, PUBREC, PUBREL, PUBCOMP = range(2, 8)
SUBACK, UNSUBACK, PINGRESP, DISCONNECT, AUTH = 9, 11, 13, 14, 15


def text(value: str | bytes) -> bytes:
    """A string or binary data in a packet."""
    data = value.encode() if isinstance(value, str) else value
    return struct.pack(">H", len(data)) + data


def sized(data: bytes) -> bytes:
    """The data after its length as a variable byte integer."""
    digits, rest = bytearray(), len(data)
    while rest > 127:
        digits.append(rest % 128 + 128)
        rest //= 128
    return bytes([*digits, rest]) + data


def expiry(seconds: int) -> bytes:
    """The property Session Expiry Interval."""
    return struct.pack(">BI", 0x11, seconds)


class Received(NamedTuple):
    topic: str
    payload: bytes
    qos: int
    retain: bool
    dup: bool
    packet_id: int
    properties: bytes


class LastWill(NamedTuple):
    topic: str
    payload: bytes = b"gone"
    qos: int = 0
    retain: bool = False
    properties: bytes = b""


class Device:
    """A connection. Methods that read raise ConnectionError at its end."""

    def __init__(self, port: int, version: int = 4, tls: ssl.SSLContext | None = None) -> None:
        self.socket = dial(port)
        if tls is not None:
            self.socket = tls.wrap_socket(self.socket, server_hostname="localhost")
        self._file = self.socket.makefile("rb")
        self._early: list[tuple[int, bytes]] = []
        self.version = version
        self.present, self.code, self.properties = False, -1, b""

    def close(self) -> None:
        self._file.close()
        self.socket.close()

    def send(self, first: int, body: bytes = b"") -> None:
        self.socket.sendall(bytes([first]) + sized(body))

    def _take(self, size: int) -> bytes:
        data = self._file.read(size)
        if len(data) < size:
            raise ConnectionError("closed by the server")
        return data

    def read(self) -> tuple[int, bytes]:
        """The first byte and the body of the next packet."""
        first, digit = self._take(2)
        size, shift = digit & 127, 7
        while digit > 127:
            (digit,) = self._take(1)
            size, shift = size | (digit & 127) << shift, shift + 7
        return first, self._take(size)

    def expect(self, kind: int) -> bytes:
        """The body of the next packet but for messages, which :meth:`receive` returns later."""
        while (packet := self.read())[0] >> 4 == PUBLISH:
            self._early.append(packet)
        assert packet[0] >> 4 == kind, packet
        return packet[1]

    def _properties(self, data: bytes) -> bytes:
        return sized(data) if self.version == 5 else b""

    def request(
        self,
        client_id: str = "",
        *,
        clean: bool = True,
        user: str = "",
        password: str = "",
        will: LastWill | None = None,
        keepalive: int = 0,
        properties: bytes | None = None,
    ) -> None:
        """Send CONNECT."""
        flags, rest = clean << 1 | bool(user) << 7 | bool(password) << 6, text(client_id)
        if will is not None:
            flags |= 4 | will.qos << 3 | will.retain << 5
            rest += self._properties(will.properties) + text(will.topic) + text(will.payload)
        rest += b"".join(text(each) for each in (user, password) if each)
        if properties is None:
            properties = b"" if clean else expiry(3600)
        head = text("MQIsdp" if self.version == 3 else "MQTT")
        head += struct.pack(">BBH", self.version, flags, keepalive)
        self.send(0x10, head + self._properties(properties) + rest)

    def connect(self, client_id: str = "", **fields: Any) -> Device:
        self.request(client_id, **fields)
        first, body = self.read()
        assert first >> 4 == CONNACK
        self.present, self.code, self.properties = bool(body[0]), body[1], body[3:]
        return self

    def subscribe(self, *filters: str, options: int = 1, properties: bytes = b"") -> list[int]:
        listed = b"".join(text(each) + bytes([options]) for each in filters)
        self.send(0x82, b"\xff\xff" + self._properties(properties) + listed)
        return [*self.expect(SUBACK)[-len(filters) :]]

    def unsubscribe(self, *filters: str) -> list[int]:
        self.send(0xA2, b"\xff\xff" + self._properties(b"") + b"".join(map(text, filters)))
        return [*self.expect(UNSUBACK)[3:]]

    def offer(
        self, topic: str, payload: bytes, flags: int, packet_id: int = 1, properties: bytes = b""
    ) -> None:
        """Send PUBLISH."""
        number = struct.pack(">H", packet_id) if flags & 6 else b""
        self.send(0x30 | flags, text(topic) + number + self._properties(properties) + payload)

    def publish(
        self, topic: str, payload: bytes = b"x", qos: int = 1, *, retain: bool = False, **more: Any
    ) -> int:
        """Publish a message with all its steps; return the reason code of a failure, or 0."""
        self.offer(topic, payload, qos << 1 | retain, **more)
        if not qos:
            self.ping()
            return 0
        answer = self.expect(PUBACK if qos == 1 else PUBREC)
        if sum(answer[2:3]) >= 0x80:
            return answer[2]
        if qos == 2:
            self.send(0x62, answer[:2])
            self.expect(PUBCOMP)
        return 0

    def answer(self, kind: int, packet_id: int) -> None:
        self.send(kind << 4 | 2 * (kind == PUBREL), struct.pack(">H", packet_id))

    def parse(self, first: int, body: bytes) -> Received:
        assert first >> 4 == PUBLISH, (first, body)
        end, qos = 2 + int.from_bytes(body[:2], "big"), first >> 1 & 3
        at = end + 2 * bool(qos)
        packet_id, properties = int.from_bytes(body[end:at], "big"), b""
        if self.version == 5:
            assert body[at] < 128
            properties, at = body[at + 1 : at + 1 + body[at]], at + 1 + body[at]
        flags = qos, bool(first & 1), bool(first & 8)
        return Received(body[2:end].decode(), body[at:], *flags, packet_id, properties)

    def receive(self, *, acknowledge: bool = True) -> Received:
        message = self.parse(*(self._early.pop(0) if self._early else self.read()))
        if acknowledge and message.qos:
            self.answer(PUBACK if message.qos == 1 else PUBREC, message.packet_id)
            if message.qos == 2:
                self.send(0x70, self.expect(PUBREL)[:2])
        return message

    def payloads(self, count: int) -> list[bytes]:
        return [self.receive().payload for _ in range(count)]

    def ping(self) -> None:
        self.send(0xC0)
        self.expect(PINGRESP)

    def unread(self) -> int:
        """The number of messages that wait for :meth:`receive`, after a round trip to the store."""
        self.unsubscribe("never/subscribed")
        return len(self._early)

    def end(self) -> int | None:
        """Wait until the server closes; return the reason code of its DISCONNECT."""
        reason = None
        try:
            while True:
                reason = self.expect(DISCONNECT)[0]
        except ConnectionError:
            self.close()
            return reason

    def leave(self, body: bytes = b"") -> None:
        self.send(0xE0, body)
        assert self.end() is None


class Nats(Client):
    """A NATS client of a user with the password ``secret``, which has one inbox."""

    def __init__(self, port: int, user: str = "") -> None:
        super().__init__(port)
        self.connect(**({"user": user, "pass": "secret"} if user else {}))
        self.subscribe(f"_INBOX.{id(self)}")

    def request(self, subject: str, body: object = None, headers: str = "") -> Any:
        payload = b"" if body is None else json.dumps(body).encode()
        self.publish(subject, payload, f"_INBOX.{id(self)}", headers)
        return json.loads(self.receive().payload or b"{}")
