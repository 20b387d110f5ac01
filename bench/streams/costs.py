"""Fills a server's JetStream, restarts the server, and measures it before and after."""

from __future__ import annotations

import itertools
import json
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from bench.clients import Client, wait_for
from bench.generator import Failure
from bench.procfs import sample
from bench.servers import RunningServer, Server, raise_file_limit

__all__ = ["ROWS", "Costs", "Requester", "Row", "add_streams", "measure"]

#: Number of messages that are sent before the next wait for an acknowledgement.
_WINDOW = 2000
#: Streams that are made at the same time, as each takes a disk some milliseconds.
_AT_ONCE = 100
_PAYLOAD = b"0123456789abcdef"
_INBOX = "_INBOX.bench"
#: Maximum seconds for one answer, or for storing a window of messages.
_PATIENCE = 60.0


@dataclass(frozen=True)
class Costs:
    """The costs in bytes and seconds."""

    #: memory per message or stream, without that of an empty server
    memory: float
    #: the same after a restart
    restarted: float
    #: disk space per message or stream
    disk: float
    #: from the start of the process until it returns the state of the last stream
    ready: float


@dataclass(frozen=True)
class Row:
    """The kind of data with which a server is filled."""

    name: str
    #: the number of items without ``--scale``
    count: int
    fill: Callable[[Requester, int], str]


class Requester:
    """A client that sends requests and waits for their answers."""

    #: the subject of the answers
    inbox = _INBOX

    def __init__(self, instance: RunningServer) -> None:
        self.client = Client(instance.port, instance.server.label)
        self.client.send(f"SUB {_INBOX} 1\r\n".encode())

    def publish(self, lines: bytes, subject: str, payload: bytes = b"") -> None:
        """Send lines, followed by a message whose answer :meth:`answer` returns."""
        head = f"PUB {subject} {_INBOX} {len(payload)}\r\n".encode()
        self.client.send(b"".join((lines, head, payload, b"\r\n")))

    def answer(self) -> Any:
        """Return the next answer.

        :raises Failure: there is no answer, or it is an error.
        """
        messages = self.client.messages
        wait_for([self.client], lambda: bool(messages), _PATIENCE, "no answer of JetStream")
        found = json.loads(messages.pop(0).payload or b'{"error":"there is no JetStream"}')
        if "error" in found:
            raise Failure(f"JetStream: {found['error']}")
        return found

    def request(self, api: str, **fields: object) -> Any:
        """Send a request to the API, and return its answer."""
        self.publish(b"", f"$JS.API.{api}", json.dumps(fields).encode() if fields else b"")
        return self.answer()

    def request_all(self, requests: Iterable[tuple[str, object]]) -> list[Any]:
        """Send several requests at once, and return their answers as they arrive."""
        sent = [
            self.publish(b"", f"$JS.API.{api}", json.dumps(request).encode() if request else b"")
            for api, request in requests
        ]
        return [self.answer() for _ in sent]

    def store(self, subjects: Iterable[bytes]) -> int:
        """Publish a message to each subject, and return the sequence of the last one."""
        tail = b" %d\r\n%s\r\n" % (len(_PAYLOAD), _PAYLOAD)
        left, waiting = iter(subjects), 0
        while window := list(itertools.islice(left, _WINDOW)):
            last = window.pop().decode()
            lines = b"PUB " + (tail + b"PUB ").join(window) + tail if window else b""
            self.publish(lines, last, _PAYLOAD)
            waiting += 1
            if waiting > 1:
                self.answer()
                waiting -= 1
        return int(self.answer()["seq"])

    def add_stream(self, name: str) -> None:
        """Create a stream in files with the subjects ``NAME.>``."""
        subjects = [f"{name}.>"]
        self.request(f"STREAM.CREATE.{name}", name=name, subjects=subjects, storage="file")

    def close(self) -> None:
        """Close the connection."""
        self.client.close()


def _messages(subjects: int) -> Callable[[Requester, int], str]:
    def fill(requester: Requester, count: int) -> str:
        requester.add_stream("S")
        if requester.store(b"S.%d" % (number % subjects) for number in range(count)) != count:
            raise Failure("messages were lost")
        return "S"

    return fill


def add_streams(requester: Requester, count: int) -> str:
    """Create streams, each with a consumer and five messages."""
    names = [f"S{number}" for number in range(count)]
    consumer = {"durable_name": "C", "ack_policy": "explicit"}
    for start in range(0, count, _AT_ONCE):
        some = names[start : start + _AT_ONCE]
        requester.request_all(
            (f"STREAM.CREATE.{name}", {"name": name, "subjects": [f"{name}.>"]}) for name in some
        )
        requester.request_all(
            (f"CONSUMER.DURABLE.CREATE.{name}.C", {"stream_name": name, "config": consumer})
            for name in some
        )
        for name in some:
            lines = b"PUB %s.a 16\r\n%s\r\n" % (name.encode(), _PAYLOAD)
            requester.publish(lines * 4, f"{name}.a", _PAYLOAD)
        for _ in some:
            requester.answer()
    return names[-1]


ROWS = (
    Row("messages of one subject", 10_000_000, _messages(1)),
    Row("messages of 100,000 subjects", 10_000_000, _messages(100_000)),
    Row("idle streams with a consumer", 10_000, add_streams),
)


def _size(directory: Path) -> int:
    """Return the disk space of the files in a directory."""
    return sum(512 * path.stat().st_blocks for path in directory.rglob("*") if path.is_file())


def measure(server: Server, row: Row, directory: Path, scale: int = 1, more: str = "") -> Costs:
    """Fill a new server, restart it, and return the costs.

    :param scale: the divisor of the row's count.
    :param more: further lines for the ``jetstream`` block of the configuration.
    """
    raise_file_limit()
    count = max(row.count // scale, 1)
    store = directory / "store"
    config = f'jetstream {{ store_dir: "{store}"\n{more}\n}}'

    def start() -> tuple[RunningServer, Requester]:
        instance = RunningServer(server, directory, more=config)
        try:
            instance.wait_ready()
            return instance, Requester(instance)
        except BaseException:
            instance.kill()
            raise

    instance, requester = start()
    try:
        before = sample(instance.pid).rss
        last = row.fill(requester, count)
        expected = requester.request(f"STREAM.INFO.{last}")["state"]["messages"]
        memory = sample(instance.pid).rss - before
        requester.close()
        instance.stop()
        disk = _size(store)
        instance, requester = start()
        if requester.request(f"STREAM.INFO.{last}")["state"]["messages"] != expected:
            raise Failure("messages were lost at the restart")
        ready = time.monotonic() - instance.started
        restarted = sample(instance.pid).rss - before
        requester.close()
    finally:
        instance.stop()
    return Costs(memory / count, restarted / count, disk / count, ready)
