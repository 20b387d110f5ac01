"""Runs the asyncio code of an authenticator on behalf of the server's thread."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Awaitable
from concurrent.futures import Future
from functools import cache
from typing import Any

from twisted.internet.defer import Deferred

from pubsub.errors import UnfitPlugin
from pubsub.runtime.threads import OwnedThread

__all__ = ["CoroutineRunner", "plugin_loop"]

#: How asyncio reports that a coroutine has awaited a Deferred.
_BAD_YIELD = "Task got bad yield: <Deferred"
_AWAITS_DEFERRED = (
    "an async def runs in asyncio, and cannot await a Deferred; await asyncio.to_thread(...), "
    "or make authenticate a plain def that returns ensureDeferred(...)"
)


@cache
def plugin_loop(process: int, plugin: str) -> asyncio.AbstractEventLoop:
    """The loop of one plugin in a process. It outlives reloads, as the plugin's pools may."""
    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, name=f"pubsub loop {plugin}", daemon=True).start()
    return loop


class CoroutineRunner:
    """Turns awaitables of asyncio into Deferreds. Use it in the reactor's thread.

    :param loop: the application's, to which its pools and sessions are bound. Without one, or after
        its end, a thread runs another loop.
    """

    def __init__(self, reactor: Any, loop: asyncio.AbstractEventLoop | None) -> None:
        self._reactor = reactor
        self._loop = loop
        self._running: set[Future[Any]] = set()
        self._closed: Future[None] = Future()

    def run(self, awaitable: Awaitable[Any]) -> Deferred[Any]:
        """Await it in the loop. Cancelling the Deferred cancels the task."""
        if self._loop is None or self._loop.is_closed():
            self._loop = self._start_loop()
        coroutine = awaitable if asyncio.iscoroutine(awaitable) else _awaited(awaitable)
        future = asyncio.run_coroutine_threadsafe(coroutine, self._loop)
        self._running.add(future)

        def cancel(_: object) -> None:
            future.cancel()

        done: Deferred[Any] = Deferred(cancel)
        future.add_done_callback(lambda _: self._reactor.callFromThread(self._ended, future, done))
        return done

    def _ended(self, future: Future[Any], done: Deferred[Any]) -> None:
        self._running.discard(future)
        if done.called:
            return
        if future.cancelled():
            done.errback(RuntimeError("its task was cancelled"))
        elif (error := future.exception()) is not None:
            is_slip = isinstance(error, RuntimeError) and str(error).startswith(_BAD_YIELD)
            done.errback(UnfitPlugin(_AWAITS_DEFERRED) if is_slip else error)
        else:
            done.callback(future.result())

    def _start_loop(self) -> asyncio.AbstractEventLoop:
        started: Future[asyncio.AbstractEventLoop] = Future()

        async def serve() -> None:
            started.set_result(asyncio.get_running_loop())
            await asyncio.wrap_future(self._closed)

        def run() -> None:
            try:
                asyncio.run(serve())
            except OSError as error:
                # no descriptors for a loop
                started.set_exception(error)

        OwnedThread(target=run, name="pubsub asyncio").start()
        return started.result()

    def close(self) -> None:
        """Cancel the remaining tasks, and let the thread end."""
        for future in self._running:
            future.cancel()
        self._closed.set_result(None)


async def _awaited(awaitable: Awaitable[Any]) -> Any:
    return await awaitable
