"""Streams that a test gives to a server, and takes away."""

from __future__ import annotations

from typing import Any

from twisted.internet import reactor
from twisted.internet.defer import Deferred, succeed
from zope.interface import implementer

from pubsub.jetstream.store.files.store import FileStore
from pubsub.store_interfaces import ISharedStore


@implementer(ISharedStore)
class Shared:
    """Streams that the test gives to the server, and takes away."""

    def __init__(self, directory: str) -> None:
        self.directory = directory
        self.calls: list[str] = []
        self.acquired: Deferred[Any] = Deferred()
        self.was_lost: Deferred[str] = Deferred()
        self.is_settled: Deferred[None] = Deferred()

    def give(self) -> None:
        """Let the server have the streams."""
        self.was_lost = Deferred()
        acquired, self.acquired = self.acquired, Deferred()
        acquired.callback(FileStore(self.directory, reactor, succeed_in_thread))

    def acquire(self) -> Deferred[Any]:
        self.calls.append("acquire")
        return self.acquired

    def settled(self) -> Deferred[None]:
        return self.is_settled

    def lost(self) -> Deferred[str]:
        return self.was_lost

    def release(self) -> Deferred[None]:
        self.calls.append("release")
        return succeed(None)

    def close(self) -> Deferred[None]:
        self.calls.append("close")
        return succeed(None)


def succeed_in_thread(function: Any, *arguments: Any) -> Deferred[Any]:
    return succeed(function(*arguments))


async def pause() -> None:
    """Let the reactor run."""
    from twisted.internet.task import deferLater

    await deferLater(reactor, 0)
