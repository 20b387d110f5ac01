"""An MQTT broker through which messages, retained messages and sessions have passed."""

from __future__ import annotations

import itertools
import socket
import struct
from collections.abc import Callable, Iterator

from bench.generator import Failure
from bench.old.site import PATIENCE
from bench.old.workload import BATCH, VALUE, Workload, expect

__all__ = ["Mqtt"]

_CONNECT, _CONNACK, _PUBLISH, _PUBACK, _SUBSCRIBE, _SUBACK, _DISCONNECT = 1, 2, 3, 4, 8, 9, 14
_QOS_1, _RETAIN = 2, 1
#: Retained messages that are set and deleted for each batch of other messages.
_RETAINED = 10


def _packet(kind: int, flags: int, body: bytes) -> bytes:
    # one byte for the length suffices here
    return bytes([kind << 4 | flags, len(body)]) + body


def _text(text: bytes) -> bytes:
    return struct.pack("!H", len(text)) + text


class _Device:
    """A client of MQTT 3.1.1, without keep-alive."""

    def __init__(self, port: int, name: bytes, *, clean: bool) -> None:
        self._socket = socket.create_connection(("127.0.0.1", port), PATIENCE)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._reader = self._socket.makefile("rb")
        body = _text(b"MQTT") + bytes([4, 2 * clean, 0, 0]) + _text(name)
        self._socket.sendall(_packet(_CONNECT, 0, body))
        expect(self._next(_CONNACK)[1], 0, "the code in CONNACK")

    def _next(self, kind: int) -> bytes:
        head = self._reader.read(2)
        if len(head) < 2 or head[0] >> 4 != kind:
            raise Failure(f"MQTT: {head!r} instead of a packet of type {kind}")
        return self._reader.read(head[1])

    def subscribe(self, topic: bytes) -> None:
        self._socket.sendall(_packet(_SUBSCRIBE, 2, b"\0\1" + _text(topic) + b"\1"))
        expect(self._next(_SUBACK)[2], 1, "the granted QoS")

    def publish(self, messages: list[tuple[bytes, bytes]], flags: int = 0) -> None:
        """Publish topics and payloads with QoS 1, and wait for the acknowledgements."""
        packets = (
            _packet(_PUBLISH, _QOS_1 | flags, _text(topic) + struct.pack("!H", number) + payload)
            for number, (topic, payload) in enumerate(messages, 1)
        )
        self._socket.sendall(b"".join(packets))
        for _ in messages:
            self._next(_PUBACK)

    def receive(self, count: int) -> None:
        """Wait for messages, and acknowledge them."""
        bodies = [self._next(_PUBLISH) for _ in range(count)]
        ids = (body[2 + body[1] : 4 + body[1]] for body in bodies)
        self._socket.sendall(b"".join(_packet(_PUBACK, 0, each) for each in ids))

    def disconnect(self) -> None:
        """Leave, and wait until the server has noticed."""
        self._socket.sendall(_packet(_DISCONNECT, 0, b""))
        self._reader.read()
        self.close()

    def close(self) -> None:
        self._reader.close()
        self._socket.close()


class Mqtt(Workload):
    """Each round leaves a retained message, and a message for an offline session."""

    needs_mqtt = True

    def _device(self, name: bytes, *, clean: bool = False) -> _Device:
        return _Device(self.site.mqtt_port, name, clean=clean)

    def _leave_session(self, name: bytes, topic: bytes) -> None:
        device = self._device(name)
        device.subscribe(topic)
        device.disconnect()

    def fill(self) -> Iterator[float]:
        """Write the history."""
        self._leave_session(b"offline", b"offline")
        self._reader, self._writer = self._device(b"reader"), self._device(b"writer", clean=True)
        for each in (self._reader, self._writer):
            self.site.stack.callback(each.close)
        self._reader.subscribe(b"readings/#")
        numbers, rounds = itertools.count(), self.size.live // 2
        for done in range(rounds):
            self._writer.publish([(b"offline", VALUE)])
            self._writer.publish([(b"state/%d" % done, VALUE)], _RETAIN)
            for _ in range(2 * (self.size.apart - 1) // (BATCH + 2 * _RETAINED)):
                self._deliver()
                topics = [b"gone/%d" % next(numbers) for _ in range(_RETAINED)]
                for payload in (VALUE, b""):
                    self._writer.publish([(topic, payload) for topic in topics], _RETAIN)
            if self.size.apart > 1:
                self._leave_session(b"gone%d" % done, b"commands/%d" % done)
                self._device(b"gone%d" % done, clean=True).disconnect()
            yield done / rounds

    def _deliver(self) -> int:
        self._writer.publish([(b"readings/%d" % each, VALUE) for each in range(BATCH)])
        self._reader.receive(BATCH)
        return BATCH

    def check(self) -> None:
        """Wait until the deleted retained messages are gone."""
        self.site.wait_until_stored(self.size.live // 2, "$MQTT_rmsgs")

    def operations(self) -> dict[str, Callable[[], int]]:
        """A message with QoS 1 for a persistent session that is online."""
        return {"write": self._deliver}
