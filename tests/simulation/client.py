"""A client of a simulated server, which speaks the protocol."""

from __future__ import annotations

import itertools
import json
from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

from twisted.internet.protocol import Protocol

from tests.jetstream.world import Received

if TYPE_CHECKING:
    from tests.simulation.machine import Machine, Process

__all__ = ["NO_RESPONDERS", "Client", "Connection"]

#: the first header line of the answer to a request without subscribers
NO_RESPONDERS = "NATS/1.0 503"


class Connection(Protocol):
    """One connection to one process. Its callbacks run outside of the server.

    :param inbox: the prefix of its reply subjects.
    """

    def __init__(self, process: Process, account: str, inbox: str) -> None:
        self.process = process
        self._inbox = inbox
        self._buffer = b""
        self._is_lost = False
        self._numbers = itertools.count(1)
        self._subscriptions: dict[bytes, Callable[[Received], object]] = {}
        self._requests: dict[str, Callable[[Received], object]] = {}
        with process.entered():
            process.server.connect_in_process(self)
        options = {"verbose": False, "headers": True, "no_responders": True}
        login = {"user": account, "pass": "secret"}
        self._write(b"CONNECT %b\r\n" % json.dumps(options | login).encode())
        self.subscribe(f"{inbox}.*", self._answered)

    @property
    def is_open(self) -> bool:
        """Whether the server is there, and has not closed the connection."""
        return self.process.is_alive and not self._is_lost

    def subscribe(self, subject: str, got: Callable[[Received], object], queue: str = "") -> bytes:
        """Call ``got`` with each message; return the sid."""
        sid = b"%d" % next(self._numbers)
        self._subscriptions[sid] = got
        self._write(b"SUB %b %b %b\r\n" % (subject.encode(), queue.encode(), sid))
        return sid

    def unsubscribe(self, sid):
        self._write(b"UNSUB %b\r\n" % sid)

    def publish(
        self, subject: str, payload: bytes = b"", headers: Sequence[str] = (), reply: str = ""
    ) -> None:
        """Publish a message."""
        head = f"{subject} {reply}".encode()
        if headers:
            block = "".join(f"{line}\r\n" for line in ("NATS/1.0", *headers, "")).encode()
            sizes = len(block), len(block) + len(payload)
            self._write(b"HPUB %b %d %d\r\n%b%b\r\n" % (head, *sizes, block, payload))
        else:
            self._write(b"PUB %b %d\r\n%b\r\n" % (head, len(payload), payload))

    def request(
        self, subject: str, payload: bytes, headers: Sequence[str], got: Callable[[Received], Any]
    ) -> None:
        """Publish a message, and call ``got`` with each answer."""
        if ".MSG.NEXT." in subject:
            # the answers have the subjects of the stream, so only a subscription tells them apart
            reply = f"{self._inbox}.pull.{next(self._numbers)}"
            self.subscribe(reply, got)
        else:
            reply = f"{self._inbox}.{next(self._numbers)}"
            self._requests[reply] = got
        self.publish(subject, payload, headers, reply)

    def _answered(self, message: Received) -> None:
        if message.subject in self._requests:
            self._requests[message.subject](message)

    def _write(self, data: bytes) -> None:
        self.transport.write(data)  # type: ignore[union-attr]

    def connectionLost(self, reason: Any = None) -> None:
        self._is_lost = True

    def dataReceived(self, data: bytes) -> None:
        if self.process.is_alive:
            self.process.scheduler.after(0, self._parse, data)

    def _parse(self, data: bytes) -> None:
        data, at = self._buffer + data, 0
        while (end := data.find(b"\r\n", at)) >= 0:
            verb, *words = data[at:end].split()
            if verb in (b"MSG", b"HMSG"):
                size = int(words.pop())
                if len(data) < end + size + 4:
                    break
                head = int(words.pop()) if verb == b"HMSG" else 0
                body, end = data[end + 2 : end + 2 + size], end + size + 2
                subject, sid, reply = *words[:2], b"".join(words[2:])
                lines = [line for line in body[:head].decode().split("\r\n") if line]
                message = Received(subject.decode(), reply.decode(), lines, body[head:])
                self._subscriptions[sid](message)
            elif verb == b"PING":
                self._write(b"PONG\r\n")
            elif verb == b"-ERR":
                self._is_lost = True
            at = end + 2
        self._buffer = data[at:]


class Client:
    """A client for tests, with the methods of :class:`tests.jetstream.world.World`.

    It stays with one server, and connects and subscribes again when it is used after a restart.

    :ivar patience: the seconds of simulated time that it waits for an answer.
    """

    def __init__(self, machine: Machine, account: str) -> None:
        self.machine = machine
        self.patience = 5.0
        self._account = account
        self._scheduler = machine.network.scheduler
        self._connection: Connection | None = None
        self._subscriptions: list[Callable[[Connection], None]] = []

    @property
    def connection(self) -> Connection:
        """The open connection."""
        if self._connection is None or not self._connection.is_open:
            machine = self.machine
            assert self._scheduler.run(30, lambda: machine.is_ready), f"{machine} is not ready"
            inbox = f"_INBOX.{self._scheduler.chance.getrandbits(48):x}"
            self._connection = Connection(machine.process, self._account, inbox)
            for subscribe in self._subscriptions:
                subscribe(self._connection)
            self._scheduler.run(0.02)
        return self._connection

    def listen(self, subject: str, queue: str = "") -> list[Received]:
        """Subscribe; return the list that will contain the messages."""
        got: list[Received] = []
        subscribe = partial(Connection.subscribe, subject=subject, got=got.append, queue=queue)
        subscribe(self.connection)
        self._subscriptions.append(subscribe)
        self._scheduler.run(0.02)
        return got

    def begin(
        self, subject: str, payload: bytes = b"", headers: Sequence[str] = ()
    ) -> list[Received]:
        """Publish with a reply subject; return the list that will contain the answers."""
        got: list[Received] = []
        self.connection.request(subject, payload, headers, got.append)
        return got

    def send(
        self, subject: str, payload: bytes = b"", headers: Sequence[str] = ()
    ) -> list[Received]:
        """The same, but wait for an answer, and a moment longer for others. There may be none."""
        got = self.begin(subject, payload, headers)
        if self._scheduler.run(self.patience, lambda: got):
            self._scheduler.run(0.02)
        return got

    def _ask(self, subject: str, payload: bytes, headers: Sequence[str]) -> Any:
        answers = self.send(subject, payload, headers)
        assert len(answers) == 1, f"{subject} on {self.machine} has the answers {answers}"
        assert answers[0].payload, f"{subject} on {self.machine}: {answers[0].headers}"
        return answers[0].json

    def publish(self, subject: str, payload: bytes = b"", *headers: str) -> Any:
        """Publish to a stream; return the acknowledgement, of which there must be one."""
        return self._ask(subject, payload, headers)

    def request(self, api: str, body: Any = None, *headers: str) -> Any:
        """Send a request to ``$JS.API.<api>``; return the answer, of which there must be one."""
        payload = b"" if body is None else json.dumps(body).encode()
        return self._ask(f"$JS.API.{api}", payload, headers)

    def refused(self, api: str, body: Any = None, *headers: str) -> int:
        """Send a request that must fail; return the error code."""
        number: int = self.request(api, body, *headers)["error"]["err_code"]
        return number

    def stream(self, name: str = "S", *subjects: str, **config: Any) -> Any:
        """Create a stream, for ``<name>.>`` and with three replicas unless it says otherwise."""
        fields = {"name": name, "subjects": list(subjects) or [f"{name}.>"], "num_replicas": 3}
        answer = self.request(f"STREAM.CREATE.{name}", fields | config)
        assert "error" not in answer, answer
        return answer

    def consumer(self, name: str = "c", stream: str = "S", **config: Any) -> Any:
        """Create a durable consumer with explicit acknowledgements."""
        fields = {"durable_name": name, "ack_policy": "explicit", **config}
        answer = self.request(
            f"CONSUMER.CREATE.{stream}.{name}", {"stream_name": stream, "config": fields}
        )
        assert "error" not in answer, answer
        return answer

    def pull(self, body: Any = None, name: str = "c", stream: str = "S") -> list[Received]:
        """Request messages from a consumer; return the list that will contain them."""
        payload = b"" if body is None else json.dumps(body).encode()
        return self.send(f"$JS.API.CONSUMER.MSG.NEXT.{stream}.{name}", payload)
