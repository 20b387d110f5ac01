"""Whole servers in this process, with real databases."""

from __future__ import annotations

import base64
import itertools
import json
import urllib.error
import urllib.request
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

from twisted.internet import reactor
from twisted.internet.defer import Deferred, ensureDeferred
from twisted.internet.task import deferLater
from twisted.internet.threads import deferToThread
from twisted.logger import LogLevel, formatEvent

from tests.jetstream.store.postgresql.relay import DatabaseRelay
from tests.parts.jetstream_servers import server
from tests.support.databases import Database
from tests.support.patience import PATIENCE

__all__ = ["SHORT", "Node", "Site", "eventually"]

#: The shortest ``takeover``. A busy machine may cause further takeovers with it.
SHORT = "3s"


async def eventually(attempt: Callable[[], Awaitable[Any]], what: str) -> Any:
    """Repeat something until its result is true."""
    clock: Any = reactor
    deadline = clock.seconds() + PATIENCE
    while not (result := await attempt()):
        assert clock.seconds() < deadline, f"{what} never happened"
        await deferLater(clock, 0.05)
    return result


class Node:
    """A server, and a client of it."""

    def __init__(self, text: str, account: str) -> None:
        self.server = server(text)
        self._account = account

    def ask(self, subject: str, payload: bytes = b"") -> Deferred[Any]:
        """Send a request at once; the result is ``{}`` without responders."""
        client = self.server.security.access.internal_client(self._account)
        answered = client.request(subject.encode(), payload, PATIENCE)

        def decode(result: Any) -> Any:
            client.close()
            if hasattr(result, "payload"):
                return json.loads(result.payload or b"{}")
            assert "no subscribers" in str(result.value), result
            return {}

        return answered.addBoth(decode)

    async def api(self, subject: str, **request: Any) -> Any:
        return await self.ask(f"$JS.API.{subject}", json.dumps(request).encode())

    async def _accepted(self, subject: str, **request: Any) -> Any:
        async def attempt() -> Any:
            answer = await self.api(subject, **request)
            return "error" not in answer and answer

        return await eventually(attempt, subject)

    async def create(self, name: str = "S", subject: str = "s", **config: Any) -> None:
        await self._accepted(f"STREAM.CREATE.{name}", name=name, subjects=[subject], **config)

    async def names(self) -> list[str]:
        return (await self._accepted("STREAM.NAMES"))["streams"] or []

    async def store(self, payload: bytes, subject: str = "s") -> int:
        """Publish a message until it is acknowledged; return its sequence."""

        async def attempt() -> int:
            answer = await self.ask(subject, payload)
            return 0 if "error" in answer else answer.get("seq", 0)

        return await eventually(attempt, "an acknowledgement")

    async def messages(self, stream: str = "S") -> dict[int, bytes]:
        """Return all messages, when this server has the stream."""
        state = (await self._accepted(f"STREAM.INFO.{stream}"))["state"]
        found = {}
        for seq in range(1, state["last_seq"] + 1):
            answer = await self.api(f"STREAM.MSG.GET.{stream}", seq=seq)
            if "message" in answer:
                found[seq] = base64.b64decode(answer["message"]["data"])
        return found

    async def problem(self) -> str:
        """Return why ``/healthz`` fails; ``""`` if it does not."""

        def get() -> str:
            url = f"http://127.0.0.1:{self.server.monitoring_port}/healthz"
            opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
            try:
                opener.open(url, timeout=PATIENCE).close()
            except urllib.error.HTTPError as error:
                with error:
                    return json.load(error)["error"]
            return ""

        return await deferToThread(get)

    async def until_healthy(self) -> None:
        async def attempt() -> bool:
            return not await self.problem()

        await eventually(attempt, "health")

    async def until_problem(self, text: str) -> None:
        async def attempt() -> bool:
            return text in await self.problem()

        await eventually(attempt, f"the problem {text!r}")


class Site:
    """Starts servers, databases and relays, and ends them.

    :ivar warnings: those that the servers have logged, and their errors.
    """

    def __init__(self, directory: Path) -> None:
        self.warnings: list[str] = []
        self._directory = directory
        self._numbers = itertools.count()
        self._nodes: list[Node] = []
        self._ends: list[Callable[[], None]] = []

    def observe(self, event: Any) -> None:
        if event["log_level"] >= LogLevel.warn:
            self.warnings.append(formatEvent(event))

    def has_warned(self, text: str) -> bool:
        return any(text in each for each in self.warnings)

    def database(self, primary: Database | None = None) -> Database:
        started = Database(
            primary, fsync="off", shared_buffers="16MB", wal_retrieve_retry_interval="100ms"
        )
        self._ends.append(started.remove)
        return started

    def relay(self, target: Database) -> DatabaseRelay:
        relay = DatabaseRelay(target.port)
        self._ends.append(relay.close)
        return relay

    def node(
        self,
        url: str,
        name: str = "one",
        *,
        takeover: str = "300s",
        shards: int = 1,
        jetstream: str = "",
        account: str = "$G",
    ) -> Node:
        """Create a server with an empty directory."""
        text = (
            f'server_name: "{name}"\nhttp: "127.0.0.1:-1"\n'
            f'jetstream {{ store_dir: "{self._directory}/{next(self._numbers)}"\n{jetstream}\n'
            f"backend: postgresql\n"
            f'backend_options {{ url: "{url}", takeover: "{takeover}", shards: {shards} }} }}\n'
        )
        if shards > 1:
            text += 'cluster { name: c, listen: "127.0.0.1:-1" }\n'
        if account != "$G":
            text += f'accounts {{ "{account}" {{ jetstream: enabled }} }}\n'
        self._nodes.append(Node(text, account))
        return self._nodes[-1]

    async def start(self, url: str, name: str = "one", **options: Any) -> Node:
        node = self.node(url, name, **options)
        await node.server.open()
        return node

    def close(self) -> Deferred[None]:
        async def close() -> None:
            for node in reversed(self._nodes):
                await node.server.close()
            for end in reversed(self._ends):
                end()

        return ensureDeferred(close())
