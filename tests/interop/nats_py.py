"""nats-py for tests, on an event loop of the test, with recorded callbacks."""

from __future__ import annotations

import asyncio
import functools
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager
from typing import Any

import nats
from nats.aio.client import Client

from pubsub.testing.child import ChildServer
from tests.support.patience import PATIENCE

__all__ = ["Recorder", "asynchronous", "connected", "settle", "texts"]


def asynchronous(test: Callable[..., Coroutine[Any, Any, None]]) -> Callable[..., None]:
    """Run a test on an event loop of its own."""

    @functools.wraps(test)
    def run(**fixtures: Any) -> None:
        asyncio.run(asyncio.wait_for(test(**fixtures), PATIENCE))

    return run


class Recorder:
    """Records the callbacks of the client, and can wait for them."""

    def __init__(self) -> None:
        self.errors: list[Exception] = []
        self._events: dict[str, asyncio.Event] = {}

    def event(self, name: str) -> asyncio.Event:
        """Return an event that is set when this callback was called."""
        return self._events.setdefault(name, asyncio.Event())

    def options(self) -> dict[str, Any]:
        """Return the callbacks as options for connect()."""

        def callback(name: str) -> Callable[[], Coroutine[Any, Any, None]]:
            async def called() -> None:
                self.event(name).set()

            return called

        async def error(problem: Exception) -> None:
            self.errors.append(problem)
            self.event("error").set()

        return {
            "error_cb": error,
            **{f"{name}_cb": callback(name) for name in ("disconnected", "reconnected", "closed")},
        }


@asynccontextmanager
async def connected(
    server: ChildServer, recorder: Recorder | None = None, url: str = "", **options: Any
) -> AsyncIterator[Client]:
    """A context manager with a connected client, which is closed at the end."""
    settings = {
        "connect_timeout": 10,
        "reconnect_time_wait": 0.02,
        "allow_reconnect": False,
        **(recorder or Recorder()).options(),
        **options,
    }
    client = await nats.connect(url or server.url, **settings)
    try:
        yield client
    finally:
        await client.close()


async def settle(client: Client) -> None:
    """Wait until the server has processed all published messages, and its answers have arrived.

    One flush is not enough, because nats-py may write its PING before pending messages.
    """
    await client.flush(timeout=PATIENCE)
    await client.flush(timeout=PATIENCE)


async def texts(subscription: Any, count: int) -> list[bytes]:
    """Return the next payloads."""
    return [(await subscription.next_msg(timeout=PATIENCE)).data for _ in range(count)]
