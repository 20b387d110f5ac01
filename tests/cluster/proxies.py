"""TCP proxies on the loopback interface, which interrupt, stall or slow down links between servers.

They run on a thread of their own, so a test may block and its links still work.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
import threading
from collections.abc import Coroutine
from types import TracebackType
from typing import Any

from tests.support.patience import PATIENCE
from tests.support.ports import free_port

__all__ = ["Direction", "Proxies", "Proxy"]

#: bytes read at a time
_CHUNK = 65536
#: maximum number of chunks in transit
_CHUNKS = 64


class Direction:
    """The properties of one direction, which may change at any time.

    :ivar delay: delay of each byte in seconds.
    :ivar rate: bytes per second, 0 for no limit.
    :ivar carried: number of bytes so far.
    """

    def __init__(self) -> None:
        self.delay = 0.0
        self.rate = 0.0
        self.carried = 0
        self.passable = asyncio.Event()
        self.passable.set()


class Proxy:
    """A proxy in front of a server. Created by :meth:`Proxies.to`.

    :param target: the port of the server.
    :param window: size of each socket's buffers in bytes, 0 for the system's default.
    :ivar forth: the direction to the server; ``back``: that from the server.
    :ivar accepted: number of connections so far.
    """

    def __init__(self, proxies: Proxies, target: int, window: int) -> None:
        self._proxies = proxies
        self._target = target
        self._window = window
        self._server: asyncio.Server | None = None
        self._writers: set[asyncio.StreamWriter] = set()
        self.port = 0
        self.accepted = 0
        self.forth = Direction()
        self.back = Direction()

    # methods for tests

    def cut(self) -> None:
        """Close all connections, and refuse new ones."""
        self._proxies.run(self._close())

    def mend(self) -> None:
        """Accept connections again."""
        self._proxies.run(self._open())

    def snap(self) -> None:
        """Close all connections, but accept new ones."""
        self._proxies.run(self._abort())

    def hold(self, *directions: Direction) -> None:
        """Stop forwarding in these directions, including the end of connections."""
        for direction in directions:
            self._proxies.call(direction.passable.clear)

    def release(self, *directions: Direction) -> None:
        """Continue forwarding, beginning with the data that was held."""
        for direction in directions:
            self._proxies.call(direction.passable.set)

    @property
    def open(self) -> int:
        """The number of open connections."""
        return len(self._writers) // 2

    # on the thread

    async def _open(self) -> None:
        listening = socket.socket()
        listening.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self._shrink(listening)
        listening.bind(("127.0.0.1", self.port or free_port()))
        self._server = await asyncio.start_server(self._join, sock=listening, limit=_CHUNK)
        self.port = listening.getsockname()[1]

    async def _close(self) -> None:
        if self._server is not None:
            self._server.close()
            self._server = None
        await self._abort()

    async def _abort(self) -> None:
        for writer in list(self._writers):
            writer.transport.abort()
        self._writers.clear()
        await asyncio.sleep(0)

    def _shrink(self, sock: socket.socket) -> None:
        if self._window:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, self._window)
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, self._window)

    async def _join(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.accepted += 1
        self._writers.add(writer)
        sock = socket.socket()
        self._shrink(sock)
        sock.setblocking(False)
        try:
            await asyncio.get_running_loop().sock_connect(sock, ("127.0.0.1", self._target))
        except OSError:
            sock.close()
            writer.transport.abort()
            self._writers.discard(writer)
            return
        there, to_there = await asyncio.open_connection(sock=sock)
        if writer.transport.is_closing():
            to_there.transport.abort()
            return
        self._writers.add(to_there)
        for each in (writer, to_there):
            # without buffering here, pending data stays with the sender
            each.transport.set_write_buffer_limits(0)
        # at the end of the test, asyncio's servers report the cancelled task as an error
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.gather(
                self._pump(reader, to_there, self.forth), self._pump(there, writer, self.back)
            )
        self._writers -= {writer, to_there}

    async def _pump(
        self, source: asyncio.StreamReader, sink: asyncio.StreamWriter, direction: Direction
    ) -> None:
        under_way: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue(_CHUNKS)
        reading = asyncio.ensure_future(self._read(source, direction, under_way))
        now = asyncio.get_running_loop().time
        with contextlib.suppress(OSError):
            while True:
                when, data = await under_way.get()
                await asyncio.sleep(when - now())
                await direction.passable.wait()
                if not data:
                    break
                sink.write(data)
                await sink.drain()
                direction.carried += len(data)
                if direction.rate:
                    await asyncio.sleep(len(data) / direction.rate)
        reading.cancel()
        sink.transport.abort()

    async def _read(
        self,
        source: asyncio.StreamReader,
        direction: Direction,
        under_way: asyncio.Queue[tuple[float, bytes]],
    ) -> None:
        now = asyncio.get_running_loop().time
        data = b"begin"
        while data:
            try:
                data = await source.read(self._window or _CHUNK)
            except OSError:
                data = b""
            await under_way.put((now() + direction.delay, data))


class Proxies:
    """All proxies of a test, and their thread."""

    def __init__(self) -> None:
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)
        #: the existing proxies
        self.all: list[Proxy] = []

    def to(self, port: int, window: int = 0) -> Proxy:
        """Create a proxy for a server port, which may open later. The proxy accepts connections."""
        proxy = Proxy(self, port, window)
        self.all.append(proxy)
        proxy.mend()
        return proxy

    def run(self, doing: Coroutine[Any, Any, None]) -> None:
        """Run in the thread of the proxies, and wait for the end."""
        asyncio.run_coroutine_threadsafe(doing, self._loop).result(PATIENCE)

    def call(self, function: Any) -> None:
        """Run in the thread of the proxies, and wait for the end."""

        async def do() -> None:
            function()

        self.run(do())

    def __enter__(self) -> Proxies:
        self._thread.start()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        for proxy in self.all:
            proxy.cut()
        self.run(self._finish())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join(PATIENCE)
        self._loop.close()

    async def _finish(self) -> None:
        rest = asyncio.all_tasks() - {asyncio.current_task()}
        for task in rest:
            task.cancel()
        await asyncio.gather(*rest, return_exceptions=True)
