"""Relays between the route ports of servers, which can hold back or cut the traffic of any pair."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection
from contextlib import suppress
from functools import partial
from threading import Thread

__all__ = ["Network"]

Pair = tuple[int, int]


class Network:
    """The relays, in a thread of their own. Servers are known by their numbers."""

    def __init__(self) -> None:
        self._loop = asyncio.new_event_loop()
        self._listeners: list[asyncio.Server] = []
        self._writers: dict[asyncio.StreamWriter, Pair] = {}
        #: from which server to which one nothing arrives, and whether connections are closed
        self._blocked: Collection[Pair] = ()
        self._closes = False
        self._changed = asyncio.Event()
        self._thread = Thread(target=self._loop.run_forever, daemon=True)
        self._thread.start()

    def relay(self, source: int, target: int, port: int) -> int:
        """Return a port at which one server reaches the route port of another one."""
        listening = asyncio.start_server(partial(self._join, source, target, port), "127.0.0.1")
        listener = asyncio.run_coroutine_threadsafe(listening, self._loop).result()
        self._listeners.append(listener)
        return listener.sockets[0].getsockname()[1]

    def block(self, pairs: Collection[Pair], *, closes: bool = False) -> None:
        """Hold back what the first server of each pair sends to the second one, and nothing else.

        :param closes: close their connections instead, which both servers notice at once.
        """

        def change() -> None:
            self._blocked, self._closes = pairs, closes
            self._close_if(lambda pair: closes and pair in pairs)
            self._changed.set()
            self._changed = asyncio.Event()

        self._loop.call_soon_threadsafe(change)

    def close(self) -> None:
        asyncio.run_coroutine_threadsafe(self._close(), self._loop).result()
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    async def _close(self) -> None:
        for listener in self._listeners:
            listener.close()
        self._blocked = ()
        self._changed.set()
        while tasks := asyncio.all_tasks() - {asyncio.current_task()}:
            self._close_if(lambda pair: True)
            await asyncio.wait(tasks, timeout=0.1)

    def _close_if(self, is_cut: Callable[[Pair], bool]) -> None:
        for writer, pair in self._writers.items():
            if is_cut(pair):
                writer.transport.abort()

    async def _join(self, source, target, port, reader, writer) -> None:
        try:
            if self._closes and (source, target) in self._blocked:
                raise ConnectionRefusedError
            far_reader, far_writer = await asyncio.open_connection("127.0.0.1", port)
        except OSError:
            writer.transport.abort()
            return
        await asyncio.gather(
            self._copy(reader, far_writer, (source, target)),
            self._copy(far_reader, writer, (target, source)),
        )

    async def _copy(self, reader, writer, pair: Pair) -> None:
        self._writers[writer] = pair
        with suppress(OSError):
            while data := await reader.read(1 << 18):
                while pair in self._blocked and not writer.is_closing():
                    await self._changed.wait()
                if writer.is_closing():
                    break
                writer.write(data)
                await writer.drain()
        del self._writers[writer]
        writer.transport.abort()
