"""Relays between the route ports of servers, which can hold back or cut the traffic of any pair.

They do the work of a firewall without needing root.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Coroutine, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from threading import Thread
from typing import Any, TypeVar

__all__ = ["RouteRelays"]

_T = TypeVar("_T")
_Pair = tuple[int, int]

#: the most bytes of one read, as in asyncio's transports
_CHUNK = 1 << 18
#: seconds between two attempts to reach a server that is starting
_AGAIN = 0.01


class RouteRelays:
    """The relays, in a thread of their own. Servers are known by their numbers."""

    def __init__(self) -> None:
        self._loop = asyncio.SelectorEventLoop()
        self._listeners: list[asyncio.Server] = []
        self._writers: dict[asyncio.StreamWriter, _Pair] = {}
        #: the route ports that have accepted a connection
        self._reached: set[int] = set()
        #: from which server to which one nothing arrives, and whether connections are closed
        self._blocked: Collection[_Pair] = ()
        self._closes = self._is_closed = self._is_one_way = False
        self._changed = asyncio.Event()
        self._thread = Thread(target=self._loop.run_forever, name="pubsub relays", daemon=True)
        self._thread.start()

    def relay(self, source: int, target: int, port: int) -> int:
        """Return a port at which one server reaches the route port of another one."""
        listening = asyncio.start_server(partial(self._join, source, target, port), "127.0.0.1", 0)
        listener = self._run(listening)
        self._listeners.append(listener)
        return int(listener.sockets[0].getsockname()[1])

    def block(self, pairs: Collection[_Pair], *, closes: bool = False) -> None:
        """Hold back what the first server of each pair sends to the second one, and nothing else.

        :param closes: close their connections instead, which both servers notice at once.
        """

        async def change() -> None:
            self._blocked, self._closes = pairs, closes
            self._close_if(lambda pair: closes and pair in pairs)
            self._notify()

        self._run(change())

    @contextmanager
    def one_way(self) -> Iterator[None]:
        """Let only one server of each pair connect meanwhile; the connections of the other wait.

        When two routes cross, each server closes another one as a duplicate, and both are missing
        for a second.
        """
        self._is_one_way = True
        try:
            yield
        finally:
            self._is_one_way = False
            self._loop.call_soon_threadsafe(self._notify)

    def close(self) -> None:
        """Close all ports and connections, and end the thread."""
        self._run(self._close())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    def _run(self, work: Coroutine[Any, Any, _T]) -> _T:
        return asyncio.run_coroutine_threadsafe(work, self._loop).result()

    def _notify(self) -> None:
        self._changed.set()
        self._changed = asyncio.Event()

    async def _close(self) -> None:
        for listener in self._listeners:
            listener.close()
        self._blocked, self._is_closed = (), True
        self._notify()
        while tasks := asyncio.all_tasks() - {asyncio.current_task()}:
            self._close_if(lambda pair: True)
            await asyncio.wait(tasks, timeout=0.1)

    def _close_if(self, is_cut: Callable[[_Pair], bool]) -> None:
        for writer, pair in self._writers.items():
            if is_cut(pair):
                writer.transport.abort()

    async def _connect(self, port: int) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Connect to a server, and wait for its first start: a server whose route is closed would
        try again only after a second."""
        while True:
            try:
                streams = await asyncio.open_connection("127.0.0.1", port)
            except ConnectionRefusedError:
                if port in self._reached or self._is_closed:
                    raise
                await asyncio.sleep(_AGAIN)
            else:
                self._reached.add(port)
                return streams

    async def _join(
        self,
        source: int,
        target: int,
        port: int,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
    ) -> None:
        while self._is_one_way and source < target and not self._is_closed:
            await self._changed.wait()
        try:
            if self._closes and (source, target) in self._blocked:
                raise ConnectionRefusedError
            far_reader, far_writer = await self._connect(port)
        except OSError:
            writer.transport.abort()
            return
        await asyncio.gather(
            self._copy(reader, far_writer, (source, target)),
            self._copy(far_reader, writer, (target, source)),
        )

    async def _copy(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, pair: _Pair
    ) -> None:
        self._writers[writer] = pair
        with suppress(OSError):
            while data := await reader.read(_CHUNK):
                while pair in self._blocked and not writer.is_closing():
                    await self._changed.wait()
                if writer.is_closing():
                    break
                writer.write(data)
                await writer.drain()
        del self._writers[writer]
        writer.transport.abort()
