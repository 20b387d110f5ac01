"""Publishes JSON messages at a leaf node, and counts them at its hub."""

from __future__ import annotations

import json
import random
import socket
import threading
import time
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from bench import procfs
from bench.links.relay import Relay
from bench.servers import RunningServer, Server
from bench.systems import System, together

__all__ = ["Found", "measure", "messages"]

#: Messages that are published at once.
_BATCH = 50
#: Messages that may be on their way: about a second's worth, which the server's buffers take.
_WINDOW = 50_000
_CONNECT = b'CONNECT {"verbose":false,"pedantic":false}\r\nPING\r\n'
_END = b"}\r\n"
_PROBED = b"MSG probe 2 0\r\n"
#: Seconds to wait for the first message, and for the next one.
_TIMEOUT = 30.0
#: Seconds before the measurement: two PONGs show the servers how slow the connection is.
_SETTLE = 3.0


class Found(NamedTuple):
    """The results of one run."""

    #: messages per second
    rate: float
    #: bytes on the connection between the servers for each message
    size: float
    #: microseconds of CPU time of both servers for each message
    cpu: float


def messages(count: int) -> list[bytes]:
    """Return PUB lines with the readings of devices, always the same ones."""
    chance = random.Random(1)
    frames = []
    for number in range(count):
        reading = {
            "device": chance.randrange(10**6),
            "time": f"2026-01-01T00:{number // 60 % 60:02}:{number % 60:02}Z",
            "temperature": round(chance.uniform(10, 30), 2),
            "status": "ok",
        }
        payload = json.dumps(reading).encode()
        subject = b"sensors.%d" % chance.randrange(1000)
        frames.append(b"PUB %b %d\r\n%b\r\n" % (subject, len(payload), payload))
    return frames


class _Subscriber:
    """Counts messages in a thread."""

    def __init__(self, port: int) -> None:
        self.count = 0
        #: a probe has arrived, so the publisher's server knows the subscriptions
        self.reached = threading.Event()
        self._socket = _connect(port)
        self._socket.sendall(b"SUB sensors.> 1\r\nSUB probe 2\r\n")
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self) -> None:
        tail = b""
        while data := self._socket.recv(1 << 18):
            data = tail + data
            self.count += data.count(_END)
            if _PROBED in data:
                self.reached.set()
            tail = data[-len(_END) + 1 :]

    def wait_for(self, count: int) -> None:
        """Wait until so many messages have arrived.

        :raises TimeoutError: no further one arrives.
        """
        last, deadline = self.count, time.monotonic() + _TIMEOUT
        while self.count < count:
            if self.count > last:
                last, deadline = self.count, time.monotonic() + _TIMEOUT
            elif time.monotonic() > deadline:
                raise TimeoutError("the messages do not arrive")
            time.sleep(0.001)


class _Publisher:
    """Publishes to a subscriber at another server."""

    def __init__(self, port: int, subscriber: _Subscriber) -> None:
        self.published = 0
        self._subscriber = subscriber
        self._socket = _connect(port)
        frames = messages(10_000)
        self._batches = [b"".join(frames[at : at + _BATCH]) for at in range(0, len(frames), _BATCH)]
        while not subscriber.reached.wait(0.02):
            self._socket.sendall(b"PUB probe 0\r\n\r\n")

    def publish(self, seconds: float) -> None:
        """Publish for some time, with a limited number of messages on their way.

        :raises TimeoutError: the messages do not arrive.
        """
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            self._subscriber.wait_for(self.published - _WINDOW)
            self._socket.sendall(self._batches[self.published // _BATCH % len(self._batches)])
            self.published += _BATCH


def _connect(port: int) -> socket.socket:
    connected = socket.create_connection(("127.0.0.1", port), _TIMEOUT)
    connected.sendall(_CONNECT)
    answer = b""
    while b"PONG\r\n" not in answer:
        answer += connected.recv(4096)
    return connected


def measure(
    server: Server, mode: str, directory: Path, *, rate: float, delay: float, seconds: float
) -> Found:
    """Run one leaf node and its hub.

    :param mode: ``compression`` of both.
    :param rate: bytes per second in each direction.
    :param delay: seconds in each direction.
    :raises TimeoutError: the messages do not arrive.
    """
    # With the address of the hub, a leaf node would reconnect past the relay.
    options = f"compression: {mode}, no_advertise: true"
    with Relay(rate, delay) as relay:

        def blocks(ports: Sequence[int]) -> list[str]:
            relay.target = ports[1]
            url = f"nats-leaf://127.0.0.1:{relay.port}"
            return [
                f'leafnodes {{ remotes: [ {{ url: "{url}", compression: {mode} }} ] }}',
                f'leafnodes {{ host: "127.0.0.1", port: {ports[1]}, {options} }}',
            ]

        with together(server, System(2, blocks, first=1), directory) as members:
            return _publish(members, relay, seconds)


def _publish(members: Sequence[RunningServer], relay: Relay, seconds: float) -> Found:
    device, hub = members
    subscriber = _Subscriber(hub.port)
    publisher = _Publisher(device.port, subscriber)

    def progress() -> tuple[int, float]:
        """Wait for all messages; return the bytes that were forwarded and the CPU time."""
        subscriber.wait_for(publisher.published)
        used = procfs.total([procfs.sample(member.pid) for member in members])
        return relay.forwarded, used.cpu_seconds

    publisher.publish(_SETTLE)
    forwarded, cpu = progress()
    first, begin = publisher.published, time.monotonic()
    publisher.publish(seconds)
    rate = (subscriber.count - first) / (time.monotonic() - begin)
    forwarded_then, cpu_then = progress()
    count = publisher.published - first
    return Found(rate, (forwarded_then - forwarded) / count, (cpu_then - cpu) / count * 1e6)
