"""Inputs for the parser, random changes to them, and a router that reads them."""

from __future__ import annotations

import random
from collections.abc import Iterator

from pubsub.interfaces import IRouterBackend, LinkOptions, RouterSettings
from pubsub.router.python.link import PythonLink
from tests.router.recording import World

CORPUS = [
    b'CONNECT {"verbose":false,"pedantic":false,"lang":"go","version":"1","protocol":1}\r\n',
    b"PING\r\nPONG\r\n+OK\r\n-ERR 'Unknown Protocol Operation'\r\nINFO {}\r\n",
    b"SUB foo 1\r\nSUB foo.* q 2\r\nSUB > 3\r\nUNSUB 2\r\nUNSUB 3 2\r\n",
    b"PUB foo 5\r\nhello\r\nPUB foo.bar reply 0\r\n\r\n",
    b"PUB foo 5\r\nhello\r\n" * 6,
    b"HPUB foo 12 17\r\nNATS/1.0\r\n\r\nhello\r\nHPUB foo r 12 12\r\nNATS/1.0\r\n\r\n\r\n",
    b"pub\tfoo\t 11\r\nhello\r\nworld\r\nsub foo\tabc\n",
    b"PUB foo 40\r\nPUB foo 5\r\nhello\r\nPING\r\nSUB bar 1\r\n abc\r\n",
]
PIECES = [
    b"\r\n", b"\n", b"\r", b" ", b"\t", b"\x00", b"\xff", b"0", b"9", b"999999999", b"-1",
    b"PUB ", b"HPUB ", b"SUB ", b"UNSUB ", b"PING", b"*", b">", b".", b"..", b"x" * 70,
]  # fmt: skip
#: Small limits, so that the corpus reaches them.
SETTINGS = RouterSettings(seed=5, max_control_line=64, max_pending=1 << 20)
OPTIONS = LinkOptions(
    verbose=False, pedantic=True, headers=True, no_responders=True, max_payload=1000
)


def mutate(draw: random.Random, data: bytes) -> bytes:
    """One to four random changes."""
    for _ in range(draw.randint(1, 4)):
        at, end = sorted(draw.randrange(len(data) + 1) for _ in range(2))
        kind = draw.randrange(5)
        if kind == 0:
            data = data[:at] + draw.choice(PIECES) + data[at:]
        elif kind == 1:
            data = data[:at] + data[min(end, at + 8) :]
        elif kind == 2:
            data = data[:end] + data[at : at + 40] + data[end:]
        elif kind == 3 and data:
            at = min(at, len(data) - 1)
            data = data[:at] + bytes((draw.randrange(256),)) + data[at + 1 :]
        else:
            data += draw.choice(CORPUS)
    return data


def run(backend: IRouterBackend, pieces: Iterator[bytes]) -> World:
    world = World(backend, SETTINGS)
    world.attach("a", OPTIONS)
    world.attach("b", OPTIONS)
    world.feed("b", b"SUB foo.> 1\r\nSUB foo q 2\r\n")
    for piece in pieces:
        world.feed("a", piece)
        link = world.peers["a"].link
        if isinstance(link, PythonLink):
            kept = len(link.kept) + len(link.body) + sum(map(len, link.backlog))
            assert kept <= SETTINGS.max_control_line + OPTIONS.max_payload + 4
    return world
