"""A client that uses one stream by one way."""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from itertools import count
from typing import Any

from tests.jetstream.ways.topology import API, EAST, Way
from tests.oracle.connection import ANSWER_TIMEOUT, Connection, await_interest
from tests.oracle.servers import Server
from tests.support.client import Message

_NUMBERS = count()


def status(message: Message) -> int:
    """The status code of a message, 0 without one."""
    return int(message.headers.partition(b"\r")[0][9:12] or 0)


class Visit(ExitStack):
    """:ivar name: that of the stream, whose subjects are below ``data``.
    :ivar to: a subject on which the client can get messages of the stream's account.
    :ivar is_peer: whether the servers are nats-server.
    """

    def __init__(self, servers: Mapping[str, Server], way: Way, *, is_peer: bool = False) -> None:
        super().__init__()
        self.way, self._servers, self.is_peer = way, servers, is_peer
        self.name = f"S{next(_NUMBERS)}"
        self.data, self.to = f"data.{self.name}", f"to.{self.name}"
        self.server = servers.get(way.server, servers["e1"])
        self.client = self._connect(self.server, way.account, far=True)
        self._homes = [self._connect(servers[name], "A") for name in way.homes]

    def _connect(self, server: Server, account: str, *, far: bool = False) -> Connection:
        connection = server.connect({"user": account, "pass": "p"}, worker=int(far))
        self.callback(connection.close)
        return connection

    def settle(self, *, both_ways: bool = True) -> None:
        """Wait until both ends, or only the client's, know the subscriptions of the other."""
        for home in self._homes:
            await_interest(self.client, home, "sync")
            if both_ways:
                await_interest(home, self.client, "to.sync")

    # messages

    def subscribe(self, subject: str, queue: str = "") -> str:
        """The subject is the id of its subscription."""
        self.client.send(f"SUB {subject} {queue} {subject}")
        return subject

    def unsubscribe(self, subject: str) -> None:
        self.client.send(f"UNSUB {subject}")
        self.client.flush()

    def take(self, subject: str) -> Message:
        return self.client.take(subject)

    def payloads(self, subject: str, number: int) -> list[bytes]:
        return [self.take(subject).payload for _ in range(number)]

    def send(self, subject: str, body: Any = b"", headers: Sequence[str] = ()) -> str:
        """Send a request, and return its reply subject, which no other server knows yet."""
        inbox = self.subscribe(f"_INBOX.{next(_NUMBERS)}")
        body = body if isinstance(body, bytes) else json.dumps(body).encode()
        self.client.publish(subject, body, inbox, headers)
        return inbox

    def ask(self, subject: str, body: Any = b"", headers: Sequence[str] = ()) -> Message:
        answer = self.take(inbox := self.send(subject, body, headers))
        self.unsubscribe(inbox)
        assert status(answer) != 503, f"no responders on {subject}"
        return answer

    def publish(self, *payloads: bytes) -> None:
        for payload in payloads:
            answer = json.loads(self.ask(f"{self.data}.a", payload).payload)
            assert "error" not in answer, answer

    # the API

    def attempt(self, request: str, body: Any = b"", prefix: str = "") -> dict[str, Any]:
        return json.loads(self.ask(f"{prefix or self.way.prefix}.{request}", body).payload)

    def api(self, request: str, body: Any = b"", prefix: str = "") -> dict[str, Any]:
        answer = self.attempt(request, body, prefix)
        assert "error" not in answer, (request, answer)
        return answer

    def stream(self, **config: Any) -> None:
        """Create the stream; then connect to its leader or a follower, if that is the way."""
        config = {"name": self.name, "subjects": [f"{self.data}.>"], **config}
        if self.way.homes == EAST:
            config |= {"num_replicas": 3, "placement": {"cluster": "east"}}
        self.name = config["name"]
        info = self.api(f"STREAM.CREATE.{self.name}", config)
        if self.way.server not in self._servers:
            place = EAST.index(info["cluster"]["leader"]) - (self.way.server == "follower")
            self.server = self._servers[EAST[place]]
            self.client = self._connect(self.server, self.way.account)
        self.settle()

    def origin(self) -> dict[str, Any]:
        """How a mirror or source in the client's own JetStream names the stream."""
        is_same = self.way.account == "A" and self.way.server not in ("edge", "far", "e2")
        external = {"api": self.way.prefix, "deliver": self.to}
        return {"name": self.name} | ({} if is_same else {"external": external})

    def own(self, request: str, body: Any = b"") -> dict[str, Any]:
        """Ask the client's own JetStream."""
        return self.api(request, body, API)

    def consumer(self, name: str = "c", **config: Any) -> None:
        config = {"name": name, "durable_name": name, "ack_policy": "explicit", **config}
        body = {"stream_name": self.name, "config": config}
        self.api(f"CONSUMER.CREATE.{self.name}.{name}", body)
        self.settle()

    def info(self, name: str = "c") -> dict[str, Any]:
        return self.attempt(f"CONSUMER.INFO.{self.name}.{name}")

    def pull(self, name: str = "c", **body: Any) -> str:
        subject = f"{self.way.prefix}.CONSUMER.MSG.NEXT.{self.name}.{name}"
        return self.send(subject, {"batch": 1, **body})

    @staticmethod
    def until(look: Callable[[], object], expected: object) -> None:
        deadline, pause = time.monotonic() + ANSWER_TIMEOUT, 0.01
        while (seen := look()) != expected:
            assert time.monotonic() < deadline, f"{seen} instead of {expected}"
            time.sleep(pause := min(2 * pause, 0.5))
