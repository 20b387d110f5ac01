"""A TCP relay on the loopback interface, which cuts, stalls or slows down connections.

It runs on a thread of its own, so a test may block and its connections still work.
"""

from __future__ import annotations

import asyncio
import socket
import threading
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from tests.support.patience import PATIENCE
from tests.support.ports import free_port

__all__ = ["Direction", "Link", "Relay"]

#: bytes read at a time
_CHUNK = 65536
#: maximum number of chunks in transit
_CHUNKS = 64


@dataclass(eq=False)
class Direction:
    """The properties of one direction of all connections, which may change at any time."""

    #: of each byte, in seconds
    delay: float = 0.0
    #: bytes per second, 0 for no limit
    rate: float = 0.0
    is_held: bool = False


@dataclass(eq=False)
class Link:
    """A connection: the socket to the client, and the one to the server."""

    near: socket.socket
    far: socket.socket = field(default_factory=socket.socket)
    #: whether data is dropped, and neither side learns of the end of the other
    is_silent: bool = False

    def silence(self) -> None:
        self.is_silent = True

    def forget(self) -> None:
        """End it for the client only, like a firewall that has lost its state."""
        self.silence()
        _shut(self.near)


class Relay:
    """Passes connections to ``port`` on to a server, until it is closed.

    :ivar target: the server's port, for new connections. It may open later.
    :param window: size of each socket's buffers in bytes, 0 for the system's default.
    :ivar forth: the direction to the server; ``back``: that from the server.
    :ivar accepted: number of connections so far.
    """

    def __init__(self, target: int, window: int = 0) -> None:
        self.target, self.port, self.accepted = target, free_port(), 0
        self.forth, self.back = Direction(), Direction()
        self.loop = asyncio.SelectorEventLoop()
        self._window = window
        self._listener: socket.socket | None = None
        self._links: dict[Link, asyncio.Task[None]] = {}
        self._released = asyncio.Event()
        self._thread = threading.Thread(target=self.loop.run_forever, daemon=True)
        self._thread.start()
        self.mend()

    def snap(self) -> None:
        """Close all connections, but accept new ones."""
        self._call(lambda: asyncio.gather(*self._cancel(), return_exceptions=True))

    def cut(self) -> None:
        """Close all connections, and refuse new ones."""
        self._call(self._stop_listening)
        self.snap()

    def mend(self) -> None:
        """Accept connections again."""
        self._call(self._listen)

    def hold(self, *directions: Direction) -> None:
        """Stop forwarding in these directions, including the end of connections."""
        self._call(lambda: self._set_held(directions, True))

    def release(self, *directions: Direction) -> None:
        """Continue forwarding, beginning with the data that was held."""
        self._call(lambda: self._set_held(directions, False))

    def silence(self) -> None:
        """Let the present connections carry nothing ever again, without an error."""
        self._call(lambda: self._each(Link.silence))

    def forget(self) -> None:
        """End the present connections for the clients only."""
        self._call(lambda: self._each(Link.forget))

    def close(self) -> None:
        self.cut()
        self.loop.call_soon_threadsafe(self.loop.stop)
        self._thread.join(PATIENCE)
        self.loop.close()

    def __enter__(self) -> Relay:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _call(self, function: Callable[[], Awaitable[Any] | None]) -> None:
        async def call() -> None:
            if (result := function()) is not None:
                await result

        asyncio.run_coroutine_threadsafe(call(), self.loop).result(PATIENCE)

    # on the thread; a relay that knows a protocol overrides the first two

    async def open(self, link: Link) -> None:
        """Connect a new link to the server."""
        await self.loop.sock_connect(link.far, ("127.0.0.1", self.target))

    def inspect(self, link: Link, direction: Direction, data: bytes) -> bytes:
        """Return what to pass on instead of the data; nothing ends the connection."""
        return data

    def _each(self, change: Callable[[Link], None]) -> None:
        for link in self._links:
            change(link)

    def _cancel(self) -> list[asyncio.Task[None]]:
        return [task for task in self._links.values() if task.cancel()]

    def _set_held(self, directions: tuple[Direction, ...], is_held: bool) -> None:
        for direction in directions:
            direction.is_held = is_held
        self._released.set()
        self._released.clear()

    def _prepare(self, end: socket.socket) -> None:
        end.setblocking(False)
        end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if self._window:
            end.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, self._window)
            end.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, self._window)

    def _listen(self) -> None:
        self._listener = socket.create_server(("127.0.0.1", self.port))
        self._prepare(self._listener)
        self.loop.add_reader(self._listener, self._accept, self._listener)

    def _stop_listening(self) -> None:
        if self._listener is not None:
            self.loop.remove_reader(self._listener)
            self._listener.close()
            self._listener = None

    def _accept(self, listener: socket.socket) -> None:
        def close(_: object) -> None:
            del self._links[link]
            link.near.close()
            link.far.close()

        with suppress(BlockingIOError, ConnectionError):
            link = Link(listener.accept()[0])
            self.accepted += 1
            self._links[link] = self.loop.create_task(self._serve(link))
            self._links[link].add_done_callback(close)

    async def _serve(self, link: Link) -> None:
        with suppress(OSError):
            self._prepare(link.near)
            self._prepare(link.far)
            await self.open(link)
            await asyncio.gather(
                self._carry(link, link.near, link.far, self.forth),
                self._carry(link, link.far, link.near, self.back),
            )

    async def _carry(
        self, link: Link, source: socket.socket, sink: socket.socket, direction: Direction
    ) -> None:
        async def read() -> None:
            with suppress(OSError):
                while data := await self.loop.sock_recv(source, self._window or _CHUNK):
                    await under_way.put((self.loop.time() + direction.delay, data))
            await under_way.put((self.loop.time() + direction.delay, b""))

        under_way: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue(_CHUNKS)
        reading = self.loop.create_task(read())
        try:
            while True:
                when, data = await under_way.get()
                await asyncio.sleep(when - self.loop.time())
                while direction.is_held or link.is_silent:
                    await self._released.wait()
                if not (data := data and self.inspect(link, direction, data)):
                    break
                await self.loop.sock_sendall(sink, data)
                if direction.rate:
                    await asyncio.sleep(len(data) / direction.rate)
        except OSError:
            pass
        finally:
            reading.cancel()
        if not link.is_silent:
            _shut(sink)


def _shut(end: socket.socket) -> None:
    with suppress(OSError):
        end.shutdown(socket.SHUT_RDWR)
