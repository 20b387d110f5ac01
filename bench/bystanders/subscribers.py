"""Clients with very many subscriptions, for the actions."""

from __future__ import annotations

import threading
from contextlib import suppress

from bench.bystanders.action import Client

__all__ = ["drained", "subscribe", "subscribe_to_maze"]


def subscribe(client: Client, line: bytes, count: int) -> None:
    """Subscribe ``count`` times; each ``%d`` in the line is replaced by the number."""
    for start in range(0, count, 10_000):
        numbers = range(start, min(start + 10_000, count))
        client.send(b"".join(line.replace(b"%d", b"%d" % number) for number in numbers))
        client.ping()


def drained(client: Client) -> Client:
    """Read and discard all output of the server in a thread."""

    def read() -> None:
        with suppress(OSError):
            while client.sock.recv(1 << 20):
                pass

    threading.Thread(target=read, daemon=True).start()
    return client


def subscribe_to_maze(client: Client, scale: int) -> int:
    """Subscribe to 65,536 subjects that match ``a.a.….end``; return the number of tokens ``a``."""
    depth = (65_536 // scale).bit_length() - 1
    paths = (
        b".".join(b"*" if number >> bit & 1 else b"a" for bit in range(depth))
        for number in range(1 << depth)
    )
    lines = [b"SUB %b.end %d\r\n" % (path, sid) for sid, path in enumerate(paths)]
    for start in range(0, len(lines), 10_000):
        client.send(b"".join(lines[start : start + 10_000]))
        client.ping()
    return depth
