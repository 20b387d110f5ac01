"""JetStream without network, disk and real time: a router, a clock, and streams in memory."""

from __future__ import annotations

import itertools
import json
import runpy
from collections.abc import Callable, Sequence
from functools import cache
from pathlib import Path
from typing import Any, NamedTuple

from twisted.internet.defer import Deferred, maybeDeferred
from twisted.internet.task import Clock

from pubsub.interfaces import InternalMessage, IRouter, IRouterBackend, IStreamHook, RouterSettings
from pubsub.jetstream.limits import ServerLimits
from pubsub.jetstream.service import JetStream
from pubsub.jetstream.shards.catalog import Shards
from pubsub.jetstream.store.files.store import FileStore
from pubsub.jetstream.store.memory import MemoryStore
from pubsub.jetstream.streams.config import FILE, MEMORY
from pubsub.jetstream.usage import Usage
from pubsub.router.internal import InternalClient
from pubsub.router.python.backend import PythonBackend
from pubsub.store_interfaces import IStore
from pubsub.values.accounts import AccountOptions
from pubsub.values.jetstream import NO_LIMITS, JetStreamLimits
from tests.jetstream.store.stores import Threads
from tests.support.disk import TestDisk

__all__ = ["START", "SlowClock", "Received", "World", "example_store", "file_store", "loader"]

#: the time at which each world begins, in nanoseconds since 1970: 2026-01-02T03:04:05Z
START = 1_767_323_045_000_000_000
_SECOND = 1_000_000_000


def file_store(clock: Clock, disk: TestDisk | None = None) -> IStore:
    """Streams in files on a disk in memory."""
    ids = itertools.count(1)
    return FileStore(
        "/store",
        clock,
        Threads(clock),
        disk=disk or TestDisk(),
        new_id=lambda: next(ids).to_bytes(8, "big"),
    )


def loader(store: object) -> str:
    """The name of the method with which the server loads a message of a store."""
    return "load_now" if hasattr(store, "load_now") else "load"


@cache
def _example() -> Any:
    return runpy.run_path(str(Path(__file__).with_name("json_lines.py")))


def example_store(clock: Clock, directory: Path) -> IStore:
    """Streams in the store of the manual of 0.6.0, which stands for the plugins of users."""
    store: IStore = _example()["JsonLinesBackend"]().open(str(directory), clock, Threads(clock))
    return store


class Received(NamedTuple):
    """A message that a client has received, with its headers as text lines."""

    subject: str
    reply: str
    headers: Sequence[str]
    payload: bytes

    @classmethod
    def of(cls, message: InternalMessage) -> Received:
        lines = message.headers.decode().split("\r\n")
        return cls(
            message.subject.decode(),
            message.reply.decode(),
            [line for line in lines if line],
            message.payload,
        )

    @property
    def json(self) -> Any:
        return json.loads(self.payload)


class SlowClock(Clock):
    """A clock for tests.

    :ivar passes: seconds that pass whenever the server reads the clock, as if its work took long.
    """

    passes = 0.0

    def seconds(self) -> float:
        self.rightNow += self.passes
        return super().seconds()


class _Accounts:
    """The accounts of the server."""

    missing: Callable[[str], Deferred[AccountOptions] | None] | None = None

    def __init__(self, names: Sequence[str]) -> None:
        self._names = list(names)
        self.leafs = 0
        self.default_domains: dict[str, str] = {}
        self.listeners: list[Callable[[str], None]] = []

    def names(self) -> Sequence[str]:
        return self._names

    def add(self, name: str) -> None:
        self._names.append(name)
        for changed in self.listeners:
            changed(name)

    def listen(self, changed: Callable[[str], None]) -> None:
        self.listeners.append(changed)

    def stop_listening(self, changed: Callable[[str], None]) -> None:
        self.listeners.remove(changed)

    def imported_services(self, name: str) -> Sequence[bytes]:
        return ()

    def leafnodes(self, name: str) -> int:
        return self.leafs

    def find(self, name: str) -> AccountOptions | None:
        return AccountOptions(name) if name in self._names else None


class World:
    """One server with JetStream, and clients of its accounts.

    :cvar backend: creates the router.
    :cvar files: creates the store for ``storage: file``.
    :ivar got: the messages for the subscriptions of :meth:`listen`, by subject of the subscription.
    """

    server_name = "test"
    server_info = dict
    #: seconds by which the time of day is wrong
    skew = 0.0
    system_account = "SYS"
    backend: IRouterBackend = PythonBackend()
    files: Callable[[Clock], IStore] = staticmethod(lambda clock: MemoryStore())

    def __init__(
        self,
        accounts: Sequence[str] = ("A",),
        limits: JetStreamLimits | None = NO_LIMITS,
        server_limits: ServerLimits | None = None,
        domain: str = "",
        files: Callable[[Clock], IStore] | None = None,
        router: IRouter | None = None,
        shards: Shards | None = None,
        clock: Clock | None = None,
    ) -> None:
        self.clock = clock or SlowClock()
        self.router = router or self.backend.create(RouterSettings())
        self.accounts = _Accounts(accounts)
        self._clients: dict[str, InternalClient] = {}
        self._inboxes = 0
        self.limits = limits
        self.hook: IStreamHook | None = None
        store = shards.store if shards else (files or self.files)(self.clock)
        if isinstance(store, FileStore) and isinstance(store._disk, TestDisk):
            store._disk.is_guarded = True
        self.jetstream = JetStream(
            self,
            {MEMORY: MemoryStore(), FILE: store},
            Usage({FILE: -1, MEMORY: -1}),
            server_limits or ServerLimits(),
            lambda name: self.limits,
            domain,
            self.now,
            hook=lambda: self.hook,
            shards=shards,
        )
        self.jetstream.open()

    def close(self) -> None:
        """Stop JetStream as a server does at its end."""
        done: list[object] = []
        self.jetstream.close().addCallback(done.append)
        self.advance()
        assert done

    # the interface of the server for JetStream

    def internal_client(self, account: str) -> InternalClient:
        return InternalClient(self.router, account, self.clock)

    def defer_to_thread(self, function: Callable[..., Any], *arguments: Any) -> Deferred[Any]:
        return maybeDeferred(function, *arguments)

    # time

    def now(self) -> int:
        return START + round((self.clock.seconds() + self.skew) * _SECOND)

    def advance(self, seconds: float = 0.0) -> None:
        """Let time pass, and run everything that is due."""
        self.clock.advance(seconds)
        for _ in range(20):
            self.router.flush()
            self.clock.advance(0)

    def turn(self) -> None:
        """Run what is due now, but not what that schedules for the next turn."""
        for call in [*self.clock.getDelayedCalls()]:
            due: Any = call
            if due.active() and due.getTime() <= self.clock.seconds():
                function, arguments, options = due.func, due.args, due.kw
                due.cancel()
                function(*arguments, **options)
        self.router.flush()

    # clients

    def client(self, account: str = "A") -> InternalClient:
        if account not in self._clients:
            self._clients[account] = self.internal_client(account)
        return self._clients[account]

    def listen(self, subject: str, account: str = "A", queue: str = "") -> list[Received]:
        """Subscribe; return the list that will contain the messages."""
        got: list[Received] = []
        self.client(account).subscribe(
            subject.encode(), lambda message: got.append(Received.of(message)), queue.encode()
        )
        self.advance()
        return got

    def send(
        self,
        subject: str,
        payload: bytes = b"",
        headers: Sequence[str] = (),
        account: str = "A",
    ) -> list[Received]:
        """Publish with a reply subject; return the list that will contain the answers."""
        got = self.begin(subject, payload, headers, account)
        self.advance()
        return got

    def begin(
        self,
        subject: str,
        payload: bytes = b"",
        headers: Sequence[str] = (),
        account: str = "A",
    ) -> list[Received]:
        """The same as :meth:`send`, but without waiting for the answers."""
        self._inboxes += 1
        inbox = f"_INBOX.{self._inboxes}"
        got: list[Received] = []
        self.client(account).subscribe(
            inbox.encode(), lambda message: got.append(Received.of(message))
        )
        block = "".join(f"{line}\r\n" for line in ("NATS/1.0", *headers, "")) if headers else ""
        self.client(account).publish(subject.encode(), payload, inbox.encode(), block.encode())
        return got

    def publish(self, subject: str, payload: bytes = b"", *headers: str, account: str = "A") -> Any:
        """Publish to a stream; return the acknowledgement."""
        (answer,) = self.send(subject, payload, headers, account)
        return answer.json

    def request(self, api: str, body: Any = None, *headers: str, account: str = "A") -> Any:
        """Send a request to ``$JS.API.<api>``; return the answer."""
        payload = b"" if body is None else json.dumps(body).encode()
        (answer,) = self.send(f"$JS.API.{api}", payload, headers, account)
        return answer.json

    def refused(self, api: str, body: Any = None, *headers: str, account: str = "A") -> int:
        """Send a request that must fail; return the error code."""
        number: int = self.request(api, body, *headers, account=account)["error"]["err_code"]
        return number

    def stream(self, name: str = "S", *subjects: str, **config: Any) -> Any:
        """Create a stream, for ``<name>.>`` unless other subjects are given."""
        fields = {"name": name, "subjects": list(subjects) or [f"{name}.>"], **config}
        answer = self.request(f"STREAM.CREATE.{name}", fields)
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
